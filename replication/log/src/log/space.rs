//! Lets the log give disk space back. Entries that the store has not flushed are never removed.

use replicamq_quorum::{Entry, Sequence};

use crate::log::recover::list;
use crate::log::spare::Spares;
use crate::log::{Log, LogOptions, record, segment};
use crate::{DiskError, OpenError, files};

impl Log {
    /// Changes how much of the log is kept for replicas that catch up.
    pub fn set_retention_bytes(&mut self, bytes: u64) {
        self.options.retention.bytes = bytes;
    }

    /// While space is short, the log keeps no spare file and starts smaller segments.
    pub fn set_short_of_space(&mut self, is_short: bool) -> Result<(), DiskError> {
        self.spares.set_short_of_space(is_short)
    }

    /// The size of these entries in the log, if they do not fit into the active segment.
    pub fn overflow_bytes(&self, entries: &[Entry]) -> Option<u64> {
        let sizes = entries.iter().map(|entry| entry.batch.len());
        let bytes: u64 = sizes.map(record::record_bytes).sum();
        (self.tail + bytes > self.active.bytes).then_some(bytes)
    }
}

/// Removes the spare files of a closed log, and the segments that end at or before `applied`.
pub fn drop_applied(options: &LogOptions, applied: Sequence) -> Result<(), OpenError> {
    let disk = &*options.disk;
    Spares::discard(options)?;
    let segments = list(disk, &options.directory)?;
    for ((number, path), (next, next_path)) in segments.iter().zip(segments.iter().skip(1)) {
        let segment::Found::Header(header, _) = segment::open(disk, next_path, *next)? else {
            break;
        };
        if *next != number + 1 || header.previous.sequence > applied {
            break;
        }
        files::remove(disk, path)?;
        // After a power failure, a gap between segments would count as corruption.
        files::sync_directory(disk, &options.directory)?;
    }
    Ok(())
}
