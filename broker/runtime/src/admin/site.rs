//! The status of a site, and the requests that change its role.

use std::task::Poll;
use std::time::Duration;

use replicamq_proto::admin::v1::{self as wire, SiteAction};
use replicamq_proto::reported::{ReportedSiteRole, SiteState};
use replicamq_site::{Outcome, Phase, Refusal, Request, Role as SiteRole, Status};
use tokio::time::{Instant, sleep};

use super::audit::{Audit, once};
use super::monitor::peers::CLOCK_DIFFERENCE_MS_MAX;
use super::{AdminError, AdminHandle, NodeLoop};

/// How long after its arrival a request may still wait for the client ports. Shorter than the timeout of the call.
const OPEN_TIMEOUT: Duration = Duration::from_secs(20);
const OPEN_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A switchover waits this long for a difference to go, because each site checks its files and reports with a delay.
const DIFFERENCE_GRACE: Duration = Duration::from_secs(2);

const NO_SITE: &str = "this broker has no second site: see `replicamq site init --help`";

/// The call that brought a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Call {
    Change,
    ForceSwitchover,
    Yield,
}

impl AdminHandle {
    /// Whether this node knows that its site does not serve clients.
    #[doc(hidden)]
    pub fn is_passive_site(&self) -> bool {
        let health = self.local_health();
        match ReportedSiteRole::parse(&health.site_role) {
            ReportedSiteRole::Primary | ReportedSiteRole::Unknown(_) => {
                health.is_leader && !health.is_master
            }
            _ => true,
        }
    }

    /// The `site` of the status. Fails with [`AdminError::NotFound`] without a second site.
    #[doc(hidden)]
    pub async fn site(&self) -> Result<wire::SiteStatus, AdminError> {
        let request = wire::StatusRequest {
            without_destinations: true,
            ..Default::default()
        };
        let site = self.status(request).await?.site;
        site.ok_or_else(|| AdminError::NotFound(NO_SITE.to_owned()))
    }

    /// Adds this node's own view of its site.
    pub(super) async fn add_site(&self, status: &mut wire::StatusResponse) {
        let configured = self.config().site.as_ref();
        let site = self.own_site().await;
        status.site = match configured {
            // The store may remember a site that the configuration lacks.
            None => site.filter(|site| !site.role.is_empty() && !site.is_unpaired()),
            Some(configured) => Some(site.unwrap_or_else(|| wire::SiteStatus {
                name: configured.name.clone(),
                role: self.local_health().site_role,
                state: SiteState::Unreported.to_string(),
                ..Default::default()
            })),
        };
        if let Some(site) = &status.site {
            status.site_role.clone_from(&site.role);
        }
    }

    async fn own_site(&self) -> Option<wire::SiteStatus> {
        self.on_node(|engine| Ok(describe(engine))).await.ok()?
    }

    pub(super) async fn own_change_site(
        &self,
        request: &wire::ChangeSiteRequest,
    ) -> Result<wire::ChangeSiteResponse, AdminError> {
        self.change_role(request.clone(), Call::Change).await
    }

    pub(super) async fn own_yield_site(
        &self,
        request: &wire::ChangeSiteRequest,
    ) -> Result<wire::ChangeSiteResponse, AdminError> {
        self.change_role(request.clone(), Call::Yield).await
    }

    pub(super) async fn own_force_switchover(
        &self,
        request: &wire::ChangeSiteRequest,
    ) -> Result<wire::ChangeSiteResponse, AdminError> {
        let mut request = request.clone();
        request.set_action(SiteAction::Switchover);
        self.change_role(request, Call::ForceSwitchover).await
    }

