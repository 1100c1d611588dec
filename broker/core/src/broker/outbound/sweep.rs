//! Expired messages that are only in the store: in queues of which nobody takes everything, or anything now, and
//! for durable subscriptions that nobody reads.
//!
//! Feeds take turns, one read at a time. A budget limits the reads between two expiry checks, except that full pages
//! with many expired messages go at the pace of commits.
//!
//! A subscription needs marks for the expired messages behind a live one. Its sweep therefore ends at
//! a live message that expires soon, or when it has too many marks.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;
use replicamq_proto::store::v1::Message;

use crate::api::effect::{Effect, LoadRequest};
use crate::broker::advisory::Fate;
use crate::broker::commit::read;
use crate::broker::outbound::dead_letter::Cause;
use crate::broker::outbound::expiry::LOOKS_MAX;
use crate::broker::subscriptions::retention::Retained;
use crate::broker::{Broker, LoadFor};
use crate::state::connection::Source;
use crate::state::entry::{Entry, Held, stored_cost};
use crate::state::queue::backlog::{Loaded, never_if_0};
use crate::state::queue::feed::{Feed, Owner};
use crate::util::slab::Key;
use crate::util::work::WorkBudget;

/// A subscription's sweep waits for a live message that expires within this time.
const SOON_MS: u64 = 60_000;

/// The budget between two expiry checks, in small messages.
const BUDGET: usize = 40_000;
const READ_COST: usize = 40;
const BYTES_PER_COST: usize = 512;

/// A new master sweeps every backlog, and its returning clients need the CPU first.
const BUSY_CONNECTIONS: u64 = 8;
const BUSY_BUDGET: usize = BUDGET / 10;

/// A feed's next sweep waits a millisecond for this much cost, up to `REST_MS_MAX`.
const COST_PER_REST_MS: usize = 2;
const REST_MS_MAX: u64 = 15_000;

/// The sweep of one feed, from its first message that is only in the store to its last.
#[derive(Debug)]
struct Sweep {
    feed: Key<Feed>,
    /// The next sequence to look at.
    cursor: u64,
    /// The feed's next sequence when the sweep began. Later messages are left to the next sweep: following a
    /// steady producer, this one would never end, and the messages that it passed would never expire.
    end: u64,
    /// Where nothing alive begins, as long as nothing alive was found.
    dead_from: Option<u64>,
    /// A subscription has no pending stored message from here to the cursor.
    finished_from: u64,
    /// When the first of those that were left expires.
    due_ms: u64,
    /// The read under way, and where it ends.
    reading: Option<(u64, u64)>,
    /// The budget that its full pages have used.
    cost: usize,
}

/// The sweeps in progress, which take turns reading the store.
#[derive(Debug, Default)]
pub(in crate::broker) struct Sweeps {
    current: Option<Sweep>,
    /// Others that were begun, and whose turn was last.
    paused: BTreeMap<Key<Feed>, Sweep>,
    last: Option<Key<Feed>>,
    /// Where the search for queues to sweep goes on.
    next_feed: usize,
    budget: usize,
    /// The connections that had been opened at the last check.
    connections: u64,
    /// The next read waits for the commit of this batch.
    awaited: u64,
}

impl Sweeps {
    fn next_turn(&mut self, committed: u64) -> Option<Sweep> {
        if self.paused.is_empty()
            || self.current.is_some()
            || self.budget == 0
            || self.awaited > committed
        {
            return None;
        }
        let next = self
            .paused
            .range((self.last.map_or(Unbounded, Excluded), Unbounded))
            .next();
        let key = *next.or_else(|| self.paused.first_key_value())?.0;
        self.last = Some(key);
        self.budget -= 1;
        self.paused.remove(&key)
    }
}

