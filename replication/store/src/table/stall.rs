//! Waits for the end of a write stall outside RocksDB.
//!
//! A stalled writer inside RocksDB holds the write queue. If the flush that it waits for fails on a full volume,
//! the automatic recovery needs that queue, and the two wait for each other forever.

use std::time::Duration;

use rocksdb::{Error, ErrorKind, WriteBatch};

use super::Table;

const RETRY_INTERVAL: Duration = Duration::from_millis(10);

impl Table {
    #[expect(
        clippy::disallowed_methods,
        reason = "the bindings cannot report the end of a stall"
    )]
    pub(super) fn write_when_possible(&self, changes: &WriteBatch) -> Result<(), Error> {
        loop {
            // Even a refused write consumes its batch.
            let copy = WriteBatch::from_data(changes.data());
            match self.db.write_opt(copy, &self.unlogged) {
                Err(error) if error.kind() == ErrorKind::Incomplete => {
                    std::thread::sleep(RETRY_INTERVAL);
                }
                result => return result,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use replicamq_log::Floor;

    use super::*;
    use crate::Options;

    #[test]
    fn writes_are_not_delayed_before_they_are_stopped() {
        let directory = tempfile::tempdir().unwrap();
        let (path, floor) = (directory.path().join("store"), Floor::default());
        let Ok(table) = Table::create(&path, &Options::new(&path, "broker-1"), &floor) else {
            panic!("there was none");
        };
        // Disabling compactions would disable the triggers too.
        let late = [("level0_file_num_compaction_trigger", "35")];
        table.db.set_options_cf(table.meta(), &late).unwrap();
        let number = |name| {
            let value = table.db.property_int_value_cf(table.meta(), name);
            value.unwrap().unwrap()
        };
        for _ in 0..30 {
            table.write(WriteBatch::new(), &floor).unwrap();
            table.flush(true).unwrap();
            assert_eq!(number("rocksdb.actual-delayed-write-rate"), 0);
        }
        assert!(number("rocksdb.num-files-at-level0") >= 30);
    }
}
