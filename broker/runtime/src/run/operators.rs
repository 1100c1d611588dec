//! What operators ask of the node loop.

use std::collections::BTreeMap;

use replicamq_core::ConnectionId;
use replicamq_core::admin::{Request, Response};
use replicamq_node::{Drained, Node};
use replicamq_proto::admin::v1::TransferResponse;
use replicamq_quorum::{NodeId, Role, TransferError};
use replicamq_storage::Storage;
use tokio::sync::{oneshot, watch};

use crate::admin::{AdminError, Asked, NodeLoop};
use crate::base::rates::Rates;
use crate::network::board::DialStatus;
use crate::run::engine::{Engine, now};
use crate::run::site;

impl Engine {
    /// An asker that went away needs no answer.
    pub(super) fn on_asked(&mut self, asked: Asked) {
        match asked {
            Asked::Run(job) => job.0(Ok(self)),
            Asked::Status(answer) => {
                let usage = self.storage.usage();
                drop(answer.send(Ok(self.board.status(&self.node, &self.network, usage))));
            }
        }
    }

    fn is_serving(&self) -> bool {
        self.node.writable_format() > 0 && !self.handover.is_less_secure
    }

    /// A replica that can take over and has this node's users and rules, if possible the most up-to-date one.
    pub(super) fn protected_successor(&self) -> Option<NodeId> {
        let quorum = self.node.quorum();
        let choices = std::iter::once(None).chain(quorum.voters().map(Some));
        let ready = choices.filter_map(|to| quorum.successor(to).ok());
        let protected = ready.filter(|node| self.board.missing_protection(node).is_none());
        protected.min_by_key(|node| self.cut_off_from(node).is_some())
    }

    /// A running node that cannot reach `node`.
    fn cut_off_from(&self, node: &NodeId) -> Option<String> {
        let links = self
            .probe
            .monitor
            .peers()
            .broken_links(self.board.node().as_str());
        let (from, _) = links.into_iter().find(|(_, to)| to == node.as_str())?;
        Some(from)
    }
}

/// Whether the caller could delete its own copy of messages once the request is confirmed.
fn adds_messages(request: &Request) -> bool {
    if let Request::As(_, request) = request {
        return adds_messages(request);
    }
    matches!(request, Request::Import(_) | Request::ImportBody(_))
}

impl NodeLoop for Engine {
    fn node(&self) -> &Node {
        &self.node
    }

    fn storage(&self) -> &dyn Storage {
        &*self.storage
    }

    fn dial_status(&self) -> Vec<DialStatus> {
        self.clients.dial_status()
    }

    fn require_master(&self) -> Result<(), AdminError> {
        match self.board.master() {
            Some(master) => Err(AdminError::NotMaster(master)),
            None if self.is_serving() => Ok(()),
            None => Err(self.not_serving()),
        }
    }

    fn require_leader(&self) -> Result<(), AdminError> {
        match self.node.quorum().role() {
            Role::Master { .. } if self.node.site().is_some() => Ok(()),
            _ => self.require_master(),
        }
    }

    fn site_status(&self) -> Option<replicamq_site::Status> {
        self.node.site_status(now())
    }

    fn site_request(
        &mut self,
        request: replicamq_site::Request,
    ) -> oneshot::Receiver<site::Answer> {
        self.begin_site_request(request)
    }

    fn site_link_error(&self) -> Option<String> {
        self.site.link_error()
    }

    fn master_access(&self) -> Option<&replicamq_cluster::AccessDigest> {
        self.board.master_access()
    }

    fn is_member(&self, node: &NodeId, process: &str) -> bool {
        match &self.seat {
            Some(seat) => seat.is_member(node, process),
            None => self.network.is_member(node, process),
        }
    }

    fn request(&mut self, request: Request) -> oneshot::Receiver<Result<Response, AdminError>> {
        let (answer, pending) = oneshot::channel();
        self.last_operator += 1;
        let token = self.last_operator;
        if let Some(reason) = self.missing_copies().filter(|_| adds_messages(&request)) {
            drop(answer.send(Err(AdminError::Refused(reason))));
        } else if self.node.request(token, request, now(), &mut self.effects) {
            self.requests.insert(token, answer);
        } else {
            drop(answer.send(Err(self.not_serving())));
        }
        pending
    }

    fn peers(&self) -> Option<Vec<(String, Option<String>)>> {
        if self.board.group().is_some_and(|group| !group.is_complete) {
            return None;
        }
        let listed = self.board.group().into_iter();
        let listed = listed.flat_map(|group| group.members.keys());
        let others = self.node.quorum().voters().chain(listed);
        let others = others.filter(|node| *node != self.board.node());
        let peer = |node| (ToString::to_string(node), self.board.admin_address(node));
        Some(others.map(peer).collect())
    }

    fn reload(&mut self) {
        self.apply_reloads();
    }

    /// The lease proves that no other master has confirmed anything that this one lacks.
    fn apply_committed(&mut self) -> Result<(), AdminError> {
        if !self.node.quorum().lease_held(now().monotonic_ms) {
            return Err(AdminError::no_master());
        }
        self.node.apply_committed(&mut self.effects);
        Ok(())
    }

    fn hand_over(
        &mut self,
        to: Option<NodeId>,
        drain_ms: Option<u64>,
        force: bool,
    ) -> Result<TransferResponse, AdminError> {
        if self.seat.is_some() {
            let refusal = "the master of a shared directory or a SQL database cannot choose its successor: if there is a standby, stop the master, and the standby takes over at once";
            return Err(AdminError::Refused(refusal.to_owned()));
        }
        let refused = |error: TransferError| AdminError::Refused(error.to_string());
        let to = to.or_else(|| self.protected_successor());
        let to = self.node.quorum().successor(to.as_ref()).map_err(refused)?;
        if let Some(missing) = self.board.missing_protection(&to).filter(|_| !force) {
            return Err(AdminError::Refused(format!(
                "{to} lacks the master's {missing}, so it could admit clients that are refused now: copy them to it, or use `replicamq cluster transfer {to} --force`"
            )));
        }
        let mut findings = self.probe.monitor.findings(self.board.node().as_str());
        let [own, theirs] =
            [self.board.node(), &to].map(|node| findings.remove(node.as_str()).unwrap_or_default());
        if !force
            && let Some((_, detail)) = theirs
                .iter()
                .find(|(it, _)| it.prevents_service() && !own.contains_key(it))
        {
            return Err(AdminError::Refused(format!(
                "on {to}, {detail}: correct that, or use `replicamq cluster transfer {to} --force`"
            )));
        }
        if let Some(from) = self.cut_off_from(&to).filter(|_| !force) {
            return Err(AdminError::Refused(format!(
                "{from} cannot reach {to}, so it could not follow it: see `replicamq status`, or use `replicamq cluster transfer {to} --force`"
            )));
        }
        if let Some(drain_ms) = drain_ms {
            self.node
                .drain_and_transfer(Some(&to), drain_ms, now(), &mut self.effects)
                .map_err(refused)?;
        }
        Ok(self.board.handover(&self.node, &to))
    }

    fn drained(&self) -> watch::Receiver<Drained> {
        self.handover.drained.subscribe()
    }

    fn rates(&self) -> &Rates {
        self.clients.rates()
    }

    fn unwritten(&self) -> BTreeMap<ConnectionId, usize> {
        self.clients.unwritten()
    }
}
