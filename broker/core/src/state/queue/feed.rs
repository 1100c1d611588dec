//! An ordered stream of messages for consumers who compete for them: a queue, or the copy of a
//! topic that belongs to one durable or shared subscription.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::keyspace::failure;
use crate::keyspace::message::Log;
use crate::limits::Limits;
use crate::policy::Policy;
use crate::state::connection::Subscription;
use crate::state::entry::{Entry, Held, Memory};
use crate::state::queue::backlog::{Backlog, Loaded, Page};
use crate::state::queue::gone::Gone;
use crate::state::queue::groups::Groups;
use crate::state::queue::holes::Holes;
use crate::state::queue::ordered::OrderedGroups;
use crate::state::queue::redelivery::Failed;
use crate::state::queue::view::View;
use crate::state::queue::views::Views;
use crate::state::queue::watermark::Watermark;
use crate::state::statistics::{Counters, Oldest};
use crate::state::usage::Usage;
use crate::util::crowd::Crowd;
use crate::util::rare::Rare;
use crate::util::rest::Rest;
use crate::util::ring::Ring;
use crate::util::slab::Key;

mod owner;

pub(crate) use owner::{Durable, Owner, Queue, Shared, SharedName};

/// With priorities, every run of urgent messages in a backlog leaves a mark, although the subscriber is healthy.
const PRIORITIZED_MARKS_FACTOR: usize = 100;

/// So many returning messages of a feed are read even if memory is short.
const RETURNED_MIN: usize = 16;

/// See the head of this file.
#[derive(Debug)]
pub(crate) struct Feed {
    /// The number in the keys of its record.
    pub(crate) number: u32,
    /// Where its messages are stored.
    pub(crate) log: Log,
    pub(crate) owner: Owner,
    /// Of its queue, or of its topic.
    pub(crate) policy: Arc<Policy>,
    pub(crate) backlog: Backlog,
    /// Every message that ever came has a lower sequence.
    pub(crate) next: u64,
    pub(crate) consumers: Crowd<Subscription>,
    /// Until when the first of them waits for others, if it does.
    pub(crate) gathers_until_ms: Option<u64>,
    /// Messages of a group came back since they were offered to others.
    pub(crate) regrouped: bool,
    /// Those without a selector that may have credit, in the order of their turns.
    pub(crate) ring: Ring<Subscription>,
    /// Those who want to be the only one that gets messages.
    pub(crate) exclusives: Ring<Subscription>,
    /// Messages that were handed out while there were several lanes…
    turns: u64,
    /// …up to the last one for consumers without a selector.
    served: u64,
    /// The lane that had the last message, and how many it has had in its turn.
    streak: (Lane, usize),
    pub(crate) groups: Rare<Groups>,
    /// Set while its groups are ordered.
    pub(crate) ordered: Option<Box<OrderedGroups>>,
    /// What those with a selector see.
    pub(crate) views: Rare<Views>,
    /// Deleted, and perhaps still read.
    pub(crate) gone: Rare<Gone>,
    pub(crate) holes: Holes,
    /// What consumers gave back on purpose.
    pub(crate) failed: Rare<Failed>,
    /// Those who wait until they are drained: something may yet come from here.
    pub(crate) drains: BTreeSet<Key<Subscription>>,
    /// Browsers that wait for the commit of messages that were sent before they began.
    pub(crate) browsers: BTreeSet<Key<Subscription>>,
    pub(crate) dispatched: Watermark,
    /// The last message that somebody got, or is about to get: consumers with a selector may be far
    /// ahead of the others.
    pub(crate) reached: u64,
    /// Its record goes into the batch being built.
    pub(crate) dirty: bool,
    /// The last batch with anything of this feed.
    pub(crate) last_batch: u64,
    /// The last batch with a message of this feed.
    pub(crate) last_put: u64,
    /// Bytes of its non-persistent messages, until they are settled.
    pub(crate) volatile_bytes: usize,
    pub(crate) rest: Rest,
    /// Who counts on a queue to be there: consumers and browsers that named it, and sends in open
    /// transactions.
    pub(crate) holders: usize,
    pub(crate) in_flight: u64,
    pub(crate) enqueued: u64,
    pub(crate) dequeued: u64,
    /// When a message last left it; 0 if none has under this master.
    pub(crate) last_removal_ms: u64,
    pub(crate) counters: Counters,
    pub(crate) usage: Usage,
    pub(crate) oldest: Option<Oldest>,
    /// A consumer has returned to this durable subscription since this node became master.
    pub(crate) was_resumed: bool,
}