    async fn change_role(
        &self,
        request: wire::ChangeSiteRequest,
        call: Call,
    ) -> Result<wire::ChangeSiteResponse, AdminError> {
        if self.config().site.is_none() && !self.is_passive_site() {
            return Err(AdminError::Refused(NO_SITE.to_owned()));
        }
        let deadline = Instant::now() + OPEN_TIMEOUT;
        let refuse_at = Instant::now() + DIFFERENCE_GRACE;
        let begin = move |engine: &mut dyn NodeLoop| {
            engine.require_leader()?;
            let status = engine.site_status();
            let Some(status) = status.filter(|one| one.role != SiteRole::Unspecified) else {
                return Err(AdminError::Unavailable(
                    "this site is starting: try again".to_owned(),
                ));
            };
            let request = translate(&request, call, &status)?;
            let found = engine.node().site().map(differences).unwrap_or_default();
            let begins_switchover = matches!(request, Some(Request::Switchover { .. }))
                && status.phase == Phase::Streaming;
            if begins_switchover && call != Call::ForceSwitchover && !found.is_empty() {
                if Instant::now() < refuse_at {
                    return Ok(Poll::Pending);
                }
                return Err(AdminError::Refused(format!(
                    "the standby site cannot replace the primary: {}. Correct that, or use `replicamq site switchover --force`",
                    found.join("; ")
                )));
            }
            Ok(Poll::Ready(
                request.map(|request| engine.site_request(request)),
            ))
        };
        let outcome = loop {
            match self.on_node(begin.clone()).await? {
                Poll::Pending => sleep(OPEN_POLL_INTERVAL).await,
                Poll::Ready(Some(answer)) => {
                    break answer.await.map_err(|_| interrupted())?.map_err(refused)?;
                }
                Poll::Ready(None) => break Outcome::Unchanged,
            }
        };
        while Instant::now() < deadline && self.own_site().await.as_ref().is_some_and(is_opening) {
            sleep(OPEN_POLL_INTERVAL).await;
        }
        Ok(wire::ChangeSiteResponse {
            changed: outcome == Outcome::Done,
            site: Some(self.own_site().await.ok_or_else(interrupted)?),
        })
    }
}

/// Whether the primary site is still loading its broker.
fn is_opening(site: &wire::SiteStatus) -> bool {
    match (site.role(), site.peer_role()) {
        (ReportedSiteRole::Primary, _) => {
            !site.is_serving && site.state() != SiteState::WaitingForPeer
        }
        (ReportedSiteRole::Standby, ReportedSiteRole::Primary) => {
            !site.peer_is_serving && site.problem.is_empty()
        }
        _ => false,
    }
}

fn interrupted() -> AdminError {
    let reason = "the master changed during the request: `replicamq site status` shows whether it took effect";
    AdminError::Unavailable(reason.to_owned())
}

fn differences(site: &replicamq_site::Site) -> Vec<String> {
    let (mut found, ms) = (site.differences(), site.clock_difference_ms());
    if ms > CLOCK_DIFFERENCE_MS_MAX {
        found.push(format!("its clock differs by {} s", ms.div_ceil(1_000)));
    }
    found
}

fn refused(refusal: Refusal) -> AdminError {
    if refusal.is_temporary {
        AdminError::Unavailable(refusal.reason)
    } else {
        AdminError::Refused(refusal.reason)
    }
}

pub(super) fn audit(
    admin: &AdminHandle,
    action: &'static str,
    request: &wire::ChangeSiteRequest,
) -> Audit<wire::ChangeSiteResponse> {
    let object = match &admin.config().site {
        _ if !request.to.is_empty() => format!("to {}", request.to),
        Some(site) => site.name.clone(),
        None => "this site".to_owned(),
    };
    once(action, object, |done| done.changed.into())
}

pub(super) fn action_name(action: SiteAction) -> &'static str {
    match action {
        SiteAction::Switchover => "switch sites",
        SiteAction::UndoSwitchover => "undo switchover",
        SiteAction::ForcePromotion => "promote site",
        SiteAction::Resume => "resume site",
        SiteAction::RecordExport => "record site export",
        SiteAction::Rejoin => "rejoin site",
        SiteAction::DiscardAndRejoin => "discard and rejoin site",
        SiteAction::Detach => "detach site",
        SiteAction::Unspecified => "unknown operation",
    }
}

