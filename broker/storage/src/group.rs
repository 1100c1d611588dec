//! The list of the brokers that compete for one store.

use std::collections::BTreeMap;

/// The brokers of a shared store. It informs operators; only the store's lock decides who is master.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Roster {
    /// The text that each running broker has announced, by its process id.
    pub brokers: BTreeMap<String, String>,
    /// The process that holds the lock, or that held it last.
    pub holder: Option<String>,
    /// The holder has stopped renewing a lock that does not expire.
    pub is_holder_stalled: bool,
}
