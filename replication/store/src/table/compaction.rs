//! Estimates the free space that RocksDB's next compaction needs.

use super::Table;
use crate::DiskBudget;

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
