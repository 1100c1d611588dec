//! The memory that an idle backlog can give up.

use std::collections::{BTreeMap, VecDeque};

use super::Backlog;
use crate::state::entry::Held;
use crate::util::sequences::SequenceSet;

impl Backlog {
    /// Whether [`evict`](Self::evict) would free anything.
    pub(crate) fn is_keeping(&self) -> bool {
        let mut returned = self.returned.values();
        self.kept_messages > 0 || returned.any(|entry| entry.held == Held::Stored)
    }

    /// Frees the capacity that empty collections keep from earlier messages.
    pub(crate) fn shrink(&mut self) {
        for entries in [&mut self.window, &mut self.behind] {
            if entries.is_empty() {
                *entries = VecDeque::new();
            }
        }
        for entries in [&mut self.returned, &mut self.open_volatile] {
            if entries.is_empty() {
                *entries = BTreeMap::new();
            }
        }
        if self.open.is_empty() {
            self.open = SequenceSet::default();
        }
    }
}
