//! Retained messages: the last one of each topic, stored and also kept in memory.
//!
//! A new subscription gets them a page at a time, as its queue drains. Each page has the current
//! messages, so an older one never follows a newer one.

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
use crate::state::mqtt::retained::{PAGE_BYTES_MAX, PAGE_MESSAGES_MAX};
use crate::state::mqtt::{Member, Session};
use crate::state::outbox::Safe;
use crate::state::topic::Topic;
use crate::state::transaction::{Copied, Target};
use crate::util::names::long_bytes;
use crate::util::slab::Key;

/// Pages that one step or tick queues, and expired messages that one tick deletes.
pub(super) const PAGES_MAX: usize = 4;
const EXPIRED_MAX: usize = 2_000;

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
        let safe = self.store_retained(key, message);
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

    fn store_retained(&mut self, key: Key<Topic>, message: &Message) -> Safe {
        if self.is_temporary(Target::Topic(key))
            || self.topics[key].record.name.starts_with(ADVISORIES)
        {
            return Safe::Now;
        }
        if self.topics[key].enqueued == 0 {
            self.eviction.note_retaining(key);
        }
        let name = self.topics[key].record.name.clone();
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

    /// Queues further pages for one session, or for any, where the client has taken most of the earlier ones.
    pub(super) fn continue_replays(
        &mut self,
        only: Option<Key<Session>>,
        effects: &mut Vec<Effect>,
    ) {
        let replays = &self.mqtt.replays;
        let candidates = match only {
            Some(key) => replays.range((key, 0)..=(key, u32::MAX)),
            None => replays.range(..),
        };
        let ready = candidates.filter(|member| self.wants_page(member.0));
        for member in ready.take(PAGES_MAX).copied().collect::<Vec<_>>() {
            if !self.is_batch_full() && self.wants_page(member.0) {
                self.replay_page(member, effects);
                self.put_subscription(member);
                self.outbox.urge();
            }
        }
    }

    fn wants_page(&self, key: Key<Session>) -> bool {
        let session = &self.mqtt.sessions[key];
        let queue = session.queue.map(|queue| &self.feeds[queue]);
        session.connection.is_some()
            && queue.is_some_and(|queue| {
                queue.depth() <= PAGE_MESSAGES_MAX as u64 && queue.bytes() <= PAGE_BYTES_MAX as u64
            })
    }

    /// Queues the next page, and advances `replay_from`. The caller stores the subscription.
    pub(super) fn replay_page(&mut self, member: Member, effects: &mut Vec<Effect>) {
        // One SUBSCRIBE can have thousands of filters, whose first pages must not all be queued at once.
        let is_deferred = self.is_batch_full() || !self.wants_page(member.0);
        if is_deferred && self.mqtt.retained.len() > 0 {
            self.mqtt.replays.insert(member);
            return;
        }
        let (copies, next) = self.read_page(member);
        if next.is_some() {
            self.mqtt.replays.insert(member);
        } else {
            self.mqtt.replays.remove(&member);
        }
        self.subscription_mut(member).record.replay_from = next;
        for copy in copies {
            self.publish_to(None, copy, effects);
        }
        self.hand_out_fresh(effects);
    }

    /// The copies of a page, and the topic at which the next one starts.
    fn read_page(&self, member: Member) -> (Vec<Copied>, Option<String>) {
        let (session, subscription) = (
            &self.mqtt.sessions[member.0],
            self.mqtt.subscription(member),
        );
        let (record, pattern) = (&subscription.record, &subscription.pattern);
        let (Some(queue), Some(from)) = (session.queue, record.replay_from.as_deref()) else {
            return (Vec::new(), None);
        };
        let rights = session.rights.as_deref();
        let page = self.mqtt.retained.page(pattern, from, |name| {
            !record.hides(name) && rights.is_none_or(|rights| may_read(rights, topic(name)))
        });
        let copies = page.messages.into_iter().filter_map(|(name, message)| {
            let mut copy = self.retained_copy(&name, message)?;
            let mut fields = numbered(record.fields(qos_of(&copy), false));
            fields.retain = true;
            let is_stored = session.record.is_persistent && fields.qos > 0 && copy.persistent;
            mark_copy(&mut copy, fields, is_stored);
            Some(Copied::new(Target::Queue(queue), copy))
        });
        (copies.collect(), page.next)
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
