//! The rules of ordered groups:
//!
//! - A message is delivered only when no earlier message of its group is in the store or with a client.
//! - After an acknowledgement, a group stays with its consumer until that one settles another delivery or leaves,
//!   or an exclusive consumer takes all groups.
//! - When all commits, reads and delays have ended, no first message of a group waits for an idle consumer.
//! - No confirmed message is lost, and all memory is free at the end.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::Message;

use super::world::{Consumer, QUEUE, TARGET, World};
use crate::broker::tests::harness::*;
use crate::message::view::MessageView;
use crate::state::connection::Source;
use crate::state::queue::feed::Feed;
use crate::util::slab::Key;
use crate::{ConnectionId, Delivery, DeliveryId, Receipt};

/// A queue and the name of a group in it.
type Group = (Key<Feed>, String);

/// Where a delivered message is in its queue.
#[derive(Debug, Clone)]
struct Position {
    group: Group,
    sequence: u64,
}

#[derive(Debug, Default)]
pub(super) struct Checks {
    /// The deliveries of grouped messages by the current master.
    positions: BTreeMap<(ConnectionId, DeliveryId), Position>,
    /// The sequence of each group's last delivery.
    last: BTreeMap<Group, u64>,
    /// The deliveries whose acknowledgement makes their group stay with their consumer.
    binding: BTreeSet<(ConnectionId, DeliveryId)>,
    /// The groups that must stay with a consumer.
    kept: BTreeMap<Group, ConnectionId>,
    /// Persistent messages that must still be delivered if their sends were confirmed.
    owed: BTreeMap<u64, Receipt>,
    /// The group names of the non-persistent messages that may still exist.
    volatile: BTreeMap<u64, String>,
    /// A consumer has crashed, so the master may isolate a message.
    pub(super) has_crash: bool,
}

pub(super) fn number(message: &Message) -> u64 {
    str::from_utf8(&message.body).unwrap().parse().unwrap()
}

fn group_name(message: &Message) -> Option<String> {
    MessageView::new(message).group_id().map(str::to_owned)
}

/// Whether a due message stays in the store, because enough others have returned and wait for consumers.
fn is_parked(feed: &Feed, key: &[u8], failed_max: usize) -> bool {
    feed.failed.parked.contains(feed.log.parse(key).unwrap()) && feed.returned_count() >= failed_max
}

impl Checks {
    pub(super) fn sent(&mut self, message: &Message, receipt: Option<Receipt>) {
        if !message.persistent {
            self.volatile
                .extend(group_name(message).map(|name| (number(message), name)));
        } else if message.expires_ms == 0 {
            self.owed.extend(receipt.map(|it| (number(message), it)));
        }
    }

    pub(super) fn settled(&mut self, deliveries: &[Delivery], is_final: bool) {
        for delivery in deliveries {
            self.release_group_of(delivery);
            let number = number(&delivery.message);
            self.owed.remove(&number);
            if is_final {
                self.volatile.remove(&number);
            }
        }
    }

    pub(super) fn may_be_deleted(&mut self, odd: Option<bool>) {
        self.owed
            .retain(|number, _| odd.is_some_and(|odd| odd != (number % 2 == 1)));
    }

    /// The delivery's group must stay with its consumer, unless all groups were released since.
    pub(super) fn keep_group(&mut self, delivery: &Delivery) {
        if self
            .binding
            .remove(&(delivery.connection, delivery.delivery))
            && let Some(Position { group, sequence }) = self.position(delivery)
            && self.last.get(group) == Some(sequence)
        {
            self.kept.insert(group.clone(), delivery.connection);
        }
    }

    pub(super) fn release_groups(&mut self, consumer: ConnectionId) {
        self.kept.retain(|_, it| *it != consumer);
    }

    /// A delivery from before order was switched on may be settled late, and make its consumer the group's last one.
    pub(super) fn release_group_of(&mut self, delivery: &Delivery) {
        if let Some(position) = self.position(delivery).cloned() {
            self.kept.remove(&position.group);
        }
    }

    pub(super) fn release_all_groups(&mut self) {
        self.kept.clear();
        self.binding.clear();
    }

    /// A new master, or a new policy, knows nothing of earlier deliveries.
    pub(super) fn restart_order(&mut self) {
        self.last.clear();
        self.release_all_groups();
    }

    pub(super) fn fail_over(&mut self) {
        self.restart_order();
        self.positions.clear();
        self.has_crash = false;
    }

    fn position(&self, delivery: &Delivery) -> Option<&Position> {
        self.positions
            .get(&(delivery.connection, delivery.delivery))
    }
}

impl Consumer {
    fn selects(&self, message: &Message) -> bool {
        let odd = number(message) % 2 == 1;
        self.terms.odd.is_none_or(|wanted| wanted == odd)
            && (self.terms.is_wildcard || message.destination == QUEUE)
    }

    fn has_credit(&self) -> bool {
        let used = self.outstanding.len() + self.transacted.len();
        self.is_pulling || used < self.terms.credit as usize
    }
}

impl World {
    /// The committed messages of both queues, in order.
    pub(super) fn stored(&self) -> impl Iterator<Item = (&Bytes, Message)> {
        let stored = self.harness.store.iter().filter(|(key, _)| key[0] == b'm');
        stored
            .map(|(key, value)| (key, Message::decode(value.clone()).unwrap()))
            .filter(|(_, it)| [QUEUE, TARGET].contains(&&*it.destination))
    }

    /// The deliveries that consumers, their transactions and the prepared branches have.
    fn unfinished(&self) -> impl Iterator<Item = &Delivery> {
        let consumers = self.consumers.iter().flatten();
        let branches = self.branches.values().filter(|it| it.is_open);
        consumers
            .flat_map(|it| it.outstanding.iter().chain(&it.transacted))
            .chain(branches.flat_map(|it| &it.deliveries))
    }

