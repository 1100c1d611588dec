//! `replicamq queue list`: the queues of the cluster, without its nodes.

use clap::Args;
use replicamq_core::DestinationKind::Queue;
use replicamq_proto::admin::v1::StatusRequest;

use crate::inspect::Common;
use crate::inspect::destination::Search;
use crate::status::query_status;
use crate::terminal;

/// List queues with their depth, size, consumers and state.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq queue list
  replicamq queue list --search orders --sort depth --max 10
  replicamq queue list --json | jq -r '.[] | select(.consumers == 0) | .name'

IN FLIGHT counts messages delivered but not yet acknowledged. WAITING counts producers blocked by flow control.
STATE is stuck if no message has left the queue, or one of its consumers, for a minute; `queue show` gives the reason.")]
pub(super) struct ListArgs {
    #[command(flatten)]
    search: Search,

    #[command(flatten)]
    common: Common,
}

pub(super) async fn list(ListArgs { search, common }: &ListArgs) -> anyhow::Result<()> {
    let access = common.node.access()?;
    let queues = if search.is_default() {
        // The status also works without a master.
        let mut status = query_status(&access, StatusRequest::default()).await?;
        crate::site::require_active(&status)?;
        if !status.incomplete.is_empty() {
            terminal::remark(&format!("incomplete: {}", status.incomplete));
        } else if status.master.is_empty() {
            let reason = &status.no_master;
            terminal::remark(&format!("incomplete: there is no master: {reason}"));
        }
        status.destinations.retain(|one| one.kind == Queue.as_str());
        status.destinations
    } else {
        search.find(&access, Queue).await?
    };
    common.print(&queues, |queues| search.table(Queue, queues))
}
