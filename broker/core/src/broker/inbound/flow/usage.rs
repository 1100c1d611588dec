//! The limits that apply to the store and to one destination, and the usage of each.

use super::Bound;
use crate::api::admin::{Destination, Failure};
use crate::broker::Broker;
use crate::compatibility::Difference;
use crate::policy::explain::{Effective, Limit};
use crate::state::connection::flow::Place;
use crate::state::transaction::Target;

impl Broker {
    /// In ActiveMQ the temporary store is not a part of the message store.
    fn has_separate_temp(&self) -> bool {
        self.limits.temp_bytes_max > 0
            && self
                .limits
                .compatibility
                .selects(Difference::TemporaryStore)
    }

    /// The bytes that count against `store_bytes_max`.
    pub(in crate::broker) fn store_usage(&self) -> u64 {
        if self.has_separate_temp() {
            self.stored_bytes().saturating_sub(self.flow.temp.bytes())
        } else {
            self.stored_bytes()
        }
    }

    /// The bytes that count against `temp_bytes_max`.
    pub(in crate::broker) fn temp_usage(&self) -> u64 {
        if self
            .limits
            .compatibility
            .selects(Difference::TemporaryStore)
        {
            self.flow.temp.bytes()
        } else {
            self.stored_bytes()
        }
    }

    pub(super) fn store_bound(&self) -> Bound {
        let limit = self.limits.store_bytes_max;
        Bound(self.store_usage(), limit, "bytes", "store_bytes_max")
    }

    /// The limit on messages that overflow from memory to the store.
    pub(super) fn overflow_bound(&self) -> Bound {
        let (store, temp) = (self.limits.store_bytes_max, self.limits.temp_bytes_max);
        if temp == 0 || (!self.has_separate_temp() && (1..=temp).contains(&store)) {
            return self.store_bound();
        }
        Bound(self.temp_usage(), temp, "bytes", "temp_bytes_max")
    }

    /// The usage, size and key of that limit. Without a limit, the size is `u64::MAX`.
    pub(in crate::broker) fn overflow_usage(&self) -> (u64, u64, &'static str) {
        let Bound(used, limit, _, key) = self.overflow_bound();
        (used, if limit == 0 { u64::MAX } else { limit }, key)
    }

    /// The limit of one destination. Unless its policy sets `own`, it leaves space for the others.
    pub(super) fn share_of_store(&self, own: u64) -> u64 {
        match own {
            0 if !self.has_separate_temp() => self.limits.store_bytes_max / 4 * 3,
            own => own,
        }
    }

    /// The policy and the limits of a destination.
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
