//! `replicamq drill`: faults on purpose, under load, with every message counted.

mod access;
mod backlog;
mod cleanup;
mod cluster;
mod interruption;
mod ledger;
mod load;
mod mode;
mod others;
mod pace;
mod report;
mod rounds;
mod summary;
mod switchover;
mod target;

use std::num::{NonZeroU32, NonZeroUsize};
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use crate::client::BrokerUri;
use crate::confirm::Confirm;
use access::{AdminArgs, ClientLoginArgs};
use replicamq_config::{Address, Interval};
use target::Template;

/// Inject failures into a cluster and measure their effect.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq drill kill-master --rounds 10 --local-dir .demo
  replicamq drill kill-master --signal stop --target compose
  replicamq drill switchover --config /etc/replicamq/node.toml
  replicamq drill kill-master --help")]
pub struct DrillArgs {
    #[command(subcommand)]
    drill: Drill,
}

#[derive(Debug, Subcommand)]
enum Drill {
    KillMaster(Box<KillMasterArgs>),
    Switchover(Box<switchover::SwitchoverArgs>),
}

/// Repeatedly kill the master under load, and measure each failover.
///
/// In each round, the drill runs producers and consumers, signals the master, and measures the time until a new master
/// acknowledges a send and delivers a message. It then restarts the old master, stops the load, and checks that every
/// acknowledged message arrived once and in order. The round ends when every node has caught up and the
/// queues are empty. With a shared directory or a database, the old master returns as a standby instead of catching up.
///
/// The failovers are real, so all other clients see them too. The drill uses queues of its own, whose names begin with drill-load,
/// and deletes them and their history. One holds a backlog, which must be complete after the last round.
/// It signals a master only if `replicamq check can-stop` passes, ends at the first failure, and always restarts the node that
/// it has stopped, also after Ctrl-C.
///
/// A message is lost if its send was acknowledged but it never arrived. It is duplicated if it arrived twice without the
/// redelivered flag, or again after its acknowledgement was confirmed. It is reordered if it first arrived after a later
/// message from the same producer, and unknown if the drill did not send it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq drill kill-master --rounds 50 --local-dir .demo       # a cluster started by deploy/local-cluster
  replicamq drill kill-master --rounds 10 --signal stop --local-dir .demo
  replicamq drill kill-master --rounds 10 --signal terminate --local-dir .demo
  replicamq drill kill-master --rounds 10 --target compose --compose-file deploy/docker/docker-compose.yml
  sudo replicamq drill kill-master --rounds 10 --target systemd
  replicamq drill kill-master --target command --context production \\
      --signal-command 'ssh {host} sudo systemctl kill -s {signal} replicamq@{node}' \\
      --start-command 'ssh {host} sudo systemctl start replicamq@{node}'

The exit code is 1 if any message was lost, duplicated, reordered or unknown, or if a round did not finish.")]
struct KillMasterArgs {
    /// Number of rounds
    #[arg(long, default_value = "10", value_name = "N")]
    rounds: NonZeroU32,

    /// Signal to send to the master
    #[arg(long, value_enum, default_value_t = Fault::Kill)]
    signal: Fault,

    /// With --signal stop: how long the master stays suspended
    #[arg(long, default_value = "5s", value_name = "TIME", value_parser = replicamq_config::parse_duration)]
    stop_for: Interval,

    /// How the cluster is deployed
    #[arg(long, value_enum, default_value_t = TargetKind::Local)]
    target: TargetKind,

