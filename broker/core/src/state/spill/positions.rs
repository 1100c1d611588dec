//! A compressed FIFO queue of rising positions.

use std::collections::VecDeque;

/// A run's memory, with the unused capacity of its queue.
const RUN_BYTES: usize = 2 * size_of::<Run>();

/// The positions `start..end`, which is never empty, and `end + n` for each bit `n` of `bits`.
#[derive(Debug)]
struct Run {
    start: u64,
    end: u64,
    bits: u64,
}

/// Consecutive positions take constant space, and nearby ones a few bits each.
#[derive(Debug, Default)]
pub(crate) struct Positions {
    runs: VecDeque<Run>,
}

impl Positions {
    /// Appends a position above all others, and adds the memory that it takes to `bytes`.
    pub(crate) fn push(&mut self, position: u64, bytes: &mut usize) {
        match self.runs.back_mut() {
            Some(run) if position == run.end => run.end += 1,
            Some(run) if position - run.end < 64 => run.bits |= 1 << (position - run.end),
            Some(_) | None => {
                *bytes += RUN_BYTES;
                self.runs.push_back(Run {
                    start: position,
                    end: position + 1,
                    bits: 0,
                });
            }
        }
    }

    pub(crate) fn first(&self) -> Option<u64> {
        self.runs.front().map(|run| run.start)
    }

    /// Removes the lowest position, and subtracts the memory that this frees from `bytes`.
    pub(crate) fn pop(&mut self, bytes: &mut usize) -> Option<u64> {
        let run = self.runs.front_mut()?;
        let position = run.start;
        if position + 1 < run.end {
            run.start += 1;
        } else if run.bits == 0 {
            *bytes -= RUN_BYTES;
            self.runs.pop_front();
            if self.runs.len() < self.runs.capacity() / 4 {
                self.runs.shrink_to(self.runs.len() * 2);
            }
        } else {
            let gap = run.bits.trailing_zeros();
            run.start = run.end + u64::from(gap);
            run.end = run.start + 1;
            run.bits = (run.bits >> gap) >> 1;
        }
        Some(position)
    }

    /// A bound, at most `limit`, for the positions below `limit`.
    pub(crate) fn end_below(&self, limit: u64) -> u64 {
        let count = self.runs.partition_point(|run| run.start < limit);
        let last = self.runs.range(..count).next_back();
        last.map_or(0, |run| {
            limit.min(run.end + u64::from(u64::BITS - run.bits.leading_zeros()))
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_behaves_like_a_plain_queue(
            gaps in prop::collection::vec(prop::option::weighted(0.7, prop_oneof![1..3_u64, 60..70_u64]), 0..200),
        ) {
            let (mut positions, mut plain) = (Positions::default(), VecDeque::new());
            let (mut last, mut bytes) = (0, 0);
            for gap in gaps {
                if let Some(gap) = gap {
                    last += gap;
                    positions.push(last, &mut bytes);
                    plain.push_back(last);
                    prop_assert_eq!(positions.end_below(u64::MAX), last + 1);
                } else {
                    prop_assert_eq!(positions.pop(&mut bytes), plain.pop_front());
                }
            }
            prop_assert!(std::iter::from_fn(|| positions.pop(&mut bytes)).eq(plain));
            prop_assert_eq!(bytes, 0);
        }
    }
}
