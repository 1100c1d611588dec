//! Scheduled messages that are due while their destination cannot take them.
//!
//! They keep their keys, so a new master finds them in the same order. The scan of due jobs passes over them and over
//! every later job for that destination, and separate reads catch up when the destination has capacity. A destination
//! with a burst of due jobs is treated alike, so that the scan reaches the jobs of the others.
//!
//! Invariant: a committed job before `cursor` has an entry in `blocked`, and is not before that entry's `first`.

use std::collections::BTreeMap;

use crate::keyspace::schedule::Place;
use crate::state::connection::flow;

/// The scan waits at the first job of any further destination.
pub(crate) const DESTINATIONS_MAX: usize = if cfg!(test) { 50 } else { 250_000 };

/// Bounds the time spent on checking for capacity.
const CHECKS_PER_MS: u64 = 100;

/// A consumer may have freed capacity for only one message, so reads start small and double.
const PAGE_MESSAGES_MIN: usize = 16;

const START: Place = Place { due_ms: 0, job: 0 };

/// The condition for the next attempt to deliver.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wait {
    /// The limit that was reached. The wait ends early when it has capacity.
    pub(crate) limit: Option<flow::Place>,
    pub(crate) until_ms: u64,
}

#[derive(Debug)]
struct Blocked {
    first: Place,
    /// `None` while the destination catches up.
    wait: Option<Wait>,
}

#[derive(Debug, Default)]
pub(crate) struct Overdue {
    blocked: BTreeMap<String, Blocked>,
    /// `None` before the first scan. Reads start here, so they do not cross the keys of deleted jobs.
    cursor: Option<Place>,
    /// The lowest `first` of the destinations that catch up.
    resume: Option<Place>,
    page_messages: usize,
    checked_ms: u64,
}

impl Overdue {
    /// The place where the scan of due jobs continues.
    pub(crate) fn cursor(&self) -> Place {
        self.cursor.unwrap_or(START)
    }

    /// The start and size of the next catch-up read, which ends at the cursor.
    pub(crate) fn next_page(&self) -> Option<(Place, usize)> {
        Some((self.resume?, self.page_messages))
    }

    /// Leaves a job in place. Returns false if too many destinations are blocked.
    pub(crate) fn block(&mut self, destination: &str, first: Place, wait: Option<Wait>) -> bool {
        if self.blocked.len() >= DESTINATIONS_MAX && !self.blocked.contains_key(destination) {
            return false;
        }

        self.blocked
            .insert(destination.to_owned(), Blocked { first, wait });
        self.page_messages = PAGE_MESSAGES_MIN;
        true
    }

    /// Whether a job that the scan has reached must stay behind earlier ones.
    pub(crate) fn holds_back(&mut self, destination: &str, place: Place) -> bool {
        let Some(blocked) = self.blocked.get_mut(destination) else {
            return false;
        };
        blocked.first = blocked.first.min(place);
        true
    }

    pub(crate) fn is_catching_up(&self, destination: &str) -> bool {
        self.blocked
            .get(destination)
            .is_some_and(|blocked| blocked.wait.is_none())
    }

    /// The scan has handled every job before `end`.
    pub(crate) fn scanned(&mut self, end: Place) {
        self.cursor = Some(end);
        self.settle();
    }

    /// A catch-up read has handled every job before `end`.
    pub(crate) fn caught_up(&mut self, end: Place) {
        for blocked in self.blocked.values_mut().filter(|one| one.wait.is_none()) {
            blocked.first = blocked.first.max(end);
        }
        self.page_messages = self.page_messages.saturating_mul(2);
        self.settle();
    }

    /// A job was committed, possibly with a time that the scan has passed. No read may be in progress.
    pub(crate) fn committed(&mut self, due_ms: u64) {
        let place = Place { due_ms, job: 0 };
        if place < self.cursor() {
            self.scanned(place);
        }
    }

    pub(crate) fn is_check_due(&self, now_ms: u64) -> bool {
        // The clock may have been set back.
        !self.blocked.is_empty()
            && now_ms.abs_diff(self.checked_ms) > self.blocked.len() as u64 / CHECKS_PER_MS
    }

    /// Ends the waits whose condition holds. No read may be in progress.
    pub(crate) fn check(&mut self, now_ms: u64, has_capacity: impl Fn(flow::Place) -> bool) {
        self.checked_ms = now_ms;
        for blocked in self.blocked.values_mut() {
            blocked
                .wait
                .take_if(|wait| wait.until_ms <= now_ms || wait.limit.is_some_and(&has_capacity));
        }
        self.settle();
    }

    /// Returns the destinations that have no job before the cursor to the scan.
    fn settle(&mut self) {
        let cursor = self.cursor();
        self.blocked.retain(|_, blocked| blocked.first < cursor);
        let catching_up = self.blocked.values().filter(|one| one.wait.is_none());
        self.resume = catching_up.map(|blocked| blocked.first).min();
    }
}
