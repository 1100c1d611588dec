//! Ordered message groups: a message is delivered only after all earlier messages of its group are finished.
//!
//! The [`Index`] knows the unfinished messages of each group, and the queue delivers nothing beyond the index's
//! cursor. The first message of a group is its head. The backlog and the views treat a head like any other message,
//! so selectors and priorities choose among the heads. A message behind a head is taken out when its turn comes, and
//! is [`Passed`] until the removal of its predecessor is committed. Then it returns to its position.
//!
//! Nothing of this is stored. A new master indexes the pages that it reads for delivery.

use std::ops::Range;

use replicamq_proto::store::v1::Message;

use super::backlog::{Loaded, Page};
use super::feed::{Feed, Lane, Owner};
use super::groups::{Group, group};
use crate::limits::Limits;
use crate::policy::group_dispatch::GroupDispatch;
use crate::state::connection::Subscription;
use crate::state::entry::{Entry, Held, Memory};
use crate::state::outbox::Outbox;
use crate::util::sequences::SequenceSet;
use crate::util::slab::Key;
use crate::util::work;

mod index;
mod last_consumers;
mod passed;

use index::Index;
pub(crate) use index::WaitingGroup;
use last_consumers::LastConsumers;
use passed::Passed;

/// The work of indexing, passing over or releasing one message.
const MESSAGE_WORK: u64 = 300;

/// The state of a queue with `group_dispatch = "ordered"`.
#[derive(Debug)]
pub(crate) struct OrderedGroups {
    index: Index,
    passed: Passed,
    pub(crate) last_consumers: LastConsumers,
    /// The read that is under way for the index.
    scan: Option<(u64, Read)>,
    /// The index needs to read on, and is full.
    is_at_limit: bool,
}

/// A read under way. The memory for its answer is reserved.
#[derive(Debug)]
struct Read {
    range: Range<u64>,
    bytes: usize,
}

impl Read {
    fn begin(page: &Page, memory: &mut Memory) -> Self {
        memory.windows += page.bytes_max;
        Self {
            range: page.from..page.to,
            bytes: page.bytes_max,
        }
    }

    /// Returns the range that was read. `more_from` is where the store stopped, if it did not reach the end.
    fn end(self, more_from: Option<u64>, memory: &mut Memory) -> Range<u64> {
        memory.windows -= self.bytes;
        self.range.start..more_from.unwrap_or(self.range.end)
    }
}

/// The result of [`Feed::pass_over`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PassOver {
    /// The message is a head, or has no group.
    Unneeded,
    Done,
    /// The lane waits for space in the cache, which busy consumers are about to free. Going on would read every
    /// message of a backlog twice.
    Later,
}

/// The passed-over messages that a read has found to be no longer waiting. They are still open in the backlog.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(crate) heads: Vec<Entry>,
    pub(crate) expired: Vec<Entry>,
}

impl OrderedGroups {
    /// The groups that have messages behind their head, the longest wait first.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = WaitingGroup> {
        self.index.waiting()
    }

    pub(crate) fn waiting_groups(&self) -> u64 {
        self.index.waiting_groups()
    }

    /// The known messages that wait behind an earlier one of their group.
    pub(crate) fn waiting_messages(&self) -> u64 {
        self.index.waiting_messages()
    }

    /// Whether the commit of `batch` may release a message.
    pub(crate) fn releases_by(&self, batch: u64) -> bool {
        self.index.has_finished(batch) && self.index.may_have_waiting()
    }

    /// Whether something that is under way may release a message.
    pub(super) fn is_reading(&self) -> bool {
        self.scan.is_some() || self.index.is_suspended() || self.passed.is_fetching()
    }

    /// Whether deletions must be remembered, because the index has yet to read part of the store.
    pub(super) fn is_behind(&self) -> bool {
        self.index.is_behind()
    }

    pub(super) fn may_expire(&self, now_ms: u64) -> bool {
        self.passed.may_expire(now_ms)
    }

    pub(super) fn expire(
        &mut self,
        now_ms: u64,
        room: &mut usize,
        memory: &mut Memory,
    ) -> Vec<Entry> {
        self.passed.expire(now_ms, room, memory)
    }

    /// Whether the answer to a read needs to decode this message.
    pub(crate) fn needs(&self, token: u64, sequence: u64) -> bool {
        self.is_scan(token) || self.passed.is_only_stored(sequence)
    }

    fn is_scan(&self, token: u64) -> bool {
        self.scan.as_ref().is_some_and(|(own, _)| *own == token)
    }

    /// Frees the memory of a queue that is deleted. Its passed-over messages have been recalled.
    pub(crate) fn drop_from(&self, memory: &mut Memory) {
        self.index.drop_from(memory);
        memory.windows -= self.scan.as_ref().map_or(0, |(_, read)| read.bytes);
        memory.windows -= self.passed.reserved_bytes();
    }

    pub(super) fn new(unread: Range<u64>) -> Self {
        Self {
            index: Index::new(unread, 0),
            passed: Passed::default(),
            last_consumers: LastConsumers::default(),
            scan: None,
            is_at_limit: false,
        }
    }
}