/// `None` if there is nothing to do.
fn translate(
    request: &wire::ChangeSiteRequest,
    call: Call,
    status: &Status,
) -> Result<Option<Request>, AdminError> {
    let generation = status.generation;
    if let Some(expected) = request.expected_generation.filter(|one| *one != generation) {
        return Err(AdminError::Conflict(format!(
            "the site has generation {generation}, not {expected}: check `replicamq site status`, and try again"
        )));
    }
    let invalid = |reason: &str| Err(AdminError::Invalid(reason.to_owned()));
    Ok(Some(match request.action() {
        _ if call == Call::Yield => Request::Yield,
        SiteAction::Switchover if !needs_switchover(&request.to, status)? => return Ok(None),
        SiteAction::Switchover => Request::Switchover {
            generation: Some(generation),
        },
        _ if !request.to.is_empty() => return invalid("only a switchover takes `to`"),
        SiteAction::UndoSwitchover => Request::Undo,
        SiteAction::ForcePromotion => Request::Promote,
        SiteAction::Resume => Request::Resume,
        SiteAction::RecordExport => Request::Exported {
            generation: Some(generation),
        },
        SiteAction::Rejoin => Request::Rejoin { discard: false },
        SiteAction::DiscardAndRejoin => Request::Rejoin { discard: true },
        SiteAction::Detach => Request::Detach,
        SiteAction::Unspecified => {
            return invalid("unknown action: the command-line tool may be newer than this node");
        }
    }))
}

/// Whether the roles must be swapped to make `to` the primary. Where no switchover is possible, the site gives the reason.
fn needs_switchover(to: &str, status: &Status) -> Result<bool, AdminError> {
    let (name, peer) = (&status.name, &status.peer_name);
    if to.is_empty() || to != name && peer.is_empty() {
        return Ok(true);
    }
    if to != name && to != peer {
        return Err(AdminError::Invalid(format!(
            "there is no site named {to:.100}: the sites are {name} and {peer}"
        )));
    }
    let role_of_target = match status.role {
        own if to == name => own,
        SiteRole::Standby => status.peer_role,
        _ => return Ok(true),
    };
    match role_of_target {
        SiteRole::Primary if status.phase != Phase::SwitchingOver => Ok(false),
        SiteRole::Primary => Err(AdminError::Unavailable(
            "a switchover is in progress".to_owned(),
        )),
        SiteRole::Demoted => Err(AdminError::Refused(status.problem.clone().unwrap_or_else(|| {
            format!("{to} is handing over the primary role: to keep it there, run `replicamq site switchover --undo`")
        }))),
        _ if to == name => Ok(true),
        _ => Err(AdminError::Refused(format!(
            "{name} is already the standby site, but has no connection to a primary at {peer}"
        ))),
    }
}

/// Empty for a role that is not known.
pub(super) fn role_name(role: SiteRole) -> String {
    match role {
        SiteRole::Unspecified => String::new(),
        role => replicamq_site::role_name(role).to_owned(),
    }
}

fn describe(engine: &dyn NodeLoop) -> Option<wire::SiteStatus> {
    let status = engine.site_status()?;
    let link_error = engine.site_link_error().filter(|_| !status.is_linked);
    let site = engine.node().site()?;
    let (addresses, profiles) = (site.peer_addresses(), site.profiles());
    let urls = addresses.iter().flat_map(|node| node.split(','));
    let promotions = status.history.into_iter().rev();
    let promotions = promotions.map(|one| wire::SitePromotion {
        generation: one.generation,
        site: one.site,
        time_ms: one.unix_ms,
        is_forced: one.is_forced,
    });
    Some(wire::SiteStatus {
        name: status.name,
        role: role_name(status.role),
        generation: status.generation,
        state: status.phase.name().to_owned(),
        is_serving: status.is_serving && engine.require_master().is_ok(),
        peer: status.peer_name,
        peer_role: role_name(status.peer_role),
        peer_generation: status.peer_generation,
        is_connected: status.is_linked,
        link_error: link_error.unwrap_or_default(),
        lag_ms: status.lag_ms,
        lag_bytes: status.lag_bytes,
        position: status.position,
        peer_position: status.peer_position,
        is_promotable: status.is_promotable && status.role != SiteRole::Primary,
        state_time_ms: status.state_unix_ms,
        snapshot_bytes: status.snapshot_bytes,
        is_exported: status.is_exported,
        differences: differences(site),
        is_standby_too_small: profiles.is_some_and(|(primary, standby)| {
            primary.store_bytes_max.min(primary.volume_bytes) > standby.volume_bytes
        }),
        unfinished: profiles
            .map(|(_, standby)| standby.unfinished.clone())
            .unwrap_or_default(),
        is_unconfirmed: status.is_unconfirmed,
        problem: status.problem.unwrap_or_default(),
        promotions: promotions.collect(),
        peer_is_serving: status.peer_is_serving,
        peer_client_addresses: urls.map(str::to_owned).collect(),
    })
}
