//! Decides whether a consumer currently meets its policy's definition of a slow consumer.

use std::sync::Arc;

use crate::api::address::{Address, DestinationKind};
use crate::api::ids::DeliveryId;
use crate::api::mqtt::SESSION_QUEUE;
use crate::broker::Broker;
use crate::policy::Policy;
use crate::policy::slow_consumer::SlowConsumer;
use crate::state::connection::flow::Place;
use crate::state::connection::{Source, Subscription};
use crate::state::mqtt::Session;
use crate::state::queue::feed::{Feed, Owner};
use crate::util::slab::Key;

/// The deliveries that are checked for a subscription to several destinations.
const CANDIDATES_MAX: usize = 1_000;

/// The filters of an MQTT session that are searched for a policy.
const FILTERS_MAX: usize = 4;

/// A consumer's timer restarts whenever this value changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    Oldest(DeliveryId),
    Acknowledgements((u64, DeliveryId)),
    /// Only catching up counts.
    Behind,
}

/// The state of a consumer that is aborted unless it makes progress within the time limit of `policy`.
pub(super) struct Delay {
    pub(super) source: Source,
    /// Its oldest unacknowledged delivery from `source`.
    pub(super) oldest: Option<DeliveryId>,
    pub(super) progress: Progress,
    pub(super) policy: Arc<Policy>,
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
            return match self.clients.connections[consumer.connection].mqtt {
                Some(session) => self.mqtt_delay(consumer, session, oldest),
                None => self.delay_at(consumer, consumer.source, oldest),
            };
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
        if policy.abort_slow_after_ms == 0 || is_exempt(consumer, policy) {
            return None;
        }
        let acknowledgements = Progress::Acknowledgements(consumer.acknowledgements());
        let (is_slow, progress) = match policy.abort_slow_when {
            SlowConsumer::Holding => (is_shared(&self.feeds[feed?]), Progress::Oldest(oldest?)),
            SlowConsumer::Backlogged => (self.is_backlogged(consumer, feed?), acknowledgements),
            SlowConsumer::Stalled => (oldest.is_some(), acknowledgements),
            SlowConsumer::Idle => (true, acknowledgements),
        };
        is_slow.then(|| Delay {
            source,
            oldest,
            progress,
            policy: Arc::clone(policy),
        })
    }

    /// The consumer of an MQTT queue is a subscriber of topics, so their policies apply.
    fn mqtt_delay(
        &self,
        consumer: &Subscription,
        key: Key<Session>,
        oldest: Option<DeliveryId>,
    ) -> Option<Delay> {
        let Source::Feed(queue) = consumer.source else {
            return None;
        };
        let (session, feed) = (&self.mqtt.sessions[key], &self.feeds[queue]);
        let (name, policy) = self.mqtt_policy(consumer, session)?;
        let is_share = consumer.id != SESSION_QUEUE;
        // The credit may exceed the window, and the connection then keeps the rest.
        let is_backlogged = feed.depth() > u64::from(session.window) && oldest.is_some();
        // A persistent session keeps its backlog, and a subscriber that reconnects gets the retained messages again.
        // Disconnecting them helps only if they have stopped.
        let may_lose_backlog =
            !(is_share || session.record.is_persistent || self.mqtt.replays.contains(key));
        let waiting = feed.depth().saturating_sub(feed.in_flight);
        let is_far_behind = may_lose_backlog
            && waiting > 0
            && (waiting > u64::from(policy.pending_messages_max().max(session.window))
                || feed.bytes() > policy.pending_bytes_max()
                || self.is_full(Place::Queue(queue)));
        let acknowledgements = Progress::Acknowledgements(consumer.acknowledgements());
        let (is_slow, progress) = match policy.abort_slow_when {
            when if when.counts_backlog() && is_far_behind => (true, Progress::Behind),
            SlowConsumer::Holding => {
                let is_blocking = is_backlogged || waiting > 0 || self.is_full(Place::Queue(queue));
                (is_share || is_blocking, Progress::Oldest(oldest?))
            }
            SlowConsumer::Backlogged => (is_backlogged, acknowledgements),
            SlowConsumer::Stalled => (oldest.is_some(), acknowledgements),
            SlowConsumer::Idle => (true, acknowledgements),
        };
        let topic = self.topics_by_name.get(name);
        is_slow.then(|| Delay {
            source: topic.map_or(consumer.source, Source::Topic),
            oldest,
            progress,
            policy,
        })
    }

    /// The first policy with a time limit, and its topic: that of the oldest delivery, or of a filter that is
    /// stuck behind that delivery.
    fn mqtt_policy<'a>(
        &self,
        consumer: &'a Subscription,
        session: &'a Session,
    ) -> Option<(&'a str, Arc<Policy>)> {
        let oldest = consumer.outstanding.values().next();
        let oldest = oldest.and_then(|entry| entry.message.destination.strip_prefix("/topic/"));
        let subscriptions = session.subscriptions.values().take(FILTERS_MAX);
        let filters = subscriptions
            .filter(|one| one.group.is_none() && consumer.id == SESSION_QUEUE)
            .filter(|one| oldest.is_none_or(|name| !one.pattern.matches(name)))
            .map(|one| &*one.record.pattern);
        let kind = DestinationKind::Topic;
        let names = oldest.into_iter().chain(filters);
        names
            .map(|name| (name, self.limits.policies.of(Address { kind, name })))
            .find(|(_, policy)| policy.abort_slow_after_ms > 0)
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
