//! Gives retained messages to the retroactive topic consumers of other protocols, with ActiveMQ compatibility.

use std::sync::Arc;

use prost::Message as _;
use replicamq_proto::store::v1::Message;

use super::subscribe::topic;
use crate::api::address::DestinationKind;
use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::broker::access::may_read;
use crate::compatibility::Difference;
use crate::message::retain;
use crate::pattern::Pattern;
use crate::state::connection::{Source, Subscription};
use crate::state::entry::{Entry, Held};
use crate::state::mqtt::retained::Cursor;
use crate::state::topic::{Publication, Topic};
use crate::util::slab::Key;

/// The pages that one tick gives out.
const PAGES_MAX: usize = 4;

impl Broker {
    /// Starts the replay for a new subscription. Its wildcards also match topics that were deleted as unused.
    pub(in crate::broker) fn give_retained(
        &mut self,
        key: Key<Subscription>,
        effects: &mut Vec<Effect>,
    ) {
        let subscription = &self.clients.subscriptions[key];
        if self.mqtt.retained.len() == 0
            || !self
                .limits
                .compatibility
                .selects(Difference::RetainedMessages)
            || !matches!(subscription.source, Source::Topic(_) | Source::Several)
        {
            return;
        }
        let named = self.named_by(subscription).into_iter();
        let named = named
            .filter(|target| !self.is_temporary(*target))
            .map(|target| self.address(target));
        let named = named.filter_map(|it| Some((it.kind, Pattern::parse(it.name).ok()?)));
        let wildcards = subscription
            .bundle
            .iter()
            .flat_map(|it| it.patterns.clone());
        let topics = named
            .chain(wildcards)
            .filter(|(kind, _)| *kind == DestinationKind::Topic);
        let patterns: Vec<Pattern> = topics.map(|(_, pattern)| pattern).collect();
        let mut joined = subscription.bundle.iter().flat_map(|it| &it.topics);
        let may_want = subscription.usage.is_retroactive
            || patterns
                .iter()
                .any(|it| self.is_always_retroactive(&it.to_string()))
            || joined.any(|it| self.topics[*it].policy.always_retroactive);
        if may_want && let Some(cursor) = Cursor::new(&self.mqtt.retained, patterns.into_iter()) {
            self.replay_to_consumer(key, cursor, effects);
        }
    }

    fn is_always_retroactive(&self, name: &str) -> bool {
        self.limits.policies.of(topic(name)).always_retroactive
    }

    /// Finds a topic, and creates it again if only its retained message is left.
    pub(in crate::broker) fn topic_to_recover(&mut self, name: &str) -> Option<Key<Topic>> {
        if self
            .limits
            .compatibility
            .selects(Difference::RetainedMessages)
            && self.mqtt.retained.get(name).is_some()
        {
            // The consumer is not its creator.
            let creator = self.quotas.creator.take();
            let topic = self.topic(name).ok();
            self.quotas.creator = creator;
            return topic;
        }
        self.topics_by_name.get(name)
    }

    /// The retained message of a topic, for a new durable subscription or consumer queue. It has no sequence.
    pub(in crate::broker) fn retained_publication(&self, key: Key<Topic>) -> Option<Publication> {
        let name = &self.topics[key].record.name;
        let encoded = self.mqtt.retained.get(name).filter(|_| {
            self.limits
                .compatibility
                .selects(Difference::RetainedMessages)
        })?;
        let mut message = self.retained_copy(name, encoded.decode())?;
        retain::mark(&mut message);
        Some(Publication {
            topic: key,
            sequence: 0,
            from: None,
            encoded_bytes: message.encoded_len(),
            message: Arc::new(message),
            is_stored: false,
            batch: 0,
            is_heard: true,
            is_imported: false,
        })
    }

    /// Gives further pages to the consumers that have taken the earlier ones.
    pub(super) fn continue_consumer_replays(&mut self, effects: &mut Vec<Effect>) {
        let mut pages = 0;
        for (key, cursor) in std::mem::take(&mut self.mqtt.consumer_replays) {
            let Some(pending) = self.clients.subscriptions.get(key).map(|it| &it.pending) else {
                continue;
            };
            if pages < PAGES_MAX && pending.is_empty() && pending.spilled == 0 {
                pages += 1;
                self.replay_to_consumer(key, cursor, effects);
            } else {
                self.mqtt.consumer_replays.push((key, cursor));
            }
        }
    }

    fn replay_to_consumer(
        &mut self,
        key: Key<Subscription>,
        mut cursor: Cursor,
        effects: &mut Vec<Effect>,
    ) {
        let subscription = &self.clients.subscriptions[key];
        let rights = self.clients.connections[subscription.connection]
            .rights
            .as_deref();
        let is_wanted = |name: &str| {
            (subscription.usage.is_retroactive || self.is_always_retroactive(name))
                && rights.is_none_or(|rights| may_read(rights, topic(name)))
        };
        for (name, message) in cursor.advance(&self.mqtt.retained, is_wanted) {
            if let Some(message) = self.retained_copy(&name, message) {
                self.offer_retained(key, &name, message);
            }
        }
        if !cursor.is_done() {
            self.mqtt.consumer_replays.push((key, cursor));
        }
        self.dispatch_pending(key, effects);
    }

    fn offer_retained(&mut self, key: Key<Subscription>, name: &str, mut message: Message) {
        retain::mark(&mut message);
        let subscription = &mut self.clients.subscriptions[key];
        if !subscription.wants(&message) {
            return;
        }
        subscription.arrived += 1;
        let bytes = message.encoded_len();
        let mut entry = Entry::new(subscription.arrived, Arc::new(message), bytes, Held::Copy);
        // Like any pending copy, it may outlive its topic.
        let topic = self.topics_by_name.get(name).unwrap_or_else(Key::nothing);
        entry.source = Some(Source::Topic(topic));
        subscription.pending.insert(entry);
    }
}
