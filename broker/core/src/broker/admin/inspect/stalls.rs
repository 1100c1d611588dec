//! Finds out why the messages of a destination are not moving. It mirrors the conditions in `outbound/dispatch.rs`.

use std::cmp::Reverse;

use crate::api::admin::{ConsumerStatus, Destination, Failure, Stall};
use crate::broker::Broker;
use crate::broker::network::lost::LostPeers;
use crate::broker::outbound::expiry::LOOKS_MAX;
use crate::state::connection::{Source, Subscription};
use crate::state::queue::feed::{Feed, Lane, Owner};
use crate::state::spill::Subscriber;
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// Consumers or subscriptions that are named for one kind of stall.
const NAMED_MAX: usize = 5;

/// A consumer that holds messages and settles none for this long is named.
const UNACKNOWLEDGED_MS: u64 = 10_000;

/// The number of deliveries that a consumer has settled, if it holds further ones.
fn settled_while_holding(consumer: &Subscription) -> Option<u64> {
    let holds = !consumer.outstanding.is_empty() && consumer.stream.is_none();
    holds.then(|| consumer.acknowledgements().0)
}

impl Broker {
    /// The reasons why a destination's messages are held up; empty if there are none.
    pub fn stalls(&self, destination: &Destination) -> Result<Vec<Stall>, Failure> {
        let target = self.existing(destination)?;
        let mut stalls = Vec::from_iter(self.producer_stall(target));
        stalls.extend(self.bridge_stalls(target));
        match target {
            Target::Queue(key) => {
                let feed = &self.feeds[key];
                let waiting = feed
                    .depth()
                    .saturating_sub(feed.backlog.open().len() as u64);
                stalls.extend(self.dispatch_stall(feed, waiting, target));
                stalls.extend(self.holds(key, target));
                stalls.extend(self.unacknowledged(key, target));
            }
            Target::Topic(key) => {
                let topic = &self.topics[key];
                stalls.extend(self.slow_subscribers(topic, target));
                stalls.extend(self.subscription_stalls(topic, target));
            }
        }
        Ok(stalls)
    }

    /// Includes producers that wait for the store or the disk rather than for the destination's own limit.
    fn producer_stall(&self, target: Target) -> Option<Stall> {
        let lines = self.flow.waiting();
        let lines =
            lines.filter_map(|(turn, key)| self.clients.connections[key].waiting_since(turn));
        let mut blocked = lines.filter(|waiting| waiting.target == target);
        Some(Stall::ProducersBlocked {
            reason: blocked.next()?.refusal.clone(),
            connections: 1 + blocked.count(),
        })
    }

    /// Why the `waiting` messages, which no consumer has taken, are not delivered.
    fn dispatch_stall(&self, feed: &Feed, waiting: u64, target: Target) -> Option<Stall> {
        if feed.is_paused() {
            return Some(Stall::Paused);
        }
        if waiting == 0 {
            return None;
        }
        let messages = waiting;
        let Some(first) = feed.consumers.get(0) else {
            let lost = LostPeers::new(self).consumer_of(target);
            return Some(
                lost.map_or(Stall::NoConsumer { messages }, |broker| Stall::BridgeLost {
                    broker,
                    messages,
                }),
            );
        };
        if feed.is_held_back() {
            return Some(Stall::AwaitingConsumers);
        }
        if feed.backlog.lowest_waiting(feed.next) >= feed.backlog.visible {
            // The messages only wait for their commit.
            return None;
        }
        if let Some(key) = feed.exclusive().filter(|_| feed.consumers.len() > 1) {
            let is_full = !self.head(key).can_take();
            let consumer = self.named_consumer(key, target);
            let is_stalled = is_full || !self.may_select(feed, key);
            return is_stalled.then_some(Stall::Exclusive { consumer, is_full });
        }
        let all = feed.consumers.iter().copied();
        let selecting: Vec<_> = all.filter(|key| self.may_select(feed, *key)).collect();
        if selecting.iter().any(|key| self.head(*key).can_take()) {
            return None;
        }
        let is_blocked_bridge = |key: &Key<Subscription>| {
            let stream = self.clients.subscriptions[*key].stream;
            stream.is_some_and(|stream| self.network.streams[stream].blocked.is_some())
        };
        if !selecting.is_empty() && selecting.iter().all(is_blocked_bridge) {
            return None;
        }
        let consumers = selecting.len();
        let with_credit = selecting.iter().find(|key| self.head(**key).has_credit());
        let named = with_credit.or(selecting.first()).unwrap_or(&first);
        let consumer = self.named_consumer(*named, target);
        Some(match (consumers, with_credit) {
            (0, _) => Stall::NoSelectorMatches { consumer, messages },
            (_, Some(_)) => Stall::OutstandingLimit { consumer },
            (_, None) => Stall::PrefetchFull {
                consumer,
                consumers,
            },
        })
    }

