//! Sends retained messages to the broker of a new retroactive consumer, with ActiveMQ compatibility.
//!
//! The receiver gives such a message to all its subscribers. As in ActiveMQ, it is therefore not sent
//! while an earlier retroactive consumer of the same broker has the topic.

use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use prost::Message as _;
use replicamq_proto::store::v1::Message;

use crate::api::address::{Address, DestinationKind};
use crate::broker::Broker;
use crate::compatibility::Difference;
use crate::message::retain;
use crate::pattern::Pattern;
use crate::selector::wants;
use crate::state::entry::{cost, external_weight};
use crate::state::mqtt::retained::{Cursor, PAGE_MESSAGES_MAX};
use crate::state::network::Recovery;
use crate::state::network::demands::RemoteDemand;
use crate::state::network::destination::Destination;
use crate::state::network::stream::{Custody, Transfer};
use crate::state::outbox::Safe;
use crate::util::slab::Key;

/// The recoveries that one event examines.
const TURNS_MAX: usize = 8;

impl Broker {
    pub(super) fn start_recovery(&mut self, key: Key<RemoteDemand>) {
        let demand = &self.network.demands.all[key];
        if !demand.relayed.is_retroactive
            || !self
                .limits
                .compatibility
                .selects(Difference::RetainedMessages)
        {
            return;
        }
        let topics = demand
            .destinations
            .iter()
            .filter(|it| it.kind == DestinationKind::Topic && !it.is_temporary);
        let patterns = topics.filter_map(|it| Pattern::parse(&it.name).ok());
        if let Some(cursor) = Cursor::new(&self.mqtt.retained, patterns) {
            self.network
                .recoveries
                .insert(key, Recovery { cursor, sent: 0..0 });
        }
    }

    /// Sends further pages where the remote broker has confirmed most of the last one.
    pub(super) fn send_retained(&mut self) {
        for _ in 0..TURNS_MAX.min(self.network.recoveries.len()) {
            let network = &mut self.network;
            let after = (network.last_recovery.map_or(Unbounded, Excluded), Unbounded);
            let Some((&key, recovery)) = network
                .recoveries
                .range(after)
                .chain(&network.recoveries)
                .next()
            else {
                return;
            };
            network.last_recovery = Some(key);
            let demand = &network.demands.all[key];
            let mut unconfirmed = network.peers[demand.peer]
                .transfers
                .range(recovery.sent.clone());
            if demand.link.is_some()
                && network.bytes < self.limits.outstanding_bytes_max / 4
                && unconfirmed.nth(PAGE_MESSAGES_MAX / 2).is_none()
                && let Some(recovery) = network.recoveries.remove(&key)
            {
                self.send_page(key, recovery.cursor);
            }
        }
    }

    fn send_page(&mut self, key: Key<RemoteDemand>, mut cursor: Cursor) {
        let peer = self.network.demands.all[key].peer;
        let first = self.network.peers[peer].next_number;
        // The newest retained messages may not be committed yet.
        let batch = match self.outbox.everything() {
            Safe::Committed(batch) => batch,
            Safe::Now | Safe::Later => 0,
        };
        for (name, message) in cursor.advance(&self.mqtt.retained, |_| true) {
            let Some(mut message) = self.retained_copy(&name, message) else {
                continue;
            };
            retain::mark(&mut message);
            let (kind, name) = (DestinationKind::Topic, name.as_str());
            let topic = Destination::new(Address { kind, name }, false);
            if self.needs_retained(key, &topic, &message) {
                let transfer = Transfer {
                    bytes: cost(message.encoded_len()) + external_weight(&message),
                    message: Arc::new(message),
                    batch,
                    custody: Custody::Memory,
                    is_in_flight: false,
                };
                let (stream, number) = (
                    self.network.stream(peer, &topic),
                    self.next_transfer_number(peer),
                );
                self.network.insert_transfer(stream, number, transfer);
                self.network.stirred.insert(stream);
                self.outbox.urge();
            }
        }
        if !cursor.is_done() {
            let sent = first..self.network.peers[peer].next_number;
            self.network
                .recoveries
                .insert(key, Recovery { cursor, sent });
        }
    }

    fn needs_retained(
        &self,
        key: Key<RemoteDemand>,
        topic: &Destination,
        message: &Message,
    ) -> bool {
        let (demands, recoveries) = (&self.network.demands, &self.network.recoveries);
        let is_served = |demand: &RemoteDemand| {
            let link = self.serving_link(demand, topic);
            link.is_some_and(|link| self.crossing(link, None).permits(message))
                && wants(demand.selector.as_deref(), message)
        };
        let has_it = |other: Key<RemoteDemand>| {
            let demand = &demands.all[other];
            other != key
                && demand.peer == demands.all[key].peer
                && demand.relayed.is_retroactive
                && recoveries
                    .get(&other)
                    .is_none_or(|it| it.cursor.has_passed(&topic.name))
                && is_served(demand)
        };
        is_served(&demands.all[key]) && !demands.keys_for(topic).any(has_it)
    }
}
