//! Isolates a message that keeps crashing its consumers.
//!
//! When a connection is lost, the oldest unfinished message of each consumer is suspected. After repeated crashes,
//! nothing follows it to its consumer, and no other suspect to its connection. That ends after a time, because the
//! consumer may be waiting for a full batch.

use std::collections::{BTreeMap, BTreeSet};

use super::{Clients, Connection, Source, Subscription};
use crate::ClientKind;
use crate::api::admin::Stall;
use crate::api::command::AcknowledgeMode;
use crate::api::ids::DeliveryId;
use crate::state::entry::{Entry, Memory};
use crate::state::queue::feed::Feed;
use crate::state::transaction::{Acknowledged, Transaction};
use crate::util::slab::{Key, Slab};

const CRASHES_BEFORE_ISOLATION: u32 = 3;

/// The first isolation lasts this long, and each further crash doubles it.
const ISOLATION_MS: u64 = 2_000;
const DOUBLINGS_MAX: u32 = 8;

/// A suspect is forgotten after at least this many crashes with other messages.
const SUSPECTS_KEPT: u64 = 10_000;
const ID_BYTES_MAX: usize = 256;

#[derive(Debug, Default)]
struct Suspect {
    id: String,
    crashes: u32,
    /// [`Crashes::total`] at its last crash.
    latest: u64,
}

#[derive(Debug)]
struct Isolation {
    consumer: Key<Subscription>,
    since_ms: u64,
    duration_ms: u64,
    /// Feeds whose next message is another suspect for this connection.
    waiting: BTreeSet<Key<Feed>>,
}

#[derive(Debug, Default)]
struct Lost {
    suspects: Vec<(Key<Feed>, u64)>,
    /// [`Crashes::total`] at the loss.
    latest: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Crashes {
    suspects: BTreeMap<(Key<Feed>, u64), Suspect>,
    isolations: BTreeMap<Key<Connection>, Isolation>,
    /// The suspects of lost OpenWire connections, by connection ID.
    lost: BTreeMap<String, Lost>,
    total: u64,
}

/// A message that was alone with a consumer that crashed.
#[derive(Debug)]
pub(crate) struct Culprit {
    pub(crate) feed: Key<Feed>,
    pub(crate) consumer: Key<Subscription>,
    pub(crate) delivery: DeliveryId,
    pub(crate) crashes: u32,
}

impl Crashes {
    fn count(&mut self, feed: Key<Feed>, entry: &Entry) -> u32 {
        self.total += 1;
        if self.total.is_multiple_of(SUSPECTS_KEPT) {
            self.suspects
                .retain(|_, it| it.latest + SUSPECTS_KEPT >= self.total);
            self.lost
                .retain(|_, it| it.latest + SUSPECTS_KEPT >= self.total);
        }
        let (suspect, id) = (
            self.suspects.entry((feed, entry.sequence)).or_default(),
            &entry.message.id,
        );
        id[..id.floor_char_boundary(ID_BYTES_MAX)].clone_into(&mut suspect.id);
        (suspect.crashes, suspect.latest) = (suspect.crashes.saturating_add(1), self.total);
        suspect.crashes
    }

    /// An OpenWire connection ID is unique to its process, so a client that returns with one did not crash.
    pub(super) fn reconnected(&mut self, name: &str) {
        for key in self.lost.remove(name).unwrap_or_default().suspects {
            if let Some(suspect) = self.suspects.get_mut(&key) {
                suspect.crashes = suspect.crashes.saturating_sub(1);
            }
        }
    }

    #[inline]
    fn isolation_ms(&self, feed: Key<Feed>, sequence: u64) -> Option<u64> {
        let crashes = self.suspects.get(&(feed, sequence))?.crashes;
        Some(
            ISOLATION_MS
                << crashes
                    .checked_sub(CRASHES_BEFORE_ISOLATION)?
                    .min(DOUBLINGS_MAX),
        )
    }

    #[inline]
    pub(crate) fn forget(&mut self, feed: Key<Feed>, sequence: u64) {
        if !self.suspects.is_empty() {
            self.suspects.remove(&(feed, sequence));
        }
    }

    pub(crate) fn stalls(&self, key: Key<Feed>, feed: &Feed) -> impl Iterator<Item = Stall> {
        let all = self.suspects.range((key, 0)..=(key, u64::MAX));
        all.filter(|((_, sequence), it)| {
            it.crashes >= CRASHES_BEFORE_ISOLATION && feed.is_alive(*sequence)
        })
        .map(|(_, it)| Stall::CrashingMessage {
            id: it.id.clone(),
            crashes: it.crashes,
        })
    }
}

impl Subscription {
    #[inline]
    pub(super) fn has_isolated(&self) -> bool {
        self.isolated.is_some()
    }
}

impl Connection {
    /// The acknowledgements in its open transactions. Their messages may still be in the application's hands.
    fn uncommitted<'a>(
        &'a self,
        transactions: &'a Slab<Transaction>,
    ) -> impl Iterator<Item = &'a Acknowledged> {
        let open = (self.transactions.values()).filter_map(|key| transactions.get(*key));
        open.flat_map(|transaction| &transaction.acknowledged)
    }
}

