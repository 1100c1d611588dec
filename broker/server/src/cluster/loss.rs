//! `replicamq cluster accept-loss`: the last resort, when no quorum of whole nodes is left.

mod member;
mod online;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail};
use clap::Args;
use replicamq_cluster::Operator;
use replicamq_quorum::{NodeId, majority};
use replicamq_store::{
    Fill, OpenError, Options, Seen, Store, add_to_salvaged, check_tables, copy_readable, look,
    owner, salvage,
};

use super::{KeeperArgs, print};
use replicamq::host::ALONE;
use replicamq_config::{self as config, Config};

const DRY_RUN: &str = "Nothing was accepted: --dry-run.";
const MEMBER_HEADINGS: [&str; 4] = ["MEMBER", "PROCESS", "DATA", "LOG ENDS AT"];

/// Accept data loss, so that a damaged or emptied node can vote again.
///
/// A node that has lost data cannot vote or become master until it has resynchronized from a master. If so many nodes
/// have lost data that no master can be elected, and none of them can be repaired, this command declares a node's
/// remaining data to be complete. Messages that existed only in the lost data are lost permanently.
///
/// In a cluster, the command prints each member's state, the copy that would survive, what is at risk, and the next step.
/// It accepts nothing if the cluster can repair itself, and it refuses to put a worse copy in the place of a better one.
/// A stopped member may hold the best copy: start it, or name it with --lost if it is gone for good.
///
/// If the lost directories are empty, start all nodes and run the command once with --online, on any machine. The cluster
/// continues with the most recent log among the nodes that are in sync.
///
/// Otherwise leave the other nodes running, stop a damaged one, and inspect it with --dry-run. A standalone broker needs
/// no other node.
///
/// If no member has an intact store, --salvage drops the files that are partly unreadable and replays the remaining
/// log. Messages that existed only in those files are lost, and some consumed messages may be delivered again. The same
/// applies to unreadable disk sectors. The next master recounts the store, and logs the loss of each destination.
///
/// With store = "shared", stop all brokers; the command treats the shared directory like a standalone broker's. With
/// store = "sql", it releases a journaled database from its journal, so that a broker with another journal or with none
/// can use it. Changes that are only in the old journal are lost; there are none if the broker logged
/// "the database has the whole journal" when it stopped.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq cluster accept-loss --config /etc/replicamq/node.toml --online --dry-run
  replicamq cluster accept-loss --config /etc/replicamq/node.toml --dry-run
  replicamq cluster accept-loss --config /etc/replicamq/node.toml --lost broker-3
  replicamq cluster accept-loss --config /etc/replicamq/node.toml --salvage
  replicamq cluster accept-loss --directory /var/lib/replicamq      # a standalone broker")]
pub(super) struct AcceptLossArgs {
    /// The node's configuration file; the node must be stopped, except with --online
    #[arg(long, value_name = "FILE", required_unless_present_any = ["directory", "online"])]
    config: Option<PathBuf>,

    /// The data directory of a standalone broker without a configuration file; with --config, the node's data
    /// directory if the file does not set it
    #[arg(long, value_name = "DIR")]
    directory: Option<PathBuf>,

    /// Give running, empty nodes the votes that a quorum lacks; ZooKeeper's settings come from --config or the environment
    #[arg(long, conflicts_with_all = ["directory", "salvage"])]
    online: bool,

    /// Keep the readable data of damaged tables or a damaged disk, and drop the rest
    #[arg(long, conflicts_with = "dry_run")]
    salvage: bool,

    /// Give up the data of a stopped member that will not return; repeat it for several members
    #[arg(long, value_name = "NODE")]
    lost: Vec<String>,

    /// Show the state of the data and the next step, without changing anything
    #[arg(long)]
    dry_run: bool,
}

impl AcceptLossArgs {
    fn lost(&self) -> Vec<NodeId> {
        self.lost.iter().map(|name| NodeId::new(name)).collect()
    }

