//! The values that a node reports in its status, and how its configured store maps to them.

pub use replicamq_proto::reported::{MemberRole, ReportedStore, ZooKeeperState};

use crate::StoreKind;

impl From<StoreKind> for ReportedStore<'_> {
    fn from(kind: StoreKind) -> Self {
        match kind {
            StoreKind::Replicated => Self::Replicated,
            StoreKind::Memory => Self::Memory,
            StoreKind::Shared => Self::Shared,
            StoreKind::Sql => Self::Sql,
        }
    }
}
