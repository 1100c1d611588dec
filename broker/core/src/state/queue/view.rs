//! What consumers with a selector see of a queue.
//!
//! A view reads the queue's messages for itself, from the first one on, and keeps those that its
//! selector takes until they are delivered, by itself or elsewhere. What it does not take stays
//! where it is, for others. All consumers with the same selector share one view; it goes with the
//! last of them.
//!
//! Like its queue's [`Backlog`](crate::state::queue::backlog::Backlog) it is in memory only as far as it is about
//! to be delivered: beyond what is ready there may be a gap, which is read page by page.
//!
//! Where a queue delivers by priority a view has a [`Level`] for each, and one level waits while
//! one above it has something that is committed, be it ready or yet to be read.

use std::ops::Range;
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::limits::Limits;
use crate::message::priority::{LEVELS, level};
use crate::selector::{Redelivery, Selector};
use crate::state::connection::Subscription;
use crate::state::entry::{Entry, Held, Memory, take};
use crate::state::queue::backlog::Page;
use crate::util::ring::Ring;

mod level;

use level::Level;

/// See the head of this file.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct View {
    pub(crate) selector: Arc<Selector>,
    pub(crate) consumers: usize,
    /// Those that may have credit, in the order of their turns.
    pub(crate) ring: Ring<Subscription>,
    /// The highest priority first; one, where priorities do not count.
    levels: Vec<Level>,
    /// The one that the last read was for.
    asked: usize,
    /// What was deleted before this view was there is deleted by this batch at the latest: until
    /// it is committed, a read might show it.
    read_after: u64,
    loading: Option<Loading>,
    /// The messages in its queue's memory that it has yet to evaluate are within this range.
    pub(crate) unscanned: Option<Range<u64>>,
    /// Nothing that is ready expires before.
    expires_first_ms: u64,
    /// How many messages its queue had handed out when one of its consumers last got one.
    pub(crate) served: u64,
    /// Its messages come as they were sent, whatever their priorities.
    pub(crate) is_in_order: bool,
    /// Something may be new to its consumers.
    pub(crate) is_stirred: bool,
    /// They wait for a commit.
    pub(crate) is_waiting: bool,
    /// It waits for its turn to read.
    pub(crate) is_queued: bool,
}

/// For each level of a view, the first sequence that it takes of a page.
pub(crate) type Begins = [Option<u64>; LEVELS];

/// What a queue has in the store when a view of it begins.
#[derive(Debug, Clone)]
pub(crate) struct Stored {
    /// Where the messages of each level are.
    pub(crate) levels: Vec<Range<u64>>,
    /// The last batch that changes it.
    pub(crate) changed: u64,
}

/// A read under way. The memory for its answer is reserved.
#[derive(Debug)]
struct Loading {
    token: u64,
    to: u64,
    bytes: usize,
}

impl View {
    pub(crate) fn new(selector: Arc<Selector>, stored: Stored) -> Self {
        Self {
            selector,
            consumers: 0,
            ring: Ring::new(),
            levels: stored.levels.into_iter().map(Level::new).collect(),
            asked: 0,
            read_after: stored.changed,
            loading: None,
            unscanned: None,
            expires_first_ms: u64::MAX,
            served: 0,
            is_in_order: false,
            is_stirred: false,
            is_waiting: false,
            is_queued: false,
        }
    }

    fn place(&self, message: &Message) -> usize {
        match self.levels.len() {
            1 => 0,
            _ => level(message),
        }
    }

    pub(crate) fn selects(&self, entry: &Entry) -> bool {
        let redelivery = Redelivery {
            redelivered: entry.deliveries > 0,
            redeliveries: entry.deliveries,
        };
        self.selector.matches_message(&entry.message, redelivery)
    }

    /// A new stored message that it selects.
    pub(crate) fn offer(&mut self, entry: Entry, limits: &Limits, memory: &mut Memory) {
        let place = self.place(&entry.message);
        if self.levels[place].has_room(entry.bytes, limits, memory) {
            self.keep(entry, memory);
        } else {
            self.levels[place].skip(entry.sequence);
        }
    }

    /// Leaves a new stored message to be read later, whether it selects it or not.
    pub(crate) fn skip(&mut self, entry: &Entry) {
        let place = self.place(&entry.message);
        self.levels[place].skip(entry.sequence);
    }

