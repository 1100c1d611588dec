//! `replicamq cluster transfer`: another node is to be master.

use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use clap::Args;
use replicamq_config::{Interval, parse_duration};
use replicamq_proto::admin::v1::{
    HandOverRequest, HandOverResponse, TransferRequest, TransferResponse,
};

use super::print;
use replicamq_tools::status::{
    Client, NodeArgs, QUERY_TIMEOUT, call, call_within, membership, poll,
};
use replicamq_tools::terminal;
use replicamq_transport::clock;

/// Longer than a handover from a master whose disk is slow.
const PATIENCE: Duration = Duration::from_secs(15);

/// Between two looks at who is master.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Move the master role to another node, for example before restarting the master's machine.
///
/// The master lets consumers finish their messages, waits until the other node has caught up, and hands over. No
/// persistent message is lost, and producers with a failover: URI pause for a fraction of a second. If the other node
/// does not take over within a second, the master resumes. A master that receives SIGTERM hands over in the same way.
///
/// With a shared directory or a SQL database, stop the master instead: a standby then takes over.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq cluster transfer --config /etc/replicamq/node.toml --dry-run
  replicamq cluster transfer broker-2 --config /etc/replicamq/node.toml
  replicamq cluster transfer broker-2 --node broker-1:8161 --security-token-file /etc/replicamq/token")]
pub(super) struct TransferArgs {
    /// The node that becomes master [default: the most up-to-date replica]
    to: Option<String>,

    #[command(flatten)]
    node: NodeArgs,

    /// Show which node would take over, without changing anything
    #[arg(long)]
    dry_run: bool,

    /// Hand over even to a node that lacks the master's users or permission rules, or that has a problem
    #[arg(long)]
    force: bool,
    /// How long consumers may take to finish their messages, up to 5m [default: 3s]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    drain: Option<Interval>,
}

pub(super) async fn transfer(args: &TransferArgs) -> anyhow::Result<()> {
    let access = args.node.access()?;
    let (to, force) = (args.to.clone().unwrap_or_default(), args.force);
    if args.dry_run {
        // `HandOver` has no dry run.
        let request = TransferRequest {
            to,
            force,
            dry_run: true,
            local: false,
        };
        let planned = call(&access, request, Client::transfer).await?;
        return print(&[
            format!("{} would hand over to {}.", planned.from, planned.to),
            "Nothing was changed: --dry-run.".to_owned(),
        ]);
    }
    let drain_ms = args.drain.map(Interval::as_ms);
    let request = HandOverRequest {
        to,
        force,
        drain_ms,
    };
    let timeout = QUERY_TIMEOUT * 2 + Duration::from_millis(request.drain_ms());
    let drained = call_within(&access, request, timeout, Client::hand_over).await?;
    report(&drained);
    let TransferResponse { from, to, epoch } =
        drained.transfer.context("the master named no successor")?;
    let since = clock::now();
    let (master, epoch) = poll(PATIENCE, LOOK_EVERY, async || {
        // A node whose role changes may not answer at this moment.
        let status = membership(&access).await.unwrap_or_default();
        Ok(match status.master_after(epoch) {
            Some(master) => Break((master.to_owned(), status.epoch)),
            None => Continue(anyhow!(
                "{to} has not taken over from {from} yet. The role can still move if ZooKeeper or a disk is slow: check `replicamq status`, and the log of {to}"
            )),
        })
    })
    .await?;
    ensure!(
        master == to,
        "{master} became master in epoch {epoch} instead of {to}: see the log of {to}"
    );
    let ms = since.elapsed().as_millis();
    print(&[format!(
        "{master} is master in epoch {epoch}, after {ms} ms."
    )])
}

fn report(drained: &HandOverResponse) {
    let HandOverResponse {
        drain_ms,
        unacknowledged,
        open_transactions,
        ..
    } = drained;
    if unacknowledged + open_transactions > 0 {
        terminal::remark(&format!(
            "warning: {unacknowledged} unacknowledged message(s) and {open_transactions} open transaction(s) remained after {drain_ms} ms; --drain gives clients more time"
        ));
    }
}
