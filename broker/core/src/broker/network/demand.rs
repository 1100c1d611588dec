//! Keeps the routing table: checks the demand that remote brokers announce, stores their durable
//! subscriptions, and passes the shortest route to each consumer on.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message as _;

use super::{is_news, note};
use crate::api::address::{Address, DestinationKind, shortened};
use crate::api::effect::Effect;
use crate::api::network::{BridgeNote, BridgeOptions, Demand, DemandId};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::destinations::temporary::Written;
use crate::keyspace::network::{DurableRecord, durable_key};
use crate::pattern::is_wild;
use crate::selector::{Selector, StringNumbers};
use crate::state::connection::Connection;
use crate::state::network::demands::{RemoteDemand, StoredDemand};
use crate::state::network::destination::{Destination, Filter};
use crate::state::network::{Link, Remote};
use crate::util::slab::Key;

/// The ids and the path of one demand together.
const NAMES_BYTES_MAX: usize = 16 << 10;

/// The client id of the durable demand that stands for a peer's consumer queues of a statically included virtual topic.
const STATIC_CLIENT_ID: &str = "replicamq-static";

pub(super) fn is_static(id: &DemandId) -> bool {
    matches!(id, DemandId::Durable { client_id, .. } if client_id == STATIC_CLIENT_ID)
}

/// The destinations and wildcards that an address names.
pub(super) fn destinations(text: &str, name_bytes_max: usize) -> Result<Vec<Destination>, Refusal> {
    if let Some(temporary) = Written::parse(text) {
        let destination = temporary.destination();
        Address::parse(&destination.name, name_bytes_max)?;
        return Ok(vec![destination]);
    }
    let addresses = Address::parse_all(text, name_bytes_max)?.into_iter();
    Ok(addresses.map(|one| Destination::new(one, false)).collect())
}

/// A demand that has crossed no bridge, without a selector or a priority.
pub(super) fn local(id: DemandId, destination: String) -> Demand {
    Demand {
        id,
        origin: None,
        destination,
        selector: None,
        priority: 0,
        is_retroactive: false,
        path: Vec::new(),
    }
}

/// Whether a bridge's consumer TTL lets a demand cross it.
pub(super) fn is_in_reach(demand: &Demand, options: &BridgeOptions) -> bool {
    (options.consumer_ttl).is_none_or(|ttl| demand.path.len() < ttl as usize)
}

impl Broker {
    pub(super) fn add_demand(
        &mut self,
        key: Key<Connection>,
        demand: Demand,
        effects: &mut Vec<Effect>,
    ) {
        let link = &self.network.links[&key];
        self.network.peers[link.peer].counters.demand_received += 1;
        let has_looped = (demand.path.iter()).any(|id| Some(id.as_str()) == self.broker_id());
        if is_in_reach(&demand, &link.bridge.options) && !has_looped {
            self.admit_demand(key, demand, effects);
        }
    }

    fn admit_demand(
        &mut self,
        key: Key<Connection>,
        mut demand: Demand,
        effects: &mut Vec<Effect>,
    ) {
        demand
            .selector
            .take_if(|it| it.len() > self.limits.selector_bytes_max);
        let Some(link) = self.network.links.get_mut(&key) else {
            return;
        };
        link.unannounced.remove(&demand.id);
        let destination = demand.destination.clone();
        if let Err(refusal) = self.insert_or_deny(key, demand) {
            self.note_ignored(key, (&destination, &refusal), effects);
        }
    }

    fn insert_or_deny(&mut self, key: Key<Connection>, demand: Demand) -> Result<(), Refusal> {
        let outcome = self.insert_announced(key, demand.clone());
        if let Some(link) = self.network.links.get_mut(&key) {
            link.denied.remove(&demand.id);
            if let Err(refusal @ Refusal::Denied(_)) = &outcome
                && link.denied.len() < self.limits.connection_subscriptions_max
            {
                link.denied
                    .insert(demand.id.clone(), (demand, refusal.to_string()));
            }
        }
        outcome
    }

    /// The rights of a bridge's user may have grown.
    pub(super) fn retry_denied(&mut self, key: Key<Connection>) {
        let link = self.network.links.get_mut(&key);
        let denied = link.map(|link| std::mem::take(&mut link.denied));
        for (demand, _) in denied.unwrap_or_default().into_values() {
            // One that is still denied has been logged, and stays in the status.
            drop(self.insert_or_deny(key, demand));
        }
    }

