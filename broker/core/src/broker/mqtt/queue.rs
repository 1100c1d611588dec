//! The queues of sessions and shared subscriptions, and their consumers.
//!
//! They are ordinary queues to operators, but no client can name them, and no wildcard or bridge sees them.

use std::sync::Arc;

use prost::Message as _;
use replicamq_proto::store::v1::Message;

use super::subscribe::may_share;
use crate::api::address::Address;
use crate::api::command::{Credit, Disposition, Subscribe};
use crate::api::effect::{Delivery, Effect};
use crate::api::ids::{DeliveryId, SubscriptionId};
use crate::api::mqtt::{PACKET_ID_MAX, SESSION_QUEUE, SESSION_QUEUES};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::compatibility::{Compatibility, Difference};
use crate::keyspace::queue;
use crate::state::connection::flow::Place;
use crate::state::connection::{Connection, NewSubscription, Source, Subscription};
use crate::state::mqtt::shared_ids::{Job, Use, shift};
use crate::state::mqtt::{Member, Session};
use crate::state::outbox::Safe;
use crate::state::queue::backlog::Loaded;
use crate::state::queue::feed::Feed;
use crate::state::space::ledger::Holder;
use crate::state::transaction::{Copied, Target};
use crate::util::slab::Key;

/// The characters of a client id or share name that the name of its queue shows.
const LABEL_CHARACTERS_MAX: usize = 100;

/// Moves the expiry of a copy with a packet id to the field that applies only until the copy is first sent.
fn suspend(message: &mut Message) {
    if let Some(fields) = &mut message.mqtt
        && fields.packet_id != 0
        && message.expires_ms != 0
    {
        fields.expires_ms = std::mem::take(&mut message.expires_ms);
    }
}

impl Feed {
    /// Suspends the expiry of copies that were read from the store, if any master may have sent them.
    pub(in crate::broker) fn suspend_sent_expiry(
        &self,
        loaded: &mut [Loaded],
        compatibility: Compatibility,
    ) {
        if !compatibility.selects(Difference::MqttExpiredDelivery) || !self.is_mqtt() {
            return;
        }
        for (sequence, _, message) in loaded {
            if self.backlog.may_have_delivered(*sequence) {
                suspend(message);
            }
        }
    }
}

impl Broker {
    /// Creates the queue of a session or group, which holds it. The name is never used again, so a prepared
    /// transaction cannot deliver to a later session of the same client.
    pub(super) fn new_mqtt_queue(&mut self, prefix: &str, owner: &str) -> (Key<Feed>, String) {
        let is_plain = |character: &char| character.is_alphanumeric() || *character == '-';
        let label = owner.chars().take(LABEL_CHARACTERS_MAX);
        let label: String = label
            .map(|character| Some(character).filter(is_plain).unwrap_or('_'))
            .collect();
        let name = loop {
            self.mqtt.next_queue += 1;
            let (epoch, number) = (self.epoch, self.mqtt.next_queue);
            let name = format!("{prefix}{label}.{epoch}-{number}");
            if self.queues_by_name.get(&name).is_none() {
                break name;
            }
        };
        let key = self.mqtt_queue(&name);
        self.hold_on(Target::Queue(key));
        (key, name)
    }

    pub(super) fn ensure_session_queue(
        &mut self,
        key: Key<Session>,
        effects: &mut Vec<Effect>,
    ) -> Key<Feed> {
        if let Some(queue) = self.mqtt.sessions[key].queue {
            return queue;
        }
        let client_id = self.mqtt.sessions[key].record.client_id.clone();
        let (queue, name) = self.new_mqtt_queue(SESSION_QUEUES, &client_id);
        let session = &mut self.mqtt.sessions[key];
        (session.queue, session.record.queue) = (Some(queue), name);
        if session.record.is_persistent {
            self.put_session(key);
        }
        self.attach_session_queue(key, effects);
        queue
    }

    /// Finds or creates a queue by its stored name. One that never had a stored message has no record.
    pub(in crate::broker) fn mqtt_queue(&mut self, name: &str) -> Key<Feed> {
        if let Some(key) = self.queues_by_name.get(name) {
            return key;
        }
        let number = self.numbers.queue;
        self.numbers.queue += 1;
        let record = queue::Record {
            name: name.to_owned(),
            sized_from: Some(0),
            is_mqtt: true,
            ..queue::Record::default()
        };
        self.add_queue(number, record)
    }

    /// A publisher must not wait for its own queue: its acknowledgements would be among its unread packets.
    pub(in crate::broker) fn is_own_session_queue(
        &self,
        connection: Key<Connection>,
        place: Place,
    ) -> bool {
        let session = self.clients.connections[connection].mqtt;
        let queue = session.and_then(|session| self.mqtt.sessions[session].queue);
        queue.is_some_and(|queue| {
            place == Place::Queue(queue)
                || matches!(place, Place::Space(target, _) if target == Target::Queue(queue))
        })
    }

