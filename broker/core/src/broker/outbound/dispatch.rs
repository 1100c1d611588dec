//! Ready messages meet consumers with credit.

use std::collections::BTreeSet;

use super::dead_letter::Cause;
use crate::api::effect::{Delivery, Effect};
use crate::broker::commit::BATCH_BYTES_ENOUGH;
use crate::broker::deferred::{Deferred, Task, TaskOwner};
use crate::broker::outbound::gather::Gathering;
use crate::broker::outbound::redeliver::{keep_producer_id, mark_retry};
use crate::broker::{Broker, LoadFor};
use crate::message::view::MessageView;
use crate::policy::advisories::Optional;
use crate::state::connection::{Connection, Room, Source, Subscription};
use crate::state::discard::{DiscardReason, Removal};
use crate::state::entry::{Entry, Held};
use crate::state::outbox::Touched;
use crate::state::queue::feed::{Feed, Lane, Owner};
use crate::state::queue::groups;
use crate::state::reached;
use crate::state::transaction::Target;
use crate::util::slab::Key;
use crate::util::work;

/// The work of handing out one message.
const DELIVERY_WORK: u64 = 200;

/// What keeps a feed from delivering its next message.
enum Next {
    /// Nothing does.
    Deliver,
    /// It is over, addressed to another client, or not to be delivered twice.
    Expired,
    Wait,
}

/// Dispatch work that is deferred to the end of a step or to a deadline.
#[derive(Debug, Default)]
pub(in crate::broker) struct Dispatcher {
    /// Queues that just got what waits for no commit.
    pub(in crate::broker) fresh: Vec<Key<Feed>>,
    /// Those who wait until they are drained, and may be now.
    pub(in crate::broker) drains: BTreeSet<Key<Subscription>>,
    pub(in crate::broker) deferred: Deferred,
    /// A finished listing of MQTT sessions, until its send runs again.
    pub(in crate::broker) listed: Option<Box<crate::broker::mqtt::Listing>>,
    pub(super) gathering: Gathering,
    /// The ordered queues that wait for space in their cache.
    pub(super) paced: BTreeSet<Key<Feed>>,
    pub(in crate::broker) spreading: super::gather::Spreading,
    /// How many consumers have joined queues with `strict_order_dispatch`.
    pub(in crate::broker) ordered_consumers: i64,
}

impl Broker {
    /// Hands out what is ready, in order, to consumers in turn.
    pub(in crate::broker) fn dispatch(&mut self, key: Key<Feed>, effects: &mut Vec<Effect>) {
        let feed = &self.feeds[key];
        if feed.ordered.is_some() {
            return self.dispatch_ordered(key, effects);
        }
        if feed.consumers.is_empty() && self.bury_shared(key) {
            return;
        }
        self.dispatch_lanes(key, effects);
        while self.hand_out_early(key, effects) | std::mem::take(&mut self.feeds[key].regrouped)
            || self.unspill_shared(key)
        {
            // There is room for more that others may meet.
            self.dispatch_lanes(key, effects);
        }
    }

    pub(super) fn dispatch_lanes(&mut self, key: Key<Feed>, effects: &mut Vec<Effect>) {
        if self.feeds[key].views.is_empty() {
            self.dispatch_lane(key, Lane::All, effects);
            return;
        }
        let feed = &mut self.feeds[key];
        feed.views.scan(&feed.backlog, &mut self.memory);
        if feed.views.is_scanning() {
            self.defer_dispatch(key);
        }
        let mut turns = self.feeds[key].take_stirred();
        let mut idle = Vec::new();
        while let Some(turn) = turns.pop_first() {
            let (.., lane) = turn;
            let consumer = self.next_consumer(key, lane);
            let now = self.feeds[key].turn(lane);
            if now > turn {
                // Those who made it come so early have no credit left.
                turns.insert(now);
            } else if consumer.is_some_and(|consumer| self.hand_out(key, lane, consumer, effects)) {
                turns.insert(self.feeds[key].serve(lane));
                // It may have been in the way of those who take all.
                let all = idle.iter().position(|idle| *idle == Lane::All);
                if let Some(at) = all.filter(|_| self.feeds[key].ready(Lane::All).is_some()) {
                    idle.swap_remove(at);
                    turns.insert(self.feeds[key].turn(Lane::All));
                }
                if work::is_step_used_up() {
                    for (.., lane) in std::mem::take(&mut turns) {
                        if let Lane::Selected(view) = lane {
                            self.feeds[key].views.stir(view);
                        }
                    }
                    self.defer_dispatch(key);
                }
            } else {
                idle.push(lane);
            }
        }
        for lane in idle {
            self.request_page(key, lane, effects);
        }
        while let Some(view) = self.feeds[key].views.next_reader() {
            self.request_page(key, Lane::Selected(view), effects);
        }
    }

