//! The commands for the loss of a site: `promote`, `resume`, `rejoin` and `detach`.

use anyhow::{bail, ensure};
use clap::Args;
use replicamq_proto::admin::v1::{ChangeSiteRequest, ChangeSiteResponse, SiteAction, SiteStatus};
use replicamq_proto::reported::{ReportedSiteRole, SiteState};

use super::report::state_time;
use super::{change, known_status};
use crate::confirm::Confirm;
use crate::inspect::Common;
use crate::status::call;
use crate::terminal;

/// Make this site the primary after the loss of the other site.
///
/// Without --force, the command only shows how old this site's state is, and exits with 1.
///
/// Messages that had not reached this site are missing, and those whose acknowledgements had not are delivered again.
/// The command cannot stop a primary that it cannot reach: make sure that the other site is down or has no clients.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq site promote --node west-1:8161
  replicamq site promote --node west-1:8161 --force")]
pub struct PromoteArgs {
    /// Promote this site, and accept the loss of the changes that it lacks
    #[arg(long)]
    force: bool,

    #[command(flatten)]
    confirm: Confirm,

    #[command(flatten)]
    common: Common,
}

impl PromoteArgs {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let access = self.common.node.access()?;
        let site = known_status(&access).await?;
        let name = &site.name;
        let unchanged = format!("{name} is already the primary site.");
        if site.role() == ReportedSiteRole::Primary {
            ensure!(
                site.state() != SiteState::WaitingForPeer,
                "{name} is already the primary site, but waits for the other site and does not serve clients: \
                 if the other site was not promoted, run `replicamq site resume`"
            );
            return self.common.print(&site, |_| vec![unchanged]);
        }
        ensure!(
            site.is_promotable,
            "{name} cannot be promoted, because it has no complete copy of the primary's state: see `replicamq site status`"
        );
        if !self.force {
            self.common.print(&site, consequences)?;
            bail!("nothing was changed: add --force to promote {name}");
        }
        for line in consequences(&site) {
            terminal::remark(&line);
        }
        self.confirm
            .action(&format!("Promote the site {name}"), &access)?;
        let done = change(&access, SiteAction::ForcePromotion, site.generation).await?;
        let changed = format!("{name} is the primary site. {}", next_step(&site));
        report(&self.common, done, changed, unchanged)
    }
}

/// The steps that the other site needs after a forced promotion, from the status before it.
fn next_step(site: &SiteStatus) -> String {
    let rejoin = "run `replicamq site export --output FILE` and `replicamq site rejoin`";
    match (site.role(), site.peer_role()) {
        (ReportedSiteRole::Demoted, _) if !site.is_connected => {
            "The other site follows by itself when it is back, unless it was promoted too: check `replicamq site status` then.".to_owned()
        }
        _ if !site.is_connected => format!("When the other site is back, {rejoin} there."),
        (_, ReportedSiteRole::Standby) => {
            "`replicamq site status` shows whether the other site follows.".to_owned()
        }
        _ => format!("If the other site stays superseded, {rejoin} there."),
    }
}

/// The warning to an operator before a forced promotion.
fn consequences(site: &SiteStatus) -> Vec<String> {
    let (name, peer) = (&site.name, &site.peer);
    let state = match (site.role(), state_time(site)) {
        (ReportedSiteRole::Standby, Some(time)) => {
            format!("{name} has the state of {peer} as of {time}.")
        }
        (ReportedSiteRole::Standby, None) => format!("{name} has a state of unknown age."),
        (ReportedSiteRole::Superseded, _) if !site.promotions.is_empty() => format!(
            "Warning: {peer} superseded {name} and has newer data. {name} has only what its store held when it stopped serving clients, which may be nothing."
        ),
        _ => format!("{name} has its own state from when it stopped serving clients."),
    };
    let loss = if site.role() == ReportedSiteRole::Demoted {
        "Nothing is lost, unless the other site was promoted and has served clients since then."
    } else {
        "Messages that were sent since then will be missing, and those acknowledged since then will be delivered again."
    };
    let fencing = if !site.is_connected {
        "The other site is not reachable, and may still serve clients: make sure that it does not."
    } else if site.role() == ReportedSiteRole::Standby && site.problem.is_empty() {
        "The other site is reachable: `replicamq site switchover` loses nothing."
    } else if site.role() == ReportedSiteRole::Superseded && site.peer_is_serving {
        "The other site is reachable and serves clients: to keep its data, use `replicamq site rejoin` here instead."
    } else {
        "The other site is reachable: check afterwards that it has stopped serving clients."
    };
    vec![state, loss.to_owned(), fencing.to_owned()]
}

