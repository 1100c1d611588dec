//! Counters that only statistics and administrative queries read. They start at zero with each master.

use crate::state::usage::Usage;

/// Counts for the whole broker, which outlive destinations and connections.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) enqueued: u64,
    pub(crate) dequeued: u64,
    pub(crate) connections: u64,
    pub(crate) usage: Usage,
}

/// The cached result of reading a destination's oldest message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Oldest {
    /// The result is valid while `Broker::oldest_stamp` returns this.
    pub(crate) stamp: u64,
    pub(crate) sequence: u64,
    pub(crate) arrival_ms: u64,
}

/// Counts expired messages, and measures the time from a message's arrival to its acknowledgement.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counters {
    pub(crate) expired: u64,
    timed: u64,
    total_ms: u64,
    min_ms: Option<u64>,
    max_ms: u64,
}

impl Counters {
    pub(crate) fn consumed_after(&mut self, ms: u64) {
        self.add(&Self {
            expired: 0,
            timed: 1,
            total_ms: ms,
            min_ms: Some(ms),
            max_ms: ms,
        });
    }

    pub(crate) fn reset_times(&mut self) {
        *self = Self {
            expired: self.expired,
            ..Self::default()
        };
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.expired += other.expired;
        self.timed += other.timed;
        self.total_ms = self.total_ms.saturating_add(other.total_ms);
        self.min_ms = self.min_ms.into_iter().chain(other.min_ms).min();
        self.max_ms = self.max_ms.max(other.max_ms);
    }

    /// The minimum, average and maximum time; all 0 before the first acknowledgement.
    #[expect(
        clippy::cast_precision_loss,
        reason = "statistics need not be exact beyond 2^53"
    )]
    pub(crate) fn times_ms(&self) -> [f64; 3] {
        let average = self.total_ms as f64 / self.timed.max(1) as f64;
        [self.min_ms.unwrap_or(0) as f64, average, self.max_ms as f64]
    }
}
