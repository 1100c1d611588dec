//! `replicamq cluster`: what an operator decides about a cluster's nodes.
#![expect(clippy::doc_markdown, reason = "these comments are what --help prints")]

mod archive;
pub(crate) mod init;
mod install;
mod journal;
mod loss;
mod resize;
mod transfer;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::bail;
use clap::{Args, Subcommand};
use replicamq::host::keeper_security;
use replicamq_cluster::{Change, ClusterView, KeeperAccess, Operator, Place};
use replicamq_quorum::{NodeId, Position, majority};

use replicamq_config::{self as config, Keys, ZooKeeperKeys};
use replicamq_tools::status::{ContextArg, role_label};
use replicamq_tools::terminal::{self, print};

/// ZooKeeper's answers; it may elect a leader of its own in the meantime.
const KEEPER_TIMEOUT: Duration = Duration::from_secs(10);

const ZK_ADDRESS_DEFAULT: &str = "127.0.0.1:2181";

/// Set up and install a cluster; list, add, remove or replace its nodes; move the master role; or accept data loss.
///
/// Except for init, install and transfer, these commands access ZooKeeper and a node's directory directly, so they also work when the
/// cluster has no master.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq cluster init mq1 mq2 mq3
  sudo replicamq cluster install mq1.tar
  replicamq cluster nodes --config /etc/replicamq/node.toml
  replicamq cluster nodes --zk-address zk1:2181,zk2:2181 --zk-path /replicamq
  replicamq cluster add broker-4 --config /etc/replicamq/node.toml
  replicamq cluster replace broker-3 broker-4 --config /etc/replicamq/node.toml --dry-run
  replicamq cluster transfer broker-2 --config /etc/replicamq/node.toml
  replicamq cluster accept-loss --config /etc/replicamq/node.toml --dry-run")]
pub(crate) struct ClusterArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Init(init::InitArgs),
    Install(install::InstallArgs),
    Nodes(NodesArgs),
    Add(resize::AddArgs),
    Remove(resize::RemoveArgs),
    Replace(ReplaceArgs),
    Transfer(transfer::TransferArgs),
    AcceptLoss(loss::AcceptLossArgs),
}

/// Which cluster.
#[derive(Debug, Default, Args)]
struct KeeperArgs {
    /// Take the ZooKeeper settings from a node's configuration file
    #[arg(long, value_name = "FILE", conflicts_with_all = ["zk_address", "zk_path", "zk_password_file"])]
    config: Option<PathBuf>,

    #[command(flatten)]
    _context: ContextArg,

    /// Addresses of the ZooKeeper servers [default: $REPLICAMQ_ZK_ADDRESS, the file in $REPLICAMQ_CONFIG, or 127.0.0.1:2181]
    #[arg(long, value_name = "HOST:PORT,…")]
    zk_address: Option<String>,

    /// The cluster's path in ZooKeeper [default: $REPLICAMQ_ZK_PATH, the file in $REPLICAMQ_CONFIG, or /replicamq]
    #[arg(long, value_name = "PATH")]
    zk_path: Option<String>,

    /// A file that holds the password of the cluster's znodes [default: $REPLICAMQ_ZK_PASSWORD, $REPLICAMQ_ZK_PASSWORD_FILE, or the file in $REPLICAMQ_CONFIG]
    #[arg(long, value_name = "FILE")]
    zk_password_file: Option<PathBuf>,

    /// PEM file with the CA certificates of ZooKeeper servers that use TLS [default: $REPLICAMQ_ZK_TLS_CA, or the configuration file]
    #[arg(long, value_name = "FILE")]
    zk_tls_ca: Option<PathBuf>,

    /// PEM file with the client certificate for ZooKeeper [default: $REPLICAMQ_ZK_TLS_CERTIFICATE, or the configuration file]
    #[arg(long, value_name = "FILE")]
    zk_tls_certificate: Option<PathBuf>,

    /// PEM file with the private key for that certificate [default: $REPLICAMQ_ZK_TLS_KEY, or the configuration file]
    #[arg(long, value_name = "FILE")]
    zk_tls_key: Option<PathBuf>,

