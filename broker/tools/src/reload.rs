//! `replicamq reload`: makes running nodes read their configuration again.

pub mod verdict;

use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use replicamq_proto::admin::v1::{NodeReload, ReloadRequest};

use crate::status::{Client, NodeArgs, call_within};
use crate::terminal::{self, escape};

/// The node asks every other node twice, and may wait for each.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Apply changed users, permission rules, roles, policies and log level without a restart.
///
/// Every node reads its own files again, and rechecks its open connections. If the files of any node are invalid, no node
/// changes anything. The exit code is 1 unless every node has reloaded. SIGHUP reloads one node.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq reload
  replicamq reload --config /etc/replicamq/node.toml --dry-run")]
pub struct ReloadArgs {
    #[command(flatten)]
    node: NodeArgs,

    /// Reload only the queried node
    #[arg(long)]
    local: bool,

    /// Validate the files and show the changes, without applying them
    #[arg(long)]
    dry_run: bool,

    /// Send SIGHUP to this broker instead, and wait for its result in its unit's runtime directory; the systemd unit reloads this way
    #[arg(long, value_name = "PID", conflicts_with = "dry_run")]
    pid: Option<i32>,

    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

pub async fn reload(args: ReloadArgs) -> anyhow::Result<()> {
    let (local, dry_run) = (args.local, args.dry_run);
    let request = ReloadRequest { local, dry_run };
    let response = if let Some(pid) = args.pid {
        verdict::request(pid).await?
    } else {
        let access = if local {
            args.node.single_access()
        } else {
            args.node.access()
        };
        call_within(&access?, request, TIMEOUT, Client::reload).await?
    };
    let lines = if args.json {
        vec![serde_json::to_string(&response)?]
    } else {
        let nodes = response.nodes.iter();
        nodes.flat_map(|node| describe(node, dry_run)).collect()
    };
    terminal::print(&lines)?;
    let failed = response.nodes.iter().filter(|node| !node.error.is_empty());
    let failed: Vec<_> = failed.map(|node| escape(&node.node)).collect();
    ensure!(failed.is_empty(), "cannot reload {}", failed.join(", "));
    Ok(())
}

fn describe(node: &NodeReload, dry_run: bool) -> Vec<String> {
    let applied = node.applied.join(", ");
    let outcome = match (node.error.as_str(), applied.as_str()) {
        ("", "") => "no changes to apply".to_owned(),
        ("", _) if dry_run => format!("would reload {applied}"),
        ("", _) => format!("reloaded {applied}"),
        (error, _) => format!("not reloaded: {error}"),
    };
    let mut lines = vec![format!("{}: {outcome}", node.node)];
    if !node.needs_restart.is_empty() {
        lines.push(format!(
            "  needs a restart: {}",
            node.needs_restart.join(", ")
        ));
    }
    lines.extend(node.warnings.iter().map(|it| format!("  warning: {it}")));
    let lines = lines.iter().flat_map(|text| text.lines());
    lines.map(|line| escape(line).to_string()).collect()
}
