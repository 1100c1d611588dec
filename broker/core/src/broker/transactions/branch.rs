//! Two-phase transactions: a prepared branch is in the store, with all that it will do, and waits
//! there for its transaction manager, whatever becomes of connections and masters.
//!
//! What was acknowledged in it stays with it: nobody gets it, and nobody sees it.

use prost::Message as _;

use crate::api::command::{Command, Decision, Disposition, Xa, XaStep};
use crate::api::effect::Effect;
use crate::api::ids::{Receipt, TransactionId};
use crate::api::refusal::{BranchFault, Refusal};
use crate::broker::Broker;
use crate::keyspace::branch::{self, Part, Record};
use crate::message::xid::Xid;
use crate::state::connection::behavior::OnIncompleteBranch;
use crate::state::connection::flow::Place;
use crate::state::connection::{Connection, Source};
use crate::state::duplicate::{ChosenId, digest_of_branch};
use crate::state::entry::Held;
use crate::state::outbox::Safe;
use crate::state::queue::feed::Owner;
use crate::state::transaction::branch::{Branch, BranchStatus, Outcome, Participants, Stage};
use crate::state::transaction::{Acknowledged, Prepared, Target, Transaction};
use crate::util::slab::Key;

mod restore;

pub(in crate::broker) use restore::Stored;

const ABANDONED: &str = "the branch was rolled back, because one of its connections was lost or could not join it: repeat the transaction";
const NOT_ENDED: &str = "the branch is still active on another connection: end it on every connection before completing it";

impl Broker {
    pub(in crate::broker) fn xa(
        &mut self,
        connection: Key<Connection>,
        xa: &Xa,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let xid = &xa.xid;
        if matches!(
            xa.step,
            XaStep::Prepare | XaStep::Commit { one_phase: true }
        ) {
            self.check_complete(xid)?;
        }
        if let Some(full) = self.full_for_branch(xa) {
            return self.wait(connection, Command::Xa(Box::new(xa.clone())), full, effects);
        }
        let is_strict = self.rolls_back_incomplete(connection);
        match xa.step {
            XaStep::Restart(_) if is_strict => {
                self.abandon_branch(xid, effects);
                Ok(Safe::Now)
            }
            XaStep::Start(id) if is_strict => self
                .start_branch(connection, xid, id)
                .inspect_err(|_| self.abandon_branch(xid, effects)),
            XaStep::Restart(_) if self.was_committed(xid) => Err(refusal(xid, BranchFault::Exists)),
            XaStep::Start(id) | XaStep::Restart(id) => self.start_branch(connection, xid, id),
            XaStep::End(id) => self.leave_branch(connection, xid, id),
            XaStep::Prepare => {
                if let Some(safe) = self.prepare_branch(connection, xid)? {
                    return Ok(safe);
                }
                let connection = self.clients.connections[connection].id;
                effects.push(Effect::ReadOnly {
                    connection,
                    receipt: xa.receipt,
                });
                Ok(Safe::Later)
            }
            XaStep::Commit { one_phase } => self.commit_branch(xid, one_phase, effects),
            XaStep::Rollback => match self.branches.abandoned.take(xid) {
                // The Java client resets its consumers only after a rollback that succeeds.
                Some(Outcome::RolledBack) => Ok(Safe::Now),
                Some(Outcome::Unknown) if !self.was_committed(xid) => Ok(Safe::Now),
                Some(Outcome::Unknown) | None => self.roll_back_branch(xid, effects),
            },
            XaStep::Forget => match self.branch(xid)?.stage {
                // Nothing was promised yet. ActiveMQ rolls it back too, and its C++ client relies on that.
                Stage::Active(_) => self.roll_back_branch(xid, effects),
                Stage::Prepared { .. } | Stage::Decided { .. } => self.forget_branch(xid),
            },
        }
    }

    pub(in crate::broker) fn rolls_back_incomplete(&self, connection: Key<Connection>) -> bool {
        let behavior = self.clients.connections[connection].behavior;
        behavior.incomplete_branch == OnIncompleteBranch::RollBack
    }

