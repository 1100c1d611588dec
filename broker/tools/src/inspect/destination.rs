//! Listing, showing, creating and deleting, for both queues and topics.

use clap::{Args, ValueEnum};
use replicamq_core::DestinationKind;
use replicamq_proto::admin::v1::{
    ConsumerStatus, DestinationRequest, DestinationStatus, EffectiveLimit, EffectiveSetting,
    HistoryRequest, ListConsumersRequest, ListDestinationsRequest, Problem, Sample,
};
use serde::Serialize;

use super::clients::consumer_table;
use super::explain::policy_lines;
use super::waiting_groups::WaitingGroups;
use super::{ALL, Client, Common, counted, duration, fields, named, typed};
use crate::status::{Access, call};
use crate::terminal::{self, bytes, table};

/// Rates are averaged over the samples of this period.
const RATE_PERIOD_MS: u64 = 60_000;

const CONSUMERS_SHOWN_MAX: u32 = 100;

/// Selects and orders the rows of a list.
#[derive(Debug, Args)]
pub(crate) struct Search {
    /// Only names that contain this text, ignoring case
    #[arg(long = "search", value_name = "TEXT")]
    text: Option<String>,

    /// Sort by this column: names in ascending order, numbers with the largest first
    #[arg(long, value_name = "COLUMN")]
    sort: Option<Column>,

    /// Reverse the order
    #[arg(long)]
    reverse: bool,

    /// Show only the first COUNT rows
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    max: Option<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Column {
    Name,
    Depth,
    Bytes,
    InFlight,
    Consumers,
    Producers,
    Enqueued,
    Dequeued,
    EnqueueRate,
    DequeueRate,
    Oldest,
}

impl Column {
    /// Its heading, and its name in a request.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Name => ("NAME", "name"),
            Self::Depth => ("DEPTH", "depth"),
            Self::Bytes => ("BYTES", "bytes"),
            Self::InFlight => ("IN FLIGHT", "in_flight"),
            Self::Consumers => ("CONSUMERS", "consumers"),
            Self::Producers => ("PRODUCERS", "producers"),
            Self::Enqueued => ("ENQUEUED", "enqueued"),
            Self::Dequeued => ("DEQUEUED", "dequeued"),
            Self::EnqueueRate => ("IN/S", "enqueue_rate"),
            Self::DequeueRate => ("OUT/S", "dequeue_rate"),
            Self::Oldest => ("OLDEST", "oldest_age_ms"),
        }
    }

    fn cell(self, one: &DestinationStatus) -> String {
        match self {
            Self::Name => one.name.clone(),
            Self::Depth => one.depth.to_string(),
            Self::Bytes => bytes(one.bytes),
            Self::InFlight => one.in_flight.to_string(),
            Self::Consumers => one.consumers.to_string(),
            Self::Producers => one.producers.to_string(),
            Self::Enqueued => one.enqueued.to_string(),
            Self::Dequeued => one.dequeued.to_string(),
            Self::EnqueueRate => format!("{:.1}", one.enqueue_rate),
            Self::DequeueRate => format!("{:.1}", one.dequeue_rate),
            Self::Oldest if one.oldest_age_ms == 0 => "-".to_owned(),
            Self::Oldest => duration(one.oldest_age_ms),
        }
    }
}

impl Search {
    pub(crate) fn is_default(&self) -> bool {
        self.text.is_none() && self.sort.is_none() && !self.reverse && self.max.is_none()
    }

    pub(crate) async fn find(
        &self,
        access: &Access,
        kind: DestinationKind,
    ) -> anyhow::Result<Vec<DestinationStatus>> {
        let sort = self.sort.unwrap_or(Column::Name);
        let request = ListDestinationsRequest {
            kind: kind.as_str().to_owned(),
            search: self.text.clone().unwrap_or_default(),
            sort: sort.names().1.to_owned(),
            descending: (sort != Column::Name) != self.reverse,
            offset: 0,
            limit: self.max.unwrap_or(ALL),
        };
        let found = call(access, request, Client::list_destinations).await?;
        let (shown, total) = (found.destinations.len() as u64, found.total);
        if shown < total {
            terminal::remark(&format!("showing {shown} of {total}"));
        }
        Ok(found.destinations)
    }

