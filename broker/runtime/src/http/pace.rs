//! Detects a transfer that is too slow to keep memory for which other requests wait.

use std::time::Duration;

/// Time is counted in ticks of a timer, so a period in which the broker's thread was busy counts as one tick.
pub(crate) const TICK: Duration = Duration::from_millis(250);

/// The lowest rate: 32 KiB/s.
const BYTES_PER_TICK: usize = 8 << 10;

/// A transfer may fall 10 s behind that rate.
const DEFICIT_BYTES_MAX: usize = 40 * BYTES_PER_TICK;

#[derive(Debug, Default)]
pub(crate) struct Pace {
    deficit_bytes: usize,
}

impl Pace {
    pub(crate) fn advance(&mut self, bytes: usize) {
        self.deficit_bytes = self.deficit_bytes.saturating_sub(bytes);
    }

    /// Counts one [`TICK`], and returns whether the transfer has stalled.
    pub(crate) fn tick(&mut self) -> bool {
        self.deficit_bytes = DEFICIT_BYTES_MAX.min(self.deficit_bytes + BYTES_PER_TICK);
        self.deficit_bytes == DEFICIT_BYTES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_start_excuses_neither_a_pause_nor_a_trickle() {
        let stalls_at = |bytes_per_tick| {
            let mut pace = Pace::default();
            pace.advance(10 << 20);
            (1..10_000).find(|_| {
                pace.advance(bytes_per_tick);
                pace.tick()
            })
        };
        assert_eq!(stalls_at(0), Some(40));
        assert_eq!(stalls_at(100), Some(41));
        assert_eq!(stalls_at(BYTES_PER_TICK), None);
    }
}