/// Which of a feed's messages, and for whom.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    All,
    Selected(Key<View>),
}

/// When it is whose turn: see [`Feed::turn`].
pub(crate) type Turn = (Reverse<Option<i64>>, u64, Lane);

impl Feed {
    /// A feed whose messages from `from` to below `next` are in the store, and
    /// may have been delivered below `dispatched`.
    pub(crate) fn new(
        log: Log,
        (number, mut owner): (u32, Owner),
        policy: Arc<Policy>,
        cursors: Cursors,
    ) -> Self {
        let Cursors {
            from,
            next,
            dispatched,
        } = cursors;
        let is_prioritized = policy.prioritized;
        if let Owner::Queue(queue) = &mut owner {
            queue.record.prioritize(is_prioritized);
        }
        let mut feed = Self {
            number,
            log,
            owner,
            policy,
            backlog: Backlog::new(from, next, dispatched.min(next)),
            next,
            consumers: Crowd::new(),
            gathers_until_ms: None,
            regrouped: false,
            ring: Ring::new(),
            exclusives: Ring::new(),
            turns: 0,
            served: 0,
            streak: (Lane::All, 0),
            groups: is_prioritized.then(|| Groups::new(true)).into(),
            ordered: None,
            views: Rare::default(),
            gone: Rare::default(),
            holes: Holes::default(),
            failed: Rare::default(),
            drains: BTreeSet::new(),
            browsers: BTreeSet::new(),
            dispatched: Watermark::new(dispatched),
            reached: 0,
            dirty: false,
            last_batch: 0,
            last_put: 0,
            volatile_bytes: 0,
            rest: Rest::default(),
            holders: 0,
            in_flight: 0,
            enqueued: 0,
            dequeued: 0,
            last_removal_ms: 0,
            counters: Counters::default(),
            usage: Usage::default(),
            oldest: None,
            was_resumed: false,
        };
        feed.ordered = (feed.wants_order()).then(|| Box::new(OrderedGroups::new(from..next)));
        feed
    }

    /// Whether it has its share of memory for so many bytes of non-persistent
    /// messages. One that has none takes what comes.
    pub(crate) fn has_volatile_room(&self, bytes: usize, bytes_max: usize) -> bool {
        self.volatile_bytes == 0 || self.volatile_bytes + bytes <= bytes_max
    }

    /// Where it is stored which of its messages failed.
    pub(crate) fn failures(&self) -> failure::Of {
        match &self.owner {
            Owner::Queue(_) => failure::Of::Queue(self.number),
            Owner::Durable(_) => failure::Of::Durable(self.number),
            Owner::Shared(_) => unreachable!("nothing of it is stored"),
        }
    }

    /// Whether the store should have this message, as far as its records say.
    pub(crate) fn is_alive(&self, sequence: u64) -> bool {
        let is_marked = match &self.owner {
            Owner::Queue(_) | Owner::Shared(_) => false,
            Owner::Durable(durable) => durable.marks.contains(sequence),
        };
        !is_marked && (self.backlog.lowest(self.next)..self.next).contains(&sequence)
    }

    /// Whether too much is acknowledged ahead of one open message.
    pub(crate) fn waits_for_marks(&self, marks_max: usize) -> bool {
        self.is_full_of_marks(marks_max) && self.backlog.is_oldest_open()
    }

    fn is_full_of_marks(&self, marks_max: usize) -> bool {
        match &self.owner {
            Owner::Queue(_) | Owner::Shared(_) => false,
            Owner::Durable(durable) => {
                let factor = if self.is_prioritized() {
                    PRIORITIZED_MARKS_FACTOR
                } else {
                    1
                };
                durable.marks.len() >= marks_max.saturating_mul(factor)
            }
        }
    }

    /// Suspends the priorities of a durable subscription while it has too many marks, since only finishing its
    /// oldest messages removes them. Returns whether they are suspended.
    pub(crate) fn weigh_marks(&mut self, marks_max: usize) -> bool {
        if !self.is_prioritized() || !matches!(self.owner, Owner::Durable(_)) {
            return false;
        }
        let is_full = self.is_full_of_marks(marks_max);
        self.views.keep_order(is_full);
        is_full
    }