    /// This command for the same directory, without the flags that choose what it does.
    fn command(&self) -> String {
        let paths = [("--config", &self.config), ("--directory", &self.directory)];
        let flags = paths
            .into_iter()
            .filter_map(|(flag, path)| Some(format!("{flag} {}", path.as_ref()?.display())));
        let words: Vec<String> = std::iter::once("replicamq cluster accept-loss".to_owned())
            .chain(flags)
            .collect();
        words.join(" ")
    }
}

pub(super) async fn accept_loss(args: &AcceptLossArgs) -> anyhow::Result<()> {
    if args.online {
        let keeper = KeeperArgs {
            config: args.config.clone(),
            ..KeeperArgs::default()
        };
        return online::accept(keeper.access()?, args).await;
    }
    let config = node_config(args)?;
    if config.store == config::StoreKind::Memory {
        bail!("this configuration uses the memory store, which has no data to recover");
    }
    if let Some(sql) = &config.sql {
        if args.salvage {
            bail!("--salvage does not apply to a SQL database: run the command without it");
        }
        if !args.lost.is_empty() {
            bail!("--lost does not apply to a SQL database: run the command without it");
        }
        return super::journal::release(sql, args.dry_run).await;
    }
    accept_in_directory(args, &config).await
}

async fn accept_in_directory(args: &AcceptLossArgs, config: &Config) -> anyhow::Result<()> {
    let directory = &config.directory;
    let node = NodeId::new(&config.node);
    let options = Options {
        segment_bytes: config.limits.log_segment_bytes,
        retention_bytes: config.limits.log_retention_bytes,
        retention_age: config.limits.log_retention_age,
        ..Options::new(directory, &config.node)
    };
    if let Some(cluster) = &config.cluster {
        return member::accept(args, cluster, &options).await;
    }
    if !args.lost.is_empty() {
        bail!("--lost names a member of a cluster, but this broker has no zk_address");
    }
    if args.salvage {
        leave_bad_sectors(directory)?;
    }
    let seen = found(advised(look(&options))?, directory)?;
    let whose = seen.identity.cluster.as_deref();
    if let Some(cluster) = whose.filter(|whose| *whose != ALONE) {
        bail!(
            "this directory belongs to a node of cluster {cluster}: pass its configuration with --config, so that ZooKeeper is updated too"
        );
    }
    print(&report(&seen, false, directory, &node))?;
    if seen.fill == Fill::Filled && !args.salvage {
        return print(&[in_sync(&node)]);
    }
    let is_damaged = advised(read_tables(&options)?)?;
    if args.dry_run {
        return print(&[DRY_RUN.to_owned()]);
    }
    // Where all can be read, an earlier attempt may have been cut off before the log was applied again.
    if args.salvage {
        salvage_tables(&options)?;
    } else if is_damaged {
        bail!(
            "accepting the loss would discard the entire store: add --salvage to keep its readable data"
        );
    }
    open(options)?
        .mark_filled()
        .context("mark the store as in sync")?;
    print(&[accepted(&node)])
}

fn found(seen: Option<Seen>, directory: &Path) -> anyhow::Result<Seen> {
    seen.with_context(|| {
        format!(
            "there is no store in {}: start the node once to create one, then stop it",
            directory.display()
        )
    })
}

fn open(options: Options) -> anyhow::Result<Store> {
    // Nothing is asked of the store that it could report.
    Ok(Store::open(options, Arc::new(drop))?.store)
}

fn in_sync(node: &NodeId) -> String {
    format!("{node} is in sync and has no known data loss. Nothing to accept.")
}

fn accepted(node: &NodeId) -> String {
    format!(
        "Accepted: from its next start, {node} is treated as in sync with the data that it has."
    )
}

