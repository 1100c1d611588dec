//! Estimates the free space that RocksDB's next compaction needs.

use std::path::Path;

use super::Table;
use crate::{DiskBudget, aside};

/// RocksDB starts a pending compaction while it opens, before there is an estimate. One that does not fit would close
/// the store again each time.
pub(super) fn may_not_fit(path: &Path, budget: DiskBudget, free_bytes: u64) -> bool {
    free_bytes < budget.reclaim_below_bytes()
        || aside::total_bytes(path).is_ok_and(|bytes| free_bytes < bytes)
}

/// The last estimate. Listing the tables of a large store is too slow for every write.
#[derive(Debug, Default)]
pub(crate) struct CompactionEstimate {
    /// RocksDB's number for the set of tables from which `bytes` was derived.
    version: Option<u64>,
    bytes: u64,
}

impl CompactionEstimate {
    /// The output of the largest compaction that may start or be running. RocksDB runs one at a time, and deletes
    /// its input only at the end.
    pub(crate) fn bytes(&mut self, table: &Table, budget: DiskBudget) -> u64 {
        let property = |name: &str| table.db.property_int_value(name).ok().flatten();
        let version = property("rocksdb.current-super-version-number");
        if version.is_some() && version == self.version {
            return self.bytes;
        }
        let base_level = property("rocksdb.base-level").and_then(|level| level.try_into().ok());
        // The budget does not limit a compaction of level 0, which may take that level and the next one entirely.
        let (mut upper_bytes, mut total_bytes) = (0, 0);
        for file in table.db.live_files().unwrap_or_default() {
            total_bytes += file.size as u64;
            if file.level == 0 || Some(file.level) == base_level {
                upper_bytes += file.size as u64;
            }
        }
        self.version = version;
        self.bytes = budget.compaction_bytes().clamp(upper_bytes, total_bytes);
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use replicamq_log::Floor;
    use rocksdb::{InfoLogger, LogLevel, WaitForCompactOptions, WriteBatch};

    use super::*;
    use crate::Options;
    use crate::table::settings;

    #[test]
    fn opening_starts_no_compaction_that_may_not_fit() {
        let directory = tempfile::tempdir().unwrap();
        let (path, floor) = (directory.path().join("store"), Floor::default());
        let options = Options {
            budget: DiskBudget::of_volume(64 << 20),
            ..Options::new(directory.path(), "node")
        };
        let table = Table::create(&path, &options, &floor).ok().unwrap();
        table.set_compacting(false).unwrap();
        let incompressible: Vec<u8> = rand::random_iter().take(3 << 20).collect();
        for _ in 0..5 {
            let mut changes = WriteBatch::new();
            changes.put(b"chunk", &incompressible);
            table.write(changes, &floor).unwrap();
            table.flush(true).unwrap();
        }
        drop(table);
        let uncompacted = [1, 14, 16].map(|free_mib: u64| {
            let table =
                Table::open_with_free_space(&path, &settings(), &options, Some(free_mib << 20));
            let table = table.ok().unwrap();
            table
                .db
                .wait_for_compact(&WaitForCompactOptions::default())
                .unwrap();
            table
                .db
                .property_int_value("rocksdb.num-files-at-level0")
                .unwrap()
        });
        assert_eq!(uncompacted, [5, 5, 0].map(Some));
    }

    /// The input size in an event of RocksDB's log, if that event starts a compaction below level 0.
    fn limited_input_bytes(event: &str) -> Option<u64> {
        if !event.contains("compaction_started") || event.contains("files_L0") {
            return None;
        }
        let (_, rest) = event.split_once(r#""input_data_size": "#)?;
        rest.split([',', '}']).next()?.parse().ok()
    }

    /// Flushes 1 KiB of incompressible data for each key.
    fn flush_keys(table: &Table, keys: impl Iterator<Item = u32>) {
        let mut changes = WriteBatch::new();
        for key in keys {
            let value: Vec<u8> = rand::random_iter().take(1024).collect();
            changes.put(key.to_be_bytes(), value);
        }
        table.write(changes, &Floor::default()).unwrap();
        table.flush(true).unwrap();
    }

    /// RocksDB adds all tables within the key range of the next level's table to a compaction, if they fit its limit.
    #[test]
    fn a_widened_compaction_stays_within_the_budget() {
        const GAP_END: u32 = 10_000;
        let budget = DiskBudget::of_volume(16 << 20).unwrap();
        for burst_kib in [800, 1200, 1600] {
            let directory = tempfile::tempdir().unwrap();
            let path = directory.path().join("store");
            let options = Options {
                budget: Some(budget),
                ..Options::new(directory.path(), "node")
            };
            let (sender, inputs) = mpsc::channel();
            let logger = InfoLogger::new_callback_logger(LogLevel::Info, move |_, event| {
                if let Some(bytes) = limited_input_bytes(event) {
                    sender.send(bytes).unwrap();
                }
            });
            let mut settings = settings();
            settings.create_if_missing(true);
            settings.create_missing_column_families(true);
            settings.set_log_level(LogLevel::Info);
            settings.set_info_logger(logger);
            let table = Table::open_with(&path, &settings, &options).ok().unwrap();

            // The first table of the last level spans a gap, which a burst then fills.
            table.set_compacting(false).unwrap();
            for start in [0, 1000] {
                flush_keys(&table, (GAP_END + start..).take(1000).chain([0]));
            }
            table.compact();
            for first in 1..=4 {
                flush_keys(&table, (first..=burst_kib).step_by(4));
            }
            table.set_compacting(true).unwrap();
            table
                .db
                .wait_for_compact(&WaitForCompactOptions::default())
                .unwrap();
            let largest = inputs.try_iter().max().expect("no compaction was logged");
            assert!(
                largest <= budget.compaction_bytes(),
                "{largest} bytes after a burst of {burst_kib} KiB"
            );
        }
    }
}
