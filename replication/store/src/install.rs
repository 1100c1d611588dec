//! Putting a checkpoint in place of log and store.

use std::fs;
use std::path::Path;

use replicamq_log::{Context, Fill, Floor, log_begins};
use replicamq_quorum::{Epoch, Position};

use crate::directory::{Directory, Locked, REPLACED};
use crate::table::Table;
use crate::{CheckpointInfo, InstallError, OpenError, Options, files, look};

/// Puts the checkpoint in `staging` in place of log and store, which must be
/// closed. The new log is empty and continues after what the checkpoint holds.
/// A crash at any moment leaves the old store or the new one, whole; `staging`
/// is gone afterwards. The promise and the identity stay.
///
/// `held` is the end of the log that is replaced, if nothing that this node
/// ever acknowledged was missing from it. A checkpoint that does not end below
/// it misses nothing either, and the node goes on counting. Otherwise it is
/// filling from now on, until [`crate::Store::mark_filled`].
///
/// The caller has checked the files' contents, and with [`verify`] the tables; here they are
/// opened and held against `info`.
pub fn install(
    directory: &Path,
    staging: &Path,
    info: &CheckpointInfo,
    held: Option<Position>,
) -> Result<(), InstallError> {
    let directory = Locked::take(directory)?.read()?;
    announced(staging, info)?;
    let floor = Floor {
        applied: info.applied,
        history: info.history.clone(),
    };
    directory
        .install(staging, floor, held)
        .map_err(|error| InstallError::Open(OpenError::Disk(error)))
}

/// Puts the checkpoint in `staging` in place of a damaged store, which must be closed, and keeps the log and the vote.
/// The caller has verified the checkpoint, and that the log has its last entry.
///
/// Returns false if the log has been trimmed or found damaged since. In that case, and after a crash, the store
/// still counts as damaged.
pub fn replace_store(
    options: &Options,
    staging: &Path,
    info: &CheckpointInfo,
) -> Result<bool, InstallError> {
    let directory = Locked::take(&options.directory)?.read()?;
    announced(staging, info)?;
    Ok(swap_store(&directory, options, staging, info.applied)?)
}

fn swap_store(
    directory: &Directory,
    options: &Options,
    staging: &Path,
    applied: Position,
) -> Result<bool, OpenError> {
    let notes = directory.notes();
    notes.record_store_damage();
    let begins = log_begins(&directory.log_options(options))?;
    let continues = matches!(&begins[..], [only] if only.applied.sequence <= applied.sequence);
    if !continues || !notes.is_log_only() {
        return Ok(false);
    }
    files::sync_tree(staging)?;
    let store = directory.table_path();
    if store.exists() {
        let old = store.with_extension(REPLACED);
        files::remove_tree(&old)?;
        fs::rename(&store, &old).context("set aside", &store)?;
    }
    fs::rename(staging, &store).context("move the snapshot to", &store)?;
    files::sync_directory(store.parent().unwrap_or(&store))?;
    notes.record_store_replaced()?;
    Ok(true)
}

/// Records that the tables of a closed store cannot be used. The node keeps its vote if its log is intact.
pub fn give_up_tables(directory: &Path) -> Result<(), OpenError> {
    let directory = Locked::take(directory)?.read()?;
    directory.notes().record_store_damage();
    Ok(())
}

/// Notes that a store, which must be closed, is to be filled anew: the next start keeps nothing of it that it
/// cannot read.
pub fn give_up(directory: &Path) -> Result<(), OpenError> {
    let directory = Locked::take(directory)?.read()?;
    Ok(directory.notes().set_fill(Fill::Unfilled)?)
}

/// Removes the cluster id from a closed store that has never voted or held an entry, so that it can
/// join another cluster. Returns false, and changes nothing, for any other store.
pub fn leave_cluster_if_unused(options: &Options) -> Result<bool, OpenError> {
    let is_unused = look(options)?.is_some_and(|seen| {
        seen.damage.is_none()
            && seen.last == Position::default()
            && seen.promised == Epoch::default()
    });
    if is_unused {
        Locked::take(&options.directory)?.read()?.forget_cluster()?;
    }
    Ok(is_unused)
}

/// Reads all of the checkpoint in `staging`, while the old store is in use. What rotted on the
/// master's disk has come with the right checksums of its files.
pub fn verify(staging: &Path, info: &CheckpointInfo) -> Result<(), InstallError> {
    announced(staging, info)?;
    Table::verify(staging).map_err(|error| InstallError::Rotten {
        staging: staging.to_owned(),
        reason: error.into_reason(),
    })
}

fn announced(staging: &Path, info: &CheckpointInfo) -> Result<(), InstallError> {
    let differs = |reason: String| InstallError::NotAsAnnounced {
        staging: staging.to_owned(),
        reason,
    };
    let found = Table::inspect(staging).map_err(|error| differs(error.into_reason()))?;
    if found.applied != info.applied || found.history != info.history {
        return Err(differs(format!(
            "it holds entries up to {}, not {}",
            found.applied, info.applied
        )));
    }
    Ok(())
}
