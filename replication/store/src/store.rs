//! The store as the rest of the node has it: threads behind bounded queues, each of
//! which answers in its own order, and one that looks for damage by itself.

use std::cell::Cell;
use std::convert::Infallible;
use std::fmt;
use std::fs;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvError, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use replicamq_log::{Context, DiskError, Fill, Floor, Held, Index, Log, pace};
use replicamq_quorum::{Entry, Epoch, EpochHistory, NodeId, Position, Recovered, Sequence};

use crate::applier::{self, Applier};
use crate::deletions::Deletions;
use crate::directory::{Begun, Directory, Locked};
use crate::error::is_unreadable;
use crate::flush::FlushPolicy;
use crate::holds::{Holds, LogHold};
use crate::pending::Pending;
use crate::reader::Reader;
use crate::reclaim::Reclaimer;
use crate::scrub::{self, Scrubber};
use crate::space::{self, Space, SpaceReport};
use crate::table::{self, Table, TableError};
use crate::writer::{self, Writer};
use crate::{
    COMMANDS_MAX, CheckpointError, ClusterError, Damage, FatalError, Identity, Load, OpenError,
    Options, ReadLog, StoreEvent, SyncMode, files, voters,
};

/// Log that is held for a replica may take one of so many parts of what is free: the files of the
/// checkpoint, which the store may have replaced meanwhile, take room as well.
const HELD_OF_FREE: u64 = 3;

/// Takes what the threads report, on their threads: it must not block for long.
pub type Notify = Arc<dyn Fn(StoreEvent) + Send + Sync>;

/// Log and store of one node. Dropping it, like [`Store::close`], carries out
/// what was asked, flushes, and ends the threads.
pub struct Store {
    pub(crate) directory: Arc<Directory>,
    pub(crate) table: Arc<Table>,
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
    /// What was found missing in this start; the node is unfilled from now on.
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
    /// Locks the directory, finds what it holds, and starts the threads.
    pub fn open(options: Options, notify: Notify) -> Result<Opened, OpenError> {
        space::release_reserve_if_full(&options);
        let Begun {
            directory,
            created,
            mut damage,
        } = Locked::take_to_serve(&options.directory)?.open(&options)?;
        space::free_if_full(&directory, &options);
        if directory.begin_run(options.sync)? {
            damage.get_or_insert(Damage::UnsyncedLost);
        }
        directory.empty_staging()?;
        let promised = directory.notes().promised()?;
        let table = open_table(&directory, &options, &mut damage)?;
        let refused = |error| store_error(&directory, error);
        let floor = table.floor().map_err(refused)?;
        let pending = Pending::new(!table.is_salvaged().map_err(refused)?);
        let log_options = directory.log_options(&options);
        fs::create_dir_all(&log_options.directory)
            .context("create the directory", &log_options.directory)?;
        let recovery =
            directory
                .notes()
                .recover(&log_options, floor.clone(), promised, damage.is_some())?;
        if options.sync == SyncMode::Disk {
            // Only now: before, an earlier run in memory mode may have had entries there alone.
            directory.notes().record_synced()?;
        }
        if let Some(found) = recovery.damage {
            damage.get_or_insert(found.into());
        }
        let log = recovery.log;
        let recovered = Recovered {
            voter_sets: voters::recover(&table, &log, &directory, &options)?,
            promised: recovery.promised,
            last: log.last(),
            applied: floor.applied.sequence,
            history: log.history().clone(),
            log_first: log.first(),
            unfilled: directory.notes().fill() == Fill::Unfilled,
            filling: directory.notes().fill() == Fill::Filling,
        };
        let identity = directory.identity();
        let table = Arc::new(table);
        let progress = Progress {
            deletions: Mutex::default(),
            submitted: AtomicU64::new(floor.applied.sequence.0),
            flushed: AtomicU64::new(floor.applied.sequence.0),
            waits_for_flush: AtomicU64::new(0),
            holds: Arc::new(Holds::default()),
            space: Space::new(&options, Arc::downgrade(&table)),
        };
        let mut store = Self {
            index: log.index(),
            table,
            directory: Arc::new(directory),
            progress: Arc::new(progress),
            notify: Arc::clone(&notify),
            queues: None,
            threads: Vec::new(),
            reclaimer: None,
            options,
        };
        store.start(log, (floor, pending), notify)?;
        Ok(Opened {
            store,
            recovered,
            identity,
            created,
            damage,
        })
    }

