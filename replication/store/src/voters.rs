//! The voter sets of a resized cluster: the applied one is in RocksDB, and later ones are in the log.

use replicamq_log::{Fill, Log};
use replicamq_quorum::VoterSet;

use crate::directory::Directory;
use crate::options::APPLY_BYTES_MAX;
use crate::store::store_error;
use crate::table::{Table, TableError};
use crate::{FatalError, OpenError, Options, Store};

/// The sets of a store that was just opened, oldest first. A standalone broker has no use for them, and neither has a
/// store that a snapshot will replace.
pub(crate) fn recover(
    table: &Table,
    log: &Log,
    directory: &Directory,
    options: &Options,
) -> Result<Vec<VoterSet>, OpenError> {
    if !options.adopts || directory.notes().fill() == Fill::Unfilled {
        return Ok(Vec::new());
    }
    read(table, log).map_err(|error| store_error(directory, error))
}

fn read(table: &Table, log: &Log) -> Result<Vec<VoterSet>, TableError> {
    let mut sets = Vec::from_iter(table.voters()?);
    let (index, mut after, mut cursor) = (log.index(), table.floor()?.applied.sequence, None);
    loop {
        let read = index.read(after, APPLY_BYTES_MAX, cursor);
        let (entries, next) = read.map_err(|error| TableError::Failed(error.to_string()))?;
        let Some(last) = entries.last() else {
            return Ok(sets);
        };
        (after, cursor) = (last.position.sequence, next);
        sets.extend(entries.iter().filter_map(VoterSet::of));
    }
}

impl Store {
    /// Makes a standalone broker's directory that of `cluster`, with these voters. After a crash it is either still a
    /// standalone directory, or has both.
    #[doc(hidden)]
    pub fn found_cluster(&self, cluster: &str, voters: &VoterSet) -> Result<(), FatalError> {
        self.table.store_voters(voters)?;
        Ok(self.directory.replace_cluster(cluster)?)
    }
}
