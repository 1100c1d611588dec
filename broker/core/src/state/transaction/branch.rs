//! Branches of distributed transactions, by the names that their transaction managers gave them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::message::xid::Xid;
use crate::state::connection::Connection;
use crate::state::transaction::Transaction;
use crate::util::slab::Key;

/// The number of abandoned branches that a master remembers.
const ABANDONED_MAX: usize = 10_000;

/// Starts on different connections that arrive within this time may have overtaken each other.
const SIMULTANEOUS_MS: u64 = 1_000;

/// How far a branch is.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stage {
    /// Its work goes on. It goes back when this connection, which began it, is gone.
    Active(Key<Connection>),
    /// It is stored, by this batch, and will be committed or rolled back whatever happens.
    Prepared { batch: u64 },
    /// An operator has committed it, or rolled it back; its transaction manager does not know.
    Decided { is_commit: bool },
}

#[derive(Debug)]
pub(crate) struct Branch {
    /// What was done in it; nothing any more once that is decided.
    pub(crate) transaction: Key<Transaction>,
    pub(crate) stage: Stage,
    /// Its number in the store, once it is there.
    pub(crate) number: u64,
    pub(crate) prepared_ms: u64,
    /// The user who started it; empty if no permission rules applied.
    pub(crate) owner: String,
    pub(crate) participants: Participants,
}

/// The connections of an unprepared branch whose clients do not await `start` or their sends.
#[derive(Debug, Default)]
pub(crate) struct Participants {
    /// These have started the branch and not ended it, so some of their work may still be in transit.
    working: BTreeSet<Key<Connection>>,
    /// The transaction manager completes a branch through the connection that it enlisted first. OpenWire does
    /// not mark a join, so that can be any of these.
    initiators: BTreeSet<Key<Connection>>,
    /// These started as early, but after an `end`. One of them may still have been enlisted first, so they may
    /// roll the branch back: nobody else would release its messages.
    contenders: BTreeSet<Key<Connection>>,
    has_seen_end: bool,
    /// A start before this time counts as simultaneous with the first.
    simultaneous_until_ms: u64,
}

impl Participants {
    pub(crate) fn start(&mut self, connection: Key<Connection>, is_first: bool, now_ms: u64) {
        if is_first {
            self.simultaneous_until_ms = now_ms.saturating_add(SIMULTANEOUS_MS);
        }
        if now_ms < self.simultaneous_until_ms {
            if self.has_seen_end {
                self.contenders.insert(connection);
            } else {
                self.initiators.insert(connection);
            }
        }
        self.working.insert(connection);
    }

    pub(crate) fn end(&mut self, connection: Key<Connection>) {
        self.working.remove(&connection);
        self.has_seen_end = true;
    }

    pub(crate) fn is_initiator(&self, connection: Key<Connection>) -> bool {
        self.initiators.contains(&connection)
    }

    pub(crate) fn is_contender(&self, connection: Key<Connection>) -> bool {
        self.contenders.contains(&connection)
    }

    pub(crate) fn is_working(&self, connection: Key<Connection>) -> bool {
        self.working.contains(&connection)
    }

    pub(crate) fn have_ended(&self) -> bool {
        self.working.is_empty()
    }
}

/// The known outcome of an abandoned branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    RolledBack,
    /// Only a replay was seen. The branch may have been committed long ago.
    Unknown,
}

/// Recent branches whose work the broker discarded without being asked. A late join must not create such a
/// branch again, because it would commit without that work.
#[derive(Debug, Default)]
pub(crate) struct Abandoned {
    /// `None` once the transaction manager has rolled it back. The keys are those of `order`.
    outcomes: BTreeMap<Xid, Option<Outcome>>,
    order: VecDeque<Xid>,
}

impl Abandoned {
    pub(crate) fn insert(&mut self, xid: &Xid, outcome: Outcome) {
        if let Some(known) = self.outcomes.get_mut(xid) {
            known.get_or_insert(outcome);
            return;
        }
        if self.order.len() >= ABANDONED_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.outcomes.remove(&oldest);
        }
        self.order.push_back(xid.clone());
        self.outcomes.insert(xid.clone(), Some(outcome));
    }

    pub(crate) fn get(&self, xid: &Xid) -> Option<Outcome> {
        *self.outcomes.get(xid)?
    }

    pub(crate) fn take(&mut self, xid: &Xid) -> Option<Outcome> {
        self.outcomes.get_mut(xid)?.take()
    }
}

/// All of them.
#[derive(Debug, Default)]
pub(crate) struct Branches {
    pub(crate) by_xid: BTreeMap<Xid, Branch>,
    pub(crate) abandoned: Abandoned,
    /// Those that are in the store, and the bytes that they hold.
    pub(crate) stored: usize,
    pub(crate) stored_bytes: usize,
    /// The next one in the store gets this number.
    pub(crate) next: u64,
}

/// A branch that waits for its transaction manager.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BranchStatus {
    /// Its name.
    pub xid: Xid,
    /// Milliseconds since the Unix epoch.
    pub prepared_ms: u64,
    /// Messages that were sent in it.
    pub sends: usize,
    /// Messages that were acknowledged in it.
    pub acknowledgements: usize,
    /// What an operator made of it: whether that was a commit.
    pub decided: Option<bool>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_oldest_abandoned_branch_is_forgotten_at_the_limit() {
        let xid = |number: usize| Xid::new(1, &number.to_be_bytes(), b"").unwrap();
        let mut abandoned = Abandoned::default();
        for number in 0..=ABANDONED_MAX {
            abandoned.insert(&xid(number), Outcome::RolledBack);
        }
        assert_eq!(
            [0, 1, ABANDONED_MAX].map(|it| abandoned.get(&xid(it)).is_some()),
            [false, true, true]
        );
    }
}
