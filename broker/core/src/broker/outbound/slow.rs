//! Ends the subscriptions of topic subscribers that stay behind for too long, and of consumers that keep a message
//! from others for too long.

mod delay;

use std::collections::{BTreeMap, BTreeSet};

use self::delay::{Progress, is_exempt};
use crate::api::effect::{Effect, Note};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::outbound::expiry::LOOKS_MAX;
use crate::policy::Policy;
use crate::state::connection::Subscription;
use crate::state::queue::feed::Feed;
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// After so many times the usual time between two looks, clients may not have been heard meanwhile.
const LOOKS_MISSED: u64 = 3;

/// The decision to abort a consumer.
struct Abort {
    refusal: Refusal,
    closes_connection: bool,
}

impl Abort {
    fn new(refusal: Refusal, policy: &Policy) -> Self {
        Self {
            refusal,
            closes_connection: policy.abort_slow_connection,
        }
    }
}

/// Consumers who may be cut off for what they keep.
#[derive(Debug, Default)]
struct Keepers {
    /// The progress of each, and since when it has been unchanged.
    seen: BTreeMap<Key<Subscription>, (Progress, u64)>,
    /// Where the next look begins.
    next: usize,
    looked_ms: u64,
    /// The batch that was to be committed next at the last look.
    awaited: Option<u64>,
}

/// The consumers that may be aborted for being slow.
#[derive(Debug, Default)]
pub(in crate::broker) struct SlowConsumers {
    /// Subscribers of topics who are far behind: since when, and of which topic first.
    pub(in crate::broker) subscribers: BTreeMap<Key<Subscription>, (u64, Key<Topic>)>,
    keepers: Keepers,
}

impl SlowConsumers {
    pub(in crate::broker) fn forget(&mut self, key: Key<Subscription>) {
        self.subscribers.remove(&key);
        self.keepers.seen.remove(&key);
    }
}

impl Broker {
    /// Ends the subscriptions of those who were slow for longer than their policy allows. Costs nothing where
    /// none says so.
    pub(in crate::broker) fn abort_slow(&mut self, effects: &mut Vec<Effect>) {
        if !self.limits.policies.aborts_slow() {
            return;
        }
        if !self.has_listened() {
            self.slow.keepers.seen.clear();
            for (since_ms, _) in self.slow.subscribers.values_mut() {
                *since_ms = self.now_ms;
            }
        }
        let mut late = self.late_keepers();
        late.append(&mut self.late_subscribers());
        // All of them go first, or they would get what the others had.
        let (mut feeds, mut connections) = (BTreeSet::new(), BTreeSet::new());
        let mut closing = BTreeSet::new();
        for (key, mut abort) in late {
            let connection = self.clients.subscriptions[key].connection;
            connections.insert(connection);
            // MQTT cannot end one consumer, and a client that has stopped reading would not notice the refusal.
            let is_mqtt = self.clients.connections[connection].mqtt.is_some();
            abort.closes_connection &= !is_mqtt;
            closing.extend((abort.closes_connection || is_mqtt).then_some(connection));
            feeds.append(&mut self.cut_off(key, abort, effects));
        }
        for key in closing {
            let connection = self.clients.connections[key].id;
            self.disconnect(key, effects);
            effects.push(Effect::Replaced { connection });
        }
        // Temporary queues have gone with their connections.
        feeds.retain(|feed| self.feeds.get(*feed).is_some());
        for feed in feeds {
            self.dispatch(feed, effects);
        }
        for connection in connections {
            self.unblock(connection, effects);
        }
    }

    /// Whether clients could acknowledge anything since the last look: not if the broker stood still, the
    /// calendar jumped, or the log is so slow that no commands may be taken.
    fn has_listened(&mut self) -> bool {
        let (keepers, now_ms) = (&mut self.slow.keepers, self.now_ms);
        let looked_ms = std::mem::replace(&mut keepers.looked_ms, now_ms);
        let awaited = self.outbox.awaited();
        let before = std::mem::replace(&mut keepers.awaited, awaited);
        let late_ms = looked_ms.saturating_add(LOOKS_MISSED * self.limits.expiry_interval_ms);
        (looked_ms..late_ms).contains(&now_ms) && (awaited.is_none() || awaited != before)
    }