    pub(super) fn release_mqtt_queue(&mut self, key: Key<Feed>) {
        self.let_go(Target::Queue(key));
        self.delete_if_abandoned(key);
    }

    /// Deletes an MQTT queue once neither its owner nor a transaction holds it.
    pub(in crate::broker) fn delete_if_abandoned(&mut self, key: Key<Feed>) {
        // If it is in use, the search for unused destinations tries again.
        if !self.is_held(key) {
            drop(self.delete_queue(key, false));
        }
    }

    /// Stored copies lose their target when a transaction is staged or prepared, so they name it.
    pub(in crate::broker) fn name_queues(&self, copies: &mut [Copied]) {
        for copy in copies {
            if let (Target::Queue(key), Some(fields)) = (copy.target, &mut copy.message.mqtt)
                && self.feeds[key].is_mqtt()
            {
                self.address(copy.target).name.clone_into(&mut fields.queue);
                copy.encoded_bytes = copy.message.encoded_len();
            }
        }
    }

    /// Completes a copy that is about to enter an MQTT queue.
    pub(in crate::broker) fn number_copy(&self, copy: &mut Copied) {
        let (Target::Queue(key), Some(fields)) = (copy.target, &mut copy.message.mqtt) else {
            return;
        };
        if fields.packet_id != 0 {
            let offset =
                (self.feeds[key].next + self.packet_id_offset()) % u64::from(PACKET_ID_MAX);
            fields.packet_id = u32::try_from(offset).expect("it is below a u16") + 1;
        }
        if !std::mem::take(&mut fields.queue).is_empty() {
            copy.encoded_bytes = copy.message.encoded_len();
        }
    }

    /// Charges a copy for an MQTT queue to the budgets of its topic.
    pub(in crate::broker) fn charge_session_copy(&mut self, copy: &mut Copied) {
        let ledger = &mut self.flow.ledger;
        if let Target::Queue(key) = copy.target
            && self.feeds[key].is_mqtt()
            && let Ok(topic) = Address::parse(&copy.message.destination, usize::MAX)
            && let Some(name) = &ledger.budgets.topic_pattern(topic.name)
        {
            let holder = Holder::Queue(key, self.feeds[key].number);
            copy.message.account = ledger.open(holder, Address { name, ..topic });
            copy.encoded_bytes = copy.message.encoded_len();
        }
    }

    pub(super) fn start_deliveries(
        &mut self,
        key: Key<Session>,
        credit: u32,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let session = &mut self.mqtt.sessions[key];
        let connection = session.connection.ok_or(Refusal::NotConnected)?;
        if session.credit == 0 {
            session.window = credit.max(1);
        }
        session.credit = credit.max(1);
        let credit = Credit::Outstanding(session.credit);
        let consumers = self.clients.connections[connection].subscriptions.keys();
        for id in consumers.copied().collect::<Vec<_>>() {
            self.set_credit(connection, (id, credit, None), effects)?;
        }
        self.attach_consumers(key, effects);
        Ok(Safe::Now)
    }

