//! `replicamq history`: finds messages, and lists, replays and erases finished ones.

mod change;
pub(crate) mod undo;

use clap::{Args, Subcommand};
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;

use self::change::Change;
use super::{ALL, Client, Common, counted, filled, listing, time};
use crate::status::call;
use crate::terminal;

/// Find a message, and list, replay or erase finished messages.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq history find order-4711
  replicamq history list orders --since 2h --outcome expired
  replicamq history replay orders --outcome purged --since 10min

A destination keeps its finished messages if its policy sets history, as in history = \"24h\".")]
pub struct HistoryArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show each copy of a message: waiting, in flight, scheduled, dead-lettered or finished
    Find {
        /// A message id, a correlation id, a message group or a duplicate key
        id: String,
        #[command(flatten)]
        common: Common,
    },
    /// List the finished messages of a destination, newest first, or the destinations that have history
    List {
        /// A queue, or /topic/NAME for the durable subscriptions of a topic
        destination: Option<String>,
        #[command(flatten)]
        selection: Selection,
        /// The number of entries to show
        #[arg(long, value_name = "COUNT", default_value_t = 100)]
        limit: u32,
        #[command(flatten)]
        common: Common,
    },
    /// Send finished messages again, oldest first, with new ids and without an expiry
    Replay {
        #[command(flatten)]
        change: Change,
        /// Send them to this queue instead of their own
        #[arg(long, value_name = "QUEUE", value_parser = filled)]
        to: Option<String>,
        /// Include the entries that were replayed before
        #[arg(long)]
        again: bool,
    },
    /// Delete entries with their bodies
    Erase(Change),
}

#[derive(Debug, Args)]
struct Selection {
    /// Only the messages of this purge or deletion, which has printed its number
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    operation: Option<u64>,
    /// Only this durable subscription
    #[arg(long, value_name = "[CLIENT:]NAME", value_parser = filled)]
    subscription: Option<String>,
    /// acknowledged, expired, rejected, dead-lettered, moved, forwarded or purged, which includes deleted queues; expired and rejected include dead letters with that cause
    #[arg(long, value_parser = filled)]
    outcome: Option<String>,
    /// Only messages that match this selector
    #[arg(long, value_name = "CONDITION", value_parser = filled)]
    selector: Option<String>,
    /// Only messages that ended since this time: an age such as 2h, or a time such as 2030-01-31 23:59 +02:00, which is in UTC without the offset
    #[arg(long, value_name = "TIME", value_parser = moment)]
    since: Option<u64>,
    /// Only messages that ended before this time
    #[arg(long, value_name = "TIME", value_parser = moment)]
    until: Option<u64>,
    /// Only the entry at this position
    #[arg(long, value_name = "N", conflicts_with = "from_position")]
    position: Option<u64>,
    /// Only entries at this position or a later one
    #[arg(long, value_name = "N")]
    from_position: Option<u64>,
}

fn moment(text: &str) -> Result<u64, String> {
    replicamq_config::parse_moment(text, clock::unix_ms())
}

impl From<Selection> for wire::HistoryFilter {
    fn from(own: Selection) -> Self {
        Self {
            destination: String::new(),
            operation: own.operation.unwrap_or(0),
            subscription: own.subscription.unwrap_or_default(),
            outcome: own.outcome.unwrap_or_default(),
            selector: own.selector.unwrap_or_default(),
            since_ms: own.since.unwrap_or(0),
            until_ms: own.until.unwrap_or(0),
            from_position: own.position.or(own.from_position).unwrap_or(0),
            to_position: own.position.map_or(0, |it| it.saturating_add(1)),
        }
    }
}

pub async fn history(args: HistoryArgs) -> anyhow::Result<()> {
    match args.command {
        Command::Find { id, common } => find(id, &common).await,
        Command::List {
            destination,
            selection,
            limit,
            common,
        } => match (destination, wire::HistoryFilter::from(selection)) {
            (Some(destination), filter) => {
                list(
                    wire::HistoryFilter {
                        destination,
                        ..filter
                    },
                    limit,
                    &common,
                )
                .await
            }
            (None, filter) if filter == wire::HistoryFilter::default() => {
                destinations(&common).await
            }
            (None, _) => anyhow::bail!("a filter needs a destination"),
        },
        Command::Replay { change, to, again } => {
            let to = replicamq_core::trim_address(&to.unwrap_or_default()).into_owned();
            change.run(Some((to, again))).await
        }
        Command::Erase(change) => change.run(None).await,
    }
}

