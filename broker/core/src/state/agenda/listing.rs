//! The progress of a scheduler `BROWSE`, which lists every job once or fails.
//!
//! The listing reads the jobs page by page in the order of their due times, while deliveries continue.

use std::collections::BTreeSet;

use crate::keyspace::schedule::Place;

/// The pause after which a listing tries a full reply destination again.
const RETRY_MS: u64 = 50;

/// A listing fails if its reply destination stays full for this long. A requester that waits for the receipt
/// before it consumes would otherwise wait for ever.
const FULL_MS_MAX: u64 = 5_000;

/// Bounds the memory of a listing, and ends one that cannot overtake its repeating jobs.
const MOVES_MAX: usize = if cfg!(test) { 100 } else { 1_000_000 };

#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// The position at which the listing began, once it has read a page.
    start: Option<Place>,
    /// Jobs that the listing has passed, and that were then rescheduled into its unread part.
    passed: BTreeSet<u64>,
    moves: usize,
    /// A job may be missing, or listed twice.
    is_inconsistent: bool,
    /// Since when the reply destination has been full, and the time of the last attempt.
    full_ms: Option<(u64, u64)>,
}

impl Listing {
    pub(crate) fn begin_page(&mut self, cursor: Place) {
        self.start.get_or_insert(cursor);
    }

    /// Notes that a job was rescheduled while the listing stood at `cursor`.
    pub(crate) fn job_moved(&mut self, cursor: Place, from: Place, to: Place) {
        let Some(start) = self.start else {
            return;
        };
        if (start..cursor).contains(&from) && to >= cursor {
            self.moves += 1;
            if self.moves > MOVES_MAX {
                self.is_inconsistent = true;
            } else {
                self.passed.insert(from.job);
            }
        } else if from >= cursor && to < cursor && !self.passed.remove(&from.job) {
            // The clock was set back.
            self.is_inconsistent = true;
        }
    }

    /// Whether the listing meets this job for the second time.
    pub(crate) fn is_repeat(&mut self, job: u64) -> bool {
        self.passed.remove(&job)
    }

    pub(crate) fn is_inconsistent(&self) -> bool {
        self.is_inconsistent
    }

    pub(crate) fn note_progress(&mut self) {
        self.full_ms = None;
    }

    /// Pauses because the reply destination is full. Returns false if it has been full for too long.
    pub(crate) fn pause(&mut self, now_ms: u64) -> bool {
        let since_ms = self
            .full_ms
            .map_or(now_ms, |(since_ms, _)| since_ms.min(now_ms));
        self.full_ms = Some((since_ms, now_ms));
        now_ms - since_ms < FULL_MS_MAX
    }

    pub(crate) fn is_paused(&self, now_ms: u64) -> bool {
        self.full_ms
            .is_some_and(|(_, tried_ms)| (tried_ms..tried_ms + RETRY_MS).contains(&now_ms))
    }
}
