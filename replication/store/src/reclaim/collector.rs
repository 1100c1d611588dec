//! Compacts deleted ranges soon after a large deletion, in slices that take at most half of the time.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use replicamq_log::pace;

use crate::deletions::{Deletions, Span};
use crate::table::Table;

const CHECK_EVERY: Duration = Duration::from_secs(2);
const SLICE: Duration = Duration::from_millis(200);

/// While more deletions than this arrive between checks, up to `POSTPONEMENTS_MAX` checks wait for their end.
const BUSY_DELETES: u64 = 1_000;
const POSTPONEMENTS_MAX: u32 = 5;

pub(super) struct Collector {
    unchecked: Vec<Span>,
    worthwhile: Vec<Span>,
    postponements: u32,
    next_step: Instant,
}

impl Collector {
    pub(super) fn new(table: &Table) -> Self {
        Self {
            unchecked: table.table_spans(),
            worthwhile: Vec::new(),
            postponements: 0,
            next_step: pace::now() + CHECK_EVERY,
        }
    }

    pub(super) fn step(&mut self, table: &Table, deletions: &Mutex<Deletions>) {
        let began = pace::now();
        if began < self.next_step {
            return;
        }
        if self.unchecked.is_empty() && self.worthwhile.is_empty() {
            self.collect(table, deletions);
        }
        while began.elapsed() < SLICE {
            if let Some(span) = self.unchecked.pop() {
                self.worthwhile
                    .extend(Some(span).filter(|it| table.is_worth_compacting(it)));
                if self.unchecked.is_empty() && !table.is_much_garbage(&self.worthwhile) {
                    self.worthwhile.clear();
                }
            } else if let Some(span) = self.worthwhile.pop() {
                table.compact_span(&span);
            } else {
                self.next_step = pace::now() + CHECK_EVERY;
                return;
            }
        }
        self.next_step = pace::now() + began.elapsed();
    }

    fn collect(&mut self, table: &Table, deletions: &Mutex<Deletions>) {
        let lock = || deletions.lock().unwrap_or_else(PoisonError::into_inner);
        let recent = std::mem::take(&mut lock().recent);
        if recent > BUSY_DELETES && self.postponements < POSTPONEMENTS_MAX {
            self.postponements += 1;
        } else if std::mem::take(&mut self.postponements) > 0 || recent > 0 {
            let spans: Vec<Span> = lock().spans().cloned().collect();
            if table.is_much_garbage(&spans) {
                self.unchecked = std::mem::take(&mut *lock()).spans().cloned().collect();
            }
        }
    }
}
