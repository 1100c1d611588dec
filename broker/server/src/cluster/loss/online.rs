//! `replicamq cluster accept-loss --online`: restores the quorum of a running cluster whose other nodes are empty.

use std::time::Duration;

use anyhow::Context;
use replicamq_cluster::{KeeperAccess, OperateError, Operator};
use replicamq_quorum::NodeId;
use replicamq_tools::terminal::{print, table};
use tokio::time::{Instant, sleep, timeout};

use super::{AcceptLossArgs, DRY_RUN, MEMBER_HEADINGS};

/// The time for an election. The snapshots that follow it can take much longer.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// A node that has just started takes a second to report its log to ZooKeeper.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_EVERY: Duration = Duration::from_millis(200);

pub(super) async fn accept(access: KeeperAccess, args: &AcceptLossArgs) -> anyhow::Result<()> {
    let (lost, dry_run) = (args.lost(), args.dry_run);
    let operator = Operator::connect(access).await?;
    let epoch = operator.view().await?.epoch;
    let deadline = Instant::now() + REPORT_TIMEOUT;
    let (survey, plan) = loop {
        let survey = operator.survey(&lost).await;
        match operator.accept_loss(&lost, dry_run).await {
            Err(OperateError::Loss(_) | OperateError::Changed) if Instant::now() < deadline => {
                sleep(POLL_EVERY).await;
            }
            planned => break (survey?, planned),
        }
    };
    let review = survey.review(&args.command());
    print(&table(&MEMBER_HEADINGS, &review.rows))?;
    print(&review.outlook)?;
    let plan = plan?;
    if plan.accepted.is_empty() {
        return print(&[
            "A quorum of nodes is in sync. Nothing to accept.".to_owned(),
            review.next,
        ]);
    }
    let outcome = match &plan.survivor {
        Some((node, end)) => format!(
            "The cluster continues with the data of {node}, whose log ends at {end}. Anything later is lost."
        ),
        None => "No node has data. The cluster continues without any messages.".to_owned(),
    };
    let names: Vec<&str> = plan.accepted.iter().map(NodeId::as_str).collect();
    let voters = format!("Empty nodes that get a vote: {}.", names.join(", "));
    print(&[outcome, voters])?;
    if dry_run {
        return print(&[
            DRY_RUN.to_owned(),
            "Next: repeat this command without --dry-run.".to_owned(),
        ]);
    }
    let elected = async {
        loop {
            let view = operator.view().await?;
            if view.epoch > epoch {
                return anyhow::Ok(view.epoch);
            }
            sleep(POLL_EVERY).await;
        }
    };
    let epoch = timeout(ELECTION_TIMEOUT, elected).await.context(
        "the loss is accepted, but no election has begun: `replicamq status` shows the reason",
    )??;
    print(&[format!(
        "Accepted. The master of epoch {epoch} serves clients once a quorum has its data; follow that with `replicamq status`."
    )])
}
