//! Sends the messages that forwarding subscriptions get, until the remote broker has confirmed them.
//!
//! A message for a ReplicaMQ broker leaves its queue at once. If it is persistent, the same batch
//! stores it as a numbered transfer, which is sent only after that batch is committed. No later master
//! can then give it to anybody else, and the receiver recognizes a repetition by the number.
//!
//! ActiveMQ has no such numbers. A message for it stays in its queue until the response, and returns
//! to the queue if the bridge fails.

use std::sync::Arc;

use prost::Message as _;
use replicamq_proto::store::v1::Message;

use super::{is_news, note};
use crate::api::address::DestinationKind;
use crate::api::command::{Credit, Disposition};
use crate::api::effect::{Delivery, Effect};
use crate::api::network::{BridgeEvent, BridgeNote, TransferNumbers};
use crate::broker::Broker;
use crate::keyspace::NUMBER_MAX;
use crate::keyspace::network::transfer_key;
use crate::selector::wants;
use crate::state::connection::{Connection, Source, Subscription};
use crate::state::discard::{DiscardReason, RemovalReason};
use crate::state::network::Remote;
use crate::state::network::stream::{Custody, Stream, Transfer};
use crate::state::queue::feed::Owner;
use crate::state::transaction::Acknowledged;
use crate::util::slab::Key;

/// Transfer numbers are reserved in the peer's record, this many at a time.
const NUMBERS_RESERVED: u64 = 1 << 24;

/// A reservation starts at the time in milliseconds shifted by this much, if that is higher. Numbers
/// therefore keep rising even after the store has been set back to a backup.
const CLOCK_SHIFT: u32 = 16;

/// The remote broker's error text is cut to this length.
const REASON_BYTES_MAX: usize = 1_024;

impl Broker {
    /// Passes a delivery to its client, or keeps it for its bridge.
    pub(in crate::broker) fn pass_delivery(
        &mut self,
        to: Key<Subscription>,
        mut delivery: Delivery,
        effects: &mut Vec<Effect>,
    ) {
        if self.limits.traces {
            self.spans
                .delivering(&delivery, to, &self.clients, self.now_ms);
        }
        let consumer = &self.clients.subscriptions[to];
        self.clients.connections[consumer.connection]
            .delivered
            .add(&delivery.message, self.now_ms);
        if consumer.stream.is_some() {
            self.network.arrived.push_back((to, delivery.delivery));
        } else if !self.withhold_delivery(to, &delivery) {
            self.adapt_delivery(to, &mut delivery);
            effects.push(Effect::Deliver(delivery));
        }
    }

    /// Turns deliveries into transfers, as far as the batch has space for them.
    pub(super) fn take_arrivals(&mut self, effects: &mut Vec<Effect>) {
        while !self.is_batch_full()
            && let Some((key, delivery)) = self.network.arrived.pop_front()
        {
            let Some(subscription) = self.clients.subscriptions.get(key) else {
                continue;
            };
            let (link, stream) = (subscription.connection, subscription.stream);
            let taken = self
                .clients
                .take_back(key, &(delivery..=delivery), &mut self.memory);
            if let Some((stream, taken)) = stream.zip(taken) {
                let taken = self.acknowledged(key, taken, Disposition::Accepted);
                self.assign(stream, link, taken);
                self.network.stirred.insert(stream);
            }
            if self
                .network
                .arrived
                .front()
                .is_none_or(|(next, _)| *next != key)
            {
                self.withhold_credit(key);
                self.unblock(link, effects);
            }
        }
    }

    fn assign(&mut self, key: Key<Stream>, link: Key<Connection>, taken: Acknowledged) {
        let stream = &self.network.streams[key];
        let mut message = Arc::clone(&taken.entry.message);
        if stream.destination.kind == DestinationKind::Topic && !self.crosses(key, link, &message) {
            self.settle_as(taken, RemovalReason::Unwanted);
            return;
        }
        if message.destination != stream.address {
            Arc::make_mut(&mut message)
                .destination
                .clone_from(&stream.address);
        }
        // The count includes the delivery to this stream. A proxy's deliveries reached no consumer.
        if stream.destination.kind == DestinationKind::Queue && taken.entry.deliveries > 1 {
            Arc::make_mut(&mut message).was_delivered = true;
        }
        let is_kept = matches!(taken.source, Source::Feed(_)) && !stream.destination.is_temporary;
        let (peer, bytes) = (stream.peer, taken.entry.outstanding_bytes());
        let number = self.next_transfer_number(peer);
        let remote = &self.network.peers[peer];
        let mut batch = 0;
        let custody = if is_kept && !remote.record.is_replicamq {
            Custody::Source(Box::new(taken))
        } else if is_kept && message.persistent {
            let (record, encoder) = (
                transfer_key(remote.number, number),
                &mut self.outbox.encoder,
            );
            encoder.insert_encoded(&record, &*message, message.encoded_len());
            encoder.refer(&record, &message);
            self.outbox.urge();
            batch = self.outbox.number();
            self.settle_as(taken, RemovalReason::Forwarded);
            Custody::Record
        } else {
            self.settle_as(taken, RemovalReason::Forwarded);
            Custody::Memory
        };
        let transfer = Transfer {
            message,
            bytes,
            batch,
            custody,
            is_in_flight: false,
        };
        self.network.streams[key].rate.count(self.now_ms);
        self.network.insert_transfer(key, number, transfer);
    }

