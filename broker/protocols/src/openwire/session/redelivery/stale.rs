//! Closes the socket of a `failover:` client that never gives up a stale copy of a message.
//!
//! After a rollback the client keeps its copies for its redelivery delay. If the socket breaks meanwhile, they
//! are stale, and the core refuses every transaction that acknowledges one. The client normally drops such a copy
//! at its redelivery limit. Without a limit, or with a growing batch, it does so only if the socket breaks during
//! the transaction.
//!
//! That close must not make other copies stale, or it would cause the next one. So commits that fail and
//! rollbacks stay unanswered until every copy that was waiting for its retry is in a transaction again.

use std::collections::BTreeMap;

use replicamq_core::{self as core, Command, DeliveryId, Effect, Receipt, Refusal, Seen};

use super::super::{Answer, Fault, Phase, Session};
use crate::openwire::{TransactionId, XaTransactionId};

/// More than the seven attempts of the client's default redelivery policy.
const REFUSED_COMMITS_MAX: u8 = 10;

/// The bounds of the wait for other copies. Between them it lasts two of the stale copy's retry intervals.
const WAIT_MS_MIN: u64 = 2_000;
const WAIT_MS_MAX: u64 = 60_000;

/// The number of copies that are tracked for one consumer.
const COPIES_MAX: usize = 1_000;

/// The progress of the close.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Reset {
    #[default]
    NotNeeded,
    /// Waits for the copies that the client has yet to retry.
    Waiting { due_ms: u64 },
    /// Waits for the core to answer the commands that it already has.
    Flushing(Receipt),
}

/// The commits of one copy that were refused because of a stale copy.
#[derive(Debug, Clone, Copy, Default)]
struct Refusals {
    count: u8,
    latest_ms: u64,
}

/// The first delivery of each acknowledgement that a consumer made in its latest transaction.
#[derive(Debug)]
struct Batch {
    id: TransactionId,
    number: core::TransactionId,
    copies: Vec<(DeliveryId, Refusals)>,
    is_rolled_back: bool,
}

/// The copies of one transacted consumer.
#[derive(Debug, Default)]
pub(in crate::openwire::session) struct Retries {
    batch: Option<Batch>,
    /// Rolled back, and not yet acknowledged again.
    waiting: BTreeMap<DeliveryId, Refusals>,
}

impl Retries {
    /// Records an acknowledgement in a transaction that begins at `first`.
    pub(in crate::openwire::session) fn acknowledge(
        &mut self,
        id: &TransactionId,
        number: core::TransactionId,
        first: DeliveryId,
    ) {
        self.batch.take_if(|batch| batch.number != number);
        let batch = self.batch.get_or_insert_with(|| Batch {
            id: id.clone(),
            number,
            copies: Vec::new(),
            is_rolled_back: false,
        });
        let refusals = self.waiting.remove(&first).unwrap_or_default();
        let is_repeated = batch.copies.last().is_some_and(|(copy, _)| *copy == first);
        if !is_repeated && batch.copies.len() < COPIES_MAX {
            batch.copies.push((first, refusals));
        }
    }

    /// The client has dropped the copy `first`. If it dropped more, they are the batch that it just rolled back.
    pub(in crate::openwire::session) fn give_up(&mut self, first: DeliveryId, is_batch: bool) {
        self.waiting.remove(&first);
        if let Some(batch) = self.batch.take_if(|it| is_batch && it.is_rolled_back) {
            for (copy, _) in batch.copies {
                self.waiting.remove(&copy);
            }
        }
    }

    fn is_in(&self, is_transaction: impl Fn(&Batch) -> bool) -> bool {
        let batch = self.batch.as_ref();
        batch.is_some_and(|batch| !batch.is_rolled_back && is_transaction(batch))
    }

    /// Counts a refused commit of the batch. Returns the retry interval of a copy that has reached the limit.
    fn refuse(&mut self, now_ms: u64) -> Option<u64> {
        let mut interval_ms = None;
        for (_, refusals) in &mut self.batch.as_mut()?.copies {
            refusals.count = refusals.count.saturating_add(1);
            if refusals.count >= REFUSED_COMMITS_MAX {
                interval_ms = Some(now_ms.saturating_sub(refusals.latest_ms));
            }
            refusals.latest_ms = now_ms;
        }
        interval_ms
    }

    fn roll_back(&mut self) {
        if let Some(batch) = &mut self.batch {
            batch.is_rolled_back = true;
            self.waiting.extend(batch.copies.iter().copied());
        }
        while self.waiting.len() > COPIES_MAX {
            self.waiting.pop_last();
        }
    }
}

