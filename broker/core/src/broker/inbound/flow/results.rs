//! A worker sends a result and then acknowledges its job. The job must not be removed while the result can vanish.
//!
//! So an acknowledgement waits behind the connection's blocked sends. If it could free the space that a producer
//! needs, that would deadlock, and the sends are admitted beyond the limit instead. Their receipts then wait for
//! space, except one for each message that the connection consumes, so that flow control still slows the producer.
//!
//! The same admission keeps the broker reading a connection whose unread acknowledgements could free that space.

use std::collections::VecDeque;

use super::commands::bytes;
use super::overdraft::is_expendable;
use crate::api::command::{Absent, Acknowledge, Command, Disposition};
use crate::api::effect::Effect;
use crate::api::ids::{ConnectionId, Receipt};
use crate::api::jms::Purpose;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::state::connection::behavior::PendingResults;
use crate::state::connection::flow::{Delayed, Place, SpaceLimit, Turn, Waiting};
use crate::state::connection::{Connection, Source};
use crate::state::outbox::Safe;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// An acknowledgement outside a transaction, other than a rejection with a cause.
fn acknowledgement(command: &Command) -> Option<&Acknowledge> {
    let Command::Acknowledge(acknowledge) = command else {
        return None;
    };
    (acknowledge.transaction.is_none() && acknowledge.cause.is_none()).then_some(acknowledge)
}

fn removes(acknowledge: &Acknowledge) -> bool {
    acknowledge.disposition == Disposition::Accepted
        && acknowledge.transaction.is_none()
        && !matches!(&acknowledge.absent, Absent::Jms(it) if it.purpose != Purpose::Settle)
}

fn is_result(kind: PendingResults, command: &Command) -> bool {
    let Command::Send(send) = command else {
        return kind == PendingResults::All && matches!(command, Command::Commit { .. });
    };
    match kind {
        PendingResults::None => false,
        PendingResults::Unawaited => send.message.persistent && send.receipt.is_none(),
        PendingResults::Persistent => send.message.persistent,
        PendingResults::All => true,
    }
}

/// A blocked send has failed. If it may be a result, the jobs that were acknowledged behind it are redelivered.
pub(in crate::broker) fn keep_jobs(
    kind: PendingResults,
    failed: &Command,
    behind: &mut VecDeque<Delayed>,
) {
    if !is_result(kind, failed) {
        return;
    }
    for delayed in behind {
        if let Command::Acknowledge(acknowledge) = &mut delayed.command
            && removes(acknowledge)
        {
            acknowledge.disposition = Disposition::Released;
        }
    }
}

impl Broker {
    /// Gives the command back, unless it is an acknowledgement that has to wait for an earlier send.
    pub(super) fn follow_results(
        &mut self,
        key: Key<Connection>,
        delayed: Delayed,
        effects: &mut Vec<Effect>,
    ) -> Option<Command> {
        let line = acknowledgement(&delayed.command)
            .and_then(|it| self.line_of_results(key, it, delayed.since_ms));
        let Some(line) = line else {
            return Some(delayed.command);
        };
        self.flow.acknowledging.insert(key);
        self.append(key, line, delayed, effects);
        None
    }

    fn line_of_results(
        &self,
        key: Key<Connection>,
        acknowledge: &Acknowledge,
        since_ms: u64,
    ) -> Option<usize> {
        let connection = &self.clients.connections[key];
        let mut kind = connection.behavior.pending_results;
        if connection.waiting.is_empty() || kind == PendingResults::None {
            return None;
        }
        // Nothing more can be admitted, and consumers must be able to empty the store.
        if self.check_overdraft().is_err() {
            kind = PendingResults::Unawaited;
        }
        let removes_job = removes(acknowledge) && self.source_of_job(key, acknowledge).is_some();
        let precedes = |earlier: &Delayed| match acknowledgement(&earlier.command) {
            _ if earlier.since_ms > since_ms => false,
            Some(other) => other.subscription == acknowledge.subscription,
            None => removes_job && is_result(kind, &earlier.command),
        };
        connection
            .waiting
            .iter()
            .position(|line| line.commands.iter().any(precedes))
    }

