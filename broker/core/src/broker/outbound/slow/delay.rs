//! Decides whether a consumer currently meets its policy's definition of a slow consumer.

use crate::api::ids::DeliveryId;
use crate::broker::Broker;
use crate::policy::Policy;
use crate::policy::slow_consumer::SlowConsumer;
use crate::state::connection::{Source, Subscription};
use crate::state::queue::feed::{Feed, Owner};
use crate::util::slab::Key;

/// The deliveries that are checked for a subscription to several destinations.
const CANDIDATES_MAX: usize = 1_000;

/// A consumer's timer restarts whenever this value changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    Oldest(DeliveryId),
    Acknowledgements((u64, DeliveryId)),
}

/// The state of a consumer that is aborted unless it makes progress within `after_ms`.
pub(super) struct Delay {
    pub(super) source: Source,
    /// Its oldest unacknowledged delivery from `source`.
    pub(super) oldest: Option<DeliveryId>,
    pub(super) progress: Progress,
    pub(super) after_ms: u64,
}

impl Broker {
    pub(super) fn delay(&self, key: Key<Subscription>) -> Option<Delay> {
        // The head of a bundle holds the deliveries of its members.
        if self.clients.head(key).is_some() {
            return None;
        }
        let consumer = &self.clients.subscriptions[key];
        let Some(bundle) = &consumer.bundle else {
            let oldest = consumer.outstanding.keys().next().copied();
            return self.delay_at(consumer, consumer.source, oldest);
        };
        let deliveries = consumer.outstanding.iter();
        let queues = bundle.members.keys().copied().map(Source::Feed);
        let sources = queues.chain(bundle.topics.iter().copied().map(Source::Topic));
        deliveries
            .map(|(id, entry)| (consumer.source_of(entry), Some(*id)))
            .chain(sources.take(1).map(|source| (source, None)))
            .take(if bundle.members.is_empty() {
                1
            } else {
                CANDIDATES_MAX
            })
            .find_map(|(source, oldest)| self.delay_at(consumer, source, oldest))
    }

    fn delay_at(
        &self,
        consumer: &Subscription,
        source: Source,
        oldest: Option<DeliveryId>,
    ) -> Option<Delay> {
        let (policy, feed) = match source {
            Source::Feed(key) => (&self.feeds[key].policy, Some(key)),
            Source::Topic(key) => (&self.topics.get(key)?.policy, None),
            Source::Browse(_) | Source::Several => return None,
        };
        let after_ms = policy.abort_slow_after_ms;
        if after_ms == 0 || is_exempt(consumer, policy) {
            return None;
        }
        let acknowledgements = Progress::Acknowledgements(consumer.acknowledgements());
        let (is_slow, progress) = match policy.abort_slow_when {
            SlowConsumer::Holding => (is_shared(&self.feeds[feed?]), Progress::Oldest(oldest?)),
            SlowConsumer::Backlogged => (self.is_backlogged(consumer, feed?), acknowledgements),
            SlowConsumer::Stalled => (oldest.is_some(), acknowledgements),
            SlowConsumer::Idle => (true, acknowledgements),
        };
        is_slow.then_some(Delay {
            source,
            oldest,
            progress,
            after_ms,
        })
    }

    /// Whether messages wait for a consumer whose prefetch is full. A consumer that pulls has no prefetch to fill.
    fn is_backlogged(&self, consumer: &Subscription, feed: Key<Feed>) -> bool {
        let member = consumer
            .bundle
            .as_ref()
            .and_then(|it| it.members.get(&feed));
        let lane = member.map_or(consumer.lane, |it| self.clients.subscriptions[*it].lane);
        let is_full = consumer.prefetch() > 0 && !consumer.has_credit();
        is_full && self.feeds[feed].ready(lane).is_some()
    }
}

/// ActiveMQ's strategies ignore bridges. A JMS connection acknowledges its advisories only in large batches.
pub(super) fn is_exempt(consumer: &Subscription, policy: &Policy) -> bool {
    policy.abort_slow_when != SlowConsumer::Holding
        && (consumer.stream.is_some() || consumer.hears_advisories)
}

/// Whether the feed can have several consumers.
fn is_shared(feed: &Feed) -> bool {
    match &feed.owner {
        Owner::Queue(_) | Owner::Shared(_) => true,
        Owner::Durable(durable) => durable.record.shared,
    }
}