    /// Rolls back a branch that may lack work, and bars later joins. A prepared branch is complete, and stays.
    fn abandon_branch(&mut self, xid: &Xid, effects: &mut Vec<Effect>) {
        match self.branches.by_xid.get(xid).map(|branch| branch.stage) {
            None => self.branches.abandoned.insert(xid, Outcome::Unknown),
            Some(Stage::Active(_)) => {
                let transaction = self.end_branch(xid);
                self.undo(transaction, effects);
                self.branches.abandoned.insert(xid, Outcome::RolledBack);
            }
            Some(Stage::Prepared { .. } | Stage::Decided { .. }) => {}
        }
    }

    /// Refuses a branch whose work was discarded or may still be in transit.
    fn check_complete(&self, xid: &Xid) -> Result<(), Refusal> {
        let branch = self.branches.by_xid.get(xid);
        match self.branches.abandoned.get(xid) {
            Some(Outcome::RolledBack) => Err(unfit(ABANDONED)),
            Some(Outcome::Unknown) => Err(refusal(xid, BranchFault::Unknown)),
            None if branch.is_none_or(|branch| branch.participants.have_ended()) => Ok(()),
            None => Err(unfit(NOT_ENDED)),
        }
    }

    /// What has no room for a branch. Once prepared, it has to be let in.
    pub(in crate::broker) fn full_for_branch(&self, xa: &Xa) -> Option<(Target, Place)> {
        match xa.step {
            XaStep::Prepare | XaStep::Commit { one_phase: true } => {}
            XaStep::Start(_)
            | XaStep::Restart(_)
            | XaStep::End(_)
            | XaStep::Commit { one_phase: false }
            | XaStep::Rollback
            | XaStep::Forget => return None,
        }
        let branch = self.branches.by_xid.get(&xa.xid)?;
        match branch.stage {
            // One that can only be rolled back needs no room.
            Stage::Active(_) if self.check_commit(branch.transaction).is_err() => None,
            Stage::Active(_) => self.full_for(&self.transactions[branch.transaction]),
            Stage::Prepared { .. } | Stage::Decided { .. } => None,
        }
    }

    /// Begins a branch, or joins one that another connection works on, too.
    fn start_branch(
        &mut self,
        connection: Key<Connection>,
        xid: &Xid,
        id: TransactionId,
    ) -> Result<Safe, Refusal> {
        if self.branches.abandoned.get(xid).is_some() {
            return Err(unfit(ABANDONED));
        }
        let known = self.branches.by_xid.get(xid);
        if known.is_some_and(|branch| !matches!(branch.stage, Stage::Active(_))) {
            return Err(refusal(xid, BranchFault::Exists));
        }
        let known = known.map(|branch| branch.transaction);
        let transaction = self.open(connection, id, known)?;
        if known.is_none() {
            self.transactions[transaction].xid = Some(xid.clone());
            let branch = Branch {
                transaction,
                stage: Stage::Active(connection),
                number: 0,
                prepared_ms: 0,
                owner: self.new_owner(connection),
                participants: Participants::default(),
            };
            self.branches.by_xid.insert(xid.clone(), branch);
        }
        if self.rolls_back_incomplete(connection)
            && let Some(branch) = self.branches.by_xid.get_mut(xid)
        {
            let participants = &mut branch.participants;
            participants.start(connection, known.is_none(), self.now_ms);
        }
        Ok(Safe::Now)
    }

    /// The connection does no more in a branch; if it began it, the branch still goes with it.
    fn leave_branch(
        &mut self,
        connection: Key<Connection>,
        xid: &Xid,
        id: TransactionId,
    ) -> Result<Safe, Refusal> {
        let known = &mut self.clients.connections[connection];
        let key = known.transactions.get(&id).copied();
        let is_of_it = |key: &Key<Transaction>| {
            let transaction = self.transactions.get(*key);
            transaction.is_none_or(|transaction| transaction.xid.as_ref() == Some(xid))
        };
        let key = key.filter(is_of_it).ok_or(Refusal::TransactionUnknown)?;
        known.transactions.remove(&id);
        known.left.insert(key);
        self.forget_ended(connection);
        if self.rolls_back_incomplete(connection) {
            let branch = self.branches.by_xid.get_mut(xid);
            let branch = branch.filter(|branch| branch.transaction == key);
            let branch = branch.ok_or_else(|| unfit(ABANDONED))?;
            branch.participants.end(connection);
            if let Some(refusal) = &self.transactions[key].failed {
                return Err(refusal.clone());
            }
        }
        Ok(Safe::Now)
    }

