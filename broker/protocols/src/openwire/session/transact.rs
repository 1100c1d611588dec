//! `TransactionInfo`: local transactions. `branch` handles XA.

use replicamq_core::{self as core, Command};

use super::exception::{Class, Exception};
use super::{Answer, Failure, Fault, Session, wanted};
use crate::openwire::{BaseCommand, TransactionId, TransactionInfo};
use crate::session::Outputs;

pub(super) const BEGIN: i8 = 0;
pub(super) const PREPARE: i8 = 1;
pub(super) const COMMIT_ONE_PHASE: i8 = 2;
pub(super) const COMMIT_TWO_PHASE: i8 = 3;
pub(super) const ROLLBACK: i8 = 4;
const RECOVER: i8 = 5;
pub(super) const FORGET: i8 = 6;
pub(super) const END: i8 = 7;

impl Session {
    pub(super) fn transact(
        &mut self,
        info: TransactionInfo,
        out: &mut Outputs,
    ) -> Result<(), Failure> {
        let command = wanted(info.base);
        if info.operation == RECOVER {
            let receipt = Answer::Recovered(info.base.command_id);
            let receipt = self.owed.push(receipt);
            out.commands.push(Command::Recover { receipt });
            return Ok(());
        }
        // The Java client omits the id when `close()` and another thread end a transaction together.
        let id = info.transaction_id.ok_or_else(|| {
            let field = "TransactionInfo.transactionId";
            Exception::new(Class::Jms, Fault::Missing { field }.to_string())
        })?;
        if info.operation == ROLLBACK && self.defers_rollback(&id) {
            return Ok(());
        }
        match (info.operation, id) {
            (operation, TransactionId::Xa(id)) => self.branch(operation, id, info.base, out),
            (BEGIN, id) if self.transactions.get(&id).is_some() => {
                self.respond(command, &mut out.write);
                Ok(())
            }
            (BEGIN, id) => self.begin(id, info.base, &mut out.commands),
            (COMMIT_ONE_PHASE, id @ TransactionId::Local(_)) => {
                let known = self.transactions.remove(&id);
                let transaction = known.ok_or_else(|| unknown(&id))?;
                if let Err(exception) = self.check_whole(&id, info.base.command_id) {
                    out.commands.push(Command::Abort {
                        transaction,
                        receipt: None,
                    });
                    return Err(exception.into());
                }
                let receipt = self.owed.push(Answer::Committed(transaction, command));
                out.commands.push(Command::Commit {
                    transaction,
                    receipt: Some(receipt),
                });
                Ok(())
            }
            (ROLLBACK, id @ TransactionId::Local(_)) => {
                self.replay.forget(&id);
                let Some(transaction) = self.transactions.remove(&id) else {
                    self.respond(command, &mut out.write);
                    return Ok(());
                };
                // The core may have refused to begin it, but only a rollback that succeeds resets the client's consumers.
                let receipt = Some(self.owed.push(Answer::Regardless(command)));
                out.commands.push(Command::Abort {
                    transaction,
                    receipt,
                });
                Ok(())
            }
            (END, TransactionId::Local(_)) => {
                self.respond(command, &mut out.write);
                Ok(())
            }
            (_, TransactionId::Local(_)) => Err(unheard_of()),
        }
    }

    fn begin(
        &mut self,
        id: TransactionId,
        base: BaseCommand,
        commands: &mut Vec<Command>,
    ) -> Result<(), Failure> {
        self.check_transaction_limit()?;
        self.replay.note(&id, base.command_id);
        commands.push(Command::Begin {
            transaction: self.transactions.add(id, base.command_id),
            receipt: self.answer_to(base),
        });
        Ok(())
    }

    pub(super) fn check_transaction_limit(&self) -> Result<(), Exception> {
        let limit = self.config.transactions_max;
        if self.transactions.len() < limit {
            return Ok(());
        }
        let message = format!(
            "this connection already has {limit} open transactions: commit some first, or use another connection"
        );
        Err(Exception::new(Class::ResourceAllocation, message))
    }

    /// The transaction that a send or an acknowledgement belongs to.
    pub(super) fn transaction_of(
        &self,
        id: Option<&TransactionId>,
    ) -> Result<Option<core::TransactionId>, Exception> {
        let Some(id) = id else {
            return Ok(None);
        };
        let known = self.transactions.get(id);
        known.map(Some).ok_or_else(|| unknown(id))
    }
}

pub(super) fn unknown(id: &TransactionId) -> Exception {
    let message = format!(
        "transaction {id} is not open on this connection: it was not started, or has ended"
    );
    Exception::new(Class::TransactionRolledBack, message)
}

pub(super) fn unheard_of() -> Failure {
    let command = "TransactionInfo of this type";
    Fault::NotForBrokers { command }.into()
}
