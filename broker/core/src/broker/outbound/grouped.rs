//! Dispatches the messages that have a group: to the group's owner, and in an ordered queue one at a time.

use bytes::Bytes;

use crate::api::command::{AcknowledgeMode, Disposition};
use crate::api::effect::Effect;
use crate::broker::commit::read;
use crate::broker::{Broker, LoadFor};
use crate::state::connection::{Clients, Room, Subscription};
use crate::state::queue::feed::{Feed, Lane};
use crate::state::queue::groups::{self, Group};
use crate::state::queue::ordered::PassOver;
use crate::state::reached;
use crate::state::transaction::Acknowledged;
use crate::util::slab::Key;
use crate::util::work;

/// The consumers that are compared for a free group of an ordered queue, in the order of their turns.
const CANDIDATES_MAX: usize = 64;

impl Clients {
    /// Whether no acknowledgement will ever show that a consumer's application has finished a message.
    fn keeps_groups(&self, consumer: Key<Subscription>) -> bool {
        let subscription = &self.subscriptions[self.head_of(consumer)];
        subscription.mode == AcknowledgeMode::Auto || subscription.stream.is_some()
    }

    /// Whether the next message of a consumer's last group waits for the consumer's next acknowledgement, after which
    /// any consumer may get it.
    fn will_free_group(&self, feed: &Feed, consumer: Key<Subscription>) -> bool {
        let ordered = feed.ordered.as_ref().filter(|_| feed.consumers.len() > 1);
        let acknowledged = ordered.and_then(|it| it.last_consumers.delivery_of(consumer));
        acknowledged.is_some_and(|acknowledged| {
            let latest = self.subscriptions[consumer].outstanding.last_key_value();
            latest.is_some_and(|(latest, _)| *latest > acknowledged)
        })
    }

    /// The measure by which the least busy consumer gets a free group.
    fn load(&self, feed: &Feed, consumer: Key<Subscription>) -> usize {
        if feed.ordered.is_none() {
            return feed.groups.owned_by(consumer);
        }
        match self.subscriptions[self.head_of(consumer)].outstanding.len() {
            0 => feed.has_message_coming(consumer).into(),
            outstanding => outstanding + 1,
        }
    }
}

impl Broker {
    /// Hands the next message of a lane to the owner of its group, or chooses one. False if too much waits for owners.
    pub(super) fn hand_to_group(
        &mut self,
        (key, lane): (Key<Feed>, Lane),
        (group, turn): (Group, Key<Subscription>),
        effects: &mut Vec<Effect>,
    ) -> bool {
        let feed = &mut self.feeds[key];
        match feed.pass_over(lane, self.now_ms, &self.limits, &mut self.memory) {
            PassOver::Unneeded => {}
            PassOver::Done => return true,
            PassOver::Later => return false,
        }
        if feed.exclusive().is_some() {
            // It gets all groups.
            self.hand_to_turn(key, lane, turn, effects);
            return true;
        }
        let (next, is_ordered) = (feed.ready(lane), feed.ordered.is_some());
        let (next, owner) = (next.expect("a message was ready"), feed.owner_of(group));
        // Its owner may have a selector.
        let wants =
            |owner: &Key<Subscription>| self.clients.subscriptions[*owner].wants(&next.message);
        let is_unwanted = owner.is_some_and(|owner| !wants(&owner));
        let owner = owner.filter(wants);
        // The owner's own lane may not have read the earlier messages yet.
        let is_early = owner.is_some_and(|owner| {
            let own = self.clients.subscriptions[owner].lane;
            !is_ordered && own != lane && !feed.has_passed(own, next)
        });
        let waits = owner.is_some_and(|owner| {
            is_early
                || feed.groups.has_before(owner, next)
                || self.clients.will_free_group(feed, owner)
                || self.clients.room(owner, &self.limits, &self.memory) != Room::Free
        });
        if waits && !feed.groups.has_room(&self.limits) {
            self.reached.note(reached::GROUP_BACKLOG, self.now_ms);
            if let Lane::Selected(view) = lane {
                feed.views.stir(view);
            }
            return false;
        }
        let to = match owner {
            Some(owner) => owner,
            None if is_unwanted && !is_ordered => turn,
            None => self.owner_for_free_group(key, lane, turn),
        };
        let feed = &mut self.feeds[key];
        let entry = feed.take(lane, &mut self.memory);
        let entry = entry.expect("a message was ready");
        if let Some(ordered) = feed.ordered.as_mut().filter(|_| is_unwanted) {
            ordered.last_consumers.release(group);
        }
        if is_ordered && self.clients.keeps_groups(to) || !is_ordered && !is_unwanted {
            feed.groups
                .assign((group, entry.sequence), to, &mut self.memory);
            let is_unfinished = |it| feed.backlog.is_open(it) && !feed.failed.is_waiting(it);
            if feed
                .groups
                .trim(is_unfinished, &self.limits, &mut self.memory)
            {
                self.reached.note(reached::GROUPS, self.now_ms);
            }
        }
        if waits {
            feed.groups.hold(to, entry, &mut self.memory);
            if is_early {
                feed.groups.note_early(to);
            }
            return true;
        }
        if to == turn || is_ordered && owner.is_none() {
            self.clients.end_turn(feed.ring(lane));
        }
        self.deliver(key, to, entry, effects);
        true
    }

