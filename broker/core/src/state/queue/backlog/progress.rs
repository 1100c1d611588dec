//! The state of a backlog's messages that have been delivered to consumers.

use std::ops::Range;

use super::{Backlog, within};
use crate::state::entry::{Entry, Held};

impl Backlog {
    /// Keeps a taken non-persistent message visible to browsers until it is settled.
    pub(crate) fn note_taken(&mut self, entry: &Entry) {
        if entry.held == Held::Volatile {
            self.open_volatile.insert(entry.sequence, entry.clone());
        }
    }

    /// The non-persistent messages in a range that browsers see, whether taken or not.
    pub(crate) fn browsable_volatile(&self, from: u64, to: u64) -> Vec<Entry> {
        let taken = self.open_volatile.range(from..to).map(|(_, entry)| entry);
        let shown = taken.filter(|entry| !self.is_withheld(entry.sequence));
        let mut entries = self.volatile_between(from, to);
        entries.extend(shown.cloned());
        entries
    }

    /// The first `most` non-persistent messages in a range, including those that have been taken.
    pub(crate) fn volatile_page(&self, range: Range<u64>, most: usize) -> Vec<Entry> {
        let Range { start, end } = range;
        let is_volatile = |entry: &&Entry| entry.held == Held::Volatile;
        let mapped = [&self.returned, &self.open_volatile]
            .into_iter()
            .flat_map(|entries| {
                let entries = entries.range(start..end).map(|(_, entry)| entry);
                entries.filter(is_volatile).take(most)
            });
        let queued = [&self.window, &self.behind].into_iter();
        let queued = queued.flat_map(|one| within(one, start, end).filter(is_volatile).take(most));
        let mut entries: Vec<&Entry> = mapped.chain(queued).collect();
        entries.sort_unstable_by_key(|entry| entry.sequence);
        entries.into_iter().take(most).cloned().collect()
    }

    /// The message at [`Self::lowest`], if this backlog has it in memory.
    pub(crate) fn oldest_in_memory(&self, next: u64) -> Option<&Entry> {
        let lowest = self.lowest(next);
        let front = self.window.front().filter(|entry| entry.sequence == lowest);
        front.or_else(|| {
            self.returned
                .get(&lowest)
                .or(self.open_volatile.get(&lowest))
        })
    }

    /// The number of messages that prepared transactions hold.
    pub(crate) fn withheld_count(&self) -> usize {
        self.withheld.len()
    }

    /// The widest interval around a settled message that is known to hold no pending message.
    pub(crate) fn finished_around(&self, sequence: u64, next: u64) -> Range<u64> {
        let front = self.front(next);
        if sequence >= front {
            return sequence..sequence + 1;
        }
        let (open_before, open_after) = (
            self.open.last_below(sequence),
            self.open.first_from(sequence),
        );
        let before = [
            open_before.as_ref(),
            self.returned.range(..sequence).next_back().map(|one| one.0),
            self.shadows.range(..sequence).next_back().map(|one| one.0),
        ];
        let after = [
            open_after.as_ref(),
            self.returned.range(sequence..).next().map(|one| one.0),
            self.shadows.range(sequence..).next().map(|one| one.0),
        ];
        let start = before.into_iter().flatten().max();
        let end = after.into_iter().flatten().copied().fold(front, u64::min);
        start.map_or(sequence, |pending| pending + 1)..end
    }

    /// Like [`hold`](Self::hold), for one word of a `SequenceSet`.
    pub(crate) fn hold_word(&mut self, start: u64, bits: u64) {
        self.open.insert_word(start, bits);
    }

    /// The messages that consumers gave back and that are ready again.
    pub(crate) fn returned_count(&self) -> usize {
        self.returned.len() + self.shadows.len()
    }

    /// Those of them below a sequence.
    pub(crate) fn returned_below(&self, end: u64) -> usize {
        self.returned.range(..end).count() + self.shadows.range(..end).count()
    }

    /// The first sequence from `from` on that may not be finished.
    pub(crate) fn first_pending(&self, from: u64) -> Option<u64> {
        let queued = [&self.window, &self.behind]
            .map(|it| within(it, from, u64::MAX).next().map(|it| it.sequence));
        let gap = self.gap.as_ref().filter(|gap| gap.to > from);
        let others = [
            self.open.first_from(from),
            self.returned.range(from..).next().map(|it| *it.0),
            self.shadows.range(from..).next().map(|it| *it.0),
            gap.map(|gap| gap.from.max(from)),
        ];
        queued.into_iter().chain(others).flatten().min()
    }
}
