//! What can be set, and the bounds that cannot.

use std::fmt::Debug;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::DiskBudget;

/// Commands that wait for one of the threads. The caller bounds their bytes.
pub const COMMANDS_MAX: usize = 4096;

/// Appends that one sync covers: above this, latency would suffer for no gain.
pub(crate) const GROUP_BYTES_MAX: usize = 8 << 20;

/// Entries that are applied before anybody is told.
pub(crate) const APPLY_BYTES_MAX: usize = 2 << 20;

/// Keys and values that go into RocksDB in one write.
pub(crate) const PENDING_BYTES_MAX: usize = 32 << 20;

/// The smallest segment: a header and a few records.
pub(crate) const SEGMENT_BYTES_MIN: u64 = 16 << 10;

/// When an appended entry is synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncMode {
    /// Before it is reported.
    Disk,
    /// About once a second. A crash of the operating system then counts as damage.
    Memory,
}

/// How fast, and how often, everything on the disk is read to see that it is still whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Scrub {
    /// At most so much is read in a second, on the average.
    pub bytes_per_second: u64,
    /// From the end of one pass to the beginning of the next.
    pub every: Duration,
}

/// Receives the duration of each sync of the log, on the log's thread.
pub trait SyncObserver: Debug + Send + Sync {
    /// Must not block.
    fn synced(&self, duration: Duration);
}

/// How a store is opened.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "independent switches")]
pub struct Options {
    /// Where it lives; made if absent.
    pub directory: PathBuf,
    /// The node's configured name; a directory of another node is refused.
    pub node: String,
    /// What tells this process from those before and after it; see [`crate::Store::predecessors`].
    pub incarnation: Option<String>,
    /// Whether a directory that is made now must be filled by a master before
    /// it counts, or be declared filled by [`crate::Store::mark_filled`]. True is the safe choice: a node that the cluster knew and
    /// that lost its disk has forgotten what it promised. False for a broker
    /// that stands alone.
    pub created_unfilled: bool,
    /// Whether a directory that does not say any more whose it is becomes this node's own, to be
    /// filled by a master. False for a broker that stands alone: it may have been started in the
    /// wrong directory, and has nobody who knows better.
    pub adopts: bool,
    /// Whether a node whose tables alone are damaged opens with its log, and keeps its vote. Its owner must
    /// check [`crate::Store::is_log_only`].
    pub keeps_log: bool,
    /// Whether several brokers use the directory in turn. Its group then keeps its access.
    pub is_shared: bool,
    /// Set when the store is reopened after damage. If none is on record, it is looked for in the applied entries.
    pub expects_damage: bool,
    /// Size of one log file.
    pub segment_bytes: u64,
    /// Log kept for replicas that catch up. Older segments go once RocksDB has
    /// flushed past them.
    pub retention_bytes: u64,
    /// A log file goes, too, once a later one was begun so long ago and RocksDB has flushed past it.
    pub retention_age: Duration,
    /// Log that a start may have to replay: RocksDB flushes after so much.
    pub replay_bytes_max: u64,
    /// When an appended entry is synced.
    pub sync: SyncMode,
    /// Whether large appends may bypass the page cache in [`SyncMode::Disk`].
    pub direct_writes: bool,
    /// RocksDB's block cache, with its indexes.
    pub block_cache_bytes: usize,
    /// One write buffer of RocksDB; it uses up to three, and more for a while where a single write is larger.
    pub write_buffer_bytes: usize,
    /// `None`: what nobody reads may rot unseen.
    pub scrub: Option<Scrub>,
    /// Set by [`DiskBudget::apply`]. Without one, the store does not watch the free space.
    pub budget: Option<DiskBudget>,
    pub sync_observer: Option<Arc<dyn SyncObserver>>,
}

impl Options {
    /// The defaults for this node in this directory.
    pub fn new(directory: impl Into<PathBuf>, node: &str) -> Self {
        Self {
            directory: directory.into(),
            node: node.to_owned(),
            incarnation: None,
            created_unfilled: true,
            adopts: true,
            keeps_log: false,
            is_shared: false,
            expects_damage: false,
            segment_bytes: 64 << 20,
            retention_bytes: 512 << 20,
            retention_age: Duration::MAX,
            replay_bytes_max: 128 << 20,
            sync: SyncMode::Disk,
            direct_writes: true,
            block_cache_bytes: 8 << 20,
            write_buffer_bytes: 8 << 20,
            scrub: None,
            budget: None,
            sync_observer: None,
        }
    }

    pub(crate) fn pending_bytes_max(&self) -> usize {
        self.budget
            .map_or(PENDING_BYTES_MAX, DiskBudget::pending_bytes)
    }

    /// Segments are whole pages, so that a write never has to read one first.
    pub(crate) fn segment_bytes(&self) -> u64 {
        self.segment_bytes
            .max(SEGMENT_BYTES_MIN)
            .next_multiple_of(replicamq_log::PAGE_BYTES)
    }
}
