//! Moves scheduled jobs: imports them, removes them from the source, and releases their keys.
//!
//! The source's scheduler cannot be paused. A job that is about to fire is therefore left to do so, and its
//! message moves with its queue. If a job may have fired between its import and its removal, its key stays
//! on the target until the end of the migration, and identifies the message that the source made of it.

use std::collections::BTreeSet;
use std::mem::take;
use std::time::Duration;

use replicamq_proto::archive::v1::{Entry, Target};
use replicamq_protocols::openwire::Message;
use replicamq_protocols::openwire::client::{BrowsedJob, JOB_ID, management, text_property};
use tokio::time::sleep;

use super::connection::Connection;
use super::drain::Sink;
use super::inventory::Selection;
use super::report::Row;
use super::scheduler::{Copy, Scheduler};
use super::sweep::{SLOT_MS, Sweep, Window};
use super::target::{self, BATCH_BYTES, BATCH_MESSAGES, job_key};

/// A single delivery that is due within this time is left to the source.
const IMMINENT_MS: u64 = 2_000;

/// How a message of the source relates to its scheduler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Firing {
    /// It was not scheduled, or it was delivered before the migration.
    Unrelated,
    /// Its job fell due during the migration.
    Due,
    /// Its job fell due after its import, so the target delivers this message itself.
    Imported,
}

#[derive(Debug, Default)]
pub(super) struct Firings {
    /// The keys of imported jobs that may have fired on the source too.
    pub(super) doubtful: BTreeSet<String>,
    /// When the migration began, by the source's clock.
    since_ms: Option<u64>,
}

impl Firings {
    pub(super) fn new(unreleased_keys: Vec<String>) -> Self {
        Self {
            doubtful: unreleased_keys.into_iter().collect(),
            since_ms: None,
        }
    }

    pub(super) fn classify(&self, message: &Message) -> Firing {
        let Some(id) = text_property(message, JOB_ID) else {
            return Firing::Unrelated;
        };
        let arrival_ms = u64::try_from(message.broker_in_time).unwrap_or(0);
        if self.doubtful.contains(&job_key(&id, false)) {
            Firing::Imported
        } else if self.doubtful.contains(&job_key(&id, true))
            || self.since_ms.is_some_and(|since_ms| arrival_ms >= since_ms)
        {
            Firing::Due
        } else {
            Firing::Unrelated
        }
    }
}

#[derive(Debug)]
struct Pending {
    id: String,
    /// The end of the slot in which the source fires it.
    due_ms: u64,
    is_repeated: bool,
    entry: Entry,
}

#[derive(Debug)]
pub(super) struct JobMover<'a, 'p> {
    scheduler: Scheduler<'a>,
    /// The scheduler's connection handles no command while it delivers the copies of a browse.
    remover: &'a mut Connection,
    sink: &'a mut Sink<'p>,
    selection: &'a Selection<'a>,
    row: &'a mut Row,
    target: Target,
    batch: Vec<Pending>,
    batch_bytes: usize,
    may_leave_imminent: bool,
    /// The latest due time of the jobs that were left to fire.
    left_until_ms: Option<u64>,
}

impl<'a, 'p> JobMover<'a, 'p> {
    pub(super) fn new(
        scheduler: Scheduler<'a>,
        remover: &'a mut Connection,
        sink: &'a mut Sink<'p>,
        selection: &'a Selection<'a>,
        row: &'a mut Row,
    ) -> Self {
        sink.firings.since_ms = Some(scheduler.now_ms());
        Self {
            scheduler,
            remover,
            sink,
            selection,
            row,
            target: target::of_jobs(),
            batch: Vec::new(),
            batch_bytes: 0,
            may_leave_imminent: true,
            left_until_ms: None,
        }
    }

    /// Moves the selected jobs, and returns the number of jobs that cannot be browsed.
    pub(super) async fn run(mut self) -> anyhow::Result<u64> {
        self.remover.client.open_producer()?;
        self.sweep().await?;
        if let Some(until_ms) = self.left_until_ms {
            let wait_ms = (until_ms + SLOT_MS).saturating_sub(self.scheduler.now_ms());
            sleep(Duration::from_millis(wait_ms)).await;
            self.may_leave_imminent = false;
            self.sweep().await?;
        }
        let census = self.scheduler.census(self.selection).await?;
        self.scheduler.remove_markers(true).await?;
        if census.selected > 0 {
            let cause = self.row.problem.take();
            let cause = cause.unwrap_or_else(|| "they were scheduled meanwhile".to_owned());
            self.row.problem = Some(format!("{} remain on ActiveMQ: {cause}", census.selected));
        }
        Ok(census.hidden)
    }

