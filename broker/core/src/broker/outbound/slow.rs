//! Ends the subscriptions of topic subscribers that stay behind for too long, and of consumers that keep a message
//! from others for too long.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::effect::{Effect, Note};
use crate::api::ids::DeliveryId;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::outbound::expiry::LOOKS_MAX;
use crate::state::connection::{Source, Subscription};
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// After so many times the usual time between two looks, clients may not have been heard meanwhile.
const LOOKS_MISSED: u64 = 3;

/// Deliveries of one subscription that are looked at, where they are from several destinations.
const KEPT_LOOKS_MAX: usize = 1_000;

/// Consumers who may be cut off for what they keep.
#[derive(Debug, Default)]
struct Keepers {
    /// The oldest message that each has, and since when it has been seen to be that.
    seen: BTreeMap<Key<Subscription>, (DeliveryId, u64)>,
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
        for (key, refusal) in late {
            connections.insert(self.clients.subscriptions[key].connection);
            feeds.append(&mut self.cut_off(key, refusal, effects));
        }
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
    fn late_subscribers(&self) -> BTreeMap<Key<Subscription>, Refusal> {
        let slow = self.slow.subscribers.iter();
        let late = slow.filter_map(|(key, (since_ms, topic))| {
            let after_ms = self.topics.get(*topic)?.policy.abort_slow_after_ms;
            let subscription = &self.clients.subscriptions[*key];
            let refusal = || Refusal::TooSlow {
                subscription: subscription.id,
                destination: self.address(Target::Topic(*topic)).to_string(),
                after_ms,
                dropped: subscription.dropped,
            };
            let is_late = after_ms > 0 && self.now_ms.saturating_sub(*since_ms) >= after_ms;
            is_late.then(|| (*key, refusal()))
        });
        late.collect()
    }

    /// Looks at some consumers: who has had one message for too long that others could have.
    fn late_keepers(&mut self) -> BTreeMap<Key<Subscription>, Refusal> {
        let mut late = Vec::new();
        let mut next = self.slow.keepers.next;
        for (key, subscription) in self.clients.subscriptions.look_on(&mut next, LOOKS_MAX) {
            let connection = &self.clients.connections[subscription.connection];
            if !connection.waiting.is_empty() {
                // It may be working on that message, and wait for us.
                self.slow.keepers.seen.remove(&key);
                continue;
            }
            let Some((delivery, feed, after_ms)) = self.kept(subscription) else {
                self.slow.keepers.seen.remove(&key);
                continue;
            };
            let new = (delivery, self.now_ms);
            let seen = self.slow.keepers.seen.entry(key).or_insert(new);
            if seen.0 != delivery {
                *seen = new;
            }
            if self.now_ms.saturating_sub(seen.1) >= after_ms {
                late.push((key, delivery, feed, after_ms));
            }
        }
        self.slow.keepers.next = next;
        let blamed = late.into_iter().map(|(key, delivery, feed, after_ms)| {
            let source = Source::Feed(feed);
            self.tell_slow_consumer(source, key);
            self.clients.blame(key, delivery);
            let target = self
                .target_of(source)
                .expect("a feed is of one destination");
            let refusal = Refusal::KeptTooLong {
                subscription: self.clients.subscriptions[key].id,
                destination: self.address(target).to_string(),
                after_ms,
            };
            (key, refusal)
        });
        blamed.collect()
    }

    /// The oldest message that a consumer may not keep for ever, from where it is, and for how long it may.
    fn kept(&self, subscription: &Subscription) -> Option<(DeliveryId, Key<Feed>, u64)> {
        // Unless they are from several destinations, the first one tells of all.
        let looks = match &subscription.bundle {
            Some(bundle) if bundle.members.is_empty() => 0,
            Some(_) => KEPT_LOOKS_MAX,
            None => 1,
        };
        let mut oldest = subscription.outstanding.iter().take(looks);
        oldest.find_map(|(delivery, entry)| {
            let Source::Feed(key) = subscription.source_of(entry) else {
                return None;
            };
            let after_ms = patience_ms(&self.feeds[key]);
            (after_ms > 0).then_some((*delivery, key, after_ms))
        })
    }

    /// Ends a subscription. Its feeds are to be dispatched afterwards.
    fn cut_off(
        &mut self,
        key: Key<Subscription>,
        refusal: Refusal,
        effects: &mut Vec<Effect>,
    ) -> BTreeSet<Key<Feed>> {
        let connection = &self.clients.connections[self.clients.subscriptions[key].connection];
        let id = connection.id;
        if connection.behavior.logs_aborted_consumers {
            // Others' connections end with it, and the log says why.
            effects.push(Effect::Note(Note::CutOff {
                connection: id,
                refusal: refusal.clone(),
            }));
        }
        self.refuse(id, (None, refusal), effects);
        self.end_subscription(key)
    }
}

/// For how long a consumer may keep a message that others could have; 0: for ever.
fn patience_ms(feed: &Feed) -> u64 {
    let is_for_several = match &feed.owner {
        Owner::Queue(_) | Owner::Shared(_) => true,
        Owner::Durable(durable) => durable.record.shared,
    };
    if is_for_several {
        feed.policy.abort_slow_after_ms
    } else {
        0
    }
}
