//! Tells the brokers that forward to this one about its consumers, durable subscriptions and
//! temporary destinations, and about those that it reaches through its own bridges.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::demand::{destinations, is_in_reach, local};
use crate::api::address::{ADVISORIES, Address, DestinationKind};
use crate::api::audit::ClientAction;
use crate::api::effect::Effect;
use crate::api::network::{BridgeEvent, Demand, DemandId};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::access::{denied, url};
use crate::compatibility::Difference;
use crate::policy::Policies;
use crate::policy::permission::{Right, Rights};
use crate::state::connection::{Connection, Source, Subscription};
use crate::state::mqtt::Member;
use crate::state::network::destination::Destination;
use crate::state::network::{Announcement, Link};
use crate::state::outbox::Safe;
use crate::state::queue::feed::Owner;
use crate::state::topic::collection::DurableKey;
use crate::state::transaction::Target;
use crate::util::slab::Key;

impl Broker {
    pub(super) fn authorize_watch(&self, connection: Key<Connection>) -> Result<(), Refusal> {
        let name = format!("{ADVISORIES}Consumer.>");
        let (kind, name) = (DestinationKind::Topic, name.as_str());
        if let Some(rights) = &self.clients.connections[connection].rights
            && !rights.may_read_some(Address { kind, name })
        {
            let topics = url(Address { kind, name });
            return Err(denied(rights, ClientAction::Read, topics));
        }
        Ok(())
    }

    /// Starts to announce demand on a bridge, beginning with all that exists.
    pub(super) fn watch(
        &mut self,
        connection: Key<Connection>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        self.authorize_watch(connection)?;
        if let Some(link) = self.network.links.get_mut(&connection) {
            link.announced.get_or_insert_with(BTreeMap::new);
        }
        for demand in self.all_demand() {
            self.announce_to(connection, &Arc::new(demand), effects);
        }
        if self.announces_durables() {
            self.announce_committed(Announcement::Synchronized(connection));
        }
        Ok(())
    }

    /// All durable subscriptions are announced or none, because the remote broker deletes those that a list lacks.
    fn announces_durables(&self) -> bool {
        let name = format!("{ADVISORIES}Consumer.Topic.>");
        let (kind, name) = (DestinationKind::Topic, name.as_str());
        self.limits
            .policies
            .of(Address { kind, name })
            .publish_advisories
    }

    /// Temporary destinations come first, because ActiveMQ rejects a consumer of an unknown one.
    fn all_demand(&self) -> Vec<Demand> {
        let kinds = [DestinationKind::Queue, DestinationKind::Topic].into_iter();
        let temporaries = kinds
            .flat_map(|kind| self.temporary_targets(kind))
            .filter_map(|target| self.temporary_demand(&self.bridged_destination(target)));
        let connections = self.clients.connections.iter();
        let consumers = connections
            .flat_map(|(_, connection)| connection.subscriptions.values())
            .filter_map(|key| self.consumer_demand(*key));
        let durables = self.durables.by_name.iter();
        let durables = durables.filter_map(|(name, key)| self.durable_demand(name, *key));
        let remote = self.network.demands.all_best();
        let remote = remote.filter(|demand| demand.wants_messages());
        let relayed = remote.map(|demand| demand.relayed.clone());
        let sessions = self.mqtt.sessions.iter().flat_map(|(key, session)| {
            let numbers = session.subscriptions.keys();
            numbers.map(move |number| self.session_demand((key, *number)))
        });
        let durables = durables.chain(sessions);
        (temporaries.chain(consumers).chain(durables).chain(relayed)).collect()
    }

    /// `None` for a browser, for the consumer of a durable subscription or MQTT queue, and for a bridge's own.
    fn consumer_demand(&self, key: Key<Subscription>) -> Option<Demand> {
        let subscription = self.clients.subscriptions.get(key)?;
        let is_durable = |feed| matches!(self.feeds[feed].owner, Owner::Durable(_));
        if subscription.stream.is_some()
            || subscription.collection().is_some()
            || self.clients.connections[subscription.connection]
                .mqtt
                .is_some()
            || matches!(subscription.source, Source::Browse(_))
            || matches!(subscription.source, Source::Feed(feed) if is_durable(feed))
        {
            return None;
        }
        let patterns = subscription.bundle.iter().flat_map(|it| &it.patterns);
        let patterns = patterns.map(|(kind, pattern)| Destination {
            kind: *kind,
            is_temporary: false,
            name: pattern.to_string().into(),
        });
        let named = self.named_by(subscription).into_iter();
        let named = named.filter(|target| self.is_known(*target));
        let named = named.map(|target| self.bridged_destination(target));
        // A wildcard consumer queue repeats one of the patterns.
        let addresses: Vec<String> = (named.filter(|one| one.pattern().is_none()))
            .chain(patterns)
            .filter(|destination| !destination.is_advisory())
            .map(|destination| destination.canonical())
            .collect();
        let id = DemandId::Consumer(self.consumer_id(subscription));
        (!addresses.is_empty()).then(|| Demand {
            selector: (subscription.selector.as_ref()).map(|it| it.condition_text().to_owned()),
            priority: subscription.priority,
            is_retroactive: subscription.usage.is_retroactive
                && self
                    .limits
                    .compatibility
                    .selects(Difference::RetainedMessages),
            ..local(id, addresses.join(","))
        })
    }

