//! Local transactions (OASIS AMQP 1.0, part 4). A transaction belongs to its connection, not to a session.

use bytes::BytesMut;
use replicamq_core::{Command, Disposition, Receipt, TransactionId};

use super::answer::{Reply, Sent};
use super::settle::{Span, confirmation};
use super::{Answer, LinkId, Session};
use crate::amqp::descriptor;
use crate::amqp::error::{Error, condition};
use crate::amqp::fields::{Fields, required};
use crate::amqp::outcome::{Outcome, transaction_id};
use crate::amqp::types::{DecodeError, Reader, Value};

#[derive(Debug)]
pub(super) struct Transaction {
    /// The link that declared it. It is rolled back when that link ends.
    coordinator: LinkId,
    /// The deliveries with an outcome in it that the client has settled.
    pub(super) settled: Vec<Span>,
    /// The channel, id and outcome of those that were unsettled when they got the outcome.
    pub(super) unsettled: Vec<(u16, u64, Outcome)>,
    /// A message of it came in several frames, and may be incomplete.
    pub(super) had_partial: bool,
    /// Why it can only be rolled back.
    pub(super) failure: Option<String>,
    is_committing: bool,
}

/// The body of a message to the coordinator.
fn decode(message: &[u8]) -> Result<(u64, Fields<'_>), DecodeError> {
    let mut sections = Reader::new(message);
    loop {
        let Value::Described(section) = sections.value()? else {
            return Err(DecodeError::Expected("a message section"));
        };
        if descriptor::code(section.descriptor) == Some(descriptor::AMQP_VALUE) {
            return required(Fields::of(section.value()?)?, "declare or discharge");
        }
    }
}

impl Session {
    pub(super) fn check_open(&self, id: TransactionId) -> Result<(), Error> {
        if self
            .transactions
            .get(&id)
            .is_some_and(|it| !it.is_committing)
        {
            return Ok(());
        }
        let text = "the transaction was not declared on this connection, or has been discharged";
        Err(Error::new(condition::UNKNOWN_TRANSACTION, text))
    }

    pub(super) fn control(&mut self, message: &[u8], sent: Sent) -> Result<(), Error> {
        if sent.is_settled {
            let text = "declare and discharge must not be sent settled";
            return Err(Error::new(condition::ILLEGAL_STATE, text));
        }
        let sent = Sent {
            transaction: None,
            ..sent
        };
        match decode(message)? {
            (descriptor::DECLARE, mut fields) => {
                if fields.0.field()? != Value::Null {
                    let text = "distributed transactions are not supported over AMQP";
                    return Err(Error::new(condition::NOT_IMPLEMENTED, text));
                }
                self.declare(sent);
                Ok(())
            }
            (descriptor::DISCHARGE, mut fields) => {
                let id = transaction_id(required(fields.binary()?, "a txn-id in discharge")?);
                self.discharge(id, fields.flag()?, sent)
            }
            _ => Err(DecodeError::Expected("declare or discharge").into()),
        }
    }

    /// The core limits the number of open transactions.
    fn declare(&mut self, sent: Sent) {
        let id = TransactionId(self.config.handle_base(&self.name) + self.next_id());
        let transaction = Transaction {
            coordinator: sent.link,
            settled: Vec::new(),
            unsettled: Vec::new(),
            had_partial: false,
            failure: None,
            is_committing: false,
        };
        self.transactions.insert(id, Box::new(transaction));
        self.commands.push(Command::Begin {
            transaction: id,
            receipt: Some(self.owed.push(Answer::Declared(sent, id))),
        });
    }

    fn discharge(&mut self, id: TransactionId, fail: bool, sent: Sent) -> Result<(), Error> {
        self.check_open(id)?;
        if fail {
            let receipt = self.owed.push(Answer::RolledBack(sent));
            self.roll_back(id, Some(receipt));
            return Ok(());
        }
        let Some(transaction) = self.transactions.get_mut(&id) else {
            return Ok(());
        };
        let mut partials = self.producers.values().filter_map(|it| it.partial.as_ref());
        if transaction.had_partial && partials.any(|it| it.sent.transaction == Some(id)) {
            transaction.failure = Some("a message of it is incomplete".to_owned());
        }
        if let Some(reason) = transaction.failure.take() {
            self.roll_back(id, None);
            return Err(rolled_back(&reason));
        }
        transaction.is_committing = true;
        self.commands.push(Command::Commit {
            transaction: id,
            receipt: Some(self.owed.push(Answer::Committed(sent, id))),
        });
        Ok(())
    }

    pub(super) fn committed(
        &mut self,
        sent: &Sent,
        id: TransactionId,
        error: Option<Error>,
        write: &mut BytesMut,
    ) {
        if let Some(error) = error {
            self.roll_back(id, None);
            let error = rolled_back(&error.description);
            return self.reply(sent, Reply::Rejected(&error), write);
        }
        let transaction = self.transactions.remove(&id);
        for (number, delivery, outcome) in transaction.map(|it| it.unsettled).unwrap_or_default() {
            if let Some(channel) = self.channels.get_mut(&number)
                && let Some(unsettled) = channel.take_retired(delivery, id)
            {
                self.confirm(
                    confirmation((number, delivery), unsettled.link, outcome),
                    write,
                );
            }
        }
        self.reply(sent, Reply::Accepted, write);
    }

    /// Deliveries that the client has settled are redelivered. The others stay with it, without an outcome.
    fn roll_back(&mut self, id: TransactionId, receipt: Option<Receipt>) {
        let Some(transaction) = self.transactions.remove(&id) else {
            return;
        };
        self.commands.push(Command::Abort {
            transaction: id,
            receipt,
        });
        for span in transaction.settled {
            let Some(consumer) = self.consumers.get(&span.link) else {
                continue;
            };
            let disposition = match consumer.default_outcome().disposition() {
                Disposition::Released => Disposition::Released,
                _ => Disposition::Rejected,
            };
            self.commands
                .push(Command::Acknowledge(span.acknowledge(disposition)));
        }
        for (number, delivery, _) in transaction.unsettled {
            if let Some(channel) = self.channels.get_mut(&number)
                && let Some(unsettled) = channel.take_retired(delivery, id)
            {
                channel.unsettled.insert(delivery, unsettled);
            }
        }
    }

    pub(super) fn roll_back_all(&mut self, coordinator: LinkId) {
        let own = self.transactions.iter();
        let own = own.filter(|(_, it)| it.coordinator == coordinator && !it.is_committing);
        for id in own.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.roll_back(id, None);
        }
    }
}

fn rolled_back(reason: &str) -> Error {
    let text = format!("the transaction was rolled back: {reason}");
    Error::new(condition::TRANSACTION_ROLLBACK, text)
}