    /// User name for the SASL login to ZooKeeper [default: $REPLICAMQ_ZK_SASL_USER, or the configuration file]
    #[arg(long, value_name = "NAME")]
    zk_sasl_user: Option<String>,

    /// A file that holds that user's password [default: $REPLICAMQ_ZK_SASL_PASSWORD, $REPLICAMQ_ZK_SASL_PASSWORD_FILE, or the configuration file]
    #[arg(long, value_name = "FILE")]
    zk_sasl_password_file: Option<PathBuf>,
}

/// List the members of the cluster, and show which are running and in sync.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq cluster nodes --config /etc/replicamq/node.toml
  replicamq cluster nodes --zk-address zk1:2181 --json

IN SYNC shows whether the node has everything that it acknowledged, in an intact store. If not, it resynchronizes from the master.
LAST POSITION is the last durable log position that the node reported to ZooKeeper, as epoch/sequence. A data directory is
outdated if its log ends before that position, or if it has joined the cluster fewer times than its node.")]
struct NodesArgs {
    #[command(flatten)]
    keeper: KeeperArgs,

    /// Print one JSON object
    #[arg(long)]
    json: bool,
}

/// Replace a dead node with a new one.
///
/// Stop the old process first and make sure that it does not restart: a node is considered dead as soon as it has no
/// ZooKeeper session. After the replacement, the other nodes refuse the old node. The new node starts with an empty
/// directory and cannot vote until it has resynchronized from the master. The command fails if the old node is
/// running, or if too few of the other nodes are in sync.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq cluster replace broker-3 broker-4 --config /etc/replicamq/node.toml --dry-run
  replicamq cluster replace broker-3 broker-4 --config /etc/replicamq/node.toml")]
struct ReplaceArgs {
    /// The id of the node to remove
    old: String,

    /// The id of the new node
    new: String,

    #[command(flatten)]
    keeper: KeeperArgs,

    /// Show what would be done, without changing anything
    #[arg(long)]
    dry_run: bool,
}

pub(crate) async fn cluster(args: ClusterArgs) -> anyhow::Result<()> {
    match args.command {
        Command::Init(args) => init::init(&args),
        Command::Install(args) => Box::pin(install::install(&args)).await,
        Command::Nodes(args) => nodes(&args).await,
        Command::Add(args) => resize::add(&args).await,
        Command::Remove(args) => resize::remove(&args).await,
        Command::Replace(args) => replace(&args).await,
        Command::Transfer(args) => transfer::transfer(&args).await,
        Command::AcceptLoss(args) => loss::accept_loss(&args).await,
    }
}

impl KeeperArgs {
    fn access(&self) -> anyhow::Result<KeeperAccess> {
        let keys = ZooKeeperKeys::load(self.config.as_deref())?;
        let address = match self.zk_address.clone().or_else(|| keys.address()) {
            Some(address) => address,
            None if keys.store().is_locked() => bail!(
                "store = \"{}\" does not use ZooKeeper, and brokers join by starting: `replicamq status` lists them",
                keys.store()
            ),
            None if self.config.is_some() => {
                bail!("this configuration is for a standalone broker: it has no zk_address")
            }
            None => ZK_ADDRESS_DEFAULT.to_owned(),
        };
        let path = self.zk_path.clone().or_else(|| keys.path());
        let (password, warning) = keys.password(self.zk_password_file.as_deref())?;
        if let Some(warning) = warning {
            terminal::remark(&format!("warning: {warning}"));
        }
        let security = keys.security(Keys {
            zk_tls_ca: self.zk_tls_ca.clone(),
            zk_tls_certificate: self.zk_tls_certificate.clone(),
            zk_tls_key: self.zk_tls_key.clone(),
            zk_sasl_user: self.zk_sasl_user.clone(),
            zk_sasl_password_file: self.zk_sasl_password_file.clone(),
            ..Keys::default()
        })?;
        Ok(KeeperAccess {
            security: keeper_security(&security),
            address,
            path: path.unwrap_or_else(|| config::ZK_PATH_DEFAULT.to_owned()),
            password: password.as_ref().map(|one| one.reveal().to_owned()),
            timeout: KEEPER_TIMEOUT,
        })
    }
}