    fn session_demand(&self, member: Member) -> Demand {
        let (id, topic) = self.mqtt_demand(member);
        let record = &self.mqtt.subscription(member).record;
        let wants_retained = record.share.is_none() && !record.declines_retained;
        Demand {
            is_retroactive: wants_retained
                && self
                    .limits
                    .compatibility
                    .selects(Difference::RetainedMessages),
            ..local(id, topic)
        }
    }

    fn durable_demand(&self, name: &(String, String), key: DurableKey) -> Option<Demand> {
        let (topics, selector) = match key {
            DurableKey::ToSeveral(key) => {
                let record = &self.durables.collections[key].record;
                (record.topics.clone(), &record.selector)
            }
            DurableKey::ToOne(key) => match &self.feeds[key].owner {
                Owner::Durable(durable) if !durable.record.is_proxy => {
                    let topic = self.address(Target::Topic(durable.topic));
                    (topic.to_string(), &durable.record.selector)
                }
                Owner::Durable(_) | Owner::Queue(_) | Owner::Shared(_) => return None,
            },
        };
        Some(Demand {
            selector: (!selector.is_empty()).then(|| selector.clone()),
            ..local(durable_id(name), topics)
        })
    }

    /// A temporary destination is announced by its owner's broker, and passed on from there.
    fn temporary_demand(&self, destination: &Destination) -> Option<Demand> {
        let address = destination.canonical();
        let id = DemandId::Temporary(address.clone());
        if self.temporary_owner(&address).is_some() {
            return Some(local(id, address));
        }
        Some(self.network.demands.best(&id)?.relayed.clone())
    }

    pub(in crate::broker) fn announce_consumer(&mut self, key: Key<Subscription>) {
        if self.network.is_watched()
            && let Some(demand) = self.consumer_demand(key)
        {
            self.announce(demand);
        }
    }

    /// Called before the subscription ends.
    pub(super) fn retract_consumer(&mut self, key: Key<Subscription>) {
        if self.network.is_watched()
            && let Some(demand) = self.consumer_demand(key)
        {
            self.retract(demand.id);
        }
    }

    /// A durable subscription has been created or deleted.
    pub(in crate::broker) fn announce_durable(&mut self, name: &(String, String)) {
        if !self.network.is_watched() {
            return;
        }
        match self.durables.by_name.get(name) {
            None => self.retract(durable_id(name)),
            Some(key) => {
                if let Some(demand) = self.durable_demand(name, *key) {
                    self.announce(demand);
                }
            }
        }
    }

    pub(in crate::broker) fn announce_mqtt(&mut self, member: Member) {
        if self.network.is_watched() {
            self.announce(self.session_demand(member));
        }
    }

    /// Called before the subscription is removed.
    pub(in crate::broker) fn retract_mqtt(&mut self, member: Member) {
        if self.network.is_watched() {
            self.retract(self.mqtt_demand(member).0);
        }
    }

    /// A temporary destination has gained or lost its owner or its shortest route.
    pub(super) fn announce_temporary(&mut self, destination: &Destination) {
        match self.temporary_demand(destination) {
            Some(demand) => self.announce(demand),
            None => self.retract(DemandId::Temporary(destination.canonical())),
        }
    }

    /// Announces all demand again, for bridges whose rights have grown.
    pub(super) fn announce_all(&mut self) {
        if self.network.is_watched() {
            for demand in self.all_demand() {
                self.announce(demand);
            }
        }
    }

    pub(super) fn announce(&mut self, demand: Demand) {
        let added = Announcement::Added(Arc::new(demand));
        self.network.announcements.push_back((0, added));
    }

    pub(super) fn retract(&mut self, id: DemandId) {
        if let DemandId::Durable { .. } = id {
            self.announce_committed(Announcement::Removed(id));
        } else {
            let removed = Announcement::Removed(id);
            self.network.announcements.push_back((0, removed));
        }
    }

    /// For announcements that make the remote broker delete collected messages: a failover must not
    /// bring the subscription back afterwards.
    fn announce_committed(&mut self, announcement: Announcement) {
        let batch = match self.outbox.everything() {
            Safe::Committed(batch) => batch,
            Safe::Now | Safe::Later => 0,
        };
        self.outbox.urge();
        self.network.announcements.push_back((batch, announcement));
    }