    /// The least busy consumer among those of the highest priority that have credit.
    fn owner_for_free_group(
        &mut self,
        key: Key<Feed>,
        lane: Lane,
        turn: Key<Subscription>,
    ) -> Key<Subscription> {
        let feed = &mut self.feeds[key];
        let mut best = (self.clients.load(feed, turn), turn);
        if best.0 == 0 {
            return turn;
        }
        let most = feed.ordered.as_ref().map_or(usize::MAX, |_| CANDIDATES_MAX);
        let candidates: Vec<_> = feed.ring(lane).first_level().take(most).collect();
        for candidate in candidates {
            let load = self.clients.load(feed, candidate);
            if load < best.0
                && self.clients.room(candidate, &self.limits, &self.memory) == Room::Free
            {
                best = (load, candidate);
            }
        }
        best.1
    }

    /// Delivers the messages that another lane reached before their owner's lane did.
    pub(super) fn hand_out_early(&mut self, key: Key<Feed>, effects: &mut Vec<Effect>) -> bool {
        let mut is_any = false;
        let Some(groups) = self.feeds[key].groups.used() else {
            return false;
        };
        for owner in groups.take_early() {
            is_any |= self.hand_out_held(key, owner, effects);
        }
        is_any
    }

    /// Delivers the messages that are held for the owner of their groups. Returns false if it can take none.
    pub(super) fn hand_out_held(
        &mut self,
        key: Key<Feed>,
        owner: Key<Subscription>,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let mut is_any = false;
        while let feed = &mut self.feeds[key]
            && let Some(next) = feed.groups.first(owner)
            && !feed.is_held_back()
        {
            let lane = self.clients.subscriptions[owner].lane;
            if feed.ordered.is_none() && !feed.has_passed(lane, next) {
                feed.groups.note_early(owner);
                break;
            }
            if self.clients.withholds(key, next, owner)
                || self.clients.will_free_group(feed, owner)
                || self.clients.room(owner, &self.limits, &self.memory) != Room::Free
            {
                break;
            }
            let entry = feed.groups.take(owner, &mut self.memory);
            let entry = entry.expect("it was just seen");
            if entry.is_expired(self.now_ms) {
                self.expire(key, &entry);
            } else {
                self.deliver(key, owner, entry, effects);
            }
            is_any = true;
        }
        is_any
    }

