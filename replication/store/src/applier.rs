//! The thread that makes committed entries visible in the store and reads it.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use replicamq_log::{Floor, Index, LogError};
use replicamq_quorum::{Entry, Sequence, VoterSet};

use crate::directory::Directory;
use crate::flush::FlushPolicy;
use crate::options::APPLY_BYTES_MAX;
use crate::pending::Pending;
use crate::store::{Notify, Progress};
use crate::table::Table;
use crate::{FatalError, Load, Pressure, StoreEvent};
use replicamq_log::pace::Pace;

const UPKEEP_EVERY: Duration = Duration::from_secs(1);

/// Pending deletions reach RocksDB within about this time.
const DELETIONS_EVERY: Duration = Duration::from_secs(3);

/// Space that a flush needs in addition to the pending changes.
const FLUSH_OVERHEAD_BYTES: u64 = 64 << 10;

pub(crate) enum Command {
    Apply(Vec<Entry>),
    Replay(Sequence),
    Load(Load),
    /// RocksDB gets everything handed over before; then this goes.
    Write(SyncSender<Infallible>),
    /// Whether RocksDB compacts: not while one of the tables is rotten, which nobody must meet before its time.
    Compact(bool),
    /// The store counts again: nobody needs what was put aside any more.
    RemoveAside,
}

pub(crate) struct Applier {
    pub(crate) table: Arc<Table>,
    pub(crate) index: Arc<Index>,
    pub(crate) directory: Arc<Directory>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) notify: Notify,
    /// What the store holds, with what is pending.
    pub(crate) floor: Floor,
    pub(crate) pending: Pending,
    /// Applied, and written together with `pending`.
    pub(crate) voters: Option<VoterSet>,
    pub(crate) pending_bytes_max: usize,
    pub(crate) flush: FlushPolicy,
}

impl Applier {
    pub(crate) fn run(mut self, commands: &Receiver<Command>) {
        if let Err(error) = self.serve(commands) {
            match error {
                FatalError::StoreDamaged { .. } => self.directory.record_table_damage(),
                FatalError::Log(LogError::Damaged { sequence, .. }) => {
                    self.directory.record_bad_entry(sequence, &self.progress);
                }
                _ => {}
            }
            (self.notify)(StoreEvent::Fatal(error));
        }
    }

    fn serve(&mut self, commands: &Receiver<Command>) -> Result<(), FatalError> {
        let mut pace = Pace::new(UPKEEP_EVERY);
        let mut deletions = Pace::new(DELETIONS_EVERY);
        let mut waiting = VecDeque::new();
        loop {
            if waiting.is_empty() {
                match commands.recv_timeout(UPKEEP_EVERY) {
                    Ok(command) => waiting.push_back(command),
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => break,
                }
            }
            match waiting.pop_front() {
                Some(Command::Apply(entries)) => self.apply(&entries, commands, &mut waiting)?,
                Some(Command::Replay(to)) => self.replay(to)?,
                Some(Command::Load(load)) => self.load(&load)?,
                Some(Command::Write(answer)) => {
                    self.write()?;
                    drop(answer);
                }
                Some(Command::Compact(compacts)) => self.table.set_compacting(compacts)?,
                // If it fails, the next start tries again, and tells.
                Some(Command::RemoveAside) => drop(self.directory.remove_aside()),
                None => {}
            }
            let is_due = pace.due();
            if is_due || self.flush.wants_look() {
                self.check_flushed()?;
            }
            if is_due {
                self.flush_if_space_is_low()?;
                if deletions.due()
                    && self.progress.space.pressure() == Pressure::None
                    && self.pending.deletes_much()
                {
                    self.write()?;
                }
            }
        }
        self.directory.verify()?;
        self.write()?;
        self.table.flush(true)
    }

    /// Applies these and whatever else waits to be applied, and tells of it once.
    fn apply(
        &mut self,
        entries: &[Entry],
        commands: &Receiver<Command>,
        waiting: &mut VecDeque<Command>,
    ) -> Result<(), FatalError> {
        let mut bytes = self.add(entries)?;
        while bytes < APPLY_BYTES_MAX {
            match commands.try_recv() {
                Ok(Command::Apply(entries)) => bytes += self.add(&entries)?,
                Ok(other) => {
                    waiting.push_back(other);
                    break;
                }
                Err(_) => break,
            }
        }
        self.applied();
        Ok(())
    }