    fn dispatch_lane(&mut self, key: Key<Feed>, lane: Lane, effects: &mut Vec<Effect>) {
        while let Some(consumer) = self.next_consumer(key, lane)
            && self.hand_out(key, lane, consumer, effects)
        {
            if work::is_step_used_up() && self.feeds[key].ready(lane).is_some() {
                self.defer_dispatch(key);
                break;
            }
        }
        self.request_page(key, lane, effects);
    }

    pub(in crate::broker) fn defer_dispatch(&mut self, key: Key<Feed>) {
        (self.dispatcher.deferred).push_once(TaskOwner::Feed(key), Task::Dispatch(key));
    }

    /// Hands out the next message of a lane. False if none is ready, or nobody can take it.
    fn hand_out(
        &mut self,
        key: Key<Feed>,
        lane: Lane,
        turn: Key<Subscription>,
        effects: &mut Vec<Effect>,
    ) -> bool {
        match self.next_message(key, lane, turn) {
            Next::Wait => {
                if let Lane::Selected(view) = lane {
                    self.feeds[key].views.wait(view);
                }
                return false;
            }
            Next::Expired => {
                let entry = self.feeds[key].take(lane, &mut self.memory);
                let entry = entry.expect("an expired message was ready");
                if self.feeds[key].is_withheld(&entry.message, &self.topics) {
                    self.consume(key, &entry, Removal::new(DiscardReason::Unwanted));
                } else if entry.is_expired(self.now_ms)
                    || self.feeds[key].expired_unsent(&entry, self.now_ms)
                {
                    self.expire(key, &entry);
                } else {
                    self.consume(key, &entry, Removal::new(DiscardReason::Failover));
                }
            }
            Next::Deliver if !self.mqtt.replays.is_empty() && self.hold_live(key, turn) => {}
            Next::Deliver => return self.hand_to(key, lane, turn, effects),
        }
        true
    }

    /// Hands the next message of a lane to whose turn it is, or to the owner of its group. False
    /// if too much waits for owners already.
    fn hand_to(
        &mut self,
        key: Key<Feed>,
        lane: Lane,
        turn: Key<Subscription>,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let next = self.feeds[key].ready(lane).expect("a message was ready");
        if self.clients.withholds(key, next, turn) || self.clients.defers_suspect(key, next, turn) {
            return false;
        }
        if let Some(group) = groups::group(&next.message) {
            return self.hand_to_group((key, lane), (group, turn), effects);
        }
        self.hand_to_turn(key, lane, turn, effects);
        true
    }

    #[inline]
    pub(super) fn hand_to_turn(
        &mut self,
        key: Key<Feed>,
        lane: Lane,
        turn: Key<Subscription>,
        effects: &mut Vec<Effect>,
    ) {
        let feed = &mut self.feeds[key];
        let entry = feed.take(lane, &mut self.memory);
        self.clients.end_turn(feed.ring(lane));
        self.deliver(key, turn, entry.expect("a message was ready"), effects);
    }

    pub(in crate::broker) fn deliver(
        &mut self,
        key: Key<Feed>,
        to: Key<Subscription>,
        entry: Entry,
        effects: &mut Vec<Effect>,
    ) {
        work::charge(DELIVERY_WORK);
        self.tell_dispatched(to, Source::Feed(key), &entry.message);
        self.clients
            .drain
            .note_delivery(&entry, &self.queues_by_name);
        let feed = &mut self.feeds[key];
        let begins_group =
            feed.groups.begin(&entry.message, to) || feed.moves_group(&entry.message, to);
        let (held, sequence) = (entry.held, entry.sequence);
        for entry in feed.groups.delivered(&entry.message, to, &mut self.memory) {
            feed.give_back(entry, &mut self.memory);
            feed.regrouped = true;
        }
        feed.in_flight += 1;
        let is_recovered = held == Held::Stored && sequence < feed.backlog.recovered_below;
        let failures = entry.failures;
        let delivery = self
            .clients
            .deliver(to, entry, is_recovered, &mut self.memory);
        let mut delivery = Delivery {
            begins_group,
            ..delivery
        };
        if delivery.redelivered {
            self.clients.isolate((key, sequence), to, self.now_ms);
        }
        if failures > 0 && self.clients.subscriptions[to].stream.is_none() {
            mark_retry(&self.feeds[key].policy, (sequence, failures), &mut delivery);
        }
        if delivery.redelivered && self.feeds[key].policy.dead_letter_duplicates() {
            let connection = self.clients.subscriptions[to].connection;
            if self.clients.subscriptions[to].stream.is_none() {
                keep_producer_id(&self.clients.connections[connection], &mut delivery);
            }
        }
        if self.feeds[key]
            .policy
            .advisories
            .lists(Optional::SlowConsumer)
        {
            self.tell_if_full(key, to);
        }
        self.count_dispatch(Source::Feed(key));
        self.pass_delivery(to, delivery, effects);
        if held == Held::Stored {
            self.lift_watermark(key, sequence);
        }
    }