    /// Puts a peer's new id at the end of the paths of its durable subscriptions.
    pub(super) fn rename_in_paths(&mut self, peer: Key<Remote>) {
        let remote = &self.network.peers[peer];
        let stored = remote.durables.values();
        let stored = stored.filter_map(|key| self.network.demands.all[*key].durable.as_ref());
        let (id, records): (_, Vec<_>) = (
            remote.record.id.clone(),
            stored.map(|it| it.record.clone()).collect(),
        );
        for mut record in records {
            record.path.pop();
            record.path.push(id.clone());
            self.put_durable_demand((peer, None), record);
        }
    }

    pub(super) fn note_ignored(
        &mut self,
        key: Key<Connection>,
        (destination, refusal): (&str, &Refusal),
        effects: &mut Vec<Effect>,
    ) {
        self.reached.note_refusal(refusal, self.now_ms);
        if let Some(link) = self.network.links.get_mut(&key)
            && is_news(&mut link.logged_ms, self.now_ms)
        {
            effects.push(note(BridgeNote::DemandIgnored {
                broker: link.bridge.remote.name.clone(),
                destination: shortened(destination),
                reason: refusal.to_string(),
            }));
        }
    }

    fn insert_announced(
        &mut self,
        key: Key<Connection>,
        mut demand: Demand,
    ) -> Result<(), Refusal> {
        let link = &self.network.links[&key];
        let peer = link.peer;
        let mut wanted = destinations(&demand.destination, self.limits.name_bytes_max)?;
        wanted.retain(|destination| link.filter.permits(destination));
        if wanted.is_empty() {
            return Ok(());
        }
        self.check_demand(key, &demand, &wanted)?;
        demand.path.push(link.bridge.remote.id.clone());
        let id = demand.id.clone();
        let known = self.announced_demand(key, &id);
        if let DemandId::Durable { client_id, name } = id.clone() {
            let record = DurableRecord {
                client_id,
                name,
                destination: demand.destination,
                selector: demand.selector,
                path: demand.path,
                is_retroactive: demand.is_retroactive,
                ..DurableRecord::default()
            };
            let record = with_lists(record, &link.bridge.options);
            self.put_durable_demand((peer, Some(key)), record);
        } else {
            let demand = self.remote_demand((peer, Some(key)), demand, wanted);
            let new = self.replace_demand(known, Some(demand));
            if let Some(link) = self.network.links.get_mut(&key) {
                link.demands.extend(new.map(|new| (id.clone(), new)));
            }
        }
        if known.is_none()
            && let Some(new) = self.announced_demand(key, &id)
        {
            self.start_recovery(new);
        }
        Ok(())
    }

    /// Finds a demand by the id that the remote broker of a bridge uses for it.
    fn announced_demand(&self, key: Key<Connection>, id: &DemandId) -> Option<Key<RemoteDemand>> {
        let link = &self.network.links[&key];
        let durable = || self.network.peers[link.peer].durables.get(id);
        link.demands.get(id).or_else(durable).copied()
    }

    fn check_demand(
        &self,
        key: Key<Connection>,
        demand: &Demand,
        wanted: &[Destination],
    ) -> Result<(), Refusal> {
        let (ids, is_consistent) = match &demand.id {
            DemandId::Consumer(id) => (id.len(), true),
            DemandId::Durable { client_id, name } => {
                let is_topic =
                    |it: &Destination| it.kind == DestinationKind::Topic && !it.is_temporary;
                (client_id.len() + name.len(), wanted.iter().all(is_topic))
            }
            DemandId::Temporary(address) => {
                let is_same = |it: &Destination| it.is_temporary && it.canonical() == *address;
                (0, wanted.iter().all(is_same))
            }
        };
        let path = demand.path.iter().chain(&demand.origin);
        if !is_consistent || ids + path.map(|id| id.len() + 1).sum::<usize>() > NAMES_BYTES_MAX {
            let reason = "the remote broker's announcement is malformed".to_owned();
            return Err(Refusal::Unfit { reason });
        }
        let limit = self.limits.subscriptions_max;
        if self.network.demands.all.len() >= limit {
            return Err(Refusal::LimitReached {
                what: "the number of remote consumers",
                limit: limit as u64,
                cure: "exclude destinations from the bridge, or lower its consumer_ttl",
            });
        }
        let is_durable = matches!(demand.id, DemandId::Durable { .. });
        (wanted.iter()).try_for_each(|one| self.authorize_forwarding(key, one, is_durable))
    }

