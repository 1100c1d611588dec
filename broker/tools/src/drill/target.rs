//! What runs the nodes, and so can break and mend them.

mod command;
mod compose;
mod local;
mod systemd;

use std::process::{ExitStatus, Stdio};

use anyhow::{Context, bail, ensure};
use replicamq_config::Secret;
use tokio::process::Command;

use super::{DrillNode, Fault, KillMasterArgs, TargetKind};

use command::Commands;
pub(super) use command::Template;
use compose::Compose;
use local::Local;
use systemd::Systemd;

/// What runs the nodes.
pub(super) enum Target {
    Local(Local),
    Compose(Compose),
    Systemd(Systemd),
    Command(Commands),
}

impl Target {
    /// The user name and password that the installation has generated for clients.
    pub(super) fn client_login(&self) -> anyhow::Result<Option<(Secret, Secret)>> {
        match self {
            Self::Compose(compose) => compose.client_login(),
            Self::Local(_) | Self::Systemd(_) | Self::Command(_) => Ok(None),
        }
    }

    pub(super) async fn new(args: &KillMasterArgs) -> anyhow::Result<Self> {
        ensure!(
            args.admin.context.is_none() || args.target == TargetKind::Command,
            "--context needs --target command, because the other targets stop brokers on this machine"
        );
        Ok(match args.target {
            TargetKind::Local => Self::Local(Local::new(&args.local_dir)?),
            TargetKind::Compose => {
                Self::Compose(Compose::new(&args.compose_file, &args.services).await?)
            }
            TargetKind::Systemd => Self::Systemd(Systemd::new(&args.systemd_dir)?),
            TargetKind::Command => Self::Command(Commands::new(args).await?),
        })
    }

    /// Names the cluster in the question to the operator.
    pub(super) fn description(&self) -> String {
        match self {
            Self::Local(_) => "the local cluster".to_owned(),
            Self::Compose(_) => "the Compose cluster".to_owned(),
            Self::Systemd(_) => "this machine's cluster".to_owned(),
            Self::Command(commands) => commands.description(),
        }
    }

    /// The nodes, and how each is reached.
    pub(super) async fn nodes(&mut self, args: &KillMasterArgs) -> anyhow::Result<Vec<DrillNode>> {
        let mut nodes = match self {
            Self::Local(local) => local.nodes(),
            Self::Compose(compose) => compose.nodes().await?,
            Self::Systemd(systemd) => systemd.nodes(),
            Self::Command(commands) => commands.nodes(),
        };
        for node in &mut nodes {
            args.admin.apply(&mut node.admin)?;
        }
        if nodes.len() < 2 {
            bail!(
                "found {} node: a failover drill needs at least two; use --target command for nodes on several machines",
                nodes.len()
            );
        }
        Ok(nodes)
    }

    /// Starts every node that does not run.
    pub(super) async fn start_missing(&mut self, args: &KillMasterArgs) -> anyhow::Result<()> {
        match self {
            Self::Local(local) => local.start_missing(),
            Self::Compose(compose) => compose.start_all().await,
            Self::Systemd(systemd) => systemd.start_members(&args.admin).await,
            Self::Command(commands) => commands.start_all().await,
        }
    }

    /// Breaks a node. `true`: at once; `false`: somewhat later, when the command took effect.
    pub(super) async fn fault(&mut self, node: &str, fault: Fault) -> anyhow::Result<bool> {
        match self {
            Self::Local(local) => local.fault(node, fault).await.map(|()| true),
            Self::Compose(compose) => compose.fault(node, fault).await.map(|()| false),
            Self::Systemd(systemd) => systemd.fault(node, fault).await.map(|()| false),
            Self::Command(commands) => commands.fault(node, fault).await.map(|()| false),
        }
    }

    /// Mends it again, without waiting until it is ready.
    pub(super) async fn heal(&mut self, node: &str, fault: Fault) -> anyhow::Result<()> {
        match self {
            Self::Local(local) => local.heal(node, fault),
            Self::Compose(compose) => compose.heal(node, fault).await,
            Self::Systemd(systemd) => systemd.heal(node, fault).await,
            Self::Command(commands) => commands.heal(node, fault).await,
        }
    }
}

/// Runs a command and gives what it printed; fails with what it complained of.
async fn output(command: Command) -> anyhow::Result<String> {
    output_if(command, ExitStatus::success).await
}

async fn output_if(
    mut command: Command,
    is_success: fn(&ExitStatus) -> bool,
) -> anyhow::Result<String> {
    let shown = format!("{:?}", command.as_std());
    // In its own process group, Ctrl-C cannot cut the command off halfway.
    command
        .stdin(Stdio::null())
        .process_group(0)
        .kill_on_drop(true);
    let done = command
        .output()
        .await
        .with_context(|| format!("run {shown}"))?;
    if !is_success(&done.status) {
        let complaint = String::from_utf8_lossy(&done.stderr);
        bail!("{shown} failed with {}: {}", done.status, complaint.trim());
    }
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}
