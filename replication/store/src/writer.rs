//! The thread that owns the log. Whatever queued while the last sync ran goes
//! with the next: one write and one sync for all.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use replicamq_log::{Disk, Held, Log, LogError, RealDisk};
use replicamq_quorum::{Entry, Epoch, Position, Sequence};

use crate::directory::Directory;
use crate::options::GROUP_BYTES_MAX;
use crate::store::{Notify, Progress};
use crate::{FatalError, Pressure, StoreEvent, SyncMode, SyncObserver};
use replicamq_log::pace::{self, Pace};

/// The mark is synced, and in memory mode the log, at least so often.
const UPKEEP_EVERY: Duration = Duration::from_secs(1);

/// Log that replicas need and nobody else goes where there is no room for so many more segments.
const HELD_FREE_SEGMENTS: u64 = 4;

/// How long the log waits for space for a segment. The applier needs up to two of its upkeep
/// intervals to flush and to report that, which frees older segments.
const SPACE_WAIT_MAX: Duration = Duration::from_secs(3);
const SPACE_RETRY_EVERY: Duration = Duration::from_millis(20);

pub(crate) enum Command {
    Append(Vec<Entry>),
    Truncate(Position),
    StorePromise(Epoch),
}

pub(crate) struct Writer {
    pub(crate) log: Log,
    /// The retention while there is enough free space.
    pub(crate) retention_bytes: u64,
    pub(crate) sync: SyncMode,
    pub(crate) sync_observer: Option<Arc<dyn SyncObserver>>,
    pub(crate) directory: Arc<Directory>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) notify: Notify,
}

impl Writer {
    pub(crate) fn run(mut self, commands: &Receiver<Command>) {
        if let Err(error) = self.serve(commands) {
            if let FatalError::Log(LogError::Damaged { sequence, .. }) = error {
                self.directory.record_bad_entry(sequence, &self.progress);
            } else if self.loses(&error) {
                self.directory.notes().record_damage();
            }
            (self.notify)(StoreEvent::Fatal(error));
        }
    }

    /// Whether what was told of the log may hold no more. In memory mode a failed sync is
    /// such an end too: the system may have dropped what was acknowledged before it.
    fn loses(&self, error: &FatalError) -> bool {
        match error {
            FatalError::Disk(disk) => self.sync == SyncMode::Memory && disk.operation == "sync",
            _ => false,
        }
    }

