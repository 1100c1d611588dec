//! The checkpoint that a running store lends to a backup, and read-only access to a copy of one.

use std::fmt;
use std::path::{Path, PathBuf};

use replicamq_log::Anchor;
use replicamq_quorum::Position;
use thiserror::Error;

use crate::table::offline::ReadOnly;
use crate::table::{Table, TableError};
use crate::{CheckpointError, CheckpointInfo, Store, files, outgoing_directory};

/// A checkpoint inside the data directory. Dropping it deletes its files, which blocks.
#[derive(Debug)]
pub struct BackupCheckpoint {
    pub info: CheckpointInfo,
    directory: Removed,
    /// Keeps the path valid if the store closes first.
    _anchor: Option<Anchor>,
}

#[derive(Debug)]
struct Removed(PathBuf);

impl Drop for Removed {
    fn drop(&mut self) {
        // The next start removes anything that remains.
        drop(files::remove_tree(&self.0));
    }
}

impl BackupCheckpoint {
    /// Includes every entry that was handed to [`Store::apply`] before. Blocks as [`Store::checkpoint`] does.
    pub fn create(store: &Store) -> Result<Self, CheckpointError> {
        let parent = checkpoints_directory(store.path());
        crate::privacy::create_subdirectory(&parent).map_err(|error| CheckpointError::Refused {
            directory: parent.clone(),
            reason: error.to_string(),
        })?;
        let directory = Removed(parent.join(format!("{:016x}", rand::random::<u64>())));
        let info = store.checkpoint(&directory.0)?;
        Ok(Self {
            info,
            directory,
            _anchor: Anchor::of(store.path()),
        })
    }

    /// The directory with the files that `info` lists.
    pub fn directory(&self) -> &Path {
        &self.directory.0
    }
}

fn checkpoints_directory(directory: &Path) -> PathBuf {
    outgoing_directory(directory).join("backups")
}

/// Removes the checkpoints of a process that ended during a backup. A failure only wastes space.
pub(crate) fn remove_abandoned(directory: &Path) {
    drop(files::remove_tree(&checkpoints_directory(directory)));
}

/// RocksDB's reason why a checkpoint cannot be read.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct UnreadableCheckpoint(String);

impl From<TableError> for UnreadableCheckpoint {
    fn from(error: TableError) -> Self {
        Self(error.into_reason())
    }
}

/// A copy of a checkpoint whose tables are intact. Its files are never changed.
pub struct VerifiedCheckpoint {
    /// The last entry that it includes.
    pub applied: Position,
    table: ReadOnly,
}

impl VerifiedCheckpoint {
    /// Reads every block and compares it with its checksum.
    pub fn open(path: &Path) -> Result<Self, UnreadableCheckpoint> {
        let applied = Table::inspect(path)?.applied;
        Table::verify(path)?;
        let table = ReadOnly::open(path)?;
        Ok(Self { applied, table })
    }

    /// Passes the pairs in `from..to` to `visit` in ascending order, until it returns false.
    pub fn scan(
        &self,
        range: (&[u8], &[u8]),
        visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), UnreadableCheckpoint> {
        Ok(self.table.scan(range, visit)?)
    }
}

impl fmt::Debug for VerifiedCheckpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("VerifiedCheckpoint")
            .field("applied", &self.applied)
            .finish_non_exhaustive()
    }
}
