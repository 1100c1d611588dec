//! `replicamq cluster add` and `remove`: request a change of the voting members, and follow its progress.

use std::time::Duration;

use anyhow::bail;
use clap::Args;
use replicamq_cluster::{Change, ClusterView, OperateError, Operator};
use replicamq_config::{Interval, MemberRole};
use replicamq_quorum::{NodeId, Position, Resizing, majority};
use replicamq_tools::terminal::{print, remark};
use replicamq_transport::clock;

use super::KeeperArgs;

const POLL_EVERY: Duration = Duration::from_millis(100);

/// Attempts at a request that collides with another write to ZooKeeper.
const ATTEMPTS_MAX: usize = 5;

/// Add a node to a running cluster.
///
/// Run this command, then start the new node with an empty directory and the cluster's ZooKeeper settings. It copies the
/// master's data while clients keep working, and votes once it has caught up. Nodes are added one at a time, and the
/// size of the cluster overrides the replicas key from then on.
///
/// The master carries the request out even if this command is interrupted. `replicamq cluster remove` cancels it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq cluster add broker-4 --config /etc/replicamq/node.toml --dry-run
  replicamq cluster add broker-4 --config /etc/replicamq/node.toml
  replicamq cluster add broker-4 --zk-address zk1:2181 --no-wait")]
pub(super) struct AddArgs {
    #[command(flatten)]
    common: ResizeArgs,

    /// Add the node even if it lacks the cluster's users or permission rules
    #[arg(long)]
    force: bool,
}

/// Remove a node from a running cluster.
///
/// The node may be running or dead. A master first hands its role to another node. A running node exits once it is removed;
/// its directory is left as it is. The command fails if the remaining nodes would have no quorum.
///
/// `replicamq cluster add` cancels a removal that is not complete.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq cluster remove broker-5 --config /etc/replicamq/node.toml --dry-run
  replicamq cluster remove broker-5 --config /etc/replicamq/node.toml")]
pub(super) struct RemoveArgs {
    #[command(flatten)]
    common: ResizeArgs,
}

#[derive(Debug, Args)]
struct ResizeArgs {
    /// The id of the node
    node: String,

    #[command(flatten)]
    keeper: KeeperArgs,

    /// Show what would be done, without changing anything
    #[arg(long)]
    dry_run: bool,

    /// Return once the request is recorded; `replicamq cluster nodes` shows its progress
    #[arg(long)]
    no_wait: bool,

    /// Fail if the change is not complete after this time, such as 10m; the request stays in effect [default: no limit]
    #[arg(long, value_name = "TIME", conflicts_with = "no_wait", value_parser = replicamq_config::parse_duration)]
    timeout: Option<Interval>,
}

pub(super) async fn add(args: &AddArgs) -> anyhow::Result<()> {
    let change = if args.force {
        Change::ForceAdd
    } else {
        Change::Add
    };
    resize(&args.common, change).await
}

pub(super) async fn remove(args: &RemoveArgs) -> anyhow::Result<()> {
    resize(&args.common, Change::Remove).await
}

async fn resize(args: &ResizeArgs, change: fn(NodeId) -> Change) -> anyhow::Result<()> {
    let node = NodeId::new(&args.node);
    let operator = Operator::connect(args.keeper.access()?).await?;
    let record = request(&operator, &change(node.clone()), args.dry_run).await?;
    let is_added = record.add.is_some();
    let others = record.voters.nodes.iter().filter(|one| **one != node);
    let size = others.count() + usize::from(is_added);
    if args.dry_run {
        let verb = if is_added { "add" } else { "remove" };
        return print(&[
            format!("Would {verb} {node}. Afterwards: {}", describe(size)),
            "Nothing was changed: --dry-run.".to_owned(),
        ]);
    }
    if is_added && !record.voters.nodes.contains(&node) {
        print(&[start_hint(&node)])?;
    }
    if args.no_wait {
        return print(&[
            "The request is recorded: `replicamq cluster nodes` shows its progress.".to_owned(),
        ]);
    }
    let voters = wait(operator, args, &node).await?.voters;
    if voters.nodes.contains(&node) != is_added {
        bail!("the request was cancelled, and the members are {voters}");
    }
    let outcome = if is_added {
        "has caught up and votes"
    } else {
        "is removed"
    };
    print(&[
        format!("{node} {outcome}. The members are {voters}."),
        describe(voters.nodes.len()),
    ])
}