    /// The consumer whose turn it is. Those who cannot take more leave the ring.
    fn next_consumer(&mut self, key: Key<Feed>, lane: Lane) -> Option<Key<Subscription>> {
        let feed = &mut self.feeds[key];
        if feed.is_held_back() {
            return None;
        }
        loop {
            let subscription = match feed.exclusive() {
                None => feed.ring(lane).front()?,
                Some(exclusive) => {
                    let known = &self.clients.subscriptions[exclusive];
                    (known.lane == lane && known.standing.is_some()).then_some(exclusive)?
                }
            };
            match self.clients.room(subscription, &self.limits, &self.memory) {
                Room::Free => return Some(subscription),
                Room::Full | Room::Blocked => {
                    let standing = self.clients.subscriptions[subscription].standing.take();
                    feed.ring(lane).remove(standing.expect("it is in the ring"));
                }
            }
        }
    }

    fn next_message(&mut self, key: Key<Feed>, lane: Lane, turn: Key<Subscription>) -> Next {
        let (feed, failed_max) = (&mut self.feeds[key], self.limits.failed_max);
        let is_delay_full = feed.failed.is_full(failed_max) && !feed.failed.can_park(failed_max);
        if feed.weigh_marks(self.limits.durable_marks_max) {
            self.reached.note(reached::PRIORITIES, self.now_ms);
        }
        if feed.waits_for_marks(self.limits.durable_marks_max) {
            self.reached.note(reached::MARKS, self.now_ms);
            return Next::Wait;
        }
        let Some(entry) = feed.ready(lane) else {
            return Next::Wait;
        };
        let sequence = entry.sequence;
        let is_stored = entry.held == Held::Stored;
        let is_over = entry.is_expired(self.now_ms) || feed.expired_unsent(entry, self.now_ms);
        if is_over
            || feed.is_lost(sequence, &entry.message)
            || feed.is_withheld(&entry.message, &self.topics)
        {
            // What is only in memory may leave a dead letter.
            let is_buried = entry.held == Held::Volatile && matches!(feed.owner, Owner::Queue(_));
            let is_for_batch = is_stored || is_buried;
            if is_for_batch && self.outbox.encoder.bytes() >= BATCH_BYTES_ENOUGH {
                // It goes on when this batch is committed.
                self.dispatch_after_commit(key);
                return Next::Wait;
            }
            return Next::Expired;
        }
        if is_delay_full && entry.failures == 0 {
            self.reached.note(reached::REDELIVERIES, self.now_ms);
            return Next::Wait;
        }
        if is_stored && sequence >= feed.dispatched.committed {
            if self.clients.withholds(key, entry, turn) {
                return Next::Wait;
            }
            feed.reached = feed.reached.max(sequence);
            feed.dispatched.note_awaited(sequence);
            if sequence >= feed.dispatched.proposed {
                self.outbox.touch_feed(key, feed);
                self.outbox.urge();
            }
            return Next::Wait;
        }
        Next::Deliver
    }

    fn dispatch_after_commit(&mut self, key: Key<Feed>) {
        if !self.is_temporary(Target::Queue(key)) {
            self.outbox.touch_feed(key, &mut self.feeds[key]);
            return;
        }
        // A temporary queue has no record to write.
        let feed = &self.feeds[key];
        self.outbox.note(Touched::Feed {
            feed: key,
            next: feed.next,
            dispatched: 0,
            lowered: feed.dispatched.lowered,
        });
    }

    /// Moves the watermark on before deliveries come close to it.
    fn lift_watermark(&mut self, key: Key<Feed>, sequence: u64) {
        let feed = &mut self.feeds[key];
        feed.reached = feed.reached.max(sequence);
        let close = sequence.saturating_add(self.limits.dispatched_step / 2);
        if feed.dispatched.proposed < feed.horizon().min(close) {
            self.outbox.touch_feed(key, feed);
        }
    }

