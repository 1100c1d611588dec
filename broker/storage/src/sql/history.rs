//! Detects a database that has gone back in time.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::watch;

#[derive(Debug, Default)]
pub(super) struct History {
    last_entry: AtomicU64,
    rollback: watch::Sender<Option<String>>,
}

impl History {
    pub(super) fn new(rollback: watch::Sender<Option<String>>) -> Self {
        Self {
            last_entry: AtomicU64::new(0),
            rollback,
        }
    }

    pub(super) fn last_entry(&self) -> u64 {
        self.last_entry.load(Ordering::Relaxed)
    }

    /// Takes a committed value of `LAST_ENTRY` that was read or written after the previous one. A lower value is
    /// reported once, and becomes the new reference.
    pub(super) fn observe(&self, last_entry: u64) {
        let highest = self.last_entry.swap(last_entry, Ordering::Relaxed);
        if last_entry < highest {
            let text = format!(
                "the database has lost committed transactions: it went back from entry {highest} to entry {last_entry}"
            );
            tracing::error!(
                "{text}. It was restored, failed over to an asynchronous replica, or crashed with unsafe settings"
            );
            self.rollback.send_replace(Some(text));
        }
    }
}
