//! How what only the store has comes into memory, a page at a time.

use std::ops::Range;
use std::sync::Arc;

use super::page::Part;
use super::{Backlog, Loaded, Loading, Page, page_max, page_room, within};
use crate::limits::Limits;
use crate::state::entry::{Entry, Held, Memory};
use crate::state::queue::redelivery::Failed;

impl Backlog {
    /// Whether this master or an earlier one may have delivered a message that is only in the store.
    pub(crate) fn may_have_delivered(&self, sequence: u64) -> bool {
        sequence < self.recovered_below || self.shadows.contains_key(&sequence)
    }

    /// The messages of a range that a view may not find in the store, in their order: those that are not stored, and
    /// those that came back.
    pub(crate) fn unread_by_views(&self, range: &Range<u64>) -> impl Iterator<Item = &Entry> {
        let mut returned = self
            .returned
            .range(range.clone())
            .map(|(_, it)| it)
            .peekable();
        let [window, behind] =
            [&self.window, &self.behind].map(|it| within(it, range.start, range.end));
        let mut volatile = window
            .chain(behind)
            .filter(|it| it.held == Held::Volatile)
            .peekable();
        std::iter::from_fn(move || {
            let before = volatile.peek().map_or(u64::MAX, |it| it.sequence);
            returned
                .next_if(|it| it.sequence < before)
                .or_else(|| volatile.next())
        })
    }

    /// The read that should be made now, if any.
    pub(crate) fn page(&mut self, limits: &Limits, memory: &Memory) -> Option<Page> {
        if self.loading.is_some() {
            return None;
        }
        if let Some(page) = self.page_of_shadows(limits, memory) {
            return Some(page);
        }
        let gap = self.gap.as_mut()?;
        let (messages_max, bytes_max) = page_max(limits);
        let is_full = self.kept_messages > messages_max || self.kept_bytes > bytes_max;
        if !self.window.is_empty() && (is_full || memory.windows >= limits.windows_bytes_max) {
            return None;
        }
        let page = Page::of_gap(gap.from, gap.to.min(self.visible), limits, memory);
        gap.closing |= gap.to - gap.from <= page.messages_max as u64;
        (page.from < page.to).then_some(page)
    }

    /// Shadows are read when nothing comes before them, for they were read ahead once, or to expire.
    fn page_of_shadows(&self, limits: &Limits, memory: &Memory) -> Option<Page> {
        let (first, _) = self.shadows.first_key_value()?;
        let (last, _) = self.shadows.last_key_value()?;
        let returned = self.returned.first_key_value();
        let (messages_max, bytes_max) = page_room(limits, memory);
        let is_next = returned.is_none_or(|(sequence, _)| sequence > first);
        // The others may have to leave memory again before it had its turn.
        let expired = self.expired_shadow;
        let expired = expired.filter(|shadow| self.shadows.contains_key(shadow));
        let from = expired.or(is_next.then_some(*first))?;
        Some(Page {
            part: Part::Shadows,
            from,
            to: *last + 1,
            messages_max,
            bytes_max,
        })
    }

    /// The read is under way.
    pub(crate) fn begin_loading(&mut self, token: u64, page: &Page, memory: &mut Memory) {
        memory.windows += page.bytes_max;
        self.expired_shadow = None;
        self.loading = Some(Loading {
            token,
            part: page.part,
            from: page.from,
            to: page.to,
            bytes: page.bytes_max,
        });
    }

    /// The token of the read under way.
    pub(crate) fn loading(&self) -> Option<u64> {
        self.loading.map(|loading| loading.token)
    }

    /// The range that the read under way has covered, if it is a read of the gap.
    pub(crate) fn gap_read(&self, more_from: Option<u64>) -> Option<Range<u64>> {
        let loading = self.loading.filter(|it| it.part == Part::Gap)?;
        Some(loading.from..more_from.unwrap_or(loading.to))
    }

    /// Takes the answer to the read under way. `more_from`: where to read on,
    /// if the range was not read to its end.
    pub(crate) fn page_in(
        &mut self,
        loaded: Vec<Loaded>,
        more_from: Option<u64>,
        failed: &Failed,
        memory: &mut Memory,
    ) {
        let loading = self.loading.take().expect("an answer follows a question");
        memory.windows -= loading.bytes;
        let end = more_from.unwrap_or(loading.to);
        match loading.part {
            Part::Gap => self.fill_gap(loaded, end, failed, memory),
            Part::Shadows => self.fill_shadows(loaded, loading.from..end, memory),
        }
    }

    /// Takes what was read of the shadows.
    fn fill_shadows(&mut self, loaded: Vec<Loaded>, read: Range<u64>, memory: &mut Memory) {
        for (sequence, encoded_bytes, message) in loaded {
            let Some(shadow) = self.shadows.remove(&sequence) else {
                continue;
            };
            let mut entry = Entry::new(sequence, Arc::new(message), encoded_bytes, Held::Stored);
            entry.deliveries = shadow.deliveries;
            entry.failures = shadow.failures;
            entry.is_doubtful = shadow.is_doubtful;
            memory.windows += entry.bytes;
            self.note_expiry(&entry);
            self.returned.insert(sequence, entry);
        }
        assert!(
            self.shadows.range(read).next().is_none(),
            "what is not done with is in the store"
        );
    }

    /// Takes what was read of the gap up to `end`.
    fn fill_gap(&mut self, loaded: Vec<Loaded>, end: u64, failed: &Failed, memory: &mut Memory) {
        for (sequence, encoded_bytes, message) in loaded {
            if self.is_elsewhere(sequence) {
                continue;
            }
            self.advance_behind(sequence);
            let mut entry = Entry::new(sequence, Arc::new(message), encoded_bytes, Held::Stored);
            (entry.deliveries, entry.failures) = failed.counts(sequence);
            memory.windows += entry.bytes;
            self.kept_messages += 1;
            self.kept_bytes += entry.bytes;
            self.note_expiry(&entry);
            self.window.push_back(entry);
        }
        self.pass_gap(end);
    }

    /// Nothing of the gap below `end` is only in the store any more.
    pub(super) fn pass_gap(&mut self, end: u64) {
        let gap = self.gap.as_mut().expect("a gap stays while it is read");
        gap.from = end;
        if gap.from >= gap.to {
            self.gap = None;
            for entry in std::mem::take(&mut self.behind) {
                self.push(entry);
            }
        } else {
            self.advance_behind(end);
        }
    }

    /// Moves volatile messages below `sequence` into the window: the gap passed them.
    fn advance_behind(&mut self, sequence: u64) {
        while self
            .behind
            .front()
            .is_some_and(|entry| entry.sequence < sequence)
        {
            self.window.extend(self.behind.pop_front());
        }
    }
}
