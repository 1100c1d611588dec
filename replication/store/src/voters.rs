//! The voter sets of a resized cluster: the applied one is in RocksDB, and later ones are in the log.

use replicamq_log::sealed::{self, Fields, Loaded};
use replicamq_log::{DiskError, Fill, Index, Log, RealDisk};
use replicamq_quorum::VoterSet;

use crate::directory::Directory;
use crate::store::store_error;
use crate::table::{Table, TableError};
use crate::{FatalError, OpenError, Options, Store, files, identity};

/// Holds the id of the cluster that a standalone directory is founding.
const FOUNDING: &str = "FOUNDING";
const FOUNDING_KIND: &str = "founding";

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
    read(table, &log.index()).map_err(|error| store_error(directory, error))
}

fn read(table: &Table, index: &Index) -> Result<Vec<VoterSet>, TableError> {
    let mut sets = Vec::from_iter(table.voters()?);
    let later = index.voter_sets(table.floor()?.applied.sequence);
    sets.extend(later.map_err(|error| TableError::Failed(error.to_string()))?);
    Ok(sets)
}

impl Store {
    /// The last voter set in the store or its log, also if it is not in sync.
    pub fn voters(&self) -> Result<Option<VoterSet>, OpenError> {
        let closed = || TableError::Damaged("it is damaged".to_owned());
        let table = self.table.as_ref().ok_or_else(closed);
        let sets = table.and_then(|table| read(table, &self.index));
        Ok(sets
            .map_err(|error| store_error(&self.directory, error))?
            .pop())
    }

    /// A random id for the cluster that this directory is to found. It stays the same until [`Store::end_founding`],
    /// so that an interrupted attempt finds its own znodes, and differs between copies of the directory.
    pub fn founding_id(&self) -> Result<String, DiskError> {
        let path = self.options.directory.join(FOUNDING);
        if let Loaded::Fields(fields) = sealed::load(&RealDisk, &path, FOUNDING_KIND)?
            && let Some(cluster) = fields.text("cluster")
        {
            return Ok(cluster.to_owned());
        }
        let cluster = identity::random_id()?;
        let fields = Fields::default().with("cluster", &cluster);
        sealed::store(&RealDisk, &path, FOUNDING_KIND, &fields)?;
        Ok(cluster)
    }

    /// Discards that id.
    pub fn end_founding(&self) -> Result<(), DiskError> {
        files::remove(&self.options.directory.join(FOUNDING))
    }

    /// Makes a standalone broker's directory that of `cluster`, with these voters. After a crash it is either still a
    /// standalone directory, or has both.
    pub fn found_cluster(&self, cluster: &str, voters: &VoterSet) -> Result<(), FatalError> {
        let table = self
            .table
            .as_ref()
            .ok_or_else(|| FatalError::StoreDamaged {
                path: self.directory.table_path(),
                reason: "it cannot found a cluster".to_owned(),
            })?;
        table.store_voters(voters)?;
        self.directory.copy_voters(Some(voters))?;
        self.directory.replace_cluster(cluster)?;
        Ok(self.end_founding()?)
    }
}
