//! Moves scheduled jobs: imports them, removes them from the source, and releases their keys.
//!
//! The source's scheduler cannot be paused. A job that is about to fire is therefore left to do so, and its
//! message moves with its queue. If a job may have fired between its import and its removal, its key stays
//! on the target until the end of the migration, and identifies the message that the source made of it.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher};
use std::mem::take;
use std::time::Duration;

use replicamq_proto::archive::v1::{Entry, Target};
use replicamq_protocols::openwire::Message;
use replicamq_protocols::openwire::client::{BrowsedJob, JOB_ID, management, text_property};
use tokio::time::sleep;

use super::connection::{Connection, Refused};
use super::drain::Sink;
use super::inventory::Selection;
use super::report::Row;
use super::scheduler::{Copy, Scheduler};
use super::sweep::{SLOT_MS, Sweep, Window};
use super::target::{self, BATCH_BYTES, BATCH_MESSAGES, job_identity, job_key};

/// A single delivery that is due within this time is left to the source.
const IMMINENT_MS: u64 = 2_000;

/// Within one slot, the removal of imported jobs is put off until there are this many.
const UNREMOVED_MAX: usize = 50_000;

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
        let identity = job_identity(&id, message);
        if self.doubtful.contains(&job_key(&identity, false)) {
            Firing::Imported
        } else if self.doubtful.contains(&job_key(&identity, true))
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

/// A job that is on both brokers.
#[derive(Debug)]
struct Imported {
    id: String,
    key: String,
    due_ms: u64,
    /// An earlier run imported this repeating job, so it may have fired since, whenever it is due next.
    may_have_fired: bool,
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
    imported: Vec<Imported>,
    has_failed_removal: bool,
    may_leave_imminent: bool,
    /// The latest due time of the jobs that were left to fire.
    left_until_ms: Option<u64>,
    /// The hashed ids of the jobs that this sweep leaves on the source. ActiveMQ removes the earliest job
    /// with an id, so a later one with the same id must stay too.
    staying: BTreeSet<u64>,
    /// The hashed keys of the jobs that await their removal. The target would skip another job with one.
    keys: BTreeSet<u64>,
    /// The last job that this sweep left for one of these reasons.
    held_back: Option<String>,
}

