//! Derives the kind of store from a status, for the console and the metrics.

use replicamq_proto::admin::v1::StatusResponse;

/// The label of a store whose lock selects the master. `None` for the replicated and memory stores.
pub(crate) fn locked_label(status: &StatusResponse) -> Option<&'static str> {
    match status.store.as_str() {
        "shared" => Some("Shared directory"),
        "sql" => Some("SQL database"),
        "sql_journal" => Some("Journaled SQL database"),
        _ => None,
    }
}

pub(crate) fn is_locked(status: &StatusResponse) -> bool {
    locked_label(status).is_some()
}

/// Whether several brokers can use the store, one at a time.
pub(crate) fn has_standbys(status: &StatusResponse) -> bool {
    matches!(status.store.as_str(), "shared" | "sql")
}

pub(crate) fn standbys(status: &StatusResponse) -> u64 {
    let members = status.members.iter();
    members.filter(|one| one.role == "standby").count() as u64
}

/// Whether the answering node has a log and RocksDB open, so that their sizes are known.
pub(crate) fn has_files(status: &StatusResponse) -> bool {
    match status.store.as_str() {
        "shared" => status.master == status.node,
        "sql" => false,
        _ => true,
    }
}
