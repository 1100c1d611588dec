//! Retained messages: the last one of each topic, stored and also kept in memory.
//!
//! A new subscription gets them a page at a time, as its queue drains. Live messages wait behind them; see
//! [`Replays`](crate::state::mqtt::replay::Replays).

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::Message;

use super::route::{is_retained, mark_copy, numbered, qos_of};
use super::subscribe::topic;
use crate::api::address::{ADVISORIES, DestinationKind};
use crate::api::effect::Effect;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::access::may_read;
use crate::compatibility::Difference;
use crate::keyspace::mqtt::retained_key;
use crate::message::retain;
use crate::state::connection::Subscription;
use crate::state::entry::{Entry, cost};
use crate::state::mqtt::retained::{Encoded, PAGE_BYTES_MAX, PAGE_MESSAGES_MAX};
use crate::state::mqtt::{Member, Session};
use crate::state::outbox::Safe;
use crate::state::queue::feed::{Feed, Lane};
use crate::state::topic::Topic;
use crate::state::transaction::{Copied, Target};
use crate::util::names::long_bytes;
use crate::util::slab::Key;
use crate::util::work;

/// The expired messages that one tick deletes.
const EXPIRED_MAX: usize = 2_000;

/// The sessions that one tick looks at, and the subscriptions of one session that get a page in a step.
const SESSIONS_MAX: usize = 500;
const SUBSCRIPTIONS_MAX: usize = 16;

/// A copy that shares no memory with the buffer that the message was read into.
pub(super) fn compacted(message: &Message) -> Message {
    let encoded = Bytes::from(message.encode_to_vec());
    Message::decode(encoded).expect("it was just encoded")
}

fn is_deletion(message: &Message) -> bool {
    message.body.is_empty() && message.external_body.is_none()
}

impl Broker {
    /// Refuses a message that would grow the retained messages beyond their limit.
    pub(in crate::broker) fn check_retained(&self, message: &Message) -> Result<(), Refusal> {
        let (retained, limit) = (&self.mqtt.retained, self.limits.retained_bytes_max);
        if retained.bytes() < limit
            || !is_retained(message)
            || is_deletion(message)
            || self.is_retained_remotely(message)
        {
            return Ok(());
        }
        if let Ok(address) = self.parse(&message.destination)
            && (address.kind == DestinationKind::Queue
                || !retained.grows_with(address.name, message))
        {
            return Ok(());
        }
        self.check_retained_space()
    }

    pub(in crate::broker) fn check_retained_space(&self) -> Result<(), Refusal> {
        let limit = self.limits.retained_bytes_max;
        if self.mqtt.retained.bytes() < limit {
            return Ok(());
        }
        Err(Refusal::LimitReached {
            what: "the total size of retained messages",
            limit: limit as u64,
            cure: "delete some by publishing an empty retained message, or raise mqtt_retained_bytes_max",
        })
    }

    /// A broker that sends its retained messages on demand forwards MQTT's retain flag without the property.
    fn is_retained_remotely(&self, message: &Message) -> bool {
        self.limits
            .compatibility
            .selects(Difference::RetainedMessages)
            && !message.broker_path.is_empty()
            && !retain::has_request(message)
    }

    /// Replaces or deletes the retained message of a topic, if `message` asks for that. With ActiveMQ
    /// compatibility the request is then removed, so that no subscriber or other broker gets it.
    pub(in crate::broker) fn retain_message(
        &mut self,
        key: Key<Topic>,
        message: &mut Message,
        encoded_bytes: &mut usize,
        effects: &mut Vec<Effect>,
    ) -> Safe {
        if !is_retained(message) {
            return Safe::Now;
        }
        if self.is_retained_remotely(message) {
            // A copy that was forwarded with the request would never be replaced.
            let name = self.topics[key].record.name.clone();
            if self
                .mqtt
                .retained
                .get(&name)
                .is_some_and(|it| !it.decode().broker_path.is_empty())
            {
                self.delete_retained(&name);
            }
            return Safe::Now;
        }
        let safe = self.store_retained(key, message, effects);
        if self
            .limits
            .compatibility
            .selects(Difference::RetainedMessages)
        {
            retain::clear(message);
            *encoded_bytes = message.encoded_len();
        }
        safe
    }

    fn store_retained(
        &mut self,
        key: Key<Topic>,
        message: &Message,
        effects: &mut Vec<Effect>,
    ) -> Safe {
        if self.is_temporary(Target::Topic(key))
            || self.topics[key].record.name.starts_with(ADVISORIES)
        {
            return Safe::Now;
        }
        if self.topics[key].enqueued == 0 {
            self.eviction.note_retaining(key);
        }
        let name = self.topics[key].record.name.clone();
        if !self.mqtt.replays.is_empty() {
            self.replay_before_replacement(&name, effects);
        }
        self.put_retained(&name, message);
        if message.persistent {
            self.outbox.everything()
        } else {
            Safe::Now
        }
    }