async fn nodes(args: &NodesArgs) -> anyhow::Result<()> {
    let view = Operator::connect(args.keeper.access()?)
        .await?
        .view()
        .await?;
    if args.json {
        return print(&[json(&view).to_string()]);
    }
    let master = view.master.as_ref().map_or("no node yet", NodeId::as_str);
    let mut lines = vec![
        format!("cluster {}, replicas = {}", view.cluster, view.replicas),
        format!("epoch {}, claimed by {master}", view.epoch),
        String::new(),
    ];
    let rows: Vec<Vec<String>> = view.places.iter().map(row).collect();
    lines.extend(terminal::table(
        &["NODE", "STATE", "IN SYNC", "LAST POSITION", "REPLICATION"],
        &rows,
    ));
    let mut joined = view.places.len();
    for place in &view.places {
        if let Some(change) = resize::pending(&view, &place.node) {
            lines.push(format!("in progress: {change} {}", place.node));
        }
        joined -= usize::from(!votes(&view, place));
    }
    let free = view.replicas.saturating_sub(joined);
    if free > 0 {
        lines.push(format!(
            "{free} of {} members have not joined yet",
            view.replicas
        ));
    }
    print(&lines)
}

fn votes(view: &ClusterView, place: &Place) -> bool {
    let record = view.resizing.as_ref();
    record.is_none_or(|record| record.voters.nodes.contains(&place.node))
}

fn row(place: &Place) -> Vec<String> {
    let state = place.role.as_deref().map_or("dead", role_label);
    let filled = if place.filled { "yes" } else { "no" };
    let address = match place.replication_address.as_str() {
        "" => "not joined yet",
        address => address,
    };
    let held = held(place).map_or_else(|| "-".to_owned(), |held| held.to_string());
    [place.node.as_str(), state, filled, &held, address]
        .map(str::to_owned)
        .to_vec()
}

/// What a node held for good when it last told, if it did.
fn held(place: &Place) -> Option<Position> {
    Some(place.past.held).filter(|held| *held > Position::default())
}

fn json(view: &ClusterView) -> serde_json::Value {
    let place = |place: &Place| {
        serde_json::json!({
            "node": place.node.as_str(),
            "alive": place.role.is_some(),
            "role": place.role,
            "filled": place.filled,
            "votes": votes(view, place),
            "change": resize::pending(view, &place.node),
            "held": held(place).map(|held| serde_json::json!({
                "epoch": held.epoch.0,
                "sequence": held.sequence.0,
            })),
            "replication_address": place.replication_address,
        })
    };
    serde_json::json!({
        "cluster": view.cluster,
        "replicas": view.replicas,
        "epoch": view.epoch.0,
        "master": view.master.as_ref().map(NodeId::as_str),
        "nodes": view.places.iter().map(place).collect::<Vec<_>>(),
    })
}

async fn replace(args: &ReplaceArgs) -> anyhow::Result<()> {
    let (old, new) = (NodeId::new(&args.old), NodeId::new(&args.new));
    let operator = Operator::connect(args.keeper.access()?).await?;
    let view = operator.view().await?;
    if args.dry_run {
        view.may_replace(&old, &new)?;
        if view.resizing.is_some() {
            let (old, new) = (old.clone(), new.clone());
            view.plan(&Change::Replace { old, new })?;
        }
        let holders = view
            .places
            .iter()
            .filter(|one| one.filled && one.node != old);
        return print(&[
            format!("Would replace {old} with {new}."),
            format!(
                "{} of {} nodes are in sync without {old}; a quorum is {}.",
                holders.count(),
                view.replicas,
                majority(view.replicas)
            ),
            "Nothing was changed: --dry-run.".to_owned(),
        ]);
    }
    operator.replace(&old, &new).await?;
    let outcome = match view.resizing {
        Some(_) => format!("The master removes {old} now, and adds {new} once it has caught up."),
        None => format!("{new} has replaced {old}, which can no longer join the cluster."),
    };
    print(&[outcome, resize::start_hint(&new)])
}