pub(super) fn start_hint(node: &NodeId) -> String {
    format!(
        "Start {node} with node = \"{node}\" and an empty directory; it will resynchronize from the master."
    )
}

async fn request(
    operator: &Operator,
    change: &Change,
    dry_run: bool,
) -> Result<Resizing, OperateError> {
    for _ in 1..ATTEMPTS_MAX {
        match operator.request(change, dry_run).await {
            Err(OperateError::Changed) => tokio::time::sleep(POLL_EVERY).await,
            done => return done,
        }
    }
    operator.request(change, dry_run).await
}

fn describe(size: usize) -> String {
    let (quorum, tolerated) = (majority(size), size - majority(size));
    let advice = if size.is_multiple_of(2) {
        " An even number tolerates no more failures than one node fewer: add or remove another node."
    } else {
        ""
    };
    format!("{size} node(s), a quorum of {quorum}, {tolerated} failure(s) tolerated.{advice}")
}

/// Reports each stage, and returns ZooKeeper's record once it no longer has a request for `node`.
async fn wait(
    mut operator: Operator,
    args: &ResizeArgs,
    node: &NodeId,
) -> anyhow::Result<Resizing> {
    let (since, mut last) = (clock::now(), String::new());
    loop {
        let stage = match operator.view().await {
            Ok(view) => match &view.resizing {
                Some(_) if pending(&view, node).is_some() => stage(&view, node),
                Some(record) if record.voters.position != Position::default() => {
                    return Ok(record.clone());
                }
                Some(_) | None => bail!("ZooKeeper has lost the request: run the command again"),
            },
            Err(error) => {
                // The session may have ended.
                if let Ok(reconnected) = Operator::connect(args.keeper.access()?).await {
                    operator = reconnected;
                }
                format!("waiting for ZooKeeper: {error}")
            }
        };
        if let Ok(Some(missing)) = operator.missing_protection().await {
            bail!(
                "{node} is not added, because it lacks the cluster's {missing}: copy them to it and restart it, which completes the request. To add it as it is, repeat the command with --force; to cancel, run `replicamq cluster remove {node}`"
            );
        }
        if args
            .timeout
            .is_some_and(|timeout| since.elapsed() >= timeout.0)
        {
            bail!("the change is not complete, and the request stays in effect: {stage}");
        }
        if stage != last {
            remark(&stage);
            last = stage;
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}

/// `adding` or `removing`, if a change of `node` is requested.
pub(super) fn pending(view: &ClusterView, node: &NodeId) -> Option<&'static str> {
    let record = view.resizing.as_ref()?;
    let changes = [(&record.add, "adding"), (&record.remove, "removing")];
    let named = changes
        .into_iter()
        .find(|(one, _)| one.as_ref() == Some(node));
    named.map(|(_, change)| change)
}

fn stage(view: &ClusterView, node: &NodeId) -> String {
    let mut roles = view.places.iter().map(|place| place.role.as_deref());
    if !roles.any(|role| role.map(MemberRole::parse) == Some(MemberRole::Master)) {
        return "waiting for a master".to_owned();
    }
    let is_added = view
        .resizing
        .as_ref()
        .is_some_and(|record| record.remove.is_none());
    match view.places.iter().find(|place| place.node == *node) {
        Some(place) if is_added && place.role.is_none() => format!("waiting for {node} to start"),
        Some(place) if is_added && !place.filled => format!("{node} is copying the master's data"),
        Some(place) if place.role.as_deref().map(MemberRole::parse) == Some(MemberRole::Master) => {
            format!("{node} is handing over the master role")
        }
        _ => "waiting for a quorum to commit the change".to_owned(),
    }
}
