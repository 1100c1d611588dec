//! A JMS session whose application receives batches, and finishes, abandons or rejects them at random.

use std::collections::BTreeSet;
use std::mem::take;

use replicamq_protocols::openwire::{ConsumerId, MessageAck, MessageId, SessionId};
use replicamq_quorum::Epoch;

use super::application::Context;
use super::commands::Commands;
use super::consumer::{AckType, Consumer, Dispatch, Mode};
use super::profile::Profile;
use super::transaction::{Intent, Outcome, Reply, Transaction};
use crate::calendar;
use crate::checkers::ledger::{Feed, Promise};
use crate::world::Phase;

/// After the faults, an application that has received nothing for so long may replace its consumer.
const IDLE_US: u64 = 1_000_000;

/// A commit whose outcome is not known.
#[derive(Debug)]
struct Commit {
    epoch: Epoch,
    /// Its entry in the ledger.
    settle: usize,
    messages: BTreeSet<usize>,
}

/// Why a batch is rolled back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// The application failed to process it.
    Failure,
    /// The application has given up on it.
    Rejection,
    /// The application did its work, but the transaction could not commit.
    Interruption,
    Close,
}

#[derive(Debug)]
enum Purpose {
    Commit(Commit),
    Rollback(Cause),
}

#[derive(Debug)]
pub(super) struct Session {
    id: SessionId,
    feed: Feed,
    pub(super) profile: Profile,
    pub(super) consumers: Vec<Consumer>,
    /// The received messages, each with the index of its consumer.
    batch: Vec<(usize, Dispatch)>,
    open: Option<Transaction>,
    /// The application's thread is blocked until this transaction has an outcome.
    ending: Option<(Transaction, Purpose)>,
    in_doubt: Vec<Commit>,
    is_rollback_only: bool,
    active_us: u64,
}

impl Session {
    pub(super) fn new(feed: Feed, profile: Profile, commands: &mut Commands) -> Self {
        let id = commands.add_session();
        let consumers = (0..profile.consumers_per_session).map(|_| {
            let consumer = commands.add_consumer(&id, feed, profile.options.prefetch);
            Consumer::new(consumer, profile.options)
        });
        Self {
            consumers: consumers.collect(),
            id,
            feed,
            profile,
            batch: Vec::new(),
            open: None,
            ending: None,
            in_doubt: Vec::new(),
            is_rollback_only: false,
            active_us: 0,
        }
    }

    pub(super) fn index_of(&self, consumer: &ConsumerId) -> Option<usize> {
        self.consumers.iter().position(|one| one.id == *consumer)
    }

    fn is_transacted(&self) -> bool {
        self.profile.options.mode == Mode::Transacted
    }

    fn log(&self, cx: &mut Context<'_>, event: std::fmt::Arguments<'_>) {
        cx.log(format_args!("session {} {event}", self.id.value));
    }

    pub(super) fn interrupt(&mut self, now_us: u64) {
        for consumer in &mut self.consumers {
            consumer.interrupt(now_us);
        }
        self.is_rollback_only = !self.batch.is_empty();
    }

    /// The epochs of another group say nothing about the commits so far.
    pub(super) fn forget_epochs(&mut self) {
        let pending = match &mut self.ending {
            Some((_, Purpose::Commit(commit))) => Some(commit),
            _ => None,
        };
        for commit in self.in_doubt.iter_mut().chain(pending) {
            commit.epoch = Epoch(u64::MAX);
        }
    }

    pub(super) fn on_restored(&mut self, cx: &mut Context<'_>) {
        let unanswered = self.ending.take_if(|(it, _)| it.awaits_one_phase_commit());
        if let Some((_, purpose)) = unanswered {
            self.conclude(cx, purpose, Outcome::InDoubt);
        }
    }

    /// A redelivery shows that a commit did not happen, unless it comes from an older master.
    pub(super) fn note_delivery(&mut self, cx: &mut Context<'_>, message: usize) {
        let has_failed =
            |one: &mut Commit| one.epoch <= cx.epoch && one.messages.contains(&message);
        for commit in self.in_doubt.extract_if(.., has_failed) {
            cx.world.checkers.ledger.retract(commit.settle);
        }
    }

    /// Takes a delivery that has passed the duplicate check.
    pub(super) fn on_message(&mut self, cx: &mut Context<'_>, consumer: usize, dispatch: Dispatch) {
        if !dispatch.is_expired(calendar::unix_ms(cx.world.now_us, 0)) {
            return self.consumers[consumer].enqueue(dispatch);
        }
        self.consumers[consumer].begin_expiry(&dispatch);
        if !self.batch.is_empty() && cx.occurs(500_000) {
            self.finish(cx);
        }
        self.consumers[consumer].end_expiry(&dispatch);
    }

