//! What can still be read of a store whose tables are damaged, where no master is left to fill it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use replicamq_log::{Disk, DryDisk, Fill, Floor, Log, log_begins};
use replicamq_quorum::{Position, Sequence};
use rocksdb::WriteBatch;

use crate::directory::{self, ASIDE, Locked, STAND_IN, STORE, Small};
use crate::look::{found, inspect};
use crate::store::store_error;
use crate::table::Table;
use crate::{Damage, FatalError, OpenError, Options, lock};

/// Where RocksDB leaves the files that it cannot read.
const LOST: &str = "lost";

/// Reads all tables in a directory, which no process may have open. The damage, if there is any; that a
/// start put them aside is damage, though they can be read by now.
pub fn check_tables(options: &Options) -> Result<Option<Damage>, OpenError> {
    let _lock = lock::look(&options.directory)?;
    let disk: Arc<dyn Disk> = Arc::new(DryDisk::default());
    let Small { notes, .. } = Small::mend(&disk, &options.directory, options)?;
    let current = directory::generation_path(&options.directory, notes.generation()).join(STORE);
    let path = last_in_use(&options.directory, current.clone())?;
    let damage = found(&path, Table::verify(&path))?.err();
    let put_aside = || Damage::Store {
        path: path.clone(),
        reason: "it was unreadable earlier and was replaced by an empty store".to_owned(),
    };
    Ok(damage.or_else(|| (path != current).then(put_aside)))
}

/// Makes do with what can be read of damaged tables: a file of which some cannot be read is left out,
/// and the next start applies all that the log has, where the newest of it still is. The store stays
/// unfilled. Gives the directory of the files that were left out.
pub fn salvage(options: &Options) -> Result<PathBuf, OpenError> {
    let directory = Locked::take(&options.directory)?.open(options)?.directory;
    let notes = directory.notes();
    notes.set_fill(Fill::Unfilled)?;
    let path = directory.table_path();
    if last_in_use(&options.directory, path.clone())? != path {
        directory.bring_back()?;
    }
    let refused = |error| store_error(&directory, error);
    Table::repair(&path).map_err(refused)?;
    let (table, floor) = Table::open_repaired(&path, options).map_err(refused)?;
    let promised = notes.promised()?;
    let log_options = directory.log_options(options);
    // It may say less than it holds by now, and the log must not be put aside for that.
    let mut begins = log_begins(&log_options)?;
    let first = begins.first().map(|begin| begin.applied.sequence);
    let reaches = |floor: &Floor| Some(floor.applied.sequence) >= first;
    let floor = floor.filter(reaches).or_else(|| begins.pop());
    let floor = floor.unwrap_or_default();
    let log = notes.recover(&log_options, floor, promised, true)?.log;
    apply_again(&table, &log).map_err(|error| OpenError::Store {
        path: path.clone(),
        reason: error.to_string(),
    })?;
    Ok(path.join(LOST))
}

/// Durably adds a key without a value to tables that were just salvaged.
pub fn add_to_salvaged(options: &Options, key: &[u8]) -> Result<(), OpenError> {
    let directory = Locked::take(&options.directory)?.open(options)?.directory;
    Table::add_key(&directory.table_path(), options, key)
        .map_err(|error| store_error(&directory, error))
}

/// The store that a start put aside, if it has only an empty one in its place.
fn last_in_use(directory: &Path, current: PathBuf) -> Result<PathBuf, OpenError> {
    let aside = directory.join(ASIDE).join(STORE);
    let is_new = current.with_file_name(STAND_IN).exists()
        || inspect(&current)?.is_ok_and(|floor| floor.applied == Position::default());
    Ok(if is_new && aside.exists() {
        aside
    } else {
        current
    })
}

/// Has the store begin where the log does. Entries say what is there, not what changes: applied
/// again up to the last, they leave what that left.
fn apply_again(table: &Table, log: &Log) -> Result<(), FatalError> {
    table.mark_salvaged()?;
    let before = Sequence(log.first().0 - 1);
    let mut history = log.history().clone();
    history.truncate(before);
    let epoch = history.epoch_at(before);
    if epoch.is_none() && before != Sequence::default() {
        // It is so long ago that nobody knows who wrote it.
        return Ok(());
    }
    let applied = Position {
        epoch: epoch.unwrap_or_default(),
        sequence: before,
    };
    table.write(WriteBatch::default(), &Floor { applied, history })?;
    table.flush(true)
}