    /// Replaces the retained message of a topic.
    pub(in crate::broker) fn put_retained(&mut self, name: &str, message: &Message) {
        // The deletion releases the body of the earlier message.
        self.delete_retained(name);
        if !is_deletion(message) {
            let mut message = message.clone();
            if long_bytes(name) > 0 {
                message.destination = topic(name).to_string();
            }
            let (key, encoder) = (retained_key(name), &mut self.outbox.encoder);
            encoder.put_encoded(&key, &message, message.encoded_len());
            encoder.refer(&key, &message);
            self.mqtt.retained.insert(name, message);
        }
    }

    /// Returns whether the topic had a retained message.
    pub(in crate::broker) fn delete_retained(&mut self, topic: &str) -> bool {
        let existed = self.mqtt.retained.remove(topic);
        if existed {
            self.outbox.encoder.delete(&retained_key(topic));
        }
        existed
    }

    pub(super) fn expire_retained(&mut self) {
        for _ in 0..EXPIRED_MAX {
            let Some(topic) = self.mqtt.retained.first_expired(self.now_ms) else {
                return;
            };
            self.delete_retained(&topic);
        }
    }

    /// Gives the sessions their next pages in turn, and ends the holds that have lasted too long.
    pub(super) fn continue_replays(&mut self, effects: &mut Vec<Effect>) {
        self.mqtt.replays.renew();
        let budget = work::WorkBudget::default();
        let sessions = self.mqtt.replays.len().min(SESSIONS_MAX);
        for _ in 0..sessions {
            if !budget.is_used_up()
                && let Some(key) = self.mqtt.replays.next_to_page()
            {
                self.continue_replay(key, effects);
            } else if let Some(key) = self.mqtt.replays.next_to_check() {
                self.end_hold_if_due(key, effects);
            }
        }
    }

    /// Queues further pages for a session, if its client has taken most of the earlier ones.
    pub(super) fn continue_replay(&mut self, key: Key<Session>, effects: &mut Vec<Effect>) {
        for _ in 0..SUBSCRIPTIONS_MAX {
            let Some(member) = self
                .mqtt
                .replays
                .next_of(key)
                .filter(|_| self.wants_page(key))
            else {
                break;
            };
            self.replay_page(member, effects);
            if self.mqtt.sessions[key]
                .subscriptions
                .contains_key(&member.1)
            {
                self.put_subscription(member);
            }
            self.outbox.urge();
            if self.mqtt.replays.next_of(key) == Some(member) || work::is_step_used_up() {
                break;
            }
        }
        self.end_hold_if_due(key, effects);
    }

    /// Starts the replay of a subscription that has a `replay_from`, if its session is connected.
    pub(super) fn begin_replay(&mut self, member: Member) {
        let session = &self.mqtt.sessions[member.0];
        if let Some(queue) = session.queue.filter(|_| session.connection.is_some()) {
            let next = self.feeds[queue].next;
            self.mqtt.replays.begin(member, next, self.now_ms);
        }
    }

    pub(super) fn wants_page(&self, key: Key<Session>) -> bool {
        let Some(queue) = self.mqtt.sessions[key].queue.map(|it| &self.feeds[it]) else {
            return false;
        };
        let waiting = (queue.depth()).saturating_sub(queue.backlog.open().len() as u64);
        let bytes_max = PAGE_BYTES_MAX + self.mqtt.replays.held_bytes(key);
        let has_space = waiting <= PAGE_MESSAGES_MAX as u64 && queue.bytes() <= bytes_max as u64;
        (waiting == 0 || has_space) && !self.is_batch_full()
    }

    /// Queues the next page, and advances `replay_from`. The caller stores the subscription.
    pub(super) fn replay_page(&mut self, member: Member, effects: &mut Vec<Effect>) {
        let (replays, subscription) = (&self.mqtt.replays, self.mqtt.replaying(member));
        let from = subscription.record.replay_from.as_deref();
        let page = self.mqtt.retained.page(
            &subscription.pattern,
            from.unwrap_or_default(),
            replays.page_work(),
            |name| self.may_replay(member, name) && !replays.is_queued_early(member, name),
        );
        self.mqtt.replays.spend(page.work);
        work::charge(page.work as u64 * work::SCAN + page.messages.len() as u64 * work::MESSAGE);
        if !page.messages.is_empty() {
            self.mqtt.replays.note_progress(member.0, self.now_ms);
        }
        for (name, message) in page.messages {
            self.queue_retained(member, (&name, message), effects);
        }
        let is_last = page.next.is_none();
        match self.mqtt.replays.ended_mut(member) {
            Some(ended) => ended.record.replay_from = page.next,
            None => self.subscription_mut(member).record.replay_from = page.next,
        }
        if is_last {
            self.mqtt.replays.finish(member);
        }
        self.hand_out_fresh(effects);
    }

