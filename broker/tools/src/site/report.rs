//! `replicamq site status`, and the site's line in `replicamq status`.

use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use anyhow::anyhow;
use clap::Args;
use replicamq_config::Interval;
use replicamq_proto::admin::v1::{SitePromotion, SiteStatus};
use replicamq_proto::reported::{ReportedSiteRole, SiteState};
use replicamq_transport::clock;

use super::{POLL_INTERVAL, query, site_status};
use crate::inspect::{Common, duration, fields, time};
use crate::status::{Access, AskError, Problem, poll};
use crate::terminal::{bytes, table};

/// A standby site with less lag counts as caught up.
const CAUGHT_UP_MS: u64 = 1_000;

/// The JSON has all of them.
const PROMOTIONS_SHOWN: usize = 5;

/// Show the role of this site, its link to the other site, and the lag.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq site status
  replicamq site status --json | jq .lag_ms
  replicamq site status --wait 10m && replicamq site switchover --to west

At the primary, --wait ends when the standby site has everything that was confirmed before the command.
At the standby site, it ends when the lag is below one second.")]
pub struct StatusArgs {
    /// Wait for the standby site to catch up, and exit with 1 if that takes longer
    #[arg(long, value_name = "TIME", value_parser = replicamq_config::parse_duration)]
    wait: Option<Interval>,

    #[command(flatten)]
    common: Common,
}

impl StatusArgs {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let access = self.common.node.access()?;
        if let Some(Interval(limit)) = self.wait {
            wait_until_caught_up(&access, limit).await?;
        }
        let (site, status) = query(&access).await?;
        let problems = status.problems.into_iter().map(Problem::from);
        // The cluster's problems explain why the site's state is not known.
        let problems = problems.filter(|one| one.code.starts_with("site_") || !site.is_known());
        let problems = Problem::lines(&problems.collect::<Vec<_>>());
        self.common.print(&site, |site| {
            [details(site), promotions(&site.promotions), problems].concat()
        })
    }
}

async fn wait_until_caught_up(access: &Access, limit: Duration) -> anyhow::Result<()> {
    let mut target = None;
    poll(limit, POLL_INTERVAL, async || {
        let obstacle = match site_status(access).await {
            Ok(site) if is_caught_up(&site, &mut target) => return Ok(Break(())),
            Ok(site) => anyhow!(summary(&site)),
            Err(error) if error.downcast_ref().is_some_and(AskError::is_transient) => error,
            Err(error) => return Err(error),
        };
        Ok(Continue(
            obstacle.context("the standby site has not caught up"),
        ))
    })
    .await
}

/// `target` keeps the first position that the primary reported.
fn is_caught_up(site: &SiteStatus, target: &mut Option<u64>) -> bool {
    if site.state() != SiteState::Streaming {
        return false;
    }
    if site.role() != ReportedSiteRole::Primary {
        return site.lag_ms.is_some_and(|lag| lag < CAUGHT_UP_MS);
    }
    *target = target.or(site.position);
    target.is_some() && site.peer_position >= *target
}

pub(crate) fn summary(site: &SiteStatus) -> String {
    let parts = [
        ("site", &site.name),
        ("site role", &site.role),
        ("peer", &site.peer),
        ("replication", &state(site)),
        ("lag", &lag(site)),
    ];
    let parts = parts.iter().filter(|(_, value)| !value.is_empty());
    let parts = parts.map(|(name, value)| format!("{name} {value}"));
    parts.collect::<Vec<_>>().join("  ")
}

fn state(site: &SiteStatus) -> String {
    let state = site.state.replace('_', " ");
    match site.snapshot_bytes {
        Some(copied) => format!("{state} ({} copied)", bytes(copied)),
        None => state,
    }
}

fn lag(site: &SiteStatus) -> String {
    let seconds = |ms| format!("{:.2} s", Duration::from_millis(ms).as_secs_f64());
    let parts = [site.lag_ms.map(seconds), site.lag_bytes.map(bytes)];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// When the primary had the state of this standby site, and how long ago that was.
pub(super) fn state_time(site: &SiteStatus) -> Option<String> {
    let then_ms = site.state_time_ms?;
    let age = duration(
        site.lag_ms
            .unwrap_or_else(|| clock::unix_ms().saturating_sub(then_ms)),
    );
    Some(format!("{} ({age} ago)", time(then_ms)))
}

fn details(site: &SiteStatus) -> Vec<String> {
    let yes_or_no = |flag| if flag { "yes" } else { "no" }.to_owned();
    let mut rows = vec![
        ("Site", site.name.clone()),
        ("Role", site.role.clone()),
        ("Replication", state(site)),
    ];
    if !site.is_known() {
        return fields(&rows);
    }
    let peer = match (site.peer.as_str(), site.peer_role.as_str()) {
        ("", _) => "none".to_owned(),
        (name, "") => format!("{name} (not connected)"),
        (name, role) => format!("{name} ({role})"),
    };
    rows.extend([
        ("Other site", peer),
        ("Lag", lag(site)),
        ("Serves clients", yes_or_no(site.is_serving)),
    ]);
    match site.role() {
        ReportedSiteRole::Standby => rows.extend([
            ("Promotable", yes_or_no(site.is_promotable)),
            ("State as of", state_time(site).unwrap_or_default()),
        ]),
        ReportedSiteRole::Superseded => rows.push(("Exported", yes_or_no(site.is_exported))),
        _ => {}
    }
    rows.push(("Generation", site.generation.to_string()));
    fields(&rows)
}

fn promotions(all: &[SitePromotion]) -> Vec<String> {
    if all.is_empty() {
        return Vec::new();
    }
    let row = |one: &SitePromotion| {
        let forced = if one.is_forced { "yes" } else { "no" };
        vec![
            one.site.clone(),
            time(one.time_ms),
            one.generation.to_string(),
            forced.to_owned(),
        ]
    };
    let rows: Vec<_> = all.iter().take(PROMOTIONS_SHOWN).map(row).collect();
    let mut lines = table(&["PRIMARY", "SINCE", "GENERATION", "FORCED"], &rows);
    lines.insert(0, String::new());
    lines
}
