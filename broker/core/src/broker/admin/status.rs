//! What operators see of the destinations.

mod durables;

use std::collections::BTreeMap;

use replicamq_proto::management::v1::DestinationStatistics;

use crate::api::address::DestinationKind;
use crate::api::command::Peer;
use crate::api::ids::ConnectionId;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::state::connection::Source;
use crate::state::connection::flow::Place;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;

pub use durables::DurableStatus;

/// One destination. Counts are of this mastership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DestinationStatus {
    /// Queue or topic.
    pub kind: DestinationKind,
    /// Its name.
    pub name: String,
    /// Messages in a queue, delivered or not. Of a topic, at most so many are
    /// stored because some durable subscription still needs them.
    pub depth: u64,
    /// What they cost, in the store or in memory, as far as is known.
    pub bytes: u64,
    /// Connections that wait for room to send to it.
    pub waiting: u32,
    /// Its consumers get nothing until an operator resumes it.
    pub is_paused: bool,
    /// Subscriptions that are connected.
    pub consumers: u32,
    /// Messages that came.
    pub enqueued: u64,
    /// Deliveries that were acknowledged.
    pub dequeued: u64,
    /// Delivered and not yet acknowledged.
    pub in_flight: u64,
    /// Messages that subscribers of a topic lost because they were too slow.
    pub dropped: u64,
}

/// A status with the numbers that cost more to compute, which only administrators get.
#[derive(Debug, Clone, PartialEq)]
pub struct DestinationDetails {
    pub status: DestinationStatus,
    pub producers: usize,
    pub expired: u64,
    /// As in `Response::Oldest`; `None` if it takes a `Request::Oldest` to know.
    pub oldest_ms: Option<u64>,
    /// The minimum, average and maximum time from arrival to acknowledgement.
    pub enqueue_times_ms: [f64; 3],
    pub bytes_max: u64,
    pub is_dead_letter_queue: bool,
    /// For a queue with messages that consumers should take: the time since one left it under this master.
    pub standstill_ms: u64,
    /// Only for an ordered queue.
    pub group_waits: Option<crate::admin::GroupWaits>,
    /// The names of the reasons, with their counts.
    pub removed: Vec<(&'static str, u64)>,
    /// Only for the management beans. The counters then start at the last reset.
    pub statistics: Option<Box<DestinationStatistics>>,
}

/// A connection that waits for room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WaitingStatus {
    /// Which.
    pub connection: ConnectionId,
    /// Its name, if it has one.
    pub client_id: Option<String>,
    /// Who is at the other end.
    pub peer: Peer,
    /// For how long.
    pub waited_ms: u64,
    /// What is full, and the cure.
    pub reason: Refusal,
}

/// So many of those who wait are shown.
const WAITING_SHOWN_MAX: usize = 100;

impl Broker {
    /// Connections that wait for room, those first that have waited the longest for each place.
    pub fn waiting(&self) -> Vec<WaitingStatus> {
        let waiting = self.flow.waiting().take(WAITING_SHOWN_MAX);
        let status = |(turn, key)| {
            let connection = &self.clients.connections[key];
            let waiting = connection.waiting_since(turn)?;
            Some(WaitingStatus {
                connection: connection.id,
                client_id: connection.client_id.clone(),
                peer: connection.peer.clone(),
                waited_ms: self.now_ms.saturating_sub(waiting.since_ms),
                reason: waiting.refusal.clone(),
            })
        };
        waiting.filter_map(status).collect()
    }

    /// All destinations: queues, then topics, by name.
    pub fn destinations(&self) -> Vec<DestinationStatus> {
        self.destinations_after(None, usize::MAX)
    }

    /// The same from behind one of them on, so many at most.
    #[must_use]
    pub fn destinations_after(
        &self,
        last: Option<&DestinationStatus>,
        most: usize,
    ) -> Vec<DestinationStatus> {
        let last_of = |kind| last.filter(|last| last.kind == kind);
        let (queue, topic) = (
            last_of(DestinationKind::Queue).map(|last| &*last.name),
            last_of(DestinationKind::Topic).map(|last| &*last.name),
        );
        let queues = topic.is_none().then(|| self.queues_by_name.after(queue));
        let queues = queues.into_iter().flatten().map(|(name, key)| {
            let waiting = self.blocked_by(Target::Queue(*key)) as usize;
            queue_status(name, &self.feeds[*key], waiting)
        });
        let mut found: Vec<_> = queues.take(most).collect();
        if found.len() < most {
            let shared = self.shared_copies();
            let topics = self.topics_by_name.after(topic).map(|(name, key)| {
                let mut status = self.topic_status(name, &self.topics[*key]);
                status.waiting = self.blocked_by(Target::Topic(*key));
                status.in_flight += shared.get(key).copied().unwrap_or_default();
                status
            });
            found.extend(topics.take(most - found.len()));
        }
        found
    }

