//! The store as the rest of the node has it: threads behind bounded queues, each of
//! which answers in its own order, and one that looks for damage by itself.

mod open;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{RecvError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use replicamq_log::{DiskError, Fill, Held, Index, pace};
use replicamq_quorum::{Entry, Epoch, EpochHistory, NodeId, Position, Recovered, Sequence};

use crate::deletions::Deletions;
use crate::directory::Directory;
use crate::holds::{Holds, LogHold, Origin};
use crate::space::{Space, SpaceReport};
use crate::table::{Table, TableError};
use crate::{
    CheckpointError, ClusterError, Damage, FatalError, Identity, Load, OpenError, Options, ReadLog,
    StoreEvent, applier, files, scrub, writer,
};

/// Log that is held for a replica may take one of so many parts of what is free: the files of the
/// checkpoint, which the store may have replaced meanwhile, take room as well.
const HELD_OF_FREE: u64 = 3;

/// Takes what the threads report, on their threads: it must not block for long.
pub type Notify = Arc<dyn Fn(StoreEvent) + Send + Sync>;

/// Log and store of one node. Dropping it, like [`Store::close`], carries out
/// what was asked, flushes, and ends the threads.
pub struct Store {
    /// `None` if it was opened with its log alone.
    pub(crate) table: Option<Arc<Table>>,
    /// Dropped after the tables, which must be closed before the lock is released.
    pub(crate) directory: Arc<Directory>,
    salvage_id: Option<Vec<u8>>,
    pub(crate) index: Arc<Index>,
    progress: Arc<Progress>,
    notify: Notify,
    /// `None` only while it is dropped.
    queues: Option<Queues>,
    threads: Vec<JoinHandle<()>>,
    /// Ended after the others, whose last flush must not be cancelled with its compaction.
    reclaimer: Option<(SyncSender<Infallible>, JoinHandle<()>)>,
    pub(crate) options: Options,
}

struct Queues {
    writer: SyncSender<writer::Command>,
    applier: SyncSender<applier::Command>,
    reader: SyncSender<ReadLog>,
    scrubber: Option<SyncSender<scrub::Command>>,
}

/// What the threads know of each other.
pub(crate) struct Progress {
    /// The highest sequence handed to the applier: committed, never to be cut.
    pub(crate) submitted: AtomicU64,
    /// How far RocksDB has flushed.
    pub(crate) flushed: AtomicU64,
    /// How far it must have for the log to drop its oldest segment; 0: that is still needed.
    pub(crate) waits_for_flush: AtomicU64,
    /// The last scrub found damage that reopening the store removes.
    pub(crate) has_damaged_prefix: AtomicBool,
    /// Replicas that the log waits for.
    pub(crate) holds: Arc<Holds>,
    pub(crate) space: Space,
    pub(crate) deletions: Mutex<Deletions>,
}

/// What [`Store::open`] gives.
#[derive(Debug)]
pub struct Opened {
    /// The store; its threads run.
    pub store: Store,
    /// What the quorum starts from.
    pub recovered: Recovered,
    /// Whose directory it is.
    pub identity: Identity,
    /// The directory was made just now.
    pub created: bool,
    /// What was found missing in this start; the node is unfilled from now on, unless [`Options::keeps_log`] applies.
    pub damage: Option<Damage>,
}

/// What the log and the store take on the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sizes {
    /// The segments in use.
    pub log_bytes: u64,
    /// The files of RocksDB.
    pub store_bytes: u64,
}

/// What a checkpoint holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckpointInfo {
    /// The last entry in it.
    pub applied: Position,
    /// Which epoch wrote what, up to there.
    pub history: EpochHistory,
    /// Its files, by name and size.
    pub files: Vec<(String, u64)>,
}

impl Store {
    fn queues(&self) -> &Queues {
        self.queues
            .as_ref()
            .expect("they are there until it is dropped")
    }

    pub(crate) fn path(&self) -> &Path {
        &self.options.directory
    }

    /// Whose directory it is.
    pub fn identity(&self) -> Identity {
        self.directory.identity()
    }

    /// Incarnations that had this very directory open before and certainly
    /// have it open no more: what they left elsewhere is nobody's. Not all that
    /// there were: none from before the machine's last start.
    pub fn predecessors(&self) -> &[String] {
        self.directory.predecessors()
    }

    /// Adopts the id of the cluster, once and for all.
    pub fn set_cluster(&self, cluster: &str) -> Result<(), ClusterError> {
        self.directory.set_cluster(cluster)
    }

    /// Notes, durably, that a node joins the cluster with this directory, and returns how often that
    /// happened: more than `earlier` times, if it is an older copy and knows of fewer.
    pub fn record_join(&self, earlier: u64) -> Result<u64, DiskError> {
        self.directory.record_join(earlier)
    }

    /// Notes, durably, that the store may be built upon: a master filled it,
    /// or the cluster is as new as it is.
    pub fn mark_filled(&self) -> Result<(), DiskError> {
        self.directory.mark_filled()?;
        send(&self.queues().applier, applier::Command::RemoveAside);
        Ok(())
    }