    /// Reads on, before the consumers of a lane have emptied what is in memory.
    fn request_page(&mut self, key: Key<Feed>, lane: Lane, effects: &mut Vec<Effect>) {
        let feed = &self.feeds[key];
        if lane == Lane::All && !feed.takes_all() && !feed.backlog.has_expired_shadow() {
            return;
        }
        if self.memory.windows >= self.limits.windows_bytes_max {
            self.evict_idle();
        }
        let feed = &mut self.feeds[key];
        if let Lane::Selected(key) = lane
            && let Some(view) = feed.views.get(key)
            && view.waits(self.outbox.committed(), feed.backlog.visible)
        {
            feed.views.wait_for_commit(key);
            return;
        }
        let token = self.loads.next_token();
        let Some(page) = feed.page(lane, token, &self.limits, &mut self.memory) else {
            return;
        };
        feed.gone.read_begins(token, self.outbox.committed());
        effects.push(self.loads.begin(LoadFor::Feed(key, lane), feed.log, &page));
    }

    /// Hands out the copies that wait for one subscription.
    pub(in crate::broker) fn dispatch_pending(
        &mut self,
        key: Key<Subscription>,
        effects: &mut Vec<Effect>,
    ) {
        loop {
            let mut subscription = &self.clients.subscriptions[key];
            if subscription.pending.spilled > 0 {
                if !self.unspill(key) {
                    break;
                }
                subscription = &self.clients.subscriptions[key];
            }
            let Some(next) = subscription.pending.first() else {
                break;
            };
            let is_expired = next.is_expired(self.now_ms);
            let buried_from = if is_expired && let Some(Source::Topic(topic)) = next.source {
                let is_persistent = MessageView::new(&next.message).is_declared_persistent();
                Some(topic).filter(|it| self.keeps_missed(*it, is_persistent))
            } else {
                None
            };
            if buried_from.is_some() && self.is_batch_full() {
                self.spills.deferred.insert(key);
                break;
            }
            if !is_expired && self.clients.room(key, &self.limits, &self.memory) != Room::Free {
                break;
            }
            let subscription = &mut self.clients.subscriptions[key];
            let entry = subscription.pending.take();
            let entry = entry.expect("one was in front");
            if let Some(topic) = buried_from {
                self.miss(topic, &entry.message, &Cause::Expired);
            } else if is_expired {
                self.count_discard(DiscardReason::Expired, &entry.message);
            } else {
                if let Some(source @ Source::Topic(_)) = entry.source {
                    self.tell_dispatched(key, source, &entry.message);
                }
                self.count_dispatch(self.clients.subscriptions[key].source_of(&entry));
                let delivery = self.clients.deliver(key, entry, false, &mut self.memory);
                self.pass_delivery(key, delivery, effects);
            }
        }
        if !self.slow.subscribers.is_empty() && self.clients.subscriptions[key].pending.is_empty() {
            // It has caught up.
            self.slow.subscribers.remove(&key);
            self.clients.subscriptions[key].pending.is_losing = false;
        }
        self.browse_on(key, effects);
    }

    /// A subscription may take more: it gets in line again and its source delivers.
    pub(in crate::broker) fn refill(&mut self, key: Key<Subscription>, effects: &mut Vec<Effect>) {
        let Some(subscription) = self.clients.subscriptions.get(key) else {
            return;
        };
        match subscription.source {
            Source::Feed(feed) => self.refill_from(feed, key, effects),
            Source::Topic(_) | Source::Browse(_) => self.dispatch_pending(key, effects),
            Source::Several => self.refill_bundle(key, effects),
        }
    }

    fn refill_from(&mut self, feed: Key<Feed>, key: Key<Subscription>, effects: &mut Vec<Effect>) {
        self.hand_out_held(feed, key, effects);
        let subscription = &mut self.clients.subscriptions[key];
        let (lane, rank) = (subscription.lane, subscription.rank);
        let may_wait = subscription.standing.is_some() || !subscription.has_credit();
        let (limits, memory) = (&self.limits, &self.memory);
        if !may_wait && !self.clients.is_blocked(key, limits, memory) {
            let standing = self.feeds[feed].ring(lane).push(key, rank);
            self.clients.subscriptions[key].standing = Some(standing);
        }
        if let Lane::Selected(view) = lane {
            self.feeds[feed].views.stir(view);
        }
        // What it gave back, or what was in its way, may be for others.
        self.dispatch(feed, effects);
    }

    /// Subscriptions that waited for this connection's acknowledgements go on.
    pub(in crate::broker) fn unblock(&mut self, key: Key<Connection>, effects: &mut Vec<Effect>) {
        while let Some(next) = self.clients.unblock(key, &self.limits, &self.memory) {
            self.refill(next, effects);
        }
    }

    /// Connections that waited for others' acknowledgements go on.
    pub(in crate::broker) fn wake_starved(&mut self, effects: &mut Vec<Effect>) {
        if !self.clients.is_any_starved() {
            return;
        }
        while let Some(key) = self.clients.pop_starved(&self.limits, &self.memory) {
            self.unblock(key, effects);
        }
    }
}
