//! Subscriptions begin and end.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::api::address::{Address, DestinationKind};
use crate::api::command::{Seen, Subscribe};
use crate::api::effect::Effect;
use crate::api::ids::SubscriptionId;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::advisory::Change;
use crate::broker::destinations::temporary;
use crate::broker::subscriptions::durable::Terms;
use crate::compatibility::Compatibility;
use crate::message::priority::LEVELS;
use crate::policy::pending_max::PendingLimits;
use crate::selector::{Selector, StringNumbers};
use crate::state::connection::{Connection, NewSubscription, Source, Subscription};
use crate::state::outbox::Safe;
use crate::state::queue::feed::{Feed, Lane, Owner};
use crate::state::queue::view::Stored;
use crate::state::queue::views::everything;
use crate::state::spill::Subscriber;
use crate::util::slab::Key;

impl Broker {
    pub(in crate::broker) fn subscribe(
        &mut self,
        connection: Key<Connection>,
        subscribe: &Subscribe,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let subscriptions = &self.clients.connections[connection].subscriptions;
        if subscriptions.contains_key(&subscribe.subscription) {
            return Err(Refusal::SubscriptionExists);
        }
        if subscriptions.len() >= self.limits.connection_subscriptions_max {
            return Err(Refusal::LimitReached {
                what: "the number of subscriptions on this connection",
                limit: self.limits.connection_subscriptions_max as u64,
                cure: "close some, or spread them over several connections",
            });
        }
        self.check_connector_consumers(connection, subscriptions.len(), &subscribe.destination)?;
        self.check_subscriptions()?;
        if let Some(name) = &subscribe.name {
            self.check_name("the length of a consumer's name", name)?;
        }
        if subscribe.durable.is_some() {
            self.check_durables_allowed(&subscribe.destination)?;
        }
        if subscribe.is_optimized {
            self.check_optimized(subscribe.subscription, &subscribe.destination)?;
        }
        let selector = self.selector(subscribe)?;
        let selector = self.apply_no_local(connection, subscribe, selector);
        if let Some(addresses) = self.several(&subscribe.destination)? {
            let wants = (subscribe, selector);
            return self.subscribe_to_several(connection, wants, &addresses, effects);
        }
        let first_new = self.numbers.durable;
        let (source, safe) = self.source(connection, subscribe, selector.as_ref())?;
        if let Source::Feed(feed) = source {
            self.backfill_durable(feed, first_new, subscribe.retroactive);
        }
        let selector = self.stored_selector(source).or(selector);
        let lane = self.lane(source, selector.as_ref());
        let browse = match source {
            Source::Browse(feed) => self.browse([feed]).map(|(_, browse)| browse),
            Source::Feed(_) | Source::Topic(_) | Source::Several => None,
        };
        let new = NewSubscription {
            source,
            lane,
            leaves_out: subscribe.no_local.then_some(connection),
            selector,
            browse,
            ..NewSubscription::new(connection, subscribe)
        };
        let key = self.clients.subscribe(new, &mut self.memory);
        self.apply_prefetch(key, subscribe);
        self.clients.subscriptions[key].pending_max = self.pending_max(key, subscribe);
        self.hold_named(key);
        self.enter_source(key);
        if let Source::Topic(topic) = source {
            self.tell_present(key, topic);
        }
        self.refill(key, effects);
        self.give_kept(key, subscribe.retroactive, effects);
        if let Source::Topic(_) = source {
            self.shed(key, effects);
        }
        Ok(safe)
    }

    fn check_durables_allowed(&self, destination: &str) -> Result<(), Refusal> {
        let mut addresses = Address::parse_all(destination, usize::MAX)
            .unwrap_or_default()
            .into_iter();
        if addresses.any(|it| self.limits.policies.of(it).reject_durable_consumers) {
            let reason = "Durable Consumers are not allowed".to_owned();
            return Err(Refusal::Unfit { reason });
        }
        Ok(())
    }

    pub(in crate::broker) fn check_subscriptions(&self) -> Result<(), Refusal> {
        if self.clients.subscriptions.len() < self.limits.subscriptions_max {
            return Ok(());
        }
        Err(Refusal::LimitReached {
            what: "the total number of subscriptions",
            limit: self.limits.subscriptions_max as u64,
            cure: "close some",
        })
    }

