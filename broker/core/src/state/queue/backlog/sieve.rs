//! Which messages in memory have expired.

use crate::state::entry::{Entry, take};

/// Tells the expired from the living, and when the first of these expires.
#[derive(Debug)]
pub(super) struct Sieve<'a> {
    pub(super) now_ms: u64,
    pub(super) first_ms: u64,
    pub(super) expired: Vec<Entry>,
    /// For the bytes of those that are taken out.
    pub(super) room: &'a mut usize,
}

impl Sieve<'_> {
    pub(super) fn keeps(&mut self, entry: &Entry) -> bool {
        if entry.is_expired(self.now_ms) && take(self.room, entry) {
            self.expired.push(entry.clone());
            return false;
        }
        if entry.message.expires_ms != 0 {
            self.first_ms = self.first_ms.min(entry.message.expires_ms);
        }
        true
    }
}