    /// Dispatches an ordered queue, and begins the reads that its groups need.
    pub(super) fn dispatch_ordered(&mut self, key: Key<Feed>, effects: &mut Vec<Effect>) {
        let committed = self.outbox.committed();
        loop {
            let feed = &mut self.feeds[key];
            for head in feed.release_heads(committed, self.now_ms, &self.limits, &mut self.memory) {
                self.put_back(key, head);
            }
            self.dispatch_lanes(key, effects);
            // A blocked group is passed over even while every consumer is busy.
            let (feed, mut has_more) = (&mut self.feeds[key], false);
            self.dispatcher.paced.remove(&key);
            while feed.takes_all() && !(has_more && work::is_step_used_up()) {
                match feed.pass_over(Lane::All, self.now_ms, &self.limits, &mut self.memory) {
                    PassOver::Unneeded => break,
                    PassOver::Done => has_more = true,
                    PassOver::Later => {
                        self.dispatcher.paced.insert(key);
                        break;
                    }
                }
            }
            if has_more && feed.has_heads_to_release(self.outbox.number()) {
                self.outbox.urge();
            }
            if !(std::mem::take(&mut feed.regrouped)
                | has_more
                | feed.has_heads_to_release(committed))
            {
                break;
            }
            if work::is_step_used_up() {
                self.defer_dispatch(key);
                break;
            }
        }
        if self.feeds[key].end_order_if_unwanted(&mut self.memory) {
            return self.defer_dispatch(key);
        }
        let feed = &mut self.feeds[key];
        while let Some(page) =
            feed.order_page(self.loads.next_token(), &self.limits, &mut self.memory)
        {
            feed.gone.read_begins(self.loads.next_token(), committed);
            effects.push(self.loads.begin(LoadFor::Ordered(key), feed.log, &page));
        }
        if feed.is_at_order_limit() {
            self.reached.note(reached::ORDERED_MESSAGES, self.now_ms);
        }
    }

    /// Lets the ordered queues that wait for space in their cache look again, since their consumers may have stopped.
    pub(super) fn resume_paced(&mut self) {
        while let Some(key) = self.dispatcher.paced.pop_first() {
            self.defer_dispatch(key);
        }
    }

    /// The answer to a read of an ordered queue.
    pub(in crate::broker) fn ordered_loaded(
        &mut self,
        (token, key): (u64, Key<Feed>),
        (mut pairs, more): (Vec<(Bytes, Bytes)>, bool),
        effects: &mut Vec<Effect>,
    ) {
        // A full batch has no space for dead letters.
        let now_ms = if self.is_batch_full() { 0 } else { self.now_ms };
        let Some(feed) = self.feeds.get_mut(key) else {
            return;
        };
        let sequence = |key: &Bytes| feed.log.parse(key).expect("the key is in the range");
        let more_from = pairs
            .last()
            .filter(|_| more)
            .map(|(key, _)| sequence(key) + 1);
        let ordered = feed.ordered.as_ref().expect("it stays while it reads");
        pairs.retain(|(key, _)| ordered.needs(token, sequence(key)));
        let page = (read(feed, pairs, &self.outbox.encoder.bodies), more_from);
        let found = feed.order_loaded((token, now_ms), page, &self.limits, &mut self.memory);
        feed.gone.read_ends(token, self.outbox.committed());
        self.dispatcher.drains.append(&mut feed.drains);
        for head in found.heads {
            self.put_back(key, head);
        }
        for entry in &found.expired {
            self.expire(key, entry);
        }
        self.dispatch(key, effects);
    }

    /// A consumer of an ordered queue has accepted or rejected a delivery, so its work on the previous one is over.
    /// It keeps the group of an accepted one.
    pub(super) fn note_last_consumer(&mut self, key: Key<Feed>, settled: &Acknowledged) {
        let Some(subscription) = self.clients.subscriptions.get(settled.subscription) else {
            return;
        };
        let consumer = match &subscription.bundle {
            Some(bundle) => bundle.members.get(&key).copied(),
            None => Some(settled.subscription),
        };
        let feed = &mut self.feeds[key];
        let consumer = consumer.filter(|it| !self.clients.keeps_groups(*it));
        let (Some(ordered), Some(consumer)) = (&mut feed.ordered, consumer) else {
            return;
        };
        ordered.last_consumers.forget(consumer);
        if settled.disposition == Disposition::Accepted
            && let Some(group) = groups::group(&settled.entry.message)
        {
            ordered
                .last_consumers
                .insert(consumer, group, settled.delivery);
        }
        for entry in feed.groups.forget(consumer, &mut self.memory) {
            feed.give_back(entry, &mut self.memory);
        }
    }
}