    /// The status of each target, without the number of waiting connections.
    pub(in crate::broker) fn statuses(&self, targets: &[Target]) -> Vec<DestinationStatus> {
        let has_topic = targets.iter().any(|one| matches!(one, Target::Topic(_)));
        let shared = if has_topic {
            self.shared_copies()
        } else {
            BTreeMap::new()
        };
        let status = |target: &Target| {
            let name = self.address(*target).name;
            match target {
                Target::Queue(key) => queue_status(name, &self.feeds[*key], 0),
                Target::Topic(key) => {
                    let mut status = self.topic_status(name, &self.topics[*key]);
                    status.in_flight += shared.get(key).copied().unwrap_or_default();
                    status
                }
            }
        };
        targets.iter().map(status).collect()
    }

    /// Copies that subscriptions to several destinations have, by topic.
    fn shared_copies(&self) -> BTreeMap<Key<Topic>, u64> {
        let mut copies = BTreeMap::new();
        let subscriptions = self.clients.subscriptions.iter();
        let several = subscriptions.filter(|(_, one)| one.bundle.is_some());
        for entry in several.flat_map(|(_, one)| one.outstanding.values()) {
            if let Some(Source::Topic(topic)) = entry.source {
                *copies.entry(topic).or_default() += 1;
            }
        }
        copies
    }

    pub(in crate::broker) fn topic_depth(&self, topic: &Topic) -> u64 {
        let durables = topic.durables.iter().map(|key| &self.feeds[key]);
        match topic.record.messages {
            Some(stored) => stored + durables.map(volatile_depth).max().unwrap_or(0),
            None => topic.record.next_sequence - self.retained_from(topic),
        }
    }

    /// The number of connections that wait because this destination is full.
    pub(super) fn blocked_by(&self, target: Target) -> u32 {
        let waiting = |place| self.flow.waiting_for(place).count();
        count(
            self.flow.waiting_for_space(target)
                + match target {
                    Target::Queue(key) => waiting(Place::Queue(key)),
                    Target::Topic(key) => {
                        waiting(Place::Topic(key))
                            + waiting(Place::Spill(key))
                            + waiting(Place::SpillSpace(key))
                    }
                },
        )
    }

    /// Without [`shared_copies`](Self::shared_copies).
    fn topic_status(&self, name: &str, topic: &Topic) -> DestinationStatus {
        let feeds = || topic.feeds().map(|key| &self.feeds[key]);
        let subscribers = topic.subscribers.iter();
        let subscribers = subscribers.map(|key| &self.clients.subscriptions[*key]);
        let alone = subscribers.filter(|one| one.bundle.is_none());
        let copies = alone.map(|one| one.outstanding.len() as u64);
        let listening = feeds().map(|feed| feed.consumers.len()).sum::<usize>();
        DestinationStatus {
            kind: DestinationKind::Topic,
            name: name.to_owned(),
            depth: self.topic_depth(topic),
            bytes: topic.record.bytes,
            waiting: 0,
            is_paused: false,
            consumers: count(topic.subscribers.len() + listening + self.mqtt_subscribers(name)),
            enqueued: topic.enqueued,
            dequeued: topic.dequeued + feeds().map(|feed| feed.dequeued).sum::<u64>(),
            dropped: topic.dropped,
            in_flight: copies.sum::<u64>() + feeds().map(|feed| feed.in_flight).sum::<u64>(),
        }
    }
}

fn queue_status(name: &str, feed: &Feed, waiting: usize) -> DestinationStatus {
    DestinationStatus {
        kind: DestinationKind::Queue,
        name: name.to_owned(),
        depth: feed.depth(),
        bytes: feed.bytes(),
        waiting: count(waiting),
        is_paused: feed.is_paused(),
        consumers: count(feed.consumers.len()),
        enqueued: feed.enqueued,
        dequeued: feed.dequeued,
        in_flight: feed.in_flight,
        dropped: 0,
    }
}

fn volatile_depth(feed: &Feed) -> u64 {
    match &feed.owner {
        Owner::Durable(durable) => durable.volatile_depth,
        Owner::Queue(_) | Owner::Shared(_) => 0,
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
