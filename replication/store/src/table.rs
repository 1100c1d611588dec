//! RocksDB: the store that the committed entries build. Its own write-ahead log
//! is off; each write carries the position it brings the store to, and both
//! column families are flushed together, so that what is on the disk is always
//! the state after exactly that position.

pub(crate) mod compaction;
mod garbage;
pub(crate) mod offline;
mod options;
mod stall;

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use replicamq_log::Floor;
use replicamq_quorum::{Entry, Epoch, EpochHistory, EpochStart, Position, Sequence, VoterSet};
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    ColumnFamily, DB, ErrorKind, FlushOptions, ReadOptions, ReadTier, WriteBatch, WriteOptions,
};

use self::options::{families, settings, unkept};
use crate::merged::Merged;
use crate::pending::Pending;
use crate::{CheckpointError, FatalError, Load, Options, files};

const META: &str = "meta";
const APPLIED_KEY: &[u8] = b"applied";
const HISTORY_KEY: &[u8] = b"history";
/// There if it was salvaged, or filled from one that was. The value identifies the last salvage, and is empty for one by
/// a release up to 0.5.0.
const SALVAGED_KEY: &[u8] = b"salvaged";
/// Of all that the store holds, u32; absent: 1.
const FORMAT_KEY: &[u8] = b"format";
/// Format 2 adds `VOTERS_KEY`, and only a store with that key has it.
pub(crate) const FORMAT: u32 = 2;
/// The position and the batch of the last applied voter set.
const VOTERS_KEY: &[u8] = b"voters";

/// So many tables there never are: the most that RocksDB takes for a number.
const NEVER: &str = "2147483647";

/// The opened store.
pub(crate) struct Table {
    db: DB,
    path: PathBuf,
    unlogged: WriteOptions,
    /// Automatic compactions are off until the reclaimer finds space for them.
    pub(crate) opened_paused: bool,
    compaction: Mutex<Switches>,
}

/// Automatic compactions run if they are enabled and not held.
struct Switches {
    is_enabled: bool,
    is_held: bool,
}

/// Why a store does not open.
pub(crate) enum TableError {
    /// Its files are damaged.
    Damaged(String),
    /// One of its files is not there.
    Missing(String),
    /// A later build wrote it, in this format.
    Newer(u32),
    /// Anything else.
    Failed(String),
}

impl TableError {
    /// What RocksDB said.
    pub(crate) fn into_reason(self) -> String {
        match self {
            Self::Damaged(reason) | Self::Missing(reason) | Self::Failed(reason) => reason,
            Self::Newer(found) => {
                format!("it has format {found}, but this version supports up to {FORMAT}")
            }
        }
    }
}

impl Table {
    /// Makes a store. There must be none.
    pub(crate) fn create(
        path: &Path,
        options: &Options,
        floor: &Floor,
    ) -> Result<Self, TableError> {
        let mut settings = settings();
        settings.create_if_missing(true);
        settings.create_missing_column_families(true);
        settings.set_error_if_exists(true);
        let table = Self::open_with(path, &settings, options)?;
        let write = || {
            table.write(WriteBatch::new(), floor)?;
            table.flush(true)
        };
        write().map_err(|error| TableError::Failed(error.to_string()))?;
        Ok(table)
    }

    /// Opens the store that is there.
    pub(crate) fn open(path: &Path, options: &Options) -> Result<Self, TableError> {
        Self::open_with(path, &settings(), options)
    }

    /// Opens what [`Table::repair`] left, and says what it holds, if that is known: the few pairs that tell may
    /// have been in a file of their own.
    pub(crate) fn open_repaired(
        path: &Path,
        options: &Options,
    ) -> Result<(Self, Option<Floor>), TableError> {
        let mut settings = settings();
        settings.create_missing_column_families(true);
        let mut table = Self::open_with(path, &settings, options)?;
        match table.floor() {
            Ok(floor) => return Ok((table, Some(floor))),
            Err(TableError::Damaged(_) | TableError::Missing(_)) => {}
            Err(error @ (TableError::Newer(_) | TableError::Failed(_))) => return Err(error),
        }
        table.db.drop_cf(META).map_err(sort)?;
        drop(table);
        Ok((Self::open_with(path, &settings, options)?, None))
    }

