//! `replicamq drill switchover`: swaps the roles of two sites under load, and checks every message.

mod options;
mod report;

use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use replicamq_proto::admin::v1::SiteStatus;
use replicamq_proto::reported::{ReportedSiteRole, SiteState};
use replicamq_transport::clock;
use tokio::time::{Instant, timeout};

use super::cleanup::{CLEANUP_TIMEOUT, remove_queues};
use super::load::{Gate, Load};
use crate::site::{site_status, switchover};
use crate::status::{Access, poll};
use crate::terminal;
pub(super) use options::SwitchoverArgs;
use report::{Row, Summary};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A standby site with no more lag counts as caught up, since other clients may keep sending.
const LAG_MS_MAX: u64 = 1000;

struct Drill<'a> {
    args: &'a SwitchoverArgs,
    access: Access,
    load: Load,
    primary: String,
    standby: String,
    rows: Vec<Row>,
}

pub(super) async fn run(args: SwitchoverArgs) -> anyhow::Result<()> {
    let access = args.node.access()?;
    // A wrong address or login fails at once.
    site_status(&access).await?;
    args.confirm.action(
        "Disconnect all clients and swap the roles of the sites",
        &access,
    )?;
    terminal::remark("waiting until the standby site has caught up");
    let site = caught_up(&access, args.catch_up_timeout.0).await?;
    let plan = args.load_plan(&access, &site).await?;
    let load = Load::start(plan).await.context("start the load")?;
    let (primary, standby) = match site.role() {
        ReportedSiteRole::Primary => (site.name, site.peer),
        _ => (site.peer, site.name),
    };
    let mut drill = Drill {
        args: &args,
        access,
        load,
        primary,
        standby,
        rows: Vec::new(),
    };
    let outcome = tokio::select! {
        outcome = drill.rounds() => outcome,
        _ = tokio::signal::ctrl_c() => Err(anyhow!("interrupted")),
    };
    let counts = drill.load.counts();
    Summary::new(&drill.rows, counts).print(args.json)?;
    match outcome {
        Ok(()) => terminal::remark(&format!("{} is the primary site", drill.primary)),
        Err(_) => terminal::remark(
            "the drill did not finish: check the roles with `replicamq site status`",
        ),
    }
    let queues = drill.load.queues().to_vec();
    let ended = timeout(CLEANUP_TIMEOUT, drill.load.end()).await;
    remove_queues(queues, async || {
        let site = site_status(&drill.access).await?;
        ensure!(
            site.role() == ReportedSiteRole::Primary,
            "only the primary site can delete the drill's queues, and --node is at the site {}",
            site.name
        );
        Ok(Some(drill.access.clone()))
    })
    .await;
    outcome?;
    ended.unwrap_or(Ok(()))?;
    counts.require_clean()
}

impl Drill<'_> {
    async fn rounds(&mut self) -> anyhow::Result<()> {
        if !self.args.json {
            terminal::print(&[report::heading()])?;
        }
        for round in 1..=self.args.rounds.get() {
            let row = self
                .round(round)
                .await
                .with_context(|| format!("round {round}"))?;
            row.print(self.args.json)?;
            self.rows.push(row);
            self.load.counts().require_clean()?;
        }
        Ok(())
    }

    async fn round(&mut self, round: u32) -> anyhow::Result<Row> {
        let before = self.load.counts();
        self.load.set(Gate::Send);
        self.work(self.args.load.0).await?;
        self.wait("the first delivery", |load| {
            load.counts().delivered > before.delivered
        })
        .await?;
        self.load.arm();
        let began_ns = clock::monotonic_ns();
        let since = |ns: u64| ns.saturating_sub(began_ns) / 1_000_000;
        let site = switchover(&self.access, Some(&self.standby), self.args.timeout.0).await?;
        let switched_ms = since(clock::monotonic_ns());
        std::mem::swap(&mut self.primary, &mut self.standby);
        self.wait(
            "the new primary site to serve every client",
            Load::has_moved,
        )
        .await?;
        let timeline = self.load.timeline();
        self.work(self.args.load.0).await?;
        self.load.set(Gate::Pause);
        let drained = self
            .wait("all acknowledged messages to arrive", Load::is_drained)
            .await;
        // Missing messages are reported as lost, not as a timeout.
        if self.load.counts().missing == 0 {
            drained?;
            caught_up(&self.access, self.args.catch_up_timeout.0).await?;
        }
        let acknowledged = timeline.acknowledged_ns.values().copied();
        Ok(Row {
            round,
            old_primary: self.standby.clone(),
            new_primary: self.primary.clone(),
            generation: site.generation,
            switched_ms,
            all_acknowledged_ms: since(acknowledged.max().unwrap_or(0)),
            delivered_ms: since(timeline.delivered_ns.unwrap_or(0)),
            messages: self.load.counts().since(before).into(),
        })
    }

    /// Lets the load run, and fails as soon as one of its clients does.
    async fn work(&mut self, time: Duration) -> anyhow::Result<()> {
        timeout(time, self.load.failure()).await.map_or(Ok(()), Err)
    }

    async fn wait(&mut self, what: &str, is_reached: impl Fn(&Load) -> bool) -> anyhow::Result<()> {
        let (began, limit) = (Instant::now(), self.args.timeout);
        while !is_reached(&self.load) {
            ensure!(
                began.elapsed() < limit.0,
                "timed out after {limit} waiting for {what}"
            );
            self.work(POLL_INTERVAL).await?;
        }
        Ok(())
    }
}

async fn caught_up(access: &Access, limit: Duration) -> anyhow::Result<SiteStatus> {
    poll(limit, POLL_INTERVAL, async || {
        let reason = match site_status(access).await {
            Ok(site) => match site.state() {
                SiteState::Streaming if site.lag_ms.is_some_and(|lag| lag <= LAG_MS_MAX) => {
                    return Ok(Break(site));
                }
                SiteState::Blocked => bail!("replication is blocked: {}", site.problem),
                _ => format!("the state is {}", site.state),
            },
            Err(error) => format!("{error:#}"),
        };
        Ok(Continue(anyhow!(
            "the standby site has not caught up after {} ({reason}): see `replicamq site status`",
            humantime::format_duration(limit)
        )))
    })
    .await
}