    /// A selector that this broker cannot evaluate selects everything, and the remote broker applies it.
    fn remote_demand(
        &self,
        (peer, link): (Key<Remote>, Option<Key<Connection>>),
        demand: Demand,
        destinations: Vec<Destination>,
    ) -> RemoteDemand {
        let dialect = self.limits.compatibility;
        let parse = |text| Selector::parse_in(text, StringNumbers::Keep, dialect).ok()?;
        RemoteDemand {
            peer,
            link,
            selector: demand.selector.as_deref().and_then(parse).map(Arc::new),
            relayed: relayed(demand),
            destinations,
            durable: None,
        }
    }

    /// Stores a remote durable subscription, unless it is stored like this already.
    fn put_durable_demand(
        &mut self,
        (peer, link): (Key<Remote>, Option<Key<Connection>>),
        record: DurableRecord,
    ) {
        let remote = &mut self.network.peers[peer];
        let old = remote.durables.get(&id_of(&record));
        let old = old.and_then(|old| self.network.demands.all[*old].durable.as_ref());
        let number = old.map_or(remote.last_durable + 1, |old| old.number);
        if old.is_none_or(|old| old.record != record) {
            let key = durable_key(remote.number, number);
            (self.outbox.encoder).put_encoded(&key, &record, record.encoded_len());
        }
        self.insert_durable_demand((peer, link), number, record);
    }

    pub(super) fn insert_durable_demand(
        &mut self,
        (peer, link): (Key<Remote>, Option<Key<Connection>>),
        number: u64,
        record: DurableRecord,
    ) {
        let id = id_of(&record);
        let filter = Filter::new(&BridgeOptions {
            included_destinations: record.included.clone(),
            static_destinations: record.statically_included.clone(),
            excluded_destinations: record.excluded.clone(),
            ..BridgeOptions::default()
        });
        let mut wanted = destinations(&record.destination, usize::MAX).unwrap_or_default();
        wanted.retain(|it| it.kind == DestinationKind::Topic && !it.is_temporary);
        let demand = Demand {
            selector: record.selector.clone(),
            path: record.path.clone(),
            is_retroactive: record.is_retroactive,
            ..local(id.clone(), record.destination.clone())
        };
        let demand = RemoteDemand {
            durable: Some(Box::new(StoredDemand {
                number,
                record,
                filter,
            })),
            ..self.remote_demand((peer, link), demand, wanted)
        };
        let old = self.network.peers[peer].durables.get(&id).copied();
        let new = self.replace_demand(old, Some(demand));
        let remote = &mut self.network.peers[peer];
        remote.last_durable = remote.last_durable.max(number);
        remote.durables.extend(new.map(|new| (id, new)));
    }

    pub(super) fn remove_demand(&mut self, key: Key<Connection>, id: &DemandId) {
        let Some(link) = self.network.links.get_mut(&key) else {
            return;
        };
        link.denied.remove(id);
        let (peer, old) = (link.peer, link.demands.remove(id));
        self.network.peers[peer].counters.demand_received += 1;
        self.replace_demand(old, None);
        self.delete_durable_demand(peer, id);
    }

    /// Deletes the stored durable subscriptions that were deleted while the bridge was down, and lets
    /// the selectors of the others apply.
    pub(super) fn synchronize(&mut self, key: Key<Connection>) {
        let Some(link) = self.network.links.get_mut(&key) else {
            return;
        };
        let peer = link.peer;
        link.is_synchronized = true;
        for id in std::mem::take(&mut link.unannounced) {
            let known = self.network.peers[peer].durables.get(&id);
            if !is_static(&id) && known.is_some_and(|known| self.would_announce(key, *known)) {
                self.delete_durable_demand(peer, &id);
            }
        }
        let durables = self.network.peers[peer].durables.values();
        let durables = durables.map(|key| &self.network.demands.all[*key]);
        let selecting = durables.filter(|it| it.selector.is_some());
        let wanted: Vec<_> = selecting.flat_map(|it| it.destinations.clone()).collect();
        self.mark_stale(&wanted);
    }