    /// Applies entries from the log, where the writer put them.
    fn replay(&mut self, to: Sequence) -> Result<(), FatalError> {
        let mut cursor = None;
        if self.floor.applied.sequence >= to {
            self.applied();
        }
        while self.floor.applied.sequence < to {
            let after = self.floor.applied.sequence;
            let (mut entries, next) = self.index.read(after, APPLY_BYTES_MAX, cursor)?;
            cursor = next;
            entries.retain(|entry| entry.position.sequence <= to);
            if entries.is_empty() {
                return Err(FatalError::ReplayRefused {
                    from: after.next(),
                    to,
                });
            }
            self.add(&entries)?;
            self.applied();
            if self.flush.wants_look() {
                self.check_flushed()?;
            }
        }
        Ok(())
    }

    /// Adds entries to what is pending; those that the store has already are left out.
    fn add(&mut self, entries: &[Entry]) -> Result<usize, FatalError> {
        let mut bytes = 0;
        for entry in entries {
            let applied = self.floor.applied;
            if entry.position.sequence <= applied.sequence {
                continue;
            }
            if entry.position.sequence != applied.sequence.next()
                || entry.position.epoch < applied.epoch
            {
                return Err(FatalError::Log(LogError::Gap {
                    previous: applied,
                    found: entry.position,
                }));
            }
            match VoterSet::of(entry) {
                Some(voters) => {
                    self.directory.copy_voters(Some(&voters))?;
                    self.voters = Some(voters);
                }
                None => self.pending.add(entry)?,
            }
            bytes += entry.batch.len();
            self.floor.history.append(entry.position);
            self.floor.applied = entry.position;
        }
        self.flush.applied(bytes as u64);
        if self.pending.bytes() >= self.pending_bytes_max {
            self.write()?;
        }
        Ok(bytes)
    }

    /// RocksDB gets what is pending.
    fn write(&mut self) -> Result<(), FatalError> {
        self.directory.check()?;
        self.progress.space.measure(self.pending.bytes() as u64);
        // The lock keeps the collector from compacting a range before RocksDB has its deletions.
        let mut deletions = self
            .progress
            .deletions
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        self.pending.note_deletions(&mut deletions);
        let mut changes = self.pending.take();
        if let Some(voters) = self.voters.take() {
            self.table.put_voters(&mut changes, &voters);
        }
        self.table.write(changes, &self.floor)?;
        // Another thread may have measured while the changes were neither pending nor in RocksDB.
        self.progress.space.measure(0);
        Ok(())
    }

    fn applied(&self) {
        (self.notify)(StoreEvent::Applied {
            sequence: self.floor.applied.sequence,
        });
    }

    fn load(&mut self, load: &Load) -> Result<(), FatalError> {
        if !self.pending.is_readable(load) {
            self.write()?;
        }
        let (pairs, more) = self.table.load(load, &self.pending)?;
        (self.notify)(StoreEvent::Loaded {
            token: load.token,
            pairs,
            more,
        });
        Ok(())
    }

    /// Log segments and deleted messages can be removed only after a flush.
    fn flush_if_space_is_low(&mut self) -> Result<(), FatalError> {
        let (space, applied) = (&self.progress.space, self.floor.applied.sequence);
        if space.pressure() == Pressure::None
            || self.progress.flushed.load(Ordering::Acquire) >= applied.0
        {
            return Ok(());
        }
        let needed = self.pending.bytes() as u64 + FLUSH_OVERHEAD_BYTES;
        if space.measure(needed) >= needed {
            self.write()?;
            self.table.flush(false)?;
        }
        Ok(())
    }

    /// Tells the writer which segments may go, and has RocksDB flush in time.
    fn check_flushed(&mut self) -> Result<(), FatalError> {
        let flushed = self.table.flushed()?;
        self.progress.flushed.store(flushed.0, Ordering::Release);
        let waits = self.progress.waits_for_flush.load(Ordering::Acquire);
        let applied = self.floor.applied.sequence;
        if self.flush.look(applied, flushed, Sequence(waits)) {
            self.write()?;
            self.table.flush(false)?;
        }
        Ok(())
    }
}
