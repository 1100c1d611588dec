//! The value of the policy setting `abort_slow_consumer_when`.

use replicamq_core::SlowConsumer;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", rename_all = "lowercase")]
pub(super) enum SlowWhen {
    Holding,
    Backlogged,
    Stalled,
    Idle,
}

impl TryFrom<String> for SlowWhen {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        match text.as_str() {
            "holding" => Ok(Self::Holding),
            "backlogged" => Ok(Self::Backlogged),
            "stalled" => Ok(Self::Stalled),
            "idle" => Ok(Self::Idle),
            _ => Err(format!(
                "{text:?} is not a condition for slow consumers: use holding, backlogged, stalled or idle"
            )),
        }
    }
}

impl From<SlowWhen> for SlowConsumer {
    fn from(when: SlowWhen) -> Self {
        match when {
            SlowWhen::Holding => Self::Holding,
            SlowWhen::Backlogged => Self::Backlogged,
            SlowWhen::Stalled => Self::Stalled,
            SlowWhen::Idle => Self::Idle,
        }
    }
}