    /// `None` for a topic's copy, which would end with the connection anyway.
    fn source_of_job(&self, key: Key<Connection>, acknowledge: &Acknowledge) -> Option<Target> {
        let consumer =
            &self.clients.subscriptions[self.subscription(key, acknowledge.subscription).ok()?];
        let entry = consumer.outstanding.get(&acknowledge.delivery);
        match entry.map_or(consumer.source, |it| consumer.source_of(it)) {
            source @ Source::Feed(_) => self.target_of(source),
            Source::Topic(_) | Source::Browse(_) | Source::Several => None,
        }
    }

    /// Whether this or another producer may depend on an acknowledgement.
    fn frees_space(&self, key: Key<Connection>, line: &Waiting, acknowledge: &Acknowledge) -> bool {
        let place = line.turn.0;
        !matches!(
            place,
            Place::Queue(_)
                | Place::Topic(_)
                | Place::Spill(_)
                | Place::Space(..)
                | Place::Budget(..)
        ) || self
            .source_of_job(key, acknowledge)
            .is_some_and(|it| self.blocks_producers(it, place))
    }

    /// Whether a destination has reached one of its own limits, or holds messages that may be charged to `place`.
    fn blocks_producers(&self, target: Target, place: Place) -> bool {
        let is_full = match target {
            Target::Queue(queue) => {
                let has_charges = matches!(
                    place,
                    Place::Space(_, SpaceLimit::Allowance) | Place::Budget(..)
                );
                self.is_full(Place::Queue(queue))
                    || has_charges && self.feeds[queue].charged_bytes() > 0
            }
            Target::Topic(topic) => {
                let places = [Place::Topic, Place::Spill, Place::SpillSpace];
                places.into_iter().any(|place| self.is_full(place(topic)))
            }
        };
        let allowance = Place::Space(target, SpaceLimit::Allowance);
        is_full
            || self
                .space_limits(target)
                .any(|it| it != allowance && self.is_full(it))
    }

    /// Runs a line without the limits that block it.
    fn overdraw(&mut self, line: (Key<Connection>, Turn), effects: &mut Vec<Effect>) {
        let (_, (place, _)) = line;
        self.flow.overdrawn = Some(place);
        self.go_on(line, false, effects);
        self.flow.overdrawn = None;
    }

    /// Runs the lines whose acknowledgements cannot wait. `is_closing`: one of the consumers is about to end.
    pub(in crate::broker) fn admit_results(
        &mut self,
        key: Key<Connection>,
        is_closing: bool,
        effects: &mut Vec<Effect>,
    ) {
        if !self.flow.acknowledging.contains(&key) || self.check_overdraft().is_err() {
            return;
        }
        for _ in 0..self.clients.connections[key].waiting.len() {
            let is_due = |line: &&Waiting| {
                let mut all = line
                    .commands
                    .iter()
                    .filter_map(|it| acknowledgement(&it.command));
                // These two end by themselves.
                !matches!(line.turn.0, Place::Batch | Place::Release(_))
                    && all.any(|it| is_closing || self.frees_space(key, line, it))
            };
            let Some(line) = self.clients.connections[key].waiting.iter().find(is_due) else {
                return;
            };
            self.overdraw((key, line.turn), effects);
        }
    }

    /// A queue can fill up while the acknowledgements of its messages wait.
    pub(in crate::broker) fn review_results(&mut self, effects: &mut Vec<Effect>) {
        let connections = &self.clients.connections;
        self.flow
            .failed_results
            .retain(|key| connections.get(*key).is_some());
        self.flow.acknowledging.retain(|key| {
            connections
                .get(*key)
                .is_some_and(|it| !it.waiting.is_empty())
        });
        for key in self.flow.acknowledging.clone() {
            self.admit_results(key, false, effects);
        }
        let waiting = self.flow.waiting().map(|(_, key)| key);
        let held: Vec<_> = waiting
            .filter(|key| self.clients.connections[*key].is_held)
            .collect();
        self.flow.held.extend(held);
    }

