//! The statistics that an operator can reset. Counters that also feed metrics keep growing, and get a baseline here.

use replicamq_proto::management::v1::Summary;

use crate::api::command::Subscribe;
use crate::state::discard::RemovalCounts;

/// The statistics of a destination, a durable subscription or the broker.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    pub(crate) message_bytes: Summary,
    pub(crate) dispatched: u64,
    /// A reset leaves these unchanged.
    pub(crate) removed: RemovalCounts,
    /// The stored size of the largest message that has arrived under this master. A reset leaves it unchanged.
    pub(crate) largest_bytes: u64,
    /// Allocated on first use, which most destinations never see.
    rare: Option<Box<RareUsage>>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RareUsage {
    pub(crate) forwarded: u64,
    pub(crate) blocked_sends: u64,
    pub(crate) blocked_ms: Summary,
    pub(crate) baseline: Baseline,
    /// Messages that came from other brokers.
    pub(crate) received: u64,
    pub(crate) purged: u64,
}

/// The values of the monotonic counters at the last reset.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Baseline {
    pub(crate) enqueued: u64,
    pub(crate) dequeued: u64,
    pub(crate) expired: u64,
}

impl Usage {
    pub(crate) fn rare(&self) -> RareUsage {
        self.rare.as_deref().copied().unwrap_or_default()
    }

    pub(crate) fn rare_mut(&mut self) -> &mut RareUsage {
        self.rare.get_or_insert_default()
    }

    pub(crate) fn reset(&mut self, baseline: Baseline) {
        *self = Self {
            removed: std::mem::take(&mut self.removed),
            largest_bytes: self.largest_bytes,
            ..Self::default()
        };
        self.rare_mut().baseline = baseline;
    }

    /// Records the size of a new message, here and for the whole broker.
    pub(crate) fn record_size(&mut self, broker: &mut Self, bytes: usize) {
        record(&mut self.message_bytes, bytes as u64);
        record(&mut broker.message_bytes, bytes as u64);
        self.note_size(bytes);
    }

    pub(crate) fn note_size(&mut self, bytes: usize) {
        self.largest_bytes = self.largest_bytes.max(bytes as u64);
    }
}

pub(crate) fn record(summary: &mut Summary, value: u64) {
    if summary.count == 0 || value < summary.min {
        summary.min = value;
    }
    summary.max = summary.max.max(value);
    summary.total = summary.total.saturating_add(value);
    summary.count += 1;
}

/// A consumer's statistics, and the options that only operators read after it has subscribed.
#[derive(Debug, Default)]
pub(crate) struct ConsumerUsage {
    pub(crate) consumed: u64,
    /// The consumer's counts at the last reset.
    pub(crate) enqueued_before: u64,
    pub(crate) dispatched_before: u64,
    pub(crate) requested_pending_max: u32,
    pub(crate) is_retroactive: bool,
    /// The destination as written, if the consumer uses `optimizeAcknowledge`. New policies are checked against it.
    pub(crate) optimized_destination: Option<Box<str>>,
    /// An advisory has reported its full prefetch, and it has not caught up since.
    pub(crate) is_reported_slow: bool,
    /// While it holds messages: how many it had settled at the last sample, and since when.
    holding: Option<(u64, u64)>,
}

impl ConsumerUsage {
    /// `settled` counts the consumer's settled deliveries, and is `None` if it holds none.
    pub(crate) fn sample(&mut self, settled: Option<u64>, now_ms: u64) {
        if self.holding.map(|(before, _)| before) != settled {
            self.holding = settled.map(|settled| (settled, now_ms));
        }
    }

    /// For how long the consumer has held messages without settling one.
    pub(crate) fn stalled_ms(&self, settled: Option<u64>, now_ms: u64) -> u64 {
        let holding = self.holding.filter(|(before, _)| Some(*before) == settled);
        holding.map_or(0, |(_, since_ms)| now_ms.saturating_sub(since_ms))
    }

    pub(crate) fn new(subscribe: &Subscribe) -> Self {
        Self {
            requested_pending_max: subscribe.pending_max.unwrap_or(0),
            is_retroactive: subscribe.retroactive,
            optimized_destination: (subscribe.is_optimized)
                .then(|| subscribe.destination.as_str().into()),
            ..Self::default()
        }
    }
}
