//! `replicamq status`: what any node knows of its cluster.

mod ask;
mod events;
mod login;
mod nodes;
mod peers;
mod poll;
mod report;
mod retry;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use replicamq_proto::admin::v1::StatusRequest;
use tokio::time::sleep;

pub use ask::{Access, AskError, Client, QUERY_TIMEOUT, call, call_within};
pub use events::{Election, Problem};
pub(crate) use login::LoginArgs;
pub use nodes::NodeList;
pub use peers::NetworkPeer;
pub(crate) use poll::query_status;
pub use poll::{membership, poll};
pub use report::{Destination, Report, role_label};
pub(crate) use retry::RetryingClient;

use crate::terminal;
use replicamq_config::{self as config, Interval};

/// Show the status of the cluster.
///
/// Shows the master and its epoch, the lag of each replica, the depth of each destination, recent elections and current
/// problems. Any node can be queried; a replica gets the missing details from the master. The exit code is 0 whenever the
/// node answers: use `replicamq check` to test its health.
///
/// With a shared directory or a SQL database, it shows the store's location and the standbys instead of replicas.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq status
  replicamq status --node broker-2:8161
  replicamq status --config /etc/replicamq/node.toml   # address and token from a node's own file
  replicamq status --watch
  replicamq status --json | jq '.members[] | {node, role, lag_ms}'

LAG is the number of entries in the master's log, committed or not, that the node does not yet have on disk.")]
pub struct StatusArgs {
    #[command(flatten)]
    node: NodeArgs,

    /// Show only the node's own view, without querying the master
    #[arg(long)]
    local: bool,

    /// Print one JSON object
    #[arg(long)]
    json: bool,

    /// Refresh the status at this interval
    #[arg(
        long,
        value_name = "TIME",
        num_args = 0..=1,
        default_missing_value = "1s", value_parser = replicamq_config::parse_duration)]
    watch: Option<Interval>,
}

/// Marks a command that accepts a saved context. The binary turns the context into defaults of the other options.
#[derive(Debug, Clone, Default, Args)]
pub struct ContextArg {
    /// Use the connection options saved under this name; see `replicamq context`
    #[arg(
        id = "context",
        long = "context",
        env = "REPLICAMQ_CONTEXT",
        value_name = "NAME"
    )]
    _name: Option<String>,
}

/// Which node to ask.
#[derive(Debug, Clone, Args)]
pub struct NodeArgs {
    /// Admin addresses of any nodes, with https:// in front if they use TLS
    #[arg(
        long,
        env = "REPLICAMQ_NODE_ADMIN",
        default_value = "127.0.0.1:8161",
        value_name = "HOST:PORT,…"
    )]
    node: NodeList,

    /// PEM file with the CA certificates used to verify an https:// node [default: the node's setting with --config, or the system trust store]
    #[arg(long, env = "REPLICAMQ_ADMIN_TLS_CA", value_name = "FILE")]
    tls_ca: Option<PathBuf>,

    /// Take the node's address and its token from its configuration file, not from --node
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,

    #[command(flatten)]
    _context: ContextArg,

    #[command(flatten)]
    token: TokenArgs,

    #[command(flatten)]
    login: LoginArgs,
}

impl NodeArgs {
    /// With several addresses, this blocks until it has chosen one.
    pub fn access(&self) -> anyhow::Result<Access> {
        let mut access = self.first()?;
        if self.has_choice() {
            self.node.choose_blocking(&mut access)?;
        }
        Ok(access)
    }

    /// For a command whose result depends on the node.
    pub(crate) fn single_access(&self) -> anyhow::Result<Access> {
        anyhow::ensure!(
            !self.has_choice(),
            "this applies to one node: choose it with --node, from {}",
            self.node
        );
        self.first()
    }

    /// Moves to the node that is the best now.
    pub(crate) async fn choose_again(&self, access: &mut Access) {
        if self.has_choice() {
            Box::pin(self.node.choose(access)).await;
        }
    }

    fn has_choice(&self) -> bool {
        self.config.is_none() && self.node.has_several()
    }

    fn first(&self) -> anyhow::Result<Access> {
        let mut access = match &self.config {
            Some(path) => Access::from_config(path)?,
            None => self.node.first(),
        };
        if let (Some(trust), Some(ca)) = (&mut access.tls, &self.tls_ca) {
            trust.ca = Some(config::expanded(ca)?);
        }
        // The file of a node may leave it to what starts the node.
        if let Some(token) = self.token.token()? {
            access.token = Some(token);
        }
        access.authorization = self.login.authorization()?;
        Ok(access)
    }
}

/// What the node wants to be shown before it answers.
#[derive(Debug, Clone, Args)]
pub struct TokenArgs {
    /// The cluster's security token
    #[arg(
        long,
        env = "REPLICAMQ_SECURITY_TOKEN",
        hide_env_values = true,
        value_name = "SECRET"
    )]
    security_token: Option<config::Secret>,

    /// A file that holds the security token
    #[arg(
        long,
        env = "REPLICAMQ_SECURITY_TOKEN_FILE",
        value_name = "FILE",
        conflicts_with = "security_token"
    )]
    security_token_file: Option<PathBuf>,
}

impl TokenArgs {
    pub fn token(&self) -> anyhow::Result<Option<config::Secret>> {
        match (&self.security_token, &self.security_token_file) {
            (Some(token), _) => Ok(Some(token.clone())),
            (None, Some(path)) => Ok(Some(config::read_secret_file(path)?)),
            (None, None) => Ok(None),
        }
    }
}

/// The least pause of `--watch`: asking is work for the node.
const WATCH_MIN: Duration = Duration::from_millis(100);

fn show(report: &Report, args: &StatusArgs) -> io::Result<()> {
    if args.json {
        return terminal::line(&serde_json::to_string(report)?);
    }
    if args.watch.is_some() && terminal::stdout_is_watched() {
        terminal::clear()?;
    }
    report
        .lines()
        .iter()
        .try_for_each(|line| terminal::line(line))
}

pub async fn status(args: StatusArgs) -> anyhow::Result<()> {
    let mut access = args.node.access()?;
    let request = StatusRequest {
        local: args.local,
        ..StatusRequest::default()
    };
    loop {
        match query_status(&access, request).await {
            Ok(answer) => show(&Report::from(answer), &args).map_err(terminal::Output)?,
            // The node may be back in a moment, and somebody watches for that.
            Err(error) if error.is_transient() && args.watch.is_some() => {
                terminal::remark(&error.to_string());
                args.node.choose_again(&mut access).await;
            }
            Err(error) => return Err(error.into()),
        }
        let Some(Interval(pause)) = args.watch else {
            return Ok(());
        };
        tokio::select! {
            () = sleep(pause.max(WATCH_MIN)) => {}
            _ = tokio::signal::ctrl_c() => return Ok(()),
        }
    }
}
