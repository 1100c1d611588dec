//! The queries behind the management beans. They include temporary destinations, and count from the last reset.

use std::ops::Bound::{Excluded, Unbounded};

use replicamq_proto::management::v1::{
    BrokerStatistics, Cache, ConsumerStatistics, Counts, DestinationStatistics, DurableStatistics,
};

use crate::api::address::{Address, DestinationKind};
use crate::api::admin::{Destination, Failure, ManagedName, ProducerStatus};
use crate::api::ids::ConnectionId;
use crate::broker::{Broker, DestinationDetails, DestinationStatus};
use crate::state::connection::{Source, Subscription};
use crate::state::queue::feed::Feed;
use crate::state::topic::collection::DurableKey;
use crate::state::transaction::Target;
use crate::state::usage::Baseline;
use crate::util::slab::Key;

impl Broker {
    pub(in crate::broker) fn find_target(
        &self,
        address: Address<'_>,
        is_temporary: bool,
    ) -> Option<Target> {
        if is_temporary {
            self.named_temporary(address.kind, address.name)
        } else {
            self.named_target(address.kind, address.name)
        }
    }

    pub(in crate::broker) fn managed(&self, managed: &ManagedName) -> Result<Target, Failure> {
        let Destination { kind, ref name } = managed.destination;
        let found = self.find_target(Address { kind, name }, managed.is_temporary);
        found.ok_or_else(|| Failure::NotFound(managed.to_string()))
    }

    /// Whether a queue or topic exists. Temporary ones do not count.
    pub fn has_destination(&self, address: Address<'_>) -> bool {
        self.find_target(address, false).is_some()
    }

    /// One destination with its statistics.
    pub fn managed_destination(&self, name: &ManagedName) -> Result<DestinationDetails, Failure> {
        let target = self.managed(name)?;
        Ok(self.with_statistics(target, self.statuses(&[target]).remove(0)))
    }

    /// Up to `most` destinations of the same kind as `last` whose names follow its name.
    pub fn managed_destinations_after(
        &self,
        last: &ManagedName,
        most: usize,
    ) -> Vec<DestinationDetails> {
        let Destination { kind, name } = &last.destination;
        let targets: Vec<Target> = if last.is_temporary {
            self.temporaries_after(*kind, name).take(most).collect()
        } else if *kind == DestinationKind::Queue {
            let queues = self.queues_by_name.after(Some(name)).take(most);
            queues.map(|(_, key)| Target::Queue(*key)).collect()
        } else {
            let topics = self.topics_by_name.after(Some(name)).take(most);
            topics.map(|(_, key)| Target::Topic(*key)).collect()
        };
        let statuses = targets.iter().zip(self.statuses(&targets));
        statuses
            .map(|(target, status)| self.with_statistics(*target, status))
            .collect()
    }

    fn with_statistics(&self, target: Target, mut status: DestinationStatus) -> DestinationDetails {
        let (usage, queue) = match target {
            Target::Queue(key) => (&self.feeds[key].usage, Some(key)),
            Target::Topic(key) => (&self.topics[key].usage, None),
        };
        let (rare, policy) = (usage.rare(), self.policy_of(target));
        status.waiting = self.blocked_by(target);
        status.enqueued = status.enqueued.saturating_sub(rare.baseline.enqueued);
        status.dequeued = status.dequeued.saturating_sub(rare.baseline.dequeued) + rare.purged;
        let mut details = self.details_of(target, status);
        details.expired = details.expired.saturating_sub(rare.baseline.expired);
        let statistics = DestinationStatistics {
            dispatched: usage.dispatched,
            forwarded: rare.forwarded,
            received: rare.received,
            purged: rare.purged,
            browse_max: policy.browser_messages_max.into(),
            message_bytes: Some(usage.message_bytes),
            blocked_sends: rare.blocked_sends,
            blocked_ms: Some(rare.blocked_ms),
            cache: queue.map(|key| self.cache_of(&[key])),
            groups: queue.map_or(0, |key| self.feeds[key].groups.named().len() as u64),
            cached_messages_max: self.limits.window_messages_max as u64,
            duplicate_window: self.limits.duplicate_window,
            is_prioritized: policy.prioritized,
            is_always_retroactive: policy.always_retroactive,
            is_mqtt: self.is_hidden(target),
            temp_bytes: self.temp_usage(),
            temp_bytes_max: self.limits.temp_bytes_max,
        };
        details.statistics = Some(statistics.into());
        details
    }

    fn cache_of(&self, feeds: &[Key<Feed>]) -> Cache {
        let limits = &self.limits;
        let each_max = limits
            .window_bytes_max
            .saturating_add(limits.volatile_queue_bytes_max);
        let mut cache = Cache {
            bytes_max: each_max.saturating_mul(feeds.len()) as u64,
            ..Cache::default()
        };
        for feed in feeds.iter().map(|key| &self.feeds[*key]) {
            let stored = feed.backlog.kept_bytes() + feed.views.kept_bytes();
            cache.bytes += (stored + feed.volatile_bytes) as u64;
            cache.is_full |= feed.takes_all() && !feed.backlog.has_room(1, limits, &self.memory);
            cache.is_paging |= feed.backlog.has_gap();
        }
        cache
    }

