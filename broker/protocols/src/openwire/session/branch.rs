//! XA branches. A branch must never be prepared or committed without all of its work.
//!
//! The Java client awaits neither `start` nor its sends. When the broker cannot take them, the branch is *lost*:
//! the core rolls it back, further work is discarded, and `end`, `prepare` and `commit` fail.
//!
//! `end` succeeds nevertheless if the client acknowledged messages in the branch. After a failed `end` it would
//! not reset its consumers, and its next transaction would acknowledge those messages without processing them.

use bytes::BytesMut;
use replicamq_core::{self as core, Command, Refusal, Xa, XaStep, Xid};

use super::acknowledge::is_final;
use super::exception::{Class, Exception};
use super::replay::Verdict;
use super::transact::{
    BEGIN, COMMIT_ONE_PHASE, COMMIT_TWO_PHASE, END, FORGET, PREPARE, ROLLBACK, unheard_of, unknown,
};
use super::transactions::{Cause, LostBranch};
use super::{Answer, Failure, Session, wanted};
use crate::openwire::{BaseCommand, Structure, TransactionId, XaTransactionId};
use crate::session::Outputs;

/// The XA code for an invalid Xid.
const XAER_INVAL: i32 = -5;

/// Rolls back a branch unless it is prepared. The core does not use the number.
const ABANDON: XaStep = XaStep::Restart(core::TransactionId(0));

impl Session {
    pub(super) fn branch(
        &mut self,
        operation: i8,
        id: XaTransactionId,
        base: BaseCommand,
        out: &mut Outputs,
    ) -> Result<(), Failure> {
        let xid = xid(&id)?;
        let done = Answer::Done(wanted(base));
        let (step, answer) = match operation {
            BEGIN => return Ok(self.start_branch(id, &xid, base, out)?),
            END => {
                self.end_branch(&id, &xid, base, out);
                return Ok(());
            }
            PREPARE => {
                let answer = Answer::Prepared(Box::new(xid.clone()), base.command_id);
                (XaStep::Prepare, answer)
            }
            COMMIT_ONE_PHASE => {
                let answer = Answer::CommittedAtOnce(Box::new(xid.clone()), wanted(base));
                (XaStep::Commit { one_phase: true }, answer)
            }
            COMMIT_TWO_PHASE => (XaStep::Commit { one_phase: false }, done),
            ROLLBACK => (XaStep::Rollback, done),
            FORGET => (XaStep::Forget, done),
            _ => return Err(unheard_of()),
        };
        if let Some(branch) = self.transactions.take_branch(&id) {
            self.step(&xid, XaStep::End(branch.id), Answer::Regardless(None), out);
        }
        if let Some(cause) = self.transactions.lost.cause(&xid).cloned() {
            // The core's own record may have been evicted since.
            self.step(&xid, ABANDON, Answer::Regardless(None), out);
            match (operation, cause) {
                // Only the core knows whether it was prepared before the connection broke.
                (PREPARE, Cause::Replayed) => {}
                (PREPARE | COMMIT_ONE_PHASE, cause) => return Err(cause.exception().into()),
                _ => self.transactions.lost.remove(&xid),
            }
        }
        self.step(&xid, step, answer, out);
        Ok(())
    }

    fn start_branch(
        &mut self,
        id: XaTransactionId,
        xid: &Xid,
        base: BaseCommand,
        out: &mut Outputs,
    ) -> Result<(), Exception> {
        let command = base.command_id;
        if let Some(lost) = self.transactions.lost.get_mut(xid) {
            lost.sessions += 1;
        } else if self.transactions.branch_mut(&id).is_some() {
            self.transactions.join(&id, command);
        } else if self.replay.is_restoring() {
            let has_consumers = self.replay.has_consumers();
            let lost = self.lose_branch(xid, command, Cause::Replayed, out);
            lost.has_acknowledged = has_consumers;
        } else if let Err(exception) = self.check_transaction_limit() {
            self.lose_branch(xid, command, Cause::Refused(exception.message.clone()), out);
            return Err(exception);
        } else {
            let transaction = self.transactions.add(id.clone().into(), command);
            self.step(
                xid,
                XaStep::Start(transaction),
                Answer::Begun(id, base),
                out,
            );
            return Ok(());
        }
        self.respond(wanted(base), &mut out.write);
        Ok(())
    }