    /// Resumes the held connections that consume from a full destination. It need not be the one that blocks their
    /// sends: two workers that feed each other would otherwise deadlock.
    pub(super) fn release_consumers(&mut self, effects: &mut Vec<Effect>) {
        for key in std::mem::take(&mut self.flow.held) {
            let Some(connection) = self.clients.connections.get(key).filter(|it| it.is_held) else {
                continue;
            };
            let lines = connection.waiting.iter();
            let turns: Vec<_> = lines.map(|it| (it.turn, it.target)).collect();
            if !turns.iter().any(|(turn, _)| self.can_free(key, turn.0)) {
                continue;
            }
            let waiting_bytes = self.flow.waiting_bytes;
            for (turn, target) in turns {
                if self.clients.connections[key].waiting_since(turn).is_none()
                    || matches!(turn.0, Place::Batch | Place::Release(_))
                {
                    continue;
                }
                if self.may_overdraw(turn.0, target) {
                    self.flow.is_store_exhausted = self.check_overdraft().is_err();
                    self.overdraw((key, turn), effects);
                    self.flow.is_store_exhausted = false;
                } else {
                    self.discard_waiting((key, turn), effects);
                }
            }
            if self.flow.waiting_bytes < waiting_bytes {
                self.resume_if_few_wait(key, effects);
            }
        }
    }

    /// Whether a connection that waits for `place` has a consumer that can free space for this or another producer.
    fn can_free(&self, key: Key<Connection>, place: Place) -> bool {
        let is_shared = matches!(
            place,
            Place::Store | Place::Temp | Place::Memory | Place::Disk | Place::SpillSpace(_)
        );
        let consumers = self.clients.connections[key].subscriptions.values();
        let mut sources =
            consumers.flat_map(|it| self.clients.subscriptions[*it].acknowledged_sources());
        sources.any(|source| match (source, self.target_of(source)) {
            (_, Some(target)) if self.blocks_producers(target, place) => true,
            (Source::Feed(feed), Some(Target::Queue(_))) => {
                is_shared && self.feeds[feed].depth() > 0
            }
            (Source::Feed(_), Some(Target::Topic(_))) => is_shared,
            _ => false,
        })
    }

    /// Whether more may be admitted beyond the limit. What only memory can hold has a lower cap.
    fn may_overdraw(&self, place: Place, target: Target) -> bool {
        let mut cap = self.limits.overdraft_bytes_max;
        if !self.is_known(target) {
            return true;
        } else if self.is_temporary(target) {
            cap = cap.min(self.limits.waiting_memory_bytes as u64);
        }
        let held = match target {
            Target::Queue(key) => self.feeds[key].bytes(),
            Target::Topic(_) => 0,
        };
        let bounds = self.bounds(place);
        (!place.is_in_store() || self.check_overdraft().is_ok())
            && bounds.iter().all(|it| it.excess_bytes(held) < cap)
    }

    /// Discards the expendable sends of a line. The others keep waiting, and so does a possible result of a job.
    fn discard_waiting(&mut self, (key, turn): (Key<Connection>, Turn), effects: &mut Vec<Effect>) {
        let connection = &mut self.clients.connections[key];
        let kind = connection.behavior.pending_results;
        let Some(line) = connection.waiting.iter_mut().find(|it| it.turn == turn) else {
            return;
        };
        let is_discarded = |command: &Command| is_expendable(command) && !is_result(kind, command);
        let discarded = self.flow.extract(line, is_discarded, bytes);
        if discarded.is_empty() {
            return;
        }
        let refusal = line.refusal.clone();
        for _ in &discarded {
            self.count_refused(&refusal);
        }
        // What remains waits again, with a new first command.
        self.go_on((key, turn), false, effects);
    }