    /// Branches that the connection left and that are no more, or another's, are not counted against it.
    pub(in crate::broker) fn forget_ended(&mut self, connection: Key<Connection>) {
        let mut left = std::mem::take(&mut self.clients.connections[connection].left);
        left.retain(|key| self.transactions.get(*key).is_some() && self.owns(connection, *key));
        self.clients.connections[connection].left = left;
    }

    fn branch(&self, xid: &Xid) -> Result<&Branch, Refusal> {
        let branch = self.branches.by_xid.get(xid);
        branch.ok_or_else(|| refusal(xid, BranchFault::Unknown))
    }

    /// Whether it is one of the last that were prepared and committed.
    fn was_committed(&self, xid: &Xid) -> bool {
        !self.branches.by_xid.contains_key(xid) && self.duplicates.contains(digest_of_branch(xid))
    }

    /// Stores a branch; nothing if it did nothing, and so has ended.
    fn prepare_branch(
        &mut self,
        connection: Key<Connection>,
        xid: &Xid,
    ) -> Result<Option<Safe>, Refusal> {
        if self.was_committed(xid) {
            return Ok(Some(self.outbox.everything()));
        }
        let branch = self.branch(xid)?;
        match branch.stage {
            Stage::Active(_) => {}
            Stage::Prepared { batch } => return Ok(Some(Safe::Committed(batch))),
            Stage::Decided { is_commit } => return Err(refusal(xid, decided(is_commit))),
        }
        let key = branch.transaction;
        self.check_commit(key)?;
        let transaction = &self.transactions[key];
        if transaction.operations() == 0 && transaction.staged.is_none() {
            self.branches.by_xid.remove(xid);
            self.end_transaction(key);
            return Ok(None);
        }
        let limits = &self.limits;
        let bytes = self.branches.stored_bytes + transaction.bytes;
        let (what, limit) = if self.branches.stored >= limits.branches_max {
            ("the number of prepared transactions", limits.branches_max)
        } else if bytes > limits.branches_bytes_max {
            (
                "the size of all prepared transactions",
                limits.branches_bytes_max,
            )
        } else {
            return Ok(Some(self.store_branch(connection, xid, key)));
        };
        Err(Refusal::LimitReached {
            what,
            limit: limit as u64,
            cure: "roll it back; list the prepared transactions with: replicamq transactions",
        })
    }

    fn store_branch(
        &mut self,
        connection: Key<Connection>,
        xid: &Xid,
        key: Key<Transaction>,
    ) -> Safe {
        let user = self.new_owner(connection);
        let staged = self.transactions[key].staged.take();
        if let Some(staged) = &staged {
            self.put_staged_record(staged, false);
        }
        self.transactions[key].staged = staged;
        let number = self.branches.next;
        let transaction = &self.transactions[key];
        let branches = &mut self.branches;
        branches.next += 1;
        branches.stored += 1;
        branches.stored_bytes += transaction.bytes;
        let branch = branches.by_xid.get_mut(xid);
        let branch = branch.expect("it was found before it is stored");
        if std::mem::take(&mut branch.participants).is_initiator(connection) {
            branch.owner = user;
        }
        branch.number = number;
        branch.prepared_ms = self.now_ms;
        branch.stage = Stage::Prepared {
            batch: self.outbox.number(),
        };
        let record = Record {
            staged: transaction.staged.as_ref().map(|staged| staged.number),
            owner: branch.owner.clone(),
            ..Record::new(xid, self.now_ms, None)
        };
        let (key, value) = (branch::key(number), record.encode_to_vec());
        self.outbox.encoder.put(&key, &value);
        let sends = transaction.sends.iter();
        // Nothing temporary outlives its master.
        let lasting = sends.filter(|prepared| !self.is_temporary(prepared.target));
        let sends: Vec<Part> = lasting.map(sent).collect();
        let mut acknowledged = Vec::new();
        for one in &transaction.acknowledged {
            if let (Source::Feed(feed), Held::Volatile) = (one.source, one.entry.held)
                && let Some(feed) = self.feeds.get_mut(feed)
            {
                feed.backlog.withhold(one.entry.sequence);
            }
            // What is in no store dies with its master, and so does its acknowledgement.
            if let (Source::Feed(feed), Held::Stored) = (one.source, one.entry.held) {
                let feed = &mut self.feeds[feed];
                feed.backlog.withhold(one.entry.sequence);
                let is_durable = matches!(feed.owner, Owner::Durable(_));
                acknowledged.push(part_of(one, feed.number, is_durable));
            }
        }
        for (index, part) in (0..).zip(sends.into_iter().chain(acknowledged)) {
            let key = branch::part_key(number, index);
            let encoder = &mut self.outbox.encoder;
            encoder.put_encoded(&key, &part, part.encoded_len());
            encoder.refer(&key, &part.message);
        }
        self.outbox.this_batch()
    }