    fn open_with(
        path: &Path,
        settings: &rocksdb::Options,
        options: &Options,
    ) -> Result<Self, TableError> {
        Self::open_with_free_space(path, settings, options, files::available_bytes(path))
    }

    fn open_with_free_space(
        path: &Path,
        settings: &rocksdb::Options,
        options: &Options,
        free_bytes: Option<u64>,
    ) -> Result<Self, TableError> {
        let space = options.budget.zip(free_bytes);
        let opened_paused =
            space.is_some_and(|(budget, free)| compaction::may_not_fit(path, budget, free));
        let families = families(options, opened_paused);
        let db = DB::open_cf_descriptors(settings, path, families).map_err(sort)?;
        let mut unlogged = WriteOptions::default();
        unlogged.disable_wal(true);
        unlogged.set_no_slowdown(true);
        let path = path.to_owned();
        Ok(Self {
            db,
            path,
            unlogged,
            opened_paused,
            compaction: Mutex::new(Switches {
                is_enabled: !opened_paused,
                is_held: false,
            }),
        })
    }

    /// What the store in this directory holds, without changing it.
    pub(crate) fn inspect(path: &Path) -> Result<Floor, TableError> {
        let db = open_to_read(path)?;
        let meta = db.cf_handle(META).ok_or_else(no_meta)?;
        floor(&db, meta, &ReadOptions::default())
    }

    /// Reads all of the store in this directory, without changing it, and checks it.
    pub(crate) fn verify(path: &Path) -> Result<(), TableError> {
        let db = open_to_read(path)?;
        for name in [rocksdb::DEFAULT_COLUMN_FAMILY_NAME, META] {
            let family = db.cf_handle(name).ok_or_else(no_meta)?;
            let mut cursor = db.raw_iterator_cf_opt(family, unkept());
            cursor.seek_to_first();
            while cursor.valid() {
                cursor.next();
            }
            cursor.status().map_err(sort)?;
        }
        Ok(())
    }

    /// Leaves out each file of which some cannot be read, and keeps it beside the others.
    pub(crate) fn repair(path: &Path) -> Result<(), TableError> {
        DB::repair(&settings(), path).map_err(sort)
    }

    fn meta(&self) -> &ColumnFamily {
        self.db
            .cf_handle(META)
            .expect("it was opened with the store")
    }

    fn data(&self) -> &ColumnFamily {
        self.db
            .cf_handle(rocksdb::DEFAULT_COLUMN_FAMILY_NAME)
            .expect("it was opened with the store")
    }

    /// What it holds.
    pub(crate) fn floor(&self) -> Result<Floor, TableError> {
        floor(&self.db, self.meta(), &ReadOptions::default())
    }

    /// Notes, for good, that there may be more in it than it says.
    pub(crate) fn mark_salvaged(&self) -> Result<(), FatalError> {
        let mut changes = WriteBatch::new();
        changes.put_cf(self.meta(), SALVAGED_KEY, rand::random::<[u8; 8]>());
        self.write_when_possible(&changes)
            .map_err(|error| self.fatal("write to", error))?;
        self.flush(true)
    }

    pub(crate) fn salvage_id(&self) -> Result<Option<Vec<u8>>, TableError> {
        self.db.get_cf(self.meta(), SALVAGED_KEY).map_err(sort)
    }

    pub(crate) fn voters(&self) -> Result<Option<VoterSet>, TableError> {
        let Some(value) = self.db.get_cf(self.meta(), VOTERS_KEY).map_err(sort)? else {
            return Ok(None);
        };
        let set = value.split_at_checked(16).and_then(|(position, batch)| {
            VoterSet::of(&Entry {
                position: decode_position(position)?,
                batch: Bytes::copy_from_slice(batch),
            })
        });
        let damaged = || TableError::Damaged("its voter set cannot be decoded".to_owned());
        set.map(Some).ok_or_else(damaged)
    }

