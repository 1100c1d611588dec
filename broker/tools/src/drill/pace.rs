//! The rate limit of a drill's producers.

use std::time::Duration;

/// After a pause, a producer sends at most this many messages ahead of its rate.
const BURST: u64 = 8;

/// Spaces one producer's sends evenly. Times are readings of the monotonic clock.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pace {
    interval_ns: u64,
    due_ns: u64,
}

impl Pace {
    /// One producer's share of `rate` messages a second. A rate of 0 means no limit.
    pub(super) fn new(rate: u32, producers: usize) -> Self {
        let interval_ns = (1_000_000_000 * producers as u64).checked_div(rate.into());
        Self {
            interval_ns: interval_ns.unwrap_or(0),
            due_ns: 0,
        }
    }

    /// Whether a message may be sent now. If so, it is counted.
    pub(super) fn admit(&mut self, now_ns: u64) -> bool {
        let is_due = self.due_ns <= now_ns;
        if is_due {
            let earliest = now_ns.saturating_sub(self.interval_ns.saturating_mul(BURST));
            self.due_ns = self.due_ns.max(earliest) + self.interval_ns;
        }
        is_due
    }

    pub(super) fn delay(&self, now_ns: u64) -> Duration {
        Duration::from_nanos(self.due_ns.saturating_sub(now_ns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn admitted(pace: &mut Pace, now_ns: u64) -> usize {
        (0..1000).filter(|_| pace.admit(now_ns)).count()
    }

    #[test]
    fn producers_share_the_rate_and_do_not_make_up_for_a_pause() {
        let mut pace = Pace::new(200, 2);
        assert_eq!(admitted(&mut pace, 60 * SECOND), 9);
        assert_eq!(pace.delay(60 * SECOND), Duration::from_millis(10));
        let times = (1..=1000).map(|ms| 60 * SECOND + ms * 1_000_000);
        let sent: usize = times.map(|now| admitted(&mut pace, now)).sum();
        assert_eq!(sent, 100);
        assert_eq!(admitted(&mut pace, 90 * SECOND), 9);
    }

    #[test]
    fn a_rate_of_zero_is_no_limit() {
        assert_eq!(admitted(&mut Pace::new(0, 2), SECOND), 1000);
    }
}
