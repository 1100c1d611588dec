//! A set of key ranges.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{Batch, DeleteRange, Op};

/// The end of each range by its start. No two ranges overlap or touch, and none is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Ranges(BTreeMap<Bytes, Bytes>);

/// The smallest key that is greater than `key`.
pub(super) fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

impl Ranges {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Range<Bytes>> {
        self.0.iter().map(|(from, to)| from.clone()..to.clone())
    }

    pub(super) fn contains(&self, key: &Bytes) -> bool {
        let mut before = self.0.range::<Bytes, _>(..=key);
        before.next_back().is_some_and(|(_, to)| key < to)
    }

    /// Copies the bounds, because a slice would keep its whole batch alive.
    pub(super) fn insert(&mut self, Range { start, end }: &Range<Bytes>) {
        if start >= end {
            return;
        }
        let (mut start, mut end) = (Bytes::copy_from_slice(start), Bytes::copy_from_slice(end));
        while let Some((from, to)) = self.0.range::<Bytes, _>(..=&end).next_back()
            && *to >= start
        {
            let from = from.clone();
            end = end.max(to.clone());
            self.0.remove(&from);
            start = start.min(from);
        }
        self.0.insert(start, end);
    }

    pub(super) fn remove(&mut self, range: &Range<Bytes>) {
        for overlapping in self.overlapping(range) {
            self.0.remove(&overlapping.start);
            self.insert(&(overlapping.start..range.start.clone()));
            self.insert(&(range.end.clone()..overlapping.end));
        }
    }

    /// The ranges that share a key with `range`, which must not be empty.
    pub(super) fn overlapping(&self, range: &Range<Bytes>) -> Vec<Range<Bytes>> {
        let before = self.0.range::<Bytes, _>(..&range.end).rev();
        let found = before.take_while(|(_, to)| **to > range.start);
        found.map(|(from, to)| from.clone()..to.clone()).collect()
    }

    /// The stored form: a batch of range deletions.
    pub(super) fn encode(&self) -> Bytes {
        let op = |range: Range<Bytes>| Op {
            kind: Some(Kind::DeleteRange(DeleteRange {
                from: range.start,
                to: range.end,
            })),
        };
        let ops = self.iter().map(op).collect();
        Batch { ops }.encode_to_vec().into()
    }

    pub(super) fn decode(stored: Bytes) -> Option<Self> {
        let mut ranges = Self::default();
        for op in Batch::decode(stored).ok()?.ops {
            let Kind::DeleteRange(range) = op.kind? else {
                return None;
            };
            ranges.insert(&(range.from..range.to));
        }
        Some(ranges)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn ranges_match_a_set_of_keys_and_survive_encoding() {
        let key = |number: usize| Bytes::from(vec![u8::try_from(number).unwrap()]);
        let mut random = StdRng::seed_from_u64(28);
        let (mut ranges, mut model) = (Ranges::default(), [false; 40]);
        for _ in 0..2_000 {
            let from = random.random_range(0..32);
            let to = from + random.random_range(1..8);
            let is_insert = random.random_bool(0.5);
            model[from..to].fill(is_insert);
            if is_insert {
                ranges.insert(&(key(from)..key(to)));
            } else {
                ranges.remove(&(key(from)..key(to)));
            }
            assert_eq!(std::array::from_fn(|n| ranges.contains(&key(n))), model);
            let runs = model.chunk_by(bool::eq).filter(|run| run[0]).count();
            assert_eq!(ranges.len(), runs);
            assert_eq!(Ranges::decode(ranges.encode()).as_ref(), Some(&ranges));
        }
    }
}