    /// The table of a list. It also has the column by which the list is sorted.
    pub(crate) fn table(&self, kind: DestinationKind, found: &[DestinationStatus]) -> Vec<String> {
        use Column::{Bytes, Consumers, Depth, InFlight, Name};
        let mut columns = vec![Name, Depth, Bytes, InFlight, Consumers];
        columns.extend(self.sort.filter(|sort| !columns.contains(sort)));
        let mut headings: Vec<&str> = columns.iter().map(|column| column.names().0).collect();
        let is_queue = kind == DestinationKind::Queue;
        headings.extend(["WAITING", if is_queue { "STATE" } else { "DROPPED" }]);
        let row = |one: &DestinationStatus| {
            let last = if is_queue {
                state(one)
            } else {
                one.dropped.to_string()
            };
            let cells = columns.iter().map(|column| column.cell(one));
            cells.chain([one.waiting.to_string(), last]).collect()
        };
        table(&headings, &found.iter().map(row).collect::<Vec<_>>())
    }
}

fn state(queue: &DestinationStatus) -> String {
    match (queue.is_paused, queue.stuck_ms) {
        (true, _) => "paused",
        (false, 0) => "open",
        (false, _) => "stuck",
    }
    .to_owned()
}

/// One queue or topic.
#[derive(Debug, Args)]
pub(crate) struct Target {
    /// The name, with or without the prefix /queue/ or /topic/
    name: String,

    #[command(flatten)]
    common: Common,
}

#[derive(Debug, Serialize)]
struct Shown {
    status: DestinationStatus,
    stalls: Vec<Problem>,
    #[serde(flatten)]
    waiting: WaitingGroups,
    limits: Vec<EffectiveLimit>,
    policy: Vec<EffectiveSetting>,
    consumers: Vec<ConsumerStatus>,
    /// Messages per second; `None` until the node has sampled this destination.
    enqueue_rate: Option<f64>,
    dequeue_rate: Option<f64>,
}

impl Target {
    fn request(&self, kind: DestinationKind) -> anyhow::Result<(Access, DestinationRequest)> {
        let (kind, name) = named(kind, &self.name)?;
        Ok((
            self.common.node.access()?,
            DestinationRequest { kind, name },
        ))
    }

    pub(crate) async fn create(&self, kind: DestinationKind) -> anyhow::Result<()> {
        let (access, (kind, name)) = (self.common.node.access()?, typed(kind, &self.name)?);
        let request = DestinationRequest { kind, name };
        let what = format!("{} {}", request.kind, request.name);
        let created = call(&access, request, Client::create_destination).await?;
        self.common.print(&created, |created| match created.count {
            0 => vec![format!("The {what} exists already.")],
            _ => vec![format!("Created {what}.")],
        })
    }

    pub(crate) async fn delete(&self, kind: DestinationKind) -> anyhow::Result<()> {
        let (access, request) = self.request(kind)?;
        let done = format!("Deleted {} {}.", request.kind, request.name);
        let deleted = call(&access, request, Client::delete_destination).await?;
        self.common.print(&deleted, |_| vec![done])
    }