    /// Returns whether the session was waiting for this response.
    pub(super) fn on_reply(&mut self, cx: &mut Context<'_>, reply: Reply) -> bool {
        let is_subscription = |one: &Consumer| one.id.value == i64::from(reply.request);
        if reply.is_success && self.consumers.iter().any(is_subscription) {
            let ledger = &mut cx.world.checkers.ledger;
            let receipt = ledger.promise(Promise::Subscribed(self.feed));
            ledger.settled(receipt);
        }
        let is_awaited = |(it, _): &mut (Transaction, Purpose)| it.awaited() == Some(reply.request);
        let Some((mut transaction, purpose)) = self.ending.take_if(is_awaited) else {
            return false;
        };
        match transaction.advance(reply, cx.commands) {
            Some(outcome) => self.conclude(cx, purpose, outcome),
            None => self.ending = Some((transaction, purpose)),
        }
        true
    }

    fn conclude(&mut self, cx: &mut Context<'_>, purpose: Purpose, outcome: Outcome) {
        self.log(cx, format_args!("ends {purpose:?} as {outcome:?}"));
        if matches!(outcome, Outcome::Abandoned | Outcome::LostAfterPrepare) {
            let text = format!("a transaction of {} is {outcome:?}", self.id);
            return cx.world.checkers.fail("refused", &text);
        }
        let commit = match purpose {
            Purpose::Rollback(cause) => return self.reset_consumers(cx, cause),
            Purpose::Commit(commit) => commit,
        };
        if outcome == Outcome::Committed {
            return self.on_committed(cx, &commit.messages);
        }
        if outcome == Outcome::InDoubt {
            self.in_doubt.push(commit);
        } else {
            cx.world.checkers.ledger.retract(commit.settle);
        }
        cx.world.figures.jms.failed_commits += 1;
        self.reset_consumers(cx, Cause::Interruption);
    }

    fn on_committed(&mut self, cx: &mut Context<'_>, messages: &BTreeSet<usize>) {
        self.consumers.iter_mut().for_each(Consumer::committed);
        cx.note_progress(messages.len());
        for &message in messages {
            if !cx.committed.insert((self.feed, message)) {
                let text = format!("{} commits m{message} a second time", self.id);
                cx.world.checkers.fail("ledger", &text);
            }
        }
    }

    /// Takes one step of the application, and sends the acknowledgements that are due.
    pub(super) fn turn(&mut self, cx: &mut Context<'_>) {
        if self.ending.is_none() && !cx.occurs(self.profile.pause_ppm) {
            self.work(cx);
        }
        self.flush(cx);
    }

    fn work(&mut self, cx: &mut Context<'_>) {
        if cx.occurs(self.profile.resubscribe_ppm) || self.is_done(cx) {
            return self.roll_back(cx, Cause::Close);
        }
        let has_capacity = self.batch.len() <= cx.world.random.index(self.profile.batch_max);
        if has_capacity && (self.receive(cx) || cx.occurs(800_000)) {
            return;
        }
        if self.batch.is_empty() && self.open.is_none() {
            return;
        }
        if !(cx.world.has_traffic() && cx.world.random.chance(self.profile.abandon_ppm)) {
            self.finish(cx);
        } else if cx.occurs(self.profile.reject_ppm) {
            self.roll_back(cx, Cause::Rejection);
        } else {
            self.roll_back(cx, Cause::Failure);
        }
    }

    /// Adds a message to the batch, if a consumer has one.
    fn receive(&mut self, cx: &mut Context<'_>) -> bool {
        let (now_us, count) = (cx.world.now_us, self.consumers.len());
        let first = cx.world.random.index(count);
        for index in (first..count).chain(0..first) {
            let consumer = &mut self.consumers[index];
            for dispatch in consumer.reject_exhausted(now_us) {
                cx.world.checkers.ledger.reject(self.feed, dispatch.number);
            }
            let Some(dispatch) = consumer.receive(now_us, calendar::unix_ms(now_us, 0)) else {
                continue;
            };
            self.log(cx, format_args!("receives m{}", dispatch.number));
            self.batch.push((index, dispatch));
            self.active_us = now_us;
            if self.is_transacted() {
                self.begin(cx.commands);
            }
            return true;
        }
        false
    }

    /// Begins a transaction unless one is open.
    fn begin(&mut self, commands: &mut Commands) -> &Transaction {
        let kind = self.profile.transaction;
        self.open
            .get_or_insert_with(|| Transaction::begin(kind, commands))
    }

    /// The broker may keep finished messages until the consumer closes. Closing any earlier would
    /// hide a stall, but a lazy consumer sends its last acknowledgement only then.
    fn is_done(&self, cx: &Context<'_>) -> bool {
        self.profile.closes_when_idle
            && cx.world.phase != Phase::Faulty
            && cx.world.now_us - self.active_us > IDLE_US
            && cx.world.checkers.ledger.has_messages()
            && (self.profile.options.mode == Mode::Lazy || cx.world.checkers.ledger.is_finished())
    }