impl Session {
    /// Records a rollback. Returns true if it must be ignored: the close rolls the transaction back, and the client
    /// repeats its request on the next socket.
    pub(in crate::openwire::session) fn defers_rollback(&mut self, id: &TransactionId) -> bool {
        self.redelivery.is_fault_tolerant && self.end_attempt(|batch| batch.id == *id)
    }

    /// Returns true if the client must not learn that a transaction has rolled back. Otherwise its copies wait for
    /// their retry from now on.
    fn end_attempt(&mut self, is_transaction: impl Fn(&Batch) -> bool) -> bool {
        let mut involved = self
            .consumers
            .retries()
            .filter(|it| it.is_in(&is_transaction));
        if self.redelivery.reset != Reset::NotNeeded {
            return involved.next().is_some();
        }
        involved.for_each(Retries::roll_back);
        false
    }

    /// Returns true if the effect must not reach the client. Commands that succeed are always answered, or they
    /// would be in doubt.
    pub(in crate::openwire::session) fn withholds(&mut self, effect: &Effect, now_ms: u64) -> bool {
        match (self.redelivery.reset, effect) {
            (Reset::Flushing(last), Effect::Receipt { receipt, .. }) if *receipt == last => {
                self.end(Fault::StaleCopies);
                true
            }
            (Reset::Flushing(_), Effect::Refused { .. }) => true,
            (
                _,
                Effect::Refused {
                    receipt: Some(receipt),
                    refusal,
                    ..
                },
            ) if self.redelivery.is_fault_tolerant => {
                self.withholds_commit(*receipt, refusal, now_ms)
            }
            _ => false,
        }
    }

    fn withholds_commit(&mut self, receipt: Receipt, refusal: &Refusal, now_ms: u64) -> bool {
        let (number, branch) = match self.owed.iter().find(|(owed, _)| *owed == receipt) {
            Some((_, Answer::Committed(number, _))) => (Some(*number), None),
            Some((_, Answer::Prepared(xid, _) | Answer::CommittedAtOnce(xid, _))) => {
                (None, Some(TransactionId::Xa(XaTransactionId::from(&**xid))))
            }
            _ => return false,
        };
        let is_transaction =
            |batch: &Batch| Some(batch.number) == number || Some(&batch.id) == branch.as_ref();
        if *refusal == Refusal::DeliveryUnknown && self.redelivery.reset == Reset::NotNeeded {
            let involved = self
                .consumers
                .retries()
                .filter(|it| it.is_in(is_transaction));
            if let Some(interval_ms) = involved.filter_map(|it| it.refuse(now_ms)).max() {
                let wait_ms = interval_ms.saturating_mul(2);
                let due_ms = now_ms.saturating_add(wait_ms.clamp(WAIT_MS_MIN, WAIT_MS_MAX));
                self.redelivery.reset = Reset::Waiting { due_ms };
            }
        }
        let is_withheld = self.end_attempt(is_transaction);
        self.reset_if_retried();
        is_withheld
    }

    /// When the socket closes even if copies are still waiting for their retry.
    pub(in crate::openwire::session) fn reset_due_ms(&self) -> Option<u64> {
        match self.redelivery.reset {
            Reset::Waiting { due_ms } => Some(due_ms),
            Reset::NotNeeded | Reset::Flushing(_) => None,
        }
    }

    pub(in crate::openwire::session) fn reset_if_due(&mut self, now_ms: u64) {
        if self.reset_due_ms().is_some_and(|due_ms| due_ms <= now_ms) {
            self.begin_reset();
        }
    }

    pub(in crate::openwire::session) fn reset_if_retried(&mut self) {
        if self.reset_due_ms().is_some() && self.consumers.retries().all(|it| it.waiting.is_empty())
        {
            self.begin_reset();
        }
    }

    fn begin_reset(&mut self) {
        if self.phase != Phase::Connected {
            // The client is closing its connection, which drops all copies.
            self.redelivery.reset = Reset::NotNeeded;
            return;
        }
        for subscription in self.consumers.all() {
            self.consumers.remove(subscription);
            self.later.push(Command::Unsubscribe {
                subscription,
                // The deliveries are marked as redelivered, but none has failed.
                seen: Some(Seen::UpToOfSeveral(DeliveryId(u64::MAX))),
                receipt: None,
            });
        }
        let receipt = self.owed.push(Answer::Done(None));
        self.later.push(Command::Flush { receipt });
        self.redelivery.reset = Reset::Flushing(receipt);
    }
}
