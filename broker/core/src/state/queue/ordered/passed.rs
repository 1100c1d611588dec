//! The messages of an ordered queue that were passed over, because an earlier one of their group is unfinished.
//!
//! They are open in the backlog, so no consumer can get them. Those near the head of their group are cached while
//! there is memory. The others are read again when their predecessor is finished, or to find the expired ones.

use std::collections::BTreeMap;

use super::Read;
use crate::limits::Limits;
use crate::state::entry::{Entry, Held, Memory, take};
use crate::state::queue::backlog::{Page, never_if_0};
use crate::state::queue::groups::Group;
use crate::util::sequences::SequenceSet;

/// The reads that one queue may have under way. The successors of different groups lie far apart.
const READS_MAX: usize = 16;

/// The sequences and bytes that one read for a successor covers. Its neighbors are probably needed soon.
const SPAN: u64 = 128;
const SPAN_BYTES: usize = 128 << 10;

/// While the cache is full, a read covers only needed messages that are at most this far apart.
const HOLE_MAX: u64 = 8;

/// The cache is busy while each such period frees this fraction of its limit.
const BUSY_PERIOD_MS: u64 = 100;
const BUSY_DIVISOR: usize = 20;

/// After a search for expired messages, the next waits a millisecond for this many messages.
const MESSAGES_PER_REST_MS: u64 = 100;

#[derive(Debug)]
pub(super) struct Passed {
    all: SequenceSet,
    /// The non-persistent ones, and a cache of the stored ones.
    kept: BTreeMap<u64, Entry>,
    cached_messages: usize,
    cached_bytes: usize,
    turnover: Turnover,
    /// Those that have to be read, because they are heads or about to be.
    needed: BTreeMap<u64, Group>,
    /// A needed message may have no read under way.
    has_unrequested: bool,
    reads: BTreeMap<u64, Read>,
    /// No message in `kept` expires before.
    kept_expiry_ms: u64,
    /// No other message expires before, except those that `sweep` has yet to see.
    stored_expiry_ms: u64,
    sweep: Option<Sweep>,
    next_sweep_ms: u64,
}

/// Counts the releases that have freed space in the cache.
#[derive(Debug, Default)]
struct Turnover {
    period: u64,
    current: usize,
    previous: usize,
}

impl Turnover {
    fn count(&mut self, now_ms: u64) {
        let period = now_ms / BUSY_PERIOD_MS;
        if period != self.period {
            self.previous = if period == self.period + 1 {
                self.current
            } else {
                0
            };
            (self.period, self.current) = (period, 0);
        }
        self.current += 1;
    }

    /// The higher count of this period and the previous one.
    fn recent(&self, now_ms: u64) -> usize {
        match (now_ms / BUSY_PERIOD_MS).checked_sub(self.period) {
            Some(0) => self.current.max(self.previous),
            Some(1) => self.current,
            Some(_) | None => 0,
        }
    }
}

/// A search for expired messages among those that are only in the store.
#[derive(Debug)]
struct Sweep {
    from: u64,
    /// Later messages are left to the next search, or a steady producer would make this one endless.
    to: u64,
    token: Option<u64>,
}

impl Default for Passed {
    fn default() -> Self {
        Self {
            all: SequenceSet::default(),
            kept: BTreeMap::new(),
            cached_messages: 0,
            cached_bytes: 0,
            turnover: Turnover::default(),
            needed: BTreeMap::new(),
            has_unrequested: false,
            reads: BTreeMap::new(),
            kept_expiry_ms: u64::MAX,
            stored_expiry_ms: u64::MAX,
            sweep: None,
            next_sweep_ms: 0,
        }
    }
}

impl Passed {
    pub(super) fn all(&self) -> &SequenceSet {
        &self.all
    }

    pub(super) fn is_idle(&self) -> bool {
        self.all.is_empty() && self.reads.is_empty()
    }

    pub(super) fn is_fetching(&self) -> bool {
        !self.needed.is_empty() && !self.reads.is_empty()
    }

    pub(super) fn is_only_stored(&self, sequence: u64) -> bool {
        self.all.contains(sequence) && !self.kept.contains_key(&sequence)
    }

    pub(super) fn reserved_bytes(&self) -> usize {
        self.reads.values().map(|read| read.bytes).sum()
    }