    /// False only if the consumer's selector has rejected every waiting message.
    fn may_select(&self, feed: &Feed, consumer: Key<Subscription>) -> bool {
        let visible = feed.backlog.visible;
        match self.clients.subscriptions[consumer].lane {
            Lane::All => true,
            Lane::Selected(view) => {
                let view = feed.views.get(view);
                view.is_some_and(|view| view.has_next() || view.is_behind(visible))
            }
        }
    }

    /// Messages that have been taken from the backlog but are with no consumer.
    fn holds(&self, key: Key<Feed>, target: Target) -> Vec<Stall> {
        let feed = &self.feeds[key];
        let owners = feed.groups.held_by_owner();
        // The groups of an ordered queue wait for their last consumers all the time, and are listed separately.
        let full =
            owners.filter(|(owner, _)| feed.ordered.is_none() && !self.head(*owner).can_take());
        let groups = full
            .take(NAMED_MAX)
            .map(|(owner, messages)| Stall::GroupHeld {
                consumer: self.named_consumer(owner, target),
                messages,
            });
        let mut stalls: Vec<Stall> = groups.collect();
        stalls.extend(self.clients.crashes.stalls(key, feed).take(NAMED_MAX));
        if let messages @ 1.. = feed.failed.waiting_count() {
            stalls.push(Stall::RedeliveryDelay { messages });
        }
        if let messages @ 1.. = feed.failed.avoidable_repeats
            && !feed.policy.trust_delivery_order
        {
            stalls.push(Stall::AvoidableRepeats { messages });
        }
        if let messages @ 1.. = feed.backlog.withheld_count() {
            stalls.push(Stall::Prepared { messages });
        }
        if feed.is_at_order_limit() {
            let messages_max = self.limits.ordered_messages_max;
            stalls.push(Stall::OrderLimit { messages_max });
        }
        stalls
    }

    /// Samples the progress of some consumers, from `next` on, so that acknowledgements need not record a time.
    pub(in crate::broker) fn sample_consumers(&mut self, mut next: usize) -> usize {
        let consumers = &mut self.clients.subscriptions;
        let some = consumers.look_on(&mut next, LOOKS_MAX);
        let samples: Vec<_> = some
            .map(|(key, it)| (key, settled_while_holding(it)))
            .collect();
        for (key, settled) in samples {
            consumers[key].usage.sample(settled, self.now_ms);
        }
        next
    }

    /// The consumers that hold messages of a feed and have settled none lately, each with that time.
    fn holding(&self, key: Key<Feed>) -> impl Iterator<Item = (u64, Key<Subscription>)> {
        self.feeds[key].consumers.iter().filter_map(move |member| {
            let consumer = self.head(*member);
            let settled = settled_while_holding(consumer);
            let stalled_ms = consumer.usage.stalled_ms(settled, self.now_ms);
            let mut held = consumer.outstanding.values();
            (stalled_ms >= UNACKNOWLEDGED_MS
                && held.any(|entry| consumer.source_of(entry) == Source::Feed(key)))
            .then_some((stalled_ms, *member))
        })
    }

