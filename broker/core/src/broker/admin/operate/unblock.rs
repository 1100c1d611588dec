//! An operator ends the redelivery delay of one message, or makes it a dead letter.
//!
//! A message is taken from a consumer only together with its connection. A consumer that stayed connected could still
//! process its copy, and a late acknowledgement that counts a range of deliveries would then count one too many.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{Next, Operating};
use crate::api::admin::Failure;
use crate::api::effect::Effect;
use crate::api::ids::ConnectionId;
use crate::api::operation::{Action, Operation, Progress, Unblocking};
use crate::broker::Broker;
use crate::broker::admin::request::answered;
use crate::broker::outbound::dead_letter::Cause;
use crate::broker::outbound::parking::{self, WaitSearch};
use crate::history::Operator;
use crate::state::connection::Source;
use crate::state::connection::holder::Holder;
use crate::state::entry::{Entry, Held};
use crate::state::queue::feed::Feed;
use crate::util::slab::Key;

const NOT_DELAYED: &str =
    "the message is not waiting for a retry: its delay may have ended already";

const NO_DEAD_LETTER_QUEUE: &str = "the policy has no dead-letter queue for this message, or it is a dead letter already: move it to another queue instead";

const PREPARED: &str = "a prepared XA transaction has the message: let its transaction manager recover it, or complete it with `replicamq transactions`";

const IN_TRANSIT: &str =
    "the message is being committed or forwarded: try again, or see `replicamq network list`";

/// The result of processing one page of the store.
enum Outcome {
    Step(Progress),
    /// The message is parked, so its counts must be found first.
    Search(Box<WaitSearch>),
}

const DONE: Outcome = Outcome::Step(Progress {
    done: 1,
    in_flight: 0,
    homeless: 0,
    from: 0,
    to: 0,
    queue_id: 0,
    is_done: true,
});

pub(super) struct Unblock<'a> {
    broker: &'a mut Broker,
    key: Key<Feed>,
    /// Closed before the next dispatch, so that it does not get the next message of the group.
    closing: Option<ConnectionId>,
}

impl<'a> Unblock<'a> {
    pub(super) fn new(broker: &'a mut Broker, key: Key<Feed>) -> Self {
        Self {
            broker,
            key,
            closing: None,
        }
    }

    /// Continues an operation with the answer to its read.
    pub(super) fn loaded(
        mut self,
        mut operating: Operating,
        (token, pairs, more): (u64, Vec<(Bytes, Bytes)>, bool),
        effects: &mut Vec<Effect>,
    ) {
        let (key, operation) = (self.key, &operating.operation);
        let outcome = if let Some(search) = operating.search.take() {
            Ok(self.search(search, pairs, more))
        } else {
            let page = self.broker.page_for((key, operation), (token, pairs, more));
            self.broker.history.operator.clone_from(&operation.operator);
            let outcome = self.find(operation, page);
            self.broker.history.operator = Operator::default();
            outcome
        };
        let broker = self.broker;
        if let Some(connection) = self.closing {
            let closed = broker.close_connection(connection, effects);
            closed.expect("it held the message");
        }
        // A temporary queue ends with its connection.
        if broker.feeds.get(key).is_some() {
            broker.serve_after_page(key, effects);
        }
        operating.next = match outcome {
            Ok(Outcome::Step(progress)) => broker.done(progress),
            Ok(Outcome::Search(search)) => {
                operating.search = Some(search);
                broker.loads.last_token += 1;
                let (token, after) = (broker.loads.last_token, broker.newest_batch());
                Next::Read { token, after }
            }
            Err(reason) => {
                return effects.push(answered(operating.token, Err(Failure::Conflict(reason))));
            }
        };
        broker.admin.operations.push(operating);
        broker.outbox.urge();
    }

    /// Acts on the named message, if it is in this page.
    fn find(
        &mut self,
        operation: &Operation,
        (page, end): (Vec<Entry>, u64),
    ) -> Result<Outcome, String> {
        let Action::Unblock { id, by } = &operation.action else {
            unreachable!("other actions work on whole pages")
        };
        let is_named = |entry: &Entry| id.is_empty() || entry.message.id == *id;
        let Some(entry) = page.into_iter().find(is_named) else {
            return Ok(Outcome::Step(Progress::before(end, operation)));
        };
        match by {
            Unblocking::RetryNow => self.retry_now(entry, operation.dry_run),
            Unblocking::DeadLetter { close } => self.dead_letter(&entry, *close, operation),
        }
    }