    pub(crate) fn put_voters(&self, changes: &mut WriteBatch, voters: &VoterSet) {
        let value = [&encode_position(voters.position), &*voters.entry().batch].concat();
        changes.put_cf(self.meta(), VOTERS_KEY, value);
        changes.put_cf(self.meta(), FORMAT_KEY, FORMAT.to_le_bytes());
    }

    /// Durably replaces the voter set, without a log entry.
    pub(crate) fn store_voters(&self, voters: &VoterSet) -> Result<(), FatalError> {
        let mut changes = WriteBatch::new();
        self.put_voters(&mut changes, voters);
        self.write_when_possible(&changes)
            .map_err(|error| self.fatal("write to", error))?;
        self.flush(true)
    }

    /// What of it is on the disk.
    pub(crate) fn flushed(&self) -> Result<Sequence, FatalError> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Persisted);
        match floor(&self.db, self.meta(), &options) {
            Ok(floor) => Ok(floor.applied.sequence),
            Err(TableError::Damaged(reason) | TableError::Missing(reason)) => {
                Err(FatalError::StoreDamaged {
                    path: self.path.clone(),
                    reason,
                })
            }
            Err(error @ (TableError::Failed(_) | TableError::Newer(_))) => Err(FatalError::Store {
                operation: "read",
                path: self.path.clone(),
                reason: error.into_reason(),
            }),
        }
    }

    /// Makes the changes visible, all or none, together with the position that they lead to.
    pub(crate) fn write(&self, mut changes: WriteBatch, floor: &Floor) -> Result<(), FatalError> {
        let meta = self.meta();
        changes.put_cf(meta, APPLIED_KEY, encode_position(floor.applied));
        changes.put_cf(meta, HISTORY_KEY, encode_history(&floor.history));
        self.write_when_possible(&changes)
            .map_err(|error| self.fatal("write to", error))
    }

    /// Brings what is in memory to the disk.
    pub(crate) fn flush(&self, wait: bool) -> Result<(), FatalError> {
        let mut options = FlushOptions::default();
        options.set_wait(wait);
        self.db
            .flush_cfs_opt(&[self.data(), self.meta()], &options)
            .map_err(|error| self.fatal("flush", error))
    }

    /// Whether RocksDB compacts by itself. Writes wait no more for what is not compacted, nor do they once it
    /// compacts again: by then, any number of tables may have heaped up.
    pub(crate) fn set_compacting(&self, compacts: bool) -> Result<(), FatalError> {
        self.switch_compaction(|switches| switches.is_enabled = compacts)
    }

    /// Suspends automatic compactions, and afterwards restores what [`Table::set_compacting`] chose.
    pub(crate) fn hold_compaction(&self, is_held: bool) -> Result<(), FatalError> {
        self.switch_compaction(|switches| switches.is_held = is_held)
    }

    fn switch_compaction(&self, change: impl FnOnce(&mut Switches)) -> Result<(), FatalError> {
        let switches = self.compaction.lock();
        let mut switches = switches.unwrap_or_else(PoisonError::into_inner);
        change(&mut switches);
        let compacts = switches.is_enabled && !switches.is_held;
        let disabled = if compacts { "false" } else { "true" };
        let options = [
            ("disable_auto_compactions", disabled),
            ("level0_slowdown_writes_trigger", NEVER),
            ("level0_stop_writes_trigger", NEVER),
        ];
        for family in [self.data(), self.meta()] {
            self.db
                .set_options_cf(family, &options)
                .map_err(|error| self.fatal("change the options of", error))?;
        }
        Ok(())
    }

    /// Compacts every level into the next, which drops deleted data. A failure shows in the next write.
    pub(crate) fn compact(&self) {
        for family in [self.data(), self.meta()] {
            self.db
                .compact_range_cf(family, None::<&[u8]>, None::<&[u8]>);
        }
    }

    /// Ends running compactions. The store can only be closed afterwards.
    pub(crate) fn cancel_compactions(&self) {
        self.db.cancel_all_background_work(false);
    }

    /// The pairs of a range with what is pending, and whether there are more.
    pub(crate) fn load(
        &self,
        load: &Load,
        pending: &Pending,
    ) -> Result<(Vec<(Bytes, Bytes)>, bool), FatalError> {
        let mut pairs = Vec::new();
        if !load.to.is_empty() && load.to <= load.from {
            return Ok((pairs, false));
        }
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        if load.to.strip_suffix(&[0]) == Some(&load.from) && load.pairs_max.min(load.bytes_max) > 0
        {
            // A single key. An iterator would read a block of every table, and each may hold a large value.
            let value = match pending.changes(load).next() {
                Some((_, value)) => value.cloned(),
                None => self
                    .db
                    .get_opt(&load.from, &options)
                    .map_err(|error| self.fatal("read", error))?
                    .map(Bytes::from),
            };
            pairs.extend(value.map(|value| (load.from.clone(), value)));
            return Ok((pairs, false));
        }
        options.set_iterate_lower_bound(load.from.to_vec());
        if !load.to.is_empty() {
            options.set_iterate_upper_bound(load.to.to_vec());
        }
        let mut found = Merged::new(self.db.raw_iterator_opt(options), pending.changes(load));
        let mut bytes = 0;
        let mut more = false;
        while let Some((key, value)) = found.next() {
            if pairs.len() >= load.pairs_max || bytes >= load.bytes_max {
                more = true;
                break;
            }
            bytes += key.len() + value.len();
            pairs.push((key, value));
        }
        let status = found.status();
        status.map_err(|error| self.fatal("read", error))?;
        Ok((pairs, more))
    }

    /// Reads everything from this key on, up to so many bytes, and checks it; the key to go
    /// on with, if there is more. The few pairs of `meta` are read at each open.
    pub(crate) fn check(
        &self,
        from: &[u8],
        bytes_max: usize,
    ) -> Result<Option<Vec<u8>>, FatalError> {
        let mut options = unkept();
        options.set_iterate_lower_bound(from);
        let mut cursor = self.db.raw_iterator_opt(options);
        cursor.seek_to_first();
        let mut bytes = 0;
        while let Some((key, value)) = cursor.item() {
            if bytes >= bytes_max {
                return Ok(Some(key.to_vec()));
            }
            bytes += key.len() + value.len();
            cursor.next();
        }
        cursor.status().map_err(|error| self.fatal("read", error))?;
        Ok(None)
    }

    /// Links its files into a new directory, as of one position; what that holds.
    pub(crate) fn checkpoint(&self, directory: &Path) -> Result<Floor, CheckpointError> {
        Checkpoint::new(&self.db)
            .and_then(|checkpoint| checkpoint.create_checkpoint(directory))
            .map_err(sort)
            .and_then(|()| Self::inspect(directory))
            .map_err(|error| self.no_checkpoint(directory, error))
    }

    /// What is missing where the checkpoint was to be is no damage of the store.
    fn no_checkpoint(&self, directory: &Path, error: TableError) -> CheckpointError {
        let path = self.path.clone();
        let ours = format!("{}/", path.display());
        match error {
            TableError::Damaged(reason) => CheckpointError::StoreDamaged { path, reason },
            TableError::Missing(reason) if reason.contains(&ours) => {
                CheckpointError::StoreDamaged { path, reason }
            }
            TableError::Missing(_) | TableError::Failed(_) | TableError::Newer(_) => {
                CheckpointError::Refused {
                    directory: directory.to_owned(),
                    reason: error.into_reason(),
                }
            }
        }
    }

    /// The size of its files.
    pub(crate) fn bytes(&self) -> u64 {
        self.sum("rocksdb.total-sst-files-size")
    }

    /// The size of the write buffers that are not on the disk yet.
    pub(crate) fn unflushed_bytes(&self) -> u64 {
        self.sum("rocksdb.cur-size-all-mem-tables")
    }

    fn sum(&self, property: &str) -> u64 {
        [self.data(), self.meta()]
            .into_iter()
            .filter_map(|family| self.db.property_int_value_cf(family, property).ok()?)
            .sum()
    }

    fn fatal(&self, operation: &'static str, error: rocksdb::Error) -> FatalError {
        let path = self.path.clone();
        match sort(error) {
            TableError::Damaged(reason) | TableError::Missing(reason) => {
                FatalError::StoreDamaged { path, reason }
            }
            error @ (TableError::Failed(_) | TableError::Newer(_)) => FatalError::Store {
                operation,
                path,
                reason: error.into_reason(),
            },
        }
    }
}

