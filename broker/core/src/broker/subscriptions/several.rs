//! Subscriptions to several destinations: who joins whom, and whose turn it is.
//!
//! What is named by a wildcard joins as long as it is there, and is forgotten as if nobody listened.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use crate::api::address::{ADVISORIES, Address, DestinationKind};
use crate::api::command::Subscribe;
use crate::api::effect::Effect;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::advisory::{Change, is_meant};
use crate::broker::deferred::{Task, TaskOwner};
use crate::broker::destinations::temporary::is_temporary;
use crate::broker::subscriptions::subscribe::mismatch;
use crate::pattern::{Pattern, is_wild};
use crate::policy::pending_max::PendingLimits;
use crate::selector::Selector;
use crate::state::connection::bundle::Bundle;
use crate::state::connection::{Connection, NewSubscription, Source, Subscription};
use crate::state::outbox::Safe;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;
use crate::util::work;

mod listeners;

pub(in crate::broker) use listeners::Listeners;

/// What an address names.
#[derive(Debug, Default)]
pub(in crate::broker) struct Named {
    /// By their names.
    sources: BTreeSet<Source>,
    patterns: Vec<(DestinationKind, Pattern)>,
    /// What there is of all these.
    queues: BTreeSet<Key<Feed>>,
    pub(in crate::broker) topics: BTreeSet<Key<Topic>>,
}

