//! The result of a migration or a dry run, as a table or as JSON.

use replicamq_core::TimeZone;
use serde::Serialize;

use super::inventory::Backlog;
use super::scheduler::Census;
use crate::terminal;

const LOWER_BOUND_LEGEND: [&str; 2] = [
    "+ means at least this many, and possibly far more: ActiveMQ shows only the start of a backlog, often 400 messages of a queue.",
    "The migration is not limited to these. For exact queue depths, see ActiveMQ's console or add <statisticsBrokerPlugin/> to its plugins.",
];

#[derive(Debug, Default, Serialize)]
pub(super) struct Counts {
    /// Messages that this run wrote to the target.
    pub(super) moved: u64,
    /// The same, including earlier runs from this source.
    pub(super) total: u64,
    /// Messages of jobs that fell due on the source during the migration.
    pub(super) fell_due: u64,
    /// Messages that the subscription had already received on the target, and that were only deleted from the source.
    pub(super) already_received: u64,
}

impl Counts {
    /// Notes the target's total, and returns its increase.
    pub(super) fn advance(&mut self, total: u64) -> u64 {
        let increase = total.saturating_sub(self.total);
        (self.moved, self.total) = (self.moved + increase, total);
        increase
    }
}

/// The number of messages that a dry run found.
#[derive(Debug, Clone, Copy, Serialize)]
pub(super) struct Depth {
    pub(super) messages: u64,
    /// The source may have more than it showed.
    pub(super) is_lower_bound: bool,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Row {
    kind: &'static str,
    destination: Option<String>,
    client_id: Option<String>,
    subscription: Option<String>,
    selector: Option<String>,
    #[serde(flatten)]
    pub(super) counts: Counts,
    #[serde(flatten)]
    pub(super) depth: Option<Depth>,
    /// Why messages may remain on the source.
    pub(super) problem: Option<String>,
    /// `--prepare` left the subscription out, because its client is connected to the source.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_connected: bool,
    #[serde(skip)]
    label: String,
}

impl Row {
    pub(super) fn of(backlog: &Backlog) -> Self {
        let durable = backlog.durable.as_ref();
        Self {
            kind: durable.map_or("queue", |_| "durable"),
            destination: Some(backlog.destination.address()),
            client_id: durable.map(|it| it.client_id.clone()),
            subscription: durable.map(|it| it.name.clone()),
            selector: durable.and_then(|it| it.selector.clone()),
            label: backlog.to_string(),
            ..Self::default()
        }
    }

    pub(super) fn of_jobs() -> Self {
        Self {
            kind: "scheduled",
            label: "scheduled messages".to_owned(),
            ..Self::default()
        }
    }

    pub(super) fn label(&self) -> String {
        self.label.clone()
    }

    fn cells(&self, report: &Report) -> Vec<String> {
        let mut cells = vec![self.label()];
        if report.prepare {
            let state = match self.problem {
                Some(_) => "failed",
                None if self.is_connected => "connected to ActiveMQ",
                None => "ready",
            };
            cells.push(state.to_owned());
        } else if report.dry_run {
            cells.push(self.depth.map_or("-".to_owned(), |depth| {
                let more = if depth.is_lower_bound { "+" } else { "" };
                format!("{}{more}", depth.messages)
            }));
        } else {
            let state = self.problem.as_ref().map_or("done", |_| "incomplete");
            let Counts { moved, total, .. } = self.counts;
            cells.extend([moved.to_string(), total.to_string(), state.to_owned()]);
        }
        cells
    }
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Report {
    /// ActiveMQ's `brokerName`.
    pub(super) source: String,
    pub(super) dry_run: bool,
    pub(super) prepare: bool,
    pub(super) destinations: Vec<Row>,
    /// The POSIX rule of ActiveMQ's time zone, if it has cron jobs to move.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) time_zone: Option<String>,
    pub(super) warnings: Vec<String>,
    /// Why the migration is or would be incomplete, apart from the problems of single destinations.
    pub(super) problems: Vec<String>,
}

impl Report {
    pub(super) fn is_complete(&self) -> bool {
        self.problems.is_empty() && self.destinations.iter().all(|row| row.problem.is_none())
    }

    /// Reports jobs that ActiveMQ does not show. Their destinations are unknown, so they may be unselected.
    pub(super) fn note_hidden_jobs(&mut self, count: u64, is_everything_selected: bool) {
        if count == 0 {
            return;
        }
        let list = if is_everything_selected {
            &mut self.problems
        } else {
            &mut self.warnings
        };
        list.push(format!(
            "ActiveMQ does not show {count} of its scheduled messages, because they have waited longer than their time to live: run this again after it has delivered them"
        ));
    }

    /// Reports the zone that the selected cron jobs keep, and those that cannot keep their dates.
    pub(super) fn note_cron_jobs(&mut self, census: &Census, zone: Option<&TimeZone>) {
        self.time_zone = zone.map(|zone| zone.as_str().to_owned());
        self.warnings.extend(census.with_other_dates.iter().map(|job| {
            format!("the cron job {job} restricts both the day and the weekday: ReplicaMQ runs it when either matches, which is more often than ActiveMQ does")
        }));
    }

    /// Prints the counts on stdout, and everything that needs attention on stderr.
    pub(super) fn print(&self, as_json: bool) -> anyhow::Result<()> {
        for warning in &self.warnings {
            terminal::remark(&format!("warning: {warning}"));
        }
        for Row { label, counts, .. } in &self.destinations {
            if counts.fell_due > 0 {
                terminal::remark(&format!(
                    "warning: {label}: {} scheduled messages fell due on ActiveMQ during the migration; a repeating one may be delivered once more than planned",
                    counts.fell_due
                ));
            }
        }
        let rows = self.destinations.iter();
        let of_rows = rows.filter_map(|it| Some(format!("{}: {}", it.label, it.problem.as_ref()?)));
        for problem in of_rows.chain(self.problems.iter().cloned()) {
            terminal::remark(&format!("problem: {problem}"));
        }
        if as_json {
            return terminal::print(&[serde_json::to_string(self)?]);
        }
        let headings: &[&str] = if self.prepare {
            &["DESTINATION", "STATE"]
        } else if self.dry_run {
            &["DESTINATION", "MESSAGES"]
        } else {
            &["DESTINATION", "MOVED", "ALL RUNS", "STATE"]
        };
        let rows = self.destinations.iter().map(|row| row.cells(self));
        terminal::print(&terminal::table(headings, &rows.collect::<Vec<_>>()))?;
        if let Some(rule) = &self.time_zone {
            terminal::remark(&format!("Cron jobs keep ActiveMQ's time zone, {rule}."));
        }
        let mut depths = self.destinations.iter().filter_map(|row| row.depth);
        if depths.any(|depth| depth.is_lower_bound) {
            LOWER_BOUND_LEGEND.into_iter().for_each(terminal::remark);
        }
        Ok(())
    }
}
