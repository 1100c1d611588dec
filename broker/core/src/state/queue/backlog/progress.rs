//! The state of a backlog's messages that have been delivered to consumers.

use std::ops::Range;

use super::Backlog;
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

    /// The widest interval around a settled message that is known to hold no pending message.
    pub(crate) fn finished_around(&self, sequence: u64, next: u64) -> Range<u64> {
        let front = self.front(next);
        if sequence >= front {
            return sequence..sequence + 1;
        }
        let before = [
            self.open.range(..sequence).next_back(),
            self.returned.range(..sequence).next_back().map(|one| one.0),
            self.shadows.range(..sequence).next_back().map(|one| one.0),
        ];
        let after = [
            self.open.range(sequence..).next(),
            self.returned.range(sequence..).next().map(|one| one.0),
            self.shadows.range(sequence..).next().map(|one| one.0),
        ];
        let start = before.into_iter().flatten().max();
        let end = after.into_iter().flatten().copied().fold(front, u64::min);
        start.map_or(sequence, |pending| pending + 1)..end
    }
}