    /// A message that is not in the store, or comes back to where this view has read already.
    pub(crate) fn keep(&mut self, entry: Entry, memory: &mut Memory) {
        if entry.held == Held::Stored {
            memory.windows += entry.bytes;
        }
        if entry.message.expires_ms != 0 {
            self.expires_first_ms = self.expires_first_ms.min(entry.message.expires_ms);
        }
        let place = self.place(&entry.message);
        self.levels[place].keep(entry);
    }

    /// Keeps a message that is in its queue's memory if it selects it, unless it has it or will read it.
    pub(crate) fn put(&mut self, entry: &Entry, memory: &mut Memory) -> bool {
        let level = &self.levels[self.place(&entry.message)];
        let is_known = entry.held == Held::Stored && level.will_read(entry.sequence)
            || self.unscanned.is_some() && level.ready.contains_key(&entry.sequence);
        let is_kept = !is_known && self.selects(entry);
        if is_kept {
            self.keep(entry.clone(), memory);
        }
        is_kept
    }

    /// Takes a message out: it is delivered, here or elsewhere.
    pub(crate) fn remove(&mut self, sequence: u64, message: &Message, memory: &mut Memory) {
        let place = self.place(message);
        let entry = self.levels[place].remove(sequence);
        if let Some(entry) = entry.filter(|entry| entry.held == Held::Stored) {
            memory.windows -= entry.bytes;
        }
    }

    /// Whether a next message is in memory, committed or not.
    pub(crate) fn has_next(&self) -> bool {
        let mut levels = self.levels.iter();
        levels.any(|level| level.next(u64::MAX).is_some())
    }

    /// The next message to deliver, if it is in memory and below `visible`: committed.
    pub(crate) fn next(&self, mut visible: u64) -> Option<&Entry> {
        if let Some(unscanned) = &self.unscanned {
            if self.levels.len() > 1 {
                // Any of those may have a higher priority.
                return None;
            }
            visible = visible.min(unscanned.start);
        }
        if self.is_in_order {
            let unread = self
                .first_unread()
                .map_or(visible, |(unread, _)| unread.min(visible));
            let ready = self.levels.iter().filter_map(|level| level.next(unread));
            return ready.min_by_key(|entry| entry.sequence);
        }
        for level in &self.levels {
            let next = level.next(visible);
            if next.is_some() || level.unread().is_some_and(|unread| unread < visible) {
                return next;
            }
        }
        None
    }

    /// Where it has yet to read, and of which level.
    fn first_unread(&self) -> Option<(u64, usize)> {
        let levels = self.levels.iter().enumerate();
        let unread = levels.filter_map(|(place, level)| Some((level.unread()?, place)));
        unread.min()
    }

    /// Whether there is something to read that it may not read before a commit.
    pub(crate) fn waits(&self, committed: u64, visible: u64) -> bool {
        let mut unread = self.levels.iter().filter_map(Level::unread);
        unread.any(|unread| self.read_after > committed || unread >= visible)
    }

    /// Whether it has yet to look at something below `visible`.
    pub(crate) fn is_behind(&self, visible: u64) -> bool {
        let mut unread = self.levels.iter().filter_map(Level::unread);
        self.unscanned.is_some() || unread.any(|unread| unread < visible)
    }

    /// Everything that it selects before is with consumers, or gone.
    pub(crate) fn lowest(&self) -> u64 {
        let lowest = self.levels.iter().map(Level::lowest);
        lowest.fold(self.first_unscanned(), u64::min)
    }

    fn first_unscanned(&self) -> u64 {
        self.unscanned.as_ref().map_or(u64::MAX, |it| it.start)
    }

    /// Whether all that it selects before this message, of the same priority, is with consumers, or gone.
    pub(crate) fn has_passed(&self, entry: &Entry) -> bool {
        let level = &self.levels[self.place(&entry.message)];
        level.lowest().min(self.first_unscanned()) >= entry.sequence
    }

    /// What the read under way began and will end with.
    pub(crate) fn reading(&self) -> Option<(u64, u64)> {
        let from = self.levels[self.asked].unread()?;
        self.loading.as_ref().map(|loading| (from, loading.to))
    }

