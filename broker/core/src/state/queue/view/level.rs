//! The messages of one priority that a view selects, in their order. In a queue without priorities: all of them.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::limits::Limits;
use crate::state::entry::{Entry, Held, Memory};
use crate::state::queue::backlog::{Page, page_max};

/// See the head of this file.
#[derive(Debug)]
pub(super) struct Level {
    /// Selected, and with nobody.
    pub(super) ready: BTreeMap<u64, Entry>,
    /// Stored ones among them.
    kept_messages: usize,
    pub(super) kept_bytes: usize,
    gap: Option<Gap>,
}

/// Messages from `from` to below `to` were not looked at: they are only in the store.
#[derive(Debug)]
struct Gap {
    from: u64,
    to: u64,
    /// Small enough to be read at once: what is new is kept behind it.
    closing: bool,
}

impl Level {
    pub(super) fn new(stored: Range<u64>) -> Self {
        Self {
            ready: BTreeMap::new(),
            kept_messages: 0,
            kept_bytes: 0,
            gap: (!stored.is_empty()).then_some(Gap {
                from: stored.start,
                to: stored.end,
                closing: false,
            }),
        }
    }

    /// Whether a new stored message may be kept in memory.
    pub(super) fn has_room(&self, bytes: usize, limits: &Limits, memory: &Memory) -> bool {
        self.gap.as_ref().is_none_or(|gap| gap.closing)
            && self.kept_messages < limits.window_messages_max
            && self.kept_bytes + bytes <= limits.window_bytes_max
            && memory.windows + bytes <= limits.windows_bytes_max
    }

    /// Leaves a new message in the store alone.
    pub(super) fn skip(&mut self, sequence: u64) {
        let to = sequence + 1;
        let gap = self.gap.get_or_insert(Gap {
            from: sequence,
            to,
            closing: false,
        });
        gap.to = to;
        gap.closing = false;
    }

    pub(super) fn keep(&mut self, entry: Entry) {
        if entry.held == Held::Stored {
            self.kept_messages += 1;
            self.kept_bytes += entry.bytes;
        }
        let before = self.ready.insert(entry.sequence, entry);
        assert!(before.is_none(), "a message is in a view once");
    }

    pub(super) fn remove(&mut self, sequence: u64) -> Option<Entry> {
        let entry = self.ready.remove(&sequence)?;
        if entry.held == Held::Stored {
            self.kept_messages -= 1;
            self.kept_bytes -= entry.bytes;
        }
        Some(entry)
    }

    pub(super) fn purge(&mut self) {
        self.ready.clear();
        (self.kept_messages, self.kept_bytes) = (0, 0);
    }

    /// Whether it will yet read what is stored there.
    pub(super) fn will_read(&self, sequence: u64) -> bool {
        let gap = self.gap.as_ref();
        gap.is_some_and(|gap| (gap.from..gap.to).contains(&sequence))
    }

    /// Where it reads on, if it has to.
    pub(super) fn unread(&self) -> Option<u64> {
        self.gap.as_ref().map(|gap| gap.from)
    }

    /// Everything before is with consumers, or gone.
    pub(super) fn lowest(&self) -> u64 {
        let ready = self.ready.keys().next().copied();
        let first = ready.unwrap_or(u64::MAX);
        self.unread().map_or(first, |unread| unread.min(first))
    }

    /// The next message to deliver, if it is in memory and below `visible`: committed.
    pub(super) fn next(&self, visible: u64) -> Option<&Entry> {
        let end = self.unread().map_or(visible, |unread| unread.min(visible));
        let (_, entry) = self.ready.first_key_value()?;
        (entry.sequence < end).then_some(entry)
    }

    /// Whether it has enough for a while.
    pub(super) fn is_full(&self, limits: &Limits) -> bool {
        let (messages_max, bytes_max) = page_max(limits);
        self.kept_messages > messages_max || self.kept_bytes > bytes_max
    }

    /// The read with which it goes on.
    pub(super) fn page(&mut self, visible: u64, limits: &Limits, memory: &Memory) -> Option<Page> {
        let gap = self.gap.as_mut()?;
        let page = Page::of_gap(gap.from, gap.to.min(visible), limits, memory);
        gap.closing |= gap.to - gap.from <= page.messages_max as u64;
        (page.from < page.to).then_some(page)
    }

    /// Nothing that it has not looked at is below `end`.
    pub(super) fn pass(&mut self, end: u64) {
        self.gap = self.gap.take().filter(|gap| end < gap.to);
        if let Some(gap) = &mut self.gap {
            gap.from = end;
        }
    }
}