    /// Whether a topic message is for the remote broker. A queue's subscription selects by itself.
    fn crosses(&self, key: Key<Stream>, link: Key<Connection>, message: &Message) -> bool {
        let selectors = self.network.streams[key].selectors.as_ref();
        (message.broker_path.is_empty() || self.crossing(link, None).permits(message))
            && selectors.is_none_or(|all| all.iter().any(|it| wants(Some(it), message)))
    }

    pub(super) fn next_transfer_number(&mut self, peer: Key<Remote>) -> u64 {
        let remote = &mut self.network.peers[peer];
        if remote.next_number >= remote.record.numbers_end {
            let clock = self.now_ms.min(NUMBER_MAX >> (CLOCK_SHIFT + 1)) << CLOCK_SHIFT;
            remote.next_number = remote.next_number.max(clock).max(1);
            remote.record.numbers_end = remote.next_number + NUMBERS_RESERVED;
            remote.ready_batch = self.outbox.number();
            self.outbox.urge();
            self.put_peer(peer);
        }
        let remote = &mut self.network.peers[peer];
        remote.next_number += 1;
        remote.next_number - 1
    }

    /// Sends what a stream has ready, and lets its subscriptions fill its window.
    pub(super) fn advance(&mut self, key: Key<Stream>, effects: &mut Vec<Effect>) {
        let Some(stream) = self.network.streams.get(key) else {
            return;
        };
        let is_futile =
            stream.forwarders.is_empty() && stream.is_stuck() && !stream.has_in_flight();
        let is_numbered = self.network.peers[stream.peer].record.is_replicamq;
        self.choose_link(key);
        if is_futile || (!is_numbered && self.network.streams[key].link.is_none()) {
            self.return_unwanted(key);
        }
        self.send_transfers(key, effects);
        let stream = &mut self.network.streams[key];
        let returned = std::mem::take(&mut stream.returned);
        if stream.forwarders.is_empty() && stream.transfers.is_empty() && !stream.has_proxy {
            self.network.remove_stream(key);
        } else {
            let subscriptions: Vec<_> = stream.forwarders.values().copied().collect();
            for subscription in subscriptions {
                self.withhold_credit(subscription);
                self.refill(subscription, effects);
            }
        }
        if let Some(feed) = returned.filter(|feed| self.feeds.get(*feed).is_some()) {
            self.dispatch(feed, effects);
        }
    }

    /// Limits a subscription's credit to the free part of its stream's window.
    fn withhold_credit(&mut self, key: Key<Subscription>) {
        let subscription = &self.clients.subscriptions[key];
        let link = self.network.links.get(&subscription.connection);
        let Some((link, stream)) = link.zip(subscription.stream) else {
            return;
        };
        let allowance = match subscription.source {
            Source::Feed(feed) if matches!(self.feeds[feed].owner, Owner::Queue(_)) => {
                let rate = &mut self.network.streams[stream].rate;
                rate.allowance(&self.feeds[feed].policy, self.now_ms)
            }
            Source::Feed(_) | Source::Topic(_) | Source::Browse(_) | Source::Several => u32::MAX,
        };
        if allowance == 0 {
            self.network.paused.insert(stream);
        }
        let (stream, limits) = (&self.network.streams[stream], &self.limits);
        let window = if stream.blocked.is_some()
            || stream.bytes >= limits.connection_outstanding_bytes_max / 4
        {
            0
        } else if self.network.bytes >= limits.outstanding_bytes_max / 2 {
            // Blocked streams may hold all the memory. The others go on, a message at a time.
            1
        } else {
            link.bridge.options.prefetch.max(1)
        };
        let taken = u32::try_from(stream.transfers.len()).unwrap_or(u32::MAX);
        let credit = Credit::Outstanding(window.saturating_sub(taken).min(allowance));
        self.clients.set_credit(key, credit);
    }

    /// Prefers the bridge of the stream's subscriptions. Assigned messages leave even without one.
    fn choose_link(&mut self, key: Key<Stream>) {
        let (network, stream) = (&self.network, &self.network.streams[key]);
        if stream.has_in_flight() {
            return;
        }
        let may_carry = |link: &Key<Connection>| {
            network.links[link].bridge.forwards()
                && (self.authorize_forwarding(*link, &stream.destination, false)).is_ok()
        };
        let own = stream.forwarders.keys().next().map(|it| it.link);
        let link = own.or_else(|| {
            network.peers[stream.peer]
                .links
                .iter()
                .copied()
                .find(may_carry)
        });
        self.network.streams[key].link = link;
    }

