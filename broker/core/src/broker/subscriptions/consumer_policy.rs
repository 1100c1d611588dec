//! Applies a destination's policy to a new consumer: its prefetch and its position in the dispatch order.

use crate::api::address::{Address, DestinationKind};
use crate::api::command::{Credit, Subscribe};
use crate::broker::Broker;
use crate::compatibility::Difference;
use crate::policy::Policy;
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
