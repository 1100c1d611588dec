//! Producers that wait for room: who, for what, and in which order they go on.
//!
//! Knows nothing of what a destination holds; `broker/inbound/flow.rs` decides who waits.

mod stored;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::api::command::Command;
use crate::api::ids::Receipt;
use crate::api::refusal::Refusal;
use crate::state::connection::Connection;
use crate::state::queue::feed::Feed;
use crate::state::space::budgets::BudgetId;
use crate::state::space::ledger::Ledger;
use crate::state::temp_usage::TempUsage;
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// What may be full.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    Queue(Key<Feed>),
    Topic(Key<Topic>),
    /// A topic's own limit on what waits for its non-durable subscribers. A commit does not wait for it.
    Spill(Key<Topic>),
    /// The space that the store has for those messages.
    SpillSpace(Key<Topic>),
    Store,
    /// For what is not persistent and has no room in memory: a part of the store.
    Temp,
    /// For what cannot be stored: messages to temporary queues.
    Memory,
    /// The volume that holds the store.
    Disk,
    /// The same, for a large message or transaction whose data has already been written.
    DiskAfterWrite,
    /// What goes to the log at once. The next one has room.
    Batch,
    /// The staged transaction with this number, whose messages come first.
    Release(u64),
    /// A limit of one destination that follows the free space.
    Space(Target, SpaceLimit),
    /// A `total_bytes_max`, for the sends to one of its destinations.
    Budget(BudgetId, Target),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SpaceLimit {
    /// For its own messages, unless its policy sets a limit.
    Share,
    /// For its dead letters and scheduled messages.
    Allowance,
    /// For a send of this many bytes, while it has no consumer.
    Reserve(u32),
}

impl Place {
    /// Whether the sends that wait here would all be written to the store.
    pub(crate) fn is_in_store(self) -> bool {
        match self {
            Self::Topic(_)
            | Self::Spill(_)
            | Self::SpillSpace(_)
            | Self::Store
            | Self::Temp
            | Self::Disk
            | Self::DiskAfterWrite
            | Self::Space(..)
            | Self::Budget(..) => true,
            Self::Queue(_) | Self::Memory | Self::Batch | Self::Release(_) => false,
        }
    }
}

/// The disk has too little free space to store more messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskShortage {
    /// The free space that it must have; more than 0.
    pub free_bytes_min: u64,
    /// So little is left that large messages and transactions in progress are refused.
    pub is_exhausted: bool,
}

/// A place in a line: the first to come has the lowest number.
pub(crate) type Turn = (Place, u64);

/// What a connection asked for since one of its sends found no room.
#[derive(Debug)]
pub(crate) struct Waiting {
    pub(crate) turn: Turn,
    /// To which the first of them has no room to send.
    pub(crate) target: Target,
    /// Why, as it is told to whoever is refused in the end.
    pub(crate) refusal: Refusal,
    pub(crate) since_ms: u64,
    /// When it is refused; never if there is none.
    pub(crate) until_ms: Option<u64>,
    /// In the order in which they came; the first is the one without room.
    pub(crate) commands: VecDeque<Delayed>,
    /// Of all commands that wait.
    pub(crate) bytes: usize,
}

impl Waiting {
    /// The one without room.
    pub(crate) fn first(&self) -> Option<&Command> {
        self.commands.front().map(|first| &first.command)
    }
}

/// A command that waits.
#[derive(Debug)]
pub(crate) struct Delayed {
    /// When it came.
    pub(crate) since_ms: u64,
    pub(crate) command: Command,
}

/// All lines.
#[derive(Debug, Default)]
pub(crate) struct Flow {
    /// Bytes of all messages in the store.
    pub(crate) stored_bytes: u64,
    /// The part of them that has overflowed from memory.
    pub(crate) temp: TempUsage,
    pub(crate) ledger: Ledger,
    /// The bytes that messages could take before the disk is short of space, if that is known.
    pub(crate) disk_capacity: Option<u64>,
    /// Bytes of all commands that wait.
    pub(crate) waiting_bytes: usize,
    pub(crate) disk_shortage: Option<DiskShortage>,
    /// Set while the sends that waited for this place are admitted beyond its limit.
    pub(crate) overdrawn: Option<Place>,
    /// Set during an overdraft that must add nothing to the store.
    pub(crate) is_store_exhausted: bool,
    /// The receipts of such sends, which keep their producers waiting.
    pub(crate) delayed_receipts: BTreeMap<Key<Connection>, VecDeque<(Place, Receipt)>>,
    /// Connections that may have an acknowledgement behind a blocked send.
    pub(crate) acknowledging: BTreeSet<Key<Connection>>,
    /// Connections whose next acknowledgement follows a refused send that its client did not await.
    pub(crate) failed_results: BTreeSet<Key<Connection>>,
    /// Held connections that may have to be read again, because their acknowledgements would free space.
    pub(crate) held: BTreeSet<Key<Connection>>,
    lines: BTreeMap<Turn, Key<Connection>>,
    last_turn: u64,
    /// Where room may have been made since somebody looked.
    freed: BTreeSet<Place>,
    deadlines: BTreeSet<(u64, Turn)>,
}

impl Flow {
    /// Whether nobody waits.
    pub(crate) fn is_idle(&self) -> bool {
        self.lines.is_empty()
    }

    /// Whether an overdraft in progress lifts the limits of this place.
    pub(crate) fn lifts(&self, place: Place) -> bool {
        let stays =
            || matches!(place, Place::Release(_)) || self.is_store_exhausted && place.is_in_store();
        self.overdrawn.is_some() && !stays()
    }

