//! The limits for consumers that stop reading or keep crashing.

use super::Policy;
use crate::compatibility::{Compatibility, Difference};

/// The default `slow_subscriber_timeout` for advisories and MQTT's `QoS` 0.
pub(super) const LOSSY_TIMEOUT_MS: u64 = 30_000;

fn zero_is_never(timeout_ms: u64) -> u64 {
    if timeout_ms == 0 {
        u64::MAX
    } else {
        timeout_ms
    }
}

impl Policy {
    pub(crate) fn stall_timeout_ms(&self) -> u64 {
        zero_is_never(self.slow_subscriber_timeout_ms())
    }

    pub(crate) fn qos_0_stall_timeout_ms(&self) -> u64 {
        zero_is_never(self.slow_subscriber_timeout_ms.unwrap_or(LOSSY_TIMEOUT_MS))
    }

    /// The `consumer_crashes_max` in effect.
    pub fn crash_limit(&self, compatibility: Compatibility) -> u32 {
        match self.consumer_crashes_max {
            None if compatibility.selects(Difference::ConsumerCrashes) => 0,
            _ => self.consumer_crashes_max(),
        }
    }
}
