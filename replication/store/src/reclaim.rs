//! The thread that watches the volume, and compacts deleted messages away: after a large deletion, and when space is low.
//!
//! A compaction frees its input only after it has written its output, so none is started without
//! space for that output.

mod collector;

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use replicamq_log::pace::{self, Pace};

use self::collector::Collector;
use crate::directory::Directory;
use crate::store::Progress;
use crate::table::Table;
use crate::{Aside, Pressure, aside};

const MEASURE_EVERY: Duration = Duration::from_millis(200);
const SIZES_EVERY: Duration = Duration::from_secs(1);

/// After an attempt to compact, the disk is left to clients for so many times as long.
const PAUSE_FACTOR: u32 = 4;

pub(crate) struct Reclaimer {
    table: Arc<Table>,
    progress: Arc<Progress>,
    directory: Arc<Directory>,
    /// Whether RocksDB's automatic compactions are off for lack of space.
    is_paused: bool,
    /// The flushed sequence at the last attempt, and whether that attempt had space for any compaction.
    attempted: Option<(u64, bool)>,
    next_attempt: Instant,
    collector: Collector,
}

impl Reclaimer {
    pub(crate) fn new(
        table: Arc<Table>,
        progress: Arc<Progress>,
        directory: Arc<Directory>,
    ) -> Self {
        Self {
            collector: Collector::new(&table),
            is_paused: table.opened_paused,
            table,
            progress,
            directory,
            attempted: None,
            next_attempt: pace::now(),
        }
    }

    /// Runs until the sender of `stop` is dropped.
    pub(crate) fn run(mut self, stop: &Receiver<Infallible>) {
        let mut sizes = Pace::new(SIZES_EVERY);
        self.measure_sizes();
        loop {
            self.reclaim();
            if sizes.due() {
                self.measure_sizes();
            }
            if stop.recv_timeout(MEASURE_EVERY) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    }

    fn measure_sizes(&self) {
        let space = &self.progress.space;
        space
            .store_bytes
            .store(self.table.bytes(), Ordering::Release);
        if let Ok(aside) = Aside::of(self.directory.path()) {
            space
                .spare_bytes
                .store(aside.spare_bytes, Ordering::Release);
        }
    }

    fn reclaim(&mut self) {
        let space = &self.progress.space;
        let free = space.measure(0);
        // A lost directory measures as full, and RocksDB could still write to its open manifest.
        if space.is_corrupt.load(Ordering::Acquire) || self.directory.check().is_err() {
            return;
        }
        let is_low = space.pressure() >= Pressure::Low;
        let free = free.saturating_sub(self.table.unflushed_bytes());
        let has_space = !is_low || free >= space.compaction_bytes();
        if self.is_paused == has_space {
            self.is_paused = !has_space;
            // RocksDB applies the option even if it cannot save it.
            drop(self.table.set_compacting(has_space));
        }
        if !is_low {
            return self.collector.step(&self.table, &self.progress.deletions);
        }
        // Rewriting a table frees nothing while a backup or a snapshot still links to it.
        let pinned = aside::pinned_bytes(self.directory.path()).unwrap_or(0);
        let has_space = free >= pinned + space.compaction_bytes();
        let state = Some((self.progress.flushed.load(Ordering::Acquire), has_space));
        let began = pace::now();
        if self.attempted == state || began < self.next_attempt {
            return;
        }
        self.attempted = state;
        if has_space || self.holds_less_than(free / 2) {
            self.table.compact();
        }
        self.next_attempt = pace::now() + began.elapsed() * PAUSE_FACTOR;
    }

    /// The output of a compaction is about as large as the data that has not been deleted.
    fn holds_less_than(&self, bytes: u64) -> bool {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        matches!(self.table.check(&[], bytes), Ok(None))
    }
}
