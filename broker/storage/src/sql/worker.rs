//! Decides what the database does next: a group commit or a checkpoint, a read, a sweep or a renewal.

use std::collections::VecDeque;

use bytes::Bytes;
use replicamq_core::LoadRequest;
use replicamq_core::summary::DESTINATION_KINDS;
use replicamq_quorum::{Entry, Event as LogEvent, Position, Sequence};
use replicamq_transport::clock;
use tokio::sync::mpsc;

use super::changes::Changes;
use super::journal::Checkpoints;
use super::rows::{Containers, NameUnit};
use super::session::{Session, Stop};
use crate::fault::Defect;
use crate::{Event, Fault};

/// A transaction takes no further entry at this size, so that it ends well within the lease.
const TRANSACTION_BYTES_MAX: usize = 1 << 20;
const TRANSACTION_ROWS_MAX: usize = 1_000;

/// A checkpoint is due early when it has this much to write.
const CHECKPOINT_BYTES_MAX: usize = 8 << 20;

/// The same for the journal since the last checkpoint, which may all be in memory and which a restart replays.
const JOURNALED_BYTES_MAX: usize = 64 << 20;

/// Deleted ranges gather for so long, because consecutive ones merge.
const SWEEP_DELAY_MS: u64 = 50;

/// With more deleted ranges than this, a sweep comes before everything else.
const PENDING_RANGES_MAX: usize = 512;

/// The destination records that one read takes at startup.
const RECORDS_PAGE: usize = 2_000;

#[derive(Debug)]
pub(super) enum Command {
    Write(Vec<Entry>),
    Load(LoadRequest),
}

#[derive(Debug)]
pub(super) struct Worker {
    session: Session,
    commands: mpsc::Receiver<Command>,
    /// Set in journaled mode.
    checkpoints: Option<Checkpoints>,
    containers: Containers,
    loads: VecDeque<LoadRequest>,
    unwritten: Unwritten,
    /// The number of the last entry that was taken, over all epochs.
    last_entry: u64,
    sweep_due_ms: Option<u64>,
}

/// The entries that the database lacks.
#[derive(Debug, Default)]
struct Unwritten {
    changes: Changes,
    batch_bytes: usize,
    /// When the first one came.
    since_ms: Option<u64>,
    /// The last one, in the node's numbering.
    last: Position,
}

impl Worker {
    pub(super) fn new(
        session: Session,
        commands: mpsc::Receiver<Command>,
        checkpoints: Option<Checkpoints>,
        last_entry: u64,
        name_unit: NameUnit,
    ) -> Self {
        Self {
            session,
            commands,
            checkpoints,
            containers: Containers::new(name_unit),
            loads: VecDeque::new(),
            unwritten: Unwritten::default(),
            last_entry,
            sweep_due_ms: None,
        }
    }

    /// Ends when the lock is lost, or when the node has dropped the store and its entries are written.
    pub(super) async fn run(mut self) {
        match (self.serve().await, self.checkpoints.is_some()) {
            (Err(Stop::Report(event)), _) => self.session.report(event).await,
            (Err(Stop::Closed), true) => tracing::warn!(
                "the last checkpoint failed, so only the journal has the latest changes; the next start writes them"
            ),
            (Ok(()), true) => tracing::info!("the database has the whole journal"),
            (Ok(()) | Err(Stop::Closed), false) => {}
        }
        self.session.close().await;
        if let Some(checkpoints) = self.checkpoints {
            checkpoints.closed().await;
        }
    }

    async fn serve(&mut self) -> Result<(), Stop> {
        self.load_containers().await?;
        self.replay_journal().await?;
        loop {
            if self.loads.is_empty() {
                let due_ms = self.next_due_ms();
                tokio::select! {
                    biased;
                    command = self.commands.recv() => match command {
                        Some(command) => self.take(command).await?,
                        None => return self.write().await,
                    },
                    () = clock::until(Some(due_ms)) => {}
                }
            }
            while !self.is_full()
                && let Ok(command) = self.commands.try_recv()
            {
                self.take(command).await?;
            }
            let is_due = |due_ms| due_ms <= clock::monotonic_ms();
            if self.is_full() || self.write_due_ms().is_some_and(is_due) {
                self.write().await?;
            }
            if let Some(request) = self.loads.pop_front() {
                let page = self.session.read(&request, &self.unwritten.changes).await?;
                let (token, pairs, more) = (request.token, page.pairs, page.more);
                self.session
                    .report(Event::Loaded { token, pairs, more })
                    .await;
            }
            self.sweep_if_due().await?;
            self.session.keep_lease().await?;
        }
    }

    fn next_due_ms(&self) -> u64 {
        let others = [self.write_due_ms(), self.sweep_due_ms].into_iter();
        others
            .flatten()
            .fold(self.session.renewal_due_ms(), u64::min)
    }

