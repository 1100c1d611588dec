//! The data directory: who may use it, what it is, and which generation of log
//! and store counts.
//!
//! ```text
//! LOCK       held by the process that has it open, with its number and who had it before
//! IDENTITY   whose it is
//! CURRENT    the generation that counts, and whether it is filled
//! PROMISE    the highest epoch promised; outlives generations
//! VOTERS     a copy of the voter set, for a start without the store
//! RESERVE    space that is released when the volume is full
//! CREATING   there while the directory is being made
//! RESTORING  there while a backup is being restored into it
//! generation-N/log, generation-N/store
//! damaged/   the last generation that did not open, for a human, until the node is filled
//! staging/   where a checkpoint is gathered before it is installed
//! outgoing/  checkpoints for replicas and backups
//! tenure/    a directory for the process that has a shared directory open
//! ```
//!
//! A generation is replaced by making the next one beside it and then rewriting
//! CURRENT, which is one rename: a crash leaves the old one or the new.

mod create;
mod fence;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use replicamq_log::sealed::{self, Loaded};
use replicamq_log::{
    Anchor, Context, Damage as LogDamage, Disk, DiskError, FileSystem, Fill, Floor, Log,
    LogOptions, Notes, RealDisk, Retention,
};
use replicamq_quorum::{Position, Sequence, VoterSet};
use rustix::fs::{CWD, RenameFlags};

pub(crate) use self::create::is_new;
pub use self::create::store_id;
use self::create::{create, make_generation};
use self::fence::Tenure;
use crate::identity::{self, Identity};
use crate::lock::{self, Lock};
use crate::options::SEGMENT_BYTES_MIN;
use crate::store::Progress;
use crate::{ClusterError, Damage, OpenError, Options, SyncMode, files, privacy};

pub(crate) const GENERATION: &str = "generation-";
const IDENTITY: &str = "IDENTITY";
const CURRENT: &str = "CURRENT";
pub(crate) const ASIDE: &str = "damaged";

/// In a generation that took the place of a damaged one, and holds nothing yet.
pub(crate) const STAND_IN: &str = "STAND-IN";
pub(crate) const STAGING: &str = "staging";
pub(crate) const OUTGOING: &str = "outgoing";
pub(crate) const TENURE: &str = "tenure";
pub(crate) const LOG: &str = "log";
pub(crate) const STORE: &str = "store";

/// The extension of a store while a snapshot takes its place.
pub(crate) const REPLACED: &str = "replaced";

/// Where a checkpoint for this directory may be gathered; on the same file system.
pub fn staging_directory(directory: &Path) -> PathBuf {
    directory.join(STAGING)
}

/// Where checkpoints for replicas may be made; on the same file system.
pub fn outgoing_directory(directory: &Path) -> PathBuf {
    directory.join(OUTGOING)
}

/// A directory that no other process has open.
pub(crate) struct Locked {
    path: PathBuf,
    lock: Lock,
}

/// What [`Locked::open`] gives.
pub(crate) struct Begun {
    pub(crate) directory: Directory,
    /// It was made just now.
    pub(crate) created: bool,
    /// What was lost of the small files.
    pub(crate) damage: Option<Damage>,
}

/// What the small files say.
pub(crate) struct Small {
    pub(crate) identity: Identity,
    pub(crate) notes: Notes,
    /// The one that is lost. What was safe to say stands in its place.
    pub(crate) damage: Option<Damage>,
}

/// The small files of an open directory.
pub(crate) struct Directory {
    path: PathBuf,
    /// Set if `path` was built from one.
    anchor: Option<Anchor>,
    /// Set if a process on another machine may take the directory over.
    tenure: Option<Arc<Tenure>>,
    notes: Notes,
    /// Unlocks when it is dropped, after the tenure has ended.
    lock: Lock,
    identity: Mutex<Identity>,
    /// Set if the node may go on without its store.
    pub(crate) joins_at_open: Option<u64>,
}

impl Locked {
    /// Makes the directory if it is not there, and takes it.
    pub(crate) fn take(path: &Path) -> Result<Self, OpenError> {
        files::create_directories(path)?;
        let lock = Lock::take(path)?;
        Ok(Self {
            path: path.to_owned(),
            lock,
        })
    }

