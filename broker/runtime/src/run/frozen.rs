//! Stops the wall clock of a broker that serves a backup, so that no message expires and no job falls due.

use std::cell::Cell;

use replicamq_transport::clock;

use crate::progress::Observer;

thread_local! {
    /// Each broker's node loop has a thread of its own.
    static IS_FROZEN: Cell<bool> = const { Cell::new(false) };
}

/// The time that the node is told. A frozen clock stands before every stored deadline.
pub(super) fn unix_ms() -> u64 {
    if IS_FROZEN.get() { 0 } else { clock::unix_ms() }
}

/// Freezes the clock of the node that it observes. A node reports `ready` on its thread before it takes any step.
#[derive(Debug)]
pub(crate) struct Freeze;

impl Observer for Freeze {
    fn ready(&self) {
        IS_FROZEN.set(true);
    }

    fn status(&self, _: &str) {}
}
