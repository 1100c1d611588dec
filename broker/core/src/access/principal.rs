//! An authenticated identity.

use std::collections::BTreeSet;

/// A user whose credentials were verified, with the groups that permission rules and roles refer to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// The user name.
    pub name: String,
    /// The user's groups.
    pub groups: BTreeSet<String>,
    /// Exempt from permission rules. Set for in-process connections and for the holder of the security token.
    pub is_system: bool,
}

impl Principal {
    /// A user that permission rules apply to.
    pub fn user(name: &str, groups: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            name: name.to_owned(),
            groups: groups.into_iter().map(Into::into).collect(),
            is_system: false,
        }
    }

    /// An identity that has every right.
    pub fn system(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            groups: BTreeSet::new(),
            is_system: true,
        }
    }
}