/// Let a restarted primary serve clients without having heard from its standby site.
///
/// A primary waits for this if it cannot reach its standby site after a restart, or if it has lost data.
/// Make sure that the other site was not promoted, or both sites will serve clients.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq site resume --config /etc/replicamq/node.toml")]
pub struct ResumeArgs {
    #[command(flatten)]
    common: Common,
}

impl ResumeArgs {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let access = self.common.node.access()?;
        let site = known_status(&access).await?;
        let done = change(&access, SiteAction::Resume, site.generation).await?;
        let changed = format!("{} has opened its client ports.", site.name);
        let unchanged = format!("{} is not waiting for the other site.", site.name);
        report(&self.common, done, changed, unchanged)
    }
}

/// Give up the primary role, and keep the data
///
/// This takes back a forced promotion, and works without the link. The site becomes superseded, and can then export and rejoin.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq site yield --node west-1:8161")]
pub struct YieldArgs {
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    common: Common,
}

impl YieldArgs {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let access = self.common.node.access()?;
        let SiteStatus {
            name, generation, ..
        } = known_status(&access).await?;
        self.confirm
            .action(&format!("Stop serving clients at the site {name}"), &access)?;
        let request = ChangeSiteRequest {
            expected_generation: Some(generation),
            ..ChangeSiteRequest::default()
        };
        let done = call(&access, request, super::Client::yield_site).await?;
        let changed = format!(
            "{name} is superseded, and keeps its data. Unless the other site is the primary, run `replicamq site promote` there."
        );
        report(
            &self.common,
            done,
            changed,
            format!("{name} is not the primary site."),
        )
    }
}

/// Make this site the standby site, and replace its data with the primary's.
///
/// Use it on a former primary after a forced promotion, or on a standby site that refuses to follow a primary with older
/// data. It is refused until `replicamq site export` has saved the messages that only this site has.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq site rejoin --node east-1:8161
  replicamq site rejoin --node east-1:8161 --discard")]
pub struct RejoinArgs {
    /// Rejoin without an export, and lose the messages that only this site has
    #[arg(long)]
    discard: bool,

    #[command(flatten)]
    confirm: Confirm,

    #[command(flatten)]
    common: Common,
}

impl RejoinArgs {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let access = self.common.node.access()?;
        let site = known_status(&access).await?;
        let name = &site.name;
        if self.discard || site.is_exported {
            self.confirm
                .deletion(&format!("the data of the site {name}"), &access)?;
        }
        let action = if self.discard {
            SiteAction::DiscardAndRejoin
        } else {
            SiteAction::Rejoin
        };
        let done = change(&access, action, site.generation).await?;
        let changed = format!(
            "{name} is the standby site. `replicamq site status` shows the progress of its snapshot."
        );
        let unchanged = format!("{name} is already the standby site.");
        report(&self.common, done, changed, unchanged)
    }
}

/// Make the primary forget a standby site that is gone for good.
///
/// The primary stops advertising that site's addresses to clients, reporting it as missing, and limiting its store format
/// to what that site can read. Stop the standby site first.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  replicamq site detach --config /etc/replicamq/node.toml")]
pub struct DetachArgs {
    #[command(flatten)]
    confirm: Confirm,

    #[command(flatten)]
    common: Common,
}

impl DetachArgs {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let access = self.common.node.access()?;
        let site = known_status(&access).await?;
        self.confirm.action("Detach the standby site", &access)?;
        let done = change(&access, SiteAction::Detach, site.generation).await?;
        let changed = format!("The standby site {} is detached.", site.peer);
        let unchanged = "No standby site is attached.".to_owned();
        report(&self.common, done, changed, unchanged)
    }
}

fn report(
    common: &Common,
    done: ChangeSiteResponse,
    changed: String,
    unchanged: String,
) -> anyhow::Result<()> {
    let site = done.site.unwrap_or_default();
    let line = if done.changed { changed } else { unchanged };
    common.print(&site, |_| vec![line])
}
