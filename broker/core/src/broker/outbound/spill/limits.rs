//! The limits on what waits for a topic subscriber: which messages are dropped, and when producers block.

use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::api::command::AcknowledgeMode;
use crate::api::effect::{Effect, Note};
use crate::broker::Broker;
use crate::broker::advisory::Fate;
use crate::broker::outbound::dead_letter::Cause;
use crate::limits::Limits;
use crate::message::view::MessageView;
use crate::policy::Policy;
use crate::policy::pending_max::{PendingLimits, PendingMax};
use crate::state::connection::flow::Place;
use crate::state::connection::{Source, Subscription};
use crate::state::discard::DiscardReason;
use crate::state::entry::cost;
use crate::state::queue::feed::Owner;
use crate::state::spill::{Amount, Class, Subscriber};
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// The messages that one new message may displace. The periodic check drops the rest.
const DISPLACED_MAX: usize = 1_024;
/// The same for runs of an eviction strategy, each of which compares many messages.
const STRATEGY_RUNS_MAX: usize = 64;

/// The credit of an auto-acknowledging subscriber returns only after a write to its socket, so in a burst it runs out
/// although the client reads at once. Such a subscriber may exceed its pending limit by this much.
const BURST: PendingMax = PendingMax {
    messages: 60_000,
    bytes: 64 << 20,
};
/// That allowance ends when a write takes this long.
const BURST_IDLE_MS: u64 = 1_000;

/// The memory for the index of all spills, per message of the largest transaction. A message takes about 26 bytes.
const INDEX_BYTES_PER_SEND: u64 = 104;
const INDEX_SENDS_MIN: u64 = 1_000_000;

/// When space runs out, the largest spill loses one part in so many at a time.
const SPACE_PARTS: usize = 16;

/// The size at which one subscriber's spill loses its oldest messages. By default it holds the largest transaction.
pub(super) fn droppable_bytes_max(policy: &Policy, limits: &Limits) -> u64 {
    if policy.spill_bytes_max > 0 && !policy.blocks() {
        return policy.spill_bytes_max;
    }
    let overhead = limits.transaction_sends_max.saturating_mul(cost(0) as u64);
    limits.transaction_sent_bytes_max.saturating_add(overhead)
}

impl Broker {
    fn pending_limits(&self, subscriber: Subscriber) -> PendingLimits {
        match subscriber {
            Subscriber::Plain(key) => self.clients.subscriptions[key].pending_max,
            Subscriber::Shared(key) => self.feeds[key].policy.pending_max(),
        }
    }

    pub(super) fn class_of(&self, subscriber: Subscriber, topic: Key<Topic>) -> Class {
        let Some(policy) = self.topics.get(topic).map(|topic| &topic.policy) else {
            return Class::Limited;
        };
        let limits = self.pending_limits(subscriber);
        if policy.is_lossless() && !limits.is_set_by_client {
            Class::Lossless
        } else if policy.blocks() && limits.explicit != PendingMax::NONE {
            Class::Limited
        } else {
            Class::Droppable
        }
    }

    /// Drops the oldest messages of a topic subscriber that exceed its limits.
    pub(in crate::broker) fn shed(&mut self, key: Key<Subscription>, effects: &mut Vec<Effect>) {
        let subscription = &self.clients.subscriptions[key];
        let pending = &subscription.pending;
        if (pending.spilled > 0 || pending.exceeds(subscription.pending_max.explicit))
            && matches!(subscription.source, Source::Topic(_) | Source::Several)
        {
            self.displace(Subscriber::Plain(key), effects);
        }
    }

    /// Applies a subscriber's limits after a new message.
    pub(in crate::broker) fn displace(
        &mut self,
        subscriber: Subscriber,
        effects: &mut Vec<Effect>,
    ) {
        self.drop_excess(subscriber, DISPLACED_MAX, effects);
    }

