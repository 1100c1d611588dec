//! The connected sessions that are receiving retained messages.
//!
//! Retained messages enter a session's queue a page at a time, so live messages enter it between them. The dispatcher
//! holds the live ones back until it has handed out the last page. Publishers never wait for that, and a failover
//! loses only the order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use super::{Member, Session, Subscription};
use crate::state::entry::Entry;
use crate::state::queue::feed::Feed;
use crate::util::sequences::SequenceSet;
use crate::util::slab::Key;

/// The memory for held messages, in one session and in all. Beyond it, live messages overtake retained ones.
const HELD_BYTES_MAX: usize = 8 << 20;
const ALL_HELD_BYTES_MAX: usize = 32 << 20;

/// Live messages also overtake once the search has found nothing for this long while the client was ready.
const SEARCH_MS_MAX: u64 = 5_000;

/// The removed subscriptions of one session that still get their retained messages.
const ENDED_MAX: usize = 100;

/// The work of all pages between two ticks, and of one page, in the units of [`Page::work`](super::retained::Page).
const TICK_WORK: usize = 40_000;
const PAGE_WORK_MAX: usize = 10_000;

/// A page may always do this much, so that a large search does not delay a device that asks for a few topics.
const PAGE_WORK_MIN: usize = 160;

#[derive(Debug, Default)]
pub(crate) struct Replays {
    by_session: BTreeMap<Key<Session>, Replay>,
    held_bytes: usize,
    /// The work since the last tick.
    work: usize,
    /// The sessions that a tick last gave a page, and last checked.
    last_paged: Option<Key<Session>>,
    last_checked: Option<Key<Session>>,
}

#[derive(Debug, Default)]
struct Replay {
    /// The subscriptions that have a `replay_from`, by number.
    pending: BTreeSet<u32>,
    /// Those of them that the client has removed.
    ended: BTreeMap<u32, Box<Subscription>>,
    hold: Option<Hold>,
}

/// Keeps the live messages of a session behind its retained ones.
#[derive(Debug, Default)]
struct Hold {
    /// Messages below this sequence preceded the SUBSCRIBE.
    from: u64,
    /// The sequences of the retained messages, and the one that follows the last.
    retained: SequenceSet,
    retained_end: u64,
    /// The topics that pages skip, by subscription, because their message at the time of the SUBSCRIBE is queued.
    queued_early: BTreeMap<u32, BTreeSet<Box<str>>>,
    entries: Vec<Entry>,
    /// The size of `entries`.
    entry_bytes: usize,
    /// The same, plus the size of `queued_early` and its messages.
    bytes: usize,
    /// When the search last found a message or waited for the client.
    progress_ms: u64,
}