    /// Notes, durably, that the store may not be built upon before it was
    /// replaced by a checkpoint.
    pub fn mark_unfilled(&self) -> Result<(), DiskError> {
        self.directory.notes().set_fill(Fill::Unfilled)
    }

    /// Notes damage that was told by [`StoreEvent::Rotten`]: the next start finds the store unfilled.
    pub fn note_damage(&self) {
        self.directory.notes().record_damage();
    }

    /// Like [`Store::note_damage`], for damage that is confined to the tables.
    pub fn note_table_damage(&self) {
        self.directory.record_table_damage();
    }

    /// Whether the last scrub found only bad applied entries, which [`Options::expects_damage`] removes.
    pub fn has_damaged_prefix(&self) -> bool {
        self.progress.has_damaged_prefix.load(Ordering::Acquire)
    }

    /// The damage that was removed from the applied part of the log when the store was opened.
    pub fn dropped_damage(&self) -> Option<&replicamq_log::Damage> {
        self.directory.notes().dropped_damage()
    }

    /// Whether it was opened with its log alone. It then applies nothing, and answers no reads.
    pub fn is_log_only(&self) -> bool {
        self.table.is_none()
    }

    /// Identifies the last salvage of this store, or of the one from which it was copied.
    pub fn salvage_id(&self) -> Option<&[u8]> {
        self.salvage_id.as_deref()
    }

    /// Pauses compaction and reads all tables at full speed. Damage is reported by [`StoreEvent::Rotten`].
    pub fn verify_now(&self) {
        if let Some(scrubber) = &self.queues().scrubber {
            // A full queue already has this request.
            drop(scrubber.try_send(scrub::Command::Verify));
        }
    }

    /// Goes on with a store that is rotten ([`StoreEvent::Rotten`]) for as long as the others need it: a
    /// compaction that met the damage would end this store's life. So its tables are compacted no more, and heap
    /// up, until a later scrub finds them whole, or it is opened again.
    pub fn keep_rotten(&self, is_rotten: bool) {
        let space = &self.progress.space;
        space.is_corrupt.store(is_rotten, Ordering::Release);
        let compacts = !is_rotten;
        send(&self.queues().applier, applier::Command::Compact(compacts));
    }

    /// Appends entries to the log, which must follow its last one; answered by
    /// [`StoreEvent::Logged`].
    pub fn append(&self, entries: Vec<Entry>) {
        if !entries.is_empty() {
            send(&self.queues().writer, writer::Command::Append(entries));
        }
    }

    /// Cuts the log after `keep`; answered by [`StoreEvent::Truncated`]. To cut
    /// what was handed to [`Store::apply`] is fatal.
    pub fn truncate(&self, keep: Position) {
        send(&self.queues().writer, writer::Command::Truncate(keep));
    }

    /// Stores a promise, after everything appended before it is synced;
    /// answered by [`StoreEvent::PromiseStored`].
    pub fn store_promise(&self, epoch: Epoch) {
        send(&self.queues().writer, writer::Command::StorePromise(epoch));
    }

    /// Makes committed entries visible, in order; answered by [`StoreEvent::Applied`].
    pub fn apply(&self, entries: Vec<Entry>) {
        if let Some(last) = entries.last() {
            self.submitted(last.position.sequence);
            send(&self.queues().applier, applier::Command::Apply(entries));
        }
    }

    /// Like [`Store::apply`], with the entries from the log; answered by at
    /// least one [`StoreEvent::Applied`].
    pub fn replay(&self, to: Sequence) {
        self.submitted(to);
        send(&self.queues().applier, applier::Command::Replay(to));
    }

    fn submitted(&self, sequence: Sequence) {
        self.progress
            .submitted
            .fetch_max(sequence.0, Ordering::AcqRel);
    }

    /// Reads pairs, after everything handed over before is applied; answered
    /// by [`StoreEvent::Loaded`].
    pub fn load(&self, load: Load) {
        send(&self.queues().applier, applier::Command::Load(load));
    }

    /// Reads entries for a replica; answered by [`StoreEvent::LogRead`].
    pub fn read_log(&self, request: ReadLog) {
        send(&self.queues().reader, request);
    }

    /// Keeps the log from where a checkpoint that is made after this call can
    /// end, for the replica that is to take it. That may be as much log as the checkpoint has
    /// bytes, since the next one would be no smaller, or more if that was too little last time; but it must not fill the disk.
    pub fn hold_log(&self, replica: &NodeId) -> LogHold {
        let room = files::free_bytes(&self.options.directory) / HELD_OF_FREE;
        let (holds, now) = (&self.progress.holds, pace::now());
        let origin = Origin {
            written_bytes: self.index.written_bytes(),
            is_repeat: holds.is_outrun(replica, self.index.first(), now),
        };
        let held = Held {
            after: Sequence(self.progress.flushed.load(Ordering::Acquire)),
            bytes_max: if origin.is_repeat {
                room
            } else {
                self.table_bytes().min(room)
            },
        };
        holds.hold(replica, held, origin, now)
    }