    /// Returns the number of dropped messages, at most `drops_max`.
    pub(super) fn drop_excess(
        &mut self,
        subscriber: Subscriber,
        drops_max: usize,
        effects: &mut Vec<Effect>,
    ) -> usize {
        let (mut dropped, mut runs) = (0, 0);
        while dropped < drops_max
            && runs < STRATEGY_RUNS_MAX
            && let Some(class) = self.excess(subscriber)
        {
            if class == Class::Limited && self.is_batch_full() {
                // The messages may become dead letters. The periodic check continues.
                break;
            }
            let evicted = (class == Class::Limited)
                .then(|| self.evict_by_strategy(subscriber, effects))
                .flatten();
            runs += usize::from(evicted.is_some());
            dropped += match evicted {
                Some(count @ 1..) => count,
                _ if self.drop_oldest(subscriber, class, effects) => 1,
                _ => break,
            };
        }
        dropped.min(drops_max)
    }

    /// The strongest class from which a message has to be dropped, if any.
    fn excess(&self, subscriber: Subscriber) -> Option<Class> {
        let spill = self.spills.by_subscriber.get(&subscriber);
        let exceeds = |class, most: PendingMax| {
            let spilled = spill.map_or_else(Amount::default, |spill| spill.amount(class));
            let buffered = self.buffered(subscriber, class);
            most.is_exceeded(
                buffered.messages + spilled.messages,
                buffered.bytes + spilled.memory_bytes,
            )
        };
        let limits = self.pending_limits(subscriber);
        if limits.explicit != PendingMax::NONE
            && spill.is_none_or(|spill| spill.grace_ms == 0)
            && exceeds(
                Class::Limited,
                limits
                    .explicit
                    .plus(self.allowance(subscriber))
                    .plus(self.burst_allowance(subscriber)),
            )
        {
            return Some(Class::Limited);
        }
        let (spilled, bytes_max) = spill.map(|it| (it.amount(Class::Droppable), it.bytes_max))?;
        let is_over = (spilled.messages > 1 && spilled.stored_bytes > bytes_max)
            || (self.has_stalled(subscriber) && exceeds(Class::Droppable, limits.buffer));
        is_over.then_some(Class::Droppable)
    }

    /// By how much a subscriber may exceed its pending limit, because the messages wait for the broker.
    fn allowance(&self, subscriber: Subscriber) -> PendingMax {
        let Subscriber::Plain(key) = subscriber else {
            return PendingMax::default();
        };
        let subscription = &self.clients.subscriptions[key];
        if subscription.mode == AcknowledgeMode::Auto && self.idle_ms(subscriber) < BURST_IDLE_MS {
            return BURST;
        }
        if !subscription.has_credit() || self.has_stalled(subscriber) {
            return PendingMax::default();
        }
        // The limit counts from the end of the prefetch window, even if memory keeps the broker from filling that.
        let prefetch = subscription.prefetch() as usize;
        PendingMax {
            messages: prefetch.saturating_sub(subscription.outstanding.len()),
            bytes: 0,
        }
    }

    /// The size of a subscriber's buffer, or nothing if its oldest message is of a stronger class.
    fn buffered(&self, subscriber: Subscriber, class: Class) -> PendingMax {
        let size = match subscriber {
            Subscriber::Plain(key) => self.clients.subscriptions[key].pending.size(),
            Subscriber::Shared(key) => self.feeds[key].backlog.copies(),
        };
        let topic = self.buffered_topic(subscriber, class);
        topic.map_or_else(PendingMax::default, |_| size)
    }

    /// The topic of the oldest message in a subscriber's buffer, unless that is of a stronger class.
    pub(super) fn buffered_topic(
        &self,
        subscriber: Subscriber,
        class: Class,
    ) -> Option<Key<Topic>> {
        let source = match subscriber {
            Subscriber::Plain(key) => self.clients.subscriptions[key].pending.oldest_source()?,
            Subscriber::Shared(key) => Source::Feed(key),
        };
        let Target::Topic(topic) = self.target_of(source)? else {
            return None;
        };
        (self.class_of(subscriber, topic) <= class).then_some(topic)
    }

