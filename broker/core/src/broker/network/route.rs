//! Turns the remote demand for a destination into local subscriptions.
//!
//! A wildcard gets a subscription for each destination that it matches, so every destination has its
//! own window and a full one holds back no other. A topic has one subscription for each peer, whatever
//! the number of its subscribers there, so a message crosses once.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::api::address::DestinationKind;
use crate::api::command::Subscribe;
use crate::api::effect::Effect;
use crate::api::ids::SubscriptionId;
use crate::api::network::BridgeOptions;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::subscriptions::durable::Terms;
use crate::compatibility::Difference;
use crate::keyspace::durable;
use crate::policy::pending_max::{PendingLimits, PendingMax};
use crate::selector::{Crossing, Replay, Selector};
use crate::state::connection::{Connection, NewSubscription, Source, Subscription};
use crate::state::network::Remote;
use crate::state::network::demands::RemoteDemand;
use crate::state::network::destination::Destination;
use crate::state::network::stream::{Forwarder, Stream};
use crate::state::queue::feed::{Feed, Owner};
use crate::state::queue::views::everything;
use crate::state::topic::Topic;
use crate::state::topic::collection::DurableKey;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// One peer's demand for one destination.
#[derive(Debug, Default)]
struct Plan<'a> {
    /// The demands that a bridge can serve now, each with that bridge.
    served: Vec<(Key<Connection>, &'a RemoteDemand)>,
    is_durable: bool,
    /// The peer may have a durable subscription that wants more than the selectors in `served`. Every
    /// message then crosses, and the peer selects.
    is_incomplete: bool,
}

/// The subscriptions that carry out a [`Plan`].
#[derive(Debug, Default)]
struct Wanted {
    forwarders: BTreeMap<Forwarder, Option<Arc<Selector>>>,
    topic_selectors: Option<Vec<Arc<Selector>>>,
    is_durable: bool,
}

impl Broker {
    /// Routes a destination whose demand has changed, and creates it if a remote consumer names it.
    pub(super) fn route_stale(&mut self, destination: &Destination, effects: &mut Vec<Effect>) {
        let created = if destination.is_temporary {
            self.mirror_temporary(destination);
            Ok(())
        } else {
            self.create_demanded(destination)
        };
        let target = self.target_named(destination);
        let routed = target.map_or(Ok(()), |target| self.route_target(destination, target));
        if let Err(refusal) = created.and(routed) {
            let demands = &self.network.demands;
            let mut all = demands
                .naming(destination)
                .chain(demands.matching(destination));
            let link = all.find_map(|demand| demand.link);
            drop(all);
            if let Some(link) = link {
                self.note_ignored(link, (&destination.to_string(), &refusal), effects);
            }
        }
    }

    fn create_demanded(&mut self, destination: &Destination) -> Result<(), Refusal> {
        let (address, demands) = (destination.as_address(), &self.network.demands);
        let is_wild = destination.pattern().is_some();
        let mut links: Vec<Key<Connection>> = if is_wild {
            let same = demands.matching(destination);
            let same = same.filter(|demand| demand.destinations.contains(destination));
            same.filter_map(|demand| demand.link).collect()
        } else if self.target_named(destination).is_none() {
            demands
                .naming(destination)
                .filter_map(|it| it.link)
                .collect()
        } else {
            return Ok(());
        };
        links.retain(|link| self.network.links[link].filter.permits(destination));
        let allowed = links
            .iter()
            .map(|link| self.authorize_creation(*link, address));
        match allowed.reduce(Result::or) {
            None => Ok(()),
            // Of wildcards, only the consumer queues of virtual topics are created.
            Some(Ok(())) if is_wild => self.wildcard_queues(&[address]).map(drop),
            Some(_) if is_wild => Ok(()),
            Some(allowed) => allowed.and_then(|()| self.target(address).map(drop)),
        }
    }

    fn target_named(&self, destination: &Destination) -> Option<Target> {
        let name = &*destination.name;
        match destination.kind {
            _ if destination.is_temporary => self.temporary_target(&destination.canonical()),
            _ if destination.pattern().is_some() => None,
            DestinationKind::Queue => self.visible_queues().get(name).map(Target::Queue),
            DestinationKind::Topic => self.topics_by_name.get(name).map(Target::Topic),
        }
    }

