//! Applies a destination's policy to a new consumer: its prefetch, its position in the dispatch order, and whether
//! it may use `optimizeAcknowledge`.

use std::collections::BTreeSet;

use crate::api::address::{Address, DestinationKind};
use crate::api::command::{Credit, Subscribe};
use crate::api::effect::{Effect, Note};
use crate::api::ids::SubscriptionId;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::destinations::temporary::Written;
use crate::compatibility::Difference;
use crate::policy::Policy;
use crate::policy::group_dispatch::GroupDispatch;
use crate::state::connection::Subscription;
use crate::state::connection::prefetch::PrefetchPolicy;
use crate::state::queue::feed::{Feed, Owner};
use crate::util::slab::Key;

/// The default prefetch sizes of ActiveMQ's clients. A durable subscriber's depends on `optimizeAcknowledge`.
const QUEUE_DEFAULTS: &[u32] = &[1_000];
const BROWSER_DEFAULTS: &[u32] = &[500];
const TOPIC_DEFAULTS: &[u32] = &[32_767];
const DURABLE_DEFAULTS: &[u32] = &[100, 1_000];

/// The low bits of a rank, which order the consumers of one priority by age.
const AGE_BITS: u32 = 48;

impl Broker {
    /// Sets the prefetch of a new subscription. One to several destinations takes the policy of its first address.
    pub(super) fn apply_prefetch(&mut self, key: Key<Subscription>, subscribe: &Subscribe) {
        let is_activemq = self
            .limits
            .compatibility
            .selects(Difference::PrefetchPolicy);
        let (mut prefetch, fallback) =
            if let Some(target) = self.target_of(self.clients.subscriptions[key].source) {
                let (policy, kind) = (self.policy_of(target), self.address(target).kind);
                (prefetch_policy(policy, kind, subscribe), policy.prefetch)
            } else {
                let addresses = Address::parse_all(&subscribe.destination, usize::MAX);
                let first = addresses.unwrap_or_default().first().copied();
                let Some(address) = first.filter(|_| is_activemq) else {
                    return;
                };
                let policy = self.limits.policies.of(address);
                (
                    prefetch_policy(&policy, address.kind, subscribe),
                    policy.prefetch,
                )
            };
        if !is_activemq {
            prefetch.client_defaults = &[];
        }
        let configured = [prefetch.size, fallback].into_iter().find(|it| *it > 0);
        let size = configured.filter(|_| subscribe.has_usual_credit);
        self.clients.subscriptions[key].prefetch_policy = prefetch;
        let credit = Credit::Outstanding(size.unwrap_or(subscribe.credit));
        self.clients.set_credit(key, credit);
    }

    /// Refuses `optimizeAcknowledge` where it could stall ordered groups. A wildcard is checked against the policies,
    /// so that a queue that is created later cannot end a running consumer.
    pub(super) fn check_optimized(
        &self,
        subscription: SubscriptionId,
        destination: &str,
    ) -> Result<(), Refusal> {
        let policies = &self.limits.policies;
        let is_ordered = if let Some(name) = Written::parse(destination) {
            policies.of_temporary(name.address().kind).group_dispatch == GroupDispatch::Ordered
        } else {
            let addresses = Address::parse_all(destination, self.name_limit(destination))?;
            addresses.iter().any(|it| policies.may_order_groups(*it))
        };
        if is_ordered {
            return Err(Refusal::OptimizedAcknowledge {
                subscription,
                destination: destination.to_owned(),
            });
        }
        Ok(())
    }

    /// Closes the consumers with `optimizeAcknowledge` that new policies would refuse. Returns their feeds, which the
    /// caller must dispatch.
    pub(in crate::broker) fn close_optimized(
        &mut self,
        effects: &mut Vec<Effect>,
    ) -> BTreeSet<Key<Feed>> {
        let refused = self.clients.subscriptions.iter().filter_map(|(key, it)| {
            let destination = it.usage.optimized_destination.as_deref()?;
            let refusal = self.check_optimized(it.id, destination).err()?;
            Some((key, it.connection_id, refusal))
        });
        let mut feeds = BTreeSet::new();
        for (key, connection, refusal) in refused.collect::<Vec<_>>() {
            self.end_drain(key, effects);
            effects.push(Effect::Note(Note::CutOff {
                connection,
                refusal: refusal.clone(),
            }));
            self.refuse(connection, (None, refusal), effects);
            feeds.append(&mut self.end_subscription(key));
        }
        feeds
    }

    /// Sets the rank and exclusivity of a consumer that joins a queue.
    pub(super) fn apply_dispatch_order(&mut self, key: Key<Feed>, consumer: Key<Subscription>) {
        let feed = &self.feeds[key];
        if !matches!(feed.owner, Owner::Queue(_)) {
            return;
        }
        let subscription = &mut self.clients.subscriptions[consumer];
        subscription.is_exclusive |= feed.policy.exclusive_consumers;
        subscription.rank = if feed.policy.consumer_priority {
            i64::from(subscription.priority) << AGE_BITS
        } else {
            0
        };
        if feed.policy.strict_order_dispatch {
            self.dispatcher.ordered_consumers += 1;
            subscription.rank -= self.dispatcher.ordered_consumers;
        }
    }
}

fn prefetch_policy(
    policy: &Policy,
    kind: DestinationKind,
    subscribe: &Subscribe,
) -> PrefetchPolicy {
    let (size, client_defaults) = match kind {
        DestinationKind::Queue if subscribe.browse => (policy.browser_prefetch, BROWSER_DEFAULTS),
        DestinationKind::Queue => (policy.prefetch, QUEUE_DEFAULTS),
        DestinationKind::Topic if subscribe.durable.is_some() => {
            (policy.durable_prefetch, DURABLE_DEFAULTS)
        }
        DestinationKind::Topic => (policy.prefetch, TOPIC_DEFAULTS),
    };
    PrefetchPolicy {
        client_defaults,
        size,
        is_strict: !policy.prefetch_extension,
    }
}