    fn start(
        &mut self,
        log: Log,
        (floor, pending): (Floor, Pending),
        notify: Notify,
    ) -> Result<(), OpenError> {
        self.start_reclaimer()?;
        let writer = Writer {
            retention_bytes: self.options.retention_bytes,
            log,
            sync: self.options.sync,
            sync_observer: self.options.sync_observer.clone(),
            directory: Arc::clone(&self.directory),
            progress: Arc::clone(&self.progress),
            notify: Arc::clone(&notify),
        };
        let applier = Applier {
            table: Arc::clone(&self.table),
            index: Arc::clone(&self.index),
            directory: Arc::clone(&self.directory),
            progress: Arc::clone(&self.progress),
            notify: Arc::clone(&notify),
            floor,
            pending,
            voters: None,
            pending_bytes_max: self.options.pending_bytes_max(),
            flush: FlushPolicy::new(self.options.replay_bytes_max),
        };
        let reader = Reader {
            index: Arc::clone(&self.index),
            directory: Arc::clone(&self.directory),
            progress: Arc::clone(&self.progress),
            notify: Arc::clone(&notify),
        };
        let scrubber = self.options.scrub.map(|scrub| Scrubber {
            table: Arc::clone(&self.table),
            index: Arc::clone(&self.index),
            directory: Arc::clone(&self.directory),
            notify,
            scrub,
            again: Cell::new(false),
        });
        self.queues = Some(Queues {
            writer: self.spawn("replicamq-log", |commands| writer.run(&commands))?,
            applier: self.spawn("replicamq-store", |commands| applier.run(&commands))?,
            reader: self.spawn("replicamq-read", |commands| reader.run(&commands))?,
            scrubber: scrubber
                .map(|scrubber| self.spawn("replicamq-scrub", |commands| scrubber.run(&commands)))
                .transpose()?,
        });
        Ok(())
    }

    fn start_reclaimer(&mut self) -> Result<(), DiskError> {
        if self.options.budget.is_none() {
            return Ok(());
        }
        // The first report must already be right.
        self.progress.space.measure(0);
        let (table, progress) = (Arc::clone(&self.table), Arc::clone(&self.progress));
        let reclaimer = Reclaimer::new(table, progress, self.options.directory.clone());
        let stop = self.spawn("replicamq-space", |stop| reclaimer.run(&stop))?;
        self.reclaimer = self.threads.pop().map(|thread| (stop, thread));
        Ok(())
    }

