//! `TransactionInfo`: local transactions, and branches of distributed ones.

use replicamq_core::{self as core, Command, Xa, XaStep, Xid};

use super::exception::{Class, Exception};
use super::{Answer, Failure, Fault, Session, wanted};
use crate::openwire::{BaseCommand, TransactionId, TransactionInfo, XaTransactionId};
use crate::session::Outputs;

const BEGIN: i8 = 0;
const PREPARE: i8 = 1;
pub(super) const COMMIT_ONE_PHASE: i8 = 2;
const COMMIT_TWO_PHASE: i8 = 3;
const ROLLBACK: i8 = 4;
const RECOVER: i8 = 5;
const FORGET: i8 = 6;
const END: i8 = 7;

/// XA's number for a name that is none.
const XAER_INVAL: i32 = -5;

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
        let field = "TransactionInfo.transactionId";
        let id = info.transaction_id.ok_or(Fault::Missing { field })?;
        match (info.operation, id) {
            (BEGIN, id) if self.transactions.get(&id).is_some() => {
                self.transactions.join(&id, info.base.command_id);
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
                let receipt = self.answer_to(info.base);
                out.commands.push(Command::Abort {
                    transaction,
                    receipt,
                });
                Ok(())
            }
            (operation, TransactionId::Xa(id)) => self.branch(operation, id, info.base, out),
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
        let command = wanted(base);
        let limit = self.config.transactions_max;
        if self.transactions.len() >= limit {
            let message = format!(
                "this connection already has {limit} open transactions: commit some first, or use another connection"
            );
            return Err(Exception::new(Class::ResourceAllocation, message).into());
        }
        let xid = match &id {
            TransactionId::Local(_) => None,
            TransactionId::Xa(id) => Some((xid(id)?, id.clone())),
        };
        self.replay.note(&id, base.command_id);
        let transaction = self.transactions.add(id, base.command_id);
        let Some((xid, id)) = xid else {
            let receipt = command.map(|command| self.owed.push(Answer::Done(Some(command))));
            commands.push(Command::Begin {
                transaction,
                receipt,
            });
            return Ok(());
        };
        let receipt = self.owed.push(Answer::Begun(id, command));
        let step = if self.replay.ask(receipt) {
            XaStep::Restart(transaction)
        } else {
            XaStep::Start(transaction)
        };
        commands.push(Command::Xa(Box::new(Xa { xid, step, receipt })));
        Ok(())
    }

    /// Steps of two-phase commit. Any connection may take those after the branch was left.
    fn branch(
        &mut self,
        operation: i8,
        id: XaTransactionId,
        base: BaseCommand,
        out: &mut Outputs,
    ) -> Result<(), Failure> {
        let xid = xid(&id)?;
        if operation == END && self.transactions.leave(&id) {
            self.flush(base, &mut out.commands);
            return Ok(());
        }
        let id = id.into();
        let worked_in = self.transactions.remove(&id);
        let done = Answer::Done(wanted(base));
        match operation {
            PREPARE | COMMIT_ONE_PHASE => {
                if let Err(exception) = self.check_whole(&id, base.command_id) {
                    self.step(xid, XaStep::Rollback, Answer::Done(None), &mut out.commands);
                    return Err(exception.into());
                }
            }
            COMMIT_TWO_PHASE | ROLLBACK | FORGET => self.replay.forget(&id),
            _ => {}
        }
        let (step, answer) = match (operation, worked_in) {
            (END, Some(transaction)) => (XaStep::End(transaction), done),
            (END, None) => {
                let receipt = self.owed.push(done);
                out.commands.push(Command::Flush { receipt });
                return Ok(());
            }
            (PREPARE, _) => {
                let answer = Answer::Prepared(Box::new(xid.clone()), base.command_id);
                (XaStep::Prepare, answer)
            }
            (COMMIT_ONE_PHASE, _) => {
                let answer = Answer::CommittedAtOnce(Box::new(xid.clone()), wanted(base));
                (XaStep::Commit { one_phase: true }, answer)
            }
            (COMMIT_TWO_PHASE, _) => (XaStep::Commit { one_phase: false }, done),
            (ROLLBACK, _) => (XaStep::Rollback, done),
            (FORGET, _) => (XaStep::Forget, done),
            _ => return Err(unheard_of()),
        };
        self.step(xid, step, answer, &mut out.commands);
        Ok(())
    }

    fn step(&mut self, xid: Xid, step: XaStep, answer: Answer, commands: &mut Vec<Command>) {
        let receipt = self.owed.push(answer);
        commands.push(Command::Xa(Box::new(Xa { xid, step, receipt })));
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

fn unknown(id: &TransactionId) -> Exception {
    let message = format!(
        "transaction {id} is not open on this connection: it was not started, or has ended"
    );
    Exception::new(Class::TransactionRolledBack, message)
}

fn unheard_of() -> Failure {
    let command = "TransactionInfo of this type";
    Fault::NotForBrokers { command }.into()
}

fn xid(id: &XaTransactionId) -> Result<Xid, Exception> {
    Xid::try_from(id)
        .map_err(|invalid| Exception::new(Class::Xa, format!("{invalid} xaErrorCode:{XAER_INVAL}")))
}
