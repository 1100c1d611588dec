//! Measures the free space of the volume for the store's threads, and manages the reserve file.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Mutex, Weak};

use replicamq_log::drop_applied;
use rustix::fs::FallocateFlags;

use crate::directory::{Directory, Locked, outgoing_directory};
use crate::table::Table;
use crate::table::compaction::CompactionEstimate;
use crate::{DiskBudget, Options, files, lock};

/// Allocated and never written. Deleting it lets a node start and log acknowledgements on a full volume.
pub(crate) const RESERVE: &str = "RESERVE";

/// The reserve is released below so many times its size of free space…
const RELEASE_BELOW: u64 = 2;
/// …and allocated again from so many.
const ALLOCATE_FROM: u64 = 4;

/// How scarce free space is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    /// There is enough.
    #[default]
    None,
    /// The store gives back what it can.
    Low,
    /// In addition, producers must wait.
    Short,
    /// In addition, large messages and transactions in progress must be refused.
    Exhausted,
}

/// The latest measurements of a store's disk usage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SpaceReport {
    /// How scarce free space is.
    pub pressure: Pressure,
    /// The log segments in use.
    pub log_bytes: u64,
    /// RocksDB's tables.
    pub store_bytes: u64,
    /// The spare log file and the reserve.
    pub spare_bytes: u64,
}

/// Shared by the store's threads. Reading it never waits for the disk.
#[derive(Debug, Default)]
pub(crate) struct Space {
    directory: PathBuf,
    budget: Option<DiskBudget>,
    table: Weak<Table>,
    /// Whether this process has allocated the reserve. Held during a measurement.
    has_reserve: Mutex<bool>,
    compaction: Mutex<CompactionEstimate>,
    pressure: AtomicU8,
    /// The free space above the point where producers must wait, plus 1; 0 if it is unknown.
    headroom: AtomicU64,
    /// The node needs more space than is free, for a snapshot.
    pub(crate) is_wanted: AtomicBool,
    /// A table is corrupt, so nothing may be compacted.
    pub(crate) is_corrupt: AtomicBool,
    pub(crate) store_bytes: AtomicU64,
    pub(crate) spare_bytes: AtomicU64,
}

impl Space {
    pub(crate) fn new(options: &Options, table: Weak<Table>) -> Self {
        Self {
            directory: options.directory.clone(),
            budget: options.budget,
            table,
            ..Self::default()
        }
    }

    /// As of the last measurement.
    pub(crate) fn pressure(&self) -> Pressure {
        match self.pressure.load(Ordering::Acquire) {
            0 => Pressure::None,
            1 => Pressure::Low,
            2 => Pressure::Short,
            _ => Pressure::Exhausted,
        }
    }

    /// The free space that is reserved for RocksDB's next compaction.
    pub(crate) fn compaction_bytes(&self) -> u64 {
        let mut estimate = self.compaction.lock().expect("no panic while it is held");
        let watched = self.table.upgrade().zip(self.budget);
        watched.map_or(0, |(table, budget)| estimate.bytes(&table, budget))
    }

    pub(crate) fn headroom(&self) -> Option<u64> {
        self.headroom.load(Ordering::Acquire).checked_sub(1)
    }

    /// Updates the pressure before a write of `needed` bytes, and returns the free space.
    pub(crate) fn measure(&self, needed: u64) -> u64 {
        self.measure_with(needed, || files::available_bytes(&self.directory))
    }

    fn measure_with(&self, needed: u64, available: impl Fn() -> Option<u64>) -> u64 {
        let Some(budget) = self.budget else {
            return u64::MAX;
        };
        let mut has_reserve = self.has_reserve.lock().expect("no panic while it is held");
        // RocksDB flushes its write buffers without asking, so their space is as good as taken. They
        // are read first: a flush that ends in between is then counted twice instead of not at all.
        let table = self.table.upgrade();
        let needed = needed + table.map_or(0, |table| table.unflushed_bytes());
        let Some(mut free) = available() else {
            return u64::MAX;
        };
        let (path, reserve) = (self.directory.join(RESERVE), budget.reserve_bytes());
        if *has_reserve && free < needed + RELEASE_BELOW * reserve {
            drop(fs::remove_file(&path));
            *has_reserve = false;
            free = available().unwrap_or(0);
        } else if !*has_reserve && free >= needed + ALLOCATE_FROM * reserve {
            allocate(&path, reserve);
            *has_reserve = true;
            free = available().unwrap_or(0);
        }
        let is_wanted = self.is_wanted.load(Ordering::Acquire);
        let floor = if is_wanted {
            Pressure::Low
        } else {
            Pressure::None
        };
        // A store that cannot compact cannot free the space of consumed messages either.
        let unreserved = free.saturating_sub(needed + self.compaction_bytes());
        let headroom = unreserved.saturating_sub(budget.block_below_bytes());
        self.headroom
            .store(headroom.saturating_add(1), Ordering::Release);
        let pressure = next_pressure(budget, self.pressure(), unreserved);
        self.pressure
            .store(pressure.max(floor) as u8, Ordering::Release);
        free
    }
}

