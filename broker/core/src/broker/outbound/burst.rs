//! Carries auto-acknowledging topic subscribers through a burst.
//!
//! The credit of such a subscriber returns when the broker has written to its socket, so in a burst
//! it runs out even though the client reads at once. What would be dropped is then delivered beyond
//! the credit, for as long as writes complete and within the memory for outstanding deliveries.

use crate::api::command::AcknowledgeMode;
use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::state::connection::Subscription;
use crate::state::discard::DiscardReason;
use crate::util::slab::Key;

/// A subscriber that completes no write for this long after an overflow is not reading.
const STALL_MS: u64 = 1_000;

/// Stays below the number of effect groups that the server queues for one socket.
const OUTSTANDING_MAX: usize = 60_000;

/// A burst may take this many times a connection's usual share of outstanding bytes.
const SHARES_MAX: usize = 4;

impl Broker {
    /// Delivers the copies that exceed the pending limit, if the subscriber keeps reading.
    pub(in crate::broker) fn absorb_burst(
        &mut self,
        key: Key<Subscription>,
        effects: &mut Vec<Effect>,
    ) {
        while self.may_exceed_credit(key)
            && let Some(entry) = self.clients.subscriptions[key].pending.take()
        {
            if entry.is_expired(self.now_ms) {
                self.count_discard(DiscardReason::Expired, &entry.message);
            } else {
                let delivery = self.clients.deliver(key, entry, false, &mut self.memory);
                effects.push(Effect::Deliver(delivery));
            }
        }
    }

    fn may_exceed_credit(&mut self, key: Key<Subscription>) -> bool {
        let subscription = &mut self.clients.subscriptions[key];
        if subscription.mode != AcknowledgeMode::Auto
            || !subscription.pending.exceeds(subscription.pending_max)
        {
            return false;
        }
        let since_ms = *subscription.overflow_since_ms.get_or_insert(self.now_ms);
        let ahead_bytes = self.clients.connections[subscription.connection].ahead_bytes;
        self.now_ms.abs_diff(since_ms) < STALL_MS
            && subscription.outstanding.len() < OUTSTANDING_MAX
            && ahead_bytes / SHARES_MAX < self.limits.connection_outstanding_bytes_max
            && self.memory.outstanding < self.limits.outstanding_bytes_max / 2
    }
}
