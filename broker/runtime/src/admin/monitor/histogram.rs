//! A latency histogram that threads update without a lock.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The inclusive upper bounds of the buckets.
const BOUNDS_MICROS: [u32; 16] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000,
];

#[derive(Debug, Default)]
pub(crate) struct Histogram {
    /// The last bucket has no upper bound.
    counts: [AtomicU64; BOUNDS_MICROS.len() + 1],
    sum_ns: AtomicU64,
}

/// The contents of a latency histogram.
#[derive(Debug, Clone, PartialEq)]
pub struct HistogramSnapshot {
    /// The upper bound in seconds and the count of each bucket. The counts are not cumulative.
    pub buckets: Vec<(f64, u64)>,
    /// The sum of all observations.
    pub sum: Duration,
}

impl Histogram {
    pub(crate) fn observe(&self, duration: Duration) {
        let ns = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_MICROS.partition_point(|bound| u64::from(*bound) * 1_000 < ns);
        self.counts[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum_ns.fetch_add(ns, Ordering::Relaxed);
    }

    pub(super) fn snapshot(&self) -> HistogramSnapshot {
        let bounds = BOUNDS_MICROS.iter().map(|bound| f64::from(*bound) / 1e6);
        let counts = self.counts.iter().map(|one| one.load(Ordering::Relaxed));
        HistogramSnapshot {
            buckets: bounds.chain([f64::INFINITY]).zip(counts).collect(),
            sum: Duration::from_nanos(self.sum_ns.load(Ordering::Relaxed)),
        }
    }
}

#[cfg(feature = "rocksdb")]
impl replicamq_store::SyncObserver for Histogram {
    fn synced(&self, duration: Duration) {
        self.observe(duration);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_includes_its_upper_bound() {
        let histogram = Histogram::default();
        for micros in [0, 100, 101, 11_000_000] {
            histogram.observe(Duration::from_micros(micros));
        }
        let mut snapshot = histogram.snapshot();
        snapshot.buckets.retain(|(_, count)| *count > 0);
        let expected = [(0.0001, 2), (0.00025, 1), (f64::INFINITY, 1)];
        assert_eq!(snapshot.buckets, expected);
        assert_eq!(snapshot.sum, Duration::from_micros(11_000_201));
    }
}