    fn commit_branch(
        &mut self,
        xid: &Xid,
        one_phase: bool,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        if self.was_committed(xid) {
            return Ok(self.outbox.everything());
        }
        let branch = self.branch(xid)?;
        match branch.stage {
            Stage::Active(_) if !one_phase => return Err(refusal(xid, BranchFault::NotPrepared)),
            Stage::Active(_) | Stage::Prepared { .. } => {}
            Stage::Decided { is_commit } => return Err(refusal(xid, decided(is_commit))),
        }
        // What is prepared was promised.
        if matches!(branch.stage, Stage::Active(_)) {
            self.check_commit(branch.transaction)?;
        } else {
            let encoder = &mut self.outbox.encoder;
            self.duplicates
                .remember_stored(digest_of_branch(xid), encoder);
        }
        let transaction = self.end_branch(xid);
        let safe = self.carry_out(transaction, effects);
        Ok(safe.max(self.outbox.everything()))
    }

    fn roll_back_branch(&mut self, xid: &Xid, effects: &mut Vec<Effect>) -> Result<Safe, Refusal> {
        if let Stage::Decided { is_commit } = self.branch(xid)?.stage {
            return Err(refusal(xid, decided(is_commit)));
        }
        let transaction = self.end_branch(xid);
        let safe = self.undo(transaction, effects);
        Ok(safe.max(self.outbox.everything()))
    }

    /// The transaction manager has heard what an operator decided.
    fn forget_branch(&mut self, xid: &Xid) -> Result<Safe, Refusal> {
        let branch = self.branch(xid)?;
        match branch.stage {
            Stage::Active(_) => return Err(refusal(xid, BranchFault::NotPrepared)),
            Stage::Prepared { .. } => return Err(refusal(xid, BranchFault::Prepared)),
            Stage::Decided { .. } => {}
        }
        self.outbox.encoder.delete(&branch::key(branch.number));
        self.branches.by_xid.remove(xid);
        self.branches.stored -= 1;
        Ok(self.outbox.this_batch())
    }

    /// Takes a branch out that is known and not decided, of the store, too.
    fn end_branch(&mut self, xid: &Xid) -> Transaction {
        let branch = self.branches.by_xid.remove(xid);
        let branch = branch.expect("it was found before it ends");
        let transaction = self.end_transaction(branch.transaction);
        let transaction = transaction.expect("a branch that is not decided has its work");
        if matches!(branch.stage, Stage::Prepared { .. }) {
            self.branches.stored -= 1;
            self.branches.stored_bytes -= transaction.bytes;
            let encoder = &mut self.outbox.encoder;
            encoder.delete(&branch::key(branch.number));
            let from = branch::part_key(branch.number, 0);
            encoder.delete_range(&from, &branch::part_key(branch.number, u64::MAX));
        }
        transaction
    }

    /// The prepared branches, and those that an operator decided about.
    pub(in crate::broker) fn recover(
        &self,
        connection: Key<Connection>,
        receipt: Receipt,
    ) -> Effect {
        let committed = self.outbox.committed();
        let Connection { id, rights, .. } = &self.clients.connections[connection];
        let branches = self.branches.by_xid.iter().filter(|(_, branch)| {
            let rights = rights.as_ref();
            rights.is_none_or(|rights| rights.may_act_for(&branch.owner))
        });
        let known = branches.filter(|(_, branch)| match branch.stage {
            Stage::Active(_) => false,
            Stage::Prepared { batch } => batch <= committed,
            Stage::Decided { .. } => true,
        });
        Effect::Branches {
            connection: *id,
            receipt,
            xids: known.map(|(xid, _)| xid.clone()).collect(),
        }
    }

