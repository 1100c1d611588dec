//! `replicamq restore`: turns a backup into the data directory of a standalone broker.

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clap::Args;
use replicamq_config::{self as config, Config, StoreKind};
use replicamq_core::{AWAITS_COPIES_KEY, DISCARDED_ON_RESTORE};
use replicamq_store::Restore;
use replicamq_tools::terminal;

use super::create::check_space;
use super::owner::Owner;
use super::stored::Backup;

/// Restore a backup into a new data directory.
///
/// The directory must be missing or empty, and no broker is needed. The result is a store with a new broker id that belongs
/// to no cluster. A standalone broker or the brokers of a shared directory can run on it, or one node can found a new
/// cluster with it. The backup is verified on the way and is not changed.
///
/// A restored cluster takes admin commands at once, but no clients until `replicamq cluster add` has given it enough nodes
/// for the configured quorum. Run as root, the command gives the files to the owner of the directory or of its parent, or
/// else to the account `replicamq`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq restore /backup/monday --directory /var/lib/replicamq
  replicamq restore /backup/monday --config /etc/replicamq/node.toml")]
pub(crate) struct RestoreArgs {
    /// The directory of the backup
    #[arg(value_name = "BACKUP")]
    backup: PathBuf,

    /// Take the data directory and the node id from a broker's configuration file
    #[arg(long, value_name = "FILE", required_unless_present = "directory")]
    config: Option<PathBuf>,

    /// The data directory to create; overrides that of --config
    #[arg(long, value_name = "DIR")]
    directory: Option<PathBuf>,

    /// The id of the node that will use the directory [default: that of --config, or of the node that made the backup]
    #[arg(long, value_name = "ID")]
    node: Option<String>,

    /// Let a cluster take clients with one node, which then has the only copy of their messages; implied by a --config for one node
    #[arg(long)]
    serve_alone: bool,
}

const DEFINITIONS_NOTE: &str = "Any stored users, passwords and rules are those of the backup: repeat later changes, such as removing a user.";
const WAIT_NOTE: &str = "A restored cluster takes no clients until it has enough nodes for its quorum, unless you restore with --serve-alone.";

pub(crate) fn restore(args: &RestoreArgs) -> anyhow::Result<()> {
    let config = args.config.as_deref().map(load).transpose()?;
    let backup = Backup::open(&config::expanded(&args.backup)?)?;
    let directory = match (&args.directory, &config) {
        (Some(directory), _) => config::expanded(directory)?,
        (None, config) => config
            .as_ref()
            .expect("clap requires one")
            .directory
            .clone(),
    };
    let node = args.node.as_ref().or(config.as_ref().map(|it| &it.node));
    let node = node.unwrap_or(&backup.manifest.node);

    let is_single = |config: &Config| config.cluster.as_ref().is_none_or(|it| it.replicas == 1);
    let waits = !args.serve_alone && !config.as_ref().is_some_and(is_single);

    let owner = Owner::of(&directory)?;
    let mut restore = Restore::begin(&directory, node)?;
    if waits {
        restore.add(AWAITS_COPIES_KEY, &[]);
    }
    check_space(&directory, backup.manifest.bytes())?;
    let staging = restore.staging();
    for file in &backup.manifest.files {
        let path = staging.join(&file.name);
        let to = File::create_new(&path).with_context(|| format!("create {}", path.display()))?;
        backup.copy(file, to)?;
    }
    let contents = backup.contents(&staging)?;
    contents.site.finish(restore, &DISCARDED_ON_RESTORE)?;
    let ownership = owner.map(|owner| owner.apply()).transpose()?;

    let heading = format!("Restored {} for node {node}.", directory.display());
    let mut lines = super::report(heading, &backup.manifest, &contents);
    lines.extend(ownership);
    lines.push(DEFINITIONS_NOTE.to_owned());
    lines.push(next_step(config.as_ref()).to_owned());
    lines.extend(waits.then(|| WAIT_NOTE.to_owned()));
    terminal::print(&lines)
}

fn load(path: &Path) -> anyhow::Result<Config> {
    let config = config::load_file(path)?;
    if matches!(config.store, StoreKind::Sql | StoreKind::Memory) {
        bail!(
            "a backup cannot be restored into store = \"{}\": use `replicamq export --from-backup` and `replicamq import`, and likewise `replicamq definitions export` and `apply`",
            config.store
        );
    }
    Ok(config)
}

fn next_step(config: Option<&Config>) -> &'static str {
    match config {
        Some(config) if config.cluster.is_some() => {
            "Start this node with a zk_path that no cluster has used, and add the other nodes with `replicamq cluster add`."
        }
        Some(_) => "Start the broker with this configuration.",
        None => "Serve the directory as a standalone broker, or found a new cluster with it.",
    }
}