    pub(super) fn send_announcements(&mut self, effects: &mut Vec<Effect>) {
        let committed = self.outbox.committed();
        let is_ready = |(batch, _): &mut (u64, Announcement)| *batch <= committed;
        while let Some((_, announcement)) = self.network.announcements.pop_front_if(is_ready) {
            let links: Vec<Key<Connection>> = self.network.links.keys().copied().collect();
            for link in links {
                match &announcement {
                    Announcement::Added(demand) => self.announce_to(link, demand, effects),
                    Announcement::Removed(id) => self.retract_from(link, id, effects),
                    Announcement::Synchronized(own) if *own == link => {
                        self.emit(link, BridgeEvent::Synchronized, effects);
                    }
                    Announcement::Synchronized(_) => {}
                }
            }
        }
    }

    fn announce_to(
        &mut self,
        key: Key<Connection>,
        demand: &Arc<Demand>,
        effects: &mut Vec<Effect>,
    ) {
        let link = &self.network.links[&key];
        let Some(announced) = &link.announced else {
            return;
        };
        let is_withheld =
            matches!(demand.id, DemandId::Durable { .. }) && !self.announces_durables();
        if is_withheld || announced.get(&demand.id) == Some(demand) {
            return;
        }
        let rights = self.clients.connections[key].rights.as_deref();
        let passes = passes(link, rights, &self.limits.policies, demand);
        // A changed route must not cost a durable subscription its messages, or a temporary queue its replies.
        if !passes || matches!(demand.id, DemandId::Consumer(_)) {
            self.retract_from(key, &demand.id, effects);
        }
        if passes && let Some(announced) = self.announced(key) {
            announced.insert(demand.id.clone(), Arc::clone(demand));
            self.emit(key, BridgeEvent::Added(Demand::clone(demand)), effects);
        }
    }

    fn retract_from(&mut self, key: Key<Connection>, id: &DemandId, effects: &mut Vec<Effect>) {
        if let Some(demand) = self.announced(key).and_then(|all| all.remove(id)) {
            let demand = Arc::unwrap_or_clone(demand);
            self.emit(key, BridgeEvent::Removed(demand), effects);
        }
    }

    fn announced(&mut self, key: Key<Connection>) -> Option<&mut BTreeMap<DemandId, Arc<Demand>>> {
        self.network.links.get_mut(&key)?.announced.as_mut()
    }

    fn emit(&mut self, key: Key<Connection>, mut event: BridgeEvent, effects: &mut Vec<Effect>) {
        let link = &self.network.links[&key];
        // Without conduit subscriptions, ActiveMQ creates them all under the client id of its bridge.
        if let BridgeEvent::Added(demand) | BridgeEvent::Removed(demand) = &mut event
            && let DemandId::Durable { client_id, name } = &mut demand.id
            && !link.bridge.options.conduit_subscriptions
            && self.network.peers[link.peer].record.qualifies_names
        {
            *name = format!("{name}_{client_id}_{}", client_id.len());
        }
        let is_change = event != BridgeEvent::Synchronized;
        self.network.peers[link.peer].counters.demand_sent += u64::from(is_change);
        effects.push(Effect::Bridge {
            connection: link.id,
            event: Box::new(event),
        });
    }
}

fn durable_id((client_id, name): &(String, String)) -> DemandId {
    DemandId::Durable {
        client_id: client_id.clone(),
        name: name.clone(),
    }
}

/// Whether the remote broker would act on a demand, and its user may read the advisory for it.
///
/// Durable subscriptions pass the destination lists, because the remote broker deletes those that
/// are not announced, and it may have them from another connector.
fn passes(link: &Link, rights: Option<&Rights>, policies: &Policies, demand: &Demand) -> bool {
    let (remote, options) = (&link.bridge.remote, &link.bridge.options);
    let is_durable = matches!(demand.id, DemandId::Durable { .. });
    let is_wanted = |destination: &Destination| {
        let (kind, name) = (DestinationKind::Topic, advisory_topic(demand, destination));
        let name = name.as_str();
        let is_advised =
            || destination.is_temporary || policies.of(Address { kind, name }).publish_advisories;
        (is_durable || (link.filter.permits(destination) && is_advised()))
            && rights.is_none_or(|rights| rights.has(Right::Read, Address { kind, name }))
    };
    !demand.path.contains(&remote.id)
        && is_in_reach(demand, options)
        && destinations(&demand.destination, usize::MAX).is_ok_and(|all| all.iter().any(is_wanted))
}

/// The topic on which ActiveMQ would announce it.
fn advisory_topic(demand: &Demand, destination: &Destination) -> String {
    let kind = match destination.kind {
        DestinationKind::Queue => "Queue",
        DestinationKind::Topic => "Topic",
    };
    match demand.id {
        DemandId::Temporary(_) => format!("{ADVISORIES}Temp{kind}"),
        DemandId::Consumer(_) | DemandId::Durable { .. } => {
            format!("{ADVISORIES}Consumer.{kind}.{}", destination.name)
        }
    }
}