    /// The one that alone gets messages, if some want that: it keeps this until it goes, or one
    /// with a higher priority comes.
    pub(crate) fn exclusive(&self) -> Option<Key<Subscription>> {
        self.exclusives.front()
    }

    /// Those of a lane that may have credit, in the order of their turns.
    pub(crate) fn ring(&mut self, lane: Lane) -> &mut Ring<Subscription> {
        match lane {
            Lane::All => &mut self.ring,
            Lane::Selected(view) => {
                let view = self.views.get_mut(view);
                &mut view.expect("a view is there as long as its consumers").ring
            }
        }
    }

    /// The lanes to whose consumers something may be new, in the order of their turns.
    pub(crate) fn take_stirred(&mut self) -> BTreeSet<Turn> {
        let stirred = self.views.take_stirred().into_iter();
        let lanes = stirred.map(Lane::Selected).chain([Lane::All]);
        lanes.map(|lane| self.turn(lane)).collect()
    }

    /// When it is a lane's turn: after those with a higher priority, and those that waited longer.
    pub(crate) fn turn(&mut self, lane: Lane) -> Turn {
        let served = match lane {
            Lane::All => self.served,
            Lane::Selected(view) => self.views.get(view).map_or(0, |view| view.served),
        };
        (Reverse(self.ring(lane).priority()), served, lane)
    }

    /// A lane had a message. Gives its next turn, which comes after the others' once each of its
    /// consumers has had one.
    pub(crate) fn serve(&mut self, lane: Lane) -> Turn {
        let had = if self.streak.0 == lane {
            self.streak.1
        } else {
            0
        };
        self.streak = (lane, had + 1);
        if had + 1 < self.ring(lane).first_level_len() {
            return self.turn(lane);
        }
        self.streak.1 = 0;
        self.turns += 1;
        match lane {
            Lane::All => self.served = self.turns,
            Lane::Selected(view) => {
                let view = self.views.get_mut(view);
                view.expect("its consumer is there").served = self.turns;
            }
        }
        self.turn(lane)
    }

    /// The next message of a lane, if it is in memory and committed.
    pub(crate) fn ready(&self, lane: Lane) -> Option<&Entry> {
        match lane {
            Lane::All if self.ordered.is_none() => self.backlog.ready(),
            Lane::All => (self.backlog.ready()).filter(|it| it.sequence < self.deliverable_below()),
            Lane::Selected(view) => self.views.get(view)?.next(self.deliverable_below()),
        }
    }

    /// Whether a lane will have something by itself: what is committed is being read, waits for the
    /// watermark, or lies behind more that has expired than one batch deletes.
    pub(crate) fn is_awaited(&self, lane: Lane, now_ms: u64) -> bool {
        let is_read = match (self.ready(lane), lane) {
            (Some(next), _) => {
                let is_above = next.sequence >= self.dispatched.committed;
                return next.held == Held::Stored && (is_above || next.is_expired(now_ms));
            }
            (None, Lane::All) => self.backlog.loading().is_some(),
            (None, Lane::Selected(view)) => {
                let view = self.views.get(view);
                view.is_some_and(|view| view.is_behind(self.deliverable_below()))
            }
        };
        is_read || self.failed.is_read() || self.ordered.as_ref().is_some_and(|it| it.is_reading())
    }

    /// Whether the consumers of a lane were offered all that comes before this message.
    pub(crate) fn has_passed(&self, lane: Lane, entry: &Entry) -> bool {
        match lane {
            Lane::All => self.backlog.lowest_waiting(self.next) >= entry.sequence,
            Lane::Selected(view) => {
                let view = self.views.get(view);
                view.is_none_or(|view| view.has_passed(entry))
            }
        }
    }

    /// Takes out what [`ready`](Self::ready) shows, of all lanes.
    pub(crate) fn take(&mut self, lane: Lane, memory: &mut Memory) -> Option<Entry> {
        let entry = match lane {
            Lane::All => self.backlog.take(memory)?,
            Lane::Selected(_) => {
                let entry = self.ready(lane)?.clone();
                self.backlog.taken(entry.sequence, memory);
                entry
            }
        };
        self.views.taken(entry.sequence, &entry.message, memory);
        self.dispatched.note_taken(entry.sequence);
        if matches!(self.owner, Owner::Queue(_)) {
            self.backlog.note_taken(&entry);
        }
        Some(entry)
    }

