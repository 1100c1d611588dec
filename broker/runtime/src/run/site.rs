//! Connects the node to the link between the sites, to operators' site requests and to the clients' list of servers.

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Context, Poll, Waker};

use prost::Message as _;
use replicamq_cluster::{MemberInfo, SiteLink, SiteLinkEvent};
use replicamq_config::ClientPort;
use replicamq_config::{Config, SiteRole};
use replicamq_node::{Event, SiteEffect, SiteEvent};
use replicamq_quorum::{NodeId, Role as QuorumRole};
use replicamq_site::{Limits, Message, Outcome, Phase, Profile, Refusal, Request, Role, Site};
use replicamq_transport::clock;
use tokio::sync::oneshot;

use super::engine::{Engine, now};
use crate::admin::AdminError;
use crate::base::addresses::Addresses;

/// The most link events that one turn takes. A message has about a mebibyte, and heartbeats wait meanwhile.
const TURN_EVENTS_MAX: usize = 4;

pub(super) type Answer = Result<Outcome, Refusal>;

#[derive(Default)]
pub(super) struct SiteIo {
    link: Option<SiteLink>,
    requests: BTreeMap<u64, oneshot::Sender<Answer>>,
    /// The client addresses of this site's nodes, including voters that are absent.
    known_addresses: BTreeMap<NodeId, String>,
    /// The two parts of the list that clients get, with one element for each node.
    present_addresses: Vec<String>,
    peer_addresses: Vec<String>,
    is_linked: bool,
    volume_bytes: u64,
    /// The role that was last reported as the reason for closed client ports.
    held_as: Option<Role>,
}

impl SiteIo {
    pub(super) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<SiteLinkEvent> {
        match &mut self.link {
            Some(link) => link.poll_next(context),
            None => Poll::Pending,
        }
    }

    pub(super) fn is_configured(&self) -> bool {
        self.link.is_some()
    }

    pub(super) fn link_error(&self) -> Option<String> {
        self.link.as_ref()?.problem()
    }

    /// Disconnects the link, and returns it for the node's next life.
    pub(super) fn release(&mut self) -> Option<SiteLink> {
        self.link.as_mut()?.set_master(None);
        self.link.take()
    }
}

fn closed_reason(role: Role) -> &'static str {
    match role {
        Role::Standby | Role::Unspecified => "this is a standby site",
        Role::Demoted => "this site is handing over to the other site",
        Role::Superseded => "this site is superseded",
        Role::Primary => "this site is waiting for the other site",
    }
}

impl Engine {
    pub(super) fn attach_site(&mut self, config: &Config, link: Option<SiteLink>) {
        let Some(site) = &config.site else {
            return;
        };
        let settings = replicamq_site::Config {
            name: site.name.clone(),
            initial_role: match site.role {
                SiteRole::Primary => Role::Primary,
                SiteRole::Standby => Role::Standby,
            },
            limits: Limits::default(),
        };
        self.node.configure_site(settings, rand::random());
        self.node.set_wait_for_peer(site.wait_for_peer);
        self.site.link = link;
        self.site.volume_bytes = super::machine::disk_bytes(&config.directory).unwrap_or(u64::MAX);
        let own = MemberInfo {
            client_addresses: config.client_addresses(),
            ..MemberInfo::default()
        };
        self.update_addresses(&BTreeMap::from([(self.board.node().clone(), own)]));
    }

    /// Ties the link and the pending requests to the current mastership.
    pub(super) fn follow_mastership(&mut self) {
        let epoch = match self.node.quorum().role() {
            QuorumRole::Master { epoch } => Some(epoch.0),
            _ => None,
        };
        if let Some(link) = &mut self.site.link {
            link.set_master(epoch);
        }
        if epoch.is_none() {
            self.site.requests.clear();
        }
    }

    pub(super) fn drain_site(&mut self) {
        for _ in 0..TURN_EVENTS_MAX {
            match self.site.poll_next(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(event) => self.on_site(event),
                Poll::Pending => break,
            }
        }
    }

    pub(super) fn on_site(&mut self, event: SiteLinkEvent) {
        let event = match event {
            SiteLinkEvent::Up(_) => SiteEvent::LinkUp,
            SiteLinkEvent::Down => SiteEvent::LinkDown,
            SiteLinkEvent::Message(bytes) => match Message::decode(bytes) {
                Ok(message) => SiteEvent::Received(Box::new(message)),
                Err(error) => {
                    self.warn(&format!("invalid message from the other site: {error}"));
                    return self.for_site(SiteEffect::DropLink);
                }
            },
        };
        self.node.step(Event::Site(event), now(), &mut self.effects);
    }

    pub(super) fn for_site(&mut self, effect: SiteEffect) {
        match (effect, &mut self.site.link) {
            (SiteEffect::Send(message), Some(link)) => link.send(message.encode_to_vec().into()),
            (SiteEffect::DropLink, Some(link)) => link.drop_link(),
            (SiteEffect::Send(_) | SiteEffect::DropLink, None) => {}
            (SiteEffect::Answer { token, outcome }, _) => {
                drop(self.site.requests.remove(&token).map(|it| it.send(outcome)));
            }
            (SiteEffect::Note { is_warning, text }, _) if is_warning => self.warn(&text),
            (SiteEffect::Note { text, .. }, _) => tracing::info!("{text}"),
        }
    }

    fn warn(&mut self, text: &str) {
        if self.repeats.allow(text, clock::monotonic_ms()) {
            tracing::warn!("{text}");
        }
    }

