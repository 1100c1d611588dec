//! The thread that reads log and store over and over, at leisure: what rots unread is
//! found while other nodes still hold it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError};
use std::time::Duration;

use replicamq_log::{Fill, Index, LogError, LogOptions, has_damaged_prefix};
use replicamq_quorum::Sequence;

use crate::directory::Directory;
use crate::options::Scrub;
use crate::store::{Notify, Progress};
use crate::table::Table;
use crate::{FatalError, StoreEvent};

/// Read in one go, before the next pause.
const SLICE_BYTES: usize = 512 << 10;

/// Before it is looked again whether the store is filled.
const UNFILLED_PAUSE: Duration = Duration::from_secs(1);

/// It ends when the other end is dropped.
pub(crate) enum Command {
    /// Read the tables at once and at full speed.
    Verify,
}

pub(crate) struct Scrubber {
    pub(crate) table: Arc<Table>,
    pub(crate) index: Arc<Index>,
    pub(crate) directory: Arc<Directory>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) notify: Notify,
    /// `None`: it reads only on request.
    pub(crate) scrub: Option<Scrub>,
    pub(crate) log_options: LogOptions,
}

/// Why it reads no further.
enum Stop {
    /// The store is being closed.
    Closed,
    /// The tables are to be verified first.
    Verify,
    Fatal(FatalError),
}

impl From<FatalError> for Stop {
    fn from(error: FatalError) -> Self {
        Self::Fatal(error)
    }
}

impl Scrubber {
    pub(crate) fn run(self, commands: &Receiver<Command>) {
        let mut stop = self.serve(commands);
        while let Stop::Verify = stop {
            stop = match self.verify(commands) {
                Ok(()) => self.serve(commands),
                Err(stop) => stop,
            };
        }
        if let Stop::Fatal(error) = stop {
            (self.notify)(StoreEvent::Fatal(error));
        }
    }

    /// A compaction that met the damage first would close the store, so none runs meanwhile.
    fn verify(&self, commands: &Receiver<Command>) -> Result<(), Stop> {
        self.table.hold_compaction(true)?;
        let mut from = Some(Vec::new());
        while let Some(key) = from.take() {
            if matches!(commands.try_recv(), Err(TryRecvError::Disconnected)) {
                return Err(Stop::Closed);
            }
            match self.table.check(&key, SLICE_BYTES) {
                Ok(next) => from = next,
                Err(error) => {
                    let damage = rot(error)?;
                    let space = &self.progress.space;
                    space.is_corrupt.store(true, Ordering::Release);
                    self.table.set_compacting(false)?;
                    (self.notify)(self.classify(damage));
                }
            }
        }
        Ok(self.table.hold_compaction(false)?)
    }

    fn serve(&self, commands: &Receiver<Command>) -> Stop {
        loop {
            // What a master has yet to fill is not relied on by anybody.
            let is_filled = self.directory.notes().fill() == Fill::Filled;
            let Some(scrub) = self.scrub.filter(|_| is_filled) else {
                let pause = self.scrub.map_or(Duration::MAX, |_| UNFILLED_PAUSE);
                if let Err(stop) = wait(commands, pause) {
                    return stop;
                }
                continue;
            };
            let found = match self.log(commands).and_then(|()| self.table(commands)) {
                Ok(()) => StoreEvent::Scrubbed,
                Err(stop @ (Stop::Closed | Stop::Verify)) => return stop,
                Err(Stop::Fatal(error)) => match rot(error) {
                    Ok(rot) => self.classify(rot),
                    Err(error) => return Stop::Fatal(error),
                },
            };
            (self.notify)(found);
            if let Err(stop) = wait(commands, scrub.every) {
                return stop;
            }
        }
    }

    fn classify(&self, damage: FatalError) -> StoreEvent {
        let is_prefix = matches!(damage, FatalError::Log(LogError::Damaged { .. }))
            && (self.table.floor()).is_ok_and(|it| has_damaged_prefix(&self.log_options, &it));
        let flag = &self.progress.has_damaged_prefix;
        flag.store(is_prefix, Ordering::Release);
        StoreEvent::Rotten(damage)
    }

    /// As far as it goes by now: what comes faster than we read must not keep us here.
    fn log(&self, commands: &Receiver<Command>) -> Result<(), Stop> {
        let end = self.index.last();
        let mut after = Sequence::default();
        let mut cursor = None;
        while after < end {
            // It may be dropped or cut under our hands.
            let before = Sequence(self.index.first().0.saturating_sub(1));
            after = after.max(before);
            let (entries, next) = self
                .index
                .read(after, SLICE_BYTES, cursor)
                .map_err(FatalError::from)?;
            let Some(last) = entries.last() else {
                if self.index.first() > after.next() {
                    continue;
                }
                return Ok(());
            };
            (after, cursor) = (last.position.sequence, next);
            self.pause(commands)?;
        }
        Ok(())
    }

    fn table(&self, commands: &Receiver<Command>) -> Result<(), Stop> {
        let mut from = Some(Vec::new());
        while let Some(key) = from {
            from = self.table.check(&key, SLICE_BYTES)?;
            self.pause(commands)?;
        }
        Ok(())
    }

    /// As long as a slice may take.
    fn pause(&self, commands: &Receiver<Command>) -> Result<(), Stop> {
        let rate = self.scrub.map_or(u64::MAX, |it| it.bytes_per_second.max(1));
        let nanos = SLICE_BYTES as u64 * 1_000_000_000 / rate;
        wait(commands, Duration::from_nanos(nanos))
    }
}

/// What can be repaired by filling the store anew: a bad checksum, or a sector that cannot be
/// read. Anything else is returned as it is.
fn rot(error: FatalError) -> Result<FatalError, FatalError> {
    match error {
        FatalError::Log(LogError::Damaged { .. }) | FatalError::StoreDamaged { .. } => Ok(error),
        other => other.unreadable().ok_or(other),
    }
}

fn wait(commands: &Receiver<Command>, time: Duration) -> Result<(), Stop> {
    match commands.recv_timeout(time) {
        Ok(Command::Verify) => Err(Stop::Verify),
        Err(RecvTimeoutError::Timeout) => Ok(()),
        Err(RecvTimeoutError::Disconnected) => Err(Stop::Closed),
    }
}