    /// The read that should be made now for a lane, if any: it is under way then.
    pub(crate) fn page(
        &mut self,
        lane: Lane,
        token: u64,
        limits: &Limits,
        memory: &mut Memory,
    ) -> Option<Page> {
        match lane {
            Lane::All => {
                let page = self.backlog.page(limits, memory)?;
                self.backlog.begin_loading(token, &page, memory);
                Some(page)
            }
            Lane::Selected(view) => {
                let visible = self.deliverable_below();
                self.views.page((view, token), visible, limits, memory)
            }
        }
    }

    /// A taken message comes back to its place.
    pub(crate) fn give_back(&mut self, entry: Entry, memory: &mut Memory) {
        self.views.put(&entry, memory);
        self.backlog.give_back(entry, memory);
    }

    /// Whether reading further messages that have to return would only fill memory.
    pub(crate) fn has_enough_returned(&self, limits: &Limits, memory: &Memory) -> bool {
        memory.windows >= limits.windows_bytes_max
            && self.views.is_empty()
            && self.returned_count() >= RETURNED_MIN
    }

    /// Returns the messages that are held for the owners of their groups to the backlog.
    pub(crate) fn recall_held(&mut self, memory: &mut Memory) {
        for (_, entry) in self.groups.take_all(memory) {
            self.give_back(entry, memory);
        }
    }

    pub(crate) fn may_expire(&self, now_ms: u64) -> bool {
        self.backlog.may_expire(now_ms)
            || self.views.may_expire(now_ms)
            || self.groups.may_expire(now_ms)
            || self
                .ordered
                .as_ref()
                .is_some_and(|it| it.may_expire(now_ms))
    }

    /// Takes out about `room` bytes that have expired in memory, as [`take`](Self::take) does.
    pub(crate) fn expire(
        &mut self,
        now_ms: u64,
        mut room: usize,
        memory: &mut Memory,
    ) -> Vec<Entry> {
        let mut expired = self.backlog.expire(now_ms, &mut room, memory);
        for entry in &expired {
            self.views.taken(entry.sequence, &entry.message, memory);
        }
        for (sequence, entry) in self.views.expired(now_ms, &mut room) {
            self.backlog.taken(sequence, memory);
            self.views.taken(sequence, &entry.message, memory);
            expired.push(entry);
        }
        expired.extend(self.groups.expire(now_ms, &mut room, memory));
        if let Some(ordered) = &mut self.ordered {
            expired.extend(ordered.expire(now_ms, &mut room, memory));
        }
        expired
    }

    /// A message of the store is done with, by this batch.
    pub(crate) fn delete(&mut self, sequence: u64, batch: u64) {
        let is_unindexed = self.ordered.as_ref().is_some_and(|it| it.is_behind());
        if !self.views.is_empty() || self.backlog.has_gap() || self.gone.is_read() || is_unindexed {
            self.gone.insert(sequence, batch);
        }
    }

    /// What was read for a lane is there, except what is not to be had.
    pub(crate) fn loaded(
        &mut self,
        lane: Lane,
        (mut loaded, more_from): (Vec<Loaded>, Option<u64>),
        limits: &Limits,
        memory: &mut Memory,
    ) {
        if let Lane::Selected(view) = lane {
            // All that was read may be done with.
            let first = loaded.first().map(|(sequence, ..)| *sequence);
            self.pass(view, first.or(more_from));
        }
        let gone = &self.gone;
        loaded.retain(|(sequence, ..)| !gone.contains(*sequence));
        let view = match lane {
            Lane::All => {
                if let Some(range) = self.backlog.gap_read(more_from) {
                    self.index_page((range, &loaded), limits, memory);
                }
                let failed = &self.failed;
                return self.backlog.page_in(loaded, more_from, failed, memory);
            }
            Lane::Selected(view) => view,
        };
        let (backlog, failed) = (&self.backlog, &self.failed);
        loaded.retain(|(sequence, ..)| !backlog.is_open(*sequence));
        let entries = loaded
            .into_iter()
            .map(|(sequence, encoded_bytes, message)| {
                let message = Arc::new(message);
                let mut entry = Entry::new(sequence, message, encoded_bytes, Held::Stored);
                (entry.deliveries, entry.failures) = backlog.counts(sequence, failed);
                entry.is_doubtful = backlog.is_doubtful(sequence);
                entry
            });
        self.views
            .page_in(view, (entries, more_from), limits, memory);
    }