    pub(super) fn begin_site_request(&mut self, request: Request) -> oneshot::Receiver<Answer> {
        let (answer, pending) = oneshot::channel();
        self.last_operator += 1;
        let token = self.last_operator;
        self.site.requests.insert(token, answer);
        let event = Event::Site(SiteEvent::Request { token, request });
        self.node.step(event, now(), &mut self.effects);
        pending
    }

    /// The error for a request that needs the broker, while this node does not accept one.
    pub(super) fn not_serving(&self) -> AdminError {
        self.held_as().map_or_else(AdminError::no_master, |role| {
            let remedy = if role == Role::Primary {
                "if that one was not promoted, run `replicamq site resume`"
            } else {
                "use the primary site, or see `replicamq site status`"
            };
            AdminError::Refused(format!(
                "{}, so it serves no clients: {remedy}",
                closed_reason(role)
            ))
        })
    }

    fn held_as(&self) -> Option<Role> {
        let is_held = self.node.is_held_by_site(now());
        is_held.then(|| self.node.site_role().unwrap_or_default())
    }

    /// Whether a standby site that keeps up has yet to confirm the last committed entries.
    pub(super) fn has_unshipped(&self) -> bool {
        self.node.site_status(now()).is_some_and(|status| {
            status.role == Role::Primary
                && status.phase == Phase::Streaming
                && status.peer_position < status.position
        })
    }

    /// Publishes changes of the site's state to the clients and to the service manager.
    pub(super) fn tend_site(&mut self) {
        let peers = self.node.site().map_or(&[][..], Site::peer_addresses);
        let is_linked = self.node.site().is_some_and(Site::is_linked);
        if peers != self.site.peer_addresses || is_linked != self.site.is_linked {
            self.site.is_linked = is_linked;
            self.site.peer_addresses = peers.to_vec();
            self.publish_addresses();
        }
        // A primary site's short wait for an answer is part of its start, which is not complete until it serves.
        let waits = self.node.site().is_some_and(Site::waits_indefinitely);
        let may_last = |role: &Role| *role != Role::Primary || waits || is_linked;
        let held_as = self.held_as().filter(may_last);
        if std::mem::replace(&mut self.site.held_as, held_as) == held_as {
            return;
        }
        if let Some(role) = held_as {
            let text = format!("{}; the client ports are closed", closed_reason(role));
            tracing::info!("{text}");
            self.progress.held_by_site(&text);
        } else if let QuorumRole::Master { epoch } = self.node.quorum().role() {
            self.progress.status(&format!("master in epoch {epoch}"));
        }
    }

    pub(super) fn update_site_profile(&mut self) {
        let (Some(site), Some(access)) = (self.node.site(), self.reloads.digest.borrow().clone())
        else {
            return;
        };
        let effective = self.reloads.effective.borrow().clone();
        // A standby site enables a configured source when the copied definitions do.
        let config = if site.role() == Role::Standby {
            &effective.own
        } else {
            &effective.config
        };
        let urls = config.clients.iter().map(ClientPort::url);
        let schemes: BTreeSet<_> = urls
            .filter_map(|url| Some(url.split_once(':')?.0.to_owned()))
            .collect();
        let mut faults = Vec::new();
        for (node, findings) in self.probe.monitor.findings(self.board.node().as_str()) {
            let serious = findings.iter().filter(|(it, _)| it.prevents_service());
            faults.extend(serious.map(|(_, detail)| format!("on {node}, {detail}")));
        }
        let unfinished =
            Some(self.handover.drained.borrow().unfinished).filter(|it| !it.is_empty());
        let profile = Profile {
            requires_login: access.requires_login,
            has_rules: access.has_rules,
            has_definitions: access.definitions_version > 0,
            users: access.users,
            rules: access.rules,
            identity_sources: config
                .authentication
                .identity_sources()
                .map(str::to_owned)
                .collect(),
            connectors: schemes.into_iter().collect(),
            faults,
            volume_bytes: self.site.volume_bytes,
            store_bytes: match self.node.broker() {
                _ if !site.is_standby_full() => None,
                Some(broker) => Some(broker.totals().store_bytes),
                None => (site.role() == Role::Standby).then(|| self.storage.usage().store_bytes),
            },
            unfinished: unfinished.map(|it| it.to_string()).unwrap_or_default(),
            ..Profile::default()
        };
        self.node.set_site_profile(profile);
    }

    pub(super) fn update_addresses(&mut self, members: &BTreeMap<NodeId, MemberInfo>) {
        let present = members.values().map(|it| it.client_addresses.clone());
        self.site.present_addresses = present.clone().collect();
        // The link may be down when an absent node returns, so the other site keeps its address.
        let known = &mut self.site.known_addresses;
        known.retain(|node, _| self.node.quorum().voters().any(|voter| voter == node));
        known.extend(members.keys().cloned().zip(present));
        self.node
            .set_client_addresses(known.values().cloned().collect());
        self.publish_addresses();
    }

    fn publish_addresses(&self) {
        if let Some(told) = &self.addresses {
            let [own, other] = [&self.site.present_addresses, &self.site.peer_addresses]
                .map(|all| all.iter().map(String::as_str).collect::<Vec<_>>());
            let known = &self.site.known_addresses;
            let mut all = Vec::new();
            if known.len() >= self.board.replicas() {
                all.extend(
                    known
                        .values()
                        .chain(&self.site.peer_addresses)
                        .map(String::as_str),
                );
            }
            Addresses::of_sites(&own, &other, self.site.is_linked)
                .with_amqp_nodes(&all)
                .tell(told);
        }
    }
}
