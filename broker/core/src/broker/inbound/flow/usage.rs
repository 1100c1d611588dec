//! What counts against `store_bytes_max` and `temp_bytes_max`.

use super::Bound;
use crate::broker::Broker;

impl Broker {
    /// In ActiveMQ the temporary store is not a part of the message store.
    fn has_separate_temp(&self) -> bool {
        self.limits.temp_bytes_max > 0 && self.limits.compatibility.is_activemq()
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
        if self.limits.compatibility.is_activemq() {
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
}