    fn is_recovered(&self) -> bool {
        self.consumers.iter().all(Consumer::is_recovered)
    }

    fn finish(&mut self, cx: &mut Context<'_>) {
        if self.is_transacted() && (self.is_rollback_only || !self.is_recovered()) {
            return self.roll_back(cx, Cause::Interruption);
        }
        self.acknowledge(cx);
        let messages: BTreeSet<usize> = self.batch.drain(..).map(|(_, it)| it.number).collect();
        self.log(cx, format_args!("finishes {messages:?}"));
        let (ledger, numbers) = (&mut cx.world.checkers.ledger, messages.iter().copied());
        let settle = ledger.settle_numbers(Some(self.feed), numbers, false);
        let Some(mut transaction) = self.open.take() else {
            return cx.note_progress(messages.len());
        };
        transaction.end(Intent::Commit, cx.commands);
        let commit = Commit {
            epoch: cx.epoch,
            settle,
            messages,
        };
        self.ending = Some((transaction, Purpose::Commit(commit)));
    }

    fn acknowledge(&mut self, cx: &mut Context<'_>) {
        for (index, consumer) in self.consumers.iter_mut().enumerate() {
            let own = self.batch.iter().filter(|(it, _)| *it == index);
            let own: Vec<&Dispatch> = own.map(|(_, dispatch)| dispatch).collect();
            consumer.acknowledge(&own);
        }
        self.flush(cx);
    }

    fn roll_back(&mut self, cx: &mut Context<'_>, cause: Cause) {
        // The client acknowledges before a rollback too.
        if self.open.is_some() && self.is_recovered() {
            self.acknowledge(cx);
        }
        self.flush(cx);
        self.log(cx, format_args!("abandons its batch: {cause:?}"));
        self.batch.clear();
        self.is_rollback_only = false;
        let Some(mut transaction) = self.open.take() else {
            return self.reset_consumers(cx, cause);
        };
        transaction.end(Intent::Rollback, cx.commands);
        self.ending = Some((transaction, Purpose::Rollback(cause)));
    }

    /// Resets the consumers as the client does after a rollback.
    fn reset_consumers(&mut self, cx: &mut Context<'_>, cause: Cause) {
        if cause == Cause::Close {
            return self.replace_consumers(cx);
        }
        let due_us = cx.world.now_us + self.profile.redelivery_delay_us;
        for consumer in &mut self.consumers {
            let poisoned = match cause {
                Cause::Rejection => consumer.reject(),
                _ => consumer.roll_back(due_us),
            };
            if cause == Cause::Interruption {
                // The application has processed these, so the ledger objects if they become dead letters.
                cx.world.figures.jms.dropped_copies += poisoned.len() as u64;
                continue;
            }
            for dispatch in poisoned {
                cx.world.checkers.ledger.reject(self.feed, dispatch.number);
            }
        }
        self.flush(cx);
    }

    fn replace_consumers(&mut self, cx: &mut Context<'_>) {
        if self.open.is_some() {
            // A delivery has begun another transaction meanwhile.
            return self.roll_back(cx, Cause::Close);
        }
        self.consumers.iter_mut().for_each(Consumer::close);
        self.flush(cx);
        self.log(cx, format_args!("replaces its consumers"));
        for consumer in &mut self.consumers {
            cx.commands.remove_consumer(&consumer.id);
            let prefetch = self.profile.options.prefetch;
            consumer.id = cx.commands.add_consumer(&self.id, self.feed, prefetch);
        }
        self.active_us = cx.world.now_us;
    }

    /// Turns the consumers' acknowledgements into commands.
    fn flush(&mut self, cx: &mut Context<'_>) {
        let outboxes = self.consumers.iter_mut().map(|it| take(&mut it.outbox));
        let acks: Vec<MessageAck> = outboxes.flatten().collect();
        for mut ack in acks {
            let (kind, count) = (ack.ack_type, ack.message_count);
            let first = Described(ack.first_message_id.as_ref());
            let last = Described(ack.last_message_id.as_ref());
            let event = format_args!("sends ack type {kind}: {first} to {last}, count {count}");
            self.log(cx, event);
            let consumes = kind == AckType::Standard as i8 || kind == AckType::Individual as i8;
            if consumes && self.is_transacted() {
                ack.transaction_id = Some(self.begin(cx.commands).id.clone());
            }
            cx.commands.acknowledge(ack, self.feed);
        }
    }
}

/// Shows a message id with the broker's number for that delivery.
pub(super) struct Described<'a>(pub(super) Option<&'a MessageId>);

impl std::fmt::Display for Described<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            Some(id) => write!(f, "{id}@{:x}", id.broker_sequence_id),
            None => Ok(()),
        }
    }
}