    /// Drops the oldest message of this class or a weaker one. Returns false if there is none.
    fn drop_oldest(
        &mut self,
        subscriber: Subscriber,
        class: Class,
        effects: &mut Vec<Effect>,
    ) -> bool {
        if let Some(topic) = self.buffered_topic(subscriber, class)
            && let Some(message) = self.take_oldest_buffered(subscriber)
        {
            self.report_drop(subscriber, topic, &message, effects);
            return true;
        }
        let spill = self.spills.by_subscriber.get(&subscriber);
        let Some((track, position)) = spill.and_then(|spill| spill.oldest(class)) else {
            return false;
        };
        let message = self.spills.log.message(position);
        let record = self.spills.log.record(position).expect("it is held");
        if message.is_none() && self.buries_drop(subscriber, record.topic, record.is_persistent) {
            self.spills.load(subscriber, position);
            return false;
        }
        let topic = self.pop_spilled(subscriber, track).topic;
        let message = message.unwrap_or_else(|| {
            Arc::new(Message {
                destination: self.address_if_known(topic),
                ..Message::default()
            })
        });
        self.report_drop(subscriber, topic, &message, effects);
        true
    }

    fn take_oldest_buffered(&mut self, subscriber: Subscriber) -> Option<Arc<Message>> {
        let nothing = PendingMax::default();
        let entry = match subscriber {
            Subscriber::Plain(key) => self.clients.subscriptions[key].pending.shed(nothing)?,
            Subscriber::Shared(key) => {
                let feed = &mut self.feeds[key];
                let entry = feed.backlog.shed_copy(nothing)?;
                feed.views
                    .taken(entry.sequence, &entry.message, &mut self.memory);
                entry
            }
        };
        Some(entry.message)
    }

    /// Droppable messages give way when space runs out, so they cannot become dead letters.
    fn buries_drop(&self, subscriber: Subscriber, topic: Key<Topic>, is_persistent: bool) -> bool {
        self.keeps_missed(topic, is_persistent)
            && self.class_of(subscriber, topic) == Class::Limited
    }

    /// Counts a dropped message, and logs the first one since the subscriber last caught up.
    pub(super) fn report_drop(
        &mut self,
        subscriber: Subscriber,
        topic: Key<Topic>,
        message: &Message,
        effects: &mut Vec<Effect>,
    ) {
        let is_persistent = MessageView::new(message).is_declared_persistent();
        if self.buries_drop(subscriber, topic, is_persistent) {
            self.miss(topic, message, &Cause::Dropped);
        } else {
            self.count_discard(DiscardReason::SlowSubscriber, message);
        }
        if let Subscriber::Plain(key) = subscriber {
            self.clients.subscriptions[key].dropped += 1;
        }
        let Some(known) = self.topics.get_mut(topic) else {
            return;
        };
        known.dropped += 1;
        let (consumer, was_losing) = match subscriber {
            Subscriber::Plain(key) => {
                self.mark_slow(key, topic);
                self.tell_message(Fate::Discarded(key), Source::Topic(topic), message);
                let pending = &mut self.clients.subscriptions[key].pending;
                (key, std::mem::replace(&mut pending.is_losing, true))
            }
            Subscriber::Shared(key) => {
                let feed = &mut self.feeds[key];
                let Owner::Shared(shared) = &mut feed.owner else {
                    unreachable!("no other feed has a spill")
                };
                // One consumer stands for all.
                let consumer = feed.consumers[0];
                let was_losing = std::mem::replace(&mut shared.is_slow, true);
                if !was_losing {
                    self.tell_slow_consumer(Source::Feed(key), consumer);
                }
                (consumer, was_losing)
            }
        };
        if !was_losing {
            effects.push(Effect::Note(Note::Slow {
                connection: self.clients.subscriptions[consumer].connection_id,
                destination: self.address_if_known(topic),
            }));
        }
    }

