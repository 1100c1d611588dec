//! The positions of an ordered queue's unfinished messages, by group.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Range, RangeInclusive};

use crate::limits::Limits;
use crate::state::entry::Memory;
use crate::state::queue::backlog::Loaded;
use crate::state::queue::groups::{Group, group};

/// The positions that a queue may have although all queues together have reached their limit.
const OWN_MESSAGES_MIN: usize = 1_000;

/// A message with fewer predecessors than this is worth keeping in memory.
const NEAR_HEAD: usize = 32;

/// A group with messages behind its head.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WaitingGroup {
    /// The sequence of its first unfinished message.
    pub(crate) head: u64,
    /// The known messages behind that one.
    pub(crate) messages: u64,
    /// Since when they have waited for this head.
    pub(crate) since_ms: u64,
}

/// Invariant: it has every unfinished message with a group, except stored ones within `unread`.
#[derive(Debug)]
pub(super) struct Index {
    messages: BTreeSet<(Group, u64)>,
    waiting: BTreeMap<Group, WaitingGroup>,
    by_age: BTreeSet<(u64, Group)>,
    waiting_messages: u64,
    unread: Range<u64>,
    /// Its messages at or beyond the start of `unread`. They cannot be delivered yet, so they must not keep the
    /// cursor from advancing.
    ahead: BTreeSet<u64>,
    /// It is unusable until this batch is committed, because that deletes messages which it never had; 0: none.
    awaited: u64,
    /// The messages that are finished once a batch is committed, in the order of their batches.
    finished: VecDeque<(u64, Group, u64)>,
}

fn whole(group: Group) -> RangeInclusive<(Group, u64)> {
    (group, 0)..=(group, u64::MAX)
}

impl Index {
    pub(super) fn new(unread: Range<u64>, awaited: u64) -> Self {
        Self {
            messages: BTreeSet::new(),
            waiting: BTreeMap::new(),
            by_age: BTreeSet::new(),
            waiting_messages: 0,
            unread,
            ahead: BTreeSet::new(),
            awaited,
            finished: VecDeque::new(),
        }
    }

    /// All predecessors of the messages below this sequence are known.
    pub(super) fn cursor(&self) -> u64 {
        match (self.is_suspended(), self.is_behind()) {
            (true, _) => 0,
            (false, true) => self.unread.start,
            (false, false) => u64::MAX,
        }
    }

    pub(super) fn is_behind(&self) -> bool {
        !self.unread.is_empty()
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.awaited > 0
    }

    /// Returns whether this commit has ended the suspension.
    pub(super) fn resume(&mut self, committed: u64) -> bool {
        let resumes = (1..=committed).contains(&self.awaited);
        if resumes {
            self.awaited = 0;
        }
        resumes
    }

    /// The range that it can read now.
    pub(super) fn unread(&self, visible: u64) -> Option<Range<u64>> {
        let range = self.unread.start..self.unread.end.min(visible);
        (!range.is_empty() && !self.is_suspended()).then_some(range)
    }

    pub(super) fn has_room(&self, limits: &Limits, memory: &Memory) -> bool {
        let limit = limits.ordered_messages_max;
        memory.ordered < limit
            || self.messages.len() < OWN_MESSAGES_MIN.min(limit) + self.ahead.len()
    }

    /// Whether a new stored message may be inserted. Without that, the cursor would never catch up with a producer.
    pub(super) fn takes_new(&self, limits: &Limits, memory: &Memory) -> bool {
        self.has_room(limits, memory) && self.ahead.len() < limits.window_messages_max
    }

    /// Leaves a new stored message to be read later.
    pub(super) fn skip(&mut self, sequence: u64) {
        if !self.is_behind() {
            self.unread.start = sequence;
        }
        self.unread.end = sequence + 1;
    }

    /// Adds a message, unless it is known. If it makes its group wait, that began at `since_ms`.
    pub(super) fn insert(
        &mut self,
        group: Group,
        sequence: u64,
        since_ms: u64,
        memory: &mut Memory,
    ) {
        if !self.messages.insert((group, sequence)) {
            return;
        }
        memory.ordered += 1;
        if self.is_behind() && sequence >= self.unread.start {
            self.ahead.insert(sequence);
        }
        if let Some(waiting) = self.waiting.get_mut(&group) {
            waiting.head = waiting.head.min(sequence);
            waiting.messages += 1;
        } else {
            let mut all = self.messages.range(whole(group));
            let (Some(&(_, head)), Some(_)) = (all.next(), all.next()) else {
                return;
            };
            let waiting = WaitingGroup {
                head,
                messages: 1,
                since_ms,
            };
            self.waiting.insert(group, waiting);
            self.by_age.insert((since_ms, group));
        }
        self.waiting_messages += 1;
    }