    /// Whether the cache is below this fraction of its limits. It leaves half of all windows to other queues.
    fn is_cache_below(&self, divisor: usize, limits: &Limits, memory: &Memory) -> bool {
        self.cached_messages < limits.window_messages_max / divisor
            && self.cached_bytes < limits.window_bytes_max / divisor
            && memory.windows < limits.windows_bytes_max / 2
    }

    /// Whether the cache is full, and consumers are emptying it quickly.
    pub(super) fn will_have_room(&self, now_ms: u64, limits: &Limits, memory: &Memory) -> bool {
        !self.is_cache_below(1, limits, memory)
            && self.turnover.recent(now_ms) > limits.window_messages_max / BUSY_DIVISOR
    }

    /// Adds a message, or takes one again that was only in the store.
    pub(super) fn insert(
        &mut self,
        entry: Entry,
        is_near_head: bool,
        limits: &Limits,
        memory: &mut Memory,
    ) {
        self.all.insert(entry.sequence);
        let expires_ms = never_if_0(entry.message.expires_ms);
        if entry.held == Held::Stored {
            let is_needed = self.needed.remove(&entry.sequence).is_some();
            if !(is_needed || is_near_head && self.is_cache_below(1, limits, memory)) {
                self.stored_expiry_ms = self.stored_expiry_ms.min(expires_ms);
                return;
            }
            self.cached_messages += 1;
            self.cached_bytes += entry.bytes;
            memory.windows += entry.bytes;
        }
        self.kept_expiry_ms = self.kept_expiry_ms.min(expires_ms);
        self.kept.insert(entry.sequence, entry);
    }

    fn take_kept(&mut self, sequence: u64, memory: &mut Memory) -> Option<Entry> {
        let entry = self.kept.remove(&sequence)?;
        self.all.remove(sequence);
        if entry.held == Held::Stored {
            self.cached_messages -= 1;
            self.cached_bytes -= entry.bytes;
            memory.windows -= entry.bytes;
        }
        Some(entry)
    }

    /// Returns whether the message was passed over.
    pub(super) fn remove(&mut self, sequence: u64, memory: &mut Memory) -> bool {
        self.needed.remove(&sequence);
        self.take_kept(sequence, memory).is_some() || self.all.remove(sequence)
    }

    /// Has a message read if it is passed over and not in memory.
    pub(super) fn fetch(&mut self, sequence: u64, group: Group) {
        if self.is_only_stored(sequence) {
            self.has_unrequested |= self.needed.insert(sequence, group).is_none();
        }
    }

    /// Takes out a message that has become a head. If only the store has it, it is read instead.
    pub(super) fn release(
        &mut self,
        (group, head): (Group, u64),
        now_ms: u64,
        limits: &Limits,
        memory: &mut Memory,
    ) -> Option<Entry> {
        let entry = self.take_kept(head, memory);
        if entry.is_none() {
            self.fetch(head, group);
        } else if self.is_cache_below(1, limits, memory) {
            self.turnover.count(now_ms);
        }
        entry
    }

    /// Begins the next read, if there is one. `fetches`: consumers could use the needed messages.
    pub(super) fn page(
        &mut self,
        (token, visible): (u64, u64),
        fetches: bool,
        limits: &Limits,
        memory: &mut Memory,
    ) -> Option<Page> {
        let is_short = memory.windows >= limits.windows_bytes_max;
        if self.reads.len() >= if is_short { 1 } else { READS_MAX } {
            return None;
        }
        let needed = (fetches && self.has_unrequested)
            .then(|| self.page_of_needed(visible, limits, memory))
            .flatten();
        let page = needed.or_else(|| self.page_of_sweep(token, limits, memory))?;
        self.reads.insert(token, Read::begin(&page, memory));
        Some(page)
    }

    fn page_of_needed(&mut self, visible: u64, limits: &Limits, memory: &Memory) -> Option<Page> {
        let Some(from) = self.first_unrequested() else {
            self.has_unrequested = false;
            return None;
        };
        let mut to = visible.min(from + SPAN);
        if !self.is_cache_below(2, limits, memory) {
            let later = self.needed.range(from..to).map(|(sequence, _)| *sequence);
            to = later.fold(
                from,
                |end, it| if it - end > HOLE_MAX { end } else { it + 1 },
            );
        }
        let mut page = Page::of_gap(from, to, limits, memory);
        page.bytes_max = page.bytes_max.min(SPAN_BYTES);
        Some(page)
    }