    /// Whether this bridge would have announced a durable subscription that still exists. A distant
    /// one may have come through another connector, with a higher TTL.
    fn would_announce(&self, key: Key<Connection>, demand: Key<RemoteDemand>) -> bool {
        let demand = &self.network.demands.all[demand];
        let name = &self.network.links[&key].bridge.options.name;
        let is_nearest = demand.relayed.path.len() == 1;
        demand.link.is_none()
            && (is_nearest
                || (demand.durable.as_ref()).is_some_and(|it| it.record.connector == *name))
    }

    pub(super) fn delete_durable_demand(&mut self, peer: Key<Remote>, id: &DemandId) {
        let remote = &mut self.network.peers[peer];
        let Some(old) = remote.durables.remove(id) else {
            return;
        };
        if let Some(stored) = &self.network.demands.all[old].durable {
            let key = durable_key(remote.number, stored.number);
            self.outbox.encoder.delete(&key);
        }
        self.replace_demand(Some(old), None);
    }

    /// Sets up a new bridge's static destinations, and applies its lists to the stored subscriptions.
    pub(super) fn restore_demand_of(&mut self, key: Key<Connection>, effects: &mut Vec<Effect>) {
        let link = &self.network.links[&key];
        let (peer, options) = (link.peer, link.bridge.options.clone());
        for (id, known) in self.network.peers[peer].durables.clone() {
            let demand = &self.network.demands.all[known];
            let (wanted, announcer) = (demand.destinations.clone(), demand.link);
            let stored = demand.durable.as_ref().map(|it| it.record.clone());
            let filter = &self.network.links[&key].filter;
            match stored.filter(|record| record.connector == options.name && !is_static(&id)) {
                None => self.mark_stale(&wanted),
                Some(record) if wanted.iter().any(|one| filter.permits(one)) => {
                    self.put_durable_demand((peer, announcer), with_lists(record, &options));
                }
                Some(_) => self.delete_durable_demand(peer, &id),
            }
        }
        for destination in options.static_destinations {
            let id = DemandId::Consumer(format!("static:{destination}:1:1"));
            self.admit_demand(key, local(id, destination), effects);
        }
        self.store_static_demand(key);
    }

    /// Makes the virtual topics among a bridge's static destinations durable demand, and deletes that demand for the
    /// topics that its connector has stopped listing.
    pub(super) fn store_static_demand(&mut self, key: Key<Connection>) {
        let link = self.network.links.get(&key);
        let Some(link) = link.filter(|link| link.bridge.forwards()) else {
            return;
        };
        let (peer, options) = (link.peer, &link.bridge.options);
        // The connectors of two brokers can have the same name.
        let side = if link.bridge.is_dialer { "out:" } else { "in:" };
        let kind = DestinationKind::Topic;
        let wanted: BTreeMap<DemandId, String> = (options.static_destinations.iter())
            .flat_map(|entry| destinations(entry, usize::MAX).unwrap_or_default())
            .filter(|listed| listed.kind == kind && !listed.is_temporary)
            .flat_map(|listed| self.limits.policies.virtual_topics_in(&listed.name))
            .map(|name| Destination::new(Address { kind, name: &name }, false))
            .filter(|topics| link.filter.permits(topics))
            .map(|topics| {
                let id = DemandId::Durable {
                    client_id: STATIC_CLIENT_ID.to_owned(),
                    name: format!("{side}{}", topics.name),
                };
                (id, topics.canonical())
            })
            .collect();
        let stored = self.network.peers[peer].durables.values();
        let obsolete: Vec<DemandId> = stored
            .filter_map(|demand| self.network.demands.all[*demand].durable.as_ref())
            .filter(|it| it.record.connector == options.name && it.record.name.starts_with(side))
            .map(|it| id_of(&it.record))
            .filter(|id| is_static(id) && !wanted.contains_key(id))
            .collect();
        for id in obsolete {
            self.delete_durable_demand(peer, &id);
        }
        for (id, destination) in wanted {
            // The status shows a denial.
            drop(self.insert_or_deny(key, local(id, destination)));
        }
    }

