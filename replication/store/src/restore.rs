//! Builds a new data directory from a checkpoint.
//!
//! The file `RESTORING` exists from the first write to the last. A store does not open while it is there, so an
//! interrupted restore can never be served as an empty or partial store.

use std::fmt;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use replicamq_log::{Context, DiskError};
use replicamq_quorum::Epoch;
use thiserror::Error;

use crate::directory::{self, GENERATION, Locked, STAGING, staging_directory};
use crate::options::SEGMENT_BYTES_MIN;
use crate::table::Table;
use crate::{ClusterError, OpenError, Options, files};

const MARKER: &str = "RESTORING";

/// Entries that an empty directory may have.
const IGNORED: [&str; 2] = ["LOCK", "lost+found"];

/// The beginnings of the names that a restore creates, apart from its marker.
const CREATED: [&str; 6] = [
    "IDENTITY", "CURRENT", "PROMISE", "CREATING", GENERATION, STAGING,
];

/// Why a directory was not restored.
#[derive(Debug, Error)]
pub enum RestoreError {
    #[error("{} is not empty (it contains {name:?}), and a restore never overwrites data: move the directory aside, or choose another", .directory.display())]
    NotEmpty { directory: PathBuf, name: String },
    #[error("cannot prepare the restored store in {}: {reason}", .directory.display())]
    Store { directory: PathBuf, reason: String },
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// A restore in progress, which holds the directory's lock.
pub struct Restore {
    locked: Locked,
    options: Options,
    promised: Epoch,
    added: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Restore {
    /// Takes a directory that is missing, empty, or left by an unfinished restore. It will belong to `node`.
    pub fn begin(path: &Path, node: &str) -> Result<Self, RestoreError> {
        let options = Options {
            segment_bytes: SEGMENT_BYTES_MIN,
            ..Options::new(path, node)
        };
        directory::check_name(&options)?;
        // Taking the lock writes a file, which must not happen in somebody else's directory.
        leftovers(path)?;
        let locked = Locked::take(path)?;
        for leftover in leftovers(path)? {
            if leftover.is_dir() {
                files::remove_tree(&leftover)?;
            } else {
                files::remove(&leftover)?;
            }
        }
        let marker = path.join(MARKER);
        File::create(&marker).context("create", &marker)?;
        files::sync_directory(path)?;
        files::create_directories(&staging_directory(path))?;
        Ok(Self {
            locked,
            options,
            promised: Epoch(0),
            added: Vec::new(),
        })
    }

    /// Makes the first master of the store take an epoch above `epoch`, and not only above that of the checkpoint.
    pub fn continue_after(&mut self, epoch: Epoch) {
        self.promised = epoch;
    }

    /// Adds a record to the restored store.
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        self.added.push((key.to_vec(), value.to_vec()));
    }

    /// The directory into which the caller puts the checkpoint's files.
    pub fn staging(&self) -> PathBuf {
        staging_directory(&self.options.directory)
    }

    /// Makes the staged checkpoint the store of `cluster`, without the keys that begin with one of `discarded`. The log
    /// is empty, and continues at the checkpoint's position.
    pub fn finish(self, cluster: &str, discarded: &[u8]) -> Result<(), RestoreError> {
        let (staging, path) = (self.staging(), &self.options.directory);
        let floor = Table::detach(&staging, &self.options, discarded, &self.added);
        let floor = floor.map_err(|error| RestoreError::Store {
            directory: path.clone(),
            reason: error.into_reason(),
        })?;
        let directory = self.locked.open(&self.options)?.directory;
        directory.set_cluster(cluster)?;
        directory
            .notes()
            .store_promise(floor.applied.epoch.max(self.promised))?;
        directory.install(&staging, floor, None)?;
        directory.mark_filled()?;
        files::remove(&path.join(MARKER))?;
        Ok(files::sync_directory(path)?)
    }
}

impl fmt::Debug for Restore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Restore")
            .field("directory", &self.options.directory)
            .finish_non_exhaustive()
    }
}

/// The entries that an unfinished restore has left. Fails if the directory has any others.
fn leftovers(path: &Path) -> Result<Vec<PathBuf>, RestoreError> {
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.context("list", path)?,
    };
    let is_unfinished = path.join(MARKER).exists();
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry.context("list", path)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if is_unfinished && CREATED.iter().any(|start| name.starts_with(start)) {
            found.push(entry.path());
        } else if name != MARKER && !IGNORED.contains(&name.as_str()) {
            let directory = path.to_owned();
            return Err(RestoreError::NotEmpty { directory, name });
        }
    }
    Ok(found)
}

/// Fails if a restore into this directory has not finished.
pub(crate) fn check_finished(directory: &Path) -> Result<(), OpenError> {
    let marker = directory.join(MARKER);
    if marker.try_exists().context("look for", &marker)? {
        let directory = directory.to_owned();
        return Err(OpenError::UnfinishedRestore { directory });
    }
    Ok(())
}

#[cfg(test)]
mod tests;