    /// Like [`Self::take`], but refuses an unfinished restore and clears away unfinished backups.
    pub(crate) fn take_to_serve(path: &Path) -> Result<Self, OpenError> {
        let locked = Self::take(path)?;
        crate::restore::check_finished(path)?;
        crate::backup::remove_abandoned(path);
        Ok(locked)
    }

    /// Reads what the directory is, or makes it one. True if it was made.
    pub(crate) fn open(mut self, options: &Options) -> Result<Begun, OpenError> {
        check_name(options)?;
        let tenure = Anchor::of(&self.path)
            .filter(|anchor| options.is_shared || anchor.file_system() == FileSystem::Nfs)
            .map(|anchor| Tenure::begin(&anchor, self.lock.place()).map(Arc::new))
            .transpose()?;
        let disk: Arc<dyn Disk> = match &tenure {
            Some(tenure) => Arc::clone(tenure) as _,
            None => Arc::new(RealDisk),
        };
        let created = is_new(&self.path)?;
        if created {
            create(&self.path, options)?;
        }
        if let Some(incarnation) = &options.incarnation {
            self.lock.enter(incarnation)?;
        }
        let Small {
            identity,
            notes,
            damage,
        } = Small::mend(&disk, &self.path, options)?;
        privacy::restrict(&self.path, options.is_shared)
            .context("restrict access to", &self.path)?;
        let joins = identity.joins;
        let mut directory = self.with(identity, notes)?;
        directory.tenure = tenure;
        directory.fence()?;
        directory.joins_at_open = options.keeps_log.then_some(joins);
        Ok(Begun {
            directory,
            created,
            damage,
        })
    }

    /// Reads what the directory is.
    pub(crate) fn read(self) -> Result<Directory, OpenError> {
        let identity = whose(&RealDisk, &self.path)?;
        let identity = identity.ok_or_else(|| unreadable(&self.path, IDENTITY))?;
        let notes = Notes::open(Arc::new(RealDisk), &self.path)?;
        let notes = notes.ok_or_else(|| unreadable(&self.path, CURRENT))?;
        self.with(identity, notes)
    }

    fn with(self, identity: Identity, notes: Notes) -> Result<Directory, OpenError> {
        let Self { path, lock } = self;
        let directory = Directory {
            anchor: Anchor::of(&path),
            tenure: None,
            path,
            lock,
            notes,
            identity: Mutex::new(identity),
            joins_at_open: None,
        };
        directory.finish_replacing()?;
        directory.remove_others()?;
        directory.remove_aside()?;
        Ok(directory)
    }
}

impl Small {
    /// Reads them. Where one is lost, the generation stays, unfilled: a master replaces it, or
    /// an operator accepts it. The other file must vouch that it is one of ours.
    pub(crate) fn mend(
        disk: &Arc<dyn Disk>,
        path: &Path,
        options: &Options,
    ) -> Result<Self, OpenError> {
        let lost = |name: &str| LogDamage::File {
            path: path.join(name),
        };
        let identity = whose(&**disk, path)?;
        if let Some(other) = identity.as_ref().filter(|one| one.node != options.node) {
            return Err(OpenError::OtherNode {
                directory: path.to_owned(),
                found: other.node.clone(),
                wanted: options.node.clone(),
            });
        }
        let notes = Notes::open(Arc::clone(disk), path)?;
        let (identity, notes, lost) = match (identity, notes) {
            (Some(identity), Some(notes)) => (identity, notes, None),
            (Some(identity), None) => {
                let number = only_generation(path)?.ok_or_else(|| unreadable(path, CURRENT))?;
                let notes = Notes::begin_anew(Arc::clone(disk), path, number)?;
                (identity, notes, Some(lost(CURRENT)))
            }
            (None, Some(_)) if !options.adopts => {
                let path = path.join(IDENTITY);
                return Err(OpenError::Unidentified { path });
            }
            (None, Some(notes)) => {
                notes.set_fill(Fill::Unfilled)?;
                let identity = Identity::create(&options.node)?;
                let fields = identity.fields();
                sealed::store(&**disk, &path.join(IDENTITY), identity::KIND, &fields)?;
                (identity, notes, Some(lost(IDENTITY)))
            }
            (None, None) => return Err(unreadable(path, IDENTITY)),
        };
        Ok(Self {
            identity,
            notes,
            damage: lost.map(Into::into),
        })
    }
}

