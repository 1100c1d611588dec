//! The local journal of a journaled SQL store: a log like the replicated store's, in `journal/` of the data directory.
//!
//! ```text
//! LOCK               held while a broker uses the journal
//! JOURNAL            the journal's id, and whether a database has recorded it
//! CURRENT, PROMISE   the log's notes
//! log/               the segments
//! ```
//!
//! Entries carry the numbers of `LAST_ENTRY` in the lock row, so that value says where a replay begins.

use std::error::Error;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use replicamq_log::pace::Pace;
use replicamq_log::sealed::{self, Fields, Loaded};
use replicamq_log::{
    Anchor, Fill, Floor, Index, LockWatch, Log, LogError, LogOptions, Notes, RealDisk, Retention,
    shown,
};
use replicamq_quorum::{Entry, Epoch, Event as LogEvent, Position, Sequence};
use tokio::sync::{mpsc, oneshot};

use super::QUEUE_MAX;
use super::error::{ErrorKind, SqlError};
use crate::fault::Defect;
use crate::mount::{JOURNAL_FILE, JOURNAL_KIND as KIND};
use crate::{Event, Fault, is_volume_full};

const SEGMENT_BYTES: u64 = 16 << 20;
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The entries that one sync covers, and that one step of a replay reads.
const GROUP_BYTES_MAX: usize = 4 << 20;

/// The journal has one writer for good, so it needs no epochs.
const EPOCH: u64 = 1;

type Failure = Box<dyn Error + Send + Sync>;

/// A journal's directory, locked. All methods block.
#[derive(Debug)]
pub(super) struct JournalDirectory {
    path: PathBuf,
    _watch: Option<LockWatch>,
    _lock: File,
    pub(super) id: String,
    /// A database has recorded the id, so the journal may hold entries.
    pub(super) is_bound: bool,
}

/// The node's end of an open journal.
#[derive(Debug)]
pub(super) struct JournalWriter {
    appends: SyncSender<Vec<Entry>>,
    index: Arc<Index>,
}

/// The worker's end of an open journal.
#[derive(Debug)]
pub(super) struct Checkpoints {
    interval: Duration,
    index: Arc<Index>,
    /// The last entry that was there when the journal was opened.
    recovered: Sequence,
    /// The last entry that the database has.
    written: Arc<AtomicU64>,
    ended: oneshot::Receiver<()>,
}

/// The thread that owns the log.
struct Writer {
    log: Log,
    anchor: Option<Anchor>,
    /// The number of the entry before the node's first.
    base: u64,
    written: Arc<AtomicU64>,
    events: mpsc::Sender<Event>,
}

impl JournalDirectory {
    /// Locks the journal in a data directory. A new one gets its id.
    pub(super) fn lock(directory: &Path) -> Result<Self, SqlError> {
        let path = directory.join("journal");
        let shown = shown(path.display());
        Self::lock_at(path).map_err(|error| unusable(&shown, &error))
    }

