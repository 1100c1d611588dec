//! Messages whose time is over leave memory and store.

use replicamq_proto::store::v1::Message;

use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::broker::advisory::Fate;
use crate::broker::deferred::{Task, TaskOwner};
use crate::broker::outbound::dead_letter::Cause;
use crate::state::connection::Source;
use crate::state::entry::{Entry, Held};
use crate::state::outbox::Safe;
use crate::state::queue::feed::Feed;
use crate::util::slab::Key;
use crate::util::work;

/// Destinations looked at in one tick: where there are more, each has its turn.
pub(in crate::broker) const LOOKS_MAX: usize = 2_000;

/// The expired messages of one feed that one step takes out of memory.
const EXPIRED_BYTES_MAX: usize = 256 << 10;

/// The periodic scan for expired messages in memory.
#[derive(Debug, Default)]
pub(in crate::broker) struct Expiry {
    /// When the next scan is due; 0 before the first.
    next_ms: u64,
    /// When the first scan ran, which is about when this master began.
    pub(in crate::broker) first_ms: u64,
    /// Where the search for what has expired in memory goes on.
    next_feed: usize,
    /// Where the sampling of consumers goes on.
    sampling: usize,
}

impl Broker {
    /// Time passes. Costs nothing most of the time, and else what is due, or a look at some
    /// destinations and one read of messages that are only in the store.
    pub fn tick(&mut self, now_ms: u64, effects: &mut Vec<Effect>) {
        self.begin_step(now_ms);
        self.attend(effects);
        self.end_waits(effects);
        self.end_doubts(effects);
        self.end_isolations(effects);
        self.end_spreading(effects);
        self.resume_paced();
        self.note_listened();
        self.release_on(effects);
        self.admin.imports.expire_uploads(now_ms);
        self.collect_bodies();
        self.mqtt_tick(effects);
        self.evict_destinations();
        self.continue_recount(effects);
        self.network_tick(effects);
        self.spills_tick(effects);
        self.history_tick(effects);
        self.duplicates.tick();
        if is_due(self.expiry.next_ms, self.limits.expiry_interval_ms, now_ms) {
            self.run_periodic_checks(effects);
        }
        self.finish_step(effects);
    }

    /// Runs once in each expiry interval.
    fn run_periodic_checks(&mut self, effects: &mut Vec<Effect>) {
        let (now_ms, every_ms) = (self.now_ms, self.limits.expiry_interval_ms);
        if self.expiry.next_ms == 0 {
            self.expiry.first_ms = now_ms;
        }
        self.expiry.next_ms = now_ms.saturating_add(every_ms);
        let some = self.feeds.look_on(&mut self.expiry.next_feed, LOOKS_MAX);
        let (mut feeds, mut unread) = (Vec::new(), Vec::new());
        for (key, feed) in some {
            // Other queues may have freed positions for an ordered one, and the scan ends with a dispatch.
            feeds.extend((feed.may_expire(now_ms) || feed.is_at_order_limit()).then_some(key));
            unread.extend(feed.consumers.is_empty().then_some(key));
        }
        // Not when the last consumer leaves: a client that opens one for each message would wait for a commit each time.
        self.lower_watermarks(unread);
        for key in feeds {
            self.expire_in_memory(key, effects);
        }
        self.check_spills(effects);
        self.history
            .trim(&self.limits.policies, now_ms, &mut self.outbox.encoder);
        self.abort_slow(effects);
        self.expiry.sampling = self.sample_consumers(self.expiry.sampling);
        self.spans.end_abandoned(&self.clients, now_ms);
        self.clients.end_standstill(self.now_ms);
        self.forget_unused(effects);
        self.end_awaiting();
        self.tidy_network();
        self.check_sweeps(effects);
        self.refuse_late(effects);
        self.review_results(effects);
        self.review_shared_limits();
        self.admit_to_memory(effects);
    }

    /// Removes a feed's expired messages from memory, over several steps if they are many. A full batch leaves the rest
    /// to the next scan.
    pub(in crate::broker) fn expire_in_memory(
        &mut self,
        key: Key<Feed>,
        effects: &mut Vec<Effect>,
    ) {
        if self.is_batch_full() || self.feeds.get(key).is_none() {
            return;
        }
        if !work::is_step_used_up() {
            let expired = self.feeds[key].expire(self.now_ms, EXPIRED_BYTES_MAX, &mut self.memory);
            for entry in &expired {
                self.expire(key, entry);
            }
            self.dispatch(key, effects);
            if expired.iter().map(|it| it.bytes).sum::<usize>() < EXPIRED_BYTES_MAX {
                return;
            }
        }
        (self.dispatcher.deferred).push_once(TaskOwner::Expiry(key), Task::Expire(key));
    }

    /// What comes now was not delivered by an earlier master. So many records at a time: all together may be too much
    /// for the log.
    pub(in crate::broker) fn note_listened(&mut self) {
        let left = self.durables.listened.len().saturating_sub(LOOKS_MAX);
        for key in self.durables.listened.split_off(left) {
            if let Some(feed) = self.feeds.get_mut(key) {
                self.outbox.touch_feed(key, feed);
            }
        }
    }

    /// Dead-letters or discards a message that had expired when it arrived. `None` if it must be enqueued.
    pub(in crate::broker) fn expire_on_arrival(
        &mut self,
        key: Key<Feed>,
        message: &Message,
    ) -> Option<Safe> {
        let arrival_ms = message.broker_in_ms.min(self.now_ms);
        if !(1..=arrival_ms).contains(&message.expires_ms) || self.feeds[key].is_mqtt() {
            return None;
        }
        let source = Source::Feed(key);
        self.feeds[key].rest.end();
        self.tell_message(Fate::Expired, source, message);
        let (removal, safe) = self.bury(source, self.feeds[key].next, message, &Cause::Expired);
        self.count_removal(removal, source, message);
        if self.has_history(key) {
            let entry = Entry::new(self.feeds[key].next, message.clone().into(), 0, Held::Copy);
            self.add_to_history(key, &entry, removal);
        }
        Some(safe)
    }

    /// The time of a message that was taken from a feed is over.
    pub(in crate::broker) fn expire(&mut self, key: Key<Feed>, entry: &Entry) -> Safe {
        work::charge(work::MESSAGE);
        let source = Source::Feed(key);
        self.tell_message(Fate::Expired, source, &entry.message);
        let (removal, safe) = self.bury(source, entry.sequence, &entry.message, &Cause::Expired);
        safe.max(self.consume(key, entry, removal))
    }
}

/// Whether something is due that comes in intervals. A calendar that was put back since the
/// last time must not put it off.
pub(in crate::broker) fn is_due(next_ms: u64, every_ms: u64, now_ms: u64) -> bool {
    now_ms >= next_ms || next_ms - now_ms > every_ms
}