impl Directory {
    /// Fails if the directory or its lock is known to be lost. This never blocks.
    pub(crate) fn check(&self) -> Result<(), DiskError> {
        self.anchor.as_ref().map_or(Ok(()), Anchor::check)
    }

    /// Like [`Directory::check`], but asks the file system.
    pub(crate) fn verify(&self) -> Result<(), DiskError> {
        self.anchor.as_ref().map_or(Ok(()), Anchor::verify)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn notes(&self) -> &Notes {
        &self.notes
    }

    pub(crate) fn identity(&self) -> Identity {
        self.lock_identity().clone()
    }

    fn lock_identity(&self) -> MutexGuard<'_, Identity> {
        self.identity
            .lock()
            .expect("nobody panics while holding the identity")
    }

    pub(crate) fn record_table_damage(&self) {
        if self.joins_at_open.is_some() {
            self.notes.record_store_damage();
        } else {
            self.notes.record_damage();
        }
    }

    /// Records a bad log entry, unless it is applied: a member drops such an entry when it reopens its store.
    pub(crate) fn record_bad_entry(&self, sequence: Sequence, progress: &Progress) {
        let is_applied = sequence.0 <= progress.submitted.load(Ordering::Acquire);
        if !is_applied || self.joins_at_open.is_none() || self.notes.is_log_only() {
            self.notes.record_damage();
        }
    }

    /// Keeps the last applied voter set where a start without the store finds it.
    pub(crate) fn copy_voters(&self, set: Option<&VoterSet>) -> Result<(), DiskError> {
        self.joins_at_open
            .map_or(Ok(()), |joins| self.notes.store_voters(set, joins))
    }

    pub(crate) fn predecessors(&self) -> &[String] {
        self.lock.predecessors()
    }

    pub(crate) fn set_cluster(&self, cluster: &str) -> Result<(), ClusterError> {
        if !sealed::is_name(cluster) {
            return Err(ClusterError::IdInvalid {
                cluster: cluster.to_owned(),
            });
        }
        let mut identity = self.lock_identity();
        match &identity.cluster {
            Some(found) if found == cluster => Ok(()),
            Some(found) => Err(ClusterError::OtherCluster {
                found: found.clone(),
                wanted: cluster.to_owned(),
            }),
            None => {
                let adopted = Identity {
                    cluster: Some(cluster.to_owned()),
                    ..identity.clone()
                };
                Ok(self.replace_identity(&mut identity, adopted)?)
            }
        }
    }

    pub(crate) fn replace_cluster(&self, cluster: &str) -> Result<(), DiskError> {
        let mut identity = self.lock_identity();
        let changed = Identity {
            cluster: Some(cluster.to_owned()),
            ..identity.clone()
        };
        self.replace_identity(&mut identity, changed)
    }

    /// Makes this the directory of no cluster. It must be resynchronized before it votes.
    pub(crate) fn forget_cluster(&self) -> Result<(), DiskError> {
        self.notes.set_fill(Fill::Unfilled)?;
        let mut identity = self.lock_identity();
        let without = Identity {
            cluster: None,
            ..identity.clone()
        };
        self.replace_identity(&mut identity, without)
    }

    pub(crate) fn record_join(&self, earlier: u64) -> Result<u64, DiskError> {
        let mut identity = self.lock_identity();
        let joins = identity.joins.max(earlier).saturating_add(1);
        let joined = Identity {
            joins,
            ..identity.clone()
        };
        self.replace_identity(&mut identity, joined)?;
        Ok(joins)
    }

    fn replace_identity(
        &self,
        identity: &mut Identity,
        changed: Identity,
    ) -> Result<(), DiskError> {
        let path = self.path.join(IDENTITY);
        sealed::store(&RealDisk, &path, identity::KIND, &changed.fields())?;
        *identity = changed;
        Ok(())
    }