fn hashed(id: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(id.as_bytes());
    hasher.finish()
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
            imported: Vec::new(),
            has_failed_removal: false,
            may_leave_imminent: true,
            left_until_ms: None,
            staying: BTreeSet::new(),
            keys: BTreeSet::new(),
            held_back: None,
        }
    }

    /// Moves the selected jobs, and returns the number of jobs that cannot be browsed.
    pub(super) async fn run(mut self) -> anyhow::Result<u64> {
        self.remover.client.open_producer()?;
        self.sweep().await?;
        if self.left_until_ms.is_some() || self.has_failed_removal || self.held_back.is_some() {
            let until_ms = self.left_until_ms.unwrap_or(0);
            let wait_ms = (until_ms + SLOT_MS).saturating_sub(self.scheduler.now_ms());
            sleep(Duration::from_millis(wait_ms)).await;
            self.may_leave_imminent = false;
            self.sweep().await?;
        }
        let census = self.scheduler.census(self.selection).await?;
        self.scheduler.remove_markers(true).await?;
        if census.selected > 0 {
            let held_back = self.held_back.map(|id| {
                format!("job {id} has the same id as another job, so run again with both selected")
            });
            let cause = self.row.problem.take().or(held_back);
            let cause =
                cause.unwrap_or_else(|| "they are new, or it failed to remove them".to_owned());
            self.row.problem = Some(format!("{} remain on ActiveMQ: {cause}", census.selected));
        }
        Ok(census.hidden)
    }

    async fn sweep(&mut self) -> anyhow::Result<()> {
        self.staying.clear();
        self.keys.clear();
        self.held_back = None;
        let mut sweep = Sweep::new(self.scheduler.now_ms());
        while let Some(window) = sweep.window() {
            match self.visit(window).await? {
                None => sweep.skip(),
                Some(_) if window.is_slot() => sweep.take(),
                Some(Guess(due_ms)) => sweep.narrow(due_ms),
            }
            if !self.imported.is_empty() {
                self.flush().await?;
            }
        }
        self.flush().await
    }

    /// Browses a window, and takes its jobs if it is a slot. Returns `None` if it has no selected job.
    async fn visit(&mut self, window: Window) -> anyhow::Result<Option<Guess>> {
        // A repeating job that fires while it is in the batch shows up again in a later window.
        let repeating = self.batch.iter().filter(|job| job.is_repeated);
        let taken: BTreeSet<String> = repeating.map(|job| job.entry.key.clone()).collect();
        let browse = self.scheduler.browse(window)?;
        let mut first = None;
        while let Some(copy) = self.scheduler.next(browse).await? {
            if !copy.is_selected(self.selection) {
                self.staying.insert(hashed(&copy.job_id));
                continue;
            }
            if !taken.is_empty()
                && taken.contains(&job_key(&job_identity(&copy.job_id, &copy.message), true))
            {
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
        let identity = job_identity(&id, &copy.message);
        match BrowsedJob::new(&id, copy.message) {
            Ok(job) => {
                self.batch_bytes += bytes;
                self.batch.push(Pending {
                    is_repeated: job.is_repeated(),
                    entry: target::job_entry(&identity, job, due_ms),
                    id,
                    due_ms,
                });
            }
            Err(unfit) => {
                self.staying.insert(hashed(&id));
                self.row.problem = Some(format!("job {id}: {unfit}"));
            }
        }
        if self.batch.len() >= BATCH_MESSAGES || self.batch_bytes >= BATCH_BYTES {
            self.import_batch().await?;
        }
        if self.imported.len() >= UNREMOVED_MAX {
            self.remove(false).await?;
        }
        Ok(())
    }

    /// Completes the jobs taken so far. No browse may be in progress.
    async fn flush(&mut self) -> anyhow::Result<()> {
        self.import_batch().await?;
        if self.imported.is_empty() {
            return Ok(());
        }
        let owns_slots = self.scheduler.has_shown_all().await?
            && self.selection.is_everything()
            && !self.selection.allows_clients
            && self.held_back.is_none()
            && self.row.problem.is_none();
        self.remove(owns_slots).await
    }

    async fn import_batch(&mut self) -> anyhow::Result<()> {
        let mut batch = take(&mut self.batch);
        self.batch_bytes = 0;
        if self.may_leave_imminent {
            let soon_ms = self.scheduler.now_ms() + IMMINENT_MS;
            for job in batch.extract_if(.., |job| !job.is_repeated && job.due_ms <= soon_ms) {
                self.staying.insert(hashed(&job.id));
                self.left_until_ms = self.left_until_ms.max(Some(job.due_ms));
            }
        }
        batch.retain(|job| {
            if !self.keys.insert(hashed(&job.entry.key)) {
                self.staying.insert(hashed(&job.id));
            }
            self.may_remove(job)
        });
        if batch.is_empty() {
            return Ok(());
        }
        match self.import(&batch).await {
            Err(error) if target::is_refusal(&error) => {}
            imported => return imported,
        }
        // One unacceptable job must not hold back the others.
        for job in batch.chunks(1) {
            if !self.may_remove(&job[0]) {
                continue;
            }
            match self.import(job).await {
                Err(error) if target::is_refusal(&error) => {
                    self.staying.insert(hashed(&job[0].id));
                    self.row.problem = Some(format!("job {}: {error:#}", job[0].id));
                }
                imported => imported?,
            }
        }
        Ok(())
    }

    fn may_remove(&mut self, job: &Pending) -> bool {
        let is_ambiguous = self.staying.contains(&hashed(&job.id));
        if is_ambiguous {
            self.held_back = Some(job.id.clone());
        }
        !is_ambiguous
    }

    async fn import(&mut self, jobs: &[Pending]) -> anyhow::Result<()> {
        let entries: Vec<Entry> = jobs.iter().map(|job| job.entry.clone()).collect();
        let import = (self.sink.importer).import_keyed(&self.target, &entries, Vec::new());
        let moved = self.row.counts.advance(import.await?.total);
        self.sink.progress.add(moved);
        for job in jobs {
            let is_new = self.sink.firings.doubtful.insert(job.entry.key.clone());
            self.imported.push(Imported {
                id: job.id.clone(),
                key: job.entry.key.clone(),
                due_ms: job.due_ms,
                may_have_fired: job.is_repeated && !is_new,
            });
        }
        Ok(())
    }

    /// Removes the imported jobs from the source, and releases their keys.
    ///
    /// To remove a job by its id, ActiveMQ scans all jobs. Slots are therefore removed as a whole if
    /// `owns_slots` says that they hold only imported jobs, unless a job could leave its slot by firing.
    async fn remove(&mut self, owns_slots: bool) -> anyhow::Result<()> {
        let jobs = take(&mut self.imported);
        self.keys.clear();
        let soon_ms = self.scheduler.now_ms() + IMMINENT_MS;
        let client = &mut self.remover.client;
        for slot in jobs.chunk_by(|one, next| one.due_ms == next.due_ms).rev() {
            let last_ms = slot[0].due_ms;
            if owns_slots && last_ms > soon_ms {
                client.send(management::remove_jobs(last_ms + 1 - SLOT_MS, last_ms))?;
                continue;
            }
            for job in slot.iter().rev() {
                client.send(management::remove_job(&job.id))?;
            }
        }
        let removed = client.ping()?;
        let mut has_failed = false;
        while let Err(error) = self.remover.confirm(removed).await {
            // That scan fails if the removal shrinks the index to one page. It works after later jobs are gone.
            let refusal = error.downcast_ref::<Refused>();
            has_failed = refusal.is_some_and(|refusal| refusal.is("NullPointerException"));
            if !has_failed {
                return Err(error);
            }
        }
        self.has_failed_removal |= has_failed;
        let safe_ms = self.scheduler.now_ms() + 2 * SLOT_MS;
        let is_gone = |job: &Imported| !has_failed && !job.may_have_fired && job.due_ms > safe_ms;
        let doubtful = &mut self.sink.firings.doubtful;
        let gone = jobs.into_iter().filter(is_gone);
        let release = gone.filter_map(|job| doubtful.take(&job.key)).collect();
        (self.sink.importer.import_keyed(&self.target, &[], release)).await?;
        Ok(())
    }
}

/// An estimate of the due time of a window's first job.
#[derive(Debug)]
struct Guess(Option<u64>);
