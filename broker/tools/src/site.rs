//! `replicamq site`: the status and the roles of a primary and its standby site.

mod recovery;
mod report;
mod switch;

use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use clap::Subcommand;
use replicamq_proto::admin::v1::{
    ChangeSiteRequest, ChangeSiteResponse, SiteAction, SiteStatus, StatusRequest, StatusResponse,
};
use replicamq_proto::reported::{ReportedSiteRole, SiteState};

pub(crate) use self::report::summary;
pub use self::switch::switchover;
use crate::inspect::Client;
use crate::status::{Access, AskError, call, call_within, poll};

/// Longer than a replica waits for its master.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Subcommand)]
pub enum SiteCommand {
    Status(report::StatusArgs),
    Switchover(switch::SwitchoverArgs),
    Promote(recovery::PromoteArgs),
    Yield(recovery::YieldArgs),
    Resume(recovery::ResumeArgs),
    Rejoin(recovery::RejoinArgs),
    Detach(recovery::DetachArgs),
}

impl SiteCommand {
    pub async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Status(args) => args.run().await,
            Self::Switchover(args) => args.run().await,
            Self::Promote(args) => args.run().await,
            Self::Yield(args) => args.run().await,
            Self::Resume(args) => args.run().await,
            Self::Rejoin(args) => args.run().await,
            Self::Detach(args) => args.run().await,
        }
    }
}

/// The status of the node's site. Its state is `unknown` while the site has no master.
pub async fn site_status(access: &Access) -> anyhow::Result<SiteStatus> {
    Ok(query(access).await?.0)
}

/// Records that the messages that only this site has are exported, unless its generation has changed meanwhile.
pub async fn mark_exported(access: &Access, generation: u64) -> anyhow::Result<()> {
    change(access, SiteAction::RecordExport, generation).await?;
    Ok(())
}

/// Fails on a site that runs no broker, whose empty lists would look like lost data.
pub(crate) fn require_active(status: &StatusResponse) -> anyhow::Result<()> {
    let is_waiting = |site: &SiteStatus| site.state() == SiteState::WaitingForPeer;
    ensure!(
        !status.site.as_ref().is_some_and(is_waiting),
        "this primary site does not serve clients until the other site answers: if that one was not promoted, run `replicamq site resume`"
    );
    ensure!(
        !status.is_passive_site(),
        "this {} site does not serve clients: see `replicamq site status`",
        status.site_role
    );
    Ok(())
}

/// The site, and the rest of the node's status.
async fn query(access: &Access) -> anyhow::Result<(SiteStatus, StatusResponse)> {
    let request = StatusRequest {
        without_destinations: true,
        ..Default::default()
    };
    let mut status = call(access, request, Client::status).await?;
    let site = status.site.take().with_context(|| {
        format!(
            "{} has no second site: see `replicamq site init --help`",
            status.node
        )
    })?;
    Ok((site, status))
}

/// Like [`site_status`], but waits briefly for an election, and fails without a master.
async fn known_status(access: &Access) -> anyhow::Result<SiteStatus> {
    const ELECTION_TIME: Duration = Duration::from_secs(5);
    poll(ELECTION_TIME, POLL_INTERVAL, async || {
        let (site, status) = query(access).await?;
        if site.is_known() {
            // Only the store remembers the site: its keys are missing from the configuration.
            ensure!(!site.name.is_empty(), "{}", site.problem);
            return Ok(Break(site));
        }
        let mut reasons = [&*status.no_master, &*status.incomplete].into_iter();
        let reason = reasons.find(|one| !one.is_empty());
        Ok(Continue(anyhow!(
            "the site {} has no working master: {}",
            site.name,
            reason.unwrap_or("it is starting")
        )))
    })
    .await
}

/// Performs `action`, provided that the site still has the generation that the operator saw.
async fn change(
    access: &Access,
    action: SiteAction,
    generation: u64,
) -> anyhow::Result<ChangeSiteResponse> {
    let request = ChangeSiteRequest {
        action: action.into(),
        to: String::new(),
        expected_generation: Some(generation),
    };
    let mut done = send(access, request).await.map_err(failure)?;
    if let Some(site) = done.site.take() {
        done.site = Some(wait_until_open(access, site).await?);
    }
    Ok(done)
}

/// Waits for the primary site's client ports. Loading a large store can take longer than one request may.
async fn wait_until_open(access: &Access, mut site: SiteStatus) -> anyhow::Result<SiteStatus> {
    let is_opening = |site: &SiteStatus| match (site.role(), site.peer_role()) {
        (ReportedSiteRole::Primary, _) => {
            !site.is_serving && site.state() != SiteState::WaitingForPeer
        }
        (ReportedSiteRole::Standby, ReportedSiteRole::Primary) => {
            !site.peer_is_serving && site.problem.is_empty()
        }
        _ => false,
    };
    if is_opening(&site) {
        crate::terminal::remark("waiting for the primary site to open its client ports");
    }
    while is_opening(&site) {
        tokio::time::sleep(POLL_INTERVAL).await;
        site = known_status(access).await?;
    }
    Ok(site)
}

async fn send(access: &Access, request: ChangeSiteRequest) -> Result<ChangeSiteResponse, AskError> {
    call_within(access, request, CHANGE_TIMEOUT, Client::change_site).await
}

/// A temporary refusal arrives as [`AskError::Failed`], whose text says that the node did not answer.
fn failure(error: AskError) -> anyhow::Error {
    match error {
        AskError::Failed { address, reason } => anyhow!("{address}: {reason}"),
        error => error.into(),
    }
}