    /// Routes a new destination. A topic needs its subscriptions before its first message.
    pub(in crate::broker) fn route_new(&mut self, target: Target) {
        if self.network.demands.all.len() == 0 {
            return;
        }
        let destination = self.bridged_destination(target);
        if matches!(target, Target::Queue(_)) || self.route_target(&destination, target).is_err() {
            self.network.stale.insert(destination);
        }
    }

    fn route_target(&mut self, destination: &Destination, target: Target) -> Result<(), Refusal> {
        if let Target::Queue(queue) = target {
            self.set_replay_clock(queue);
        }
        let plans = self.plans(destination);
        let wanted = plans.into_iter();
        let mut wanted: BTreeMap<Key<Remote>, Wanted> = wanted
            .map(|(peer, plan)| (peer, self.wanted(target, &plan)))
            .collect();
        let streams = self.network.streams_by_destination.get(destination);
        for peer in streams.into_iter().flat_map(BTreeMap::keys) {
            wanted.entry(*peer).or_default();
        }
        let is_named = self.network.demands.naming(destination).next().is_some();
        if is_named && self.network.held.insert(target) {
            self.hold_on(target);
        } else if !is_named && self.network.held.remove(&target) {
            self.let_go(target);
        }
        let mut outcome = Ok(());
        for (peer, wanted) in wanted {
            let stream = self.network.stream(peer, destination);
            outcome = outcome.and(self.apply(stream, target, wanted));
        }
        outcome
    }