    fn lock_at(path: PathBuf) -> Result<Self, Failure> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&path)?;
        let mut options = File::options();
        options.write(true).create(true).truncate(false);
        let lock = options.open(path.join("LOCK"))?;
        if let Err(error) = lock.try_lock() {
            return Err(match error {
                TryLockError::WouldBlock => {
                    "another broker is using it, and journaled mode is for a single broker".into()
                }
                TryLockError::Error(error) => error.into(),
            });
        }
        let watch = Anchor::of(&path).map(|anchor| anchor.watch(&lock, &path.join("LOCK")));
        let mut directory = Self {
            path,
            _watch: watch.transpose()?,
            _lock: lock,
            id: format!("{:032x}", rand::random::<u128>()),
            is_bound: false,
        };
        match sealed::load(&RealDisk, &directory.path.join(JOURNAL_FILE), KIND)? {
            Loaded::Missing => {
                directory.store()?;
                sync_ancestors(&directory.path)?;
            }
            Loaded::Fields(fields) => {
                let id = fields.text("id").ok_or("its file JOURNAL has no id")?;
                id.clone_into(&mut directory.id);
                directory.is_bound = fields.text("bound") == Some("true");
            }
            Loaded::Damaged => return Err("its file JOURNAL is corrupt".into()),
            Loaded::Newer { .. } => return Err("a newer release wrote it".into()),
        }
        Ok(directory)
    }

    /// The journal's path, for operators.
    pub(super) fn path(&self) -> PathBuf {
        shown(self.path.display()).into()
    }

    fn store(&self) -> Result<(), Failure> {
        let fields = Fields::default().with("id", &self.id);
        let fields = fields.with("bound", &self.is_bound);
        let path = self.path.join(JOURNAL_FILE);
        Ok(sealed::store(&RealDisk, &path, KIND, &fields)?)
    }

    /// Opens the log for a database that has recorded this journal and has the entries up to `last_entry`.
    pub(super) fn open(
        mut self,
        last_entry: u64,
        interval: Duration,
        events: mpsc::Sender<Event>,
    ) -> Result<(JournalWriter, Checkpoints), SqlError> {
        let shown = shown(self.path.display());
        let log = self.open_log(last_entry).map_err(|error| {
            if is_volume_full(&*error) {
                return unusable(&shown, &error);
            }
            SqlError::refusal(format!(
                "cannot continue the database from the journal {shown}: {error}. Restore the one that is older, or give up the changes that only the journal has: see `replicamq cluster accept-loss --help`"
            ))
        })?;
        let (appends, requests) = sync_channel(QUEUE_MAX);
        let (ending, ended) = oneshot::channel();
        let index = log.index();
        let checkpoints = Checkpoints {
            interval,
            index: Arc::clone(&index),
            recovered: log.last().sequence,
            written: Arc::new(AtomicU64::new(last_entry)),
            ended,
        };
        let writer = Writer {
            anchor: Anchor::of(&self.path),
            base: log.last().sequence.0,
            log,
            written: Arc::clone(&checkpoints.written),
            events,
        };
        let run = move || {
            writer.run(&requests);
            drop((self, ending));
        };
        let thread = thread::Builder::new().name("replicamq-log".to_owned());
        let failed = |error| SqlError::refusal(format!("cannot start a thread: {error}"));
        thread.spawn(run).map_err(failed)?;
        Ok((JournalWriter { appends, index }, checkpoints))
    }

    fn open_log(&mut self, last_entry: u64) -> Result<Log, Failure> {
        let options = LogOptions {
            disk: Arc::new(RealDisk),
            directory: self.path.join("log"),
            segment_bytes: SEGMENT_BYTES,
            retention: Retention {
                bytes: 0,
                age: Duration::MAX,
            },
            secret: rand::random(),
        };
        let mut floor = Floor::default();
        if last_entry > 0 {
            floor.applied = Position::new(EPOCH, last_entry);
            floor.history.append(Position::new(EPOCH, 1));
        }
        if !self.is_bound {
            if options.directory.exists() {
                fs::remove_dir_all(&options.directory)?;
            }
            fs::create_dir(&options.directory)?;
            Notes::create(&RealDisk, &self.path, Fill::Filled)?;
            let log = Log::create(options, floor.applied, floor.history)?;
            self.is_bound = true;
            self.store()?;
            return Ok(log);
        }
        let notes = Notes::open(Arc::new(RealDisk), &self.path)?;
        let notes = notes.ok_or("its file CURRENT is missing or corrupt")?;
        let promised = Some(Epoch(EPOCH));
        // Recovery would set the unusable part aside.
        if let Some(damage) = notes.preview(&options, floor.clone(), promised)?.damage {
            return Err(damage.to_string().into());
        }
        Ok(notes.recover(&options, floor, promised, false)?.log)
    }
}

fn unusable(journal: &str, error: &Failure) -> SqlError {
    let kind = if is_volume_full(&**error) {
        ErrorKind::VolumeFull
    } else {
        ErrorKind::Refusal
    };
    SqlError::new(kind, format!("cannot use the journal {journal}: {error}"))
}