    /// The read that should be made now, if any: for the first level that needs one.
    pub(crate) fn page(&mut self, visible: u64, limits: &Limits, memory: &Memory) -> Option<Page> {
        if self.loading.is_some() || self.unscanned.is_some() {
            return None;
        }
        let has_next = self.next(visible).is_some();
        let is_short = memory.windows >= limits.windows_bytes_max;
        let needs = |level: &Level| {
            let has_unread = level.unread().is_some_and(|unread| unread < visible);
            has_unread && !(has_next && (is_short || level.is_full(limits)))
        };
        self.asked = if self.is_in_order && !has_next {
            self.first_unread()?.1
        } else {
            self.levels.iter().position(needs)?
        };
        let mut page = self.levels[self.asked].page(visible, limits, memory)?;
        page.messages_max = Selector::page_size(Some(&self.selector), page.messages_max);
        Some(page)
    }

    pub(crate) fn begin_loading(&mut self, token: u64, page: &Page, memory: &mut Memory) {
        memory.windows += page.bytes_max;
        self.loading = Some(Loading {
            token,
            to: page.to,
            bytes: page.bytes_max,
        });
    }

    /// The token of the read under way.
    pub(crate) fn loading(&self) -> Option<u64> {
        self.loading.as_ref().map(|loading| loading.token)
    }

    /// Ends the read under way. Returns the range that was read, and the level that it was for. `more_from` is
    /// where to read on, if the store did not reach the end.
    pub(crate) fn end_loading(
        &mut self,
        more_from: Option<u64>,
        memory: &mut Memory,
    ) -> (Range<u64>, usize) {
        let (from, to) = self.reading().expect("a gap stays while it is read");
        let loading = self.loading.take().expect("an answer follows a question");
        memory.windows -= loading.bytes;
        (from..more_from.unwrap_or(to), self.asked)
    }

    /// From where on each level takes a page. Those that would have to read the same range take it, as long as they
    /// have little. `asked` takes it in any case.
    pub(crate) fn begins(
        &self,
        read: &Range<u64>,
        asked: Option<usize>,
        limits: &Limits,
    ) -> Begins {
        let mut begins = [None; LEVELS];
        for (place, level) in self.levels.iter().enumerate() {
            let takes = |begin: &u64| read.contains(begin) && !level.is_full(limits);
            begins[place] = level
                .unread()
                .filter(|it| asked == Some(place) || takes(it));
        }
        begins
    }

    /// Keeps a message of a page, if it is new to this view and selected. Returns whether it did.
    pub(crate) fn page_in(&mut self, entry: &Entry, begins: &Begins, memory: &mut Memory) -> bool {
        let place = self.place(&entry.message);
        let is_kept = begins[place].is_some_and(|begin| begin <= entry.sequence)
            && !self.levels[place].ready.contains_key(&entry.sequence)
            && self.selects(entry);
        if is_kept {
            self.keep(entry.clone(), memory);
        }
        is_kept
    }

    /// The view was offered all messages of a page before `end`.
    pub(crate) fn pass(&mut self, begins: &Begins, end: u64) {
        for (level, begin) in self.levels.iter_mut().zip(begins) {
            if begin.is_some_and(|begin| begin < end) {
                level.pass(end);
            }
        }
    }

    /// Nothing in memory expires before.
    pub(crate) fn expires_first_ms(&self) -> u64 {
        self.expires_first_ms
    }

    /// What has expired in memory, as long as there is room for its bytes.
    pub(crate) fn expired(&mut self, now_ms: u64, room: &mut usize) -> Vec<Entry> {
        if self.expires_first_ms > now_ms {
            return Vec::new();
        }
        let ready = self.levels.iter().flat_map(|level| level.ready.values());
        let mortal = ready.filter(|one| one.message.expires_ms != 0);
        let (expired, left): (Vec<&Entry>, Vec<&Entry>) =
            mortal.partition(|entry| entry.is_expired(now_ms) && take(room, entry));
        let left = left.iter().map(|entry| entry.message.expires_ms);
        self.expires_first_ms = left.min().unwrap_or(u64::MAX);
        expired.into_iter().cloned().collect()
    }

    /// Nothing that is ready is alive any more.
    pub(crate) fn purge(&mut self, memory: &mut Memory) {
        for level in &mut self.levels {
            memory.windows -= level.kept_bytes;
            level.purge();
        }
    }

    /// Gives up all memory: the view is no more.
    pub(crate) fn drop_from(&self, memory: &mut Memory) {
        memory.windows -= self.kept_bytes() + self.loading.as_ref().map_or(0, |one| one.bytes);
    }

    pub(crate) fn kept_bytes(&self) -> usize {
        self.levels.iter().map(|level| level.kept_bytes).sum()
    }
}
