//! The interface between a node and its store, and the backends that implement it.
//!
//! A backend takes atomic batches and ordered range reads, and reports their completion as events. Its behavior
//! never depends on what keys or values mean. `tests/contract` tests every backend against the rules on [`Storage`].

#[cfg(feature = "rocksdb")]
mod checkpoints;
mod fault;
mod group;
mod memory;
mod mount;
#[cfg(feature = "rocksdb")]
mod replicated;
#[cfg(feature = "rocksdb")]
pub mod shared;
#[cfg(feature = "sql")]
pub mod sql;
mod volume;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use replicamq_core::LoadRequest;
use replicamq_quorum::{Entry, Epoch, NodeId, Position, Sequence};

#[cfg(feature = "rocksdb")]
pub use checkpoints::Checkpoints;
pub use fault::Fault;
pub use group::Roster;
pub use memory::Memory;
pub use mount::{Found, Mount, Mounted};
pub use replicamq_log::{Anchor, shown};
#[cfg(feature = "rocksdb")]
pub use replicated::Replicated;
pub use volume::is_volume_full;

/// How often the holder of a lock renews its lease within the lease's duration.
#[cfg(any(feature = "rocksdb", feature = "sql"))]
pub(crate) const RENEWALS_PER_LEASE: u32 = 6;

/// Saturates at `u64::MAX`.
pub fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// A key-value store that is written through a log of batches.
///
/// Requests do not wait for I/O. The owner collects their results with [`Storage::poll_event`], and must poll again
/// after each request, because a backend that completes a request at once wakes no task.
///
/// Dropping a backend completes the requests that it has accepted, and may block. The SQL store leaves that to its worker.
pub trait Storage: Debug + Send {
    /// Adds entries that continue the log. Reported by `Logged`, which may cover several calls. A backend with a
    /// [`Storage::replica`] keeps them invisible until they are applied. In any other, `Logged` commits them, so a
    /// read that is reported later may include them.
    fn append(&mut self, entries: Vec<Entry>);

    /// Records a vote once all appended entries are durable. Reported by `PromiseStored`.
    fn store_vote(&mut self, epoch: Epoch);

    /// Makes appended entries visible, in order and each one atomically. Entries that are already visible are
    /// skipped. Reported by `Applied`, which may cover several calls.
    fn apply(&mut self, entries: Vec<Entry>) {
        if let Some(last) = entries.last() {
            self.replay(last.position.sequence);
        }
    }

    /// Like [`Storage::apply`] for the logged entries up to and including `to`.
    fn replay(&mut self, to: Sequence);

    /// Reads the keys in `from..to` in ascending order; an empty `to` means no upper bound. The result includes every
    /// earlier `apply` and `replay`. It ends after `pairs_max` pairs, or with the pair that reaches `bytes_max`.
    /// Reported by one [`Event::Loaded`].
    fn load(&mut self, request: LoadRequest);

    /// The next event.
    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Event>;

    /// The next event, if one is ready.
    fn try_event(&mut self) -> Option<Event>;

    /// The space in use.
    fn usage(&self) -> Usage;

    /// The free space of the underlying volume. It is read in every turn of the node loop, so it must be cheap.
    fn space(&self) -> Space {
        Space::default()
    }

    /// The bytes that the volume takes before it is [`Space::Short`], if the backend knows that. It must be cheap too.
    fn headroom(&self) -> Option<u64> {
        None
    }

    /// The operations for replication and repair, if the backend can be one of several copies.
    fn replica(&self) -> Option<&dyn Replica> {
        None
    }
}

/// The operations that a store needs to be one of several copies.
pub trait Replica {
    /// Removes the entries after `keep`, none of which may have been applied. Reported by `Truncated`.
    fn truncate(&self, keep: Position);

    /// Reads entries for another node. Reported by `LogRead`.
    fn read_log(&self, to: NodeId, after: Sequence, bytes_max: usize);

    /// Durably records whether this copy holds everything that it has acknowledged.
    fn set_in_sync(&self, is_in_sync: bool) -> Result<(), Fault>;

    /// Records that this copy is corrupt, so that it resynchronizes when it is next opened.
    fn record_corruption(&self, fault: &Fault);

    /// Whether this copy was opened with its log alone, because its tables are damaged. It answers no `apply`,
    /// `replay` or `load`.
    fn is_log_only(&self) -> bool;

    /// The size of the log after each snapshot that is being sent, in percent of what is kept for its receiver.
    fn hold_usage(&self) -> BTreeMap<NodeId, u64>;

    /// The replicas that are catching up from another snapshot, because the log had moved past their last one.
    fn outrun_replicas(&self) -> Vec<NodeId>;

    /// Identifies the last salvage of this copy, or of the one from which it was made.
    fn salvage_id(&self) -> Option<&[u8]>;

    /// Whether the corruption that a scrub found is confined to applied log entries. Reopening this copy removes it.
    fn has_damaged_prefix(&self) -> bool;

    /// Suspends compaction while a corrupt copy has to stay in use.
    fn tolerate_corruption(&self, is_tolerated: bool);

    /// While set, the store releases all the space that it can.
    fn want_space(&self, is_wanted: bool);

    /// The last periodic measurement of [`Storage::usage`], which never waits for the disk.
    fn measured_usage(&self) -> Usage;

    /// The source of checkpoints for backups.
    #[cfg(feature = "rocksdb")]
    fn checkpoints(&self) -> Checkpoints;
}

/// The completion of a request, or a report that a backend makes on its own.
#[derive(Debug)]
pub enum Event {
    /// Progress of the log: `Logged`, `PromiseStored`, `Applied`, `Truncated`, `LogRead` or `LogTrimmed`.
    Log(replicamq_quorum::Event),
    /// The result of [`Storage::load`].
    Loaded {
        /// The token of the request.
        token: u64,
        /// Keys and values in ascending order.
        pairs: Vec<(Bytes, Bytes)>,
        /// Whether the range has further keys.
        more: bool,
    },
    /// A scrub read all data and found it intact.
    Scrubbed,
    /// A scrub found corrupt data that no request has needed yet.
    Corrupt(Fault),
    /// The lock that this backend depends on is held until then, on the clock of `replicamq_transport`.
    Lease {
        /// In milliseconds.
        ends_ms: u64,
    },
    /// Requests wait because the backend is failing, for this reason. An empty reason ends that.
    Outage(String),
    /// That lock is lost, for this reason. Nothing further is reported as durable.
    LockLost(String),
    /// The backend cannot continue, and may leave requests unanswered.
    Failed(Fault),
}

/// The space that a store occupies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Usage {
    pub log_bytes: u64,
    pub store_bytes: u64,
    /// Space that is allocated in advance.
    pub spare_bytes: u64,
}

/// How scarce the free space of a store's volume is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Space {
    #[default]
    Ample,
    /// The store releases what it can.
    Low,
    /// Producers must wait.
    Short,
    /// Large messages and transactions in progress must be refused.
    Exhausted,
}
