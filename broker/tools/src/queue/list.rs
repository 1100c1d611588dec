//! `replicamq queue list`: the queues of the cluster, without its nodes.

use clap::Args;

use crate::status::{Destination, NodeArgs, Report, ask};
use crate::terminal::{self, bytes, table};

/// List queues with their depth, size, consumers and state.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq queue list
  replicamq queue list --json | jq -r '.[] | select(.consumers == 0) | .name'

IN FLIGHT counts messages delivered but not yet acknowledged. WAITING counts producers blocked by flow control.")]
pub(super) struct ListArgs {
    #[command(flatten)]
    node: NodeArgs,

    /// Print a JSON array
    #[arg(long)]
    json: bool,
}

pub(super) async fn list(args: &ListArgs) -> anyhow::Result<()> {
    let report = Report::from(ask(&args.node.access()?, false).await?);
    if !report.incomplete.is_empty() {
        terminal::remark(&format!("incomplete: {}", report.incomplete));
    }
    let queues = report.destinations.into_iter();
    let queues: Vec<Destination> = queues.filter(|one| one.kind == "queue").collect();
    let lines = if args.json {
        vec![serde_json::to_string(&queues)?]
    } else {
        table(&HEADINGS, &queues.iter().map(row).collect::<Vec<_>>())
    };
    terminal::print(&lines)
}

const HEADINGS: [&str; 7] = [
    "NAME",
    "DEPTH",
    "BYTES",
    "IN FLIGHT",
    "CONSUMERS",
    "WAITING",
    "STATE",
];

fn row(queue: &Destination) -> Vec<String> {
    let state = if queue.is_paused { "paused" } else { "open" };
    vec![
        queue.name.clone(),
        queue.depth.to_string(),
        bytes(queue.bytes),
        queue.in_flight.to_string(),
        queue.consumers.to_string(),
        queue.waiting.to_string(),
        state.to_owned(),
    ]
}