    fn write_due_ms(&self) -> Option<u64> {
        let delay_ms = self
            .checkpoints
            .as_ref()
            .map_or(0, Checkpoints::interval_ms);
        let since_ms = self.unwritten.since_ms?;
        Some(since_ms.saturating_add(delay_ms))
    }

    fn is_full(&self) -> bool {
        let unwritten = &self.unwritten;
        if self.checkpoints.is_some() {
            unwritten.changes.bytes() >= CHECKPOINT_BYTES_MAX
                || unwritten.batch_bytes >= JOURNALED_BYTES_MAX
        } else {
            unwritten.batch_bytes >= TRANSACTION_BYTES_MAX
                || unwritten.changes.len() >= TRANSACTION_ROWS_MAX
        }
    }

    async fn take(&mut self, command: Command) -> Result<(), Stop> {
        match command {
            Command::Load(request) => self.loads.push_back(request),
            Command::Write(entries) => {
                let Some(last) = entries.last().map(|entry| entry.position) else {
                    return Ok(());
                };
                for entry in entries {
                    self.add(entry)?;
                }
                self.unwritten.last = last;
                if self.checkpoints.is_some() {
                    let sequence = last.sequence;
                    let applied = Event::Log(LogEvent::Applied { sequence });
                    self.session.report(applied).await;
                }
            }
        }
        Ok(())
    }

    fn add(&mut self, entry: Entry) -> Result<(), Stop> {
        let unwritten = &mut self.unwritten;
        unwritten.batch_bytes += entry.batch.len();
        unwritten.since_ms.get_or_insert_with(clock::monotonic_ms);
        let invalid = Defect::InvalidBatch(entry.position.sequence);
        let added = unwritten.changes.add(entry.batch);
        added.ok_or_else(|| Stop::Report(invalid.into()))?;
        self.last_entry += 1;
        Ok(())
    }

    /// Writes everything that the database lacks, in one transaction.
    async fn write(&mut self) -> Result<(), Stop> {
        if self.unwritten.since_ms.is_none() {
            return Ok(());
        }
        let Unwritten { changes, last, .. } = std::mem::take(&mut self.unwritten);
        let rows = self.containers.rows(&changes);
        self.session.commit(&changes, rows, self.last_entry).await?;
        if let Some(checkpoints) = &self.checkpoints {
            checkpoints.written(self.last_entry);
        } else {
            let (appended, durable) = (last, last);
            let logged = Event::Log(LogEvent::Logged { appended, durable });
            self.session.report(logged).await;
        }
        Ok(())
    }

    /// While other work waits, sweeps get about half of the time.
    async fn sweep_if_due(&mut self) -> Result<(), Stop> {
        while self.session.pending_ranges() > PENDING_RANGES_MAX {
            self.session.sweep().await?;
        }
        if self.session.pending_ranges() == 0 {
            self.sweep_due_ms = None;
            return Ok(());
        }
        let began_ms = clock::monotonic_ms();
        if began_ms >= *self.sweep_due_ms.get_or_insert(began_ms + SWEEP_DELAY_MS) {
            self.session.sweep().await?;
            let ended_ms = clock::monotonic_ms();
            let is_unfinished = self.session.pending_ranges() > 0;
            self.sweep_due_ms = is_unfinished.then_some(2 * ended_ms - began_ms);
        }
        Ok(())
    }

    async fn load_containers(&mut self) -> Result<(), Stop> {
        for kind in DESTINATION_KINDS {
            let mut request = LoadRequest {
                token: 0,
                from: Bytes::from(vec![kind]),
                to: Bytes::from(vec![kind + 1]),
                pairs_max: RECORDS_PAGE,
                bytes_max: usize::MAX,
            };
            loop {
                let page = self.session.read(&request, &self.unwritten.changes).await?;
                for (key, value) in &page.pairs {
                    self.containers.update(key, Some(value));
                }
                match page.pairs.last() {
                    Some((last, _)) if page.more => request.from = super::ranges::successor(last),
                    _ => break,
                }
            }
        }
        Ok(())
    }

    /// Takes the entries that an earlier process journaled and did not write to the database.
    async fn replay_journal(&mut self) -> Result<(), Stop> {
        let written = self.last_entry;
        while let Some(checkpoints) = &self.checkpoints {
            let entries = checkpoints.recovered_after(Sequence(self.last_entry)).await;
            let entries =
                entries.map_err(|error| Stop::Report(Event::Failed(Fault::new(error))))?;
            if entries.is_empty() {
                break;
            }
            for entry in entries {
                self.add(entry)?;
            }
            if self.is_full() {
                self.write().await?;
            }
        }
        if let count @ 1.. = self.last_entry - written {
            tracing::info!("replayed {count} commit(s) from the journal that the database lacked");
        }
        Ok(())
    }
}
