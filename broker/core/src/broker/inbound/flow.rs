//! Producers wait while there is no room for what they send, or are refused, as the policy of its
//! destination says.
//!
//! A limit is reached by the message that fills it up, and so passed by one message or one
//! transaction at the most: nothing is too large for an empty queue, and a transaction happens as a
//! whole or waits as a whole. Behind a send that waits, whatever its connection asks waits too, in
//! order; `results.rs` has the rules for acknowledgements. Everybody else goes on.
//!
//! A connection of a JMS client is that of many sessions, which know nothing of each other: behind a
//! send only those wait that go to the same destination.

mod bound;
mod commands;
mod overdraft;
mod results;
mod usage;

use std::cell::{LazyCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use replicamq_proto::store::v1::Message;

use crate::api::command::{Command, Disposition, Send};
use crate::api::effect::Effect;
use crate::api::ids::ConnectionId;
use crate::api::refusal::Refusal;
use crate::broker::inbound::route::Route;
use crate::broker::{Broker, owed};
use crate::policy::Policy;
use crate::state::body::external_bytes;
use crate::state::connection::flow::{Delayed, Place, SpaceLimit, Turn};
use crate::state::connection::ranges::results::JmsResult;
use crate::state::connection::{Connection, Source};
use crate::state::entry::{Held, cost};
use crate::state::outbox::Safe;
use crate::state::queue::feed::Owner;
use crate::state::topic::Topic;
use crate::state::transaction::{Prepared, Target, Transaction};
use crate::util::slab::Key;
use bound::stored_size;
pub(in crate::broker) use commands::bytes;
use commands::{line, passes};
pub(in crate::broker) use results::keep_jobs;

/// Connections that go on at a time, when a lot of room was made at once; the others follow with
/// whatever happens next.
const ADMITTED_MAX: usize = 100;

impl Broker {
    /// Gives back the command, unless it has to wait behind others of its connection.
    pub(in crate::broker) fn line_up(
        &mut self,
        id: ConnectionId,
        command: Command,
        effects: &mut Vec<Effect>,
    ) -> Option<Command> {
        if self.flow.is_idle() {
            return Some(command);
        }
        let Some(connection) = self.clients.by_id.get(&id).copied() else {
            return Some(command);
        };
        let since_ms = self.now_ms;
        if passes(&command) {
            let passed = self.follow_results(connection, Delayed { since_ms, command }, effects);
            if passed.is_none() {
                self.admit_results(connection, false, effects);
            }
            return passed;
        }
        let Some(line) = line(&self.clients.connections[connection], &command) else {
            if let Command::Unsubscribe { .. } = command {
                self.admit_results(connection, true, effects);
            }
            return Some(command);
        };
        self.append(connection, line, Delayed { since_ms, command }, effects);
        None
    }

    /// One more command waits; after too many its connection is read no further. A session of a JMS client that
    /// waits for the answer sends no more by itself, and another one may acknowledge what makes the room.
    fn append(
        &mut self,
        key: Key<Connection>,
        line: usize,
        delayed: Delayed,
        effects: &mut Vec<Effect>,
    ) {
        let connection = &mut self.clients.connections[key];
        let command = &delayed.command;
        let bytes = bytes(command);
        // A large body has been stored already, and the next one must not follow it.
        let is_large =
            matches!(command, Command::Send(send) if send.message.external_body.is_some());
        let is_awaited = connection.behavior.awaits_receipts && owed(command).is_some();
        self.flow
            .push(&mut connection.waiting[line], delayed, bytes);
        let limits = &self.limits;
        let is_much = is_large
            || self.flow.waiting_bytes >= limits.waiting_memory_bytes
            || connection.has_many_waiting(limits);
        let is_too_much = self.flow.waiting_bytes >= limits.waiting_bytes_max / 2;
        if (is_much && !is_awaited || is_too_much) && !connection.is_held {
            connection.is_held = true;
            effects.push(Effect::Hold {
                connection: connection.id,
            });
        }
        if connection.is_held {
            self.flow.held.insert(key);
        }
    }

    /// What has no room for a message to this target.
    pub(in crate::broker) fn full(&self, target: Target, message: &Message) -> Option<Place> {
        self.full_unless(target, (message, message.persistent), |_| false)
    }

    /// The same for a copy with its own persistence, which some limits may not apply to.
    pub(in crate::broker) fn full_unless(
        &self,
        target: Target,
        copy: (&Message, bool),
        is_exempt: impl Fn(Place) -> bool,
    ) -> Option<Place> {
        if !self.is_known(target) {
            // It was temporary: nothing will come there.
            return None;
        }
        if let Some(release) = self.staging.blocking(target).filter(|it| !is_exempt(*it)) {
            return Some(release);
        }
        let blocks = |place| self.is_full(place) && !is_exempt(place);
        let needs_store = || self.needs_store(target, copy);
        let own = match target {
            Target::Queue(key) => Place::Queue(key),
            Target::Topic(key) => Place::Topic(key),
        };
        if blocks(own) && (matches!(target, Target::Queue(_)) || needs_store()) {
            return Some(own);
        }
        let store = if copy.1 { Place::Store } else { Place::Temp };
        if self.is_temporary(target) {
            if blocks(Place::Memory) {
                return Some(Place::Memory);
            }
        } else if blocks(store) && needs_store() {
            return Some(store);
        } else if self.is_space_contested() {
            let applies = |place| place != Place::Space(target, SpaceLimit::Share) || needs_store();
            let full = self
                .space_limits(target)
                .find(|it| blocks(*it) && applies(*it));
            if full.is_some() {
                return full;
            }
        }
        match target {
            Target::Topic(key) => self.spill_full(key).filter(|it| !is_exempt(*it)),
            Target::Queue(_) => None,
        }
    }

    /// What is not persistent is stored, too, where memory is short or nobody listens; and of a topic only what
    /// durable subscriptions are to have.
    pub(in crate::broker) fn needs_store(
        &self,
        target: Target,
        (message, is_persistent): (&Message, bool),
    ) -> bool {
        match target {
            Target::Queue(key) => {
                is_persistent
                    || message.external_body.is_some()
                    || !self.has_volatile_room(key, cost(message.encoded_len()))
            }
            Target::Topic(key) => self.is_for_store(key, message, message.encoded_len()),
        }
    }

    /// The same for all that a send goes to.
    pub(in crate::broker) fn full_on(
        &self,
        route: &Route,
        message: &Message,
    ) -> Option<(Target, Place)> {
        let bytes = stored_size(message, route.copies());
        let is_large = self.is_large_for_store(bytes);
        route.awaited(message).find_map(|(target, is_persistent)| {
            let copy = (message, is_persistent);
            let full = self.full_unless(target, copy, |_| false);
            let reserve = || is_large.then(|| self.reserve_for(target, copy, bytes))?;
            Some((target, full.or_else(reserve)?))
        })
    }

    /// The same for a transaction. What it takes from a queue makes room there, and in the store for as much:
    /// else those who could empty a full one would wait for each other.
    pub(in crate::broker) fn full_for(&self, transaction: &Transaction) -> Option<(Target, Place)> {
        let taken = transaction.acknowledged.iter().map(|one| one.source);
        let taken: BTreeSet<Source> = taken.collect();
        let is_taken =
            |target| matches!(target, Target::Queue(key) if taken.contains(&Source::Feed(key)));
        let makes_room = LazyCell::new(|| self.makes_room(transaction));
        let relieved = RefCell::new(BTreeMap::new());
        let is_exempt = |place| {
            if !matches!(place, Place::Space(..) | Place::Budget(..)) {
                return matches!(place, Place::Spill(_))
                    || (matches!(place, Place::Store | Place::Temp) && *makes_room);
            }
            let mut relieved = relieved.borrow_mut();
            let is_retry = matches!(place, Place::Space(_, SpaceLimit::Allowance));
            (is_retry || *makes_room)
                && *relieved
                    .entry(place)
                    .or_insert_with(|| self.relieves(transaction, place))
        };
        let now = transaction.sends.iter().filter(|it| it.plan.is_none());
        let copies = now.flat_map(|it| {
            it.modes()
                .map(|(target, mode)| (target, (&it.message, mode)))
        });
        // One message stands for all staged sends to a destination.
        let stand_ins = [false, true].map(|persistent| Message {
            persistent,
            ..Message::default()
        });
        let staged = transaction.staged.iter().flat_map(|staged| &staged.targets);
        let staged =
            staged.map(|(target, mode)| (*target, (&stand_ins[usize::from(*mode)], *mode)));
        let bytes = transaction.sent_bytes;
        let is_large = self.is_large_for_store(bytes) && !*makes_room;
        let mut copies = copies
            .chain(staged)
            .filter(|(target, _)| !is_taken(*target));
        let full = copies.find_map(|(target, copy)| {
            let full = self.full_unless(target, copy, is_exempt);
            let reserve = || is_large.then(|| self.reserve_for(target, copy, bytes))?;
            Some((target, full.or_else(reserve)?))
        });
        let mut later = transaction
            .sends
            .iter()
            .filter(|it| it.plan.is_some() && !is_taken(it.target));
        full.or_else(|| {
            later.find_map(|it| Some((it.target, self.full_for_schedule(it.target, is_exempt)?)))
        })
        .or_else(|| self.disk_full_for(transaction))
    }

    /// Whether a transaction may pass a limit on space, because it consumes messages that count against it.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the caller passes no other place"
    )]
    fn relieves(&self, transaction: &Transaction, place: Place) -> bool {
        let (ledger, mut taken) = (&self.flow.ledger, transaction.acknowledged.iter());
        match place {
            Place::Space(target, SpaceLimit::Allowance) => {
                taken.any(|it| ledger.is_of(it.entry.message.account, self.address(target)))
            }
            Place::Budget(id, _) => taken.any(|it| {
                let account = it.entry.message.account;
                it.feed()
                    .is_some_and(|feed| ledger.counts_towards(id, feed, account))
            }),
            // A full store leaves no destination a share.
            _ => self.is_full(Place::Store),
        }
    }

    /// The limit that keeps a message for this target out of the schedule.
    pub(in crate::broker) fn full_for_schedule(
        &self,
        target: Target,
        is_exempt: impl Fn(Place) -> bool,
    ) -> Option<Place> {
        if !self.is_known(target) {
            return None;
        }
        let share = Place::Space(target, SpaceLimit::Share);
        let mut places = [Place::Store].into_iter().chain(self.space_limits(target));
        places.find(|it| *it != share && self.is_full(*it) && !is_exempt(*it))
    }

    /// The limit that keeps a due message in the schedule. The last delivery to one destination only moves its bytes.
    /// Other deliveries add to the store, but an empty destination takes them, so that consumers can drain the schedule.
    pub(in crate::broker) fn full_for_job(
        &self,
        prepared: &Prepared,
        is_last: bool,
    ) -> Option<Place> {
        let is_move = is_last && prepared.copies.is_empty();
        prepared.modes().find_map(|(target, is_persistent)| {
            let is_exempt = |place| {
                // Without a limit of its own, `Temp` is the store's.
                let is_shared =
                    matches!(place, Place::Store | Place::Space(..) | Place::Budget(..))
                        || (place == Place::Temp && self.is_full(Place::Store));
                matches!(place, Place::Space(_, SpaceLimit::Allowance))
                    || (is_shared && (is_move || self.own_bytes(target) == 0))
            };
            self.full_unless(target, (&prepared.message, is_persistent), is_exempt)
        })
    }

    /// Whether a transaction takes at least as much from the store as it brings.
    pub(in crate::broker) fn makes_room(&self, transaction: &Transaction) -> bool {
        let taken = transaction.acknowledged.iter().filter(|one| {
            // What a durable subscription is done with may still be for others; a temporary queue may be gone.
            let feed = one.feed().and_then(|feed| self.feeds.get(feed));
            matches!(feed.map(|feed| &feed.owner), Some(Owner::Queue(_)))
                && one.entry.held == Held::Stored
                && one.disposition == Disposition::Accepted
        });
        let taken: usize = taken
            .map(|one| one.entry.bytes + external_bytes(&one.entry.message))
            .sum();
        let sent = transaction.sends.iter();
        let sent: usize = sent
            .map(|send| send.cost() + external_bytes(&send.message))
            .sum();
        let staged = transaction
            .staged
            .as_ref()
            .map_or(0, |_| transaction.sent_bytes);
        taken as u64 >= staged.max(sent as u64)
    }

    /// A send, or the commit of some, finds no room: it waits, or is refused.
    pub(in crate::broker) fn wait(
        &mut self,
        key: Key<Connection>,
        mut command: Command,
        (target, place): (Target, Place),
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        if self.network.retries(key) || self.is_own_session_queue(key, place) {
            return Err(self.why_full(place));
        }
        if let Command::Send(send) = &mut command
            && self.flow.waiting_bytes >= self.limits.waiting_memory_bytes
            && self.check_overdraft().is_ok()
        {
            self.detach_body(&mut send.message);
        }
        if let Place::Queue(_)
        | Place::Topic(_)
        | Place::Spill(_)
        | Place::SpillSpace(_)
        | Place::Space(..)
        | Place::Budget(..) = place
        {
            self.tell_full((key, &command), target);
        }
        let refusal = self.why_full(place);
        let policy = self.policy_of(target);
        // A release ends by itself, so no policy about missing space applies.
        let lacks_space = !matches!(place, Place::Release(_));
        let patience_ms = if lacks_space {
            policy.send_fail_if_no_space_after_ms
        } else {
            0
        };
        let has_room = self.flow.waiting_bytes + bytes(&command) <= self.limits.waiting_bytes_max;
        if (lacks_space && policy.send_fail_if_no_space) || !has_room {
            return Err(refusal);
        }
        effects.push(Effect::Waits {
            connection: self.clients.connections[key].id,
            peer: self.clients.connections[key].peer.clone(),
            reason: refusal.clone(),
        });
        let until_ms = (patience_ms > 0).then(|| self.now_ms.saturating_add(patience_ms));
        let times = (self.now_ms, until_ms);
        self.count_blocked_send(target);
        let waiting = self.flow.join(key, (target, place, refusal), times);
        let lines = &mut self.clients.connections[key].waiting;
        lines.push(waiting);
        let last = lines.len() - 1;
        let since_ms = self.now_ms;
        self.append(key, last, Delayed { since_ms, command }, effects);
        Ok(Safe::Later)
    }

    /// Whether nothing new would be stored: the first one was. Asked where there is no room only.
    pub(in crate::broker) fn is_repetition(&self, send: &Send) -> bool {
        let digest = |key| self.digest(&send.message.destination, key);
        let plain = send.duplicate_key.as_deref().map(digest);
        let digest = self.effective_digest(plain, self.chosen_id(send));
        digest.is_some_and(|digest| self.duplicates.contains(digest))
    }

    pub(in crate::broker) fn policy_of(&self, target: Target) -> &Policy {
        match target {
            Target::Queue(key) => &self.feeds[key].policy,
            Target::Topic(key) => &self.topics[key].policy,
        }
    }

    /// Whether what a topic keeps may be in the way of others.
    pub(in crate::broker) fn is_crowded(&self, key: Key<Topic>) -> bool {
        let places = [Place::Store, Place::Temp, Place::Disk, Place::Topic(key)];
        let space = self
            .is_space_contested()
            .then(|| self.space_limits(Target::Topic(key)));
        let mut places = places.into_iter().chain(space.into_iter().flatten());
        places.any(|place| self.is_full(place))
    }

    /// What durable subscriptions are done with is deleted in large parts; not while it is in the way
    /// of others. Those need not wait in a line: what was scheduled comes again by itself.
    pub(in crate::broker) fn trim_for_room(&mut self, key: Key<Topic>) {
        if self.is_temporary(Target::Topic(key)) || !self.is_crowded(key) {
            return;
        }
        let slowest = self.slowest(key);
        let record = &self.topics[key].record;
        if slowest.unwrap_or(record.next_sequence) > record.trimmed {
            self.outbox.touch_topic(key, &mut self.topics);
        }
    }

    /// Those who waited for room go on, as long as there is some.
    pub(in crate::broker) fn admit(&mut self, effects: &mut Vec<Effect>) {
        if !self.flow.delayed_receipts.is_empty() {
            self.confirm_within_limits(effects);
        }
        if !self.flow.held.is_empty() {
            self.release_consumers(effects);
        }
        for _ in 0..ADMITTED_MAX {
            if self.is_batch_full() {
                return;
            }
            let Some((turn, key)) = self.flow.next() else {
                return;
            };
            let (place, _) = turn;
            if self.is_full(place) {
                self.flow.is_taken(place);
            } else {
                self.go_on((key, turn), false, effects);
            }
        }
    }

    /// Wakes the producers whose limits have risen because other destinations, the schedule or the disk freed space.
    pub(in crate::broker) fn review_shared_limits(&mut self) {
        let mut places: Vec<Place> = self.flow.waiting().map(|((place, _), _)| place).collect();
        places.dedup();
        for place in places {
            let is_shared = matches!(
                place,
                Place::Store | Place::SpillSpace(_) | Place::Space(..) | Place::Budget(..)
            );
            if is_shared && !self.is_full(place) {
                self.flow.free(place);
            }
        }
    }

    /// What is not persistent waits for the store only as long as memory is short.
    pub(in crate::broker) fn admit_to_memory(&mut self, effects: &mut Vec<Effect>) {
        let waiting: Vec<(Turn, Key<Connection>)> = self.flow.waiting_for(Place::Temp).collect();
        for (turn, key) in waiting {
            if self.is_batch_full() {
                return;
            }
            if self.has_room(key, turn) {
                self.go_on((key, turn), false, effects);
            }
        }
    }

    /// Whether there is room by now for what waits for [`Place::Temp`].
    fn has_room(&self, key: Key<Connection>, turn: Turn) -> bool {
        let Some(waiting) = self.clients.connections[key].waiting_since(turn) else {
            return false;
        };
        let first = waiting.first();
        if let Some(Command::Send(send)) = first {
            return self
                .full_unless(waiting.target, (&send.message, false), |_| false)
                .is_none();
        }
        let full = if let Some(Command::Commit { transaction, .. }) = first {
            let open = self.opened(key, *transaction);
            open.and_then(|key| self.full_for(&self.transactions[key]))
        } else if let Some(Command::Xa(xa)) = first {
            self.full_for_branch(xa)
        } else {
            None
        };
        full.is_none()
    }

    /// Refuses those who have waited for too long, or may have: the calendar was put back.
    pub(in crate::broker) fn refuse_late(&mut self, effects: &mut Vec<Effect>) {
        while let Some((until_ms, turn, key)) = self.flow.first_deadline() {
            let waiting = self.clients.connections[key].waiting_since(turn);
            let since_ms = waiting.map_or(0, |waiting| waiting.since_ms);
            if (since_ms..until_ms).contains(&self.now_ms) {
                return;
            }
            self.go_on((key, turn), true, effects);
        }
    }

    /// A connection does what waits in a line, until one of its sends has no room again, or there is enough for
    /// a batch. `is_late`: the first is refused.
    pub(super) fn go_on(
        &mut self,
        (key, turn): (Key<Connection>, Turn),
        is_late: bool,
        effects: &mut Vec<Effect>,
    ) {
        let connection = &mut self.clients.connections[key];
        let lines = &mut connection.waiting;
        let line = lines.iter().position(|waiting| waiting.turn == turn);
        let waiting = lines.remove(line.expect("each line is that of a connection"));
        let others = lines.len();
        let (connection, results) = (connection.id, connection.behavior.pending_results);
        self.end_blocking(&waiting);
        let (mut commands, mut left) = (waiting.commands, waiting.bytes);
        if is_late && let Some(Delayed { command, .. }) = commands.pop_front() {
            left -= bytes(&command);
            if matches!(command, Command::Send(_)) {
                self.count_refused(&waiting.refusal);
            }
            keep_jobs(results, &command, &mut commands);
            if let Some(result) = JmsResult::of(&self.clients.connections[key], &command) {
                self.clients
                    .note_refused_result(key, result, &waiting.refusal);
            }
            let refused = (owed(&command), waiting.refusal.clone());
            self.refuse(connection, refused, effects);
        }
        while let Some(Delayed { since_ms, command }) = commands.pop_front() {
            if self.is_batch_full() {
                left -= bytes(&command);
                let reason = (waiting.target, waiting.refusal);
                let mut rest = self.flow.join_again(key, reason, since_ms);
                let size = bytes(&command);
                self.flow
                    .push(&mut rest, Delayed { since_ms, command }, size);
                self.flow.follow(&mut rest, since_ms, (commands, left));
                self.clients.connections[key].waiting.push(rest);
                return;
            }
            left -= bytes(&command);
            if let Some(command) = self.follow_results(key, Delayed { since_ms, command }, effects)
            {
                self.perform(connection, command, effects);
            }
            if let Some(again) = self.clients.connections[key].waiting.get_mut(others) {
                self.flow.follow(again, since_ms, (commands, left));
                return;
            }
        }
        if others == 0 {
            self.clients.connections[key].is_held = false;
            effects.push(Effect::Resume { connection });
        }
    }
}
