//! The order of a migration: create the destinations, move the jobs, then drain until nothing is left.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use thiserror::Error;
use tokio_util::sync::CancellationToken;

use super::connection::{Connection, Source, unique_id};
use super::drain::{Drain, Sink};
use super::inventory::{Backlog, Inventory, Selection, has_messages};
use super::jobs::JobMover;
use super::memory;
use super::report::{Report, Row};
use super::scheduler::Scheduler;
use super::target;

/// Draining can produce dead letters, and it frees memory that ActiveMQ needs to load other backlogs.
const PASSES_MAX: usize = 10;

/// A fixed id makes a new run wait until the source has closed the queue consumer of a killed one.
const READER_CLIENT_ID: &str = "replicamq-migrate-reader";

#[derive(Debug, Error)]
#[error("the migration was stopped")]
pub(super) struct Stopped;

#[derive(Debug)]
struct Task {
    row: Row,
    has_received: bool,
    is_drained: bool,
    /// The source was short of memory when this backlog last looked empty.
    may_be_withheld: bool,
}

#[derive(Debug)]
pub(super) struct Migration<'a> {
    source: &'a Source,
    selection: &'a Selection<'a>,
    stop: &'a CancellationToken,
    sink: Sink<'a>,
    tasks: BTreeMap<Backlog, Task>,
    /// Unset if the source has no scheduler.
    jobs: Option<Row>,
    /// The connection for all queues.
    reader: Option<Connection>,
}

async fn unless_stopped<T>(
    stop: &CancellationToken,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let outcome = stop.run_until_cancelled(Box::pin(work)).await;
    outcome.unwrap_or_else(|| Err(Stopped.into()))
}

/// Records a failure that concerns one row, and passes on any other.
fn note_failure(row: &mut Row, error: anyhow::Error) -> anyhow::Result<()> {
    if error.is::<Stopped>() || target::is_unavailable(&error) {
        return Err(error);
    }
    row.problem = Some(format!("{error:#}"));
    Ok(())
}

impl<'a> Migration<'a> {
    pub(super) fn new(
        source: &'a Source,
        selection: &'a Selection<'a>,
        stop: &'a CancellationToken,
        sink: Sink<'a>,
    ) -> Self {
        Self {
            source,
            selection,
            stop,
            sink,
            tasks: BTreeMap::new(),
            jobs: None,
            reader: None,
        }
    }

    /// Fills the report with whatever was moved, also if the migration fails or is stopped.
    pub(super) async fn run(
        mut self,
        inventory: Inventory,
        report: &mut Report,
    ) -> anyhow::Result<()> {
        let outcome = self.move_all(inventory, report).await;
        if let Some(reader) = self.reader {
            reader.close().await;
        }
        for mut task in self.tasks.into_values() {
            if !task.is_drained {
                (task.row.problem).get_or_insert_with(|| "messages may remain".to_owned());
            }
            report.destinations.push(task.row);
        }
        report.destinations.extend(self.jobs);
        report.problems.extend(self.sink.uncertainties);
        outcome
    }

    async fn move_all(&mut self, inventory: Inventory, report: &mut Report) -> anyhow::Result<()> {
        let (stop, jobs) = (self.stop, target::of_jobs());
        let earlier = unless_stopped(stop, self.sink.importer.open(&jobs)).await;
        let earlier = earlier.context("cannot import into ReplicaMQ")?;
        self.sink.firings.load(earlier.keys);
        unless_stopped(stop, self.sink.tracking.refresh()).await?;
        let (has_advisories, skipped) = (inventory.has_advisories, inventory.skipped.clone());
        // A moved job may fire at once, so the durable subscriptions must exist first.
        self.create_targets(inventory).await?;
        self.move_jobs(earlier.total, report).await?;
        for pass in 1.. {
            if !self.pass().await? {
                break;
            }
            if pass == PASSES_MAX {
                bail!("messages keep arriving on ActiveMQ: stop their producers");
            }
            let inventory = Inventory::take(self.source, self.selection, has_advisories);
            self.create_targets(unless_stopped(stop, inventory).await?)
                .await?;
        }
        for (queue, _) in skipped.iter().filter(|(it, _)| it.durable.is_none()) {
            if unless_stopped(stop, has_messages(self.source, queue)).await? {
                let problem = format!("{queue} still has messages: consume them on ActiveMQ");
                report.problems.push(problem);
            }
        }
        self.note_withheld(report);
        unless_stopped(stop, self.clean_up(report)).await
    }

    /// ActiveMQ withholds a queue's messages only close to its memory limit, whereas unselected queues routinely fill
    /// its memory to the mark that can be detected. A run with a selection therefore only warns about queues.
    fn note_withheld(&mut self, report: &mut Report) {
        for (backlog, task) in self.tasks.iter_mut().filter(|(_, it)| it.may_be_withheld) {
            if backlog.durable.is_some() || self.selection.is_everything() {
                task.is_drained = false;
                (task.row.problem).get_or_insert_with(|| memory::WITHHELD.to_owned());
            } else {
                (report.warnings).push(format!("{backlog}: {}", memory::WITHHELD));
            }
        }
    }