    /// For --target local: the directory of a cluster started by deploy/local-cluster
    #[arg(
        long,
        default_value = ".demo",
        value_name = "DIR",
        help_heading = "Target"
    )]
    local_dir: PathBuf,

    /// For --target compose: the Compose file
    #[arg(
        long,
        default_value = "deploy/docker/docker-compose.yml",
        value_name = "FILE",
        help_heading = "Target"
    )]
    compose_file: PathBuf,

    /// For --target compose: the broker services; each service name must also be its node name [default: the file's services named broker-N]
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "NAME,…",
        help_heading = "Target"
    )]
    services: Vec<String>,

    /// For --target systemd: the directory with a NODE.toml file for each unit
    #[arg(
        long,
        default_value = "/etc/replicamq",
        value_name = "DIR",
        help_heading = "Target"
    )]
    systemd_dir: PathBuf,

    /// For --target command: sends a signal to a node. It is split into words, and runs without a shell. {node} stands for the node's name, {host} for its host, and {signal} for KILL, TERM, STOP or CONT
    #[arg(
        long,
        value_name = "COMMAND",
        required_if_eq("target", "command"),
        help_heading = "Target"
    )]
    signal_command: Option<Template>,

    /// For --target command: starts a node, and does nothing if it is running. The drill first tries it on every node
    #[arg(
        long,
        value_name = "COMMAND",
        required_if_eq("target", "command"),
        help_heading = "Target"
    )]
    start_command: Option<Template>,

    /// For --target command: --node and --brokers lead to whichever node is master, so do not connect to the nodes' own addresses
    #[arg(long, requires_all = ["brokers", "signal_command"], help_heading = "Target")]
    load_balancer: bool,

    #[command(flatten)]
    admin: AdminArgs,

    #[command(flatten)]
    confirm: Confirm,

    /// A failover: URI with the cluster's STOMP addresses [default: the addresses of the nodes]
    #[arg(long, value_name = "URI", help_heading = "Load")]
    brokers: Option<BrokerUri>,

    #[command(flatten)]
    client: ClientLoginArgs,

    /// Number of queues, each with one producer and one consumer
    #[arg(long, default_value = "2", value_name = "N", help_heading = "Load")]
    pairs: NonZeroU32,

    /// Messages per second, over all producers; 0 means no limit
    #[arg(long, default_value_t = 200, value_name = "N", help_heading = "Load")]
    rate: u32,

    /// Number of messages that wait in a further queue through all rounds
    #[arg(long, default_value = "200", value_name = "N", help_heading = "Load")]
    backlog: NonZeroU32,

    /// Maximum number of messages awaiting a receipt, per producer
    #[arg(long, default_value = "8", value_name = "N", help_heading = "Load")]
    in_flight: NonZeroUsize,

    /// Message body size in bytes
    #[arg(
        long,
        default_value_t = 1024,
        value_name = "BYTES",
        help_heading = "Load"
    )]
    size: u32,

    /// How long the load runs before the signal, and again before the old master is restarted
    #[arg(long, default_value = "1s", value_name = "TIME", help_heading = "Load", value_parser = replicamq_config::parse_duration)]
    load: Interval,

    /// Heartbeat interval between clients and broker, which determines how soon clients detect a hung master
    #[arg(
        long,
        default_value = "250ms",
        value_name = "TIME",
        help_heading = "Load", value_parser = replicamq_config::parse_duration)]
    heart_beat: Interval,

    /// Fail if there is no new master, or messages are still missing, after this long. The drill waits as long for other clients to reconnect
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = replicamq_config::parse_duration)]
    timeout: Interval,

    /// Fail if the nodes have not caught up after this long
    #[arg(long, default_value = "2m", value_name = "TIME", value_parser = replicamq_config::parse_duration)]
    catch_up_timeout: Interval,

    /// Print a JSON object for each round and one for the summary
    #[arg(long)]
    json: bool,

    /// Also write the report, with every round, to this file as one JSON object
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Fault {
    /// SIGKILL: the master dies immediately
    Kill,
    /// SIGTERM: the master hands over to a replica or releases its lock first, as in a planned restart
    Terminate,
    /// SIGSTOP, later SIGCONT: the master hangs with its connections open, and then resumes; not for a shared directory
    Stop,
}

impl Fault {
    fn signal_name(self) -> &'static str {
        match self {
            Self::Kill => "KILL",
            Self::Terminate => "TERM",
            Self::Stop => "STOP",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum TargetKind {
    /// Processes on this machine
    Local,
    /// Containers, through docker compose
    Compose,
    /// Units replicamq@NODE, through systemctl
    Systemd,
    /// Any machines, through --signal-command and --start-command
    Command,
}

/// A node, as the drill reaches it.
#[derive(Debug, Clone)]
struct DrillNode {
    name: String,
    admin: crate::status::Access,
    /// A plain TCP port that this machine reaches. Without one, the drill uses the addresses that the node advertises.
    stomp: Option<Address>,
}

pub async fn drill(args: DrillArgs) -> anyhow::Result<()> {
    match args.drill {
        Drill::KillMaster(args) => {
            tokio::task::LocalSet::new()
                .run_until(Box::pin(rounds::run(*args)))
                .await
        }
        Drill::Switchover(args) => {
            tokio::task::LocalSet::new()
                .run_until(Box::pin(switchover::run(*args)))
                .await
        }
    }
}
