//! What the core owes to a client's commands, and how it is told.

use bytes::BytesMut;
use replicamq_core::{
    BranchFault, ClientAction, Command, Receipt, Refusal, SubscriptionId, TransactionId, Xa,
    XaStep, Xid,
};

use super::consumers::Local;
use super::exception::{Class, Exception};
use super::transactions::Cause;
use super::{Phase, Session, wanted};
use crate::openwire::{
    BaseCommand, ConnectionError, DataArrayResponse, Encode, ExceptionResponse, IntegerResponse,
    KeepAliveInfo, ProducerAck, Response, XaTransactionId,
};

/// What a branch that was prepared is worth, as XA numbers it.
const XA_OK: i32 = 0;
const XA_READ_ONLY: i32 = 3;

/// What is due once the core has answered. Commands are named by their client's number, if they want an
/// answer.
#[derive(Debug)]
pub(super) enum Answer {
    Connected(Option<i32>),
    /// The core has made the connection a bridge.
    Opened(Option<i32>),
    /// No more than that.
    Done(Option<i32>),
    /// A producer's window opens by so many bytes.
    Window(Local, i32),
    Producer(Local, Option<i32>),
    Consumer(SubscriptionId, Option<i32>),
    /// A consumer that asks for each message by itself has no other to expect now.
    Drained(SubscriptionId),
    /// Confirmed even if the core refuses it.
    Regardless(Option<i32>),
    Begun(XaTransactionId, BaseCommand),
    Ended(Box<Xid>, Option<i32>),
    Committed(TransactionId, Option<i32>),
    Prepared(Box<Xid>, i32),
    CommittedAtOnce(Box<Xid>, Option<i32>),
    Recovered(i32),
    /// All that the connection of JMS did is done.
    Left(Option<i32>),
}

impl Session {
    /// The receipt for a command that only wants to hear that it is done.
    pub(super) fn answer_to(&mut self, base: BaseCommand) -> Option<Receipt> {
        let command = wanted(base)?;
        Some(self.owed.push(Answer::Done(Some(command))))
    }

    pub(super) fn answer(&mut self, receipt: Receipt, now_ms: u64, write: &mut BytesMut) {
        match self.owed.take(receipt) {
            Some(Answer::Connected(command)) => self.connected(command, write),
            Some(Answer::Opened(command)) => self.bridge_opened(command, now_ms, write),
            Some(
                Answer::Done(command)
                | Answer::Regardless(command)
                | Answer::Ended(_, command)
                | Answer::Producer(_, command)
                | Answer::Consumer(_, command)
                | Answer::Committed(_, command)
                | Answer::CommittedAtOnce(_, command),
            ) => self.respond(command, write),
            Some(Answer::Begun(_, base)) => self.respond(wanted(base), write),
            Some(Answer::Window(producer, size)) => self.confirm(producer, size, write),
            Some(Answer::Drained(subscription)) => self.drained(subscription, receipt, write),
            Some(Answer::Prepared(_, command)) => self.respond_number(command, XA_OK, write),
            // Its sends would go with it.
            Some(left @ Answer::Left(_)) if self.intake.is_waiting() => self.leaving = Some(left),
            Some(Answer::Left(command)) => self.left(command, write),
            Some(Answer::Recovered(_)) | None => {}
        }
    }

    pub(super) fn refused(
        &mut self,
        receipt: Option<Receipt>,
        refusal: &Refusal,
        write: &mut BytesMut,
    ) {
        if let Refusal::TooSlow { subscription, .. }
        | Refusal::KeptTooLong { subscription, .. }
        | Refusal::Revoked { subscription, .. }
        | Refusal::DestinationDeleted { subscription, .. } = refusal
        {
            // Programs that hear of an error may give up their whole connection.
            return self.cut_off(*subscription, write);
        }
        if let Refusal::OptimizedAcknowledge { subscription, .. } = refusal {
            if receipt.is_none() {
                return self.cut_off(*subscription, write);
            }
            if self.redelivery.traits.has_reconnected {
                // A client ignores the response to a consumer that it restores, and would wait for messages forever.
                self.cut_off(*subscription, write);
            }
        }
        let exception = Exception::from(refusal);
        let command = match receipt.and_then(|receipt| self.owed.take(receipt)) {
            None if is_stale(refusal) => return,
            None | Some(Answer::Drained(_)) => None,
            Some(Answer::Window(producer, size)) => {
                // What came to nothing takes no room: its producer would wait for ever.
                self.confirm(producer, size, write);
                None
            }
            Some(Answer::Done(command) | Answer::Left(command) | Answer::Opened(command)) => {
                command
            }
            Some(Answer::Recovered(command)) => Some(command),
            Some(Answer::Prepared(xid, command)) => {
                return self.refuse_branch((*xid, Some(command)), refusal, write);
            }
            Some(Answer::CommittedAtOnce(xid, command)) => {
                return self.refuse_branch((*xid, command), refusal, write);
            }
            Some(Answer::Connected(command)) => {
                self.client = None;
                self.phase = Phase::Opening;
                command
            }
            Some(Answer::Producer(producer, command)) => {
                self.producers.remove(&producer);
                command
            }
            Some(Answer::Consumer(subscription, command)) => {
                self.consumers.remove(subscription);
                command
            }
            Some(Answer::Regardless(command)) => return self.respond(command, write),
            Some(Answer::Begun(branch, base)) => {
                self.start_refused(&branch, base.command_id, refusal);
                wanted(base)
            }
            Some(Answer::Ended(xid, command)) => {
                let cause = self.transactions.lost.cause(&xid).map(Cause::exception);
                let exception = cause.unwrap_or_else(|| Exception::of_branch(refusal));
                return self.refuse(command, &exception, write);
            }
            Some(Answer::Committed(transaction, command)) => {
                // To its client it is rolled back.
                self.later.push(Command::Abort {
                    transaction,
                    receipt: None,
                });
                let exception = Exception::of_commit(refusal);
                return self.refuse(command, &exception, write);
            }
        };
        self.refuse(command, &exception, write);
    }