    /// A bridge has closed. Its consumers go, and its durable subscriptions go on collecting.
    pub(super) fn drop_demand_of(&mut self, key: Key<Connection>, link: &Link) {
        for demand in link.demands.values() {
            for destination in self.network.demands.all[*demand].destinations.clone() {
                self.linger(destination);
            }
            self.replace_demand(Some(*demand), None);
        }
        for demand in self.network.peers[link.peer].durables.clone().into_values() {
            let demand = &mut self.network.demands.all[demand];
            demand.link.take_if(|announcer| *announcer == key);
            let wanted = demand.destinations.clone();
            self.mark_stale(&wanted);
        }
    }

    /// Changes the routing table, and passes on what that changes for other brokers.
    fn replace_demand(
        &mut self,
        old: Option<Key<RemoteDemand>>,
        new: Option<RemoteDemand>,
    ) -> Option<Key<RemoteDemand>> {
        let demands = &mut self.network.demands;
        let recovery = old.and_then(|old| self.network.recoveries.remove(&old));
        let old = old.and_then(|old| demands.remove(old));
        // The new one is announced first, so that an upstream proxy is never without a subscription.
        let mut changed: Vec<_> = (new.iter().chain(&old))
            .map(|demand| (demand.relayed.id.clone(), demand.destinations.clone()))
            .collect();
        changed.dedup();
        let new = new.map(|new| demands.insert(new));
        self.network.recoveries.extend(new.zip(recovery));
        for (id, wanted) in changed {
            self.mark_stale(&wanted);
            match (&id, self.network.demands.best(&id)) {
                (DemandId::Temporary(_), _) => {
                    for one in &wanted {
                        self.announce_temporary(one);
                    }
                }
                (_, Some(best)) => {
                    let (demand, wanted) = (best.relayed.clone(), best.destinations.clone());
                    self.mark_stale(&wanted);
                    self.announce(demand);
                }
                (_, None) => self.retract(id),
            }
        }
        new
    }

    /// Schedules the routing of destinations, and of all existing ones that their wildcards match.
    pub(super) fn mark_stale(&mut self, wanted: &[Destination]) {
        for destination in wanted {
            self.network.stale.insert(destination.clone());
            let Some(pattern) = destination.pattern() else {
                continue;
            };
            let (kind, prefix) = (destination.kind, pattern.prefix());
            let names: Vec<&str> = match kind {
                DestinationKind::Queue => {
                    let queues = self.queues_by_name.beginning_with(&prefix);
                    queues.map(|(name, _)| &**name).collect()
                }
                DestinationKind::Topic => {
                    let topics = self.topics_by_name.beginning_with(&prefix);
                    topics.map(|(name, _)| &**name).collect()
                }
            };
            let matches = names
                .into_iter()
                .filter(|name| !is_wild(name) && pattern.matches(name));
            let matches = matches.map(|name| Destination::new(Address { kind, name }, false));
            self.network.stale.extend(matches);
        }
    }
}

fn id_of(record: &DurableRecord) -> DemandId {
    DemandId::Durable {
        client_id: record.client_id.clone(),
        name: record.name.clone(),
    }
}

fn with_lists(record: DurableRecord, options: &BridgeOptions) -> DurableRecord {
    DurableRecord {
        connector: options.name.clone(),
        included: options.included_destinations.clone(),
        statically_included: options.static_destinations.clone(),
        excluded: options.excluded_destinations.clone(),
        ..record
    }
}

/// Qualifies a demand's id with its first broker. A client that has moved to another broker keeps
/// its ids, and the end of its old consumer must not be taken for the end of the new one.
fn relayed(mut demand: Demand) -> Demand {
    let prefix = format!("{}/", demand.path.first().map_or("", |id| id));
    let bare = |id: &str| id.strip_prefix(&prefix).unwrap_or(id).to_owned();
    match &mut demand.id {
        DemandId::Consumer(id) => {
            let origin = bare(demand.origin.as_deref().unwrap_or(id));
            *id = format!("{prefix}{origin}");
            demand.origin = Some(origin);
        }
        DemandId::Durable { client_id, .. } => {
            *client_id = format!("{prefix}{}", bare(client_id));
            demand.origin = None;
        }
        DemandId::Temporary(_) => {}
    }
    demand
}