    /// Takes all stored messages of a range. Returns whether the cursor has advanced.
    pub(super) fn read(
        &mut self,
        range: Range<u64>,
        loaded: &[Loaded],
        limits: &Limits,
        memory: &mut Memory,
    ) -> bool {
        let unread = self.unread(range.end).filter(|it| range.start <= it.start);
        let Some(unread) = unread.filter(|_| self.has_room(limits, memory)) else {
            return false;
        };
        self.unread.start = unread.end;
        if self.is_behind() {
            self.ahead = self.ahead.split_off(&unread.end);
        } else {
            self.ahead.clear();
        }
        for (sequence, _, message) in loaded {
            if let Some(group) = group(message).filter(|_| unread.contains(sequence)) {
                self.insert(group, *sequence, message.broker_in_ms, memory);
            }
        }
        true
    }

    /// Whether a message below the cursor is the first unfinished one of its group.
    pub(super) fn is_head(&self, group: Group, sequence: u64) -> bool {
        self.waiting
            .get(&group)
            .is_none_or(|it| it.head == sequence)
    }

    pub(super) fn is_near_head(&self, group: Group, sequence: u64) -> bool {
        let before = || self.messages.range((group, 0)..(group, sequence));
        let is_short = |it: &WaitingGroup| it.messages <= NEAR_HEAD as u64;
        self.waiting.get(&group).is_none_or(is_short) || before().nth(NEAR_HEAD).is_none()
    }

    /// Notes that a message is finished when `batch` is committed, or at once. If it is a head, returns its successor.
    pub(super) fn finish(
        &mut self,
        group: Group,
        sequence: u64,
        batch: Option<u64>,
    ) -> Option<u64> {
        match batch {
            Some(batch) => self.finished.push_back((batch, group, sequence)),
            None => self.finished.push_front((0, group, sequence)),
        }
        self.waiting.get(&group).filter(|it| it.head == sequence)?;
        let (_, successor) = self.messages.range(whole(group)).nth(1)?;
        Some(*successor)
    }

    /// Whether a message is finished by the commit of this batch.
    pub(super) fn has_finished(&self, committed: u64) -> bool {
        self.finished.front().is_some_and(|it| it.0 <= committed)
    }

    /// Removes the message that was finished first. If its group has a new head, returns that.
    pub(super) fn remove_finished(
        &mut self,
        now_ms: u64,
        memory: &mut Memory,
    ) -> Option<(Group, u64)> {
        let (_, group, sequence) = self.finished.pop_front()?;
        if !self.messages.remove(&(group, sequence)) {
            return None;
        }
        memory.ordered -= 1;
        self.ahead.remove(&sequence);
        let waiting = self.waiting.get_mut(&group)?;
        let (was_head, since_ms) = (waiting.head == sequence, waiting.since_ms);
        waiting.messages -= 1;
        self.waiting_messages -= 1;
        if was_head {
            let first = self.messages.range(whole(group)).next();
            (waiting.head, waiting.since_ms) = (first.expect("a message waited").1, now_ms);
        }
        let waiting = *waiting;
        if waiting.messages == 0 {
            self.waiting.remove(&group);
            self.by_age.remove(&(since_ms, group));
        } else if waiting.since_ms != since_ms {
            self.by_age.remove(&(since_ms, group));
            self.by_age.insert((waiting.since_ms, group));
        }
        was_head.then_some((group, waiting.head))
    }

    pub(super) fn has_waiting(&self, group: Group) -> bool {
        self.waiting.contains_key(&group)
    }

    pub(super) fn may_have_waiting(&self) -> bool {
        self.waiting_messages > 0 || self.is_behind()
    }

    pub(super) fn waiting(&self) -> impl Iterator<Item = WaitingGroup> {
        self.by_age.iter().map(|(_, group)| self.waiting[group])
    }

    pub(super) fn waiting_groups(&self) -> u64 {
        self.waiting.len() as u64
    }

    pub(super) fn waiting_messages(&self) -> u64 {
        self.waiting_messages
    }

    pub(super) fn drop_from(&self, memory: &mut Memory) {
        memory.ordered -= self.messages.len();
    }
}
