//! What sessions have that speak STOMP, beside what all have.

use super::{HeartBeat, Limits};
use crate::session::GRACE_PERCENT;

/// Settings and bounds of STOMP alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// Bounds on a frame.
    pub limits: Limits,
    /// Signs of life that the broker offers and would like. These are floors:
    /// a client gets its own wish where that is slower.
    pub heart_beat: HeartBeat,
    /// Stands in for the `heart-beat` header of a client that sends none.
    pub default_heart_beat: HeartBeat,
    /// A client that was silent for so many hundredths of the interval of its signs of life counts as
    /// gone; at least 100.
    pub heart_beat_grace_percent: u32,
    /// Deliveries that may be outstanding on a subscription that does not say, if no policy does.
    /// Invariant: at least 1.
    pub prefetch: u32,
    /// The same of a subscriber of topics who loses what comes while it has so many.
    /// Invariant: at least 1.
    pub topic_prefetch: u32,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            limits: Limits::default(),
            heart_beat: HeartBeat {
                send_ms: 1_000,
                receive_ms: 5_000,
            },
            default_heart_beat: HeartBeat::default(),
            heart_beat_grace_percent: GRACE_PERCENT,
            prefetch: 1_000,
            topic_prefetch: 32_767,
        }
    }
}