impl Feed {
    /// Whether its policy asks for ordered groups. After a change, the state stays until no message is passed over.
    pub(crate) fn wants_order(&self) -> bool {
        self.policy.group_dispatch == GroupDispatch::Ordered
            && matches!(self.owner, Owner::Queue(_))
    }

    /// Indexes the queue from its first message, after the commit of its last batch. No message may be passed over.
    pub(crate) fn restart_order(&mut self, now_ms: u64, memory: &mut Memory) {
        let unread = self.backlog.lowest(self.next)..self.next;
        let volatile = self.backlog.volatile_page(unread.clone(), usize::MAX);
        let ordered = (self.ordered).get_or_insert_with(|| Box::new(OrderedGroups::new(0..0)));
        ordered.index.drop_from(memory);
        ordered.index = Index::new(unread, self.last_batch);
        for entry in volatile {
            if let Some(group) = group(&entry.message) {
                ordered.index.insert(group, entry.sequence, now_ms, memory);
            }
        }
    }

    /// Frees the state if the policy does not need it and no message depends on it. Returns whether it did.
    pub(crate) fn end_order_if_unwanted(&mut self, memory: &mut Memory) -> bool {
        let is_unwanted = !self.wants_order();
        let ended = self
            .ordered
            .take_if(|it| is_unwanted && it.scan.is_none() && it.passed.is_idle());
        if let Some(ended) = &ended {
            ended.drop_from(memory);
            self.views.stir_all();
        }
        ended.is_some()
    }

    /// Messages below this sequence may be delivered: they are committed, and their groups are known.
    #[inline]
    pub(super) fn deliverable_below(&self) -> u64 {
        match &self.ordered {
            None => self.backlog.visible,
            Some(ordered) => self.backlog.visible.min(ordered.index.cursor()),
        }
    }

    /// Whether the queue waits because the positions of ordered messages have reached their limit.
    pub(crate) fn is_at_order_limit(&self) -> bool {
        self.ordered.as_ref().is_some_and(|it| it.is_at_limit)
    }

    /// The returned messages that consumers can get. Those beyond a stopped cursor must not prevent the reads of
    /// earlier messages, which have to be finished first.
    pub(crate) fn returned_count(&self) -> usize {
        if self.is_at_order_limit() {
            return self.backlog.returned_below(self.deliverable_below());
        }
        self.backlog.returned_count()
    }

    /// Whether a message waits behind an earlier one of its group, and is open for that reason.
    pub(crate) fn is_passed_over(&self, sequence: u64) -> bool {
        let ordered = self.ordered.as_ref();
        ordered.is_some_and(|it| it.passed.all().contains(sequence))
    }

    pub(crate) fn passed_over_count(&self) -> usize {
        self.ordered.as_ref().map_or(0, |it| it.passed.all().len())
    }

    /// Whether an open message is with no consumer, because it waits for a redelivery or for its group.
    pub(crate) fn is_waiting(&self, sequence: u64) -> bool {
        self.failed.is_waiting(sequence) || self.is_passed_over(sequence)
    }

    /// The consumer that has to get the next message of a group.
    pub(crate) fn owner_of(&self, group: Group) -> Option<Key<Subscription>> {
        let last = self
            .ordered
            .as_ref()
            .and_then(|it| it.last_consumers.of(group));
        last.or_else(|| self.groups.owner(group))
    }

    /// Whether another consumer than `to` may have had the previous message of an ordered group.
    #[inline]
    pub(crate) fn moves_group(&self, message: &Message, to: Key<Subscription>) -> bool {
        self.ordered.is_some() && group(message).is_some_and(|it| self.owner_of(it) != Some(to))
    }