    /// What waits for a transaction manager, for operators.
    pub fn branches(&self) -> Vec<BranchStatus> {
        let branches = self.branches.by_xid.iter();
        let stored = branches.filter(|(_, one)| !matches!(one.stage, Stage::Active(_)));
        let status = |(xid, branch): (&Xid, &Branch)| {
            let transaction = self.transactions.get(branch.transaction);
            BranchStatus {
                xid: xid.clone(),
                prepared_ms: branch.prepared_ms,
                sends: transaction
                    .map_or(0, |one| usize::try_from(one.sent()).unwrap_or(usize::MAX)),
                acknowledgements: transaction.map_or(0, |one| one.acknowledged.len()),
                decided: match branch.stage {
                    Stage::Active(_) | Stage::Prepared { .. } => None,
                    Stage::Decided { is_commit } => Some(is_commit),
                },
            }
        };
        stored.map(status).collect()
    }

    /// An operator decides in place of a transaction manager that does not come back.
    pub(in crate::broker) fn decide(
        &mut self,
        xid: &Xid,
        decision: Decision,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        let &Branch {
            transaction,
            stage,
            number,
            prepared_ms,
            ref owner,
            ..
        } = self.branch(xid)?;
        let owner = owner.clone();
        if let Stage::Active(_) = stage {
            return Err(refusal(xid, BranchFault::NotPrepared));
        }
        let is_commit = match decision {
            Decision::Commit => true,
            Decision::Rollback => false,
            Decision::Forget => return self.forget_branch(xid).map(drop),
        };
        if is_commit {
            self.commit_branch(xid, false, effects)?;
        } else {
            self.roll_back_branch(xid, effects)?;
        }
        self.staging.release_without_receipt();
        // Its transaction manager may come back all the same, and is told then.
        let record = Record {
            owner: owner.clone(),
            ..Record::new(xid, prepared_ms, Some(is_commit))
        };
        let encoder = &mut self.outbox.encoder;
        encoder.put(&branch::key(number), &record.encode_to_vec());
        let branch = Branch {
            transaction,
            stage: Stage::Decided { is_commit },
            number,
            prepared_ms,
            owner,
            participants: Participants::default(),
        };
        self.branches.by_xid.insert(xid.clone(), branch);
        self.branches.stored += 1;
        Ok(())
    }
}

fn refusal(xid: &Xid, fault: BranchFault) -> Refusal {
    let xid = Box::new(xid.clone());
    Refusal::Branch { xid, fault }
}

fn unfit(reason: &str) -> Refusal {
    let reason = reason.to_owned();
    Refusal::Unfit { reason }
}

fn decided(is_commit: bool) -> BranchFault {
    if is_commit {
        BranchFault::Committed
    } else {
        BranchFault::RolledBack
    }
}

pub(in crate::broker) fn sent(prepared: &Prepared) -> Part {
    let digest = prepared.digest.map(|digest| digest.to_be_bytes().to_vec());
    let plan = prepared.plan.as_ref();
    Part {
        message: prepared.message.clone(),
        copies: prepared
            .copies
            .iter()
            .map(|copy| copy.message.clone())
            .collect(),
        template: prepared.template.clone(),
        digest: digest.unwrap_or_default().into(),
        chosen_id: prepared.chosen_id.map(ChosenId::encode).unwrap_or_default(),
        due_ms: plan.map_or(0, |plan| plan.due.at_ms),
        schedule: plan.map(|plan| plan.schedule.record(None, plan.due.left)),
        acknowledged: None,
    }
}

fn part_of(acknowledged: &Acknowledged, number: u32, is_durable: bool) -> Part {
    let (entry, cause) = (&acknowledged.entry, acknowledged.cause.as_deref());
    Part {
        message: (*entry.message).clone(),
        acknowledged: Some(branch::Acknowledged {
            number,
            is_durable,
            sequence: entry.sequence,
            deliveries: entry.deliveries,
            failures: entry.failures,
            is_rejected: acknowledged.disposition == Disposition::Rejected,
            is_poisoned: acknowledged.disposition == Disposition::Poisoned,
            is_expired: acknowledged.disposition == Disposition::Expired,
            is_kept: acknowledged.is_kept,
            cause: cause.map(|cause| (*cause).to_owned()).unwrap_or_default(),
        }),
        ..Part::default()
    }
}
