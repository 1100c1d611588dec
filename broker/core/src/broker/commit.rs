//! The way of a batch: taken, sealed, committed; and the answers to reads.

use bytes::Bytes;
use prost::Message as _;

use crate::api::effect::Effect;
use crate::api::handover::DrainStep;
use crate::broker::{Broker, LoadFor};
use crate::keyspace::message::{Log, parse_value};
use crate::keyspace::{durable, mark, queue, salvage, stamp, topic};
use crate::state::body::Bodies;
use crate::state::outbox::Touched;
use crate::state::queue::backlog::Loaded;
use crate::state::queue::feed::{Feed, Lane, Owner};
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;
use crate::util::work::WorkBudget;

/// A batch must fit into the log, and one transaction may bring half of what does.
pub(super) const BATCH_BYTES_ENOUGH: usize = 8 << 20;

impl Broker {
    /// Everything to be stored since the last call, as one
    /// `replicamq.store.v1.Batch`; none if there is nothing.
    pub fn take_batch(&mut self) -> Option<Bytes> {
        if self.is_committing() {
            self.settle_committed(usize::MAX);
        }
        let mut feeds = std::mem::take(&mut self.outbox.dirty_feeds);
        for key in feeds.drain(..) {
            self.put_feed(key);
        }
        self.outbox.dirty_feeds = feeds;
        let mut topics = std::mem::take(&mut self.outbox.dirty_topics);
        for key in topics.drain(..) {
            self.put_topic(key);
        }
        self.outbox.dirty_topics = topics;
        self.put_totals();
        self.flow.ledger.flush(&mut self.outbox.encoder);
        self.put_accepted();
        self.close_stamp();
        self.history
            .trim_changed(&self.limits.policies, self.now_ms, &mut self.outbox.encoder);
        self.history.flush(&mut self.outbox.encoder);
        self.outbox.take()
    }

    /// Bytes of the batch being built: reason to take it before it grows too large.
    pub fn batch_bytes(&self) -> usize {
        self.outbox.encoder.bytes() + self.history.batch_bytes()
    }

    /// Whether what can wait for the next batch has to.
    pub(super) fn is_batch_full(&self) -> bool {
        self.batch_bytes() >= BATCH_BYTES_ENOUGH
    }

    /// Whether there is anything for a batch.
    pub fn has_batch(&self) -> bool {
        !self.outbox.is_empty()
    }

    /// Whether somebody waits for the batch being built. One that nobody waits
    /// for may be taken later, with what comes meanwhile.
    pub fn is_urgent(&self) -> bool {
        self.outbox.is_urgent()
    }

    /// How many receipts are owed when something is committed.
    pub fn owes(&self) -> usize {
        self.outbox.owes()
    }

    pub fn take_spans(&mut self, is_stalled: bool) -> Vec<crate::Span> {
        self.spans.take(is_stalled)
    }

    /// The batch just taken became this entry of the log.
    pub fn sealed(&mut self, sequence: u64) {
        self.outbox.seal(sequence);
    }

    /// Everything up to this entry of the log is committed, and will be
    /// applied before any later read.
    pub fn committed(&mut self, sequence: u64, now_ms: u64, effects: &mut Vec<Effect>) {
        self.begin_step(now_ms);
        self.outbox.commit(sequence);
        if self.limits.traces {
            self.spans.committed(self.outbox.committed(), now_ms);
        }
        while let Some((connection, receipt)) = self.outbox.pop_receipt() {
            effects.push(Effect::Receipt {
                connection,
                receipt,
            });
        }
        while let Some(touched) = self.outbox.pop_touched() {
            match touched {
                Touched::Feed {
                    feed,
                    next,
                    dispatched,
                    lowered,
                } => self.feed_committed(feed, next, (dispatched, lowered), effects),
                Touched::Topic(topic) => self.fan_out_committed(topic, effects),
            }
        }
        if self.is_committing() {
            self.continue_commit(effects);
        }
        self.attend(effects);
        self.read_chunks(effects);
        self.release_on(effects);
        self.sweep_on(effects);
        self.requests_committed(effects);
        self.continue_history(effects);
        self.network_committed(effects);
        if !self.admin.operations.is_empty() {
            self.operate_on(effects);
        }
        self.finish_step(effects);
        self.collect_bodies_early();
    }

    fn feed_committed(
        &mut self,
        key: Key<Feed>,
        next: u64,
        (dispatched, lowered): (u64, u64),
        effects: &mut Vec<Effect>,
    ) {
        let committed = self.outbox.committed();
        let Some(feed) = self.feeds.get_mut(key) else {
            return;
        };
        if feed.dispatched.lowered == lowered {
            feed.dispatched.committed = feed.dispatched.committed.max(dispatched);
        }
        let seen = if feed.last_put <= committed {
            feed.next
        } else {
            next
        };
        feed.backlog.visible = feed.backlog.visible.max(seen);
        if let Some(views) = feed.views.used() {
            views.stir_waiting();
        }
        if let Some(gone) = feed.gone.used() {
            gone.forget(committed);
        }
        self.dispatcher.drains.append(&mut feed.drains);
        for browser in std::mem::take(&mut feed.browsers) {
            self.refill(browser, effects);
        }
        self.dispatch(key, effects);
    }