    /// A view read from where the backlog would: before `first`, nothing is alive.
    fn pass(&mut self, view: Key<View>, first: Option<u64>) {
        let reading = self.views.get(view).and_then(View::reading);
        if let Some((from, to)) = reading
            && self.backlog.loading().is_none()
        {
            self.backlog.swept_through(from, first.unwrap_or(to));
        }
    }

    /// Who reads it by priority has also had what only the backlog takes for unread.
    pub(crate) fn pass_delivered(&mut self) {
        if self.is_prioritized()
            && self.backlog.loading().is_none()
            && let Some(lowest) = self.views.lowest()
        {
            self.backlog.pass(lowest);
        }
    }

    /// Whether it delivers by priority.
    pub(crate) fn is_prioritized(&self) -> bool {
        self.policy.prioritized
    }

    /// How far its watermark may go. That of a durable subscription goes ahead of what is
    /// published, so that its record need not go along with every message.
    pub(crate) fn horizon(&self) -> u64 {
        match self.owner {
            Owner::Queue(_) | Owner::Shared(_) => self.next,
            Owner::Durable(_) => u64::MAX,
        }
    }

    /// It took no notice of what came below `end`, and finds it in the store.
    pub(crate) fn catch_up(&mut self, end: u64, memory: &mut Memory) {
        if self.next < end {
            self.backlog.skip_to(self.next, end, memory);
            self.next = end;
            self.backlog.visible = end;
            // The expiry times of these messages are unknown.
            self.backlog.sweep_due_ms = 0;
        }
    }

    /// How far the watermark should be now.
    pub(crate) fn watermark_wanted(&self, step: u64) -> u64 {
        if self.consumers.is_empty() {
            return self.dispatched.proposed;
        }
        let own = self.takes_all().then(|| self.backlog.front(self.next));
        let front = own.unwrap_or_default().max(self.reached);
        let ahead = front.saturating_add(step);
        self.dispatched.proposed.max(self.horizon().min(ahead))
    }

    /// Whether a message is non-persistent and may have been delivered by an earlier master, who kept it
    /// in the store because memory was short: it is delivered once at most.
    pub(crate) fn is_lost(&self, sequence: u64, message: &Message) -> bool {
        !message.persistent && sequence < self.backlog.recovered_below
    }

    /// Whether a QoS 2 copy has expired and no master can have sent it.
    pub(crate) fn expired_unsent(&self, entry: &Entry, now_ms: u64) -> bool {
        let fields = entry.message.mqtt.as_ref();
        fields.is_some_and(|fields| (1..=now_ms).contains(&fields.expires_ms))
            && entry.deliveries == 0
            && entry.sequence >= self.backlog.recovered_below
    }

    /// Whether it is the queue of an MQTT session or shared subscription.
    pub(crate) fn is_mqtt(&self) -> bool {
        matches!(&self.owner, Owner::Queue(queue) if queue.record.is_mqtt)
    }

    /// Whether an operator lets its consumers have nothing.
    pub(crate) fn is_paused(&self) -> bool {
        match &self.owner {
            Owner::Queue(queue) => queue.record.is_paused,
            Owner::Durable(_) | Owner::Shared(_) => false,
        }
    }

    /// Whether its consumers get nothing now.
    pub(crate) fn is_held_back(&self) -> bool {
        self.gathers_until_ms.is_some() || self.is_paused()
    }

    /// Whether it has a consumer without a selector.
    pub(crate) fn takes_all(&self) -> bool {
        self.consumers.len() > self.views.consumers()
    }
}

/// Where a feed stood when it was last stored.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cursors {
    pub(crate) from: u64,
    pub(crate) next: u64,
    pub(crate) dispatched: u64,
}

impl Cursors {
    /// It never was.
    pub(crate) const NONE: Self = Self {
        from: 0,
        next: 0,
        dispatched: 0,
    };
}