    /// The replicas that needed another checkpoint, because the log had moved past their last one. Each is listed until
    /// the log is held for it no more.
    pub fn outrun_replicas(&self) -> Vec<NodeId> {
        self.progress.holds.repeating(pace::now())
    }

    /// For each living `LogHold`, how much of its limit later writes have used, in percent.
    pub fn hold_usage(&self) -> BTreeMap<NodeId, u64> {
        let holds = &self.progress.holds;
        holds.usage(self.index.written_bytes(), self.options.retention_bytes)
    }

    /// Links the store's files into `directory`, which must not exist and must
    /// be on the same file system. Takes as long as a flush, and as what was handed over before; blocks nobody else.
    /// Where it shows that the store cannot be trusted, a [`StoreEvent::Fatal`]
    /// comes as well.
    pub fn checkpoint(&self, directory: &Path) -> Result<CheckpointInfo, CheckpointError> {
        let is_usable = self.directory.notes().may_serve_snapshot();
        let Some(table) = self.table.as_ref().filter(|_| is_usable) else {
            return Err(CheckpointError::StoreDamaged {
                path: self.directory.table_path(),
                reason: "it cannot be copied until a node with an intact store has replaced it"
                    .to_owned(),
            });
        };
        // The store would be flushed anyway, but then nobody could tell what failed.
        self.flush().map_err(|error| self.fatal(error))?;
        let made = table.checkpoint(directory);
        let floor = made.map_err(|error| match error {
            CheckpointError::StoreDamaged { path, reason } => {
                self.fatal(FatalError::StoreDamaged { path, reason })
            }
            CheckpointError::Refused { .. } | CheckpointError::Fatal(_) => error,
        })?;
        let files = list(directory).map_err(|error| CheckpointError::Refused {
            directory: directory.to_owned(),
            reason: error.to_string(),
        })?;
        Ok(CheckpointInfo {
            applied: floor.applied,
            history: floor.history,
            files,
        })
    }

    /// Everything handed over before is in RocksDB, and on the disk. If the thread is gone that writes it, what it
    /// wrote is.
    fn flush(&self) -> Result<(), FatalError> {
        let (answer, written) = sync_channel(1);
        send(&self.queues().applier, applier::Command::Write(answer));
        let Err(RecvError) = written.recv();
        let table = self.table.as_ref();
        table.map_or(Ok(()), |table| table.flush(true))
    }

    fn table_bytes(&self) -> u64 {
        self.table.as_ref().map_or(0, |table| table.bytes())
    }

    /// No thread met it, so that nobody else tells of it.
    fn fatal(&self, error: FatalError) -> CheckpointError {
        if let FatalError::StoreDamaged { .. } = error {
            self.directory.record_table_damage();
        }
        let text = error.to_string();
        (self.notify)(StoreEvent::Fatal(error));
        CheckpointError::Fatal(text)
    }

    /// What the files take.
    pub fn sizes(&self) -> Sizes {
        Sizes {
            log_bytes: self.index.bytes(),
            store_bytes: self.table_bytes(),
        }
    }

    /// The latest measurements of disk usage, at most about a second old. Never waits for the disk.
    pub fn space(&self) -> SpaceReport {
        let space = &self.progress.space;
        SpaceReport {
            pressure: space.pressure(),
            log_bytes: self.index.bytes(),
            store_bytes: space.store_bytes.load(Ordering::Acquire),
            spare_bytes: space.spare_bytes.load(Ordering::Acquire),
        }
    }

    /// How scarce free space was at the last measurement.
    pub fn pressure(&self) -> crate::Pressure {
        self.progress.space.pressure()
    }

    /// How many more bytes could be written at the last measurement before producers must wait.
    pub fn headroom(&self) -> Option<u64> {
        self.progress.space.headroom()
    }

    /// While set, the store gives back what space it can, however much is free.
    pub fn want_space(&self, is_wanted: bool) {
        let space = &self.progress.space;
        space.is_wanted.store(is_wanted, Ordering::Release);
    }

    /// Carries out what was asked, flushes, and ends the threads.
    pub fn close(self) {
        drop(self);
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.queues = None;
        self.threads.drain(..).for_each(join);
        if let (Some((stop, thread)), Some(table)) = (self.reclaimer.take(), &self.table) {
            drop(stop);
            table.cancel_compactions();
            join(thread);
        }
    }
}

fn join(thread: JoinHandle<()>) {
    assert!(
        thread.join().is_ok() || thread::panicking(),
        "the threads of a store do not panic"
    );
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store")
            .field("directory", &self.options.directory)
            .finish_non_exhaustive()
    }
}

/// The files in a flat directory, by name and size.
fn list(directory: &Path) -> io::Result<Vec<(String, u64)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        files.push((name, entry.metadata()?.len()));
    }
    files.sort_unstable();
    Ok(files)
}

/// A thread that is gone has said why.
fn send<C>(queue: &SyncSender<C>, command: C) {
    drop(queue.send(command));
}

pub(crate) fn store_error(directory: &Directory, error: TableError) -> OpenError {
    OpenError::Store {
        path: directory.table_path(),
        reason: error.into_reason(),
    }
}

#[cfg(test)]
mod tests;
