//! Derives the kind of store from a status, for the console and the metrics.

use replicamq_config::{MemberRole, ReportedStore};
use replicamq_proto::admin::v1::StatusResponse;

/// The label of a store whose lock selects the master. `None` for the replicated and memory stores.
pub(crate) fn locked_label(status: &StatusResponse) -> Option<&'static str> {
    match ReportedStore::parse(&status.store) {
        ReportedStore::Shared => Some("Shared directory"),
        ReportedStore::Sql => Some("SQL database"),
        ReportedStore::SqlJournal => Some("Journaled SQL database"),
        _ => None,
    }
}

pub(crate) fn is_locked(status: &StatusResponse) -> bool {
    ReportedStore::parse(&status.store).is_locked()
}

/// Whether several brokers can use the store, one at a time.
pub(crate) fn has_standbys(status: &StatusResponse) -> bool {
    ReportedStore::parse(&status.store).has_standbys()
}

pub(crate) fn standbys(status: &StatusResponse) -> u64 {
    let members = status.members.iter();
    members
        .filter(|one| MemberRole::parse(&one.role) == MemberRole::Standby)
        .count() as u64
}

/// Whether the answering node has a log and RocksDB open, so that their sizes are known.
pub(crate) fn has_files(status: &StatusResponse) -> bool {
    match ReportedStore::parse(&status.store) {
        ReportedStore::Shared => status.master == status.node,
        ReportedStore::Sql => false,
        _ => true,
    }
}
