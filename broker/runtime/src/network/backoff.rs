//! The delay before an address is dialed again.

use std::time::Duration;

use replicamq_config::Reconnect;

const INITIAL_DELAY_MS: u64 = 50;

/// A replica refuses connections until the moment when it becomes master, so this delay is added to a failover.
const UNREACHABLE_DELAY_MAX_MS: u64 = 500;

/// A broker that rejects a bridge logs each attempt, and will probably reject the next one too.
const REJECTED_DELAY_MAX_MS: u64 = 5_000;

const STABLE_MS: u64 = 2_000;

#[derive(Debug)]
pub(super) struct Backoff {
    initial_ms: u64,
    growth_percent: u64,
    stable_ms: u64,
    unreachable: Delay,
    rejected: Delay,
}

#[derive(Debug)]
struct Delay {
    next_ms: u64,
    max_ms: u64,
}

impl Delay {
    fn take(&mut self, growth_percent: u64) -> Duration {
        let ms = self.next_ms.min(self.max_ms);
        self.next_ms = (ms * growth_percent).div_ceil(100);
        Duration::from_millis(ms)
    }
}

impl Backoff {
    pub(super) fn new(options: Reconnect) -> Self {
        let initial_ms = options.initial_delay_ms.unwrap_or(INITIAL_DELAY_MS);
        let delay = |usual_max_ms: u64| Delay {
            next_ms: initial_ms,
            max_ms: options.delay_max_ms.unwrap_or(usual_max_ms.max(initial_ms)),
        };
        let growth_percent = match options.is_exponential {
            Some(false) => 100,
            _ => options.multiplier.map_or(200, u32::from),
        };
        Self {
            initial_ms,
            growth_percent: growth_percent.into(),
            stable_ms: options.stable_ms.unwrap_or(STABLE_MS),
            unreachable: delay(UNREACHABLE_DELAY_MAX_MS),
            rejected: delay(REJECTED_DELAY_MAX_MS),
        }
    }

    /// After an attempt that made no TCP connection.
    pub(super) fn unreachable(&mut self) -> Duration {
        self.rejected.next_ms = self.initial_ms;
        self.unreachable.take(self.growth_percent)
    }

    /// After an attempt that failed on an open connection.
    pub(super) fn rejected(&mut self) -> Duration {
        self.rejected.take(self.growth_percent)
    }

    /// After a bridge that lasted for `lasted_ms`. A short-lived one counts as a rejection.
    pub(super) fn lost(&mut self, lasted_ms: u64) -> Duration {
        self.expect_failover();
        if lasted_ms >= self.stable_ms {
            self.rejected.next_ms = self.initial_ms;
        }
        self.rejected()
    }

    /// An unreachable address may be about to become master.
    pub(super) fn expect_failover(&mut self) {
        self.unreachable.next_ms = self.initial_ms;
    }
}

#[cfg(test)]
mod tests {
    use replicamq_config::NetworkUri;

    use super::*;

    fn backoff(options: &str) -> Backoff {
        let uri: NetworkUri = format!("static:(a:1)?{options}").parse().unwrap();
        Backoff::new(uri.reconnect)
    }

    fn delays<const N: usize>(mut next: impl FnMut() -> Duration) -> [u128; N] {
        std::array::from_fn(|_| next().as_millis())
    }

    #[test]
    fn an_unreachable_address_is_dialed_more_often_than_one_that_rejects() {
        let mut usual = backoff("");
        assert_eq!(
            delays(|| usual.unreachable()),
            [50, 100, 200, 400, 500, 500]
        );
        assert_eq!(delays::<9>(|| usual.rejected())[6..], [3200, 5000, 5000]);
        assert_eq!(delays(|| usual.unreachable()), [500]);
        assert_eq!(delays(|| usual.rejected()), [50]);
    }

    #[test]
    fn only_a_stable_bridge_resets_the_delay() {
        let mut usual = backoff("");
        assert_eq!(delays(|| usual.unreachable()), [50, 100]);
        assert_eq!(delays(|| usual.lost(1_999)), [50, 100, 200]);
        assert_eq!(delays(|| usual.lost(2_000)), [50]);
        assert_eq!(delays(|| usual.unreachable()), [50]);
    }

    #[test]
    fn the_options_of_the_uri_replace_the_defaults() {
        for (options, expected) in [
            ("initialReconnectDelay=2000", [2000, 2000, 2000]),
            ("useExponentialBackOff=false", [50, 50, 50]),
            ("backOffMultiplier=10&maxReconnectDelay=900", [50, 500, 900]),
            ("backOffMultiplier=1.5&initialReconnectDelay=1", [1, 2, 3]),
            ("maxReconnectDelay=10", [10, 10, 10]),
        ] {
            let mut backoff = backoff(options);
            assert_eq!(delays(|| backoff.unreachable()), expected, "{options}");
        }
    }
}