impl Replays {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_session.is_empty()
    }

    pub(crate) fn contains(&self, session: Key<Session>) -> bool {
        self.by_session.contains_key(&session)
    }

    /// Starts or restarts the replay of a subscription. `next` is the next sequence of the session's queue.
    pub(crate) fn begin(&mut self, (session, number): Member, next: u64, now_ms: u64) {
        let replay = self.by_session.entry(session).or_default();
        replay.pending.insert(number);
        let hold = replay.hold.get_or_insert_with(|| Hold {
            from: next,
            progress_ms: now_ms,
            ..Hold::default()
        });
        hold.queued_early.remove(&number);
    }

    /// The subscription has had its last page.
    pub(crate) fn finish(&mut self, (session, number): Member) {
        if let Some(replay) = self.by_session.get_mut(&session) {
            replay.pending.remove(&number);
            replay.ended.remove(&number);
        }
    }

    /// Takes over a subscription that was removed, if it has yet to get retained messages.
    pub(crate) fn unsubscribed(&mut self, member: Member, subscription: Box<Subscription>) {
        match self.by_session.get_mut(&member.0) {
            Some(replay)
                if replay.pending.contains(&member.1) && replay.ended.len() < ENDED_MAX =>
            {
                replay.ended.insert(member.1, subscription);
            }
            Some(_) | None => self.finish(member),
        }
    }

    pub(crate) fn ended(&self, (session, number): Member) -> Option<&Subscription> {
        Some(self.by_session.get(&session)?.ended.get(&number)?)
    }

    pub(crate) fn ended_mut(&mut self, (session, number): Member) -> Option<&mut Subscription> {
        Some(self.by_session.get_mut(&session)?.ended.get_mut(&number)?)
    }

    /// The subscription that gets a session's next page.
    pub(crate) fn next_of(&self, session: Key<Session>) -> Option<Member> {
        Some((session, *self.by_session.get(&session)?.pending.first()?))
    }

    /// The work that the next page may do.
    pub(crate) fn page_work(&self) -> usize {
        (TICK_WORK.saturating_sub(self.work)).clamp(PAGE_WORK_MIN, PAGE_WORK_MAX)
    }

    pub(crate) fn spend(&mut self, work: usize) {
        self.work += work;
    }

    /// Renews the budget at a tick.
    pub(crate) fn renew(&mut self) {
        self.work = 0;
    }

    /// The next session in turn for a page. A tick leaves half of the budget to the clients' commands.
    pub(crate) fn next_to_page(&mut self) -> Option<Key<Session>> {
        (self.work < TICK_WORK / 2).then(|| rotate(&self.by_session, &mut self.last_paged))?
    }

    pub(crate) fn next_to_check(&mut self) -> Option<Key<Session>> {
        rotate(&self.by_session, &mut self.last_checked)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_session.len()
    }

    fn hold(&self, session: Key<Session>) -> Option<&Hold> {
        self.by_session.get(&session)?.hold.as_ref()
    }

    fn hold_mut(&mut self, session: Key<Session>) -> Option<&mut Hold> {
        self.by_session.get_mut(&session)?.hold.as_mut()
    }

    /// The size of the messages that are held for a session.
    pub(crate) fn held_bytes(&self, session: Key<Session>) -> usize {
        self.hold(session).map_or(0, |hold| hold.entry_bytes)
    }

    pub(crate) fn note_progress(&mut self, session: Key<Session>, now_ms: u64) {
        if let Some(hold) = self.hold_mut(session) {
            hold.progress_ms = now_ms;
        }
    }

    /// A retained message enters the session's queue.
    pub(crate) fn note_queued(&mut self, session: Key<Session>, sequence: u64) {
        if let Some(hold) = self.hold_mut(session) {
            hold.retained.insert(sequence);
            hold.retained_end = sequence + 1;
        }
    }

    /// Makes the pages of a subscription skip a topic. Returns false if they already do, or if no order is kept.
    pub(crate) fn queue_early(&mut self, member: Member, topic: &str, bytes: usize) -> bool {
        let Some(hold) = self.hold_mut(member.0) else {
            return false;
        };
        let topics = hold.queued_early.entry(member.1).or_default();
        if !topics.insert(topic.into()) {
            return false;
        }
        hold.bytes += bytes;
        self.held_bytes += bytes;
        true
    }

    pub(crate) fn is_queued_early(&self, (session, number): Member, topic: &str) -> bool {
        let topics = self
            .hold(session)
            .and_then(|it| it.queued_early.get(&number));
        topics.is_some_and(|topics| topics.contains(topic))
    }

    /// Whether the message that the dispatcher is about to hand out has to be held instead.
    pub(crate) fn must_hold(&self, session: Key<Session>, sequence: u64) -> bool {
        self.hold(session)
            .is_some_and(|hold| sequence >= hold.from && !hold.retained.contains(sequence))
    }

    pub(crate) fn keep(&mut self, session: Key<Session>, entry: Entry) {
        self.held_bytes += entry.bytes;
        let hold = self.hold_mut(session).expect("`must_hold` found it");
        hold.bytes += entry.bytes;
        hold.entry_bytes += entry.bytes;
        hold.entries.push(entry);
    }

    /// Returns the held messages once they need not or cannot wait any longer. `queue` is that of the session.
    pub(crate) fn release(
        &mut self,
        session: Key<Session>,
        queue: &Feed,
        now_ms: u64,
    ) -> Vec<Entry> {
        let Some(replay) = self.by_session.get_mut(&session) else {
            return Vec::new();
        };
        let is_queued = replay.pending.is_empty();
        let released = replay.hold.take_if(|hold| {
            let is_over = if is_queued {
                queue.backlog.lowest_waiting(queue.next) >= hold.retained_end
            } else {
                now_ms.abs_diff(hold.progress_ms) >= SEARCH_MS_MAX
            };
            is_over
                || hold.bytes > HELD_BYTES_MAX
                || hold.bytes > 0 && self.held_bytes > ALL_HELD_BYTES_MAX
        });
        if is_queued && replay.hold.is_none() {
            self.by_session.remove(&session);
        }
        self.dissolve(released)
    }

    /// The session's connection has ended. Returns the held messages.
    pub(crate) fn remove(&mut self, session: Key<Session>) -> Vec<Entry> {
        let hold = self.by_session.remove(&session).and_then(|it| it.hold);
        self.dissolve(hold)
    }

    fn dissolve(&mut self, hold: Option<Hold>) -> Vec<Entry> {
        let hold = hold.unwrap_or_default();
        self.held_bytes -= hold.bytes;
        hold.entries
    }
}

/// Advances `last` to the next key, or from the last key to the first.
fn rotate(
    all: &BTreeMap<Key<Session>, Replay>,
    last: &mut Option<Key<Session>>,
) -> Option<Key<Session>> {
    let later = all.range((last.map_or(Unbounded, Excluded), Unbounded));
    *last = later.chain(all).next().map(|(key, _)| *key);
    *last
}