    /// A connection gets in line, with the command that has no room.
    pub(crate) fn join(
        &mut self,
        key: Key<Connection>,
        (target, place, refusal): (Target, Place, Refusal),
        (since_ms, until_ms): (u64, Option<u64>),
    ) -> Waiting {
        self.last_turn += 1;
        let turn = (place, self.last_turn);
        self.lines.insert(turn, key);
        self.deadlines.extend(until_ms.map(|until| (until, turn)));
        Waiting {
            turn,
            target,
            refusal,
            since_ms,
            until_ms,
            commands: VecDeque::new(),
            bytes: 0,
        }
    }

    /// The same for what would have gone on, if there were not enough for a batch: it does so with the next one.
    pub(crate) fn join_again(
        &mut self,
        key: Key<Connection>,
        (target, refusal): (Target, Refusal),
        since_ms: u64,
    ) -> Waiting {
        self.freed.insert(Place::Batch);
        self.join(key, (target, Place::Batch, refusal), (since_ms, None))
    }

    /// One more command waits.
    pub(crate) fn push(&mut self, waiting: &mut Waiting, delayed: Delayed, bytes: usize) {
        waiting.commands.push_back(delayed);
        waiting.bytes += bytes;
        self.waiting_bytes += bytes;
    }

    /// More of them wait behind the one that has no room again. It has waited behind others before, and that counts.
    pub(crate) fn follow(
        &mut self,
        waiting: &mut Waiting,
        since_ms: u64,
        (mut commands, bytes): (VecDeque<Delayed>, usize),
    ) {
        if let Some(until_ms) = &mut waiting.until_ms {
            self.deadlines.remove(&(*until_ms, waiting.turn));
            *until_ms = since_ms.saturating_add(*until_ms - waiting.since_ms);
            self.deadlines.insert((*until_ms, waiting.turn));
        }
        waiting.since_ms = since_ms;
        for delayed in waiting.commands.drain(..).rev() {
            commands.push_front(Delayed {
                since_ms,
                ..delayed
            });
        }
        waiting.commands = commands;
        waiting.bytes += bytes;
        self.waiting_bytes += bytes;
    }

    /// Removes the commands that are selected from a line, and returns them in order.
    pub(crate) fn extract(
        &mut self,
        waiting: &mut Waiting,
        is_selected: impl Fn(&Command) -> bool,
        bytes: fn(&Command) -> usize,
    ) -> VecDeque<Delayed> {
        let all = waiting.commands.drain(..);
        let (extracted, kept): (VecDeque<_>, _) = all.partition(|it| is_selected(&it.command));
        waiting.commands = kept;
        let freed: usize = extracted.iter().map(|it| bytes(&it.command)).sum();
        waiting.bytes -= freed;
        self.waiting_bytes -= freed;
        extracted
    }

    /// A connection leaves a line: it goes on, or is gone.
    pub(crate) fn leave(&mut self, waiting: &Waiting) {
        self.lines.remove(&waiting.turn);
        self.waiting_bytes -= waiting.bytes;
        if let Some(until_ms) = waiting.until_ms {
            self.deadlines.remove(&(until_ms, waiting.turn));
        }
    }

    /// A message of a queue is gone, and it was only in memory.
    pub(crate) fn free_volatile(&mut self, queue: Key<Feed>) {
        if !self.is_idle() {
            self.freed.extend([Place::Queue(queue), Place::Memory]);
        }
    }

    /// Those who wait for this place may go on.
    pub(crate) fn free(&mut self, place: Place) {
        if !self.is_idle() {
            self.freed.insert(place);
        }
    }

    /// It is full again, or nobody waits for it.
    pub(crate) fn is_taken(&mut self, place: Place) {
        self.freed.remove(&place);
    }

    /// Who comes first where room may have been made.
    pub(crate) fn next(&mut self) -> Option<(Turn, Key<Connection>)> {
        while let Some(place) = self.freed.first().copied() {
            let mut line = self.lines.range((place, 0)..=(place, u64::MAX));
            if let Some((turn, key)) = line.next() {
                return Some((*turn, *key));
            }
            self.freed.remove(&place);
        }
        None
    }

    /// The one who is refused first, and when.
    pub(crate) fn first_deadline(&self) -> Option<(u64, Turn, Key<Connection>)> {
        let (until_ms, turn) = self.deadlines.first()?;
        Some((*until_ms, *turn, *self.lines.get(turn)?))
    }

    /// Who waits for a place, as they came.
    pub(crate) fn waiting_for(
        &self,
        place: Place,
    ) -> impl Iterator<Item = (Turn, Key<Connection>)> {
        let line = self.lines.range((place, 0)..=(place, u64::MAX));
        line.map(|(turn, key)| (*turn, *key))
    }

    /// The number of lines that wait for a [`Place::Space`] or [`Place::Budget`] of this destination.
    pub(crate) fn waiting_for_space(&self, target: Target) -> usize {
        let first = (Place::Space(target, SpaceLimit::Share), 0);
        let last = (
            Place::Space(target, SpaceLimit::Reserve(u32::MAX)),
            u64::MAX,
        );
        let budgets = self.ledger.budgets.of(target).iter();
        let in_budgets = budgets.flat_map(|id| self.waiting_for(Place::Budget(*id, target)));
        self.lines.range(first..=last).count() + in_budgets.count()
    }

    /// Everybody who waits, place by place.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (Turn, Key<Connection>)> {
        self.lines.iter().map(|(turn, key)| (*turn, *key))
    }
}
