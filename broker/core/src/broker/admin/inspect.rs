//! Administrative queries that are answered from memory: details of destinations, and totals.

mod clients;
mod management;
mod stalls;
mod waiting;

use crate::api::address::DestinationKind;
use crate::api::admin::{
    Destination, DurableDetails, Failure, GroupWait, GroupWaits, QueuedMessage, Totals, arrival_ms,
};
use crate::broker::{Broker, DestinationDetails, DestinationStatus, DurableStatus};
use crate::state::queue::feed::{Feed, Owner};
use crate::state::statistics::Counters;
use crate::state::topic::Topic;
use crate::state::topic::collection::DurableKey;
use crate::state::transaction::Target;
use waiting::WaitingGroups;

impl Broker {
    pub(in crate::broker) fn existing(&self, destination: &Destination) -> Result<Target, Failure> {
        let found = self.named_target(destination.kind, &destination.name);
        found.ok_or_else(|| Failure::NotFound(destination.to_string()))
    }

    pub(in crate::broker) fn named_target(
        &self,
        kind: DestinationKind,
        name: &str,
    ) -> Option<Target> {
        match kind {
            DestinationKind::Queue => self.queues_by_name.get(name).map(Target::Queue),
            DestinationKind::Topic => self.topics_by_name.get(name).map(Target::Topic),
        }
    }

    /// The status and the details of one destination.
    pub fn destination(&self, destination: &Destination) -> Result<DestinationDetails, Failure> {
        let target = self.existing(destination)?;
        let mut status = self.statuses(&[target]).remove(0);
        status.waiting = self.blocked_by(target);
        Ok(self.details_of(target, status))
    }

    /// Like `destinations_after`, with the details of each.
    pub fn destination_details_after(
        &self,
        last: Option<&DestinationStatus>,
        most: usize,
    ) -> Vec<DestinationDetails> {
        let detailed = |status: DestinationStatus| {
            Some(self.details_of(self.named_target(status.kind, &status.name)?, status))
        };
        let statuses = self.destinations_after(last, most).into_iter();
        statuses.filter_map(detailed).collect()
    }

    fn details_of(&self, target: Target, status: DestinationStatus) -> DestinationDetails {
        let address = self.address(target);
        let counters = self.counters_of(target);
        let is_queue = address.kind == DestinationKind::Queue;
        let usage = match target {
            Target::Queue(key) => &self.feeds[key].usage,
            Target::Topic(key) => &self.topics[key].usage,
        };
        let is_dead_letter_queue =
            is_queue && self.limits.policies.takes_dead_letters(address.name);
        let standstill_ms = match target {
            Target::Queue(key) if !is_dead_letter_queue && self.expiry.first_ms > 0 => {
                let feed = &self.feeds[key];
                let is_due = feed.depth() > 0 && !feed.is_paused() && !feed.is_mqtt();
                let since_ms = feed.last_removal_ms.max(self.expiry.first_ms);
                let still_ms = self.now_ms.saturating_sub(since_ms) * u64::from(is_due);
                still_ms.max(self.longest_hold_ms(key))
            }
            Target::Queue(_) | Target::Topic(_) => 0,
        };
        DestinationDetails {
            status,
            statistics: None,
            standstill_ms,
            group_waits: WaitingGroups::of(self, target).map(|it| it.totals()),
            removed: usage.removed.by_name(),
            producers: self.producers.of(&self.aim_at(target)).len(),
            expired: counters.expired,
            oldest_ms: self.known_oldest_ms(target),
            enqueue_times_ms: counters.times_ms(),
            bytes_max: self.effective_bytes_max(target),
            is_dead_letter_queue,
        }
    }

    /// The positions of the messages for which the groups of an ordered queue have waited longest.
    pub fn waiting_heads(&self, queue: &Destination) -> Result<Vec<u64>, Failure> {
        let groups = WaitingGroups::of(self, self.existing(queue)?);
        let longest = groups.iter().flat_map(WaitingGroups::longest);
        Ok(longest.map(|it| it.head).collect())
    }

    /// Explains the waits for those of these messages that are still among [`Self::waiting_heads`].
    pub fn waiting_groups(
        &self,
        queue: &Destination,
        heads: &[QueuedMessage],
    ) -> Result<(Option<GroupWaits>, Vec<GroupWait>), Failure> {
        let groups = WaitingGroups::of(self, self.existing(queue)?);
        let (totals, waits) = groups.map(|it| (it.totals(), it.explain(heads))).unzip();
        Ok((totals, waits.unwrap_or_default()))
    }

    /// For a topic, this includes its durable and shared subscriptions.
    pub(in crate::broker) fn counters_of(&self, target: Target) -> Counters {
        match target {
            Target::Queue(key) => self.feeds[key].counters,
            Target::Topic(key) => {
                let topic = &self.topics[key];
                let mut counters = topic.counters;
                for feed in topic.feeds() {
                    counters.add(&self.feeds[feed].counters);
                }
                counters
            }
        }
    }

