//! Tracks the end of the site's own log, and matches commits to proposals.

use std::collections::VecDeque;

use replicamq_quorum::{Epoch, EpochHistory, Position, Sequence};

use crate::stream::LogState;

#[derive(Debug, Clone, Copy)]
pub(super) enum Proposer {
    Roles,
    Stream,
}

#[derive(Debug)]
pub(super) struct Log {
    pub(super) epoch: Epoch,
    pub(super) committed: Sequence,
    pub(super) is_writable: bool,
    last: Position,
    history: EpochHistory,
    /// Uncommitted proposals, oldest first.
    proposals: VecDeque<Proposer>,
    /// The sequences of those that are already appended.
    sequences: VecDeque<Sequence>,
}

impl Log {
    pub(super) fn new(epoch: Epoch, committed: Position, history: EpochHistory) -> Self {
        Self {
            epoch,
            committed: committed.sequence,
            is_writable: true,
            last: committed,
            history,
            proposals: VecDeque::new(),
            sequences: VecDeque::new(),
        }
    }

    pub(super) fn state(&self) -> LogState<'_> {
        LogState {
            last: self.last,
            committed: self.committed,
            history: &self.history,
        }
    }

    pub(super) fn has_proposals(&self) -> bool {
        !self.proposals.is_empty()
    }

    pub(super) fn proposed(&mut self, proposer: Proposer) {
        self.proposals.push_back(proposer);
    }

    pub(super) fn appended(&mut self, position: Position, is_own: bool) {
        self.last = position;
        if is_own {
            self.sequences.push_back(position.sequence);
        }
    }

    pub(super) fn pop_committed(&mut self) -> Option<Proposer> {
        self.sequences
            .pop_front_if(|sequence| *sequence <= self.committed)?;
        self.proposals.pop_front()
    }
}