    /// The answer to an [`Effect::Load`].
    #[expect(
        clippy::too_many_arguments,
        reason = "an answer has three parts, and time and effects go everywhere"
    )]
    pub fn loaded(
        &mut self,
        token: u64,
        mut pairs: Vec<(Bytes, Bytes)>,
        more: bool,
        now_ms: u64,
        effects: &mut Vec<Effect>,
    ) {
        self.begin_step(now_ms);
        for (key, value) in &mut pairs {
            stamp::strip(key, value);
        }
        match self.loads.pending.remove(&token) {
            // Who asked is gone.
            None => {}
            Some(LoadFor::Feed(key, lane)) => {
                self.feed_loaded(token, (key, lane), (pairs, more), effects);
            }
            Some(LoadFor::Browse(key)) => self.browse_loaded(key, pairs, more, effects),
            Some(LoadFor::Failed(key)) => self.failed_loaded(key, (pairs, more), effects),
            Some(LoadFor::Parked(key)) => self.parked_loaded(key, (pairs, more), effects),
            Some(LoadFor::Ordered(key)) => {
                self.ordered_loaded((token, key), (pairs, more), effects);
            }
            Some(LoadFor::Sweep(key)) => {
                self.sweep_loaded(token, key, (pairs, more));
                self.sweep_on(effects);
            }
            Some(LoadFor::Schedule(reading)) => {
                self.schedule_loaded(reading, (pairs, more), effects);
            }
            Some(LoadFor::Chunk(connection)) => {
                let data = pairs.into_iter().next().map(|(_, data)| data);
                if data.is_none() {
                    self.outbox.encoder.put(salvage::REQUESTED_KEY, &[]);
                }
                effects.push(Effect::Chunk { connection, data });
            }
            Some(LoadFor::History { is_index }) => {
                self.history_loaded(is_index, pairs, more, effects);
            }
            Some(LoadFor::Release) => self.release_loaded((pairs, more), effects),
            Some(LoadFor::Spill) => self.spill_loaded(pairs, effects),
            Some(LoadFor::Recount) => self.recount_loaded((pairs, more), effects),
            Some(LoadFor::Request) => self.request_loaded(token, (pairs, more), effects),
            Some(LoadFor::Operation) => self.operation_loaded(token, pairs, more, effects),
        }
        if !self.admin.operations.is_empty() {
            self.operate_on(effects);
        }
        self.finish_step(effects);
    }

    fn feed_loaded(
        &mut self,
        token: u64,
        (key, lane): (Key<Feed>, Lane),
        (pairs, more): (Vec<(Bytes, Bytes)>, bool),
        effects: &mut Vec<Effect>,
    ) {
        let is_batch_full = self.is_batch_full();
        let feed = &mut self.feeds[key];
        feed.pass_skipped(key, &self.topics);
        let mut loaded = read(feed, pairs, &self.outbox.encoder.bodies);
        feed.suspend_sent_expiry(&mut loaded, self.limits.compatibility);
        let end = loaded.last().map(|(sequence, ..)| *sequence + 1);
        let mut more = more.then(|| end.expect("the store says there is more but gives nothing"));
        if let Owner::Durable(durable) = &feed.owner {
            // Below it there are no marks any more, and those of one priority may be read from further
            // back than the others'.
            let lowest = feed.backlog.lowest(feed.next);
            let unread = WorkBudget::default().retain(&mut loaded, |(sequence, _, message)| {
                *sequence >= lowest && !durable.marks.contains(*sequence) && durable.wants(message)
            });
            more = unread.map(|(sequence, ..)| sequence).or(more);
        }
        feed.loaded(lane, (loaded, more), &self.limits, &mut self.memory);
        if let Owner::Durable(durable) = &feed.owner
            && durable.has_marks_below(feed.backlog.lowest(feed.next))
        {
            self.outbox.touch_feed(key, feed);
        }
        self.dispatcher.drains.append(&mut feed.drains);
        feed.gone.read_ends(token, self.outbox.committed());
        if !is_batch_full && !feed.takes_all() && feed.may_expire(self.now_ms) {
            // It may have been read for this alone, and memory may soon be short again.
            for entry in feed.expire(self.now_ms, BATCH_BYTES_ENOUGH, &mut self.memory) {
                self.expire(key, &entry);
            }
        }
        self.note_idle(key);
        self.dispatch(key, effects);
    }

    fn put_feed(&mut self, key: Key<Feed>) {
        let Some(feed) = self.feeds.get_mut(key) else {
            return;
        };
        feed.dirty = false;
        feed.pass_skipped(key, &self.topics);
        feed.pass_delivered();
        let lowest = feed.backlog.lowest(feed.next);
        let dispatched = if self.clients.drain.step == DrainStep::Stopped {
            feed.dispatched.exact()
        } else {
            feed.watermark_wanted(self.limits.dispatched_step)
        };
        feed.dispatched.proposed = dispatched;
        let encoder = &mut self.outbox.encoder;
        if feed.failed.used().is_some_and(|it| it.forget_below(lowest)) {
            let failures = feed.failures();
            encoder.delete_range(&failures.key(0), &failures.key(lowest));
        }
        match &mut feed.owner {
            Owner::Queue(queue) => {
                let record = &mut queue.record;
                record.next_sequence = feed.next;
                record.head = lowest;
                record.dispatched = dispatched;
                let bytes = record.encoded_len();
                encoder.put_encoded(&queue::key(feed.number), &*record, bytes);
            }
            Owner::Durable(durable) => {
                if durable.has_marks_below(lowest) {
                    let from = mark::key(feed.number, 0);
                    let to = mark::key(feed.number, durable.marks.drop_below(lowest));
                    encoder.delete_range(&from, &to);
                }
                let record = &mut durable.record;
                record.acknowledged = lowest;
                record.dispatched = dispatched;
                let bytes = record.encoded_len();
                encoder.put_encoded(&durable::key(feed.number), &*record, bytes);
                if self.topics[durable.topic].may_trim(&self.limits) {
                    self.outbox.touch_topic(durable.topic, &mut self.topics);
                }
            }
            Owner::Shared(_) => unreachable!("nothing of it is stored"),
        }
        self.outbox.note(Touched::Feed {
            feed: key,
            next: feed.next,
            dispatched,
            lowered: feed.dispatched.lowered,
        });
    }

    fn put_topic(&mut self, key: Key<Topic>) {
        let is_full = self.is_crowded(key);
        let Some(topic) = self.topics.get_mut(key) else {
            // It was forgotten with what it had for others.
            return;
        };
        topic.dirty = false;
        topic.is_stored = true;
        topic.wants_trim |= is_full;
        if topic.may_trim(&self.limits) {
            self.search_trim(key);
        }
        let topic = &self.topics[key];
        let encoder = &mut self.outbox.encoder;
        let uncounted = self
            .durables
            .recounts
            .has_unstored(key)
            .then(|| topic::Record {
                messages: None,
                ..topic.record.clone()
            });
        let record = uncounted.as_ref().unwrap_or(&topic.record);
        encoder.put_encoded(&topic::key(topic.number), record, record.encoded_len());
        self.outbox.note(Touched::Topic(key));
    }

    /// Looks for what every durable subscription of a topic is done with, and deletes it if it is
    /// worth a deletion.
    fn search_trim(&mut self, key: Key<Topic>) {
        let slowest = self.slowest(key);
        let topic = &mut self.topics[key];
        topic.settled_messages = 0;
        let lowest = slowest.unwrap_or(topic.record.next_sequence);
        let done = lowest.saturating_sub(topic.record.trimmed);
        if done >= self.limits.topic_trim_messages
            || topic.settled_bytes >= topic.trim_bytes(&self.limits)
            || topic.wants_trim
            || slowest.is_none()
        {
            self.trim(key, lowest);
        }
    }

    /// Up to where every durable subscription of a topic is done with it; none if there are none.
    pub(super) fn slowest(&mut self, key: Key<Topic>) -> Option<u64> {
        let (topic, feeds) = (&mut self.topics[key], &self.feeds);
        let cursor = |key: Key<Feed>| feeds[key].cursor(key, &topic.awake, topic.seen);
        topic.durables.slowest(topic.seen, cursor)
    }

    /// Deletes what every durable subscription of a topic is done with.
    pub(super) fn trim(&mut self, key: Key<Topic>, lowest: u64) {
        let topic = &mut self.topics[key];
        topic.settled_bytes = 0;
        topic.wants_trim = false;
        if lowest > topic.record.trimmed {
            let log = Log::Topic(topic.number);
            let (from, to) = (log.key(topic.record.trimmed), log.key(lowest));
            self.outbox.encoder.delete_range(&from, &to);
            self.flow.free_of_topic(key, topic.record.trim(lowest));
            self.flow
                .temp
                .truncate(Target::Topic(key), topic.record.bytes);
        }
    }
}

/// Stored messages of a feed. What does not parse is damage that the store's
/// checksums did not catch: to go on would be to lose it in silence.
pub(super) fn read(feed: &Feed, pairs: Vec<(Bytes, Bytes)>, bodies: &Bodies) -> Vec<Loaded> {
    read_log(feed.log, pairs, bodies)
}

/// Like [`read`], for a log that no single feed owns.
pub(super) fn read_log(log: Log, pairs: Vec<(Bytes, Bytes)>, bodies: &Bodies) -> Vec<Loaded> {
    pairs
        .into_iter()
        .map(|(key, value)| {
            let encoded_bytes = value.len();
            let sequence = log.parse(&key);
            let message = parse_value(value);
            match (sequence, message) {
                (Ok(sequence), Ok(mut message)) => {
                    bodies.pin(&mut message);
                    (sequence, encoded_bytes, message)
                }
                (Err(damage), _) | (_, Err(damage)) => {
                    panic!("the stored message under key {key:02x?} is damaged: {damage}")
                }
            }
        })
        .collect()
}
