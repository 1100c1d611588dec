//! Replaces the policies and permission rules of a running broker.

use std::sync::Arc;

use crate::api::address::{Address, DestinationKind};
use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::policy::permission::Permissions;
use crate::policy::{Policies, Policy};
use crate::state::connection::Source;
use crate::state::queue::feed::{Feed, Owner};
use crate::state::topic::Topic;
use crate::state::topic::recovery::Recovery;
use crate::state::transaction::Target;
use crate::util::slab::Key;

impl Broker {
    /// Applies new policies to the existing destinations, and new rules to the open connections.
    ///
    /// An existing queue or subscription keeps its `prioritized` setting, and a consumer keeps its
    /// prefetch and its limit on pending messages.
    pub fn reconfigure(
        &mut self,
        mut policies: Policies,
        permissions: Permissions,
        now_ms: u64,
        effects: &mut Vec<Effect>,
    ) {
        policies.adapt_to(&permissions);
        if policies == self.limits.policies && permissions == self.limits.permissions {
            return;
        }
        self.begin_step(now_ms);
        self.history.is_enabled = policies.has_history();
        self.limits.policies = policies;
        self.limits.permissions = permissions;
        self.apply_policies();
        self.apply_budgets();
        self.reindex_consumer_queues();
        let connections: Vec<_> = self.clients.by_id.values().copied().collect();
        let vacated = self.close_optimized(effects);
        self.recheck(&connections, effects);
        for feed in vacated {
            self.dispatch(feed, effects);
        }
        self.recheck_offline_sessions();
        self.create_startup_destinations();
        // A limit may have been raised.
        for ((place, _), _) in self.flow.waiting().collect::<Vec<_>>() {
            self.flow.free(place);
        }
        self.outbox.urge();
        self.finish_step(effects);
    }

    fn apply_policies(&mut self) {
        for key in self.topics_by_name.keys().copied().collect::<Vec<_>>() {
            self.apply_to_topic(key);
        }
        for key in self.feeds.iter().map(|(key, _)| key).collect::<Vec<_>>() {
            self.apply_to_feed(key);
        }
        for key in self
            .durables
            .collections
            .iter()
            .map(|(key, _)| key)
            .collect::<Vec<_>>()
        {
            let topics =
                Address::parse_all(&self.durables.collections[key].record.topics, usize::MAX);
            let after_ms = self.forget_collection_after(&topics.unwrap_or_default());
            self.durables.collections[key].forget_after_ms = after_ms;
        }
    }

    fn apply_budgets(&mut self) {
        let budgets = &mut self.flow.ledger.budgets;
        budgets.configure(&self.limits.policies);
        for (name, key) in self.queues_by_name.after(None) {
            let (kind, bytes) = (DestinationKind::Queue, self.feeds[*key].stored_bytes());
            budgets.join(Target::Queue(*key), Address { kind, name }, bytes);
        }
        for (name, key) in self.topics_by_name.after(None) {
            let (kind, bytes) = (DestinationKind::Topic, self.topics[*key].stored_bytes());
            budgets.join(Target::Topic(*key), Address { kind, name }, bytes);
        }
        self.flow.ledger.charge_budgets();
    }

    fn apply_to_topic(&mut self, key: Key<Topic>) {
        let policy = self.limits.policies.of(self.address(Target::Topic(key)));
        let topic = &mut self.topics[key];
        if !policy.has_recovery() {
            topic.recovery.drop_from(&mut self.memory);
            topic.recovery = Recovery::default();
        }
        topic.policy = self.limits.policies.share(policy);
        self.store_lasting_topic(key);
    }

    fn apply_to_feed(&mut self, key: Key<Feed>) {
        let target = self.target_of(Source::Feed(key));
        // The topic of a closed shared subscription may be gone, which also counts as temporary.
        let Some(target) = target.filter(|target| !self.is_temporary(*target)) else {
            return;
        };
        let mut policy = self.limits.policies.of(self.address(target));
        let feed = &mut self.feeds[key];
        if feed.is_mqtt() {
            policy = policy.for_mqtt_queue();
        }
        if policy.prioritized != feed.policy.prioritized {
            // The consumers' views and the message groups are built for one order.
            policy = Arc::new(Policy {
                prioritized: feed.policy.prioritized,
                ..(*policy).clone()
            });
        }
        let becomes_lasting = policy.is_lasting() && !feed.policy.is_lasting();
        feed.policy = self.limits.policies.share(policy);
        if becomes_lasting && matches!(feed.owner, Owner::Queue(_)) {
            self.outbox.touch_feed(key, feed);
        }
        if feed.wants_order() && feed.ordered.is_none() {
            feed.recall_held(&mut self.memory);
            feed.restart_order(self.now_ms, &mut self.memory);
        }
        if feed.ordered.is_some() {
            self.defer_dispatch(key);
        }
    }
}