    fn consumer(&self, connection: ConnectionId) -> Option<&Consumer> {
        let mut consumers = self.consumers.iter().flatten();
        consumers.find(|it| it.connection == connection)
    }

    fn has_exclusive(&self) -> bool {
        let mut consumers = self.consumers.iter().flatten();
        consumers.any(|it| it.terms.is_exclusive)
    }

    fn locate(&self, delivery: &Delivery) -> Option<Position> {
        let broker = &self.harness.broker;
        let connection = broker.clients.by_id[&delivery.connection];
        let key = broker.subscription(connection, delivery.subscription);
        let subscription = &broker.clients.subscriptions[key.unwrap()];
        let entry = subscription.outstanding.get(&delivery.delivery).unwrap();
        let Source::Feed(feed) = subscription.source_of(entry) else {
            panic!("consumers read only queues");
        };
        Some(Position {
            group: (feed, group_name(&delivery.message)?),
            sequence: entry.sequence,
        })
    }

    /// Checks the deliveries of the last event, and passes them to their consumers.
    pub(super) fn check_deliveries(&mut self) {
        assert_eq!(self.harness.refusals, []);
        for delivery in self.harness.delivered() {
            let connection = delivery.connection;
            if let Some(position) = self.locate(&delivery) {
                let id = (connection, delivery.delivery);
                if self.is_ordered {
                    self.check_order(&delivery, &position);
                    self.check_consumer(&delivery, &position.group);
                    self.checks
                        .last
                        .insert(position.group.clone(), position.sequence);
                    self.checks.binding.insert(id);
                }
                self.checks.positions.insert(id, position);
            }
            let mut consumers = self.consumers.iter_mut().flatten();
            let consumer = consumers.find(|it| it.connection == connection).unwrap();
            assert!(consumer.selects(&delivery.message));
            consumer.is_pulling = false;
            consumer.outstanding.push(delivery);
        }
    }

    fn check_order(&self, delivery: &Delivery, Position { group, sequence }: &Position) {
        let own = body(delivery);
        let last = self.checks.last.get(group);
        assert!(
            last.is_none_or(|last| last <= sequence),
            "{own} follows a later message of its group"
        );
        for other in self.unfinished() {
            let position = self.checks.position(other);
            let is_earlier =
                position.is_some_and(|it| it.group == *group && it.sequence <= *sequence);
            assert!(
                !is_earlier,
                "{own} is delivered while a client has {}",
                body(other)
            );
        }
        let log = self.harness.broker.feeds[group.0].log;
        let earlier = log.key_bytes(0)..log.key_bytes(*sequence);
        for (_, value) in self.harness.store.range(earlier) {
            let other = Message::decode(value.clone()).unwrap();
            // A non-persistent message in the store is finished by a failover, too.
            let is_earlier = other.persistent && group_name(&other).as_ref() == Some(&group.1);
            assert!(
                !is_earlier,
                "{own} is delivered while the store has {}",
                number(&other)
            );
        }
    }

    fn check_consumer(&mut self, delivery: &Delivery, group: &Group) {
        let Some(kept) = self.checks.kept.remove(group) else {
            return;
        };
        let may_move =
            !self.consumer(kept).unwrap().selects(&delivery.message) || self.has_exclusive();
        assert!(
            kept == delivery.connection || may_move,
            "{} goes to {:?}, but its group is with {kept:?}",
            body(delivery),
            delivery.connection
        );
    }

    /// Only valid when no commit, read or delay is pending.
    pub(super) fn check_progress(&self) {
        if !self.is_ordered || self.has_exclusive() || self.checks.has_crash {
            return;
        }
        let broker = &self.harness.broker;
        let mut seen = BTreeSet::new();
        for (key, message) in self.stored() {
            let mut feeds = broker.feeds.iter();
            let (queue, feed) = feeds.find(|(_, it)| it.log.parse(key).is_ok()).unwrap();
            let group = group_name(&message).map(|name| (queue, name));
            if group
                .as_ref()
                .is_some_and(|it| !seen.insert(it.clone()) || self.may_wait(it))
                || feed.is_held_back()
                || feed.is_at_order_limit()
                || is_parked(feed, key, broker.limits.failed_max)
                || !message.persistent
                || message.expires_ms != 0
                || self.unfinished().any(|it| it.message.body == message.body)
            {
                continue;
            }
            let mut consumers = self.consumers.iter().flatten();
            let idle = consumers.find(|it| it.has_credit() && it.selects(&message));
            assert!(idle.is_none(), "{} waits for {idle:?}", number(&message));
        }
    }

    /// Whether the group may have an earlier message in memory, or may stay with a consumer that is busy.
    fn may_wait(&self, group: &Group) -> bool {
        let is_busy = |it: &Consumer| {
            !it.has_credit() || self.unfinished().any(|own| own.connection == it.connection)
        };
        let mut positions = self.checks.positions.iter();
        self.checks.volatile.values().any(|it| *it == group.1)
            || positions.any(|((connection, _), it)| {
                it.group == *group && self.consumer(*connection).is_some_and(is_busy)
            })
    }

    pub(super) fn check_end(&mut self) {
        let harness = &mut self.harness;
        self.checks.owed.retain(|_, it| harness.has_receipt(*it));
        assert_eq!(self.checks.owed, BTreeMap::new(), "these messages are lost");
        harness.run();
        let memory = &harness.broker.memory;
        let counters = [
            memory.windows,
            memory.volatile,
            memory.outstanding,
            memory.transactions,
            memory.groups,
            memory.ordered,
        ];
        assert_eq!(counters, [0; 6]);
    }
}
