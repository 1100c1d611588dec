//! The messages that a durable subscription has finished ahead of its oldest pending message.
//!
//! A mark covers a range of sequences. It must never cover a stored message that is still pending.

use std::collections::BTreeMap;
use std::ops::Range;

/// Disjoint ranges of sequences.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    /// The exclusive end of each range, by its start.
    ranges: BTreeMap<u64, u64>,
}

impl Marks {
    /// The number of ranges, each of which is one stored record.
    pub(crate) fn len(&self) -> usize {
        self.ranges.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// The start and the end of each range, in ascending order.
    pub(crate) fn bounds(&self) -> Vec<u64> {
        self.ranges
            .iter()
            .flat_map(|(start, end)| [*start, *end])
            .collect()
    }

    pub(crate) fn contains(&self, sequence: u64) -> bool {
        let before = self.ranges.range(..=sequence).next_back();
        before.is_some_and(|(_, end)| sequence < *end)
    }

    /// Adds a range that overlaps no other.
    pub(crate) fn insert(&mut self, range: Range<u64>) {
        self.ranges.insert(range.start, range.end);
    }

    /// Marks `sequence`, and merges it with every range that touches `finished`, an interval around
    /// it without pending messages. Returns the merged range and the starts of the ranges it replaces.
    pub(crate) fn merge(&mut self, sequence: u64, finished: &Range<u64>) -> (Range<u64>, Vec<u64>) {
        let mut merged = finished.start..sequence + 1;
        let mut replaced = Vec::new();
        while let Some((&start, &end)) = self.ranges.range(..=finished.end).next_back()
            && end >= finished.start
        {
            self.ranges.remove(&start);
            merged = merged.start.min(start)..merged.end.max(end);
            replaced.push(start);
        }
        replaced.retain(|start| *start != merged.start);
        self.insert(merged.clone());
        (merged, replaced)
    }

    /// Whether a whole range lies below `lowest`.
    pub(crate) fn has_below(&self, lowest: u64) -> bool {
        let first = self.ranges.first_key_value();
        first.is_some_and(|(_, end)| *end <= lowest)
    }

    /// Drops the ranges that lie wholly below `lowest`. Returns a sequence that separates their
    /// starts from those of the remaining ranges.
    pub(crate) fn drop_below(&mut self, lowest: u64) -> u64 {
        while self.has_below(lowest) {
            self.ranges.pop_first();
        }
        let first = self.ranges.first_key_value();
        first.map_or(lowest, |(start, _)| lowest.min(*start))
    }

    /// The number of marked sequences from `lowest` on.
    pub(crate) fn count_from(&self, lowest: u64) -> u64 {
        let ranges = self.ranges.iter();
        ranges
            .map(|(start, end)| end.saturating_sub(lowest.max(*start)))
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_merge_up_to_the_pending_messages_around_them() {
        let mut marks = Marks::default();
        for range in [1..2, 4..6, 9..10, 12..13] {
            marks.insert(range);
        }
        // 2 and 11 are pending.
        assert_eq!(marks.merge(7, &(3..11)), (3..10, vec![9, 4]));
        let marked: Vec<u64> = (0..14).filter(|one| marks.contains(*one)).collect();
        assert_eq!(marked, [1, 3, 4, 5, 6, 7, 8, 9, 12]);
        assert_eq!(marks.merge(2, &(2..3)), (1..10, vec![3]));
        assert_eq!((marks.len(), marks.count_from(5)), (2, 6));
        assert_eq!(marks.drop_below(5), 1, "the first range is still needed");
        assert_eq!(marks.drop_below(10), 10);
        assert_eq!(marks.len(), 1);
    }
}
