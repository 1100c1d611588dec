//! Schedules the sends of one account with the generic cell rate algorithm, a form of token bucket.

use std::num::NonZeroU64;

use super::Rate;

const SECOND_NS: u64 = 1_000_000_000;

/// An idle account may send as much at once as its rate allows in this time.
const BURST_NS: u64 = SECOND_NS;

/// A send waits only for earlier sends, so no message is too large to pass.
#[derive(Debug)]
pub struct RateLimiter {
    rate: Rate,
    /// For messages and for bytes: when all reserved sends would be complete at exactly the rate.
    busy_until_ns: [u64; 2],
}

impl RateLimiter {
    /// Starts idle.
    pub fn new(rate: Rate) -> Self {
        Self {
            rate,
            busy_until_ns: [0; 2],
        }
    }

    /// A different rate starts idle.
    pub fn set_rate(&mut self, rate: Rate) {
        if rate != self.rate {
            *self = Self::new(rate);
        }
    }

    /// Charges for one message, and returns the earliest time at which it may be sent.
    pub fn reserve(&mut self, bytes: u64, now_ns: u64) -> u64 {
        let due_ns = self.idle_at_ns().saturating_sub(BURST_NS);
        for (cost_ns, until_ns) in self
            .costs_ns(bytes)
            .into_iter()
            .zip(&mut self.busy_until_ns)
        {
            *until_ns = now_ns.max(*until_ns).saturating_add(cost_ns);
        }
        due_ns
    }

    /// Refunds a reservation whose message was not sent.
    pub fn cancel(&mut self, bytes: u64) {
        for (cost_ns, until_ns) in self
            .costs_ns(bytes)
            .into_iter()
            .zip(&mut self.busy_until_ns)
        {
            *until_ns = until_ns.saturating_sub(cost_ns);
        }
    }

    /// From this time on, the limiter behaves like a new one.
    pub fn idle_at_ns(&self) -> u64 {
        self.busy_until_ns[0].max(self.busy_until_ns[1])
    }

    fn costs_ns(&self, bytes: u64) -> [u64; 2] {
        let cost = |amount: u64, rate: Option<NonZeroU64>| {
            rate.map_or(0, |rate| amount.saturating_mul(SECOND_NS) / rate)
        };
        [cost(1, self.rate.messages), cost(bytes, self.rate.bytes)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limiter(messages: u64, bytes: u64) -> RateLimiter {
        RateLimiter::new(Rate {
            messages: NonZeroU64::new(messages),
            bytes: NonZeroU64::new(bytes),
        })
    }

    #[test]
    fn idle_time_earns_a_burst_of_one_second_at_most() {
        let mut limiter = limiter(2, 0);
        for now_ns in [0, 100 * SECOND_NS] {
            let waits_ns =
                [9; 5].map(|bytes| limiter.reserve(bytes, now_ns).saturating_sub(now_ns));
            assert_eq!(waits_ns, [0, 0, 0, SECOND_NS / 2, SECOND_NS]);
        }
    }

    #[test]
    fn a_large_message_delays_the_next_unless_it_is_cancelled() {
        let mut limiter = limiter(1_000, 100);
        assert_eq!(limiter.reserve(1_000, 0), 0);
        assert_eq!(limiter.reserve(500, 0), 9 * SECOND_NS);
        limiter.cancel(500);
        assert_eq!(limiter.reserve(1, 0), 9 * SECOND_NS);
    }
}
