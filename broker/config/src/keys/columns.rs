//! The properties that every row in the table of keys must state.

use super::SETTINGS;

/// A key or a table of the configuration file.
#[derive(Debug, Clone, Copy)]
pub struct Setting {
    pub name: &'static str,
    pub(crate) change: Change,
    pub under_definitions: UnderDefinitions,
    pub digest: Digest,
}

/// Whether a new value takes effect at a reload or needs a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    Reload,
    Restart,
}

/// What happens to the node's own value while definitions are in force.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnderDefinitions {
    Kept,
    Replaced,
}

/// The digest through which nodes compare a value, and the value's position in that digest.
///
/// Nodes of two releases compare their digests during an upgrade. A position must therefore never change, and a key
/// can be added only as `UsersIfSet` or `RulesIfSet`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Digest {
    /// The value may differ between nodes, like a path. Users, issuers and quotas are compared through summaries.
    NoDigest,
    Users(u8),
    /// Like `Users`, but left out while the key has no value.
    UsersIfSet(u8),
    Rules(u8),
    /// Like `Rules`, but left out while the key has no value.
    RulesIfSet(u8),
    Policies(u8),
}

impl Setting {
    pub fn named(name: &str) -> Option<&'static Self> {
        SETTINGS.iter().find(|setting| setting.name == name)
    }
}
