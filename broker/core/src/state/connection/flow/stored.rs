//! Counts the bytes that enter and leave the store, and wakes the producers that wait for them.

use replicamq_proto::store::v1::Message;

use super::{Flow, Place, SpaceLimit};
use crate::keyspace::queue::Record;
use crate::message::priority::level;
use crate::state::queue::feed::Feed;
use crate::state::space::budgets::BudgetId;
use crate::state::space::ledger::Holder;
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// A queue's key, number and record.
pub(crate) type QueueRecord<'a> = (Key<Feed>, u32, &'a mut Record);

impl Flow {
    /// A destination has stored more bytes.
    #[inline]
    pub(crate) fn add_stored(&mut self, target: Target, bytes: u64) {
        self.stored_bytes += bytes;
        self.ledger.budgets.resize(target, bytes.cast_signed());
    }

    /// Counts a message that a queue has stored.
    #[inline]
    pub(crate) fn add_to_queue(
        &mut self,
        (key, number, record): QueueRecord<'_>,
        sequence: u64,
        message: &Message,
        bytes: usize,
    ) {
        record.add(bytes, message.expires_ms);
        record.place(sequence, level(message));
        let (target, bytes) = (Target::Queue(key), bytes as u64);
        self.add_stored(target, bytes);
        self.temp.add(target, sequence, message, bytes);
        if message.account != 0 {
            let holder = Holder::Queue(key, number);
            record.charged_bytes += self.ledger.charge(holder, message.account, bytes);
        }
    }

    /// The inverse of [`Self::add_to_queue`].
    #[inline]
    pub(crate) fn remove_from_queue(
        &mut self,
        (key, number, record): QueueRecord<'_>,
        sequence: u64,
        message: &Message,
        bytes: usize,
    ) {
        let freed = record.remove(sequence, bytes);
        record.displace(level(message));
        self.free_of(key, freed);
        self.temp
            .remove(Target::Queue(key), sequence, message, bytes as u64);
        if record.depth == 0 && !self.is_idle() {
            // An empty queue may pass a full budget.
            let (target, budgets) = (Target::Queue(key), &self.ledger.budgets);
            self.freed.extend(
                budgets
                    .of(target)
                    .iter()
                    .map(|id| Place::Budget(*id, target)),
            );
        }
        if record.charged_bytes > 0 {
            let holder = Holder::Queue(key, number);
            let refunded = self.ledger.refund(holder, message.account, bytes as u64);
            record.charged_bytes = record.charged_bytes.saturating_sub(refunded);
            if record.depth == 0 {
                self.close_accounts(holder, record);
            }
        }
    }

    /// A queue's messages were deleted without being read, except the `left` stored ones that are in flight.
    pub(crate) fn clear_queue(&mut self, (key, number, record): QueueRecord<'_>, left: u64) {
        self.close_accounts(Holder::Queue(key, number), record);
        self.free_of(key, record.keep(left));
        self.temp.truncate(Target::Queue(key), 0);
        self.free_volatile(key);
    }

    fn close_accounts(&mut self, holder: Holder, record: &mut Record) {
        self.ledger.close_all(holder);
        record.charged_bytes = 0;
    }

    fn free_of(&mut self, queue: Key<Feed>, bytes: u64) {
        self.free_stored(Target::Queue(queue), bytes);
        self.free(Place::Queue(queue));
    }

    /// So many bytes are gone from the store, that a topic had there.
    pub(crate) fn free_of_topic(&mut self, topic: Key<Topic>, bytes: u64) {
        self.free_stored(Target::Topic(topic), bytes);
        self.free(Place::Topic(topic));
    }

    /// The inverse of [`Self::add_stored`]. The limits of other destinations rise too, which the periodic check finds.
    pub(crate) fn free_stored(&mut self, target: Target, bytes: u64) {
        self.stored_bytes -= bytes;
        self.ledger.budgets.resize(target, -bytes.cast_signed());
        if bytes > 0 && !self.is_idle() {
            let share = Place::Space(target, SpaceLimit::Share);
            self.freed
                .extend([Place::Store, Place::Temp, Place::DiskAfterWrite, share]);
            for id in self.ledger.budgets.of(target).to_vec() {
                self.wake_budget(id);
            }
        }
    }

    /// Wakes the producers of one destination of a budget. The destinations take turns, so that a busy one cannot take
    /// all the space that becomes free.
    fn wake_budget(&mut self, id: BudgetId) {
        let before = |target| match self
            .lines
            .range(..(Place::Budget(id, target), 0))
            .next_back()
        {
            Some(((Place::Budget(found, target), _), _)) if *found == id => Some(*target),
            _ => None,
        };
        let woken = self.ledger.budgets.last_woken(id);
        *woken = woken
            .and_then(before)
            .or_else(|| before(Target::Topic(Key::nothing())));
        self.freed
            .extend(woken.map(|target| Place::Budget(id, target)));
    }
}