    fn may_replay(&self, member: Member, name: &str) -> bool {
        let rights = self.mqtt.sessions[member.0].rights.as_deref();
        !self.mqtt.replaying(member).record.hides(name)
            && rights.is_none_or(|rights| may_read(rights, topic(name)))
    }

    fn queue_retained(
        &mut self,
        member: Member,
        (name, message): (&str, Message),
        effects: &mut Vec<Effect>,
    ) {
        let session = &self.mqtt.sessions[member.0];
        let (Some(queue), Some(mut copy)) = (session.queue, self.retained_copy(name, message))
        else {
            return;
        };
        let record = &self.mqtt.replaying(member).record;
        let mut fields = numbered(record.fields(qos_of(&copy), false));
        fields.retain = true;
        let is_stored = session.record.is_persistent && fields.qos > 0 && copy.persistent;
        mark_copy(&mut copy, fields, is_stored);
        let sequence = self.feeds[queue].next;
        self.mqtt.replays.note_queued(member.0, sequence);
        self.publish_to(None, Copied::new(Target::Queue(queue), copy), effects);
    }

    /// Queues the message that a topic is about to lose, for the replays that have not reached it. A page would
    /// have the new message, which would then precede the older live ones that are being held.
    fn replay_before_replacement(&mut self, name: &str, effects: &mut Vec<Effect>) {
        let bytes = cost(name.len() + self.mqtt.retained.get(name).map_or(0, Encoded::len));
        for member in self.mqtt.index.find(name) {
            let from = self.mqtt.subscription(member).record.replay_from.as_deref();
            if from.is_some_and(|from| from <= name)
                && !self.is_batch_full()
                && self.may_replay(member, name)
                && self.mqtt.replays.queue_early(member, name, bytes)
                && let Some(message) = self.mqtt.retained.get(name).map(Encoded::decode)
            {
                self.queue_retained(member, (name, message), effects);
            }
        }
    }

    /// Takes the next message of a queue if it has to wait behind retained messages. Returns whether it did.
    pub(in crate::broker) fn hold_live(&mut self, queue: Key<Feed>, to: Key<Subscription>) -> bool {
        let connection = self.clients.subscriptions[to].connection;
        let session = self.clients.connections[connection].mqtt;
        let Some(key) = session.filter(|key| self.mqtt.sessions[*key].queue == Some(queue)) else {
            return false;
        };
        if self.release_live(key) {
            return true;
        }
        let feed = &mut self.feeds[queue];
        let next = feed.ready(Lane::All);
        if !next.is_some_and(|next| self.mqtt.replays.must_hold(key, next.sequence)) {
            return false;
        }
        let entry = feed.take(Lane::All, &mut self.memory);
        self.mqtt.replays.keep(key, entry.expect("it was ready"));
        true
    }

    /// Returns the held messages of a session to its queue if their wait is over, and says whether there were any.
    fn release_live(&mut self, key: Key<Session>) -> bool {
        let Some(queue) = self.mqtt.sessions[key].queue else {
            return false;
        };
        if !self.mqtt.replays.contains(key) {
            return false;
        }
        if !self.wants_page(key) {
            self.mqtt.replays.note_progress(key, self.now_ms);
        }
        let held = (self.mqtt.replays).release(key, &self.feeds[queue], self.now_ms);
        self.return_held(queue, held)
    }

    fn end_hold_if_due(&mut self, key: Key<Session>, effects: &mut Vec<Effect>) {
        if self.release_live(key)
            && let Some(queue) = self.mqtt.sessions[key].queue
        {
            self.dispatch(queue, effects);
        }
    }

    /// Returns whether there were any.
    pub(super) fn return_held(&mut self, queue: Key<Feed>, held: Vec<Entry>) -> bool {
        let is_any = !held.is_empty();
        for entry in held {
            self.feeds[queue].give_back(entry, &mut self.memory);
        }
        self.note_idle(queue);
        is_any
    }

    /// Completes a message of a page for delivery. `None` if it has expired.
    pub(in crate::broker) fn retained_copy(
        &self,
        name: &str,
        mut message: Message,
    ) -> Option<Message> {
        if (1..=self.now_ms).contains(&message.expires_ms) {
            return None;
        }
        self.outbox.encoder.bodies.pin(&mut message);
        message.destination = topic(name).to_string();
        Some(message)
    }
}