    fn retry_now(&mut self, entry: Entry, is_dry_run: bool) -> Result<Outcome, String> {
        let feed = &self.broker.feeds[self.key];
        if !feed.failed.is_waiting(entry.sequence) {
            return Err(NOT_DELAYED.to_owned());
        }
        if is_dry_run {
            return Ok(DONE);
        }
        if self.broker.end_wait(self.key, entry.sequence) {
            self.release(entry);
            return Ok(DONE);
        }
        let search = WaitSearch::new(&self.broker.feeds[self.key], entry);
        Ok(Outcome::Search(search.into()))
    }

    fn search(
        &mut self,
        mut search: Box<WaitSearch>,
        pairs: Vec<(Bytes, Bytes)>,
        more: bool,
    ) -> Outcome {
        let (feed, encoder) = (
            &mut self.broker.feeds[self.key],
            &mut self.broker.outbox.encoder,
        );
        let sequence = search.entry.sequence;
        if !feed.failed.parked.contains(sequence) {
            // Its delay has ended meanwhile, or it was removed.
            return DONE;
        }
        if !search.take_record(pairs, encoder) && more {
            return Outcome::Search(search);
        }
        parking::unpark(feed, sequence, encoder);
        self.release(search.entry);
        DONE
    }

    /// Returns a delayed message to its queue, and stores its counts without a due time.
    fn release(&mut self, entry: Entry) {
        if entry.held == Held::Stored {
            let counts = (entry.deliveries, entry.failures);
            self.broker.put_counts(self.key, entry.sequence, counts, 0);
        }
        self.broker.put_back(self.key, entry);
    }

    fn dead_letter(
        &mut self,
        entry: &Entry,
        close: Option<ConnectionId>,
        operation: &Operation,
    ) -> Result<Outcome, String> {
        let (key, source) = (self.key, Source::Feed(self.key));
        if self
            .broker
            .dead_letter_queue(source, &entry.message)
            .is_none()
        {
            return Err(NO_DEAD_LETTER_QUEUE.to_owned());
        }
        let holder = self.holder(entry.sequence, close)?;
        if operation.dry_run {
            return Ok(DONE);
        }
        let broker = &mut *self.broker;
        let cause = Cause::Operator(operation.operator.user.clone());
        let (removal, _) = broker.bury(source, entry.sequence, &entry.message, &cause);
        if let Some(Holder {
            consumer, delivery, ..
        }) = holder
        {
            let (transactions, memory) = (&mut broker.transactions, &mut broker.memory);
            let taken = broker
                .clients
                .take_delivery((consumer, delivery), transactions, memory);
            broker.feeds[key].in_flight -= 1;
            broker.consume(key, &taken.expect("it was just found"), removal);
            self.closing = close;
        } else {
            broker.take_out(key, entry, removal);
        }
        Ok(DONE)
    }

    /// The holder of a message, if it has one. Fails unless the message can be taken from it.
    fn holder(&self, sequence: u64, close: Option<ConnectionId>) -> Result<Option<Holder>, String> {
        let (broker, feed) = (&*self.broker, &self.broker.feeds[self.key]);
        if feed.backlog.is_withheld(sequence) {
            return Err(PREPARED.to_owned());
        }
        if !feed.backlog.is_open(sequence) || feed.is_waiting(sequence) {
            return Ok(None);
        }
        let (clients, wanted) = (&broker.clients, BTreeSet::from([sequence]));
        let holders = clients.holders((self.key, feed), &broker.transactions, &wanted);
        let holder = *holders.get(&sequence).ok_or(IN_TRANSIT)?;
        let consumer = clients.subscriptions.get(holder.consumer);
        if consumer.is_some_and(|it| it.stream.is_some()) {
            return Err(IN_TRANSIT.to_owned());
        }
        let connection = &clients.connections[holder.connection];
        let is_xa = (holder.transaction).is_some_and(|it| broker.transactions[it].xid.is_some());
        let id = connection.id.0;
        if is_xa || consumer.is_none() || connection.mqtt.is_some() {
            return Err(format!(
                "connection {id} has the message, and it cannot be taken from there: pause the queue, close that connection, and try again"
            ));
        }
        if close != Some(connection.id) {
            return Err(format!(
                "connection {id} holds the message: if its consumer is stuck, repeat this with `--close-connection {id}` (`close_connection` in the API), which requeues its other messages"
            ));
        }
        Ok(Some(holder))
    }
}