    /// Adds a new subscription to the consumers of its queue or topic.
    pub(in crate::broker) fn enter_source(&mut self, key: Key<Subscription>) {
        let source = self.clients.subscriptions[key].source;
        match source {
            Source::Feed(feed) => {
                self.enter_feed(feed, key);
                self.wake_durable(feed);
            }
            Source::Topic(topic) => {
                let selector = self.clients.subscriptions[key].selector.as_ref();
                self.topics[topic].subscribers.push(key, selector);
            }
            Source::Browse(_) | Source::Several => {}
        }
        self.tell_new_consumer(source, key);
    }

    pub(in crate::broker) fn selector(
        &self,
        subscribe: &Subscribe,
    ) -> Result<Option<Arc<Selector>>, Refusal> {
        let text = subscribe.selector.as_deref().unwrap_or_default();
        self.selector_in(text, self.limits.compatibility)
    }

    /// Parses a selector in a dialect, and checks it against the limits.
    pub(in crate::broker) fn selector_in(
        &self,
        text: &str,
        dialect: Compatibility,
    ) -> Result<Option<Arc<Selector>>, Refusal> {
        if text.len() > self.limits.selector_bytes_max {
            return Err(Refusal::LimitReached {
                what: "the length of a selector, in bytes,",
                limit: self.limits.selector_bytes_max as u64,
                cure: "shorten it, or raise selector_bytes_max",
            });
        }
        let parsed = Selector::parse_in(text, StringNumbers::Keep, dialect);
        let parsed = parsed.map_err(Refusal::InvalidSelector)?;
        let selector = parsed.map(Arc::new);
        let bytes = Selector::bytes(selector.as_ref());
        let limit = self.limits.selectors_bytes_max;
        if bytes == 0 || self.memory.selectors + bytes <= limit {
            return Ok(selector);
        }
        Err(Refusal::LimitReached {
            what: "the total size of all selectors",
            limit: limit as u64,
            cure: "use shorter selectors, or delete unused durable subscriptions",
        })
    }

    /// A durable subscription keeps the dialect in which it was created.
    fn stored_selector(&self, source: Source) -> Option<Arc<Selector>> {
        if let Source::Feed(feed) = source
            && let Owner::Durable(durable) = &self.feeds[feed].owner
        {
            return durable.selector.clone();
        }
        None
    }

    /// A no-local consumer of a queue gets a selector that rejects its connection's messages, which
    /// stay in the queue for other consumers.
    fn apply_no_local(
        &mut self,
        key: Key<Connection>,
        subscribe: &Subscribe,
        selector: Option<Arc<Selector>>,
    ) -> Option<Arc<Selector>> {
        if !subscribe.no_local {
            return selector;
        }
        let connection = &mut self.clients.connections[key];
        if subscribe.durable.is_some() {
            connection.origin.has_no_local_durable = true;
            return selector;
        }
        let is_queue = |address: &Address<'_>| address.kind == DestinationKind::Queue;
        let addresses = Address::parse_all(&subscribe.destination, usize::MAX);
        let is_temporary = temporary::is_temporary(&subscribe.destination);
        if !is_temporary && !addresses.is_ok_and(|all| all.iter().any(is_queue)) {
            return selector;
        }
        let selector = selector.or_else(everything)?;
        Some(Arc::new(selector.excluding(connection.origins())))
    }

    pub(in crate::broker) fn enter_feed(&mut self, key: Key<Feed>, consumer: Key<Subscription>) {
        self.feeds[key].consumers.push(consumer);
        self.apply_dispatch_order(key, consumer);
        self.gather(key);
        self.clients.subscriptions[consumer].supply =
            self.dispatcher.spreading.admit(key, self.now_ms);
        self.note_consumers(key);
        let feed = &mut self.feeds[key];
        if feed.takes_all() {
            self.idle.feeds.remove(&key);
        }
        let subscription = &mut self.clients.subscriptions[consumer];
        if !subscription.is_exclusive {
            return;
        }
        let is_first = feed.exclusive().is_none();
        let standing = feed.exclusives.push(consumer, subscription.priority.into());
        subscription.exclusive_standing = Some(standing);
        if is_first {
            for entry in feed.groups.forget_all(&mut self.memory) {
                feed.give_back(entry, &mut self.memory);
            }
        }
    }