    fn first_unrequested(&self) -> Option<u64> {
        let mut from = 0;
        loop {
            let (&first, _) = self.needed.range(from..).next()?;
            match self.reads.values().find(|it| it.range.contains(&first)) {
                Some(read) => from = read.range.end,
                None => return Some(first),
            }
        }
    }

    fn page_of_sweep(&mut self, token: u64, limits: &Limits, memory: &Memory) -> Option<Page> {
        let sweep = self.sweep.as_mut().filter(|it| it.token.is_none())?;
        let Some(from) = self.all.first_from(sweep.from).filter(|it| *it < sweep.to) else {
            self.sweep = None;
            return None;
        };
        sweep.token = Some(token);
        Some(Page::of_gap(from, sweep.to, limits, memory))
    }

    /// Ends a read whose messages have been inserted or removed. Takes out the needed ones that the store lacks.
    pub(super) fn read_ends(
        &mut self,
        token: u64,
        more_from: Option<u64>,
        memory: &mut Memory,
    ) -> Vec<(u64, Group)> {
        let read = self.reads.remove(&token).expect("an answer follows a read");
        let range = read.end(more_from, memory);
        if let Some(sweep) = self.sweep.as_mut().filter(|it| it.token == Some(token)) {
            (sweep.from, sweep.token) = (range.end, None);
        }
        let missing: Vec<_> = self.needed.extract_if(range, |_, _| true).collect();
        for (sequence, _) in &missing {
            self.all.remove(*sequence);
        }
        self.has_unrequested = !self.needed.is_empty();
        missing
    }

    pub(super) fn may_expire(&self, now_ms: u64) -> bool {
        self.kept_expiry_ms <= now_ms || self.is_sweep_due(now_ms)
    }

    fn is_sweep_due(&self, now_ms: u64) -> bool {
        self.sweep.is_none() && self.stored_expiry_ms.max(self.next_sweep_ms) <= now_ms
    }

    /// Takes out about `room` bytes of expired messages that are in memory, and begins a search for the others.
    pub(super) fn expire(
        &mut self,
        now_ms: u64,
        room: &mut usize,
        memory: &mut Memory,
    ) -> Vec<Entry> {
        if self.is_sweep_due(now_ms) {
            self.stored_expiry_ms = u64::MAX;
            self.next_sweep_ms = now_ms + self.all.len() as u64 / MESSAGES_PER_REST_MS;
            self.sweep = self.all.last_below(u64::MAX).map(|last| Sweep {
                from: 0,
                to: last + 1,
                token: None,
            });
        }
        if self.kept_expiry_ms > now_ms {
            return Vec::new();
        }
        self.kept_expiry_ms = u64::MAX;
        let mut expired = Vec::new();
        for entry in self.kept.values() {
            if entry.is_expired(now_ms) && take(room, entry) {
                expired.push(entry.sequence);
            } else {
                self.kept_expiry_ms = self
                    .kept_expiry_ms
                    .min(never_if_0(entry.message.expires_ms));
            }
        }
        let expired = expired.into_iter();
        expired
            .filter_map(|it| self.take_kept(it, memory))
            .collect()
    }

    /// Leaves all stored messages to the store.
    pub(super) fn drop_cache(&mut self, memory: &mut Memory) {
        if self.cached_messages > 0 {
            self.kept.retain(|_, entry| entry.held != Held::Stored);
            self.stored_expiry_ms = self.stored_expiry_ms.min(self.kept_expiry_ms);
            memory.windows -= self.cached_bytes;
            (self.cached_messages, self.cached_bytes) = (0, 0);
        }
    }

    /// Takes out all messages. Returns the sequences of the stored ones, and the others themselves.
    pub(super) fn take_all(&mut self, memory: &mut Memory) -> (SequenceSet, Vec<Entry>) {
        self.drop_cache(memory);
        self.needed.clear();
        let volatile: Vec<Entry> = std::mem::take(&mut self.kept).into_values().collect();
        for entry in &volatile {
            self.all.remove(entry.sequence);
        }
        (std::mem::take(&mut self.all), volatile)
    }
}
