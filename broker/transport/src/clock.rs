//! The one place that reads a clock.
//!
//! Everything else is told the time, so that it can be tested and simulated.

use std::sync::OnceLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::time::clock_gettime;

pub use crate::platform::Alarm;
use crate::platform::UPTIME_CLOCK;

/// The monotonic time now: for deadlines and measurements.
#[expect(
    clippy::disallowed_methods,
    reason = "this file is where the clock is read"
)]
pub fn now() -> Instant {
    Instant::now()
}

/// Nanoseconds since the first reading in this process; never goes back, and goes on while the machine sleeps:
/// a lease ends then, too.
pub fn monotonic_ns() -> u64 {
    static START: OnceLock<u64> = OnceLock::new();
    let now = clock_gettime(UPTIME_CLOCK);
    let now_ns = u64::try_from(now.tv_sec * 1_000_000_000 + now.tv_nsec);
    let now_ns = now_ns.expect("it counts from the machine's start");
    now_ns.saturating_sub(*START.get_or_init(|| now_ns))
}

/// Milliseconds since the first reading in this process; never goes back.
pub fn monotonic_ms() -> u64 {
    monotonic_ns() / 1_000_000
}

/// Waits until [`monotonic_ms`] shows this; without a time, for ever.
pub async fn until(at_ms: Option<u64>) {
    match at_ms {
        Some(at_ms) => {
            let wait_ms = at_ms.saturating_sub(monotonic_ms());
            tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        }
        None => std::future::pending().await,
    }
}

/// Milliseconds since the Unix epoch; follows the system's clock wherever it goes.
#[expect(
    clippy::disallowed_methods,
    reason = "this file is where the clock is read"
)]
pub fn unix_ms() -> u64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or(Duration::ZERO);
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn monotonic_time_starts_small_and_does_not_go_back() {
        let first = monotonic_ms();
        assert!(monotonic_ms() >= first);
        assert!(unix_ms() > 1_700_000_000_000);
    }

    #[tokio::test]
    async fn an_alarm_rings_each_time_that_it_is_set() {
        let alarm = Alarm::new().expect("a timer is made");
        for _ in 0..2 {
            let set_ns = monotonic_ns();
            alarm.set(Duration::from_mins(1)).expect("it is set");
            alarm.set(Duration::from_micros(20)).expect("it is set");
            alarm.rings().await.expect("it rings");
            assert!(monotonic_ns() - set_ns >= 20_000);
        }
    }
}
