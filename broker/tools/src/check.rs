//! `replicamq check`: a node's health as an exit code.

use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use anyhow::bail;
use clap::{Args, ValueEnum};
use replicamq_config::Interval;
use replicamq_proto::admin::v1::{HealthRequest, HealthResponse};
use tokio::time::Instant;

use crate::status::{Access, AskError, Client, NodeArgs, QUERY_TIMEOUT, call_within, poll};
use crate::terminal;

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Test a node's health, and exit with 0 if the test passes or 1 if it fails.
///
/// A node that cannot be reached fails every test. The first three tests are also available over HTTP, as /health/live,
/// /health/ready and /health/master.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq check                                 # is this node in sync, in a cluster with a master?
  replicamq check master --node broker-2:8161
  replicamq check can-stop --wait 5m && systemctl restart replicamq@node")]
pub struct CheckArgs {
    /// The condition to test
    #[arg(value_enum, default_value = "ready")]
    test: Test,

    #[command(flatten)]
    node: NodeArgs,

    /// Repeat the test until it passes, for at most this time
    #[arg(long, value_name = "TIME", value_parser = replicamq_config::parse_duration)]
    wait: Option<Interval>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Test {
    /// The node's thread is not stuck
    Live,
    /// The node is in sync or a standby, and there is a master
    Ready,
    /// The node serves clients
    Master,
    /// The other nodes keep a quorum if this one stops; with a shared directory or a database, a master has a standby
    CanStop,
}

impl Test {
    /// The line to print, as an error if the test fails.
    fn judge(self, health: &HealthResponse) -> Result<&'static str, String> {
        let reason = &health.not_ready_reason;
        match self {
            Self::Live if health.is_live => Ok("is live"),
            Self::Live => Err(format!("is not live: {reason}")),
            Self::Ready if health.is_ready => Ok("is ready"),
            Self::Ready => Err(format!("is not ready: {reason}")),
            Self::Master if health.is_master => Ok("is master"),
            Self::Master if health.is_leader => {
                Err("does not serve clients: see `replicamq site status`".to_owned())
            }
            Self::Master if health.is_ready => {
                Err("is not master: it is a replica or a standby".to_owned())
            }
            Self::Master => Err(format!("is not master: {reason}")),
            Self::CanStop if health.can_stop => Ok("can be stopped"),
            Self::CanStop => Err(format!(
                "cannot be stopped safely: {}",
                health.cannot_stop_reason
            )),
        }
    }

    async fn run(self, access: &Access) -> anyhow::Result<String> {
        let local = self != Self::CanStop;
        let health = call_within(
            access,
            HealthRequest { local },
            QUERY_TIMEOUT,
            Client::health,
        )
        .await?;
        // A node tells its name only after a login.
        let node = match health.node.as_str() {
            "" => access.address.authority(),
            name => terminal::escape(name).into_owned(),
        };
        match self.judge(&health) {
            Ok(verdict) => Ok(format!("{node} {verdict}")),
            Err(verdict) => bail!("{node} {}", terminal::escape(&verdict)),
        }
    }
}

pub async fn check(args: CheckArgs) -> anyhow::Result<()> {
    let mut access = match args.test {
        Test::Ready => args.node.access()?,
        Test::Live | Test::Master | Test::CanStop => args.node.single_access()?,
    };
    let patience = args.wait.map_or(Duration::ZERO, |Interval(wait)| wait);
    let began = Instant::now();
    let mut may_lack_users = args.wait.is_some();
    let verdict = poll(patience, RETRY_PAUSE, async || {
        let mut verdict = args.test.run(&access).await;
        let is_login =
            |it: &anyhow::Error| matches!(it.downcast_ref(), Some(AskError::Login { .. }));
        if verdict.as_ref().is_err_and(is_login) && std::mem::take(&mut may_lack_users) {
            await_users(
                &args.node,
                &mut access,
                patience.saturating_sub(began.elapsed()),
            )
            .await?;
            verdict = args.test.run(&access).await;
        }
        match verdict {
            Ok(verdict) => Ok(Break(verdict)),
            Err(error) if is_permanent(&error) => Err(error),
            Err(error) => {
                args.node.choose_again(&mut access).await;
                Ok(Continue(error))
            }
        }
    });
    terminal::print(&[verdict.await?])
}

/// A new node knows no user until it is ready. The wait uses no login, because repeated failures would lock the user out.
async fn await_users(node: &NodeArgs, access: &mut Access, limit: Duration) -> anyhow::Result<()> {
    poll(limit, RETRY_PAUSE, async || {
        node.choose_again(access).await;
        let anonymous = access.anonymous();
        Ok(match Test::Ready.run(&anonymous).await {
            Err(error) if !is_permanent(&error) => Continue(
                error.context("the login was refused, and the node may not know its users yet"),
            ),
            _ => Break(()),
        })
    })
    .await
}

fn is_permanent(error: &anyhow::Error) -> bool {
    let error = error.downcast_ref::<AskError>();
    error.is_some_and(|error| !error.is_transient())
}