    /// Deletes the tracking subscriptions and job keys of messages that the source can no longer deliver.
    async fn clean_up(&mut self, report: &Report) -> anyhow::Result<()> {
        let sink = &mut self.sink;
        let mut is_complete = self.selection.is_everything() && report.problems.is_empty();
        is_complete &= self.jobs.as_ref().is_none_or(|row| row.problem.is_none());
        for (backlog, task) in &self.tasks {
            is_complete &= task.is_drained;
            let target = target::of_backlog(backlog);
            if task.is_drained {
                sink.tracking.stop(&target).await?;
            }
            if task.is_drained && task.has_received {
                // This completes the target's line in the audit log.
                sink.importer.open(&target).await?;
            }
        }
        if is_complete {
            sink.tracking.stop_all().await?;
            let (jobs, keys) = (target::of_jobs(), sink.firings.take_own());
            sink.importer.import_keyed(&jobs, &[], keys).await?;
        }
        Ok(())
    }

    async fn create_targets(&mut self, inventory: Inventory) -> anyhow::Result<()> {
        for backlog in inventory.backlogs {
            if self.tasks.contains_key(&backlog) {
                continue;
            }
            let mut task = Task {
                row: Row::of(&backlog),
                may_be_withheld: false,
                has_received: false,
                is_drained: false,
            };
            let target = target::of_backlog(&backlog);
            unless_stopped(self.stop, self.sink.tracking.discard_outdated(&target)).await?;
            match unless_stopped(self.stop, self.sink.importer.open(&target)).await {
                Ok(earlier) => task.row.counts.total = earlier.total,
                Err(error) => note_failure(&mut task.row, error)?,
            }
            self.tasks.insert(backlog, task);
        }
        Ok(())
    }

    async fn move_jobs(&mut self, earlier_total: u64, report: &mut Report) -> anyhow::Result<()> {
        let mut row = Row::of_jobs();
        row.counts.total = earlier_total;
        self.sink.progress.begin(row.label());
        let work = async {
            let mut browsing = self.source.open(&unique_id()).await?;
            let Some(scheduler) = Scheduler::open(&mut browsing).await? else {
                browsing.close().await;
                return Ok(None);
            };
            let mut remover = self.source.open(&unique_id()).await?;
            let sink = &mut self.sink;
            let mover = JobMover::new(scheduler, &mut remover, sink, self.selection, &mut row);
            let hidden = mover.run(report).await?;
            browsing.close().await;
            remover.close().await;
            Ok(Some(hidden))
        };
        let outcome = unless_stopped(self.stop, work).await;
        self.sink.progress.end();
        match outcome {
            Ok(None) => Ok(()),
            Ok(Some(hidden)) => {
                report.note_hidden_jobs(hidden, self.selection.is_everything());
                self.jobs = Some(row);
                Ok(())
            }
            Err(error) => {
                row.problem = Some("messages may remain".to_owned());
                note_failure(self.jobs.insert(row), error)
            }
        }
    }

    /// Drains each backlog once, and returns whether any had messages.
    async fn pass(&mut self) -> anyhow::Result<bool> {
        let mut has_received = false;
        let was_short = unless_stopped(self.stop, memory::is_short(self.source)).await?;
        for (backlog, task) in &mut self.tasks {
            // A retroactive subscription would get its recovered messages again with each activation.
            let is_visited = backlog.durable.is_some() && task.has_received;
            let may_have_more = task.may_be_withheld && !was_short;
            if task.row.problem.is_some() || (is_visited && !may_have_more) {
                continue;
            }
            task.is_drained = false;
            self.sink.progress.begin(task.row.label());
            let client_id = (backlog.durable.as_ref()).map_or(READER_CLIENT_ID, |it| &it.client_id);
            let mut connection = self.reader.take_if(|_| backlog.durable.is_none());
            let work = async {
                let connection = match &mut connection {
                    Some(connection) => connection,
                    unopened => unopened.insert(self.source.open(client_id).await?),
                };
                let drain = Drain::start(connection, &mut self.sink, backlog, &mut task.row.counts);
                let received = drain.await?.run().await?;
                // Any other backlog is drained again in the last pass, which moves nothing.
                task.may_be_withheld = match backlog.durable {
                    Some(_) if received > 0 => memory::is_short(self.source).await?,
                    _ => was_short,
                };
                Ok(received)
            };
            let outcome = unless_stopped(self.stop, work).await;
            self.sink.progress.end();
            match connection {
                Some(_) if outcome.is_ok() && backlog.durable.is_none() => self.reader = connection,
                Some(connection) => connection.close().await,
                None => {}
            }
            match outcome {
                Ok(received) => {
                    task.is_drained = true;
                    task.has_received |= received > 0;
                    has_received |= received > 0;
                }
                Err(error) => note_failure(&mut task.row, error)?,
            }
        }
        Ok(has_received)
    }
}