    /// Whether entries that were only in memory are gone; notes the mode of this run.
    pub(crate) fn begin_run(&self, sync: SyncMode) -> Result<bool, DiskError> {
        self.notes
            .begin_run(&lock::boot_id(), sync == SyncMode::Memory)
    }

    pub(crate) fn log_options(&self, options: &Options) -> LogOptions {
        log_options(&self.generation_path(), options)
    }

    /// What others may still write to its file system.
    pub(crate) fn free_bytes(&self) -> u64 {
        files::free_bytes(&self.path)
    }

    pub(crate) fn table_path(&self) -> PathBuf {
        self.generation_path().join(STORE)
    }

    fn generation_path(&self) -> PathBuf {
        generation_path(&self.path, self.notes.generation())
    }

    /// Puts a generation that does not open aside and begins an empty one, unfilled.
    pub(crate) fn replace_damaged(&self, options: &Options) -> Result<(), OpenError> {
        let generation = self.notes.generation() + 1;
        let path = generation_path(&self.path, generation);
        files::remove_tree(&path)?;
        make_generation(&path, options)?;
        let mark = path.join(STAND_IN);
        File::create(&mark).context("create", &mark)?;
        files::sync_directory(&path)?;
        self.switch(generation, Fill::Unfilled)?;
        Ok(self.finish_replacing()?)
    }

    /// Moves aside what an empty generation replaced. A process may have ended before it came to that.
    fn finish_replacing(&self) -> Result<(), DiskError> {
        let replaced = self.notes.generation().checked_sub(1);
        let old = replaced.map(|generation| generation_path(&self.path, generation));
        let Some(old) = old.filter(|old| self.notes.fill() == Fill::Unfilled && old.exists())
        else {
            return Ok(());
        };
        let aside = self.path.join(ASIDE);
        if aside.exists() && old.join(STAND_IN).exists() {
            // It never held anything: what lies aside may still be salvaged.
            return files::remove_tree(&old);
        }
        files::remove_tree(&aside)?;
        fs::rename(&old, &aside).context("set aside", &old)?;
        files::sync_directory(&self.path)
    }

    /// What was put aside takes its place again, in one step.
    pub(crate) fn bring_back(&self) -> Result<(), DiskError> {
        let (aside, current) = (self.path.join(ASIDE), self.generation_path());
        rustix::fs::renameat_with(CWD, &aside, CWD, &current, RenameFlags::EXCHANGE)
            .map_err(io::Error::from)
            .context("restore", &aside)?;
        files::sync_directory(&self.path)?;
        files::remove_tree(&aside)
    }

    /// Makes the next generation of an empty log and a staged store, and switches to it.
    pub(crate) fn install(
        &self,
        staging: &Path,
        floor: Floor,
        held: Option<Position>,
    ) -> Result<(), DiskError> {
        let whole =
            self.notes.fill() == Fill::Filled && held.is_some_and(|held| held <= floor.applied);
        let generation = self.notes.generation() + 1;
        let path = generation_path(&self.path, generation);
        files::remove_tree(&path)?;
        // Of the smallest size: the first entries begin one of the right size.
        let log_options = LogOptions {
            disk: Arc::new(RealDisk),
            directory: path.join(LOG),
            segment_bytes: SEGMENT_BYTES_MIN,
            retention: Retention {
                bytes: 0,
                age: Duration::MAX,
            },
            secret: rand::random(),
        };
        privacy::create_subdirectory(&log_options.directory)
            .context("create the directory", &path)?;
        drop(Log::create(log_options, floor.applied, floor.history)?);
        files::sync_tree(staging)?;
        let store = path.join(STORE);
        fs::rename(staging, &store).context("move the snapshot to", &store)?;
        files::sync_directory(&path)?;
        let fill = if whole { Fill::Filled } else { Fill::Filling };
        self.switch(generation, fill)?;
        self.remove_others()
    }

    fn switch(&self, generation: u64, fill: Fill) -> Result<(), DiskError> {
        files::sync_directory(&self.path)?;
        self.notes.switch(generation, fill)
    }

