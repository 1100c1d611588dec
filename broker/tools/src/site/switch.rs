//! `replicamq site switchover`.

use std::time::Duration;

use anyhow::bail;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use replicamq_config::Interval;
use replicamq_proto::admin::v1::{ChangeSiteRequest, SiteAction, SiteStatus};
use replicamq_proto::reported::{ReportedSiteRole, SiteState};
use tokio::time::{Instant, sleep, timeout};

use super::{POLL_INTERVAL, change, failure, known_status, send, site_status, wait_until_open};
use crate::inspect::Common;
use crate::status::call_within;
use crate::status::{Access, AskError};
use crate::terminal;

/// An interrupted switchover has failed if nothing is in progress for this long. It outlasts the time for which a site
/// keeps a request that cannot begin.
const SETTLE_TIME: Duration = Duration::from_secs(4);

/// Swap the roles of the two sites without losing messages.
///
/// The primary stops serving clients, and the standby site takes over once it has every change. Clients that list both
/// sites in a failover: URI follow. The command works at either site, and needs the link between them.
///
/// An interrupted switchover finishes by itself when the sites are connected again, unless you undo it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq site switchover --to west --config /etc/replicamq/node.toml
  replicamq site switchover --undo --node east-1:8161")]
pub struct SwitchoverArgs {
    /// The site that becomes the primary; with this option, the command is safe to repeat [default: the standby site]
    #[arg(long, value_name = "SITE", value_parser = NonEmptyStringValueParser::new())]
    to: Option<String>,

    /// Cancel an unfinished switchover, so that the former primary serves again
    #[arg(long, conflicts_with_all = ["to", "timeout"])]
    undo: bool,
    /// Switch over although the standby site has other users or rules, or lacks a connector
    #[arg(long, conflicts_with = "undo")]
    force: bool,

    /// How long to wait for the switchover to finish
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = replicamq_config::parse_duration)]
    timeout: Interval,

    #[command(flatten)]
    common: Common,
}

impl SwitchoverArgs {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let access = self.common.node.access()?;
        let before = known_status(&access).await?;
        if self.undo {
            let done = change(&access, SiteAction::UndoSwitchover, before.generation).await?;
            let site = done.site.unwrap_or_default();
            let verdict = if done.changed {
                "The switchover is cancelled"
            } else {
                "There is no switchover to undo"
            };
            let line = format!("{verdict}: {} has the role {}.", site.name, site.role);
            return self.common.print(&site, |_| vec![line]);
        }
        let to = self.to.as_deref().unwrap_or(successor(&before));
        let began = Instant::now();
        let site = switch_to(&access, to, &before, self.timeout.0, self.force).await?;
        if site.generation != before.generation && !site.unfinished.is_empty() {
            terminal::remark(&format!("warning: {} remained", site.unfinished));
        }
        let line = if site.generation == before.generation {
            format!("{to} is already the primary site.")
        } else {
            let (generation, ms) = (site.generation, began.elapsed().as_millis());
            format!("{to} is the primary site in generation {generation}, after {ms} ms.")
        };
        self.common.print(&site, |_| vec![line])
    }
}

/// Makes `to`, or else the standby site, the primary. Returns the new status of the site of `access`.
pub async fn switchover(
    access: &Access,
    to: Option<&str>,
    limit: Duration,
) -> anyhow::Result<SiteStatus> {
    let before = known_status(access).await?;
    switch_to(
        access,
        to.unwrap_or(successor(&before)),
        &before,
        limit,
        false,
    )
    .await
}

/// The site that a switchover promotes, or has just promoted if the other site does not know yet.
fn successor(site: &SiteStatus) -> &str {
    if site.role() == ReportedSiteRole::Standby || site.peer_role() == ReportedSiteRole::Demoted {
        &site.name
    } else {
        &site.peer
    }
}

async fn switch_to(
    access: &Access,
    to: &str,
    before: &SiteStatus,
    limit: Duration,
    force: bool,
) -> anyhow::Result<SiteStatus> {
    match timeout(limit, request(access, to, before.generation, force)).await {
        Ok(outcome) => outcome,
        Err(_) => bail!(
            "the switchover has not finished within {}, and may still do so: wait for it with `replicamq site switchover --to {to}`, or cancel it with `replicamq site switchover --undo`",
            humantime::format_duration(limit)
        ),
    }
}

async fn request(
    access: &Access,
    to: &str,
    generation: u64,
    force: bool,
) -> anyhow::Result<SiteStatus> {
    let request = ChangeSiteRequest {
        action: SiteAction::Switchover.into(),
        to: to.to_owned(),
        expected_generation: to.is_empty().then_some(generation),
    };
    let answer = if force {
        call_within(
            access,
            request,
            super::CHANGE_TIMEOUT,
            super::Client::force_switchover,
        )
        .await
    } else {
        send(access, request).await
    };
    let site = match answer {
        Ok(done) => done.site.unwrap_or_default(),
        Err(error @ AskError::Failed { .. }) => {
            terminal::remark(&format!("waiting for the outcome: {}", failure(error)));
            outcome(access, to).await?
        }
        Err(error) => return Err(error.into()),
    };
    let mut site = wait_until_open(access, site).await?;
    // The new primary's master may fail while it opens its ports.
    while site.role() == ReportedSiteRole::Standby && !site.is_connected {
        sleep(POLL_INTERVAL).await;
        site = wait_until_open(access, known_status(access).await?).await?;
    }
    Ok(site)
}

/// Follows an interrupted switchover. Sending the request again could override another operator's undo.
async fn outcome(access: &Access, to: &str) -> anyhow::Result<SiteStatus> {
    let mut last_undecided = Instant::now();
    loop {
        sleep(POLL_INTERVAL).await;
        let site = match site_status(access).await {
            Err(error) if error.downcast_ref().is_some_and(AskError::is_transient) => {
                SiteStatus::default()
            }
            site => site?,
        };
        match primary(&site) {
            Some(primary) if primary == to => return Ok(site),
            None if site.problem.is_empty() => last_undecided = Instant::now(),
            _ if last_undecided.elapsed() < SETTLE_TIME => {}
            Some(primary) => {
                bail!("the switchover was undone or did not begin: {primary} is the primary site")
            }
            None => bail!("the switchover cannot finish: {}", site.problem),
        }
    }
}

/// The name of the primary site, unless it is unknown or changing.
fn primary(site: &SiteStatus) -> Option<&str> {
    match (site.role(), site.peer_role()) {
        _ if !site.is_known() || site.state() == SiteState::SwitchingOver => None,
        (ReportedSiteRole::Primary, _) => Some(&site.name),
        (ReportedSiteRole::Standby, ReportedSiteRole::Primary) => Some(&site.peer),
        _ => None,
    }
}