impl Broker {
    /// What an address names, if that is or may be more than one destination.
    pub(in crate::broker) fn several<'a>(
        &self,
        text: &'a str,
    ) -> Result<Option<Vec<Address<'a>>>, Refusal> {
        if is_temporary(text) {
            return Ok(None);
        }
        let addresses = Address::parse_all(text, self.name_limit(text))?;
        let is_several = text.contains(',') || addresses[0].is_wild();
        Ok(is_several.then_some(addresses))
    }

    pub(in crate::broker) fn subscribe_to_several(
        &mut self,
        connection: Key<Connection>,
        (subscribe, selector): (&Subscribe, Option<Arc<Selector>>),
        addresses: &[Address<'_>],
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        check(subscribe, addresses)?;
        if let Some(name) = &subscribe.durable {
            let wants = (subscribe, selector);
            return self.subscribe_to_collection(connection, wants, (name, addresses), effects);
        }
        let mut named = self.named(addresses)?;
        self.keep_readable(connection, &mut named);
        let count = named.queues.len() + named.topics.len();
        self.check_joins(count)?;
        if !subscribe.browse {
            self.check_new_members(named.queues.len(), selector.as_ref())?;
        }
        let wildcards = self.wildcard_queues(if subscribe.browse { &[] } else { addresses })?;
        named
            .sources
            .extend(wildcards.iter().copied().map(Source::Feed));
        let queues = named.queues.iter().chain(&wildcards);
        let safe = queues.map(|queue| self.safe_queue(*queue));
        let safe = safe.fold(Safe::Now, Safe::max);
        let browse = subscribe
            .browse
            .then(|| self.browse(named.queues.iter().copied()));
        let (first, browse) = browse.flatten().unzip();
        let new = NewSubscription {
            source: first.map_or(Source::Several, Source::Browse),
            leaves_out: subscribe.no_local.then_some(connection),
            selector,
            browse,
            ..NewSubscription::new(connection, subscribe)
        };
        let head = self.clients.subscribe(new, &mut self.memory);
        self.apply_prefetch(head, subscribe);
        let most = self.pending_max_of(addresses, self.clients.subscriptions[head].prefetch());
        self.clients.subscriptions[head].pending_max = most.within(subscribe.pending_max);
        if subscribe.browse && first.is_none() {
            // There is nothing to see, and what comes later is not for it.
            named = Named::default();
            let subscription = &self.clients.subscriptions[head];
            effects.push(Effect::BrowseEnd {
                connection: subscription.connection_id,
                subscription: subscription.id,
            });
        }
        if first.is_none() {
            self.bundle_up(head, named);
        }
        self.hold_named(head);
        self.refill(head, effects);
        self.give_kept(head, subscribe.retroactive, effects);
        self.shed(head, effects);
        Ok(safe)
    }

    /// How many copies may wait, of all its topics together: as many as of the one that lets most wait.
    fn pending_max_of(&self, addresses: &[Address<'_>], prefetch: u32) -> PendingLimits {
        let topics = addresses
            .iter()
            .filter(|address| address.kind == DestinationKind::Topic);
        let set = topics.map(|topic| self.limits.policies.of(*topic).pending_max_for(prefetch));
        set.reduce(PendingLimits::or).unwrap_or(PendingLimits::NONE)
    }

    /// Destinations that are named in full come to be, as everywhere.
    pub(in crate::broker) fn named(&mut self, addresses: &[Address<'_>]) -> Result<Named, Refusal> {
        let mut named = Named::default();
        for address in addresses {
            if address.is_wild() {
                let pattern = Pattern::parse(address.name).expect("an address was checked");
                if address.kind == DestinationKind::Topic {
                    self.make_present(&pattern);
                }
                self.add_matching(address.kind, &pattern, &mut named);
                named.patterns.push((address.kind, pattern));
                continue;
            }
            let source = match address.kind {
                DestinationKind::Queue => {
                    let queue = self.queue(address.name)?;
                    named.queues.insert(queue);
                    Source::Feed(queue)
                }
                DestinationKind::Topic => {
                    let topic = self.topic(address.name)?;
                    named.topics.insert(topic);
                    Source::Topic(topic)
                }
            };
            named.sources.insert(source);
        }
        Ok(named)
    }

    fn add_matching(&self, kind: DestinationKind, pattern: &Pattern, named: &mut Named) {
        let prefix = pattern.prefix();
        match kind {
            DestinationKind::Queue => {
                let queues = self.visible_queues().beginning_with(&prefix);
                let queues = queues.filter(|(name, _)| !is_wild(name));
                named
                    .queues
                    .append(&mut matching(queues, pattern).collect());
            }
            DestinationKind::Topic => {
                let topics = matching(self.topics_by_name.beginning_with(&prefix), pattern);
                let name = |topic: &Key<Topic>| &self.topics[*topic].record.name;
                let meant = topics.filter(|topic| is_meant(pattern, name(topic)));
                named.topics.append(&mut meant.collect());
            }
        }
    }

    fn keep_readable(&self, connection: Key<Connection>, named: &mut Named) {
        if self.clients.connections[connection].rights.is_none() {
            return;
        }
        let may_receive = |target| self.may_receive(connection, target);
        named.queues.retain(|key| may_receive(Target::Queue(*key)));
        named.topics.retain(|key| may_receive(Target::Topic(*key)));
    }

    /// Joins the destinations that match a subscription's wildcards and that its user could not read before.
    pub(in crate::broker) fn join_readable(
        &mut self,
        head: Key<Subscription>,
        effects: &mut Vec<Effect>,
    ) {
        let Some(subscription) = self.clients.subscriptions.get(head) else {
            return;
        };
        let Some(bundle) = subscription.bundle.as_ref().filter(|it| !it.is_leaving) else {
            return;
        };
        if work::is_step_used_up() {
            let owner = TaskOwner::Connection(subscription.connection);
            return self
                .dispatcher
                .deferred
                .push(owner, Task::JoinReadable(head));
        }
        let mut named = Named::default();
        for (kind, pattern) in &bundle.patterns {
            self.add_matching(*kind, pattern, &mut named);
        }
        named.queues.retain(|key| {
            !bundle.members.contains_key(key) && !bundle.unjoined_queues.contains(key)
        });
        named
            .topics
            .retain(|key| !bundle.topics.contains(key) && !bundle.unjoined_topics.contains(key));
        self.keep_readable(subscription.connection, &mut named);
        let count = named.queues.len() + named.topics.len();
        let members = self.check_new_members(named.queues.len(), subscription.selector.as_ref());
        if count > 0 && self.check_joins(count).and(members).is_ok() {
            self.join_all(head, named.topics, named.queues);
            self.refill(head, effects);
            self.shed(head, effects);
        }
    }

    fn bundle_up(&mut self, head: Key<Subscription>, named: Named) {
        self.clients.bundle_up(head);
        for (kind, pattern) in &named.patterns {
            self.listeners.of(*kind).insert(pattern, head);
            if *kind == DestinationKind::Topic {
                self.advisories.pattern_made(pattern);
            }
        }
        let bundle = self.clients.bundle(head);
        bundle.patterns = named.patterns;
        bundle.named = named.sources;
        self.join_all(head, named.topics, named.queues);
    }

    /// Joins as many of the destinations as fit into this step, and leaves the others to later ones.
    pub(in crate::broker) fn join_all(
        &mut self,
        head: Key<Subscription>,
        mut topics: BTreeSet<Key<Topic>>,
        mut queues: BTreeSet<Key<Feed>>,
    ) {
        // A topic's earlier messages must reach the subscriber before new ones.
        let subscription = &self.clients.subscriptions[head];
        let (is_retroactive, weight) = (
            subscription.usage.is_retroactive,
            Subscription::member_weight(subscription.selector.as_ref()),
        );
        topics.retain(|key| {
            let topic = &self.topics[*key];
            let replays = is_retroactive && !topic.recovery.is_empty()
                || topic.policy.always_retroactive
                || topic.record.name.starts_with(ADVISORIES);
            if replays {
                self.join_topic(head, *key);
                self.tell_present(head, *key);
            }
            !replays
        });
        self.listeners.joined += topics.len() + queues.len();
        self.listeners.members += queues.len() * weight;
        if !topics.is_empty() {
            self.listeners.joining.insert(head);
        }
        let bundle = self.clients.bundle(head);
        bundle.unjoined_topics.append(&mut topics);
        bundle.unjoined_queues.append(&mut queues);
        self.join_some(head);
    }

    fn join_some(&mut self, head: Key<Subscription>) {
        let budget = work::WorkBudget::default();
        let subscription = &self.clients.subscriptions[head];
        let (connection, is_durable) =
            (subscription.connection, subscription.collection().is_some());
        let weight = Subscription::member_weight(subscription.selector.as_ref());
        while !budget.is_used_up() {
            if let Some(topic) = self.clients.bundle(head).unjoined_topics.pop_first() {
                self.join_reserved_topic(head, topic);
                continue;
            }
            self.listeners.joining.remove(&head);
            let Some(feed) = self.clients.bundle(head).unjoined_queues.pop_first() else {
                return;
            };
            self.listeners.joined -= 1;
            self.listeners.members -= weight;
            if self.feeds.get(feed).is_some()
                && (is_durable || self.may_receive(connection, Target::Queue(feed)))
            {
                let member = self.join_feed(head, feed);
                // Each begins with one message.
                self.clients.line_up(member);
            }
        }
        self.defer_bundle(head);
    }

    fn join_reserved_topic(&mut self, head: Key<Subscription>, topic: Key<Topic>) {
        self.listeners.joined -= 1;
        let connection = self.clients.subscriptions[head].connection;
        if self.topics.get(topic).is_some() && self.may_receive(connection, Target::Topic(topic)) {
            self.join_topic(head, topic);
        }
    }

    /// A topic is about to get a message, which the subscriptions that have yet to join it must not miss.
    #[inline]
    pub(in crate::broker) fn complete_joins(&mut self, topic: Key<Topic>) {
        if self.listeners.joining.is_empty() {
            return;
        }
        for head in self.listeners.joining.clone() {
            if self.clients.bundle(head).unjoined_topics.remove(&topic) {
                self.join_reserved_topic(head, topic);
            }
        }
    }

    fn defer_bundle(&mut self, head: Key<Subscription>) {
        if !std::mem::replace(&mut self.clients.bundle(head).is_deferred, true) {
            let owner = TaskOwner::Connection(self.clients.subscriptions[head].connection);
            self.dispatcher.deferred.push(owner, Task::Bundle(head));
        }
    }

    pub(in crate::broker) fn continue_bundle(
        &mut self,
        head: Key<Subscription>,
        effects: &mut Vec<Effect>,
    ) {
        if self.clients.subscriptions.get(head).is_some() {
            self.clients.bundle(head).is_deferred = false;
            self.join_some(head);
            self.refill_bundle(head, effects);
        }
    }

    /// It reads a queue, too, or a durable subscription.
    pub(in crate::broker) fn join_feed(
        &mut self,
        head: Key<Subscription>,
        feed: Key<Feed>,
    ) -> Key<Subscription> {
        let selector = self.clients.subscriptions[head].selector.clone();
        let lane = self.lane(Source::Feed(feed), selector.as_ref());
        let member = self.clients.join(head, feed, lane);
        work::charge(2 * work::VISIT);
        self.listeners.joined += 1;
        self.listeners.members += Subscription::member_weight(selector.as_ref());
        self.enter_feed(feed, member);
        self.wake_durable(feed);
        let subscription = &mut self.clients.subscriptions[member];
        let ring = self.feeds[feed].ring(lane);
        subscription.standing = Some(ring.push(member, subscription.rank));
        self.tell_new_consumer(Source::Feed(feed), head);
        member
    }

    fn join_topic(&mut self, head: Key<Subscription>, topic: Key<Topic>) {
        let selector = self.clients.subscriptions[head].selector.as_ref();
        self.topics[topic].subscribers.push(head, selector);
        self.clients.bundle(head).topics.insert(topic);
        work::charge(work::VISIT);
        self.listeners.joined += 1;
        self.tell_new_consumer(Source::Topic(topic), head);
    }

    /// Whether anybody listens to names like this one.
    pub(in crate::broker) fn is_overheard_topic(&self, name: &str) -> bool {
        !(self.topic_listeners(name).is_empty() && self.collectors(name).is_empty())
    }

    fn topic_listeners(&self, name: &str) -> Vec<Key<Subscription>> {
        let mut heads = self.listeners.topics.find(name);
        heads.retain(|head| {
            let bundle = self.clients.subscriptions[*head].bundle.as_ref();
            let patterns = bundle.into_iter().flat_map(|bundle| &bundle.patterns);
            let mut topics = patterns.filter(|(kind, _)| *kind == DestinationKind::Topic);
            topics.any(|(_, pattern)| is_meant(pattern, name))
        });
        let kind = DestinationKind::Topic;
        heads.retain(|head| self.may_join(*head, Address { kind, name }));
        heads
    }

    /// Whoever listens to names like this one gets what comes to the new queue.
    pub(in crate::broker) fn welcome_queue(&mut self, queue: Key<Feed>, name: &str) {
        let kind = DestinationKind::Queue;
        for head in self.listeners.queues.find(name) {
            if self.may_join(head, Address { kind, name }) {
                self.join_feed(head, queue);
            }
        }
    }

    /// The same of a new topic.
    pub(in crate::broker) fn welcome_topic(&mut self, topic: Key<Topic>, name: &str) {
        for head in self.topic_listeners(name) {
            self.join_topic(head, topic);
        }
        self.collect_new(topic, name);
    }

    /// Whether a new destination may be joined with all who listen to names like it.
    pub(in crate::broker) fn check_welcome(&mut self, address: Address<'_>) -> Result<(), Refusal> {
        let count = self.listeners.of(address.kind).find(address.name).len();
        if address.kind == DestinationKind::Queue {
            self.listeners
                .check_members(count, self.limits.members_max)?;
        }
        self.check_joins(count + self.collections_joined(address))
    }

    /// Whether a new consumer may read this many queues or durable subscriptions.
    pub(in crate::broker) fn check_new_members(
        &self,
        count: usize,
        selector: Option<&Arc<Selector>>,
    ) -> Result<(), Refusal> {
        let more = count * Subscription::member_weight(selector);
        self.listeners
            .check_members(more, self.limits.members_max / 4 * 3)
    }

    pub(in crate::broker) fn check_joins(&self, more: usize) -> Result<(), Refusal> {
        let limit = self.limits.joins_max;
        if more == 0 || self.listeners.joined + more <= limit {
            return Ok(());
        }
        Err(Refusal::LimitReached {
            what: "the total number of destinations matched by wildcard and composite subscriptions",
            limit: limit as u64,
            cure: "subscribe to fewer destinations, or use fewer consumers",
        })
    }

    /// The subscription is gone from its connection: its deliveries go back, and its members leave.
    pub(in crate::broker) fn end_bundle(
        &mut self,
        head: Key<Subscription>,
        subscription: &mut Subscription,
    ) -> BTreeSet<Key<Feed>> {
        let bundle = subscription.bundle.take();
        let bundle = bundle.map_or_else(Bundle::default, |bundle| *bundle);
        for (kind, pattern) in &bundle.patterns {
            self.listeners.of(*kind).remove(pattern, head);
            if *kind == DestinationKind::Topic {
                self.advisories.pattern_gone(pattern);
            }
        }
        self.listeners.joined -= bundle.joins();
        self.listeners.members -= (bundle.members.len() + bundle.unjoined_queues.len())
            * Subscription::member_weight(subscription.selector.as_ref());
        self.listeners.joining.remove(&head);
        for topic in &bundle.topics {
            self.topics[*topic].subscribers.remove(head);
            self.tell_consumer(Source::Topic(*topic), subscription, Change::Gone);
        }
        let left = bundle.members.values().map(|member| {
            let member = self.clients.subscriptions.remove(*member);
            member.expect("a member lives as long as its head")
        });
        let left: Vec<Subscription> = left.collect();
        for entry in std::mem::take(&mut subscription.outstanding).into_values() {
            if let Some(source @ Source::Feed(_)) = entry.source {
                self.give_back(source, head, entry);
            }
        }
        for ((feed, member), left) in bundle.members.iter().zip(&left) {
            self.leave_feed(*feed, *member, left);
            self.tell_consumer(Source::Feed(*feed), subscription, Change::Gone);
        }
        if let Some(collection) = bundle.collection {
            self.leave_collection(collection, head);
        }
        bundle.members.into_keys().collect()
    }

    /// A freed credit goes to who has waited for it.
    pub(in crate::broker) fn refill_bundle(
        &mut self,
        head: Key<Subscription>,
        effects: &mut Vec<Effect>,
    ) {
        if !self.clients.subscriptions[head].pending.is_empty() {
            self.clients.line_up(head);
        }
        while let Some(next) = self.clients.next_turn(head, &self.limits, &self.memory) {
            if next == head {
                self.dispatch_pending(head, effects);
            } else {
                self.refill(next, effects);
            }
            work::charge(work::VISIT);
            if work::is_step_used_up() && self.clients.bundle(head).is_waiting() {
                return self.defer_bundle(head);
            }
        }
    }

    /// A queue is forgotten: who only overheard it leaves.
    pub(in crate::broker) fn dismiss_members(&mut self, queue: Key<Feed>) {
        let members: Vec<Key<Subscription>> = self.feeds[queue].consumers.iter().copied().collect();
        for member in members {
            self.dismiss_member(queue, member);
        }
    }

    fn dismiss_member(&mut self, feed: Key<Feed>, member: Key<Subscription>) {
        work::charge(2 * work::VISIT);
        let left = self.clients.part(member, feed);
        self.listeners.joined -= 1;
        self.listeners.members -= Subscription::member_weight(left.selector.as_ref());
        self.leave_feed(feed, member, &left);
    }

    /// A subscription that is about to end leaves destinations until the step is used up. It stays where a successor
    /// could otherwise overtake the messages that it is going to return.
    pub(in crate::broker) fn leave_some(
        &mut self,
        head: Key<Subscription>,
        effects: &mut Vec<Effect>,
    ) {
        let Some(bundle) = self
            .clients
            .subscriptions
            .get_mut(head)
            .and_then(|it| it.bundle.as_mut())
        else {
            return;
        };
        bundle.is_leaving = true;
        while !work::is_step_used_up()
            && let Some(topic) = self.clients.bundle(head).topics.pop_first()
        {
            work::charge(work::VISIT);
            self.listeners.joined -= 1;
            self.topics[topic].subscribers.remove(head);
            self.tell_leaving_consumer(Source::Topic(topic), head);
        }
        let mut after = Unbounded;
        while !work::is_step_used_up()
            && let Some((&key, &member)) = self
                .clients
                .bundle(head)
                .members
                .range((after, Unbounded))
                .next()
        {
            after = Excluded(key);
            let feed = &self.feeds[key];
            let keeps_order = feed.exclusive() == Some(member)
                || feed.groups.owned_by(member) > 0
                || !matches!(feed.owner, Owner::Queue(_));
            if feed.in_flight == 0 || !keeps_order {
                self.dismiss_member(key, member);
                self.tell_leaving_consumer(Source::Feed(key), head);
                self.dispatch(key, effects);
            }
        }
    }

    /// The same of a topic.
    pub(in crate::broker) fn dismiss_subscribers(&mut self, topic: Key<Topic>) {
        for head in self.topics[topic].subscribers.iter() {
            self.clients.bundle(*head).topics.remove(&topic);
            self.listeners.joined -= 1;
        }
    }
}

fn check(subscribe: &Subscribe, addresses: &[Address<'_>]) -> Result<(), Refusal> {
    let mut kinds = addresses.iter().map(|one| one.kind);
    let reason = if subscribe.shared.is_some() && subscribe.durable.is_none() {
        "a shared subscription covers one topic: create one for each topic"
    } else if let Some(reason) = kinds.find_map(|kind| mismatch(kind, subscribe)) {
        reason
    } else {
        return Ok(());
    };
    Err(Refusal::WrongKind {
        address: subscribe.destination.clone(),
        reason,
    })
}

/// Looks only at names that begin as the pattern does.
pub(in crate::broker) fn matching<'a, T: 'a>(
    candidates: impl Iterator<Item = (&'a Arc<str>, &'a Key<T>)>,
    pattern: &Pattern,
) -> impl Iterator<Item = Key<T>> {
    candidates
        .inspect(|_| work::charge(work::SCAN))
        .filter(|(name, _)| pattern.matches(name))
        .map(|(_, key)| *key)
}
