//! Detects that ActiveMQ dispatches a message of a durable subscription twice to one consumer.
//!
//! It does so when it switches from its cache to its store while redelivered messages are unacknowledged. It counts each
//! repetition against the backlog, and can then withhold as many messages until it restarts.

use std::collections::BTreeSet;
use std::mem::take;

/// A repetition follows its original within the prefetch and one page of the store.
const REMEMBERED_MIN: usize = 5_000;

#[derive(Debug, Default)]
pub(super) struct Repeats {
    newer: BTreeSet<String>,
    older: BTreeSet<String>,
    pub(super) count: u64,
    /// The last message was a repetition.
    pub(super) is_repeating: bool,
}

impl Repeats {
    /// Records the key of a dispatched message, and returns whether it is a repetition.
    pub(super) fn note(&mut self, key: &str) -> bool {
        if self.newer.len() >= REMEMBERED_MIN {
            self.older = take(&mut self.newer);
        }
        self.is_repeating = self.older.contains(key) || !self.newer.insert(key.to_owned());
        self.count += u64::from(self.is_repeating);
        self.is_repeating
    }
}