    fn send_transfers(&mut self, key: Key<Stream>, effects: &mut Vec<Effect>) {
        let network = &mut self.network;
        let stream = &mut network.streams[key];
        let Some(link) = stream.link.and_then(|link| network.links.get(&link)) else {
            return;
        };
        let remote = &network.peers[stream.peer];
        let floor = remote.transfers.keys().next().copied().unwrap_or(0);
        while let Some(number) = stream.next_to_send(self.now_ms) {
            let transfer = &stream.transfers[&number];
            if transfer.batch.max(remote.ready_batch) > self.outbox.committed() {
                network.committing.insert(key);
                return;
            }
            let message = Arc::clone(&transfer.message);
            let numbers = TransferNumbers {
                number,
                previous: stream.send(number),
                floor,
            };
            effects.push(Effect::Bridge {
                connection: link.id,
                event: Box::new(BridgeEvent::Forward { message, numbers }),
            });
        }
        if stream.blocked.is_some() {
            network.paused.insert(key);
        }
    }

    /// The stream of a transfer that is in flight on this bridge. A released one has none.
    fn answered_stream(&self, link: Key<Connection>, number: u64) -> Option<Key<Stream>> {
        let peer = self.network.links.get(&link)?.peer;
        let key = *self.network.peers[peer].transfers.get(&number)?;
        let stream = &self.network.streams[key];
        (stream.link == Some(link) && stream.transfers[&number].is_in_flight).then_some(key)
    }

    pub(super) fn confirm(&mut self, link: Key<Connection>, number: u64) {
        let Some(key) = self.answered_stream(link, number) else {
            return;
        };
        let stream = &mut self.network.streams[key];
        stream.note_confirmation();
        self.network.peers[stream.peer].counters.forwarded += 1;
        let destination = stream.destination.clone();
        self.count_forward(&destination);
        if let Some(Transfer {
            custody: Custody::Source(taken),
            ..
        }) = self.remove_transfer(key, number)
        {
            self.settle_as(*taken, RemovalReason::Forwarded);
        }
    }

    pub(super) fn note_refusal(
        &mut self,
        link: Key<Connection>,
        (number, mut reason): (u64, String),
        effects: &mut Vec<Effect>,
    ) {
        let Some(key) = self.answered_stream(link, number) else {
            return;
        };
        self.network.stirred.insert(key);
        let stream = &mut self.network.streams[key];
        reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
        stream.note_refusal(number, reason.clone(), self.now_ms);
        if stream.is_stuck() && is_news(&mut stream.logged_ms, self.now_ms) {
            effects.push(note(BridgeNote::Blocked {
                broker: self.network.peers[stream.peer].record.name.clone(),
                destination: stream.destination.to_string(),
                reason,
            }));
        }
    }

    /// Removes a transfer and its record. The caller settles or returns one in [`Custody::Source`].
    pub(super) fn remove_transfer(&mut self, key: Key<Stream>, number: u64) -> Option<Transfer> {
        let network = &mut self.network;
        let stream = network.streams.get_mut(key)?;
        let transfer = stream.remove(number)?;
        let remote = &mut network.peers[stream.peer];
        remote.transfers.remove(&number);
        network.bytes -= transfer.bytes;
        network.stirred.insert(key);
        if let Custody::Record = transfer.custody {
            self.outbox
                .encoder
                .delete(&transfer_key(remote.number, number));
        }
        Some(transfer)
    }

    /// Returns or discards the transfers that need not reach the remote broker.
    fn return_unwanted(&mut self, key: Key<Stream>) {
        let stream = &self.network.streams[key];
        let destination = &stream.destination;
        let is_queue = destination.kind == DestinationKind::Queue && !destination.is_temporary;
        let is_assigned = |transfer: &Transfer| match transfer.custody {
            Custody::Record => true,
            Custody::Memory => is_queue,
            Custody::Source(_) => false,
        };
        let unwanted = stream.transfers.iter().filter(|(_, it)| !is_assigned(it));
        for number in unwanted.map(|(number, _)| *number).collect::<Vec<u64>>() {
            if let Some(transfer) = self.remove_transfer(key, number) {
                self.return_or_discard(key, transfer);
            }
        }
    }

    pub(super) fn return_or_discard(&mut self, key: Key<Stream>, transfer: Transfer) {
        let Custody::Source(mut taken) = transfer.custody else {
            return self.count_discard(DiscardReason::SubscriberGone, &transfer.message);
        };
        taken.entry.uncount();
        self.network.streams[key].returned = taken.feed();
        self.give_back(taken.source, taken.subscription, taken.entry);
    }

    /// Acknowledges the stream's transfers at their source, which is about to be deleted.
    pub(super) fn give_up_custody(&mut self, key: Key<Stream>) {
        let transfers = self.network.streams[key].transfers.values_mut();
        let held = transfers.filter(|it| matches!(it.custody, Custody::Source(_)));
        let held = held.map(|it| std::mem::replace(&mut it.custody, Custody::Memory));
        for custody in held.collect::<Vec<Custody>>() {
            if let Custody::Source(taken) = custody {
                self.settle_as(*taken, RemovalReason::Forwarded);
            }
        }
    }
}