    async fn sweep(&mut self) -> anyhow::Result<()> {
        let mut sweep = Sweep::new(self.scheduler.now_ms());
        while let Some(window) = sweep.window() {
            match self.visit(window).await? {
                None => sweep.skip(),
                Some(_) if window.is_slot() => sweep.take(),
                Some(Guess(due_ms)) => sweep.narrow(due_ms),
            }
        }
        self.flush().await
    }

    /// Browses a window, and takes its jobs if it is a slot. Returns `None` if it has no selected job.
    async fn visit(&mut self, window: Window) -> anyhow::Result<Option<Guess>> {
        // A repeating job that fires while it is in the batch shows up again in a later window.
        let repeating = self.batch.iter().filter(|job| job.is_repeated);
        let taken: BTreeSet<String> = repeating.map(|job| job.id.clone()).collect();
        let browse = self.scheduler.browse(window)?;
        let mut first = None;
        while let Some(copy) = self.scheduler.next(browse).await? {
            if !copy.is_selected(self.selection) || taken.contains(&copy.job_id) {
                continue;
            }
            first.get_or_insert_with(|| Guess(copy.first_due_ms()));
            if window.is_slot() {
                self.add(copy, window.last_ms).await?;
            }
        }
        Ok(first)
    }

    async fn add(&mut self, copy: Copy, due_ms: u64) -> anyhow::Result<()> {
        let (id, bytes) = (copy.job_id, target::size(&copy.message));
        match BrowsedJob::new(&id, copy.message) {
            Ok(job) => {
                self.batch_bytes += bytes;
                self.batch.push(Pending {
                    is_repeated: job.is_repeated(),
                    entry: target::job_entry(&id, job, due_ms),
                    id,
                    due_ms,
                });
            }
            Err(unfit) => self.row.problem = Some(format!("job {id}: {unfit}")),
        }
        if self.batch.len() >= BATCH_MESSAGES || self.batch_bytes >= BATCH_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> anyhow::Result<()> {
        let mut batch = take(&mut self.batch);
        self.batch_bytes = 0;
        if self.may_leave_imminent {
            let soon_ms = self.scheduler.now_ms() + IMMINENT_MS;
            let left = batch.extract_if(.., |job| !job.is_repeated && job.due_ms <= soon_ms);
            self.left_until_ms = left.map(|job| job.due_ms).max().max(self.left_until_ms);
        }
        if batch.is_empty() {
            return Ok(());
        }
        match self.transfer(&batch).await {
            Err(error) if target::is_refusal(&error) => {}
            transferred => return transferred,
        }
        // One unacceptable job must not hold back the others.
        for job in batch.chunks(1) {
            match self.transfer(job).await {
                Err(error) if target::is_refusal(&error) => {
                    self.row.problem = Some(format!("job {}: {error:#}", job[0].id));
                }
                transferred => transferred?,
            }
        }
        Ok(())
    }

    async fn transfer(&mut self, jobs: &[Pending]) -> anyhow::Result<()> {
        let entries: Vec<Entry> = jobs.iter().map(|job| job.entry.clone()).collect();
        let importer = &mut self.sink.importer;
        let imported = (importer
            .import_keyed(&self.target, &entries, Vec::new())
            .await)?;
        self.sink
            .progress
            .add(self.row.counts.advance(imported.total));
        let doubtful = &mut self.sink.firings.doubtful;
        // A repeating job that an earlier run imported may have fired since, whenever it is due next.
        let is_old = |job: &Pending| job.is_repeated && doubtful.contains(&job.entry.key);
        let were_imported: Vec<bool> = jobs.iter().map(is_old).collect();
        doubtful.extend(entries.into_iter().map(|entry| entry.key));
        let mut removed = 0;
        for job in jobs {
            removed = self.remover.client.send(management::remove_job(&job.id))?;
        }
        self.remover.confirm(removed).await?;
        let safe_ms = self.scheduler.now_ms() + 2 * SLOT_MS;
        let safe = jobs.iter().zip(were_imported);
        let safe = safe.filter(|(job, was_imported)| job.due_ms > safe_ms && !was_imported);
        let release = safe.filter_map(|(job, _)| doubtful.take(&job.entry.key));
        (importer
            .import_keyed(&self.target, &[], release.collect())
            .await)?;
        Ok(())
    }
}

/// An estimate of the due time of a window's first job.
#[derive(Debug)]
struct Guess(Option<u64>);
