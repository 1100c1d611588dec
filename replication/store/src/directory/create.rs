//! Creates a store, and recognizes a directory that has none.

use std::fs::File;
use std::path::Path;

use replicamq_log::{Context, DiskError, DryDisk, Fill, Floor, Log, Notes, RealDisk, sealed};

use super::{CURRENT, IDENTITY, STORE, generation_path, generations, log_options, whose};
use crate::identity::{self, Identity};
use crate::table::Table;
use crate::{OpenError, Options, files, privacy, restore};

/// `None` if opening the directory would create a store. Otherwise the store's id, if that can be read. A broker may
/// have the directory open.
#[must_use]
pub fn store_id(path: &Path) -> Option<Option<String>> {
    if is_new(path).is_ok_and(|is_new| is_new) && restore::check_finished(path).is_ok() {
        return None;
    }
    let identity = whose(&DryDisk::default(), path).ok().flatten();
    Some(identity.map(|identity| identity.store))
}

/// Whether nothing was made here yet, or not to the end.
pub(crate) fn is_new(path: &Path) -> Result<bool, DiskError> {
    let there = |name: &str| {
        let path = path.join(name);
        path.try_exists().context("look for", &path)
    };
    if there("CREATING")? {
        return Ok(true);
    }
    let some = there(IDENTITY)? || there(CURRENT)? || there("PROMISE")?;
    Ok(!some && generations(path)?.is_empty())
}

pub(super) fn create(path: &Path, options: &Options) -> Result<(), OpenError> {
    let marker = path.join("CREATING");
    File::create(&marker)
        .and_then(|file| file.sync_all())
        .context("create", &marker)?;
    files::sync_directory(path)?;
    for name in [IDENTITY, CURRENT, "PROMISE"] {
        files::remove(&path.join(name))?;
    }
    for generation in generations(path)? {
        files::remove_tree(&generation)?;
    }
    make_generation(&generation_path(path, 1), options)?;
    let identity = Identity::create(&options.node)?;
    sealed::store(
        &RealDisk,
        &path.join(IDENTITY),
        identity::KIND,
        &identity.fields(),
    )?;
    let fill = if options.created_unfilled {
        Fill::Unfilled
    } else {
        Fill::Filled
    };
    Notes::create(&RealDisk, path, fill)?;
    files::remove(&marker)?;
    Ok(files::sync_directory(path)?)
}

/// An empty log and an empty store.
pub(super) fn make_generation(path: &Path, options: &Options) -> Result<(), OpenError> {
    let log_options = log_options(path, options);
    let floor = Floor::default();
    privacy::create_subdirectory(&log_options.directory).context("create the directory", path)?;
    drop(Log::create(
        log_options,
        floor.applied,
        floor.history.clone(),
    )?);
    let store = path.join(STORE);
    let made = Table::create(&store, options, &floor);
    made.map_err(|error| OpenError::Store {
        path: store,
        reason: error.into_reason(),
    })?;
    files::sync_directory(path)?;
    Ok(())
}
