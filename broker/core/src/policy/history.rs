//! What history keeps. Without any setting, it keeps the *removals*: the entries of operators' purges and deletions.

use super::{Policies, Policy};

/// How long a removal can be undone unless a rule sets `history`.
const UNDO_MS: u64 = 86_400_000;

impl Policy {
    /// How long an entry is kept; 0 if it is not recorded.
    pub(crate) fn retention_ms(&self, is_removal: bool) -> u64 {
        match self.history_ms {
            None if is_removal => UNDO_MS,
            _ => self.history_ms(),
        }
    }

    /// The size limit that an entry counts towards; 0 if only the free space limits it.
    pub(crate) fn history_limit(&self, is_removal: bool) -> u64 {
        match self.history_bytes_max {
            None if is_removal || self.history_ms() == 0 => 0,
            _ => self.history_bytes_max(),
        }
    }
}

impl Policies {
    /// Whether some destination records all its finished messages.
    pub(crate) fn has_history(&self) -> bool {
        let set = self.rules.iter().map(|rule| rule.settings.history_ms);
        set.chain([self.usual.history_ms]).any(|ms| ms > Some(0))
    }
}
