//! A set of sequence numbers that takes a few bits for each where they are close together.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

const WORD_BITS: u64 = u64::BITS as u64;

#[derive(Debug, Default)]
pub(crate) struct SequenceSet {
    /// Bitmaps by their first sequence. None is zero.
    words: BTreeMap<u64, u64>,
    len: usize,
}

/// The start of a sequence's word, and its bit there.
fn locate(sequence: u64) -> (u64, u64) {
    let offset = sequence % WORD_BITS;
    (sequence - offset, 1 << offset)
}

/// The sequences of one word, in ascending order.
pub(crate) fn in_word(start: u64, mut bits: u64) -> impl Iterator<Item = u64> {
    std::iter::from_fn(move || {
        let offset = bits.trailing_zeros();
        bits &= bits.checked_sub(1)?;
        Some(start + u64::from(offset))
    })
}

impl SequenceSet {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Its memory is proportional to this.
    pub(crate) fn word_count(&self) -> usize {
        self.words.len()
    }

    /// The start and the bits of the word that covers a sequence.
    pub(crate) fn word(&self, sequence: u64) -> (u64, u64) {
        let (start, _) = locate(sequence);
        (start, self.words.get(&start).copied().unwrap_or(0))
    }

    pub(crate) fn contains(&self, sequence: u64) -> bool {
        self.word(sequence).1 & locate(sequence).1 != 0
    }

    /// Returns whether it is new.
    pub(crate) fn insert(&mut self, sequence: u64) -> bool {
        let (start, bit) = locate(sequence);
        self.insert_word(start, bit) > 0
    }

    /// Returns the number of new sequences.
    pub(crate) fn insert_word(&mut self, start: u64, bits: u64) -> usize {
        let word = self.words.entry(start).or_default();
        let added = (bits & !*word).count_ones() as usize;
        *word |= bits;
        self.len += added;
        added
    }

    /// Returns whether it was present.
    pub(crate) fn remove(&mut self, sequence: u64) -> bool {
        let (start, bit) = locate(sequence);
        match self.words.entry(start) {
            Entry::Occupied(word) if *word.get() == bit => drop(word.remove()),
            Entry::Occupied(mut word) if word.get() & bit != 0 => *word.get_mut() &= !bit,
            Entry::Occupied(_) | Entry::Vacant(_) => return false,
        }
        self.len -= 1;
        true
    }

    pub(crate) fn remove_all(&mut self, other: &Self) {
        self.words.retain(|start, bits| {
            let (_, removed) = other.word(*start);
            self.len -= (*bits & removed).count_ones() as usize;
            *bits &= !removed;
            *bits != 0
        });
    }

    pub(crate) fn first(&self) -> Option<u64> {
        let (start, bits) = self.words.first_key_value()?;
        in_word(*start, *bits).next()
    }

    pub(crate) fn first_from(&self, sequence: u64) -> Option<u64> {
        let (own, bit) = locate(sequence);
        self.words.range(own..).find_map(|(&start, &bits)| {
            in_word(
                start,
                if start == own {
                    bits & !(bit - 1)
                } else {
                    bits
                },
            )
            .next()
        })
    }

    pub(crate) fn last_below(&self, sequence: u64) -> Option<u64> {
        let (own, bit) = locate(sequence);
        self.words.range(..=own).rev().find_map(|(&start, &bits)| {
            let below = if start == own { bits & (bit - 1) } else { bits };
            Some(start + u64::from(below.checked_ilog2()?))
        })
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u64> {
        self.words
            .iter()
            .flat_map(|(start, bits)| in_word(*start, *bits))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_like_an_ordered_set(steps: Vec<(u8, u8, u8)>) {
            let (mut set, mut model) = (SequenceSet::default(), BTreeSet::new());
            for step in steps {
                let [added, removed, probe] = <[u8; 3]>::from(step).map(u64::from);
                prop_assert_eq!(set.insert(added), model.insert(added));
                prop_assert_eq!(set.remove(removed), model.remove(&removed));
                prop_assert_eq!(set.contains(probe), model.contains(&probe));
                prop_assert_eq!(set.first_from(probe), model.range(probe..).next().copied());
                prop_assert_eq!(set.last_below(probe), model.range(..probe).next_back().copied());
                prop_assert_eq!((set.first(), set.len()), (model.first().copied(), model.len()));
            }
            prop_assert!(set.iter().eq(model));
        }
    }
}
