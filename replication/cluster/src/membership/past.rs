//! How far a data directory has come.

use std::fmt;

use replicamq_quorum::{Epoch, Position};

/// What a data directory has behind it. None of it ever goes back: a directory that lacks some
/// of what it once had is an older copy of itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Past {
    /// Where its log ends, or the part of it that no master can want to be cut.
    pub held: Position,
    /// The highest epoch that it promised.
    pub promised: Epoch,
    /// How often a node joined the cluster with it; a time counts once the directory has it noted.
    pub joins: u64,
}

impl Past {
    /// Whether some of `earlier` is missing.
    pub fn lacks(&self, earlier: &Self) -> bool {
        self.max(*earlier) != *self
    }

    /// Both.
    #[must_use]
    pub(crate) fn max(self, other: Self) -> Self {
        Self {
            held: self.held.max(other.held),
            promised: self.promised.max(other.promised),
            joins: self.joins.max(other.joins),
        }
    }
}

impl fmt::Display for Past {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            held,
            promised,
            joins,
        } = self;
        write!(
            f,
            "entries up to {held}, a vote in epoch {promised} and a join count of {joins}"
        )
    }
}
