//! Moves scheduled jobs: imports them, removes them from the source, and releases their keys.
//!
//! The source's scheduler cannot be paused. A job that is about to fire is therefore left to do so, and its
//! message moves with its queue. If a job may have fired between its import and its removal, its key stays
//! on the target until the end of the migration, and identifies the message that the source made of it.
//!
//! A job must never be removed by an id that another job may have: ActiveMQ then removes either or both, along with
//! unrelated jobs that are due at the same time. Such a job is removed by a time interval that holds only imported jobs.

use std::collections::BTreeSet;
use std::mem::take;
use std::time::Duration;

use anyhow::bail;
use replicamq_core::TimeZone;
use replicamq_proto::archive::v1::{Entry, Target};
use replicamq_protocols::openwire::client::{BrowsedJob, management};
use tokio::time::sleep;

use super::connection::{Connection, Refused};
use super::drain::Sink;
use super::firings::Suffix;
use super::inventory::Selection;
use super::report::{Report, Row};
use super::scheduler::{Census, Copy, NAMED_MAX, Scheduler, hashed, job_refusal};
use super::sweep::{SLOT_MS, Sweep, Window};
use super::target::{self, BATCH_BYTES, BATCH_MESSAGES, job_identity, job_key};
use super::time_zone;
use crate::status::AskError;

/// A single delivery that is due within this time is left to the source.
const IMMINENT_MS: u64 = 2_000;

/// Within one slot, the removal of imported jobs is put off until there are this many.
const UNREMOVED_MAX: usize = 50_000;

/// A sweep can make ids unique, and so let the next one move further jobs.
const SWEEPS_MAX: usize = 3;

/// A repeating job that fires during a survey looks like a hidden one, so a survey may need repeating.
const SURVEYS_MAX: usize = 5;

/// How imported jobs are removed from the source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Removal {
    /// ActiveMQ scans all jobs for each one.
    ById,
    /// Their slots hold no other jobs, and are removed as a whole unless a job could leave its slot by firing.
    BySlot,
    /// They are all the jobs of this window.
    Window(Window),
}