    /// Subscribers of topics who have been behind for too long.
    fn late_subscribers(&self) -> BTreeMap<Key<Subscription>, Abort> {
        let slow = self.slow.subscribers.iter();
        let late = slow.filter_map(|(key, (since_ms, topic))| {
            let policy = &self.topics.get(*topic)?.policy;
            let after_ms = policy.abort_slow_after_ms;
            let subscription = &self.clients.subscriptions[*key];
            let refusal = || Refusal::TooSlow {
                subscription: subscription.id,
                destination: self.address(Target::Topic(*topic)).to_string(),
                after_ms,
                dropped: subscription.dropped,
            };
            let is_late = after_ms > 0 && self.now_ms.saturating_sub(*since_ms) >= after_ms;
            let applies =
                policy.abort_slow_when.counts_backlog() && !is_exempt(subscription, policy);
            (is_late && applies).then(|| (*key, Abort::new(refusal(), policy)))
        });
        late.collect()
    }

    /// Checks some consumers, and returns those that have made no progress for too long.
    fn late_keepers(&mut self) -> BTreeMap<Key<Subscription>, Abort> {
        let mut late = Vec::new();
        let mut next = self.slow.keepers.next;
        for (key, subscription) in self.clients.subscriptions.look_on(&mut next, LOOKS_MAX) {
            // A client with a blocked send may need that send to finish its message.
            let connection = &self.clients.connections[subscription.connection];
            let Some(delay) = self.delay(key).filter(|_| connection.waiting.is_empty()) else {
                self.slow.keepers.seen.remove(&key);
                continue;
            };
            let new = (delay.progress, self.now_ms);
            let seen = self.slow.keepers.seen.entry(key).or_insert(new);
            if seen.0 != delay.progress {
                *seen = new;
            }
            if self.now_ms.saturating_sub(seen.1) >= delay.policy.abort_slow_after_ms {
                late.push((key, delay));
            }
        }
        self.slow.keepers.next = next;
        let blamed = late.into_iter().map(|(key, delay)| {
            self.tell_slow_consumer(delay.source, key);
            if let Some(delivery) = delay.oldest {
                self.clients.blame(key, delivery);
            }
            let target = self
                .target_of(delay.source)
                .expect("a delay is of one destination");
            let refusal = Refusal::KeptTooLong {
                subscription: self.clients.subscriptions[key].id,
                destination: self.address(target).to_string(),
                after_ms: delay.policy.abort_slow_after_ms,
            };
            (key, Abort::new(refusal, &delay.policy))
        });
        blamed.collect()
    }

    /// Ends a subscription. Its feeds are to be dispatched afterwards.
    fn cut_off(
        &mut self,
        key: Key<Subscription>,
        abort: Abort,
        effects: &mut Vec<Effect>,
    ) -> BTreeSet<Key<Feed>> {
        let connection = &self.clients.connections[self.clients.subscriptions[key].connection];
        let (id, is_mqtt) = (connection.id, connection.mqtt.is_some());
        if connection.behavior.logs_aborted_consumers || abort.closes_connection {
            // Others' connections end with it, and the log says why.
            effects.push(Effect::Note(Note::CutOff {
                connection: id,
                refusal: abort.refusal.clone(),
            }));
        }
        // A failover client would not restore a consumer that it was told to close.
        if !abort.closes_connection {
            self.refuse(id, (None, abort.refusal), effects);
        }
        if is_mqtt {
            // The end of its connection follows, and settles its QoS 0 deliveries first.
            return BTreeSet::new();
        }
        self.end_subscription(key)
    }
}
