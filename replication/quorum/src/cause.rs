//! The reasons for which a node leaves its master, or gives up that role.

use crate::{NodeId, Quorum};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum CauseKind {
    ConnectionLost,
    Silence {
        ms: u64,
    },
    Handover,
    /// The master keeps its role after all.
    HandoverAbandoned,
    NoQuorum,
    Stalled,
}

/// Explains the election that follows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cause {
    pub master: NodeId,
    pub kind: CauseKind,
}

impl Quorum {
    /// Returns the latest cause once.
    pub fn take_cause(&mut self) -> Option<Cause> {
        self.cause.take()
    }

    pub(crate) fn set_cause(&mut self, master: NodeId, kind: CauseKind) {
        self.cause = Some(Cause { master, kind });
    }

    pub(crate) fn set_own_cause(&mut self, kind: CauseKind) {
        self.set_cause(self.config.node.clone(), kind);
    }
}