    fn plans(&self, destination: &Destination) -> BTreeMap<Key<Remote>, Plan<'_>> {
        let mut plans: BTreeMap<Key<Remote>, Plan<'_>> = BTreeMap::new();
        if destination.is_temporary && self.temporary_owner(&destination.canonical()).is_some() {
            return plans;
        }
        let demands = &self.network.demands;
        let all = demands
            .naming(destination)
            .chain(demands.matching(destination));
        for demand in all.filter(|demand| demand.wants_messages()) {
            let link = self.serving_link(demand, destination);
            let is_durable = (demand.durable.as_ref())
                .is_some_and(|stored| link.is_some() || stored.filter.permits(destination));
            if is_durable || link.is_some() {
                let plan = plans.entry(demand.peer).or_default();
                plan.is_durable |= is_durable;
                plan.is_incomplete |=
                    is_durable && (link.is_none() || !self.network.is_current(demand));
                plan.served.extend(link.map(|link| (link, demand)));
            }
        }
        plans
    }

    /// The bridge on which a demand gets the messages of a destination, if there is one.
    pub(super) fn serving_link(
        &self,
        demand: &RemoteDemand,
        destination: &Destination,
    ) -> Option<Key<Connection>> {
        let network = &self.network;
        let is_durable = demand.durable.is_some();
        let carries = |key: &Key<Connection>| {
            let link = &network.links[key];
            link.bridge.forwards()
                && link.filter.permits(destination)
                && self.authorize_forwarding(*key, destination, false).is_ok()
                && !(link.bridge.options.dynamic_only && demand.link.is_none())
        };
        if is_durable {
            return network.peers[demand.peer]
                .links
                .iter()
                .copied()
                .find(carries);
        }
        let link = demand.link.filter(carries)?;
        let options = &network.links[&link].bridge.options;
        let is_single = destination.kind == DestinationKind::Topic
            || options.suppress_duplicate_queue_subscriptions;
        let is_best =
            || (network.demands.best(&demand.relayed.id)).is_some_and(|it| it.peer == demand.peer);
        (!is_single || is_best()).then_some(link)
    }

    fn wanted(&self, target: Target, plan: &Plan<'_>) -> Wanted {
        let mut wanted = Wanted {
            is_durable: plan.is_durable,
            ..Wanted::default()
        };
        let Some(link) = plan.served.iter().map(|(link, _)| *link).min() else {
            return wanted;
        };
        let demands = plan.served.iter().map(|(_, demand)| *demand);
        let plain = Forwarder {
            link,
            selector: None,
            consumer: None,
            priority: 0,
            replay: None,
            is_durable: plan.is_durable,
        };
        let Target::Queue(queue) = target else {
            if !plan.is_incomplete {
                wanted.topic_selectors = demands.map(|demand| demand.selector.clone()).collect();
            }
            wanted.forwarders.insert(plain, None);
            return wanted;
        };
        let options = &self.network.links[&link].bridge.options;
        let merges_distant = options.conduit_network_queue_subscriptions
            || !self
                .limits
                .compatibility
                .selects(Difference::NetworkConduit);
        let mut groups = BTreeMap::new();
        for demand in demands {
            let selector = demand.selector.as_ref();
            let is_merged =
                options.conduit_subscriptions && (merges_distant || demand.relayed.path.len() == 1);
            let consumer = (!is_merged).then_some(&demand.relayed.id);
            let group = groups.entry((selector.map(|it| it.as_str()), consumer));
            let (highest, _) = group.or_insert((i8::MIN, selector));
            *highest = priority(options, demand).max(*highest);
        }
        let replay = self.replay(queue);
        for ((text, consumer), (priority, selector)) in groups {
            let forwarder = Forwarder {
                selector: text.map(str::to_owned),
                consumer: consumer.cloned(),
                priority,
                replay: replay.clone(),
                ..plain
            };
            wanted.forwarders.insert(forwarder, selector.cloned());
        }
        wanted
    }

    fn apply(&mut self, key: Key<Stream>, target: Target, wanted: Wanted) -> Result<(), Refusal> {
        self.network.stirred.insert(key);
        let stream = &mut self.network.streams[key];
        stream.selectors = wanted.topic_selectors;
        let obsolete = stream
            .forwarders
            .extract_if(.., |it, _| !wanted.forwarders.contains_key(it));
        for (_, subscription) in obsolete.collect::<Vec<_>>() {
            let feed = self.end_subscription(subscription).pop_first();
            let stream = &mut self.network.streams[key];
            stream.returned = feed.or(stream.returned);
        }
        let source = match target {
            Target::Queue(queue) => Source::Feed(queue),
            Target::Topic(topic) if wanted.is_durable => Source::Feed(self.proxy(key, topic)?),
            Target::Topic(topic) => {
                self.delete_proxy(key);
                Source::Topic(topic)
            }
        };
        for (forwarder, selector) in wanted.forwarders {
            if !self.network.streams[key]
                .forwarders
                .contains_key(&forwarder)
            {
                self.attach(key, source, (forwarder, selector))?;
            }
        }
        Ok(())
    }

    /// The client id and name of the durable subscription that collects a stream's topic messages.
    fn proxy_name(&self, key: Key<Stream>) -> (String, String) {
        let stream = &self.network.streams[key];
        let record = &self.network.peers[stream.peer].record;
        let peer = if record.first_id.is_empty() {
            &record.id
        } else {
            &record.first_id
        };
        (
            format!("NC_{peer}"),
            format!("NC-DS_{}", stream.destination.name),
        )
    }

    pub(super) fn proxy_of(&self, key: Key<Stream>) -> Option<Key<Feed>> {
        let DurableKey::ToOne(feed) = *self.durables.by_name.get(&self.proxy_name(key))? else {
            return None;
        };
        let is_proxy = matches!(&self.feeds[feed].owner, Owner::Durable(it) if it.record.is_proxy);
        is_proxy.then_some(feed)
    }

    /// The proxy of the stream to the peer with this stored number, for the topic at `address`.
    pub(in crate::broker) fn proxy_for(&self, peer: u32, address: &str) -> Option<Key<Feed>> {
        let network = &self.network;
        let mut streams = network.streams.iter();
        let (key, _) = streams
            .find(|(_, it)| network.peers[it.peer].number == peer && it.address == address)?;
        self.proxy_of(key)
    }

    /// Finds or creates the proxy.
    fn proxy(&mut self, key: Key<Stream>, topic: Key<Topic>) -> Result<Key<Feed>, Refusal> {
        if let Some(feed) = self.proxy_of(key) {
            self.network.streams[key].has_proxy = true;
            return Ok(feed);
        }
        let name = self.proxy_name(key);
        if self.durables.by_name.contains_key(&name) {
            return Err(Refusal::DurableInUse { name: name.1 });
        }
        let terms = Terms {
            client_id: None,
            selector: None,
            no_local: false,
            shared: false,
        };
        self.make_way(None, &name.1, terms)?;
        let record = durable::Record {
            client_id: name.0,
            name: name.1,
            left_ms: self.now_ms,
            is_proxy: true,
            ..durable::Record::default()
        };
        self.network.streams[key].has_proxy = true;
        Ok(self.make_durable(record, topic, (None, None)))
    }

    fn delete_proxy(&mut self, key: Key<Stream>) {
        if !std::mem::take(&mut self.network.streams[key].has_proxy) {
            return;
        }
        self.give_up_custody(key);
        if let Some(feed) = self.proxy_of(key)
            && !self.is_in_use(DurableKey::ToOne(feed))
        {
            self.remove_durable(feed);
        }
    }

    /// Subscribes without credit, which the stream grants when it advances.
    fn attach(
        &mut self,
        key: Key<Stream>,
        source: Source,
        (forwarder, selector): (Forwarder, Option<Arc<Selector>>),
    ) -> Result<(), Refusal> {
        self.check_subscriptions()?;
        self.network.last_subscription += 1;
        let stream = &self.network.streams[key];
        let id = SubscriptionId(self.network.last_subscription);
        let subscribe = Subscribe {
            credit: 0,
            priority: forwarder.priority,
            ..Subscribe::plain(id, &stream.address)
        };
        let is_queue = stream.destination.kind == DestinationKind::Queue;
        let crossing = self.crossing(forwarder.link, forwarder.replay.clone());
        let selector = selector.or_else(everything).filter(|_| is_queue);
        let selector = selector.map(|selector| Arc::new(selector.for_bridge(crossing)));
        let new = NewSubscription {
            source,
            lane: self.lane(source, selector.as_ref()),
            pending_max: self.pending_max_of_bridge(source),
            selector,
            ..NewSubscription::new(forwarder.link, &subscribe)
        };
        let subscription = self.clients.subscribe(new, &mut self.memory);
        self.clients.subscriptions[subscription].stream = Some(key);
        self.network.streams[key]
            .forwarders
            .insert(forwarder, subscription);
        self.enter_source(subscription);
        self.claim(subscription);
        Ok(())
    }

    pub(super) fn crossing(&self, link: Key<Connection>, replay: Option<Replay>) -> Crossing {
        let bridge = &self.network.links[&link].bridge;
        Crossing {
            broker: bridge.remote.id.clone(),
            ttl: bridge.options.message_ttl,
            replay,
        }
    }

    /// A bridge stands for many subscribers and waits for a round trip, so only bytes limit its backlog.
    fn pending_max_of_bridge(&self, source: Source) -> PendingLimits {
        let Source::Topic(topic) = source else {
            return PendingLimits::NONE;
        };
        let least = PendingLimits::fixed(PendingMax {
            messages: usize::MAX,
            bytes: self.limits.connection_outstanding_bytes_max,
        });
        self.topics[topic].policy.pending_max().or(least)
    }

    /// Called before any subscription ends.
    pub(in crate::broker) fn note_ending(&mut self, key: Key<Subscription>) {
        let stream = self.clients.subscriptions.get(key).and_then(|it| it.stream);
        let Some(stream) = stream else {
            return self.retract_consumer(key);
        };
        let network = &mut self.network;
        network.stirred.insert(stream);
        let stream = &mut network.streams[stream];
        // If its route is still wanted, it is made again.
        if stream.forwarders.extract_if(.., |_, it| *it == key).count() > 0 {
            network.stale.insert(stream.destination.clone());
        }
    }

    /// Ends the forwarding from a destination that is about to be deleted.
    pub(in crate::broker) fn end_forwarding(&mut self, target: Target) {
        if self.network.is_unused() {
            return;
        }
        self.network.held.remove(&target);
        let destination = self.bridged_destination(target);
        let streams = self.network.streams_by_destination.get(&destination);
        for key in streams.cloned().unwrap_or_default().into_values() {
            self.network.stirred.insert(key);
            let stream = &mut self.network.streams[key];
            stream.has_proxy = false;
            for subscription in std::mem::take(&mut stream.forwarders).into_values() {
                self.end_subscription(subscription);
            }
        }
    }

    /// Rights or policies have changed.
    pub(in crate::broker) fn reroute(&mut self, connections: &[Key<Connection>]) {
        if !connections
            .iter()
            .any(|it| self.network.links.contains_key(it))
        {
            return;
        }
        let demands = self.network.demands.all.iter();
        let mut wanted: Vec<_> = demands
            .flat_map(|(_, it)| it.destinations.clone())
            .collect();
        wanted.sort();
        wanted.dedup();
        self.mark_stale(&wanted);
        self.announce_all();
        for link in connections {
            self.retry_denied(*link);
            self.store_static_demand(*link);
        }
    }
}

fn priority(options: &BridgeOptions, demand: &RemoteDemand) -> i8 {
    if !options.decrease_consumer_priority {
        return demand.relayed.priority;
    }
    let farther = i64::try_from(demand.relayed.path.len() - 1).unwrap_or(i64::MAX / 2);
    i8::try_from(i64::from(options.consumer_priority_base) - farther).unwrap_or(i8::MIN)
}
