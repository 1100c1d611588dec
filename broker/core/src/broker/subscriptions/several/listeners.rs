//! The wildcards of all subscriptions, and how many destinations they have joined.

use std::collections::BTreeSet;

use crate::api::address::DestinationKind;
use crate::api::refusal::Refusal;
use crate::pattern::PatternIndex;
use crate::state::connection::Subscription;
use crate::state::queue::feed::Feed;
use crate::state::topic::collection::Collection;
use crate::util::slab::Key;

/// Subscriptions that want to hear of new destinations.
#[derive(Debug, Default)]
pub(in crate::broker) struct Listeners {
    pub(super) queues: PatternIndex<Key<Subscription>>,
    pub(super) topics: PatternIndex<Key<Subscription>>,
    /// The same of durable subscriptions.
    pub(in crate::broker) collections: PatternIndex<Key<Collection>>,
    /// Wildcard consumer queues, by the virtual topics that they collect from.
    pub(in crate::broker) wildcard_queues: PatternIndex<Key<Feed>>,
    /// How often a destination is joined with a subscription.
    pub(in crate::broker) joined: usize,
    /// The weight of all members, as `members_max` counts it.
    pub(in crate::broker) members: usize,
    /// Subscriptions with topics that they have yet to join.
    pub(super) joining: BTreeSet<Key<Subscription>>,
}

impl Listeners {
    pub(super) fn check_members(&self, more: usize, limit: usize) -> Result<(), Refusal> {
        if more == 0 || self.members + more <= limit {
            return Ok(());
        }
        Err(Refusal::LimitReached {
            what: "the number of queues that wildcard and composite consumers read, summed over all consumers,",
            limit: limit as u64,
            cure: "use fewer wildcard consumers, or give each a narrower wildcard",
        })
    }

    pub(super) fn of(&mut self, kind: DestinationKind) -> &mut PatternIndex<Key<Subscription>> {
        match kind {
            DestinationKind::Queue => &mut self.queues,
            DestinationKind::Topic => &mut self.topics,
        }
    }
}
