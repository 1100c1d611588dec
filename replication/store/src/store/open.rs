//! Opens a data directory and starts the store's threads. A node whose tables are damaged may start with its log alone.

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;

use replicamq_log::{Context, DiskError, Fill, Floor, Log, log_begins};
use replicamq_quorum::{Epoch, Recovered};

use super::{Notify, Opened, Progress, Queues, Store, store_error};
use crate::applier::{self, Applier};
use crate::directory::{Begun, Directory, Locked};
use crate::error::is_unreadable;
use crate::flush::FlushPolicy;
use crate::holds::Holds;
use crate::pending::Pending;
use crate::reader::Reader;
use crate::reclaim::Reclaimer;
use crate::scrub::Scrubber;
use crate::space::{self, Space};
use crate::table::{self, Table, TableError};
use crate::writer::Writer;
use crate::{COMMANDS_MAX, Damage, FatalError, OpenError, Options, StoreEvent, SyncMode, voters};

/// The content of a directory after recovery.
struct Found {
    log: Log,
    recovered: Recovered,
    /// `None` if the node starts with its log alone.
    tables: Option<Tables>,
}

struct Tables {
    table: Arc<Table>,
    floor: Floor,
    pending: Pending,
    salvage_id: Option<Vec<u8>>,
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
        let Found {
            log,
            recovered,
            tables,
        } = recover(&directory, &options, &mut damage)?;
        if options.sync == SyncMode::Disk {
            // Only now: before, an earlier run in memory mode may have had entries there alone.
            directory.notes().record_synced()?;
        }
        let identity = directory.identity();
        let table = tables.as_ref().map(|it| Arc::clone(&it.table));
        // Without tables nothing counts as flushed, so the log is never trimmed.
        let flushed = tables.as_ref().map_or(0, |it| it.floor.applied.sequence.0);
        let watched = table.as_ref().map(Arc::downgrade).unwrap_or_default();
        let progress = Progress {
            deletions: Mutex::default(),
            submitted: AtomicU64::new(recovered.applied.0),
            flushed: AtomicU64::new(flushed),
            waits_for_flush: AtomicU64::new(0),
            has_damaged_prefix: AtomicBool::new(false),
            holds: Arc::new(Holds::default()),
            space: Space::new(&options, watched),
        };
        let mut store = Self {
            salvage_id: tables.as_ref().and_then(|it| it.salvage_id.clone()),
            index: log.index(),
            table,
            directory: Arc::new(directory),
            progress: Arc::new(progress),
            notify,
            queues: None,
            threads: Vec::new(),
            reclaimer: None,
            options,
        };
        store.start(log, tables)?;
        Ok(Opened {
            store,
            recovered,
            identity,
            created,
            damage,
        })
    }

    fn start(&mut self, mut log: Log, tables: Option<Tables>) -> Result<(), OpenError> {
        self.start_reclaimer()?;
        log.set_direct_writes(self.options.direct_writes && self.options.sync == SyncMode::Disk);
        let writer = Writer {
            retention_bytes: self.options.retention_bytes,
            log,
            sync: self.options.sync,
            sync_observer: self.options.sync_observer.clone(),
            directory: Arc::clone(&self.directory),
            progress: Arc::clone(&self.progress),
            notify: Arc::clone(&self.notify),
        };
        let reader = Reader {
            index: Arc::clone(&self.index),
            directory: Arc::clone(&self.directory),
            progress: Arc::clone(&self.progress),
            notify: Arc::clone(&self.notify),
        };
        let is_checked = self.options.scrub.is_some() || self.options.keeps_log;
        let checked = self.table.clone().filter(|_| is_checked);
        let scrubber = checked.map(|table| Scrubber {
            table,
            index: Arc::clone(&self.index),
            directory: Arc::clone(&self.directory),
            progress: Arc::clone(&self.progress),
            notify: Arc::clone(&self.notify),
            scrub: self.options.scrub,
            log_options: self.directory.log_options(&self.options),
        });
        self.queues = Some(Queues {
            writer: self.spawn("replicamq-log", |commands| writer.run(&commands))?,
            applier: self.start_applier(tables)?,
            reader: self.spawn("replicamq-read", |commands| reader.run(&commands))?,
            scrubber: scrubber
                .map(|scrubber| self.spawn("replicamq-scrub", |commands| scrubber.run(&commands)))
                .transpose()?,
        });
        Ok(())
    }

    /// Without tables, the queue is like that of a thread that has ended.
    fn start_applier(
        &mut self,
        tables: Option<Tables>,
    ) -> Result<SyncSender<applier::Command>, DiskError> {
        let Some(tables) = tables else {
            return Ok(sync_channel(0).0);
        };
        let applier = Applier {
            table: tables.table,
            index: Arc::clone(&self.index),
            directory: Arc::clone(&self.directory),
            progress: Arc::clone(&self.progress),
            notify: Arc::clone(&self.notify),
            floor: tables.floor,
            pending: tables.pending,
            voters: None,
            pending_bytes_max: self.options.pending_bytes_max(),
            flush: FlushPolicy::new(self.options.replay_bytes_max),
        };
        self.spawn("replicamq-store", |commands| applier.run(&commands))
    }

    fn start_reclaimer(&mut self) -> Result<(), DiskError> {
        if self.options.budget.is_none() {
            return Ok(());
        }
        // The first report must already be right.
        self.progress.space.measure(0);
        let Some(table) = self.table.clone() else {
            return Ok(());
        };
        let progress = Arc::clone(&self.progress);
        let reclaimer = Reclaimer::new(table, progress, Arc::clone(&self.directory));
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
}