impl Broker {
    /// Renews the budget, and begins the sweeps that are due.
    pub(in crate::broker) fn check_sweeps(&mut self, effects: &mut Vec<Effect>) {
        let opened = self.traffic.connections;
        let is_busy = opened.abs_diff(std::mem::replace(&mut self.sweeps.connections, opened))
            > BUSY_CONNECTIONS;
        self.sweeps.budget = if is_busy { BUSY_BUDGET } else { BUDGET };
        for (key, end) in self.due_sweeps() {
            if let Some(sweep) = self.begin_sweep(key, end) {
                self.sweeps.paused.insert(key, sweep);
            }
        }
        self.sweep_on(effects);
    }

    /// Starts the next read, if one may start.
    pub(in crate::broker) fn sweep_on(&mut self, effects: &mut Vec<Effect>) {
        while !self.is_batch_full()
            && let Some(sweep) = self.sweeps.next_turn(self.outbox.committed())
        {
            self.continue_sweep(sweep, effects);
        }
    }

    fn continue_sweep(&mut self, mut sweep: Sweep, effects: &mut Vec<Effect>) {
        let Some(feed) = self.feeds.get_mut(sweep.feed) else {
            return;
        };
        if is_read(feed) || feed.backlog.loading().is_some() {
            // Its consumers find what is expired. What they leave is looked at again.
            feed.backlog.sweep_due_ms = 0;
            return;
        }
        let range = feed.backlog.sweep_range(sweep.cursor);
        let Some((from, to)) = range.filter(|(from, _)| *from < sweep.end) else {
            // Uncommitted messages could not be read, so their expiry times are unknown.
            let is_complete = feed.backlog.visible >= sweep.end;
            let due_ms = if is_complete { sweep.due_ms } else { 0 };
            let rest_ms = ((sweep.cost / COST_PER_REST_MS) as u64).min(REST_MS_MAX);
            feed.backlog.sweep_due_ms = feed
                .backlog
                .sweep_due_ms
                .min(due_ms)
                .max(self.now_ms + rest_ms);
            return;
        };
        if from > sweep.cursor {
            sweep.finished_from = from;
        }
        if from > sweep.cursor && sweep.dead_from.is_some() {
            // Consumers had what is before it read. They may not be done with it.
            sweep.dead_from = Some(from);
        }
        self.loads.last_token += 1;
        self.loads
            .pending
            .insert(self.loads.last_token, LoadFor::Sweep(sweep.feed));
        feed.gone
            .read_begins(self.loads.last_token, self.outbox.committed());
        effects.push(Effect::Load(LoadRequest {
            token: self.loads.last_token,
            from: feed.log.key_bytes(from),
            to: feed.log.key_bytes(to),
            pairs_max: self.limits.sweep_page_messages,
            bytes_max: self.limits.sweep_page_bytes,
        }));
        sweep.reading = Some((from, to));
        self.sweeps.current = Some(sweep);
    }

    /// The next feeds that are due, and where their sweeps end.
    fn due_sweeps(&mut self) -> Vec<(Key<Feed>, u64)> {
        let (now_ms, topics) = (self.now_ms, &self.topics);
        // Up to where the store has what a subscription took no notice of.
        let end = |key: Key<Feed>, feed: &Feed| match &feed.owner {
            Owner::Durable(durable) if !topics[durable.topic].awake.contains(key) => {
                topics[durable.topic].seen
            }
            Owner::Durable(_) | Owner::Queue(_) | Owner::Shared(_) => feed.next,
        };
        let is_due = |key: Key<Feed>, feed: &Feed| {
            let is_late = feed.backlog.sweep_due_ms <= now_ms;
            match &feed.owner {
                Owner::Queue(_) => is_late,
                Owner::Shared(_) => false,
                Owner::Durable(durable) => {
                    let has_more = end(key, feed) > feed.next && !feed.backlog.has_gap();
                    topics[durable.topic].is_mortal && (is_late || has_more)
                }
            }
        };
        let current = self.sweeps.current.as_ref().map(|sweep| sweep.feed);
        self.feeds
            .look_on(&mut self.sweeps.next_feed, LOOKS_MAX)
            .filter(|(key, feed)| !is_read(feed) && is_due(*key, feed))
            .filter(|(key, _)| Some(*key) != current && !self.sweeps.paused.contains_key(key))
            .map(|(key, feed)| (key, end(key, feed)))
            .collect()
    }

