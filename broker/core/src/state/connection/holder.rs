//! Finds the consumer or open transaction that has a delivered message, for operators.

use std::collections::{BTreeMap, BTreeSet};

use super::{Clients, Connection, Source, Subscription};
use crate::api::ids::DeliveryId;
use crate::state::queue::feed::Feed;
use crate::state::transaction::Transaction;
use crate::util::slab::{Key, Slab};

#[derive(Debug, Clone, Copy)]
pub(crate) struct Holder {
    pub(crate) connection: Key<Connection>,
    /// A transaction may outlive this consumer.
    pub(crate) consumer: Key<Subscription>,
    pub(crate) delivery: DeliveryId,
    /// The open transaction in which the consumer has acknowledged the message.
    pub(crate) transaction: Option<Key<Transaction>>,
}

impl Clients {
    /// The holders of some messages of a feed, by sequence. It looks at each unacknowledged delivery at most once, and
    /// the memory limit of deliveries bounds their number.
    pub(crate) fn holders(
        &self,
        (key, feed): (Key<Feed>, &Feed),
        transactions: &Slab<Transaction>,
        sequences: &BTreeSet<u64>,
    ) -> BTreeMap<u64, Holder> {
        let outstanding = feed.consumers.iter().flat_map(|member| {
            let consumer = self.head_of(*member);
            let subscription = &self.subscriptions[consumer];
            let all = subscription.outstanding.iter();
            all.map(move |(delivery, entry)| {
                let holder = Holder {
                    connection: subscription.connection,
                    consumer,
                    delivery: *delivery,
                    transaction: None,
                };
                (subscription.source_of(entry), entry.sequence, holder)
            })
        });
        let open = self.connections.iter().flat_map(|(key, connection)| {
            let own = connection.transactions.values().chain(&connection.left);
            own.filter_map(move |it| Some((key, *it, transactions.get(*it)?)))
        });
        let uncommitted = open.flat_map(|(connection, key, transaction)| {
            transaction.acknowledged.iter().map(move |it| {
                let holder = Holder {
                    connection,
                    consumer: it.subscription,
                    delivery: it.delivery,
                    transaction: Some(key),
                };
                (it.source, it.entry.sequence, holder)
            })
        });
        let mut holders = BTreeMap::new();
        let mut all = outstanding.chain(uncommitted);
        while holders.len() < sequences.len()
            && let Some((source, sequence, holder)) = all.next()
        {
            if source == Source::Feed(key) && sequences.contains(&sequence) {
                holders.insert(sequence, holder);
            }
        }
        holders
    }
}
