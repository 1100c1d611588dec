//! Reports the limits that flow control applies to one destination.

use super::Bound;
use crate::api::admin::{Destination, Failure};
use crate::broker::Broker;
use crate::policy::explain::{Effective, Limit};
use crate::state::connection::flow::Place;
use crate::state::transaction::Target;

impl Broker {
    /// The policy and the limits of a destination.
    #[doc(hidden)]
    pub fn effective(&self, destination: &Destination) -> Result<Effective, Failure> {
        let target = self.existing(destination)?;
        let policy = self.policy_of(target).clone();
        let mut own = self.own_bounds(target).to_vec();
        if let Target::Topic(key) = target
            && policy.blocks()
        {
            let spilled = self.topics[key].spilled_bytes;
            own.push(Bound(
                spilled,
                policy.spill_bytes_max,
                "bytes",
                "spill_bytes_max",
            ));
        }
        let shared = [self.store_bound(), self.overflow_bound()].map(|bound| (bound, true));
        let bounds = own.into_iter().map(|bound| (bound, false)).chain(shared);
        let limits = bounds.map(|(Bound(used, max, unit, key), is_shared)| Limit {
            key,
            unit,
            used,
            max,
            is_shared,
        });
        let mut limits: Vec<Limit> = limits.filter(|limit| limit.max > 0).collect();
        limits.dedup_by_key(|limit| limit.key);
        Ok(Effective { policy, limits })
    }

    /// The size at which a destination is full even if all others are empty; 0 means no limit.
    pub(in crate::broker) fn effective_bytes_max(&self, target: Target) -> u64 {
        let store = (!self.is_temporary(target)).then(|| self.store_bound());
        let bounds = self.own_bounds(target).into_iter().chain(store);
        let sizes =
            bounds.filter_map(|Bound(_, max, unit, _)| (unit == "bytes" && max > 0).then_some(max));
        sizes.min().unwrap_or(0)
    }

    fn own_bounds(&self, target: Target) -> [Bound; 3] {
        self.bounds(match target {
            Target::Queue(key) => Place::Queue(key),
            Target::Topic(key) => Place::Topic(key),
        })
    }
}
