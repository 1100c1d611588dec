//! The stored mark below which a feed's messages may have been delivered.
//!
//! It runs ahead of the deliveries, so that they need not wait for a commit. It must never fall to or below a
//! message that a consumer has received.

use super::feed::Feed;

/// A message is delivered only below the committed mark, so that a new master knows what may be a repetition.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Watermark {
    pub(crate) committed: u64,
    /// Invariant: not below `committed`.
    pub(crate) proposed: u64,
    /// How often it was lowered. A commit of an earlier proposal no longer counts.
    pub(crate) lowered: u64,
    /// No master has delivered a message at or above this.
    used: u64,
    /// The mark that the delivery that last had to wait for it needs.
    awaited: u64,
}

impl Watermark {
    pub(crate) fn new(stored: u64) -> Self {
        Self {
            committed: stored,
            proposed: stored,
            lowered: 0,
            used: 0,
            awaited: 0,
        }
    }

    #[inline]
    pub(crate) fn note_taken(&mut self, sequence: u64) {
        self.used = self.used.max(sequence + 1);
    }

    pub(crate) fn note_awaited(&mut self, sequence: u64) {
        self.awaited = self.awaited.max(sequence + 1);
    }

    /// The next mark of a master that is about to stop, which does not run ahead.
    pub(crate) fn exact(&self) -> u64 {
        self.proposed.max(self.awaited)
    }
}

impl Feed {
    /// Lowers the mark to the messages that were delivered. Returns whether the feed's record has to be written.
    pub(crate) fn lower_watermark(&mut self) -> bool {
        let mark = &mut self.dispatched;
        let used = mark.used.max(self.backlog.recovered_below);
        if used >= mark.proposed {
            return false;
        }
        mark.proposed = used;
        mark.committed = mark.committed.min(used);
        mark.awaited = 0;
        mark.lowered += 1;
        true
    }
}