/// Adds the first damage that it finds to `damage`.
fn recover(
    directory: &Directory,
    options: &Options,
    damage: &mut Option<Damage>,
) -> Result<Found, OpenError> {
    let promised = directory.notes().promised()?;
    let log_directory = directory.log_options(options).directory;
    fs::create_dir_all(&log_directory).context("create the directory", &log_directory)?;
    if directory.notes().is_log_only()
        && let Some(found) = recover_log_only(directory, options, promised)?
    {
        return Ok(found);
    }
    let table = match open_table(directory, options)? {
        Ok(table) => table,
        Err(found) => {
            damage.get_or_insert(found);
            if let Some(found) = recover_log_only(directory, options, promised)? {
                return Ok(found);
            }
            directory.replace_damaged(options)?;
            Table::open(&directory.table_path(), options)
                .map_err(|error| store_error(directory, error))?
        }
    };
    // A log that was given up may be unreadable.
    if directory.joins_at_open.is_some()
        && directory.notes().fill() != Fill::Unfilled
        && let Some(found) = gap_before_log(&table, directory, options)?
        && let Some(kept) = recover_log_only(directory, options, promised)?
    {
        damage.get_or_insert(found);
        return Ok(kept);
    }
    recover_with(table, (directory, options), promised, damage)
}

/// RocksDB opens in an earlier state if the end of its manifest is missing. The log may not reach back to that.
fn gap_before_log(
    table: &Table,
    directory: &Directory,
    options: &Options,
) -> Result<Option<Damage>, OpenError> {
    let floor = table.floor();
    let applied = floor
        .map_err(|error| store_error(directory, error))?
        .applied;
    let begins = log_begins(&directory.log_options(options))?;
    let begin = begins.first().map(|it| it.applied);
    let later = begin.filter(|begin| begin.sequence > applied.sequence);
    Ok(later.map(|begin| Damage::Store {
        path: directory.table_path(),
        reason: format!("it ends at {applied}, but the log begins after {begin}"),
    }))
}

fn recover_log_only(
    directory: &Directory,
    options: &Options,
    promised: Option<Epoch>,
) -> Result<Option<Found>, OpenError> {
    let notes = directory.notes();
    let Some(joins) = directory.joins_at_open else {
        if notes.is_log_only() {
            notes.set_fill(Fill::Unfilled)?;
        }
        return Ok(None);
    };
    let kept = notes.recover_log_only(&directory.log_options(options), promised, joins)?;
    Ok(kept.map(|kept| Found {
        log: kept.log,
        recovered: kept.recovered,
        tables: None,
    }))
}

fn recover_with(
    table: Table,
    (directory, options): (&Directory, &Options),
    promised: Option<Epoch>,
    damage: &mut Option<Damage>,
) -> Result<Found, OpenError> {
    let refused = |error| store_error(directory, error);
    let floor = table.floor().map_err(refused)?;
    let salvage_id = table.salvage_id().map_err(refused)?;
    let pending = Pending::new(salvage_id.is_none());
    let (notes, log_options) = (directory.notes(), directory.log_options(options));
    let is_unexplained = options.expects_damage && damage.is_none() && notes.fill() == Fill::Filled;
    if is_unexplained && !notes.drop_damaged_prefix(&log_options, &floor)? {
        let path = log_options.directory.clone();
        *damage = Some(replicamq_log::Damage::File { path }.into());
    }
    let recovery = notes.recover(&log_options, floor.clone(), promised, damage.is_some())?;
    if let Some(found) = recovery.damage {
        damage.get_or_insert(found.into());
    }
    directory.copy_voters(table.voters().map_err(refused)?.as_ref())?;
    let log = recovery.log;
    let recovered = Recovered {
        voter_sets: voters::recover(&table, &log, directory, options)?,
        promised: recovery.promised,
        last: log.last(),
        applied: floor.applied.sequence,
        history: log.history().clone(),
        log_first: log.first(),
        unfilled: notes.fill() == Fill::Unfilled,
        filling: notes.fill() == Fill::Filling,
    };
    let tables = Some(Tables {
        table: Arc::new(table),
        floor,
        pending,
        salvage_id,
    });
    Ok(Found {
        log,
        recovered,
        tables,
    })
}

/// Opens RocksDB, or returns the damage that prevents it.
fn open_table(
    directory: &Directory,
    options: &Options,
) -> Result<Result<Table, Damage>, OpenError> {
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
        Ok(table) => Ok(Ok(table)),
        Err(TableError::Failed(reason)) => Err(OpenError::Store { path, reason }),
        Err(TableError::Newer(found)) => Err(newer(path, found)),
        Err(TableError::Damaged(reason) | TableError::Missing(reason)) => {
            // A later build may have laid it out so that it does not even open here.
            if let Err(TableError::Newer(found)) = Table::inspect(&path) {
                return Err(newer(path, found));
            }
            Ok(Err(Damage::Store { path, reason }))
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