async fn find(id: String, common: &Common) -> anyhow::Result<()> {
    let (access, mut all) = (common.node.access()?, wire::FindMessageResponse::default());
    let mut has_found = false;
    loop {
        let request = wire::FindMessageRequest {
            id: id.clone(),
            from: all.next,
        };
        let step = call(&access, request, Client::find_message).await?;
        has_found |= !step.copies.is_empty();
        if common.json {
            all.copies.extend(step.copies);
        } else {
            terminal::print(&step.copies.iter().flat_map(timeline).collect::<Vec<_>>())?;
        }
        (all.next, all.searched) = (step.next, step.searched);
        if all.next.is_empty() {
            break;
        }
        if terminal::watched() {
            terminal::remark(&format!("So far: {}", all.searched));
        }
    }
    let miss = if has_found { "" } else { "Not found. " };
    common.print(&all, |all| vec![format!("{miss}{}", all.searched)])
}

fn timeline(copy: &wire::MessageCopy) -> Vec<String> {
    let wire::MessageLocator { id, position, .. } = copy.locator.clone().unwrap_or_default();
    let place = format!("{} {}", copy.destination, copy.subscription);
    let mut lines = vec![format!(
        "{id} in {} at position {position}",
        place.trim_end()
    )];
    for event in &copy.timeline {
        let when = if event.time_ms == 0 {
            "now"
        } else {
            &time(event.time_ms)
        };
        lines.push(format!("  {when:20}  {}", event.text));
    }
    lines.push(String::new());
    lines
}

async fn destinations(common: &Common) -> anyhow::Result<()> {
    let request = wire::ListHistoriesRequest {
        limit: ALL,
        ..Default::default()
    };
    let found = call(&common.node.access()?, request, Client::list_histories).await?;
    let row = |one: &wire::DestinationHistory| {
        vec![
            one.destination.clone(),
            one.entries.to_string(),
            terminal::bytes(one.bytes),
            time(one.oldest_ms),
        ]
    };
    common.print(&found.destinations, |all| {
        let headings = ["DESTINATION", "ENTRIES", "BYTES", "SINCE"];
        listing(all, "No destination has history.", &headings, row)
    })
}

async fn list(
    mut filter: wire::HistoryFilter,
    mut limit: u32,
    common: &Common,
) -> anyhow::Result<()> {
    let (access, mut entries) = (common.node.access()?, Vec::new());
    let last = loop {
        let request = wire::ListHistoryRequest {
            filter: Some(filter.clone()),
            limit,
        };
        let mut page = call(&access, request, Client::list_history).await?;
        limit = limit.saturating_sub(page.entries.len().try_into()?);
        entries.append(&mut page.entries);
        filter.to_position = page.next;
        if limit == 0 || page.next == 0 {
            break page;
        }
    };
    let row = |copy: &wire::MessageCopy| {
        let locator = copy.locator.clone().unwrap_or_default();
        let events = copy.timeline.iter().skip(1).map(|it| &*it.text);
        let operation = (copy.operation != 0).then(|| format!("operation {}", copy.operation));
        let parts: Vec<_> = [&*copy.subscription]
            .into_iter()
            .filter(|it| !it.is_empty())
            .chain(events)
            .chain(operation.as_deref())
            .collect();
        vec![
            locator.position,
            time(copy.ended_ms),
            locator.id,
            parts.join("; "),
        ]
    };
    common.print(&entries, |all| {
        let mut lines = listing(
            all,
            "No entry matches.",
            &["POSITION", "ENDED", "MESSAGE ID", "OUTCOME"],
            row,
        );
        if last.total > 0 {
            lines.push(format!(
                "History has {} since {}.",
                counted(last.total, "message"),
                time(last.oldest_ms)
            ));
        }
        if last.retention_ms == 0 {
            lines.push(
                "Consumed messages are not being recorded: set the policy history.".to_owned(),
            );
        }
        lines
    })?;
    if last.next != 0 {
        terminal::remark("older entries may follow: raise --limit for more");
    }
    Ok(())
}