    /// The arrival time of the oldest message, 0 if there is none, or `None` if only the store knows.
    pub(in crate::broker) fn known_oldest_ms(&self, target: Target) -> Option<u64> {
        let cached = match target {
            Target::Queue(key) => {
                let feed = &self.feeds[key];
                if feed.depth() == 0 {
                    return Some(0);
                }
                if let Some(entry) = feed.backlog.oldest_in_memory(feed.next) {
                    return Some(arrival_ms(&entry.message));
                }
                let cached = feed.oldest?;
                if feed.backlog.is_open(cached.sequence) {
                    return Some(cached.arrival_ms);
                }
                cached
            }
            Target::Topic(key) => {
                let topic = &self.topics[key];
                if self.retained_from(topic) >= topic.record.next_sequence {
                    return Some(0);
                }
                topic.oldest?
            }
        };
        (cached.stamp == self.oldest_stamp(target)).then_some(cached.arrival_ms)
    }

    /// A number that changes whenever the oldest message may have been removed.
    pub(in crate::broker) fn oldest_stamp(&self, target: Target) -> u64 {
        match target {
            Target::Queue(key) => {
                let feed = &self.feeds[key];
                feed.enqueued.wrapping_sub(feed.depth())
            }
            Target::Topic(key) => self.retained_from(&self.topics[key]),
        }
    }

    /// The first position that a durable subscription still needs.
    pub(in crate::broker) fn retained_from(&self, topic: &Topic) -> u64 {
        let feeds = topic.durables.iter();
        let lowest = feeds
            .map(|key| topic.lowest_of(key, &self.feeds[key]))
            .min();
        lowest.unwrap_or(topic.record.next_sequence)
    }

    /// The further numbers of a durable subscription.
    pub fn durable_details(&self, status: &DurableStatus) -> DurableDetails {
        let name = (status.client_id.clone(), status.name.clone());
        let Some(key) = self.durables.by_name.get(&name).copied() else {
            return DurableDetails::default();
        };
        let consumer = match key {
            DurableKey::ToOne(key) => self.feeds[key].consumers.get(0),
            DurableKey::ToSeveral(key) => self.durables.collections[key].consumers.first().copied(),
        };
        let feeds = self.durable_feeds(key);
        let sum = |of: fn(&Feed) -> u64| feeds.iter().map(|key| of(&self.feeds[*key])).sum();
        DurableDetails {
            connection: consumer.map(|key| self.clients.subscriptions[key].connection_id),
            in_flight: sum(|feed| feed.in_flight),
            enqueued: feeds
                .iter()
                .map(|key| self.durable_counters(*key).enqueued)
                .sum(),
            dequeued: sum(|feed| feed.dequeued),
            statistics: self.durable_statistics(key),
        }
    }

    /// Sums over all destinations and connections. It reads a few numbers of each.
    pub fn totals(&self) -> Totals {
        let limits = &self.limits;
        let memory_bytes_max = limits
            .volatile_bytes_max
            .saturating_add(limits.windows_bytes_max);
        let mut totals = Totals {
            queues: self.queues_by_name.len() as u64,
            topics: self.topics_by_name.len() as u64,
            durables: self.durables.by_name.len() as u64,
            connections: self.clients.connections.len() as u64,
            connections_opened: self.traffic.connections,
            enqueued: self.traffic.enqueued,
            dequeued: self.traffic.dequeued,
            scheduled: self.agenda.totals.messages,
            memory_bytes: (self.memory.volatile + self.memory.windows) as u64,
            memory_bytes_max: memory_bytes_max as u64,
            store_bytes: self.stored_bytes(),
            store_bytes_max: limits.store_bytes_max,
            temp_bytes_max: limits.temp_bytes_max,
            filled_limits: self.filled_limits(),
            reached_limits: self.reached.list(),
            rejecting_duplicates: self.redeliveries.rejected.len() as u64,
            ..Totals::default()
        };
        for (key, connection) in self.clients.connections.iter() {
            totals.consumers += connection.subscriptions.len() as u64;
            totals.producers += self.producers.count_of(key) as u64;
            totals.in_flight += connection.outstanding as u64;
            totals.blocked_producers += u64::from(!connection.waiting.is_empty());
        }
        for (_, feed) in self.feeds.iter() {
            if let (Owner::Queue(queue), depth @ 1..) = (&feed.owner, feed.depth()) {
                totals.depth += depth;
                if limits.policies.takes_dead_letters(&queue.record.name) {
                    totals.dead_letters += depth;
                }
            }
        }
        let topics = self.topics.iter();
        totals.depth += topics.map(|(_, one)| self.topic_depth(one)).sum::<u64>();
        totals
    }

    /// The epoch in which this broker serves.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }
}
