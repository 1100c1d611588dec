//! Pages of connections and consumers.

use std::ops::Bound::{Excluded, Included, Unbounded};

use crate::api::address::DestinationKind;
use crate::api::admin::{
    ConnectionStatus, ConsumerFilter, ConsumerPage, ConsumerStatus, Destination, Failure,
};
use crate::api::command::Peer;
use crate::api::ids::{ConnectionId, SubscriptionId};
use crate::broker::Broker;
use crate::selector::as_written;
use crate::state::connection::{Source, Subscription};
use crate::state::queue::feed::Owner;
use crate::state::transaction::Target;

/// A page of consumers looks at this many for each one that it may return.
const EXAMINED_PER_RESULT: usize = 10;

impl Broker {
    /// Up to `most` connections, in the order of their ids.
    pub fn connections_after(
        &self,
        last: Option<ConnectionId>,
        most: usize,
    ) -> Vec<ConnectionStatus> {
        let after = last.map_or(Unbounded, Excluded);
        let keys = self.clients.by_id.range((after, Unbounded)).take(most);
        keys.map(|(id, key)| {
            let connection = &self.clients.connections[*key];
            ConnectionStatus {
                id: *id,
                name: connection.name.clone(),
                client_id: connection.client_id.clone(),
                peer: connection.peer.clone(),
                connected_ms: connection.connected_ms,
                consumers: connection.subscriptions.len(),
                producers: self.producers.count_of(*key),
                in_flight: connection.outstanding,
                is_blocked: !connection.waiting.is_empty(),
                received: connection.received.at(self.now_ms),
                delivered: connection.delivered.at(self.now_ms),
                quotas: self.quotas.describe(*key),
                transactions: connection.transactions.len(),
            }
        })
        .collect()
    }

    /// The client at the other end of an open connection.
    pub fn peer(&self, id: ConnectionId) -> Option<&Peer> {
        Some(&self.clients.connections[*self.clients.by_id.get(&id)?].peer)
    }

    /// Up to `most` consumers. Fails if the filter names something that does not exist.
    pub fn consumers_after(
        &self,
        filter: &ConsumerFilter,
        last: Option<(ConnectionId, SubscriptionId)>,
        most: usize,
    ) -> Result<ConsumerPage, Failure> {
        let target = filter.destination.as_ref().map(|one| self.existing(one));
        let target = target.transpose()?;
        let by_id = &self.clients.by_id;
        let range = match filter.connection {
            Some(id) if by_id.contains_key(&id) => (Included(id), Included(id)),
            Some(id) => return Err(Failure::NotFound(format!("connection {}", id.0))),
            None => (last.map_or(Unbounded, |(id, _)| Included(id)), Unbounded),
        };
        let all = by_id.range(range).flat_map(|(id, key)| {
            let resumed = last.filter(|(connection, _)| connection == id);
            let after = resumed.map_or(Unbounded, |(_, subscription)| Excluded(subscription));
            let own = &self.clients.connections[*key].subscriptions;
            own.range((after, Unbounded))
        });
        let mut page = ConsumerPage::default();
        for (index, (_, key)) in all.enumerate() {
            let one = &self.clients.subscriptions[*key];
            if target.is_none_or(|target| self.reads(one, target)) {
                page.consumers.push(self.consumer_status(one, target));
            }
            if page.consumers.len() >= most || index + 1 >= most * EXAMINED_PER_RESULT {
                page.last = Some((one.connection_id, one.id));
                break;
            }
        }
        Ok(page)
    }

    fn reads(&self, consumer: &Subscription, target: Target) -> bool {
        let Some(bundle) = &consumer.bundle else {
            return self.target_of(consumer.source) == Some(target);
        };
        match (target, bundle.collection) {
            (Target::Queue(key), _) => bundle.members.contains_key(&key),
            (Target::Topic(key), Some(durable)) => {
                self.durables.collections[durable].parts.contains_key(&key)
            }
            (Target::Topic(key), None) => bundle.topics.contains(&key),
        }
    }

    /// A consumer of several destinations is shown with `target` if there is one, but always with its whole counts.
    pub(super) fn consumer_status(
        &self,
        consumer: &Subscription,
        target: Option<Target>,
    ) -> ConsumerStatus {
        let connection = &self.clients.connections[consumer.connection];
        let selector = consumer
            .selector
            .as_ref()
            .map(|one| as_written(one.condition_text()));
        let (durable, stored) = self.durable_backlog(consumer).unzip();
        let in_flight = consumer.outstanding.len();
        let stored = stored.unwrap_or(0).saturating_sub(in_flight as u64);
        ConsumerStatus {
            id: self.consumer_id(consumer),
            connection: connection.id,
            client_id: connection.client_id.clone(),
            peer: connection.peer.clone(),
            destination: self.destination_of(consumer, target),
            selector: selector.unwrap_or_default().to_owned(),
            durable: durable.cloned(),
            prefetch: consumer.prefetch(),
            in_flight,
            dispatched: consumer.dispatched,
            pending: consumer.pending.len() as u64 + stored,
            is_exclusive: consumer.is_exclusive,
            is_browser: consumer.browse.is_some(),
            statistics: self.consumer_statistics(consumer).into(),
        }
    }

    /// The name and depth of a consumer's durable subscription.
    fn durable_backlog(&self, consumer: &Subscription) -> Option<(&String, u64)> {
        if let Source::Feed(key) = consumer.source
            && let Owner::Durable(durable) = &self.feeds[key].owner
        {
            return Some((&durable.record.name, self.depth_of(key)));
        }
        let collection = &self.durables.collections[consumer.bundle.as_ref()?.collection?];
        let depths = collection.parts.values().map(|key| self.depth_of(*key));
        Some((&collection.record.name, depths.sum()))
    }

    fn destination_of(&self, consumer: &Subscription, target: Option<Target>) -> Destination {
        let targets = target.map_or_else(|| self.named_by(consumer), |target| vec![target]);
        let known = targets.into_iter().filter(|target| self.is_known(*target));
        let named = known.map(|target| self.address(target));
        let mut parts: Vec<_> = named.map(|one| (one.kind, one.name.to_owned())).collect();
        if let (None, Some(bundle)) = (target, &consumer.bundle) {
            let patterns = bundle.patterns.iter();
            parts.extend(patterns.map(|(kind, pattern)| (*kind, pattern.to_string())));
            if let Some(key) = bundle.collection {
                let topics = self.durables.collections[key].record.topics.split(',');
                let names = topics.map(|one| one.strip_prefix("/topic/").unwrap_or(one));
                parts = names
                    .map(|name| (DestinationKind::Topic, name.to_owned()))
                    .collect();
            }
        }
        parts.dedup();
        let kind = parts.first().map_or(DestinationKind::Queue, |one| one.0);
        let names = parts.into_iter().map(|(own, name)| {
            if own == kind {
                name
            } else {
                format!("{}://{name}", own.as_str())
            }
        });
        let name = names.collect::<Vec<_>>().join(",");
        Destination { kind, name }
    }
}
