//! The value of the policy setting `group_dispatch`.

use replicamq_core::GroupDispatch;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", rename_all = "lowercase")]
pub(super) enum GroupMode {
    Sticky,
    Ordered,
}

impl TryFrom<String> for GroupMode {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        match text.as_str() {
            "sticky" => Ok(Self::Sticky),
            "ordered" => Ok(Self::Ordered),
            _ => Err(format!(
                "{text:?} is not a way to dispatch message groups: use sticky or ordered"
            )),
        }
    }
}

impl From<GroupMode> for GroupDispatch {
    fn from(mode: GroupMode) -> Self {
        match mode {
            GroupMode::Sticky => Self::Sticky,
            GroupMode::Ordered => Self::Ordered,
        }
    }
}