    fn begin_sweep(&mut self, key: Key<Feed>, end: u64) -> Option<Sweep> {
        let feed = &mut self.feeds[key];
        feed.catch_up(end, &mut self.memory);
        let backlog = &mut feed.backlog;
        if backlog.loading().is_some() {
            return None;
        }
        let range = backlog.sweep_range(0);
        if range.is_some() || !backlog.has_gap() {
            backlog.sweep_due_ms = u64::MAX;
        }
        let (from, _) = range?;
        Some(Sweep {
            feed: key,
            cursor: from,
            end,
            dead_from: Some(from),
            finished_from: from,
            due_ms: u64::MAX,
            reading: None,
            cost: 0,
        })
    }

    /// The answer to a sweep's read.
    pub(in crate::broker) fn sweep_loaded(
        &mut self,
        token: u64,
        key: Key<Feed>,
        (pairs, more): (Vec<(Bytes, Bytes)>, bool),
    ) {
        let (count, bytes) = (
            pairs.len(),
            pairs.iter().map(|(_, value)| value.len()).sum::<usize>(),
        );
        let expired = self.sweep_read(pairs, more);
        let mut cost = count + bytes / BYTES_PER_COST;
        if more && expired.len() > count / 2 {
            (cost, self.sweeps.awaited) = (0, self.outbox.number());
            self.outbox.urge();
        }
        self.sweeps.budget = self.sweeps.budget.saturating_sub(cost + READ_COST);
        for (sequence, message) in expired {
            let source = Source::Feed(key);
            self.tell_message(Fate::Expired, source, &message);
            let (removal, _) = self.bury(source, sequence, &message, &Cause::Expired);
            self.count_removal(removal, source, &message);
            self.clients.crashes.forget(key, sequence);
            if self.has_history(key) {
                let entry = Entry::new(sequence, message.into(), 0, Held::Stored);
                self.add_to_history(key, &entry, removal);
            }
        }
        if let Some(feed) = self.feeds.get_mut(key) {
            feed.gone.read_ends(token, self.outbox.committed());
        }
        let Some(mut sweep) = self.sweeps.current.take() else {
            return;
        };
        sweep.cost += if more { cost } else { 0 };
        self.sweeps.paused.insert(sweep.feed, sweep);
    }

    /// Gives what had expired, and is deleted now.
    fn sweep_read(&mut self, pairs: Vec<(Bytes, Bytes)>, more: bool) -> Vec<(u64, Message)> {
        let mut expired = Vec::new();
        let Some(sweep) = &mut self.sweeps.current else {
            return expired;
        };
        let (from, to) = sweep.reading.take().expect("an answer follows a question");
        let Some(feed) = self.feeds.get_mut(sweep.feed) else {
            self.sweeps.current = None;
            return expired;
        };
        if is_read(feed) || feed.backlog.loading().is_some() {
            return expired;
        }
        let range = feed.backlog.sweep_range(from);
        if range.is_none_or(|(begins, _)| begins != from) {
            // Its first messages came into memory since: it is read again from behind them.
            return expired;
        }
        let mut loaded = read(feed, pairs, &self.outbox.encoder.bodies);
        feed.suspend_sent_expiry(&mut loaded, self.limits.compatibility);
        let last = loaded.last().map(|(sequence, ..)| *sequence + 1);
        sweep.cursor = if more {
            last.expect("the store says there is more but gives nothing")
        } else {
            to
        };
        if let Owner::Durable(_) = feed.owner {
            return self.pass_expired(loaded);
        }
        for (sequence, encoded_bytes, message) in loaded {
            let is_expired = message.expires_ms != 0 && message.expires_ms <= self.now_ms;
            if !is_expired {
                if message.expires_ms != 0 {
                    sweep.due_ms = sweep.due_ms.min(message.expires_ms);
                }
                if let Some(from) = sweep.dead_from.take() {
                    feed.backlog.swept_through(from, sequence);
                }
            } else if feed.backlog.is_only_stored(sequence)
                && feed.gone.insert(sequence, self.outbox.number())
                && let Owner::Queue(queue) = &mut feed.owner
            {
                let cost = stored_cost(&message, encoded_bytes);
                let record = (sweep.feed, feed.number, &mut queue.record);
                self.flow
                    .remove_from_queue(record, sequence, &message, cost);
                self.outbox.encoder.delete(&feed.log.key(sequence));
                if feed.failed.forget(sequence) {
                    self.outbox.encoder.delete(&feed.failures().key(sequence));
                }
                feed.views.taken(sequence, &message, &mut self.memory);
                let finished = (sequence, &message, Held::Stored);
                feed.finish_in_order(finished, &mut self.outbox, &mut self.memory);
                self.outbox.touch_feed(sweep.feed, feed);
                expired.push((sequence, message));
            }
        }
        if let Some(from) = sweep.dead_from {
            feed.backlog.swept_through(from, sweep.cursor);
            sweep.dead_from = Some(sweep.cursor);
        }
        expired
    }