    /// Whether a consumer is about to get the next message of the group that it acknowledged last.
    pub(crate) fn has_message_coming(&self, consumer: Key<Subscription>) -> bool {
        self.ordered.as_ref().is_some_and(|ordered| {
            let group = ordered.last_consumers.group_of(consumer);
            group.is_some_and(|group| ordered.index.has_waiting(group))
        })
    }

    /// Indexes a new message if it stays in memory. Others are indexed when they are read.
    pub(crate) fn index_new(
        &mut self,
        entry: &Entry,
        now_ms: u64,
        limits: &Limits,
        memory: &mut Memory,
    ) {
        let is_kept = !self.views.is_empty()
            || self.takes_all() && self.backlog.has_room(entry.bytes, limits, memory);
        let (Some(ordered), Some(group)) = (&mut self.ordered, group(&entry.message)) else {
            return;
        };
        if entry.held == Held::Volatile || is_kept && ordered.index.takes_new(limits, memory) {
            ordered.index.insert(group, entry.sequence, now_ms, memory);
        } else {
            ordered.index.skip(entry.sequence);
        }
    }

    /// Indexes the messages of a page, if it covers the index's cursor. They do not include deleted ones.
    pub(super) fn index_page(
        &mut self,
        (range, loaded): (Range<u64>, &[Loaded]),
        limits: &Limits,
        memory: &mut Memory,
    ) {
        if let Some(ordered) = &mut self.ordered
            && ordered.index.read(range, loaded, limits, memory)
        {
            work::charge(MESSAGE_WORK * loaded.len() as u64);
            self.stir_views();
        }
    }

    /// The cursor has advanced, which may let any view deliver.
    fn stir_views(&mut self) {
        if let Some(views) = self.views.used() {
            views.stir_all();
        }
    }

    /// Takes out the next message of a lane if an earlier one of its group is unfinished.
    pub(crate) fn pass_over(
        &mut self,
        lane: Lane,
        now_ms: u64,
        limits: &Limits,
        memory: &mut Memory,
    ) -> PassOver {
        let (Some(ordered), Some(next)) = (&self.ordered, self.ready(lane)) else {
            return PassOver::Unneeded;
        };
        let waits = |group: &Group| !ordered.index.is_head(*group, next.sequence);
        let Some(group) = group(&next.message).filter(waits) else {
            return PassOver::Unneeded;
        };
        let is_near = ordered.index.is_near_head(group, next.sequence);
        if is_near && self.views.is_empty() && ordered.passed.will_have_room(now_ms, limits, memory)
        {
            return PassOver::Later;
        }
        work::charge(MESSAGE_WORK);
        let entry = self.take(lane, memory).expect("it was ready");
        let ordered = self.ordered.as_mut().expect("it was just seen");
        ordered.passed.insert(entry, is_near, limits, memory);
        PassOver::Done
    }

    /// A message has left the queue. Its successor is released when that is committed.
    pub(crate) fn finish_in_order(
        &mut self,
        (sequence, message, held): (u64, &Message, Held),
        outbox: &mut Outbox,
        memory: &mut Memory,
    ) {
        let (Some(ordered), Some(group)) = (&mut self.ordered, group(message)) else {
            return;
        };
        if sequence >= ordered.index.cursor() {
            // No read will show it, but its successors have to wait for the commit.
            (ordered.index).insert(group, sequence, message.broker_in_ms, memory);
        }
        let batch = (held == Held::Stored).then(|| outbox.number());
        let successor = ordered.index.finish(group, sequence, batch);
        if let Some(successor) = successor {
            // The read overlaps the commit.
            ordered.passed.fetch(successor, group);
        }
        if batch.is_some() && (successor.is_some() || ordered.index.is_behind()) {
            outbox.urge();
        }
    }

    /// Applies the committed removals until the step is used up. Returns the passed-over messages that have become
    /// heads and are in memory. The others are read.
    pub(crate) fn release_heads(
        &mut self,
        committed: u64,
        now_ms: u64,
        limits: &Limits,
        memory: &mut Memory,
    ) -> Vec<Entry> {
        let mut heads = Vec::new();
        let Some(ordered) = &mut self.ordered else {
            return heads;
        };
        let resumes = ordered.index.resume(committed);
        while !work::is_step_used_up() && ordered.index.has_finished(committed) {
            work::charge(MESSAGE_WORK);
            if let Some(head) = ordered.index.remove_finished(now_ms, memory) {
                heads.extend(ordered.passed.release(head, now_ms, limits, memory));
            }
        }
        if resumes {
            self.stir_views();
        }
        heads
    }