fn next_pressure(budget: DiskBudget, before: Pressure, free: u64) -> Pressure {
    let short_below = match before {
        Pressure::Short | Pressure::Exhausted => budget.resume_at_bytes(),
        Pressure::None | Pressure::Low => budget.block_below_bytes(),
    };
    if free < budget.refuse_below_bytes() {
        Pressure::Exhausted
    } else if free < short_below {
        Pressure::Short
    } else if free < budget.reclaim_below_bytes() {
        Pressure::Low
    } else {
        Pressure::None
    }
}

/// A file system that cannot allocate space in advance gets no reserve.
fn allocate(path: &Path, bytes: u64) {
    let is_allocated = File::create(path)
        .is_ok_and(|file| rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes).is_ok());
    if !is_allocated {
        drop(fs::remove_file(path));
    }
}

/// Whether too little is free to open the store safely.
fn is_full(options: &Options) -> bool {
    let budget = options
        .budget
        .zip(files::available_bytes(&options.directory));
    budget.is_some_and(|(budget, free)| free < ALLOCATE_FROM * budget.reserve_bytes())
}

/// Deletes the reserve on a full volume. Even taking the directory's lock writes to the disk.
pub(crate) fn release_reserve_if_full(options: &Options) {
    if is_full(options) {
        drop(fs::remove_file(options.directory.join(RESERVE)));
    }
}

/// On a full volume, deletes what a start does not need: snapshots in transit, and the log that the
/// tables already contain. Errors are left to the start, which meets and reports them.
pub(crate) fn free_if_full(directory: &Directory, options: &Options) {
    if is_full(options) {
        delete_dispensable(directory, options);
    }
}

/// Deletes the reserve and the other dispensable files of a closed store, however much space its volume reports: a
/// quota may be exceeded. Does nothing while the directory is in use. Errors are left to the next start.
pub fn release_space(options: &Options) {
    let path = &options.directory;
    let Ok(Some(held)) = lock::look(path) else {
        return;
    };
    drop(fs::remove_file(path.join(RESERVE)));
    drop(held);
    if let Ok(directory) = Locked::take_to_serve(path).and_then(Locked::read)
        && rewrite_manifests(&directory.table_path()).is_ok()
    {
        delete_dispensable(&directory, options);
    }
}

/// After a failed sync, RocksDB's list of tables may be only in the page cache. It must be durable before the log
/// that those tables replace is deleted.
fn rewrite_manifests(store: &Path) -> io::Result<()> {
    for entry in fs::read_dir(store)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with("MANIFEST-") {
            let mut file = File::options().write(true).open(entry.path())?;
            file.write_all(&fs::read(entry.path())?)?;
            file.sync_data()?;
        }
    }
    File::open(store)?.sync_all()
}

fn delete_dispensable(directory: &Directory, options: &Options) {
    drop(directory.empty_staging());
    drop(files::remove_tree(&outgoing_directory(&options.directory)));
    if let Ok(floor) = Table::inspect(&directory.table_path()) {
        let log = directory.log_options(options);
        drop(drop_applied(&log, floor.applied.sequence));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use replicamq_log::Floor;
    use rocksdb::WriteBatch;

    use super::*;

    #[test]
    fn unflushed_writes_and_the_next_compaction_count_as_used_space() {
        let directory = tempfile::tempdir().unwrap();
        let options = Options {
            budget: DiskBudget::of_volume(64 << 20),
            ..Options::new(directory.path(), "node")
        };
        let floor = Floor::default();
        let table = Table::create(&directory.path().join("store"), &options, &floor);
        let table = Arc::new(
            table
                .map_err(crate::table::TableError::into_reason)
                .unwrap(),
        );
        table.set_compacting(false).unwrap();
        let space = Space::new(&options, Arc::downgrade(&table));
        let with_six_mib_free = || {
            space.measure_with(0, || Some(6 << 20));
            space.pressure()
        };
        assert_eq!(with_six_mib_free(), Pressure::Short);
        let mut changes = WriteBatch::new();
        changes.put(b"chunk", vec![0; 3 << 20]);
        table.write(changes, &floor).unwrap();
        assert_eq!(with_six_mib_free(), Pressure::Exhausted);
        table.flush(true).unwrap();
        assert_eq!(with_six_mib_free(), Pressure::Short);

        let mut changes = WriteBatch::new();
        let incompressible: Vec<u8> = rand::random_iter().take(5 << 20).collect();
        changes.put(b"chunk", incompressible);
        table.write(changes, &floor).unwrap();
        table.flush(true).unwrap();
        assert_eq!(with_six_mib_free(), Pressure::Exhausted);
        assert_eq!(space.compaction_bytes() >> 20, 5, "all of level 0");
        table.compact();
        assert_eq!(space.compaction_bytes() >> 20, 4, "the budget");
    }

    #[test]
    fn producers_resume_at_more_free_space_than_blocked_them() {
        let budget = DiskBudget::of_volume(64 << 20).unwrap();
        let mut pressure = Pressure::None;
        let seen = [12, 11, 8, 7, 3, 9, 10, 12].map(|free_mib: u64| {
            pressure = next_pressure(budget, pressure, free_mib << 20);
            pressure
        });
        let (none, low, short) = (Pressure::None, Pressure::Low, Pressure::Short);
        assert_eq!(
            seen,
            [none, low, low, short, Pressure::Exhausted, short, low, none]
        );
    }
}