/// The directory's own voter set overrides ZooKeeper's at the next start.
async fn describe_quorum(store: &Store, operator: &Operator) -> anyhow::Result<Vec<String>> {
    let mut said = Vec::new();
    let voters = store.voters()?;
    let size = match &voters {
        Some(voters) => voters.nodes.len(),
        None => operator.view().await?.replicas,
    };
    said.extend(voters.map(|voters| {
            format!("This directory lists the members {voters}. If it becomes master, other nodes are removed.")
        }));
    said.push(format!(
        "{} of {size} nodes must be in sync before a master can be elected.",
        majority(size)
    ));
    Ok(said)
}

fn node_config(args: &AcceptLossArgs) -> anyhow::Result<Config> {
    let mut config = match (&args.config, &args.directory) {
        (Some(file), _) => config::load_file(file)?,
        (None, Some(directory)) => config::load_directory(directory)?,
        (None, None) => bail!("specify --config or --directory"),
    };
    if let Some(directory) = &args.directory {
        config.directory = config::expanded(directory)?;
    }
    // A shared directory records one name, whichever broker opens it.
    if (config.adopts_node || config.store == config::StoreKind::Shared)
        && let Some(owner) = owner(&config.directory)?
    {
        config.node = owner;
    }
    Ok(config)
}

fn leave_bad_sectors(directory: &Path) -> anyhow::Result<()> {
    print(&["Reading all files; this can take a while for a large store.".to_owned()])?;
    for file in copy_readable(directory)? {
        let file = file.display();
        print(&[format!(
            "  unreadable   {file}: replaced by a copy of its readable parts"
        )])?;
    }
    Ok(())
}

/// Whether the tables are damaged. The outer error is one of printing.
fn read_tables(options: &Options) -> anyhow::Result<Result<bool, OpenError>> {
    print(&["Reading all tables; this can take a while for a large store.".to_owned()])?;
    let damage = check_tables(options);
    if let Ok(Some(damage)) = &damage {
        print(&[format!("  tables       {damage}")])?;
    }
    Ok(damage.map(|damage| damage.is_some()))
}

fn salvage_tables(options: &Options) -> anyhow::Result<()> {
    let lost = salvage(options)?;
    let marker = [
        replicamq_core::site::SALVAGED_PREFIX,
        &rand::random::<[u8; 8]>(),
    ]
    .concat();
    add_to_salvaged(options, &marker)?;
    print(&[format!(
        "Salvaged. Any partly unreadable files were moved to {}; keep them until you have assessed the loss. The next master recounts the store, and logs what each destination has lost in lines with \"recount:\".",
        lost.display()
    )])
}

/// Where a sector cannot be read, what to do.
fn advised<T>(read: Result<T, OpenError>) -> anyhow::Result<T> {
    let is_unreadable = read.as_ref().is_err_and(OpenError::is_unreadable);
    let read = read.map_err(anyhow::Error::new);
    if is_unreadable {
        return read.context(
            "part of the directory is unreadable: add --salvage to continue with the readable data, or first copy the directory to a healthy disk with a tool that retries failed reads",
        );
    }
    read
}

fn report(seen: &Seen, is_log_only: bool, directory: &Path, node: &NodeId) -> Vec<String> {
    let state = match seen.fill {
        _ if is_log_only => "damaged store, intact log: votes, but cannot serve clients",
        Fill::Filling => "resynchronizing: cannot vote or become master",
        Fill::Unfilled => "out of sync: cannot vote or become master",
        Fill::Filled => "in sync",
    };
    let cluster = seen.identity.cluster.as_deref();
    let mut lines = vec![
        format!("node {node} in {}", directory.display()),
        format!("  cluster      {}", cluster.unwrap_or("none yet")),
        format!("  state        {state}"),
        format!("  last vote    epoch {}", seen.promised),
        format!("  joined       the cluster {} times", seen.identity.joins),
        format!("  log ends at  {}", seen.last),
        format!("  applied      entries up to {}", seen.applied),
    ];
    if let Some(damage) = &seen.damage {
        lines.push(format!("  damage       {damage}"));
    }
    let aside = directory.join("damaged");
    if aside.exists() {
        lines.push(format!(
            "  set aside    {} (files that could not be opened)",
            aside.display()
        ));
    }
    lines
}
