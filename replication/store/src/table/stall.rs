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