/// Makes the entries of new directories durable.
fn sync_ancestors(path: &Path) -> io::Result<()> {
    // A directory that this user cannot read is not one that it has just created.
    let path = fs::canonicalize(path)?;
    let mut readable = path.ancestors().filter_map(|path| File::open(path).ok());
    readable
        .by_ref()
        .take(3)
        .try_for_each(|directory| directory.sync_all())
}

impl JournalWriter {
    /// Reported by `Logged`. A thread that has stopped has reported why.
    pub(super) fn append(&self, entries: Vec<Entry>) {
        drop(self.appends.send(entries));
    }

    pub(super) fn bytes(&self) -> u64 {
        self.index.bytes()
    }
}

impl Checkpoints {
    pub(super) fn interval_ms(&self) -> u64 {
        crate::milliseconds(self.interval)
    }

    /// Lets the journal drop the entries up to `last_entry`.
    pub(super) fn written(&self, last_entry: u64) {
        self.written.store(last_entry, Ordering::Release);
    }

    /// The next of the entries that were there when the journal was opened; empty after the last.
    pub(super) async fn recovered_after(&self, after: Sequence) -> io::Result<Vec<Entry>> {
        if after >= self.recovered {
            return Ok(Vec::new());
        }
        let index = Arc::clone(&self.index);
        let read = tokio::task::spawn_blocking(move || index.read(after, GROUP_BYTES_MAX, None));
        let (mut entries, _) = read.await?.map_err(io::Error::other)?;
        entries.retain(|entry| entry.position.sequence <= self.recovered);
        if entries.is_empty() {
            return Err(io::Error::other(Defect::NotAppended(after.next())));
        }
        Ok(entries)
    }

    /// Waits until the node has dropped its end, and the directory is unlocked.
    pub(super) async fn closed(self) {
        drop(self.ended.await);
    }
}

impl Writer {
    fn run(mut self, requests: &Receiver<Vec<Entry>>) {
        if let Err(error) = self.serve(requests) {
            drop(self.events.blocking_send(Event::Failed(Fault::new(error))));
        }
    }

    fn serve(&mut self, requests: &Receiver<Vec<Entry>>) -> Result<(), LogError> {
        // On a full volume, the first append needs the space of these segments.
        let written = Sequence(self.written.load(Ordering::Acquire));
        while self.log.trim(written, None)?.is_some() {}
        let mut pace = Pace::new(UPKEEP_INTERVAL);
        loop {
            let request = requests.recv_timeout(UPKEEP_INTERVAL);
            if let Some(anchor) = &self.anchor {
                // An open segment stays writable after the directory is lost.
                if pace.due() || request.is_err() {
                    anchor.verify()?;
                } else {
                    anchor.check()?;
                }
            }
            match request {
                Ok(entries) => self.append(entries, requests)?,
                Err(RecvTimeoutError::Timeout) => self.log.sync_mark()?,
                Err(RecvTimeoutError::Disconnected) => return Ok(self.log.sync_mark()?),
            }
            let written = Sequence(self.written.load(Ordering::Acquire));
            self.log.trim(written, None)?;
        }
    }

    /// Writes these entries and those that wait, with one sync.
    fn append(&mut self, first: Vec<Entry>, more: &Receiver<Vec<Entry>>) -> Result<(), LogError> {
        let (mut last, mut bytes) = (None, 0);
        for mut entries in [first].into_iter().chain(more.try_iter()) {
            for entry in &mut entries {
                last = Some(entry.position);
                bytes += entry.batch.len();
                entry.position = Position::new(EPOCH, self.base + entry.position.sequence.0);
            }
            self.log.stage(&entries)?;
            if bytes >= GROUP_BYTES_MAX {
                break;
            }
        }
        self.log.write()?;
        self.log.sync()?;
        if let Some(last) = last {
            let (appended, durable) = (last, last);
            let logged = Event::Log(LogEvent::Logged { appended, durable });
            drop(self.events.blocking_send(logged));
        }
        self.log.mark()?;
        self.log.prepare();
        Ok(())
    }
}