    fn spawn<C: Send + 'static>(
        &mut self,
        name: &'static str,
        run: impl FnOnce(Receiver<C>) + Send + 'static,
    ) -> Result<SyncSender<C>, DiskError> {
        let (sender, receiver) = sync_channel(COMMANDS_MAX);
        let notify = Arc::clone(&self.notify);
        let supervised = move || {
            if catch_unwind(AssertUnwindSafe(|| run(receiver))).is_err() {
                notify(StoreEvent::Fatal(FatalError::Panicked { thread: name }));
            }
        };
        let thread = thread::Builder::new()
            .name(name.to_owned())
            .spawn(supervised)
            .context("start a thread for", &self.options.directory)?;
        self.threads.push(thread);
        Ok(sender)
    }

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

    /// Goes on with a store that is rotten ([`StoreEvent::Rotten`]) for as long as the others need it: a
    /// compaction that met the damage would end this store's life. So its tables are compacted no more, and heap
    /// up, until a later scrub finds them whole, or it is opened again.
    pub fn keep_rotten(&self, is_rotten: bool) {
        let space = &self.progress.space;
        space.is_corrupt.store(is_rotten, Ordering::Release);
        let compacts = !is_rotten;
        send(&self.queues().applier, applier::Command::Compact(compacts));
    }

    /// Has everything read soon, if it is scrubbed at all: somebody saw signs of damage.
    pub fn scrub_now(&self) {
        if let Some(scrubber) = &self.queues().scrubber {
            // A full queue is asked often enough.
            drop(scrubber.try_send(scrub::Command::Now));
        }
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
    /// bytes, since the next one would be no smaller; but it must not fill the disk.
    pub fn hold_log(&self, replica: &NodeId) -> LogHold {
        let room = files::free_bytes(&self.options.directory) / HELD_OF_FREE;
        let held = Held {
            after: Sequence(self.progress.flushed.load(Ordering::Acquire)),
            bytes_max: self.table.bytes().min(room),
        };
        self.progress.holds.hold(replica, held, pace::now())
    }

    /// Links the store's files into `directory`, which must not exist and must
    /// be on the same file system. Takes as long as a flush, and as what was handed over before; blocks nobody else.
    /// Where it shows that the store cannot be trusted, a [`StoreEvent::Fatal`]
    /// comes as well.
    pub fn checkpoint(&self, directory: &Path) -> Result<CheckpointInfo, CheckpointError> {
        // The store would be flushed anyway, but then nobody could tell what failed.
        self.flush().map_err(|error| self.fatal(error))?;
        let made = self.table.checkpoint(directory);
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
        self.table.flush(true)
    }

    /// No thread met it, so that nobody else tells of it.
    fn fatal(&self, error: FatalError) -> CheckpointError {
        if let FatalError::StoreDamaged { .. } = error {
            self.directory.notes().record_damage();
        }
        let text = error.to_string();
        (self.notify)(StoreEvent::Fatal(error));
        CheckpointError::Fatal(text)
    }

    /// What the files take.
    pub fn sizes(&self) -> Sizes {
        Sizes {
            log_bytes: self.index.bytes(),
            store_bytes: self.table.bytes(),
        }
    }

    /// The latest measurements of disk usage, at most about a second old. Never waits for the disk.
    #[doc(hidden)]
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
    #[doc(hidden)]
    pub fn pressure(&self) -> crate::Pressure {
        self.progress.space.pressure()
    }

    /// While set, the store gives back what space it can, however much is free.
    #[doc(hidden)]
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
        if let Some((stop, thread)) = self.reclaimer.take() {
            drop(stop);
            self.table.cancel_compactions();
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

/// Opens RocksDB, or begins anew if it is damaged.
fn open_table(
    directory: &Directory,
    options: &Options,
    damage: &mut Option<Damage>,
) -> Result<Table, OpenError> {
    let path = directory.table_path();
    let opened = Table::open(&path, options).and_then(|table| table.floor().map(|_| table));
    let opened = opened.and_then(|table| table.voters().map(|_| table));
    // What counts for nothing is not worth another look at a bad sector.
    let is_void = directory.notes().fill() == Fill::Unfilled;
    let opened = opened.map_err(|error| match error {
        TableError::Failed(reason) if is_void && is_unreadable("open", &reason) => {
            TableError::Damaged(reason)
        }
        other => other,
    });
    match opened {
        Ok(table) => Ok(table),
        Err(TableError::Failed(reason)) => Err(OpenError::Store { path, reason }),
        Err(TableError::Newer(found)) => Err(newer(path, found)),
        Err(TableError::Damaged(reason) | TableError::Missing(reason)) => {
            // A later build may have laid it out so that it does not even open here.
            if let Err(TableError::Newer(found)) = Table::inspect(&path) {
                return Err(newer(path, found));
            }
            damage.get_or_insert(Damage::Store { path, reason });
            directory.replace_damaged(options)?;
            Table::open(&directory.table_path(), options)
                .map_err(|error| store_error(directory, error))
        }
    }
}

fn newer(path: PathBuf, found: u32) -> OpenError {
    OpenError::NewerFormat {
        path,
        found,
        known: table::FORMAT,
    }
}

pub(crate) fn store_error(directory: &Directory, error: TableError) -> OpenError {
    OpenError::Store {
        path: directory.table_path(),
        reason: error.into_reason(),
    }
}

#[cfg(test)]
mod tests;
