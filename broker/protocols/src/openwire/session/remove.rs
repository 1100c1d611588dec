//! What ends: consumers, producers, sessions, connections, destinations.

use std::collections::BTreeSet;

use bytes::BytesMut;
use replicamq_core::{Command, Seen, SubscriptionId};

use super::consumers::Local;
use super::exception::{Class, Exception};
use super::transact::ROLLBACK;
use super::{Answer, Failure, Fault, Phase, Session, delivery_id, wanted};
use crate::openwire::{
    BaseCommand, DestinationInfo, ObjectId, RemoveInfo, Structure, TransactionId, TransactionInfo,
};
use crate::session::Outputs;

const ADD: i8 = 0;

/// What a client says of the last message that its application got, where that is no message.
const NONE: i64 = -1;
const UNKNOWN: i64 = -2;

impl Session {
    /// What belongs to something goes with it.
    pub(super) fn remove(&mut self, info: RemoveInfo, out: &mut Outputs) -> Result<(), Failure> {
        let seen = seen(info.last_delivered_sequence_id);
        let commands = &mut out.commands;
        let field = "RemoveInfo.objectId";
        match info.object_id.ok_or(Fault::Missing { field })? {
            ObjectId::Consumer(id) => {
                if let Some(subscription) = self.consumers.find(&id) {
                    self.end_consumer(subscription, seen, commands);
                }
            }
            ObjectId::Producer(id) => self.end_producer((id.session_id, id.value), commands),
            ObjectId::Session(id) => {
                let seen = seen.map(of_several);
                for subscription in self.consumers.of_session(id.value) {
                    self.end_consumer(subscription, seen, commands);
                }
                let all = (id.value, i64::MIN)..=(id.value, i64::MAX);
                let producers: Vec<Local> = self.producers.range(all).map(|(id, _)| *id).collect();
                for producer in producers {
                    self.end_producer(producer, commands);
                }
            }
            ObjectId::Connection(_) => {
                self.leave(seen.map(of_several), info.base, commands);
                return Ok(());
            }
        }
        self.flush(info.base, commands);
        Ok(())
    }

    /// Answers once all that was asked before is done.
    pub(super) fn flush(&mut self, base: BaseCommand, commands: &mut Vec<Command>) {
        if let Some(receipt) = self.answer_to(base) {
            commands.push(Command::Flush { receipt });
        }
    }

    fn end_consumer(
        &mut self,
        subscription: SubscriptionId,
        seen: Option<Seen>,
        commands: &mut Vec<Command>,
    ) {
        self.consumers.remove(subscription);
        commands.push(Command::Unsubscribe {
            subscription,
            seen,
            receipt: None,
        });
    }

    fn end_producer(&mut self, id: Local, commands: &mut Vec<Command>) {
        if let Some(producer) = self.producers.remove(&id) {
            commands.push(Command::Finish {
                producer: producer.id.to_string(),
                receipt: None,
            });
        }
    }

    /// The client closes its connection, and hears when all that it did is safe. The core must have
    /// forgotten it by then: the next one may come at once, and with the same client id.
    fn leave(&mut self, seen: Option<Seen>, base: BaseCommand, commands: &mut Vec<Command>) {
        for subscription in self.consumers.all() {
            self.end_consumer(subscription, seen, commands);
        }
        // A synchronous send that is still blocked has timed out, or fails with this close. Asynchronous
        // ones returned to their caller long ago, and are waited for.
        let owed = self.owed.iter();
        let synchronous = owed.filter(|(_, answer)| matches!(answer, Answer::Done(Some(_))));
        let receipts: BTreeSet<_> = synchronous.map(|(receipt, _)| receipt).collect();
        if !receipts.is_empty() {
            commands.push(Command::Withdraw { receipts });
        }
        let receipt = self.owed.push(Answer::Left(wanted(base)));
        commands.push(Command::Flush { receipt });
        self.phase = Phase::Leaving;
    }

    /// Once nothing waits for room any more.
    pub(super) fn go_on_leaving(&mut self) {
        if !self.intake.is_waiting()
            && let Some(left) = self.leaving.take()
        {
            let receipt = self.owed.push(left);
            self.later.push(Command::Flush { receipt });
        }
    }

    pub(super) fn left(&mut self, command: Option<i32>, write: &mut BytesMut) {
        self.later.push(Command::Disconnect);
        self.client = None;
        self.producers.clear();
        self.transactions = super::Transactions::default();
        self.replay = super::Replay::default();
        self.phase = Phase::Opening;
        self.was_connected = true;
        self.respond(command, write);
    }

    /// Other threads of a closing client still send commands. It does not reconnect, so closing the socket would
    /// leave them waiting for ever. Only what the close has already done is confirmed.
    pub(super) fn answer_after_close(&mut self, command: &Structure, write: &mut BytesMut) {
        let request = command.base().and_then(wanted);
        let is_done = matches!(
            command,
            Structure::RemoveInfo(_)
                | Structure::TransactionInfo(TransactionInfo {
                    operation: ROLLBACK,
                    transaction_id: Some(TransactionId::Local(_)),
                    ..
                })
        );
        if is_done {
            self.respond(request, write);
        } else if request.is_some() || matches!(command, Structure::Message(_)) {
            let message = format!("{} on a closed connection: open a new one", command.name());
            self.refuse(request, &Exception::new(Class::Jms, message), write);
        }
    }

    /// Clients make and delete temporary destinations, and may do so with others.
    pub(super) fn change_destination(
        &mut self,
        info: &DestinationInfo,
        commands: &mut Vec<Command>,
    ) -> Result<(), Failure> {
        let field = "DestinationInfo.destination";
        let destination = info.destination.as_ref().ok_or(Fault::Missing { field })?;
        let address = destination.address();
        let receipt = self.answer_to(info.base);
        commands.push(if info.operation_type == ADD {
            Command::Create { address, receipt }
        } else {
            Command::Delete { address, receipt }
        });
        Ok(())
    }
}

/// What of its deliveries a consumer gave to its application; none if it does not say.
fn seen(last: i64) -> Option<Seen> {
    match last {
        UNKNOWN => None,
        NONE | 0 => Some(Seen::Nothing),
        last => Some(Seen::UpTo(delivery_id(last))),
    }
}

/// The last one that any of several consumers gave to its application.
fn of_several(seen: Seen) -> Seen {
    match seen {
        Seen::UpTo(last) => Seen::UpToOfSeveral(last),
        Seen::Nothing | Seen::UpToOfSeveral(_) => seen,
    }
}
