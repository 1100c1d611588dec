//! Exchanges states with the other site, and decides when data may flow.

use replicamq_proto::site::v1::{Peer, State, message::Kind};

use super::{Service, Site};
use crate::peer::{Link, PeerState};
use crate::record::{ADDRESSES_MAX, is_printable, is_same_pair, is_source, rank};
use crate::{Effect, Message, Role};

pub(super) fn send(kind: Kind) -> Effect {
    Effect::Send(Message { kind: Some(kind) })
}

impl Site {
    pub(super) fn replace_link(&mut self, link: Option<Link>) {
        self.link = link;
        self.stream.set_connected(false);
        self.switchover_link_lost();
    }

    pub(super) fn received(&mut self, message: Message, out: &mut Vec<Effect>) {
        let Some(link) = &mut self.link else {
            return;
        };
        self.last_contact_ms = Some(self.now.monotonic_ms);
        match message.kind {
            Some(Kind::State(state)) => match PeerState::validate(*state, self.now.unix_ms) {
                Some(peer) => link.peer = Some(peer),
                None => self.reject_message(out),
            },
            Some(Kind::SwitchoverRequest(request)) => link.switchover_request = Some(request),
            Some(Kind::SwitchoverRefusal(refusal)) if is_printable(&refusal.reason) => {
                self.switchover_refused(&refusal.reason, out);
            }
            Some(Kind::SwitchoverRefusal(_)) => self.reject_message(out),
            Some(Kind::Stream(message)) => self.stream.received(message),
            None => {}
        }
    }

    fn reject_message(&mut self, out: &mut Vec<Effect>) {
        let text = "the other site sent an invalid message; closing the link".to_owned();
        out.extend([
            Effect::Note {
                is_warning: true,
                text,
            },
            Effect::DropLink,
        ]);
        self.replace_link(None);
    }

    /// Sends this site's state if it has changed or a heartbeat is due.
    pub(super) fn announce(&mut self, out: &mut Vec<Effect>) {
        // The ids of an unstored record do not survive a failover, so the other site must not adopt them.
        if self.link.is_none() || !(self.is_stored || self.role() == Role::Superseded) {
            return;
        }
        let state = self.state();
        let (heartbeat_ms, now_ms) = (self.limits().heartbeat_ms, self.now.monotonic_ms);
        let Some(link) = &mut self.link else {
            return;
        };
        // A position that merely advances can wait for the heartbeat.
        if let Some(sent) = &mut link.sent
            && sent.position.is_some() == state.position.is_some()
        {
            sent.position = state.position;
        }
        if link.sent.as_ref() != Some(&state) || now_ms.saturating_sub(link.sent_ms) >= heartbeat_ms
        {
            link.sent = Some(state.clone());
            link.sent_ms = now_ms;
            let state = State {
                unix_ms: self.now.unix_ms,
                receiver_ahead_ms: link.peer.as_ref().map_or(0, |peer| peer.ahead_ms),
                ..state
            };
            out.push(send(Kind::State(Box::new(state))));
        }
    }

    fn state(&self) -> State {
        let addresses = self
            .local
            .addresses
            .iter()
            .filter(|address| is_printable(address));
        State {
            record: Some(self.record.clone()),
            sender: Some(Peer {
                name: self.name().to_owned(),
                readable_format: self.readable_format(),
                addresses: addresses.take(ADDRESSES_MAX).cloned().collect(),
            }),
            epoch: self.broker_epoch(),
            used_format: self.local.used_format,
            is_serving: self.service == Service::Open,
            is_disk_full: self.local.is_disk_full,
            position: match self.role() {
                Role::Demoted if self.proposed.is_none() => self.stream.head(),
                Role::Standby => self.stream_status().position,
                _ => None,
            },
            requested_rejoin: self.requested_rejoin(),
            approved_rejoin: self.approved_rejoin(),
            profile: self.local.profile.clone(),
            ..State::default()
        }
    }

    pub(super) fn connect_stream(&mut self) {
        if !self.may_stream() {
            self.stream.set_connected(false);
        } else if self.proposed.is_none() {
            self.stream.set_connected(true);
            self.stored_format = self
                .stored_format
                .max(self.peer().map_or(0, |it| it.used_format));
        }
    }

    fn may_stream(&self) -> bool {
        let Some(peer) = self.peer().filter(|peer| self.is_partner(peer)) else {
            return false;
        };
        self.forced.is_none()
            && !peer.is_too_old()
            && self.unreadable_format(peer).is_none()
            && !self.may_take_over(peer)
    }

    /// Whether one site is the other's standby site, and both know the same last promotion.
    pub(super) fn is_partner(&self, peer: &PeerState) -> bool {
        let (own, other) = (&self.record, &peer.record);
        let roles_match = (is_source(own) && other.role() == Role::Standby)
            || (is_source(other) && own.role() == Role::Standby);
        roles_match && is_same_pair(own, other) && rank(own) == rank(other)
    }

    /// The format in use, if the standby site cannot read it.
    pub(super) fn unreadable_format(&self, peer: &PeerState) -> Option<u32> {
        let (used, readable) = match self.role() {
            Role::Standby => (peer.used_format, self.readable_format()),
            _ => (self.local.used_format, peer.sender.readable_format),
        };
        (used > readable).then_some(used)
    }
}
