//! Records that a directory without a cluster has met a running node of the same name. Only an operator removes the record.

use std::path::PathBuf;

use replicamq_log::sealed::{self, Fields, Loaded};
use replicamq_log::{DiskError, RealDisk};

use crate::Store;

const FILE: &str = "NAMESAKE";
const KIND: &str = "namesake";

impl Store {
    /// The file that holds the record.
    pub fn namesake_file(&self) -> PathBuf {
        self.options.directory.join(FILE)
    }

    /// Records the replication address of a namesake at `zk_path`. Durable when it returns.
    pub fn record_namesake(&self, zk_path: &str, address: &str) -> Result<(), DiskError> {
        let fields = [("zk_path", zk_path), ("address", address)]
            .into_iter()
            .filter(|(_, value)| sealed::is_name(value))
            .fold(Fields::default(), |all, (key, value)| all.with(key, &value));
        sealed::store(&RealDisk, &self.namesake_file(), KIND, &fields)
    }

    /// The address of the namesake that was met at `zk_path`. A record that names no readable path applies to all.
    pub fn recorded_namesake(&self, zk_path: &str) -> Result<Option<String>, DiskError> {
        let fields = match sealed::load(&RealDisk, &self.namesake_file(), KIND)? {
            Loaded::Missing => return Ok(None),
            Loaded::Fields(fields) => fields,
            Loaded::Damaged | Loaded::Newer { .. } => Fields::default(),
        };
        let applies = fields.text("zk_path").is_none_or(|path| path == zk_path);
        Ok(applies.then(|| fields.text("address").unwrap_or("unknown").to_owned()))
    }
}
