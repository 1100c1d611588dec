//! Branches of distributed transactions, by the names that their transaction managers gave them.

use std::collections::BTreeMap;

use crate::message::xid::Xid;
use crate::state::connection::Connection;
use crate::state::transaction::Transaction;
use crate::util::slab::Key;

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