impl Clients {
    /// Counts a lost connection against the oldest unfinished message of each of its consumers.
    pub(crate) fn note_crash(
        &mut self,
        key: Key<Connection>,
        transactions: &Slab<Transaction>,
    ) -> Vec<Culprit> {
        let (connection, mut culprits) = (&self.connections[key], Vec::new());
        let mut uncommitted: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for one in connection.uncommitted(transactions) {
            uncommitted.entry(one.subscription).or_default().push(one);
        }
        let total = connection.outstanding + uncommitted.values().map(Vec::len).sum::<usize>();
        for &consumer in connection.subscriptions.values() {
            let subscription = &self.subscriptions[consumer];
            let acknowledged = uncommitted.remove(&consumer).unwrap_or_default();
            let first = subscription.outstanding.first_key_value();
            let oldest = (acknowledged.iter())
                .map(|it| (it.delivery, it.source, &it.entry))
                .chain(first.map(|(id, entry)| (*id, subscription.source_of(entry), entry)))
                .min_by_key(|(delivery, ..)| *delivery);
            if connection.peer.kind != ClientKind::Bridge
                && subscription.stream.is_none()
                && subscription.mode != AcknowledgeMode::Auto
                && let Some((delivery, Source::Feed(feed), entry)) = oldest
            {
                let crashes = self.crashes.count(feed, entry);
                if connection.peer.kind == ClientKind::OpenWire
                    && let Some(name) = &connection.name
                    && name.len() <= ID_BYTES_MAX
                {
                    let lost = self.crashes.lost.entry(name.clone()).or_default();
                    lost.suspects.push((feed, entry.sequence));
                    lost.latest = self.crashes.total;
                }
                let is_isolated = subscription.isolated == Some(delivery)
                    && subscription.outstanding.len() + acknowledged.len() == 1;
                // Its work may take longer than an isolation lasts.
                let is_sole =
                    total == 1 && crashes > CRASHES_BEFORE_ISOLATION && connection.mqtt.is_none();
                if is_isolated || is_sole {
                    culprits.push(Culprit {
                        feed,
                        consumer,
                        delivery,
                        crashes,
                    });
                }
            }
        }
        culprits
    }

    /// Takes a delivery from a consumer whose connection is about to end, or from the local transaction that has
    /// acknowledged it.
    pub(crate) fn take_delivery(
        &mut self,
        (consumer, delivery): (Key<Subscription>, DeliveryId),
        transactions: &mut Slab<Transaction>,
        memory: &mut Memory,
    ) -> Option<Entry> {
        if let Some((_, entry)) = self.take_back(consumer, &(delivery..=delivery), memory) {
            return Some(entry);
        }
        let connection = &self.connections[self.subscriptions[consumer].connection];
        connection.transactions.values().find_map(|key| {
            let transaction = transactions.get_mut(*key).filter(|it| it.xid.is_none())?;
            let all = &mut transaction.acknowledged;
            let index = all.iter().position(|it| it.delivery == delivery)?;
            Some(all.remove(index).entry)
        })
    }

    /// Whether a suspect must wait until the consumer's connection has finished another.
    #[inline]
    pub(crate) fn defers_suspect(
        &mut self,
        feed: Key<Feed>,
        entry: &Entry,
        to: Key<Subscription>,
    ) -> bool {
        if entry.deliveries > 0
            && self.crashes.isolation_ms(feed, entry.sequence).is_some()
            && self.subscriptions[to].drained.is_none()
            && let Some(isolation) = self
                .crashes
                .isolations
                .get_mut(&self.subscriptions[to].connection)
        {
            isolation.waiting.insert(feed);
            return true;
        }
        false
    }

    /// Begins an isolation if the last delivery was that of a suspect.
    pub(crate) fn isolate(
        &mut self,
        (feed, sequence): (Key<Feed>, u64),
        to: Key<Subscription>,
        now_ms: u64,
    ) {
        let consumer = self.head_of(to);
        let subscription = &mut self.subscriptions[consumer];
        // MQTT requires that a resumed session gets all its unacknowledged messages again.
        if let Some(duration_ms) = self.crashes.isolation_ms(feed, sequence)
            && self.connections[subscription.connection].mqtt.is_none()
            && subscription.stream.is_none()
            && !self
                .crashes
                .isolations
                .contains_key(&subscription.connection)
        {
            subscription.isolated = Some(DeliveryId(self.last_delivery));
            let isolation = Isolation {
                consumer,
                since_ms: now_ms,
                duration_ms,
                waiting: BTreeSet::new(),
            };
            self.crashes
                .isolations
                .insert(subscription.connection, isolation);
        }
    }

    /// Returns the feeds and consumers that can continue.
    pub(crate) fn end_isolations(
        &mut self,
        transactions: &Slab<Transaction>,
        now_ms: u64,
    ) -> (BTreeSet<Key<Feed>>, BTreeSet<Key<Subscription>>) {
        let (mut feeds, mut consumers) = (BTreeSet::new(), BTreeSet::new());
        self.crashes.isolations.retain(|_, isolation| {
            if let Some(consumer) = self.subscriptions.get_mut(isolation.consumer) {
                let connection = &self.connections[consumer.connection];
                let is_unfinished = |delivery| {
                    consumer.outstanding.contains_key(&delivery)
                        || (connection.uncommitted(transactions)).any(|it| it.delivery == delivery)
                };
                if consumer.isolated.is_some_and(is_unfinished)
                    && now_ms.abs_diff(isolation.since_ms) < isolation.duration_ms
                {
                    return true;
                }
                consumer.isolated = None;
                consumers.insert(isolation.consumer);
            }
            feeds.append(&mut isolation.waiting);
            false
        });
        (feeds, consumers)
    }
}