    fn serve(&mut self, commands: &Receiver<Command>) -> Result<(), FatalError> {
        let mut pace = Pace::new(UPKEEP_EVERY);
        let mut held = None;
        loop {
            let command = match held.take() {
                Some(command) => Ok(command),
                None => commands.recv_timeout(UPKEEP_EVERY),
            };
            let is_due = pace.due();
            // An open segment stays writable after the directory is lost.
            if is_due {
                self.directory.verify()?;
            } else {
                self.directory.check()?;
            }
            match command {
                Ok(Command::Append(entries)) => held = self.append(&entries, commands)?,
                Ok(Command::Truncate(keep)) => self.truncate(keep)?,
                Ok(Command::StorePromise(epoch)) => self.store_promise(epoch)?,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
            if is_due {
                self.sync()?;
                self.log.sync_mark()?;
                self.adapt_to_space(0)?;
                self.trim()?;
                let unneeded = self.log.unneeded(self.held()).unwrap_or_default();
                let waits = &self.progress.waits_for_flush;
                waits.store(unneeded.0, Ordering::Release);
            }
        }
        self.directory.verify()?;
        self.log.sync()?;
        self.log.sync_mark()?;
        if self.sync == SyncMode::Memory {
            self.directory.notes().record_synced()?;
        }
        Ok(())
    }

    /// Writes these and whatever else waits to be appended. Returns the first
    /// command that was something else.
    fn append(
        &mut self,
        entries: &[Entry],
        commands: &Receiver<Command>,
    ) -> Result<Option<Command>, FatalError> {
        self.stage(entries)?;
        let mut bytes = bytes(entries);
        let mut held = None;
        while bytes < GROUP_BYTES_MAX {
            match commands.try_recv() {
                Ok(Command::Append(entries)) => {
                    self.stage(&entries)?;
                    bytes += self::bytes(&entries);
                }
                Ok(other) => {
                    held = Some(other);
                    break;
                }
                Err(_) => break,
            }
        }
        self.log.write()?;
        if self.sync == SyncMode::Disk {
            self.timed_sync()?;
        }
        self.logged();
        // The report may have found that the lock is lost.
        self.directory.check()?;
        self.log.mark()?;
        self.log.prepare();
        self.trim()?;
        Ok(held)
    }

    /// A full volume is fatal only if it stays full: a flush or a compaction takes space before it frees any.
    fn stage(&mut self, mut entries: &[Entry]) -> Result<(), FatalError> {
        let mut full_since = None;
        loop {
            if let Some(bytes) = self.log.overflow_bytes(entries) {
                self.adapt_to_space(bytes)?;
            }
            match self.log.stage(entries) {
                Err(LogError::Disk(error))
                    if error.is_segment_refused()
                        && full_since.get_or_insert_with(pace::now).elapsed() < SPACE_WAIT_MAX => {}
                staged => return Ok(staged?),
            }
            let last = self.log.last().sequence;
            entries = &entries[entries.partition_point(|entry| entry.position.sequence <= last)..];
            // Only entries that were reported can be applied and flushed.
            self.logged();
            RealDisk.pause(SPACE_RETRY_EVERY);
        }
    }

    /// Gives up retained log while space is low. `needed` bytes are about to be allocated.
    fn adapt_to_space(&mut self, needed: u64) -> Result<(), FatalError> {
        loop {
            self.progress.space.measure(needed);
            let pressure = self.progress.space.pressure();
            self.log.set_short_of_space(pressure >= Pressure::Short)?;
            if pressure == Pressure::None {
                self.log.set_retention_bytes(self.retention_bytes);
                return Ok(());
            }
            self.log.set_retention_bytes(0);
            let first = self.log.first();
            self.trim()?;
            if self.log.first() == first {
                return Ok(());
            }
        }
    }

    fn truncate(&mut self, keep: Position) -> Result<(), FatalError> {
        let applied = Sequence(self.progress.submitted.load(Ordering::Acquire));
        self.log.cut(keep, applied)?;
        (self.notify)(StoreEvent::Truncated { keep });
        self.logged();
        Ok(())
    }

    fn store_promise(&mut self, epoch: Epoch) -> Result<(), FatalError> {
        // Who hears of the promise takes all before it to be durable.
        self.sync()?;
        self.directory.notes().store_promise(epoch)?;
        (self.notify)(StoreEvent::PromiseStored { epoch });
        Ok(())
    }

    fn logged(&self) {
        (self.notify)(StoreEvent::Logged {
            appended: self.log.last(),
            durable: self.log.synced(),
        });
    }

    /// In memory mode there may be something to sync.
    fn sync(&mut self) -> Result<(), FatalError> {
        if self.log.synced() != self.log.last() {
            self.timed_sync()?;
            self.logged();
        }
        Ok(())
    }

    fn timed_sync(&mut self) -> Result<(), FatalError> {
        let began = pace::now();
        self.log.sync()?;
        if let Some(observer) = &self.sync_observer {
            observer.synced(pace::now() - began);
        }
        Ok(())
    }

    fn trim(&mut self) -> Result<(), FatalError> {
        let flushed = Sequence(self.progress.flushed.load(Ordering::Acquire));
        if let Some(first) = self.log.trim(flushed, self.held())? {
            (self.notify)(StoreEvent::LogTrimmed { first });
        }
        Ok(())
    }

    /// What replicas that lag need, unless the log would fill the disk for them: they can take a checkpoint.
    fn held(&self) -> Option<Held> {
        let held = self.progress.holds.first(pace::now())?;
        let wanted = HELD_FREE_SEGMENTS * self.log.segment_bytes();
        let is_short = self.progress.space.pressure() >= Pressure::Short;
        (!is_short && self.directory.free_bytes() > wanted).then_some(held)
    }
}

fn bytes(entries: &[Entry]) -> usize {
    entries.iter().map(|entry| entry.batch.len()).sum()
}

#[cfg(test)]
mod tests;
