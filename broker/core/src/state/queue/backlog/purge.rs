//! All messages go at once, but for those that consumers have.

use super::Backlog;
use crate::state::entry::{Entry, Held, Memory};
use crate::util::sequences::SequenceSet;

/// What was only in memory.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Purged {
    pub(crate) messages: u64,
    pub(crate) bytes: usize,
}

impl Backlog {
    /// Those that consumers have, in order.
    pub(crate) fn open(&self) -> &SequenceSet {
        &self.open
    }

    /// These open messages are stored, with no consumer, and about to be deleted.
    pub(crate) fn settle_all(&mut self, sequences: &SequenceSet) {
        self.open.remove_all(sequences);
    }

    /// Nothing but what is open is alive any more, in the store neither.
    pub(crate) fn purge(&mut self, memory: &mut Memory) -> Purged {
        let mut purged = Purged::default();
        let returned = std::mem::take(&mut self.returned).into_values();
        let kept = std::mem::take(&mut self.window).into_iter();
        let behind = std::mem::take(&mut self.behind).into_iter();
        for entry in returned.chain(kept).chain(behind) {
            forget(&entry, &mut purged, memory);
        }
        (self.kept_messages, self.kept_bytes) = (0, 0);
        self.shadows.clear();
        // What is read of it ends it.
        if self.loading.is_none() {
            self.gap = None;
        }
        purged
    }
}

fn forget(entry: &Entry, purged: &mut Purged, memory: &mut Memory) {
    match entry.held {
        Held::Stored => memory.windows -= entry.bytes,
        Held::Volatile => {
            memory.volatile -= entry.bytes;
            purged.messages += 1;
            purged.bytes += entry.bytes;
        }
        Held::Copy => {}
    }
}
