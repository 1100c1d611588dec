//! The routing table: the demand of all remote brokers, by destination and by original consumer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Remote;
use super::destination::{Destination, Filter};
use crate::api::network::{Demand, DemandId};
use crate::keyspace::network::DurableRecord;
use crate::pattern::PatternIndex;
use crate::selector::Selector;
use crate::state::connection::Connection;
use crate::util::slab::{Key, Slab};

/// A demand as one remote broker announced it.
#[derive(Debug)]
pub(crate) struct RemoteDemand {
    pub(crate) peer: Key<Remote>,
    /// The bridge that announced it. Only a durable subscription outlives that.
    pub(crate) link: Option<Key<Connection>>,
    /// As this broker passes it on: its id is the same on every route, and its path ends with the peer.
    pub(crate) relayed: Demand,
    pub(crate) destinations: Vec<Destination>,
    pub(crate) selector: Option<Arc<Selector>>,
    pub(crate) durable: Option<Box<StoredDemand>>,
}

impl RemoteDemand {
    pub(crate) fn wants_messages(&self) -> bool {
        !matches!(self.relayed.id, DemandId::Temporary(_))
    }
}

#[derive(Debug)]
pub(crate) struct StoredDemand {
    /// The number in its key.
    pub(crate) number: u64,
    pub(crate) record: DurableRecord,
    pub(crate) filter: Filter,
}

#[derive(Debug, Default)]
pub(crate) struct Demands {
    pub(crate) all: Slab<RemoteDemand>,
    by_name: BTreeMap<Destination, BTreeSet<Key<RemoteDemand>>>,
    /// Of queues and of topics.
    wildcards: [PatternIndex<Key<RemoteDemand>>; 2],
    /// The routes to each consumer: the shortest first, and among equals the oldest.
    routes: BTreeMap<DemandId, Vec<Key<RemoteDemand>>>,
}

impl Demands {
    pub(crate) fn insert(&mut self, demand: RemoteDemand) -> Key<RemoteDemand> {
        let key = self.all.insert(demand);
        let demand = &self.all[key];
        for destination in &demand.destinations {
            if let Some(pattern) = destination.pattern() {
                self.wildcards[destination.kind as usize].insert(&pattern, key);
            } else {
                let named = self.by_name.entry(destination.clone());
                named.or_default().insert(key);
            }
        }
        let hops = |key: &Key<RemoteDemand>| self.all[*key].relayed.path.len();
        let routes = self.routes.entry(demand.relayed.id.clone()).or_default();
        routes.insert(
            routes.partition_point(|other| hops(other) <= hops(&key)),
            key,
        );
        key
    }

    pub(crate) fn remove(&mut self, key: Key<RemoteDemand>) -> Option<RemoteDemand> {
        let demand = self.all.remove(key)?;
        for destination in &demand.destinations {
            if let Some(pattern) = destination.pattern() {
                self.wildcards[destination.kind as usize].remove(&pattern, key);
            } else if let Some(named) = self.by_name.get_mut(destination) {
                named.remove(&key);
                if named.is_empty() {
                    self.by_name.remove(destination);
                }
            }
        }
        if let Some(routes) = self.routes.get_mut(&demand.relayed.id) {
            routes.retain(|other| *other != key);
            if routes.is_empty() {
                self.routes.remove(&demand.relayed.id);
            }
        }
        Some(demand)
    }

    /// The demands that name a destination in full.
    pub(crate) fn naming(&self, destination: &Destination) -> impl Iterator<Item = &RemoteDemand> {
        let keys = self.by_name.get(destination).into_iter().flatten();
        keys.map(|key| &self.all[*key])
    }

    /// The demands with a wildcard that matches a destination.
    pub(crate) fn matching(
        &self,
        destination: &Destination,
    ) -> impl Iterator<Item = &RemoteDemand> {
        let keys = if destination.is_temporary {
            Vec::new()
        } else {
            self.wildcards[destination.kind as usize].find(&destination.name)
        };
        keys.into_iter().map(|key| &self.all[key])
    }

    /// The demands that name or match a destination that is not temporary.
    pub(crate) fn keys_for(
        &self,
        destination: &Destination,
    ) -> impl Iterator<Item = Key<RemoteDemand>> {
        let named = self.by_name.get(destination).into_iter().flatten().copied();
        named.chain(self.wildcards[destination.kind as usize].find(&destination.name))
    }

    /// The shortest route to a consumer.
    pub(crate) fn best(&self, id: &DemandId) -> Option<&RemoteDemand> {
        Some(&self.all[*self.routes.get(id)?.first()?])
    }

    /// The shortest route to each consumer.
    pub(crate) fn all_best(&self) -> impl Iterator<Item = &RemoteDemand> {
        let keys = self.routes.values().filter_map(|routes| routes.first());
        keys.map(|key| &self.all[*key])
    }
}