    /// How many copies may wait for a subscriber of a topic.
    fn pending_max(&self, key: Key<Subscription>, subscribe: &Subscribe) -> PendingLimits {
        let subscription = &self.clients.subscriptions[key];
        let set = match subscription.source {
            Source::Topic(topic) => self.topics[topic]
                .policy
                .pending_max_for(subscription.prefetch()),
            Source::Feed(_) | Source::Browse(_) | Source::Several => PendingLimits::NONE,
        };
        set.within(subscribe.pending_max)
    }

    /// Consumers of a queue with a selector have a view of it, and all have one where it delivers by
    /// priority. Where a subscription to a topic has a selector, nothing else comes to it.
    pub(in crate::broker) fn lane(
        &mut self,
        source: Source,
        selector: Option<&Arc<Selector>>,
    ) -> Lane {
        let Source::Feed(key) = source else {
            return Lane::All;
        };
        let feed = &mut self.feeds[key];
        feed.pass_skipped(key, &self.topics);
        if let Owner::Durable(durable) = &feed.owner {
            feed.catch_up(self.topics[durable.topic].seen, &mut self.memory);
        }
        let everything = feed.is_prioritized().then(everything).flatten();
        let selector = selector.filter(|_| matches!(feed.owner, Owner::Queue(_)));
        let Some(selector) = selector.or(everything.as_ref()) else {
            return Lane::All;
        };
        let (backlog, views) = (&feed.backlog, &mut feed.views);
        let range = backlog.lowest(feed.next)..feed.next;
        let stored = Stored {
            levels: match &feed.owner {
                Owner::Queue(queue) => queue.record.ranges(&range),
                // Nobody has noted where those of each priority are.
                Owner::Durable(_) | Owner::Shared(_) if feed.policy.prioritized => {
                    vec![range; LEVELS]
                }
                Owner::Durable(_) | Owner::Shared(_) => vec![range],
            },
            changed: feed.last_batch,
        };
        let volatile = (feed.volatile_bytes > 0).then_some(0..feed.next);
        Lane::Selected(views.join(selector, stored, volatile))
    }

    /// Where the messages of a new subscription will come from.
    fn source(
        &mut self,
        connection: Key<Connection>,
        subscribe: &Subscribe,
        selector: Option<&Arc<Selector>>,
    ) -> Result<(Source, Safe), Refusal> {
        if let Some(name) = temporary::Written::parse(&subscribe.destination) {
            let source = self.temporary_source(connection, subscribe, name, selector)?;
            return Ok((source, Safe::Now));
        }
        let address = self.parse(&subscribe.destination)?;
        if let Some(reason) = mismatch(address.kind, subscribe) {
            return Err(Refusal::WrongKind {
                address: address.to_string(),
                reason,
            });
        }
        if subscribe.must_exist {
            self.check_queue_exists(address)?;
        }
        match (address.kind, subscribe.browse, &subscribe.durable) {
            (DestinationKind::Queue, false, _) => {
                let queue = self.queue(address.name)?;
                Ok((Source::Feed(queue), self.safe_queue(queue)))
            }
            (DestinationKind::Queue, true, _) => {
                Ok((Source::Browse(self.queue(address.name)?), Safe::Now))
            }
            (DestinationKind::Topic, _, None) => match &subscribe.shared {
                Some(name) => {
                    let name = (subscribe.client_id.as_deref(), name.as_str());
                    self.shared_source(connection, address, name, selector)
                }
                None => Ok((Source::Topic(self.topic(address.name)?), Safe::Now)),
            },
            (DestinationKind::Topic, _, Some(name)) => {
                let terms = Terms {
                    selector,
                    no_local: subscribe.no_local,
                    shared: subscribe.shared.is_some(),
                    client_id: subscribe.client_id.as_deref(),
                };
                self.durable_source(connection, address, (name, terms))
            }
        }
    }