    pub(super) fn longest_hold_ms(&self, key: Key<Feed>) -> u64 {
        if self.feeds[key].in_flight == 0 {
            return 0;
        }
        self.holding(key).map(|(ms, _)| ms).max().unwrap_or(0)
    }

    /// The consumers that have held messages of a feed for the longest time without settling one.
    fn unacknowledged(&self, key: Key<Feed>, target: Target) -> impl Iterator<Item = Stall> {
        let mut stalled: Vec<_> = self.holding(key).collect();
        stalled.sort_by_key(|(stalled_ms, _)| Reverse(*stalled_ms));
        let named = stalled.into_iter().take(NAMED_MAX);
        named.map(move |(stalled_ms, member)| Stall::Unacknowledged {
            consumer: self.named_consumer(member, target),
            stalled_ms,
        })
    }

    fn slow_subscribers(&self, topic: &Topic, target: Target) -> Vec<Stall> {
        let all = topic.subscribers.iter().map(|key| (*key, self.head(*key)));
        let mut slow: Vec<_> = all.filter(|(_, one)| !one.pending.is_empty()).collect();
        slow.sort_by_key(|(_, one)| Reverse(one.pending.len()));
        slow.truncate(NAMED_MAX);
        let stall = |(key, one): (_, &Subscription)| Stall::SlowSubscriber {
            consumer: self.named_consumer(key, target),
            dropped: one.dropped,
        };
        slow.into_iter().map(stall).collect()
    }

    /// The stalls of the durable and shared subscriptions with the largest backlogs.
    fn subscription_stalls(&self, topic: &Topic, target: Target) -> Vec<Stall> {
        let depth = |key: Key<Feed>| match &self.feeds[key] {
            feed if matches!(feed.owner, Owner::Shared(_)) => {
                let backlog = &feed.backlog;
                let spilled = self.spills.messages(Subscriber::Shared(key));
                (backlog.open().len() + spilled) as u64 + u64::from(backlog.ready().is_some())
            }
            _ => self.depth_of(key),
        };
        let mut feeds: Vec<_> = topic.feeds().map(|key| (depth(key), key)).collect();
        feeds.retain(|(depth, _)| *depth > 0);
        feeds.sort_by_key(|(depth, _)| Reverse(*depth));
        let stalls = feeds.into_iter().map(|(depth, key)| {
            let feed = &self.feeds[key];
            let messages = depth.saturating_sub(feed.backlog.open().len() as u64);
            let mut stalls = self.holds(key, target);
            stalls.extend(match &feed.owner {
                Owner::Durable(durable) if feed.consumers.is_empty() => {
                    let own = (&durable.record.client_id, &durable.record.name);
                    let whole = durable
                        .collection
                        .map(|key| &self.durables.collections[key].record);
                    let (client_id, name) = whole.map_or(own, |one| (&one.client_id, &one.name));
                    (messages > 0).then(|| Stall::InactiveDurable {
                        client_id: client_id.clone(),
                        name: name.clone(),
                        messages,
                    })
                }
                Owner::Durable(_) | Owner::Shared(_) | Owner::Queue(_) => {
                    self.dispatch_stall(feed, messages, target)
                }
            });
            stalls.extend(self.unacknowledged(key, target));
            stalls
        });
        let stalled = stalls.filter(|stalls| !stalls.is_empty());
        stalled.take(NAMED_MAX).flatten().collect()
    }

    /// The subscription whose credit a consumer uses, which its client knows.
    pub(super) fn head(&self, key: Key<Subscription>) -> &Subscription {
        &self.clients.subscriptions[self.clients.head_of(key)]
    }

    pub(super) fn named_consumer(&self, key: Key<Subscription>, target: Target) -> ConsumerStatus {
        self.consumer_status(self.head(key), Some(target))
    }
}