    /// The core has refused a `start`, and has rolled the branch back unless it is prepared.
    pub(super) fn start_refused(&mut self, id: &XaTransactionId, command: i32, refusal: &Refusal) {
        let Ok(xid) = xid(id) else {
            return;
        };
        let open = self.transactions.take_branch(id);
        let cause = Cause::Refused(refusal.to_string());
        let lost = self.transactions.lost.insert(&xid, command, cause);
        if let Some(open) = open {
            lost.sessions += open.begun.len();
            lost.has_acknowledged |= open.has_acknowledged;
        }
    }

    fn end_branch(
        &mut self,
        id: &XaTransactionId,
        xid: &Xid,
        base: BaseCommand,
        out: &mut Outputs,
    ) {
        let command = wanted(base);
        if let Some(lost) = self.transactions.lost.get_mut(xid)
            && lost.sessions > 0
        {
            lost.sessions -= 1;
            let cause = (!lost.has_acknowledged).then(|| lost.cause.clone());
            self.answer_lost(command, cause, &mut out.write);
        } else if !self.transactions.leave(id)
            && let Some(branch) = self.transactions.take_branch(id)
        {
            let answer = if branch.has_acknowledged {
                Answer::Regardless(command)
            } else {
                Answer::Ended(Box::new(xid.clone()), command)
            };
            self.step(xid, XaStep::End(branch.id), answer, out);
        } else {
            // Another session is still working in it, or this `end` follows no work.
            self.flush(base, &mut out.commands);
        }
    }

    /// Notes a send or acknowledgement in a branch. Returns true if it was discarded, because the branch is lost.
    pub(super) fn intercept_branch_work(
        &mut self,
        command: &Structure,
        out: &mut Outputs,
    ) -> Result<bool, Exception> {
        let (transaction, base, sent) = match command {
            Structure::Message(sent) => (&sent.transaction_id, sent.base, Some(sent)),
            Structure::MessageAck(ack) if is_final(ack) => (&ack.transaction_id, ack.base, None),
            _ => return Ok(false),
        };
        let Some(transaction @ TransactionId::Xa(id)) = transaction else {
            return Ok(false);
        };
        if let Some(branch) = self.transactions.branch_mut(id) {
            branch.has_acknowledged |= sent.is_none();
            return Ok(false);
        }
        if !base.response_required
            && let Some(Answer::Window(producer, size)) = sent.and_then(|sent| self.window_of(sent))
        {
            self.confirm(producer, size, &mut out.write);
        }
        let xid = xid(id)?;
        let Some(lost) = self.transactions.lost.get_mut(&xid) else {
            let exception = unknown(transaction);
            let cause = Cause::Refused(exception.message.clone());
            let lost = self.lose_branch(&xid, base.command_id, cause, out);
            lost.has_acknowledged = sent.is_none();
            return Err(exception);
        };
        lost.has_acknowledged |= sent.is_none();
        let cause = sent.map(|_| lost.cause.clone());
        self.answer_lost(wanted(base), cause, &mut out.write);
        Ok(true)
    }

    fn lose_branch(
        &mut self,
        xid: &Xid,
        command: i32,
        cause: Cause,
        out: &mut Outputs,
    ) -> &mut LostBranch {
        self.step(xid, ABANDON, Answer::Regardless(None), out);
        let lost = self.transactions.lost.insert(xid, command, cause);
        lost.sessions += 1;
        lost
    }

    /// Answers a request in a lost branch: with an error if there is a cause.
    fn answer_lost(&mut self, command: Option<i32>, cause: Option<Cause>, write: &mut BytesMut) {
        let Some(id) = command else {
            return;
        };
        match (cause, self.replay.is_restoring()) {
            (Some(_), true) => self.replay.defer(id, Verdict::Interrupted),
            (None, true) => self.replay.defer(id, Verdict::Confirmed),
            (Some(cause), false) => self.refuse(command, &cause.exception(), write),
            (None, false) => self.respond(command, write),
        }
    }

    fn step(&mut self, xid: &Xid, step: XaStep, answer: Answer, out: &mut Outputs) {
        let (xid, receipt) = (xid.clone(), self.owed.push(answer));
        let xa = Xa { xid, step, receipt };
        out.commands.push(Command::Xa(Box::new(xa)));
    }
}

fn xid(id: &XaTransactionId) -> Result<Xid, Exception> {
    Xid::try_from(id)
        .map_err(|invalid| Exception::new(Class::Xa, format!("{invalid} xaErrorCode:{XAER_INVAL}")))
}