    /// A durable subscription finishes the expired messages of a page. Returns those it would have got.
    fn pass_expired(&mut self, loaded: Vec<Loaded>) -> Vec<(u64, Message)> {
        let mut sweep = self.sweeps.current.take().expect("it has just read");
        let (key, mut expired) = (sweep.feed, Vec::new());
        self.outbox.touch_feed(key, &mut self.feeds[key]);
        let budget = WorkBudget::default();
        for (sequence, encoded_bytes, message) in loaded {
            if budget.is_used_up() {
                sweep.cursor = sequence;
                break;
            }
            let retained = Retained {
                sequence,
                message: &message,
                bytes: stored_cost(&message, encoded_bytes) as u64,
            };
            let feed = &mut self.feeds[key];
            let is_needed = feed.needs(retained);
            let (Owner::Durable(durable), true) = (&feed.owner, is_needed) else {
                continue;
            };
            if !feed.backlog.is_only_stored(sequence) {
                sweep.finished_from = sequence + 1;
                continue;
            }
            let has_marks_left = durable.marks.len() < self.limits.durable_marks_max / 2;
            let expires_ms = never_if_0(message.expires_ms);
            if expires_ms > self.now_ms || sweep.dead_from.is_none() && !has_marks_left {
                sweep.finished_from = sequence + 1;
                sweep.due_ms = sweep.due_ms.min(expires_ms);
                let is_first = sweep.dead_from.is_some();
                if let Some(from) = sweep.dead_from.take() {
                    feed.backlog.swept_through(from, sequence);
                }
                if !has_marks_left || is_first && expires_ms - self.now_ms <= SOON_MS {
                    feed.backlog.note_sweep(sweep.due_ms);
                    return expired;
                }
                continue;
            }
            let topic = &mut self.topics[durable.topic];
            topic.settled_messages += 1;
            topic.settled_bytes += stored_cost(&message, encoded_bytes);
            if let Some(from) = &mut sweep.dead_from {
                let from = std::mem::replace(from, sequence + 1);
                feed.backlog.swept_through(from, sequence + 1);
            }
            // An earlier message can hold the cursor back. Adjacent marks merge, so this adds at most one for each.
            self.mark(key, sequence, &(sweep.finished_from..sequence + 1));
            self.release(key, retained);
            expired.push((sequence, message));
        }
        if let Some(from) = &mut sweep.dead_from {
            let from = std::mem::replace(from, sweep.cursor);
            self.feeds[key].backlog.swept_through(from, sweep.cursor);
        }
        self.sweeps.current = Some(sweep);
        expired
    }
}

/// Whether its consumers find what has expired. Those of a queue leave nothing ready, unless they take nothing now.
fn is_read(feed: &Feed) -> bool {
    match feed.owner {
        Owner::Queue(_) => feed.takes_all() && feed.backlog.ready().is_none(),
        Owner::Durable(_) | Owner::Shared(_) => !feed.consumers.is_empty(),
    }
}