    /// Removes what is left of a checkpoint that was being gathered.
    pub(crate) fn empty_staging(&self) -> Result<(), DiskError> {
        files::remove_tree(&staging_directory(&self.path))
    }

    /// The current generation may be built upon, with what it holds.
    pub(crate) fn mark_filled(&self) -> Result<(), DiskError> {
        let path = self.generation_path();
        files::remove(&path.join(STAND_IN))?;
        files::sync_directory(&path)?;
        self.notes.set_fill(Fill::Filled)
    }

    /// Removes what did not open, unless it may still be needed, and damaged parts of the log.
    pub(crate) fn remove_aside(&self) -> Result<(), DiskError> {
        if self.notes.fill() != Fill::Filled {
            return Ok(());
        }
        files::remove_tree(&self.path.join(ASIDE))?;
        files::remove_tree(&self.table_path().with_extension(REPLACED))?;
        let log = self.generation_path().join(LOG);
        if !log.exists() {
            // That is told as damage, by who opens it.
            return Ok(());
        }
        for entry in fs::read_dir(&log).context("list", &log)? {
            let path = entry.context("list", &log)?.path();
            if path.extension().is_some_and(|kind| kind == "damaged") {
                files::remove(&path)?;
            }
        }
        Ok(())
    }

    /// Removes generations that do not count.
    fn remove_others(&self) -> Result<(), DiskError> {
        let current = self.generation_path();
        let found = generations(&self.path)?;
        // Without the lock, the list could include a successor's generation.
        self.verify()?;
        for path in found {
            if path != current {
                files::remove_tree(&path)?;
            }
        }
        Ok(())
    }
}

/// It must fit on a line.
pub(crate) fn check_name(options: &Options) -> Result<(), OpenError> {
    if sealed::is_name(&options.node) {
        return Ok(());
    }
    Err(OpenError::NameInvalid {
        name: options.node.clone(),
    })
}

pub(crate) fn log_options(generation: &Path, options: &Options) -> LogOptions {
    LogOptions {
        disk: Arc::new(RealDisk),
        directory: generation.join(LOG),
        segment_bytes: options.segment_bytes(),
        retention: Retention {
            bytes: options.retention_bytes,
            age: options.retention_age,
        },
        secret: rand::random(),
    }
}

pub(crate) fn generation_path(path: &Path, generation: u64) -> PathBuf {
    path.join(format!("{GENERATION}{generation}"))
}

fn generations(path: &Path) -> Result<Vec<PathBuf>, DiskError> {
    let mut found = Vec::new();
    for entry in fs::read_dir(path).context("list", path)? {
        let path = entry.context("list", path)?.path();
        // An operator may have put a copy beside it.
        if generation_of(&path).is_some() {
            found.push(path);
        }
    }
    Ok(found)
}

/// Which generation there is, if there is just one.
fn only_generation(path: &Path) -> Result<Option<u64>, DiskError> {
    let found = generations(path)?;
    let [only] = found.as_slice() else {
        return Ok(None);
    };
    Ok(generation_of(only))
}

fn generation_of(path: &Path) -> Option<u64> {
    let name = path.file_name()?.to_str()?;
    name.strip_prefix(GENERATION)?.parse().ok()
}

/// The node whose directory this is, if it says so.
pub fn owner(directory: &Path) -> Result<Option<String>, OpenError> {
    let identity = whose(&RealDisk, directory)?;
    Ok(identity.map(|identity| identity.node))
}

/// What IDENTITY says; `None` if it is missing or damaged.
fn whose(disk: &dyn Disk, directory: &Path) -> Result<Option<Identity>, OpenError> {
    let path = directory.join(IDENTITY);
    match sealed::load(disk, &path, identity::KIND)? {
        Loaded::Fields(fields) => Ok(Identity::from_fields(&fields)),
        Loaded::Missing | Loaded::Damaged => Ok(None),
        Loaded::Newer { found, known } => Err(OpenError::NewerFormat { path, found, known }),
    }
}

fn unreadable(directory: &Path, name: &str) -> OpenError {
    OpenError::Unreadable {
        path: directory.join(name),
    }
}
