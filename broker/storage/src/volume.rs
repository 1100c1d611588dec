//! Recognizes the errors that a full volume causes.

use std::error::Error;
use std::io;

use crate::Fault;

/// Whether a local volume has run out of blocks or inodes, or the user's quota is exceeded.
pub fn is_volume_full(error: &(dyn Error + 'static)) -> bool {
    if let Some(fault) = error.downcast_ref::<Fault>() {
        return is_volume_full(fault.inner());
    }
    #[cfg(feature = "rocksdb")]
    if replicamq_store::is_volume_full(error) {
        return true;
    }
    #[cfg(feature = "sql")]
    if is_journal_full(error) {
        return true;
    }
    matches!(
        error.downcast_ref().map(io::Error::kind),
        Some(io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    )
}

#[cfg(feature = "sql")]
fn is_journal_full(error: &(dyn Error + 'static)) -> bool {
    use replicamq_log::{DiskError, LogError, OpenError};

    use crate::sql::{ErrorKind, SqlError};

    error.downcast_ref().is_some_and(DiskError::is_lack_of_room)
        || matches!(error.downcast_ref(), Some(LogError::Disk(disk)) if disk.is_lack_of_room())
        || matches!(error.downcast_ref(), Some(OpenError::Disk(disk)) if disk.is_lack_of_room())
        || error.downcast_ref().map(SqlError::kind) == Some(ErrorKind::VolumeFull)
}
