//! Derives the sizes of everything that the store writes from the size of its volume.
//!
//! Most sizes are multiples of one unit, 1/64 of the volume. The unit stops growing at 4 GiB, where
//! the sizes reach the defaults of [`Options`].

use crate::Options;

const UNITS: u64 = 64;
const UNIT_BYTES_MIN: u64 = 64 << 10;
const UNIT_BYTES_MAX: u64 = 64 << 20;

/// The largest entry that a stream of chunks produces. Unlike the other sizes, it does not shrink with the volume.
const STREAMED_ENTRY_BYTES: u64 = 3 << 19;

/// By default, the retained log takes the volume's size divided by this, at most.
const RETENTION_DIVISOR: u64 = 16;

/// The space that each part of the store may use on a volume of a given size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskBudget {
    volume_bytes: u64,
    unit_bytes: u64,
}

impl DiskBudget {
    /// `None` for a file system that reports no size.
    pub fn of_volume(volume_bytes: u64) -> Option<Self> {
        (volume_bytes > 0).then(|| Self {
            volume_bytes,
            unit_bytes: (volume_bytes / UNITS).clamp(UNIT_BYTES_MIN, UNIT_BYTES_MAX),
        })
    }

    /// Upper bound on the default log retention.
    pub fn retention_bytes(self) -> u64 {
        self.volume_bytes / RETENTION_DIVISOR
    }

    /// Upper bound on the entries that a master has accepted and not yet applied.
    pub fn in_flight_bytes(self) -> usize {
        self.fraction(1)
    }

    /// Producers are blocked below this much free space. It covers the writes that are under way.
    /// The space for flushes and for the next compaction does not count as free.
    pub fn block_below_bytes(self) -> u64 {
        8 * self.unit_bytes
    }

    /// Large messages and transactions are refused below this much free space. It covers the last
    /// entry that was accepted, in the log and in a table.
    pub(crate) fn refuse_below_bytes(self) -> u64 {
        (2 * STREAMED_ENTRY_BYTES).clamp(4 * self.unit_bytes, self.block_below_bytes())
    }

    /// Blocked producers continue at this much free space.
    pub(crate) fn resume_at_bytes(self) -> u64 {
        10 * self.unit_bytes
    }

    /// The store gives back retained log and deleted messages below this much free space.
    pub(crate) fn reclaim_below_bytes(self) -> u64 {
        12 * self.unit_bytes
    }

    /// Size of the file that holds space back for a volume that another program fills.
    pub(crate) fn reserve_bytes(self) -> u64 {
        self.unit_bytes
    }

    /// Upper bound on the input of one compaction, not counting level 0.
    pub(crate) fn compaction_bytes(self) -> u64 {
        4 * self.unit_bytes
    }

    /// Target size of RocksDB's first level below level 0.
    pub(crate) fn level_base_bytes(self) -> u64 {
        self.unit_bytes
    }

    /// Target size of a RocksDB table.
    pub(crate) fn table_bytes(self) -> u64 {
        self.unit_bytes / 4
    }

    /// Upper bound on one write to RocksDB.
    pub(crate) fn pending_bytes(self) -> usize {
        self.fraction(2)
    }

    fn fraction(self, divisor: u64) -> usize {
        usize::try_from(self.unit_bytes / divisor).unwrap_or(usize::MAX)
    }

    /// Reduces the sizes in `options` to this budget, and has the store watch the free space.
    /// The log retention is the caller's choice.
    #[must_use]
    pub fn apply(self, options: Options) -> Options {
        Options {
            segment_bytes: options
                .segment_bytes
                .min(self.unit_bytes.max(self.volume_bytes / UNITS)),
            replay_bytes_max: options.replay_bytes_max.min(2 * self.unit_bytes),
            write_buffer_bytes: options.write_buffer_bytes.min(self.fraction(8)),
            budget: Some(self),
            ..options
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::PENDING_BYTES_MAX;

    #[test]
    fn a_large_volume_keeps_the_default_sizes() {
        let budget = DiskBudget::of_volume(4 << 30).unwrap();
        let usual = Options::new("data", "node");
        let applied = budget.apply(usual.clone());
        assert_eq!(applied.segment_bytes, usual.segment_bytes);
        assert_eq!(applied.replay_bytes_max, usual.replay_bytes_max);
        assert_eq!(applied.write_buffer_bytes, usual.write_buffer_bytes);
        assert_eq!(budget.pending_bytes(), PENDING_BYTES_MAX);
        assert_eq!(DiskBudget::of_volume(0), None);
    }

    #[test]
    fn a_full_store_with_its_log_and_a_compaction_does_not_block_producers() {
        for volume in (24..44).map(|shift| 1u64 << shift) {
            let budget = DiskBudget::of_volume(volume).unwrap();
            let options = budget.apply(Options::new("data", "node"));
            let log =
                budget.retention_bytes() + options.replay_bytes_max + 2 * options.segment_bytes;
            let used = volume * 2 / 5 + log + budget.compaction_bytes() + budget.reserve_bytes();
            assert!(used + budget.reclaim_below_bytes() < volume, "{volume}");
        }
    }
}
