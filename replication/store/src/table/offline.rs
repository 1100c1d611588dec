//! Reads and edits a checkpoint that no broker has open.

use std::path::Path;

use replicamq_log::Floor;
use rocksdb::{DB, WriteBatch};

use super::{
    APPLIED_KEY, HISTORY_KEY, SALVAGED_KEY, Table, TableError, open_to_read, sort, unkept,
};
use crate::Options;

/// The keys of the `meta` family that describe the data. All others describe its cluster.
const DATA_KEYS: [&[u8]; 3] = [APPLIED_KEY, HISTORY_KEY, SALVAGED_KEY];

/// A checkpoint that is open for reading.
pub(crate) struct ReadOnly(DB);

impl ReadOnly {
    pub(crate) fn open(path: &Path) -> Result<Self, TableError> {
        open_to_read(path).map(Self)
    }

    /// Passes the pairs in `from..to` to `visit` in ascending order, until it returns false.
    pub(crate) fn scan(
        &self,
        (from, to): (&[u8], &[u8]),
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), TableError> {
        let mut options = unkept();
        options.set_iterate_upper_bound(to);
        let mut cursor = self.0.raw_iterator_opt(options);
        cursor.seek(from);
        while cursor.item().is_some_and(|(key, value)| visit(key, value)) {
            cursor.next();
        }
        cursor.status().map_err(sort)
    }
}

impl Table {
    /// Durably adds a key without a value, outside the log.
    pub(crate) fn add_key(path: &Path, options: &Options, key: &[u8]) -> Result<(), TableError> {
        let table = Self::open(path, options)?;
        let mut changes = WriteBatch::new();
        changes.put(key, []);
        let written = table.write(changes, &table.floor()?);
        let flushed = written.and_then(|()| table.flush(true));
        flushed.map_err(|error| TableError::Failed(error.to_string()))
    }

    /// Durably deletes everything that ties a checkpoint to its cluster, and the keys that begin with one of `prefixes`.
    pub(crate) fn detach(
        path: &Path,
        options: &Options,
        prefixes: &[u8],
        added: &[(Vec<u8>, Vec<u8>)],
    ) -> Result<Floor, TableError> {
        let table = Self::open(path, options)?;
        let floor = table.floor()?;
        let mut changes = WriteBatch::new();
        let mut meta = table.db.raw_iterator_cf(table.meta());
        meta.seek_to_first();
        while let Some(key) = meta.key() {
            if !DATA_KEYS.contains(&key) {
                changes.delete_cf(table.meta(), key);
            }
            meta.next();
        }
        meta.status().map_err(sort)?;
        for &prefix in prefixes {
            let mut data = table.db.raw_iterator();
            data.seek([prefix]);
            // A staged snapshot has too many keys for a batch that names each.
            if data.key().is_some_and(|key| key.starts_with(&[prefix])) {
                changes.delete_range([prefix], [prefix + 1]);
            }
            data.status().map_err(sort)?;
        }
        for (key, value) in added {
            changes.put(key, value);
        }
        let written = table.write(changes, &floor);
        let flushed = written.and_then(|()| table.flush(true));
        flushed.map_err(|error| TableError::Failed(error.to_string()))?;
        Ok(floor)
    }
}