    /// The names of a queue's message groups, each with the id of its consumer.
    pub fn message_groups(&self, queue: &ManagedName) -> Result<Vec<(String, String)>, Failure> {
        let Target::Queue(key) = self.managed(queue)? else {
            return Ok(Vec::new());
        };
        let groups = self.feeds[key].groups.named();
        Ok(groups
            .map(|(name, owner)| (name.to_owned(), self.consumer_id(self.head(owner))))
            .collect())
    }

    /// The statistics of the whole broker.
    pub fn broker_statistics(&self) -> BrokerStatistics {
        let baseline = self.traffic.usage.rare().baseline;
        BrokerStatistics {
            enqueued: self.traffic.enqueued - baseline.enqueued,
            dequeued: self.traffic.dequeued - baseline.dequeued + self.traffic.usage.rare().purged,
            transaction_messages_max: self.limits.transaction_sends_max,
            message_bytes: Some(self.traffic.usage.message_bytes),
            temp_bytes: self.temp_usage(),
            store_bytes: self.store_usage(),
            scheduled_bytes: self.agenda.totals.bytes,
            scheduled_bytes_max: self.limits.scheduled_bytes_max,
        }
    }

    pub(super) fn consumer_statistics(&self, consumer: &Subscription) -> ConsumerStatistics {
        let usage = &consumer.usage;
        let key = self.clients.connections[consumer.connection]
            .subscriptions
            .get(&consumer.id);
        let is_behind = key.is_some_and(|key| self.slow.subscribers.contains_key(key));
        let is_full = !matches!(consumer.source, Source::Topic(_))
            && (1..=consumer.outstanding.len()).contains(&(consumer.prefetch() as usize));
        let target = self.target_of(consumer.source);
        ConsumerStatistics {
            counts: Some(Counts {
                enqueued: consumer.enqueued().saturating_sub(usage.enqueued_before),
                dispatched: consumer.dispatched - usage.dispatched_before,
                dequeued: usage.consumed,
            }),
            dropped: consumer.dropped,
            priority: consumer.priority.into(),
            requested_pending_max: usage.requested_pending_max,
            pending_max: consumer.pending_max.explicit.messages.try_into().ok(),
            is_retroactive: usage.is_retroactive,
            is_no_local: consumer.leaves_out.is_some(),
            is_slow: is_behind || is_full,
            is_network: consumer.stream.is_some(),
            is_temporary: target.is_some_and(|target| self.is_temporary(target)),
        }
    }

    pub(in crate::broker) fn durable_feeds(&self, key: DurableKey) -> Vec<Key<Feed>> {
        match key {
            DurableKey::ToOne(key) => vec![key],
            DurableKey::ToSeveral(key) => self.durables.collections[key]
                .parts
                .values()
                .copied()
                .collect(),
        }
    }

    /// The monotonic counters of one topic's part of a durable subscription.
    pub(in crate::broker) fn durable_counters(&self, key: Key<Feed>) -> Baseline {
        let feed = &self.feeds[key];
        Baseline {
            // An inactive subscription does not count the messages that its topic stores for it.
            enqueued: feed.enqueued.max(feed.dequeued + self.depth_of(key)),
            dequeued: feed.dequeued,
            expired: feed.counters.expired,
        }
    }

    pub(super) fn durable_statistics(&self, key: DurableKey) -> DurableStatistics {
        let (feeds, mut counts) = (self.durable_feeds(key), Counts::default());
        for key in &feeds {
            let usage = &self.feeds[*key].usage;
            let (now, before) = (self.durable_counters(*key), usage.rare().baseline);
            counts.enqueued += now.enqueued.saturating_sub(before.enqueued);
            counts.dequeued += now.dequeued - before.dequeued;
            counts.dispatched += usage.dispatched;
        }
        DurableStatistics {
            counts: Some(counts),
            cache: Some(self.cache_of(&feeds)),
            is_no_local: self.durable_terms(key).is_some_and(|terms| terms.no_local),
        }
    }

    /// The registered producers of the connections after `last`, until there are at least `count`.
    pub fn producers_after(&self, last: Option<ConnectionId>, count: usize) -> Vec<ProducerStatus> {
        let mut found = Vec::new();
        for (id, key) in self
            .clients
            .by_id
            .range((last.map_or(Unbounded, Excluded), Unbounded))
        {
            let connection = &self.clients.connections[*key];
            let blocked = connection.waiting.iter().filter_map(|line| line.first());
            let blocked: Vec<_> = blocked
                .map(|command| self.producer_of(*key, command))
                .collect();
            found.extend(
                self.producers
                    .all_of(*key)
                    .map(|(name, aim)| ProducerStatus {
                        id: name.clone(),
                        connection: *id,
                        client_id: connection.client_id.clone(),
                        is_blocked: blocked.contains(name),
                        destination: aim.as_ref().map(|aim| ManagedName {
                            destination: Destination {
                                kind: aim.kind,
                                name: aim.name.clone(),
                            },
                            is_temporary: aim.is_temporary,
                        }),
                    }),
            );
            if found.len() >= count {
                break;
            }
        }
        found
    }
}
