//! What a start would find in a directory, told without changing a byte of it.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use replicamq_log::{Disk, DryDisk, Fill, Floor, LogOptions};
use replicamq_quorum::{Epoch, Position, Sequence};

use crate::directory::{self, Small};
use crate::table::offline::ReadOnly;
use crate::table::{self, Table, TableError};
use crate::{Damage, Identity, OpenError, Options, SyncMode, lock};

/// What a directory holds, and misses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Seen {
    /// Whose it is.
    pub identity: Identity,
    /// How far it can be trusted, by the next start.
    pub fill: Fill,
    /// The highest epoch promised, as far as can be told.
    pub promised: Epoch,
    /// The end of the log, as far as it is good.
    pub last: Position,
    /// How far the store goes.
    pub applied: Sequence,
    /// What is missing: the first that was found.
    pub damage: Option<Damage>,
}

/// What [`crate::Store::open`] would make of the directory, which no process may have open;
/// `None` if there is no store, or none that was made to the end.
pub fn look(options: &Options) -> Result<Option<Seen>, OpenError> {
    directory::check_name(options)?;
    let path = &options.directory;
    if !path.exists() || directory::is_new(path)? {
        return Ok(None);
    }
    let _lock = lock::look(path)?;
    let disk: Arc<dyn Disk> = Arc::new(DryDisk::default());
    let Small {
        identity,
        notes,
        mut damage,
    } = Small::mend(&disk, path, options)?;
    if notes.begin_run(&lock::boot_id(), options.sync == SyncMode::Memory)? {
        damage.get_or_insert(Damage::UnsyncedLost);
    }
    let promised = notes.promised()?;
    let generation = directory::generation_path(path, notes.generation());
    let mut seen = Seen {
        identity,
        fill: notes.fill(),
        promised: promised.unwrap_or_default(),
        last: Position::default(),
        applied: Sequence::default(),
        damage,
    };
    match inspect(&generation.join(directory::STORE))? {
        // It would be put aside with its log, and an empty one begun in its place.
        Err(found) => {
            seen.damage.get_or_insert(found);
        }
        Ok(floor) => {
            let log_options = LogOptions {
                disk,
                ..directory::log_options(&generation, options)
            };
            seen.applied = floor.applied.sequence;
            let preview = notes.preview(&log_options, floor, promised)?;
            (seen.last, seen.promised) = (preview.last, preview.promised);
            if let Some(found) = preview.damage {
                seen.damage.get_or_insert(found.into());
            }
        }
    }
    if seen.damage.is_some() {
        seen.fill = Fill::Unfilled;
    }
    Ok(Some(seen))
}

/// A log with which a member keeps its vote if its store is damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct IntactLog {
    /// Its first entry.
    pub first: Sequence,
    /// Its last entry.
    pub last: Position,
    /// The highest epoch voted for.
    pub promised: Epoch,
    /// How often the directory has joined its cluster.
    pub joins: u64,
}

impl Seen {
    /// Whose a directory is, and the pairs in its table files whose keys begin with one of `kinds`. Changes that are only
    /// in the log are missing. A broker may have the directory open. `None` if it cannot be read.
    #[must_use]
    pub fn flushed(path: &Path, kinds: &[u8]) -> Option<(Identity, Vec<(Bytes, Bytes)>)> {
        let options = Options::new(path, &directory::owner(path).ok()??);
        let disk: Arc<dyn Disk> = Arc::new(DryDisk::default());
        let Small {
            identity, notes, ..
        } = Small::mend(&disk, path, &options).ok()?;
        let generation = directory::generation_path(path, notes.generation());
        let table = ReadOnly::open(&generation.join(directory::STORE)).ok()?;
        let mut pairs = Vec::new();
        for &kind in kinds {
            let scanned = table.scan((&[kind], &[kind + 1]), |key, value| {
                pairs.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
                true
            });
            scanned.ok()?;
        }
        Some((identity, pairs))
    }

    /// Like [`look`] for the log alone, in a directory that has a store. `None` if the node could not vote with that log.
    pub fn intact_log(options: &Options) -> Result<Option<IntactLog>, OpenError> {
        let path = &options.directory;
        let _lock = lock::look(path)?;
        let disk: Arc<dyn Disk> = Arc::new(DryDisk::default());
        let Small {
            identity,
            notes,
            damage,
        } = Small::mend(&disk, path, options)?;
        if damage.is_some()
            || notes.begin_run(&lock::boot_id(), options.sync == SyncMode::Memory)?
        {
            return Ok(None);
        }
        let generation = directory::generation_path(path, notes.generation());
        let log_options = LogOptions {
            disk,
            ..directory::log_options(&generation, options)
        };
        let promised = notes.promised()?.unwrap_or_default();
        let span = notes.preview_log_only(&log_options, identity.joins)?;
        Ok(span.map(|(first, last)| IntactLog {
            first,
            last,
            promised: promised.max(last.epoch),
            joins: identity.joins,
        }))
    }
}

pub(crate) fn inspect(path: &Path) -> Result<Result<Floor, Damage>, OpenError> {
    found(path, Table::inspect(path))
}

/// Damage is an answer, and anything else that went wrong is none.
pub(crate) fn found<T>(
    path: &Path,
    answer: Result<T, TableError>,
) -> Result<Result<T, Damage>, OpenError> {
    let path = path.to_owned();
    match answer {
        Ok(answer) => Ok(Ok(answer)),
        Err(TableError::Damaged(reason) | TableError::Missing(reason)) => {
            Ok(Err(Damage::Store { path, reason }))
        }
        Err(TableError::Failed(reason)) => Err(OpenError::Store { path, reason }),
        Err(TableError::Newer(found)) => Err(OpenError::NewerFormat {
            path,
            found,
            known: table::FORMAT,
        }),
    }
}