    /// Gives a started connection a consumer for each queue that it may read, and for no other.
    pub(super) fn attach_consumers(&mut self, key: Key<Session>, effects: &mut Vec<Effect>) {
        self.attach_session_queue(key, effects);
        let all = self.mqtt.sessions[key].subscriptions.iter();
        let shared = all.filter(|(_, one)| one.group.is_some());
        for number in shared.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.attach_group((key, number), effects);
        }
    }

    pub(super) fn attach_session_queue(&mut self, key: Key<Session>, effects: &mut Vec<Effect>) {
        if let Some(queue) = self.mqtt.sessions[key].queue {
            self.attach_consumer(key, (SESSION_QUEUE, queue), effects);
        }
    }

    pub(super) fn attach_group(&mut self, member: Member, effects: &mut Vec<Effect>) {
        let Some(group) = self.mqtt.subscription(member).group else {
            return;
        };
        if may_share(&self.mqtt, member) {
            let id = SubscriptionId(member.1.into());
            self.attach_consumer(member.0, (id, self.mqtt.groups[group].queue), effects);
        } else {
            self.detach_group(member, effects);
        }
    }

    pub(super) fn detach_group(&mut self, (key, number): Member, effects: &mut Vec<Effect>) {
        let id = SubscriptionId(number.into());
        if let Some(connection) = self.mqtt.sessions[key].connection
            && let Ok(consumer) = self.subscription(connection, id)
        {
            self.settle_unconfirmed(consumer);
            for feed in self.end_subscription(consumer) {
                self.dispatch(feed, effects);
            }
            self.unblock(connection, effects);
        }
    }

    fn attach_consumer(
        &mut self,
        key: Key<Session>,
        (id, queue): (SubscriptionId, Key<Feed>),
        effects: &mut Vec<Effect>,
    ) {
        let session = &self.mqtt.sessions[key];
        let Some(connection) = session.connection.filter(|_| session.credit > 0) else {
            return;
        };
        if self.subscription(connection, id).is_ok() {
            return;
        }
        let new = NewSubscription {
            source: Source::Feed(queue),
            credit: session.credit,
            ..NewSubscription::new(connection, &Subscribe::plain(id, "mqtt"))
        };
        let consumer = self.clients.subscribe(new, &mut self.memory);
        self.hold_named(consumer);
        self.enter_source(consumer);
        self.refill(consumer, effects);
    }

    /// Ends the QoS 0 deliveries of a connection that is closing: they must not be sent twice.
    pub(in crate::broker) fn settle_unconfirmed_of(&mut self, connection: Key<Connection>) {
        let consumers = self.clients.connections[connection].subscriptions.values();
        for consumer in consumers.copied().collect::<Vec<_>>() {
            self.settle_unconfirmed(consumer);
        }
        if self
            .limits
            .compatibility
            .selects(Difference::MqttExpiredDelivery)
            && let Ok(consumer) = self.subscription(connection, SESSION_QUEUE)
        {
            self.suspend_expiry(consumer);
        }
    }

    /// Lets unacknowledged QoS 1 deliveries outlive their expiry, as those of QoS 2 do (MQTT-4.4.0-1). Only the
    /// copies in memory change. Unsent messages keep expiring, so that they cannot fill an offline session's queue.
    fn suspend_expiry(&mut self, consumer: Key<Subscription>) {
        let outstanding = self.clients.subscriptions[consumer]
            .outstanding
            .values_mut();
        for entry in outstanding.filter(|entry| entry.message.expires_ms != 0) {
            suspend(Arc::make_mut(&mut entry.message));
        }
    }

    fn settle_unconfirmed(&mut self, consumer: Key<Subscription>) {
        let outstanding = self.clients.subscriptions[consumer].outstanding.iter();
        let is_qos_0 = |message: &Message| message.mqtt.as_ref().is_some_and(|it| it.qos == 0);
        let unconfirmed = outstanding.filter(|(_, entry)| is_qos_0(&entry.message));
        let unconfirmed: Vec<DeliveryId> = unconfirmed.map(|(delivery, _)| *delivery).collect();
        for delivery in unconfirmed {
            let range = delivery..=delivery;
            if let Some(taken) = self.clients.take_back(consumer, &range, &mut self.memory) {
                let acknowledged = self.acknowledged(consumer, taken, Disposition::Accepted);
                self.settle(acknowledged);
            }
        }
    }

    /// Applies a member's options to a copy from its group's queue, and restores a suspended expiry.
    pub(in crate::broker) fn adapt_delivery(
        &mut self,
        to: Key<Subscription>,
        delivery: &mut Delivery,
    ) {
        let Some(fields) = &delivery.message.mqtt else {
            return;
        };
        let connection = self.clients.subscriptions[to].connection;
        let Some(session) = self.clients.connections[connection].mqtt else {
            return;
        };
        let state = &self.mqtt.sessions[session];
        let number = u32::try_from(delivery.subscription.0).unwrap_or_default();
        let expires_ms = fields.expires_ms;
        let adapted = match state.subscriptions.get(&number) {
            Some(member) => Some(member.record.fields(fields.qos, fields.retain)),
            // A later master gives this position, and so its packet id, to a stored message.
            None if fields.qos == 1
                && state.record.is_persistent
                && !delivery.message.persistent =>
            {
                Some((**fields).clone())
            }
            None => None,
        };
        if expires_ms != 0 {
            Arc::make_mut(&mut delivery.message).expires_ms = expires_ms;
        }
        let Some(mut adapted) = adapted else {
            return;
        };
        let consumers = &self.clients.subscriptions;
        if adapted.qos > 0 {
            let volatile_epoch = (!delivery.message.persistent).then_some(self.epoch);
            let job = Job {
                subscription: number,
                sequence: consumers[to].outstanding[&delivery.delivery].sequence,
                shift: shift(self.packet_id_offset(), volatile_epoch),
            };
            let ids = self.mqtt.sessions[session]
                .shared_ids
                .get_or_insert_default();
            let known = delivery.redelivered.then(|| ids.find(job)).flatten();
            adapted.packet_id = ids
                .assign(job, known, to, delivery.delivery)
                .map_or(0, u32::from);
            ids.sweep(|consumer, id| match consumers.get(consumer) {
                Some(it) if it.outstanding.contains_key(&id) => Use::Outstanding,
                Some(_) => Use::Settled,
                None => Use::Abandoned,
            });
            // DUP tells a client that it may have had this packet itself.
            if delivery.subscription != SESSION_QUEUE {
                delivery.redelivered = known.is_some();
            }
        }
        if delivery.message.mqtt.as_deref() != Some(&adapted) {
            Arc::make_mut(&mut delivery.message).mqtt = Some(Box::new(adapted));
        }
    }
}