    /// A branch that cannot be committed. Its transaction manager hears that it is rolled back, and does not
    /// ask for that.
    fn refuse_branch(
        &mut self,
        (xid, command): (Xid, Option<i32>),
        refusal: &Refusal,
        write: &mut BytesMut,
    ) {
        let is_foreign = matches!(refusal, Refusal::Denied(denial) if denial.action == ClientAction::UseTransaction);
        let is_gone = matches!(
            refusal,
            Refusal::Unfit { .. }
                | Refusal::Branch {
                    fault: BranchFault::Unknown,
                    ..
                }
        );
        let exception = if is_gone && let Some(cause) = self.transactions.lost.cause(&xid) {
            cause.exception()
        } else if is_foreign || matches!(refusal, Refusal::Branch { .. }) {
            Exception::from(refusal)
        } else {
            let receipt = self.owed.push(Answer::Regardless(None));
            let step = XaStep::Rollback;
            let back = Xa { xid, step, receipt };
            self.later.push(Command::Xa(Box::new(back)));
            Exception::of_branch(refusal)
        };
        self.refuse(command, &exception, write);
    }

    /// Says that a command is done, if its client wants to know.
    pub(super) fn respond(&mut self, command: Option<i32>, write: &mut BytesMut) {
        if let Some(correlation_id) = command {
            let response = Response {
                correlation_id,
                ..Response::default()
            };
            self.say(&response, write);
        }
    }

    fn respond_number(&mut self, command: i32, result: i32, write: &mut BytesMut) {
        let response = IntegerResponse {
            correlation_id: command,
            result,
            ..IntegerResponse::default()
        };
        self.say(&response, write);
    }

    /// The branch that was to be prepared did nothing, and needs no second phase.
    pub(super) fn read_only(&mut self, receipt: Receipt, write: &mut BytesMut) {
        if let Some(Answer::Prepared(_, command)) = self.owed.take(receipt) {
            self.respond_number(command, XA_READ_ONLY, write);
        }
    }

    pub(super) fn tell_branches(&mut self, receipt: Receipt, xids: &[Xid], write: &mut BytesMut) {
        let Some(Answer::Recovered(correlation_id)) = self.owed.take(receipt) else {
            return;
        };
        let branches = xids.iter().map(XaTransactionId::from);
        let response = DataArrayResponse {
            correlation_id,
            data: Some(branches.map(|branch| Some(branch.into())).collect()),
            ..DataArrayResponse::default()
        };
        self.say(&response, write);
    }

    /// Throws an exception at the other end: where the command was called, or at whoever listens to errors
    /// of the connection.
    pub(super) fn refuse(
        &mut self,
        command: Option<i32>,
        exception: &Exception,
        write: &mut BytesMut,
    ) {
        if exception.class != Class::Security {
            self.refusals.add(&exception.message);
        }
        let exception = Some(Box::new(exception.throwable_for(self.java_version)));
        match command {
            Some(correlation_id) => self.say(
                &ExceptionResponse {
                    correlation_id,
                    exception,
                    ..ExceptionResponse::default()
                },
                write,
            ),
            None => self.say(
                &ConnectionError {
                    exception,
                    ..ConnectionError::default()
                },
                write,
            ),
        }
    }

    /// A producer may send more.
    pub(super) fn confirm(&mut self, producer: Local, size: i32, write: &mut BytesMut) {
        if let Some(producer) = self.producers.get(&producer) {
            let ack = ProducerAck {
                producer_id: Some(producer.id.clone()),
                size,
                ..ProducerAck::default()
            };
            self.say(&ack, write);
        }
    }

    pub(super) fn send_back(&mut self, mut info: KeepAliveInfo, write: &mut BytesMut) {
        info.base.response_required = false;
        self.say(&info, write);
    }

    /// Writes a frame. All of these are small, so that only a client that wants none at all refuses it.
    pub(super) fn say(&mut self, command: &impl Encode, write: &mut BytesMut) {
        if let Err(too_large) = self.encoder.encode(command, write) {
            self.end(too_large.into());
        }
    }
}

/// An acknowledgement may come late, say for what was delivered over a connection that broke: the message
/// comes again, and nobody did anything wrong.
fn is_stale(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::DeliveryUnknown | Refusal::SubscriptionUnknown
    )
}
