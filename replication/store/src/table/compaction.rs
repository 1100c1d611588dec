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
    use replicamq_log::Floor;
    use rocksdb::{WaitForCompactOptions, WriteBatch};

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
}