/// The jobs of a window.
#[derive(Debug, Default)]
struct Survey {
    selected: usize,
    /// A selected job may share its id.
    has_shared: bool,
    /// The window has unselected or hidden jobs.
    has_others: bool,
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
    /// Taken before each sweep.
    census: Census,
    /// The source's zone, once a cron job has needed it.
    zone: Option<TimeZone>,
    /// The hashed message ids of the target's jobs, once they are needed.
    target_ids: Option<BTreeSet<u64>>,
    /// The hashed keys of the jobs that await their removal. The target would skip another job with one.
    keys: BTreeSet<u64>,
    /// The last job that this sweep left because its id or key is not unique.
    held_back: Option<String>,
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
            census: Census::default(),
            zone: None,
            target_ids: None,
            keys: BTreeSet::new(),
            held_back: None,
        }
    }

    /// Moves the selected jobs, and returns the number of jobs that cannot be browsed.
    pub(super) async fn run(mut self, report: &mut Report) -> anyhow::Result<u64> {
        self.remover.client.open_producer()?;
        if let Err(error) = self.sweep_repeatedly(report).await {
            return Err(self.abandon(error).await);
        }
        self.scheduler.remove_markers(true).await?;
        let Census {
            selected, hidden, ..
        } = self.census;
        if selected > 0 {
            let held_back = self.held_back.map(|id| match hidden {
                0 => format!("job {id} has the same id as another job, so run again with all destinations and without clients, or after its delivery"),
                _ => format!("job {id} may have the same id as a hidden job, so run again after the delivery of the hidden jobs"),
            });
            let cause = self.row.problem.take().or(held_back);
            let cause =
                cause.unwrap_or_else(|| "they are new, or it failed to remove them".to_owned());
            self.row.problem = Some(format!("{selected} remain on ActiveMQ: {cause}"));
        }
        Ok(hidden)
    }

    /// Ends with a census of the remaining jobs.
    async fn sweep_repeatedly(&mut self, report: &mut Report) -> anyhow::Result<()> {
        self.census = self.scheduler.census(self.selection).await?;
        self.zone = time_zone::for_jobs(&mut self.scheduler, &self.census, self.row).await?;
        report.note_cron_jobs(&self.census, self.zone.as_ref());
        for _ in 0..SWEEPS_MAX {
            self.sweep().await?;
            let left_until_ms = self.left_until_ms.take();
            let until_ms = left_until_ms.unwrap_or(0) + SLOT_MS;
            let wait_ms = until_ms.saturating_sub(self.scheduler.now_ms());
            sleep(Duration::from_millis(wait_ms)).await;
            self.may_leave_imminent = false;
            self.census = self.scheduler.census(self.selection).await?;
            let may_progress = take(&mut self.has_failed_removal)
                || left_until_ms.is_some()
                || self.held_back.is_some();
            if self.census.selected == 0 || !may_progress {
                break;
            }
        }
        Ok(())
    }

    /// After a failure such as a full target, removes the imported jobs from the source, and names any that stay on both.
    async fn abandon(&mut self, error: anyhow::Error) -> anyhow::Error {
        let mut ids: Vec<String> = self.imported.iter().map(|job| job.id.clone()).collect();
        self.imported.retain(|job| !self.census.may_share(&job.id));
        if !target::is_unavailable(&error)
            && self.remove(Removal::ById).await.is_ok()
            && !self.has_failed_removal
        {
            ids.retain(|id| self.census.may_share(id));
        }
        if ids.is_empty() {
            return error;
        }
        let count = ids.len();
        ids.truncate(NAMED_MAX);
        error.context(format!(
            "{count} jobs may be on both brokers until the next run, starting with {}",
            ids.join(", ")
        ))
    }

    async fn sweep(&mut self) -> anyhow::Result<()> {
        self.keys.clear();
        self.held_back = None;
        let mut sweep = Sweep::new(self.scheduler.now_ms());
        while let Some(window) = sweep.window() {
            let found = if window.is_slot() && !self.census.are_ids_unique() {
                self.visit_with_shared_ids(window).await?
            } else {
                self.visit(window, false).await?
            };
            match found {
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

    /// Divides a slot until each part can be removed as a whole, or has no job that needs this.
    async fn visit_with_shared_ids(&mut self, slot: Window) -> anyhow::Result<Option<Guess>> {
        let (mut windows, mut found) = (vec![slot], None);
        while let Some(window) = windows.pop() {
            let survey = self.survey(window).await?;
            if survey.selected == 0 {
                continue;
            }
            found = Some(Guess(None));
            // A client could add a job to the window, and a job that fires leaves it.
            let is_stable = !self.selection.allows_clients
                && window.first_ms > self.scheduler.now_ms() + IMMINENT_MS;
            if is_stable && !survey.has_others && survey.selected < UNREMOVED_MAX {
                self.move_window(window).await?;
            } else if let Some((earlier, later)) = window.halves()
                && is_stable
                && survey.has_shared
            {
                windows.extend([later, earlier]);
            } else {
                self.visit(window, false).await?;
                self.flush().await?;
            }
        }
        Ok(found)
    }

    async fn survey(&mut self, window: Window) -> anyhow::Result<Survey> {
        self.scheduler.has_shown_all().await?;
        let (browse, mut survey) = (self.scheduler.browse(window)?, Survey::default());
        while let Some(copy) = self.scheduler.next(browse).await? {
            let is_selected = copy.is_selected(self.selection);
            survey.selected += usize::from(is_selected);
            survey.has_shared |= is_selected && self.census.may_share(&copy.job_id);
            survey.has_others |= !is_selected;
        }
        survey.has_others |= !self.scheduler.has_shown_all().await?;
        Ok(survey)
    }

    /// Moves all jobs of a window. No other job may be awaiting its import or removal.
    async fn move_window(&mut self, window: Window) -> anyhow::Result<()> {
        self.visit(window, true).await?;
        self.import_batch().await?;
        for _ in 0..SURVEYS_MAX {
            let survey = self.survey(window).await?;
            if !survey.has_others && survey.selected == self.imported.len() {
                return self.remove(Removal::Window(window)).await;
            }
        }
        if self
            .imported
            .iter()
            .any(|job| self.census.may_share(&job.id))
        {
            let cause = self.row.problem.as_ref().map(|it| format!(": {it}"));
            bail!(
                "a job that is due at the same time has not moved{}",
                cause.unwrap_or_default()
            );
        }
        self.remove(Removal::ById).await
    }

    /// Browses a window, and takes its jobs if it is a slot. Returns `None` if it has no selected job.
    async fn visit(&mut self, window: Window, takes_shared: bool) -> anyhow::Result<Option<Guess>> {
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
            if !window.is_slot() {
                continue;
            }
            if takes_shared || !self.census.may_share(&copy.job_id) {
                self.add(copy, window.last_ms).await?;
            } else {
                self.held_back = Some(copy.job_id);
                if window.first_ms <= self.scheduler.now_ms() + IMMINENT_MS {
                    self.left_until_ms = self.left_until_ms.max(Some(window.last_ms));
                }
            }
        }
        Ok(first)
    }

    async fn add(&mut self, copy: Copy, due_ms: u64) -> anyhow::Result<()> {
        let (id, bytes) = (copy.job_id, target::size(&copy.message));
        let identity = job_identity(&id, &copy.message);
        let suffix = Suffix::is_needed(&copy.message).then(|| Suffix {
            sent_ms: copy.message.timestamp,
            due_ms,
            is_shared: self.census.may_share(&id),
        });
        match BrowsedJob::new(&id, copy.message) {
            Ok(job) if job.schedule.cron.is_some() && self.zone.is_none() => {
                let problem = || format!("job {id} is newer than the migration, so run it again");
                self.row.problem.get_or_insert_with(problem);
            }
            Ok(job) => {
                let mut key = job_key(&identity, job.is_repeated());
                if let Some(suffix) = suffix
                    && !self.has_base_key(&job, &key).await?
                {
                    key = self
                        .sink
                        .firings
                        .suffixed_key(&key, suffix, job.is_repeated());
                }
                self.batch_bytes += bytes;
                self.batch.push(Pending {
                    is_repeated: job.is_repeated(),
                    entry: target::job_entry(key, job, due_ms, self.zone.as_ref()),
                    id,
                    due_ms,
                });
            }
            Err(unfit) => {
                self.row.problem = Some(job_refusal(&id, &unfit));
            }
        }
        if self.batch.len() >= BATCH_MESSAGES || self.batch_bytes >= BATCH_BYTES {
            self.import_batch().await?;
        }
        if self.imported.len() >= UNREMOVED_MAX {
            self.remove(Removal::ById).await?;
        }
        Ok(())
    }

    /// Whether release 0.2.0 imported this job, rather than another with the same base key.
    async fn has_base_key(&mut self, job: &BrowsedJob, base: &str) -> anyhow::Result<bool> {
        if !self.sink.firings.contains(base) {
            return Ok(false);
        }
        if self.target_ids.is_none() {
            let mut ids = BTreeSet::new();
            let scan = self.sink.exporter.scan(&self.target, |message| {
                ids.insert(hashed(&message.id));
            });
            scan.await?;
            self.target_ids = Some(ids);
        }
        Ok((self.target_ids.as_ref()).is_some_and(|ids| ids.contains(&hashed(&job.message.id))))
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
            && self.census.are_ids_unique()
            && self.held_back.is_none()
            && self.row.problem.is_none();
        let removal = if owns_slots {
            Removal::BySlot
        } else {
            Removal::ById
        };
        self.remove(removal).await
    }

    async fn import_batch(&mut self) -> anyhow::Result<()> {
        let mut batch = take(&mut self.batch);
        self.batch_bytes = 0;
        if self.may_leave_imminent {
            let soon_ms = self.scheduler.now_ms() + IMMINENT_MS;
            for job in batch.extract_if(.., |job| !job.is_repeated && job.due_ms <= soon_ms) {
                self.left_until_ms = self.left_until_ms.max(Some(job.due_ms));
            }
        }
        batch.retain(|job| {
            let is_unique = self.keys.insert(hashed(&job.entry.key));
            if !is_unique {
                self.held_back = Some(job.id.clone());
            }
            is_unique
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
            match self.import(job).await {
                Err(error) if target::is_refusal(&error) => {
                    self.row.problem = Some(format!("job {}: {error:#}", job[0].id));
                }
                imported => imported?,
            }
        }
        Ok(())
    }

    async fn import(&mut self, jobs: &[Pending]) -> anyhow::Result<()> {
        let entries: Vec<Entry> = jobs.iter().map(|job| job.entry.clone()).collect();
        let import = (self.sink.importer).import_keyed(&self.target, &entries, Vec::new());
        match import.await {
            Ok(progress) => {
                self.note_imported(jobs.iter(), progress.total);
                Ok(())
            }
            Err(error) if error.is::<AskError>() => Err(error),
            Err(error) => {
                // The target has filled up, possibly after taking some of the jobs.
                let progress = self.sink.importer.open(&self.target).await?;
                let keys: BTreeSet<String> = progress.keys.into_iter().collect();
                let taken = jobs.iter().filter(|job| keys.contains(&job.entry.key));
                self.note_imported(taken, progress.total);
                Err(error)
            }
        }
    }

    fn note_imported<'j>(&mut self, jobs: impl Iterator<Item = &'j Pending>, total: u64) {
        self.sink.progress.add(self.row.counts.advance(total));
        for job in jobs {
            let is_new = self.sink.firings.insert(&job.entry.key);
            self.imported.push(Imported {
                id: job.id.clone(),
                key: job.entry.key.clone(),
                due_ms: job.due_ms,
                may_have_fired: job.is_repeated && !is_new,
            });
        }
    }

    /// Removes the imported jobs from the source, and releases their keys.
    async fn remove(&mut self, removal: Removal) -> anyhow::Result<()> {
        let jobs = take(&mut self.imported);
        self.keys.clear();
        let soon_ms = self.scheduler.now_ms() + IMMINENT_MS;
        let client = &mut self.remover.client;
        for slot in jobs.chunk_by(|one, next| one.due_ms == next.due_ms).rev() {
            let last_ms = slot[0].due_ms;
            if let Removal::Window(window) = removal {
                client.send(management::remove_jobs(window.first_ms, window.last_ms))?;
                break;
            }
            if removal == Removal::BySlot && last_ms > soon_ms {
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
        let firings = &mut self.sink.firings;
        let gone = jobs.into_iter().filter(is_gone);
        let release = gone.filter_map(|job| firings.remove(&job.key)).collect();
        (self.sink.importer.import_keyed(&self.target, &[], release)).await?;
        Ok(())
    }
}

/// An estimate of the due time of a window's first job.
#[derive(Debug)]
struct Guess(Option<u64>);