    /// Droppable messages only borrow the store's free space. The largest spills return it when it runs out.
    pub(super) fn drop_for_space(&mut self, effects: &mut Vec<Effect>) {
        let mut drops_max = DISPLACED_MAX + 2 * std::mem::take(&mut self.spills.added);
        while drops_max > 0 && self.lacks_spill_space() {
            if !self.spills.abandoned.is_empty() {
                return self.release_abandoned();
            }
            let spills = self.spills.by_subscriber.iter();
            let sizes =
                spills.map(|(subscriber, spill)| (*subscriber, spill.amount(Class::Droppable)));
            let largest = sizes.max_by_key(|(_, amount)| amount.stored_bytes);
            let Some((subscriber, amount)) = largest.filter(|(_, it)| it.messages > 0) else {
                return;
            };
            let count = amount.messages.div_ceil(SPACE_PARTS).min(drops_max);
            drops_max -= count;
            for _ in 0..count {
                self.drop_oldest(subscriber, Class::Droppable, effects);
            }
        }
    }

    fn lacks_spill_space(&self) -> bool {
        let log = &self.spills.log;
        let lacks_store = || {
            let (used, limit, _) = self.overflow_usage();
            !self.may_store_spills() || used + log.droppable_bytes > limit
        };
        log.index_bytes as u64 > self.spill_index_bytes_max()
            || (log.droppable_bytes > self.limits.volatile_queue_bytes_max as u64 && lacks_store())
    }

    fn may_store_spills(&self) -> bool {
        self.flow.disk_shortage.is_none()
    }

    fn spill_index_bytes_max(&self) -> u64 {
        let sends = self.limits.transaction_sends_max.max(INDEX_SENDS_MIN);
        sends.saturating_mul(INDEX_BYTES_PER_SEND)
    }

    /// The limit at which a topic's producers wait for its subscribers, if one is reached.
    pub(in crate::broker) fn spill_full(&self, topic: Key<Topic>) -> Option<Place> {
        if self.topics[topic].spilled_bytes == 0 {
            return None;
        }
        let places = [Place::SpillSpace(topic), Place::Spill(topic)];
        places.into_iter().find(|place| self.is_full(*place))
    }

    /// The bytes that wait for the subscribers of a topic, and its policy, if they can block its producers.
    pub(in crate::broker) fn blocking_spill(&self, topic: Key<Topic>) -> Option<(u64, &Policy)> {
        let topic = self.topics.get(topic)?;
        let can_block = topic.spilled_bytes > 0 && topic.policy.blocks();
        can_block.then_some((topic.spilled_bytes, &*topic.policy))
    }

    /// The size and name of a limit on all spills that keeps a blocking topic with `spilled_bytes` from spilling more.
    /// These topics leave half of the index to the others, and need the store only when memory is half used.
    pub(in crate::broker) fn spill_space_limit(
        &self,
        spilled_bytes: u64,
    ) -> Option<(u64, &'static str)> {
        let (log, limits) = (&self.spills.log, &self.limits);
        let index_max = self.spill_index_bytes_max() / 2;
        let memory_max = limits.volatile_queue_bytes_max as u64 / 2;
        let (used, store_max, name) = self.overflow_usage();
        if log.index_bytes as u64 >= index_max {
            Some((index_max, "index of spilled messages"))
        } else if spilled_bytes.max(log.unwritten_bytes as u64) < memory_max {
            None
        } else if used >= store_max {
            Some((store_max, name))
        } else if let Some(shortage) = self.flow.disk_shortage {
            Some((shortage.free_bytes_min, "minimum free space"))
        } else {
            (!self.may_store_spills()).then_some((memory_max, "share of memory"))
        }
    }
}