    pub(crate) async fn show(&self, kind: DestinationKind) -> anyhow::Result<()> {
        let (access, request) = self.request(kind)?;
        let DestinationRequest { kind, name } = request.clone();
        let detail = call(&access, request.clone(), Client::get_destination).await?;
        let mut status = detail.status.unwrap_or_default();
        let waiting = WaitingGroups::fetch(&access, request, &mut status).await?;
        let consumers = ListConsumersRequest {
            kind: kind.clone(),
            name: name.clone(),
            limit: CONSUMERS_SHOWN_MAX,
            ..ListConsumersRequest::default()
        };
        let consumers = call(&access, consumers, Client::list_consumers).await?;
        let history = call(&access, HistoryRequest { kind, name }, Client::history).await?;
        let shown = Shown {
            status,
            waiting,
            stalls: detail.stalls,
            limits: detail.limits,
            policy: detail.policy,
            consumers: consumers.consumers,
            enqueue_rate: rate(&history.samples, |sample| sample.enqueue_rate),
            dequeue_rate: rate(&history.samples, |sample| sample.dequeue_rate),
        };
        self.common.print(&shown, |shown| {
            let mut lines = shown.lines();
            if let more @ 1.. = consumers.total.saturating_sub(CONSUMERS_SHOWN_MAX.into()) {
                lines.push(format!("`replicamq consumer list` shows {more} more."));
            }
            lines
        })
    }
}

fn rate(samples: &[Sample], of: fn(&Sample) -> f64) -> Option<f64> {
    let since_ms = samples.last()?.time_ms.saturating_sub(RATE_PERIOD_MS);
    let recent = samples.iter().filter(|sample| sample.time_ms >= since_ms);
    let (sum, count) = recent.fold((0.0, 0.0), |(sum, count), one| (sum + of(one), count + 1.0));
    Some(sum / count)
}

impl Shown {
    fn lines(&self) -> Vec<String> {
        let status = &self.status;
        let flow = |count: u64, rate: Option<f64>| match rate {
            Some(rate) => format!("{count} ({rate:.1}/s in the last minute)"),
            None => count.to_string(),
        };
        let unless_zero = |number: u64, text: String| if number > 0 { text } else { String::new() };
        let latency = format!(
            "{:.0} ms on average, {:.0} ms at most",
            status.enqueue_time_average_ms, status.enqueue_time_max_ms
        );
        let is_queue = status.kind == DestinationKind::Queue.as_str();
        let removed = status
            .removed
            .iter()
            .map(|it| format!("{} {}", it.count, it.reason));
        let mut lines = fields(&[
            ("Destination", format!("/{}/{}", status.kind, status.name)),
            ("State", unless_zero(is_queue.into(), state(status))),
            ("Depth", counted(status.depth, "message")),
            ("In flight", status.in_flight.to_string()),
            ("Size", bytes(status.bytes)),
            (
                "Size limit",
                unless_zero(status.bytes_max, bytes(status.bytes_max)),
            ),
            (
                "Oldest message",
                unless_zero(status.oldest_age_ms, duration(status.oldest_age_ms)),
            ),
            ("Enqueued", flow(status.enqueued, self.enqueue_rate)),
            ("Dequeued", flow(status.dequeued, self.dequeue_rate)),
            ("Time to acknowledge", unless_zero(status.dequeued, latency)),
            ("Expired", status.expired.to_string()),
            (
                "Dropped",
                unless_zero(status.dropped, status.dropped.to_string()),
            ),
            ("Removed", removed.collect::<Vec<_>>().join(", ")),
            ("JMS producers", status.producers.to_string()),
        ]);
        lines.push(String::new());
        lines.extend(policy_lines(&self.limits, &self.policy));
        let waiting = self.waiting.lines(status);
        if self.stalls.is_empty() && waiting.is_empty() {
            lines.push("Nothing is holding up messages.".to_owned());
        }
        for stall in &self.stalls {
            lines.push(format!("{}: {}", stall.severity, stall.summary));
            lines.push(format!("  {}", stall.remedy));
        }
        if !self.stalls.is_empty() && !waiting.is_empty() {
            lines.push(String::new());
        }
        lines.extend(waiting);
        lines.push(String::new());
        lines.extend(consumer_table(&self.consumers));
        lines
    }
}