fn open_to_read(path: &Path) -> Result<DB, TableError> {
    let families = families(&Options::new(path, ""), false);
    DB::open_cf_descriptors_read_only(&settings(), path, families, false).map_err(sort)
}

fn floor(db: &DB, meta: &ColumnFamily, options: &ReadOptions) -> Result<Floor, TableError> {
    let get = |key| db.get_cf_opt(meta, key, options).map_err(sort);
    if let Some(format) = get(FORMAT_KEY)? {
        let format = format.as_slice().try_into().map_err(|_| no_meta())?;
        let found = u32::from_le_bytes(format);
        if found > FORMAT {
            return Err(TableError::Newer(found));
        }
    }
    let (Some(applied), Some(history)) = (get(APPLIED_KEY)?, get(HISTORY_KEY)?) else {
        return Err(no_meta());
    };
    Ok(Floor {
        applied: decode_position(&applied).ok_or_else(no_meta)?,
        history: decode_history(&history).ok_or_else(no_meta)?,
    })
}

fn no_meta() -> TableError {
    TableError::Damaged("the record of its applied entries is missing".to_owned())
}

/// RocksDB has one error for all; its kind and text tell damage from the rest.
fn sort(error: rocksdb::Error) -> TableError {
    let says = |words| error.as_ref().contains(words);
    let lacks_family = says("Column families not opened") || says("Column family not found");
    if error.kind() == ErrorKind::Corruption || lacks_family {
        TableError::Damaged(error.into_string())
    } else if says("No such file") || says("does not exist") {
        TableError::Missing(error.into_string())
    } else {
        TableError::Failed(error.into_string())
    }
}