    pub(in crate::broker) fn unsubscribe(
        &mut self,
        connection: Key<Connection>,
        (id, seen): (SubscriptionId, Option<Seen>),
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let key = self.subscription(connection, id)?;
        self.end_drain(key, effects);
        if let Some(seen) = seen {
            self.clients.unsee(key, seen);
        }
        for feed in self.end_subscription(key) {
            self.dispatch(feed, effects);
        }
        self.unblock(connection, effects);
        Ok(Safe::Now)
    }

    /// Ends a subscription: its deliveries go back. Gives its feeds, which are
    /// to be dispatched once all that ends has ended.
    pub(in crate::broker) fn end_subscription(
        &mut self,
        key: Key<Subscription>,
    ) -> BTreeSet<Key<Feed>> {
        self.note_ending(key);
        let Some(mut subscription) = self.clients.unsubscribe(key, &mut self.memory) else {
            return BTreeSet::new();
        };
        self.update_quota_usage(subscription.connection);
        self.count_copies_of(&subscription);
        self.close_spill(Subscriber::Plain(key));
        self.slow.forget(key);
        for target in self.named_by(&subscription) {
            self.let_go(target);
        }
        let source = subscription.source;
        let feed = match source {
            Source::Feed(feed) => {
                if let Some(ranges) = &subscription.ranges {
                    self.feeds[feed].failed.avoidable_repeats += ranges.avoidable_repeats();
                }
                let outstanding = std::mem::take(&mut subscription.outstanding);
                for (_, entry) in outstanding {
                    self.give_back(source, key, entry);
                }
                self.leave_feed(feed, key, &subscription);
                BTreeSet::from([feed])
            }
            Source::Topic(topic) => {
                self.topics[topic].subscribers.remove(key);
                BTreeSet::new()
            }
            Source::Several => self.end_bundle(key, &mut subscription),
            Source::Browse(_) => {
                let browse = subscription.browse.as_ref();
                if let Some((token, _)) = browse.and_then(|browse| browse.loading) {
                    self.loads.pending.remove(&token);
                }
                BTreeSet::new()
            }
        };
        self.tell_consumer(source, &subscription, Change::Gone);
        feed
    }

    pub(in crate::broker) fn leave_feed(
        &mut self,
        key: Key<Feed>,
        consumer: Key<Subscription>,
        left: &Subscription,
    ) {
        self.note_consumers(key);
        let feed = &mut self.feeds[key];
        feed.consumers.remove(consumer);
        if let Some(standing) = left.standing {
            feed.ring(left.lane).remove(standing);
        }
        if let Lane::Selected(view) = left.lane
            && let Some(token) = feed.views.leave(view, &mut self.memory)
        {
            self.loads.pending.remove(&token);
            feed.gone.read_ends(token, self.outbox.committed());
        }
        for entry in feed.groups.forget(consumer, &mut self.memory) {
            feed.give_back(entry, &mut self.memory);
        }
        feed.leave_order(consumer, &mut self.memory);
        if let Some(standing) = left.exclusive_standing {
            let had_all = feed.exclusive() == Some(consumer);
            feed.exclusives.remove(standing);
            if had_all {
                // Whoever comes next has waited.
                feed.views.stir_all();
            }
        }
        if feed.consumers.is_empty() {
            feed.gathers_until_ms = None;
            self.rest_durable(key);
            self.close_shared(key);
        }
        self.note_idle(key);
    }
}

/// What a subscription to this kind of destination cannot be.
pub(in crate::broker) fn mismatch(
    kind: DestinationKind,
    subscribe: &Subscribe,
) -> Option<&'static str> {
    let is_durable = subscribe.durable.is_some();
    let is_shared = subscribe.shared.is_some();
    let reasons: &[(bool, &'static str)] = match kind {
        DestinationKind::Queue => &[
            (
                is_durable,
                "only topic subscriptions can be durable; a queue always keeps its messages",
            ),
            (
                is_shared,
                "only topic subscriptions can be shared; the consumers of a queue always share it",
            ),
        ],
        DestinationKind::Topic => &[
            (subscribe.browse, "only queues can be browsed"),
            (
                is_shared && subscribe.no_local,
                "noLocal cannot be used with a shared subscription",
            ),
        ],
    };
    let found = reasons.iter().find(|(is_so, _)| *is_so);
    found.map(|(_, reason)| *reason)
}
