//! Which transactions of a client have which number in the core.

use std::collections::{BTreeMap, BTreeSet};

use replicamq_core::{self as core, Xid};

use super::exception::Exception;
use crate::openwire::{TransactionId, XaTransactionId};

/// Those that the client works in.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    last: u64,
    /// By the client's own numbers.
    local: BTreeMap<i64, core::TransactionId>,
    /// Branches between their start and their end.
    branches: BTreeMap<XaTransactionId, Branch>,
    pub(super) lost: LostBranches,
}

/// Sessions of one connection may work in a branch together, and each of them begins and ends it.
#[derive(Debug)]
pub(super) struct Branch {
    pub(super) id: core::TransactionId,
    /// The commands that began it, of those who have not ended it.
    pub(super) begun: BTreeSet<i32>,
    pub(super) has_acknowledged: bool,
}

/// So many sessions may.
const SESSIONS_MAX: usize = 10_000;

/// The number of lost branches that a connection remembers.
const LOST_MAX: usize = 10_000;

impl Transactions {
    pub(super) fn len(&self) -> usize {
        self.local.len() + self.branches.len()
    }

    pub(super) fn get(&self, id: &TransactionId) -> Option<core::TransactionId> {
        match id {
            TransactionId::Local(id) => self.local.get(&id.value).copied(),
            TransactionId::Xa(id) => self.branches.get(id).map(|branch| branch.id),
        }
    }

    /// The client begins a transaction with this command.
    pub(super) fn add(&mut self, id: TransactionId, command: i32) -> core::TransactionId {
        self.last += 1;
        let transaction = core::TransactionId(self.last);
        match id {
            TransactionId::Local(id) => {
                self.local.insert(id.value, transaction);
            }
            TransactionId::Xa(id) => {
                let branch = Branch {
                    id: transaction,
                    begun: BTreeSet::from([command]),
                    has_acknowledged: false,
                };
                self.branches.insert(id, branch);
            }
        }
        transaction
    }

    /// Another session joins, unless the command repeats one from before: a client that connects again does
    /// that.
    pub(super) fn join(&mut self, id: &XaTransactionId, command: i32) {
        if let Some(branch) = self.branches.get_mut(id)
            && branch.begun.len() < SESSIONS_MAX
        {
            branch.begun.insert(command);
        }
    }

    /// One of its sessions has done its part. Whether others are still at it.
    pub(super) fn leave(&mut self, id: &XaTransactionId) -> bool {
        let branch = self.branches.get_mut(id);
        branch.is_some_and(|branch| {
            branch.begun.pop_first();
            !branch.begun.is_empty()
        })
    }

    pub(super) fn branch_mut(&mut self, id: &XaTransactionId) -> Option<&mut Branch> {
        self.branches.get_mut(id)
    }

    pub(super) fn take_branch(&mut self, id: &XaTransactionId) -> Option<Branch> {
        self.branches.remove(id)
    }

    pub(super) fn remove(&mut self, id: &TransactionId) -> Option<core::TransactionId> {
        match id {
            TransactionId::Local(id) => self.local.remove(&id.value),
            TransactionId::Xa(id) => self.branches.remove(id).map(|branch| branch.id),
        }
    }
}

/// Why the broker does not hold a connection's work in a branch.
#[derive(Debug, Clone)]
pub(super) enum Cause {
    /// It may be a replay. If the branch is prepared, the store has all of its work.
    Replayed,
    Refused(String),
}

impl Cause {
    pub(super) fn exception(&self) -> Exception {
        match self {
            Self::Replayed => Exception::branch_interrupted(),
            Self::Refused(reason) => Exception::branch_rolled_back(reason),
        }
    }
}

#[derive(Debug)]
pub(super) struct LostBranch {
    pub(super) cause: Cause,
    /// The number of sessions that have started it and not ended it.
    pub(super) sessions: usize,
    /// Whether the client may have acknowledged messages in it.
    pub(super) has_acknowledged: bool,
    command: i32,
}

/// Branches whose work on this connection was discarded. They count against no limit. A replay comes in hash
/// order and includes finished branches, so those with the lowest command ids are evicted first.
#[derive(Debug, Default)]
pub(super) struct LostBranches {
    by_xid: BTreeMap<Xid, LostBranch>,
    by_command: BTreeSet<(i32, Xid)>,
}

impl LostBranches {
    /// Returns the branch's entry. An existing one keeps its cause.
    pub(super) fn insert(&mut self, xid: &Xid, command: i32, cause: Cause) -> &mut LostBranch {
        if !self.by_xid.contains_key(xid) {
            if self.by_xid.len() >= LOST_MAX
                && let Some((_, oldest)) = self.by_command.pop_first()
            {
                self.by_xid.remove(&oldest);
            }
            self.by_command.insert((command, xid.clone()));
        }
        self.by_xid.entry(xid.clone()).or_insert(LostBranch {
            cause,
            sessions: 0,
            has_acknowledged: false,
            command,
        })
    }

    pub(super) fn get_mut(&mut self, xid: &Xid) -> Option<&mut LostBranch> {
        self.by_xid.get_mut(xid)
    }

    pub(super) fn cause(&self, xid: &Xid) -> Option<&Cause> {
        self.by_xid.get(xid).map(|lost| &lost.cause)
    }

    pub(super) fn remove(&mut self, xid: &Xid) {
        if let Some((xid, lost)) = self.by_xid.remove_entry(xid) {
            self.by_command.remove(&(lost.command, xid));
        }
    }
}