fn encode_position(position: Position) -> [u8; 16] {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&position.epoch.0.to_le_bytes());
    bytes[8..].copy_from_slice(&position.sequence.0.to_le_bytes());
    bytes
}

fn decode_position(bytes: &[u8]) -> Option<Position> {
    let (epoch, sequence) = bytes.split_first_chunk()?;
    Some(Position::new(
        u64::from_le_bytes(*epoch),
        u64::from_le_bytes(sequence.try_into().ok()?),
    ))
}

fn encode_history(history: &EpochHistory) -> Vec<u8> {
    history
        .starts()
        .iter()
        .flat_map(|start| {
            encode_position(Position {
                epoch: start.epoch,
                sequence: start.first,
            })
        })
        .collect()
}

fn decode_history(bytes: &[u8]) -> Option<EpochHistory> {
    let start = |bytes| {
        let Position { epoch, sequence } = decode_position(bytes)?;
        Some(EpochStart {
            epoch: Epoch(epoch.0),
            first: sequence,
        })
    };
    EpochHistory::new(bytes.chunks(16).map(start).collect::<Option<_>>()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RocksDB stops them at 36 tables.
    #[test]
    fn no_write_waits_for_what_heaped_up_while_nothing_was_compacted() {
        let directory = tempfile::tempdir().unwrap();
        let (path, floor) = (directory.path().join("store"), Floor::default());
        let options = Options::new(&path, "broker-1");
        let Ok(table) = Table::create(&path, &options, &floor) else {
            panic!("there was none");
        };
        table.set_compacting(false).unwrap();
        for _ in 0..40 {
            table.write(WriteBatch::new(), &floor).unwrap();
            table.flush(true).unwrap();
        }
        table.set_compacting(true).unwrap();
        let told = table
            .db
            .property_value_cf(table.meta(), "rocksdb.cf-write-stall-stats");
        let told = told.unwrap().unwrap();
        assert!(told.contains("total-stops: 0"), "{told}");
        assert!(told.contains("total-delays: 0"), "{told}");
    }
}
