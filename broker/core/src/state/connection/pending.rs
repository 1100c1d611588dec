//! Copies that wait until one subscriber, or browser, can take them.

use std::collections::VecDeque;

use crate::policy::pending_max::PendingMax;
use crate::state::connection::Source;
use crate::state::entry::Entry;

/// In the order in which they are delivered.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The number of further copies in the subscriber's spill.
    pub(crate) spilled: usize,
    /// Whether a copy was dropped since the subscriber last caught up.
    pub(crate) is_losing: bool,
}

/// The highest priority first; of each, as they came.
fn place(entry: &Entry) -> (u8, u64) {
    (entry.level, entry.sequence)
}

impl Pending {
    /// A copy comes after all others, whatever it is.
    pub(crate) fn append(&mut self, entry: Entry) {
        self.bytes += entry.bytes;
        self.entries.push_back(entry);
    }

    /// A copy comes to its place, or back to it.
    pub(crate) fn insert(&mut self, entry: Entry) {
        let own = place(&entry);
        if self.entries.back().is_none_or(|last| place(last) < own) {
            return self.append(entry);
        }
        self.bytes += entry.bytes;
        let index = self.entries.partition_point(|other| place(other) < own);
        self.entries.insert(index, entry);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    pub(crate) fn first(&self) -> Option<&Entry> {
        self.entries.front()
    }

    pub(crate) fn take(&mut self) -> Option<Entry> {
        let entry = self.entries.pop_front()?;
        self.bytes -= entry.bytes;
        Some(entry)
    }

    /// Takes the oldest one, if more wait than may. One waits however large it is, unless none may.
    pub(crate) fn shed(&mut self, most: PendingMax) -> Option<Entry> {
        let oldest = self.exceeds(most).then(|| self.oldest()).flatten()?;
        let entry = self.entries.remove(oldest)?;
        self.bytes -= entry.bytes;
        Some(entry)
    }

    pub(crate) fn remove(&mut self, sequence: u64) -> Option<Entry> {
        let index = self
            .entries
            .iter()
            .position(|entry| entry.sequence == sequence)?;
        let entry = self.entries.remove(index)?;
        self.bytes -= entry.bytes;
        Some(entry)
    }

    /// Whether [`Self::shed`] would take a copy.
    pub(crate) fn exceeds(&self, most: PendingMax) -> bool {
        most.is_exceeded(self.entries.len(), self.bytes)
    }

    /// The size of the copies in memory.
    pub(crate) fn size(&self) -> PendingMax {
        PendingMax {
            messages: self.entries.len(),
            bytes: self.bytes,
        }
    }

    /// The source of the copy that [`Self::shed`] would take.
    pub(crate) fn oldest_source(&self) -> Option<Source> {
        self.entries[self.oldest()?].source
    }

    /// It is the first of its priority.
    fn oldest(&self) -> Option<usize> {
        let (mut first, mut oldest) = (0, None);
        while let Some(entry) = self.entries.get(first) {
            let known = oldest.map_or(u64::MAX, |index: usize| self.entries[index].sequence);
            if entry.sequence < known {
                oldest = Some(first);
            }
            let level = entry.level;
            first = self.entries.partition_point(|other| other.level <= level);
        }
        oldest
    }

    /// Includes the spilled copies.
    pub(crate) fn len(&self) -> usize {
        self.entries.len() + self.spilled
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::entry::Held;

    fn entry(level: u8, sequence: u64) -> Entry {
        let mut entry = Entry::new(sequence, std::sync::Arc::default(), 0, Held::Copy);
        entry.level = level;
        entry
    }

    fn all_but(messages: usize) -> PendingMax {
        PendingMax { messages, bytes: 0 }
    }

    fn pending() -> Pending {
        let mut pending = Pending::default();
        for (level, sequence) in [(5, 1), (5, 2), (0, 3), (9, 4), (5, 5), (0, 6)] {
            pending.insert(entry(level, sequence));
        }
        pending
    }

    #[test]
    fn urgent_copies_come_first_and_the_oldest_are_given_up() {
        let mut waiting = pending();
        let order = std::iter::from_fn(|| waiting.take().map(|entry| entry.sequence));
        assert_eq!(order.collect::<Vec<u64>>(), [3, 6, 1, 2, 5, 4]);
        assert_eq!((waiting.len(), waiting.bytes), (0, 0));

        let mut waiting = pending();
        let oldest = std::iter::from_fn(|| waiting.shed(all_but(0)).map(|entry| entry.sequence));
        assert_eq!(oldest.collect::<Vec<u64>>(), [1, 2, 3, 4, 5, 6]);
    }

    #[test]
    fn one_waits_however_large_it_is() {
        let mut waiting = pending();
        while waiting.shed(all_but(10)).is_some() {}
        assert_eq!(waiting.len(), 1);
    }
}
