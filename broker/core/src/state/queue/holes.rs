//! Long runs of consumed messages, which a browser does not read: the store steps over each deleted key until it
//! has compacted them.
//!
//! A run is skipped only if it certainly has no stored message. Sequences are never reused, so it stays empty.

use std::ops::Range;

use super::feed::Feed;

/// Stepping over fewer deleted keys is cheaper than another read.
const HOLE_MIN: u64 = 1_024;

/// Beyond this number, the shortest hole is forgotten.
const HOLES_MAX: usize = 64;

/// The holes that earlier reads found among the messages that only the store has, in no particular order.
#[derive(Debug, Default)]
pub(crate) struct Holes(Vec<Range<u64>>);

impl Holes {
    /// A read of this committed range found exactly these messages, in ascending order.
    pub(crate) fn note_read(&mut self, range: Range<u64>, found: impl Iterator<Item = u64>) {
        let mut start = range.start;
        for sequence in found.take_while(|it| *it < range.end) {
            self.add(start..sequence);
            start = sequence + 1;
        }
        self.add(start..range.end);
    }

    fn add(&mut self, mut hole: Range<u64>) {
        if hole.is_empty() {
            return;
        }
        self.0.retain(|other| {
            let touches = other.start <= hole.end && hole.start <= other.end;
            if touches {
                hole = hole.start.min(other.start)..hole.end.max(other.end);
            }
            !touches
        });
        if hole.end - hole.start >= HOLE_MIN {
            self.0.push(hole);
        }
        if self.0.len() > HOLES_MAX {
            self.0.sort_by_key(|it| it.end - it.start);
            self.0.remove(0);
        }
    }
}

impl Feed {
    /// The part of a non-empty range to read next, for a page of `messages`. No stored message precedes it.
    pub(crate) fn next_read(&self, range: Range<u64>, messages: usize) -> Range<u64> {
        let start = self.first_possible(range.start).min(range.end - 1);
        let mut probe = start + 1;
        for _ in 0..=messages {
            if probe >= range.end {
                break;
            }
            let next = self.first_possible(probe);
            if next - probe >= HOLE_MIN {
                return start..probe;
            }
            probe = next + HOLE_MIN;
        }
        start..range.end
    }

    /// The first sequence from `from` on at which the store may have a message.
    fn first_possible(&self, mut from: u64) -> u64 {
        loop {
            from = self
                .backlog
                .first_pending(from)
                .unwrap_or(self.next.max(from));
            match self.holes.0.iter().find(|it| it.contains(&from)) {
                Some(hole) => from = hole.end,
                None => return from,
            }
        }
    }
}