    /// Whether [`Self::release_heads`] has something to do.
    pub(crate) fn has_heads_to_release(&self, committed: u64) -> bool {
        let ordered = self.ordered.as_ref();
        ordered.is_some_and(|it| it.index.has_finished(committed))
    }

    /// Begins the next read that the index or the passed-over messages need, if any.
    pub(crate) fn order_page(
        &mut self,
        token: u64,
        limits: &Limits,
        memory: &mut Memory,
    ) -> Option<Page> {
        let has_consumers = !self.consumers.is_empty();
        let fetches = has_consumers && !self.has_enough_returned(limits, memory);
        let (ordered, visible) = (self.ordered.as_mut()?, self.backlog.visible);
        // The pages that the backlog reads are indexed too, so it is rarely ahead.
        let is_blocked = |next: &Entry| next.sequence >= ordered.index.cursor();
        let unread = ordered.index.unread(visible).filter(|_| {
            has_consumers
                && (!self.views.is_empty() || self.backlog.ready().is_some_and(is_blocked))
        });
        ordered.is_at_limit = unread.is_some() && !ordered.index.has_room(limits, memory);
        if let Some(unread) = unread.filter(|_| ordered.scan.is_none() && !ordered.is_at_limit) {
            let page = Page::of_gap(unread.start, unread.end, limits, memory);
            ordered.scan = Some((token, Read::begin(&page, memory)));
            return Some(page);
        }
        (ordered.passed).page((token, visible), fetches, limits, memory)
    }

    /// Takes the answer to a read that [`Self::order_page`] began. No message has expired if `now_ms` is 0.
    pub(crate) fn order_loaded(
        &mut self,
        (token, now_ms): (u64, u64),
        (mut loaded, more_from): (Vec<Loaded>, Option<u64>),
        limits: &Limits,
        memory: &mut Memory,
    ) -> Found {
        let mut found = Found::default();
        let ordered = self.ordered.as_mut().expect("it stays while it reads");
        if let Some((_, scan)) = ordered.scan.take_if(|(own, _)| *own == token) {
            loaded.retain(|(sequence, ..)| !self.gone.contains(*sequence));
            self.index_page((scan.end(more_from, memory), &loaded), limits, memory);
            return found;
        }
        for (sequence, encoded_bytes, message) in loaded {
            work::charge(MESSAGE_WORK);
            let mut entry = Entry::new(sequence, message.into(), encoded_bytes, Held::Stored);
            (entry.deliveries, entry.failures) = self.failed.counts(sequence);
            let group = group(&entry.message).expect("only grouped messages are passed over");
            if entry.is_expired(now_ms) {
                ordered.passed.remove(sequence, memory);
                found.expired.push(entry);
            } else if ordered.index.is_head(group, sequence) {
                ordered.passed.remove(sequence, memory);
                found.heads.push(entry);
            } else {
                let is_near = ordered.index.is_near_head(group, sequence);
                ordered.passed.insert(entry, is_near, limits, memory);
            }
        }
        for (sequence, group) in ordered.passed.read_ends(token, more_from, memory) {
            // A salvage has removed it from the store, and its group must not wait for ever.
            self.backlog.settle(sequence);
            ordered.index.finish(group, sequence, None);
        }
        found
    }

    /// Ends the wait of a passed-over message, which stays open. Returns false for any other message.
    pub(crate) fn take_passed_over(&mut self, sequence: u64, memory: &mut Memory) -> bool {
        let ordered = self.ordered.as_mut();
        ordered.is_some_and(|it| it.passed.remove(sequence, memory))
    }

    /// Before all messages are deleted, ends the wait of all passed-over ones. Returns the stored ones, which stay open.
    pub(crate) fn recall_passed_over(&mut self, memory: &mut Memory) -> SequenceSet {
        let all = self.ordered.as_mut().map(|it| it.passed.take_all(memory));
        let (stored, volatile) = all.unwrap_or_default();
        for entry in volatile {
            self.give_back(entry, memory);
        }
        stored
    }

    /// Frees the groups of a consumer that has left.
    pub(crate) fn leave_order(&mut self, consumer: Key<Subscription>, memory: &mut Memory) {
        let Some(ordered) = &mut self.ordered else {
            return;
        };
        ordered.last_consumers.forget(consumer);
        match self.consumers.len() {
            0 => ordered.passed.drop_cache(memory),
            // No other consumer could take over a group of the last one.
            1 => self.recall_held(memory),
            _ => {}
        }
    }
}