    fn resume_if_few_wait(&mut self, key: Key<Connection>, effects: &mut Vec<Effect>) {
        let connection = &mut self.clients.connections[key];
        if connection.is_held
            && let Some(reason) = connection.waiting.last().map(|it| it.refusal.clone())
            && !connection.has_many_waiting(&self.limits)
            && self.flow.waiting_bytes < self.limits.waiting_bytes_max / 2
        {
            connection.is_held = false;
            let (connection, peer) = (connection.id, connection.peer.clone());
            effects.push(Effect::Resume { connection });
            effects.push(Effect::Waits {
                connection,
                peer,
                reason,
            });
        }
    }

    /// Delays the receipt of a send that was admitted beyond a limit, and notes a refusal that its client does not await.
    pub(in crate::broker) fn note_result(
        &mut self,
        id: ConnectionId,
        receipt: Option<Receipt>,
        outcome: &mut Result<Safe, Refusal>,
    ) {
        let key = || self.clients.by_id.get(&id).copied();
        match (&*outcome, receipt, self.flow.overdrawn) {
            (Ok(Safe::Now | Safe::Committed(_)), Some(receipt), Some(place)) => {
                if let Some(key) = key() {
                    self.flow
                        .delayed_receipts
                        .entry(key)
                        .or_default()
                        .push_back((place, receipt));
                    *outcome = Ok(Safe::Later);
                }
            }
            // Repeating a job cannot help a requester that has gone.
            (Err(refusal), None, _) if !matches!(refusal, Refusal::DestinationGone { .. }) => {
                let is_ordered = |key: &Key<Connection>| {
                    self.clients.connections[*key].behavior.pending_results == PendingResults::All
                };
                self.flow.failed_results.extend(key().filter(is_ordered));
            }
            _ => {}
        }
    }

    /// Runs a client's acknowledgement. The first one after a refused result counts as a failure of the job.
    pub(in crate::broker) fn acknowledge_job(
        &mut self,
        key: Key<Connection>,
        acknowledge: &mut Acknowledge,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        if !self.flow.failed_results.is_empty()
            && self.flow.failed_results.remove(&key)
            && removes(acknowledge)
        {
            acknowledge.disposition = Disposition::Rejected;
        }
        let before = self.traffic.dequeued;
        let outcome = self.acknowledge(key, acknowledge, effects);
        if !self.flow.delayed_receipts.is_empty() {
            self.confirm_results(key, self.traffic.dequeued - before, effects);
        }
        outcome
    }

    /// Gives a connection up to `count` of its delayed receipts.
    pub(in crate::broker) fn confirm_results(
        &mut self,
        key: Key<Connection>,
        count: u64,
        effects: &mut Vec<Effect>,
    ) {
        let receipts = self.flow.delayed_receipts.remove(&key);
        let (Some(mut receipts), Some(id)) =
            (receipts, self.clients.connections.get(key).map(|it| it.id))
        else {
            return;
        };
        for (_, receipt) in (0..count).map_while(|_| receipts.pop_front()) {
            self.answer(id, Some(receipt), self.outbox.everything(), effects);
        }
        self.outbox.urge();
        if !receipts.is_empty() {
            self.flow.delayed_receipts.insert(key, receipts);
        }
    }

    /// Gives the delayed receipts of the places that have space again.
    pub(super) fn confirm_within_limits(&mut self, effects: &mut Vec<Effect>) {
        let due = self.flow.delayed_receipts.iter().filter(|(key, receipts)| {
            self.clients.connections.get(**key).is_none()
                || receipts
                    .front()
                    .is_none_or(|(place, _)| !self.is_full(*place))
        });
        for key in due.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.confirm_results(key, u64::MAX, effects);
        }
    }
}
