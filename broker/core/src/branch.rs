//! Branches of distributed transactions, by the names that their transaction managers gave them.

use std::collections::BTreeMap;

use thiserror::Error;

use crate::client::Connection;
use crate::slab::Key;
use crate::transaction::Transaction;
use crate::xid::Xid;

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
}

/// All of them.
#[derive(Debug, Default)]
pub(crate) struct Branches {
    pub(crate) by_xid: BTreeMap<Xid, Branch>,
    /// Those that are in the store, and the bytes that they hold.
    pub(crate) stored: usize,
    pub(crate) stored_bytes: usize,
    /// The next one in the store gets this number.
    pub(crate) next: u64,
}

/// Why something cannot be done with a branch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum BranchFault {
    /// `XAER_NOTA`.
    #[error("unknown transaction branch: it was not started, or has ended")]
    Unknown,
    /// `XAER_DUPID`.
    #[error("the branch is already prepared: nothing can be added to it")]
    Exists,
    /// `XAER_PROTO`.
    #[error("the branch is already prepared: commit it or roll it back")]
    Prepared,
    /// `XAER_PROTO`.
    #[error("the branch is not prepared: prepare it, or commit it in one phase")]
    NotPrepared,
    /// `XA_HEURCOM`.
    #[error("an operator has committed the branch: forget it")]
    Committed,
    /// `XA_HEURRB`.
    #[error("an operator has rolled the branch back: forget it")]
    RolledBack,
}

impl BranchFault {
    /// The code that the XA specification has for it.
    pub fn code(self) -> i32 {
        match self {
            Self::Unknown => -4,
            Self::Exists => -8,
            Self::Prepared | Self::NotPrepared => -6,
            Self::Committed => 7,
            Self::RolledBack => 6,
        }
    }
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
