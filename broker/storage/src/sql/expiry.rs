//! Decides when another broker's lease has expired, also if the database's clock jumps.

use super::lock::LockRow;
use super::registry::LIFETIME;

/// What a waiting broker has seen of a lease. Its times are by the local monotonic clock.
#[derive(Debug)]
pub(super) struct Expiry {
    /// A holder that changes nothing for so long has lost the lease, unless its own lease is longer.
    silence_ms_max: u64,
    /// The epoch and the end of the lease, by the database's clock.
    lease: Option<(u64, u64)>,
    /// The end of the holder's entry in the list of brokers, which it also renews during a long transaction.
    entry_ends_ms: u64,
    /// The lease's remaining time at the holder's latest renewal of its entry. A later jump of the clock does not change it.
    left_at_entry_ms: Option<u64>,
    unchanged_since_ms: Option<u64>,
    /// The latest end that any reading of this lease has shown.
    held_until_ms: u64,
}

/// The state of a lease after a reading.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lease {
    /// Renewed since the previous reading.
    Renewed,
    Held,
    /// Released, or expired by the database's clock.
    Free,
    /// It has time left by the database's clock, but its holder has stopped.
    Abandoned,
}

impl Expiry {
    pub(super) fn new(silence_ms_max: u64) -> Self {
        Self {
            silence_ms_max,
            lease: None,
            entry_ends_ms: 0,
            left_at_entry_ms: None,
            unchanged_since_ms: None,
            held_until_ms: 0,
        }
    }

    /// After an outage of the database, the holder gets its full time to return.
    pub(super) fn interrupt(&mut self) {
        self.unchanged_since_ms = None;
    }

    /// Takes a reading that began and ended at these times.
    pub(super) fn observe(
        &mut self,
        row: &LockRow,
        entry_ends_ms: u64,
        (began_ms, ended_ms): (u64, u64),
    ) -> Lease {
        let lease = (row.epoch, row.ends_ms);
        let before = self.lease.replace(lease);
        // An earlier end means that the holder has released or shortened its lease.
        if before.is_some_and(|(epoch, ends_ms)| epoch != row.epoch || row.ends_ms < ends_ms) {
            self.held_until_ms = 0;
        }
        if row.left_ms > 0 {
            self.held_until_ms = self.held_until_ms.max(began_ms + row.left_ms);
        }
        let entry_before = std::mem::replace(&mut self.entry_ends_ms, entry_ends_ms);
        if before != Some(lease) || entry_before != entry_ends_ms {
            self.unchanged_since_ms = None;
        }
        let known_ms = self.left_at_entry_ms.filter(|_| before == Some(lease));
        let left_ms = entry_ends_ms
            .checked_sub(crate::milliseconds(LIFETIME))
            .map(|renewed_ms| row.ends_ms.saturating_sub(renewed_ms));
        self.left_at_entry_ms = known_ms.into_iter().chain(left_ms).min();
        let silence_ms_max = self.silence_ms_max.max(self.left_at_entry_ms.unwrap_or(0));
        let since_ms = *self.unchanged_since_ms.get_or_insert(ended_ms);
        if began_ms >= self.held_until_ms {
            Lease::Free
        } else if began_ms >= since_ms + silence_ms_max {
            Lease::Abandoned
        } else if before.is_some_and(|before| before != lease) {
            Lease::Renewed
        } else {
            Lease::Held
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each reading has the local time, the database's time, and the ends of the lease and of the holder's entry.
    fn states(readings: &[[u64; 4]]) -> Vec<Lease> {
        let mut expiry = Expiry::new(3_000);
        let observe = |&[now_ms, database_ms, ends_ms, entry_ends_ms]: &[u64; 4]| {
            let row = LockRow {
                ends_ms,
                left_ms: ends_ms.saturating_sub(database_ms),
                ..LockRow::default()
            };
            expiry.observe(&row, entry_ends_ms, (now_ms, now_ms))
        };
        readings.iter().map(observe).collect()
    }

    #[test]
    fn a_lease_ends_when_it_runs_out_or_is_released() {
        let expired = states(&[[0, 0, 1_500, 1], [1_499, 1_499, 1_500, 1], [1_500; 4]]);
        assert_eq!(expired, [Lease::Held, Lease::Held, Lease::Free]);
        let released = states(&[[0, 0, 1_500, 1], [100, 100, 0, 1]]);
        assert_eq!(released, [Lease::Held, Lease::Free]);
    }

    #[test]
    fn a_clock_that_goes_back_does_not_prolong_the_lease_of_a_stopped_holder() {
        let at = |now_ms, entry_ends_ms| [now_ms, now_ms, 600_000, entry_ends_ms];
        // The last renewal of the entry came before or after the jump.
        for last_ms in [602_000, 6_000] {
            let silent = [3_000, 5_999, 6_000].map(|now_ms| at(now_ms, last_ms));
            assert_eq!(
                states(&[&[at(0, 601_500)], &silent[..]].concat()),
                [Lease::Held, Lease::Held, Lease::Held, Lease::Abandoned]
            );
        }
    }

    #[test]
    fn the_longer_lease_of_a_silent_holder_lasts_for_its_own_length() {
        let states_at = |offset_ms: u64| {
            let readings = [(0, 703_000), (4_000, 0), (29_999, 0), (34_000, 0)];
            states(&readings.map(|(now_ms, entry)| [now_ms, offset_ms + now_ms, 730_000, entry]))
        };
        let held = [Lease::Held; 3];
        assert_eq!(states_at(700_000), [&held[..], &[Lease::Free]].concat());
        assert_eq!(states_at(0), [&held[..], &[Lease::Abandoned]].concat());
    }

    #[test]
    fn a_clock_that_jumps_forward_does_not_shorten_a_lease() {
        let readings = [
            [0, 0, 1_500, 1],
            [100, 600_100, 1_500, 1],
            [300, 600_300, 601_750, 1],
            [1_750, 601_750, 601_750, 1],
        ];
        assert_eq!(
            states(&readings),
            [Lease::Held, Lease::Held, Lease::Renewed, Lease::Free]
        );
    }
}
