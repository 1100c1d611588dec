//! Decides whether a broker's directory holds the store that belongs there.
//!
//! When a mount is missing, the path leads to an empty mount point, or to an old store that the mount used to cover.
//! A broker that served from there would be a second master, and the next mount would hide what it had confirmed.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use replicamq_config::{Config, StoreKind};
use replicamq_log::sealed::{self, Fields, Loaded};
use replicamq_log::{Anchor, Context, DiskError, DryDisk, FileSystem, RealDisk};

/// The file with the id of a SQL journal, and its kind.
pub(crate) const JOURNAL_FILE: &str = "JOURNAL";
pub(crate) const JOURNAL_KIND: &str = "journal";

const RECORD_KIND: &str = "shared-store";

/// In place of the id of a store that cannot be read. Opening the store reports why.
const UNKNOWN: &str = "unknown";

/// What a process remembers of its directory. All methods block.
#[derive(Debug)]
pub struct Mount {
    name: PathBuf,
    store: StoreKind,
    /// A file outside a shared directory that keeps `seen` across restarts.
    record: Option<PathBuf>,
    seen: Mutex<Option<Seen>>,
}

/// A store that was found in the directory.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Seen {
    id: String,
    /// The number of components in the path of its mount point.
    mount_depth: u64,
}

/// The result of [`Mount::open`].
#[derive(Debug)]
pub enum Found {
    /// The directory holds its store, or may get a new one.
    Mounted(Mounted),
    /// The broker must wait, for this reason.
    Missing(String),
}

/// The directory while it is open.
#[derive(Debug, Clone)]
pub struct Mounted {
    pub anchor: Anchor,
    /// This process has seen the store before, so its configuration is known to work.
    pub is_reopened: bool,
    mount: Arc<Mount>,
    is_remembered: Arc<AtomicBool>,
}

impl Mount {
    /// `None` for a store without a directory.
    pub fn of(config: &Config) -> Option<Arc<Self>> {
        let name = config.directory.clone();
        let private = config.private_directory.as_ref();
        let record = private.filter(|it| !it.starts_with(&name)).map(|private| {
            let checksum = sealed::checksum(name.as_os_str().as_encoded_bytes());
            private.join(format!("shared-{checksum:08x}"))
        });
        let mount = Self {
            name,
            store: config.store,
            record,
            seen: Mutex::default(),
        };
        config.uses_directory().then(|| Arc::new(mount))
    }

    /// The directory, for files that lie beside the store. Writing there fails while the storage is missing.
    pub fn anchor(config: &Config) -> io::Result<Anchor> {
        if let Some(anchor) = Anchor::named(&config.directory) {
            return Ok(anchor);
        }
        match Self::of(config).ok_or(ErrorKind::NotFound)?.open()? {
            Found::Mounted(mounted) => Ok(mounted.anchor),
            Found::Missing(reason) => Err(io::Error::other(reason)),
        }
    }

    /// Opens the directory. It is created only if no store is remembered there.
    pub fn open(self: &Arc<Self>) -> io::Result<Found> {
        let seen = self.seen().clone();
        let recorded = self.recorded();
        let expected = seen.as_ref().or(recorded.as_ref());
        if expected.is_none() {
            let is_empty = || {
                Anchor::open(&self.name)
                    .ok()
                    .and_then(|it| self.look(&it))
                    .is_none()
            };
            if awaits_mount(&self.name) && is_empty() {
                return Ok(Found::Missing(format!(
                    "the storage is missing: /etc/fstab lists a file system for {}, which is not mounted. Mount it, or remove its entry",
                    self.name.display()
                )));
            }
            self.create().map_err(explained)?;
        }
        let anchor = match Anchor::open(&self.name) {
            Err(error) if expected.is_some() && error.kind() == ErrorKind::NotFound => {
                return Ok(self.missing("does not exist"));
            }
            Err(error) if seen.is_some() => {
                return Ok(self.missing(&format!("cannot be opened ({error})")));
            }
            opened => opened.context("open", &self.name).map_err(explained)?,
        };
        if self.store == StoreKind::Shared && anchor.file_system() == FileSystem::Smb {
            return Err(io::Error::other(format!(
                "shared_directory {} is on an SMB (CIFS) mount, whose locks cannot elect a master: move it to NFS version 4, or use store = \"sql\" or a replicated cluster",
                self.name.display()
            )));
        }
        if let Some(expected) = expected {
            let Some(found) = self.look(&anchor) else {
                return Ok(self.missing("holds no store"));
            };
            // The same store may be reached through other mounts after a restart, for example outside a sandbox.
            if found.mount_depth < expected.mount_depth
                && (seen.is_some() || found.id != expected.id)
            {
                return Ok(self.missing("is not mounted"));
            }
        }
        Ok(Found::Mounted(Mounted {
            anchor,
            is_reopened: seen.is_some(),
            mount: Arc::clone(self),
            is_remembered: Arc::default(),
        }))
    }

    fn seen(&self) -> MutexGuard<'_, Option<Seen>> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn missing(&self, problem: &str) -> Found {
        let record = self.record.as_ref().filter(|record| record.exists());
        let delete = record.map(|record| format!("delete {} and ", record.display()));
        Found::Missing(format!(
            "the storage is missing: {} {problem}, but this broker has used a store there. Mount the storage. To give up that store instead, {}restart the broker",
            self.name.display(),
            delete.unwrap_or_default()
        ))
    }

    fn create(&self) -> Result<(), DiskError> {
        let created = match self.store {
            #[cfg(feature = "rocksdb")]
            StoreKind::Replicated => return replicamq_store::create_directories(&self.name),
            #[cfg(feature = "rocksdb")]
            StoreKind::Shared => replicamq_store::create_private(&self.name, true),
            _ => create_private(&self.name),
        };
        created.context("create the directory", &self.name)
    }

    /// `None` if the directory holds no store.
    fn look(&self, anchor: &Anchor) -> Option<Seen> {
        let id = match self.store {
            #[cfg(feature = "rocksdb")]
            StoreKind::Replicated | StoreKind::Shared => replicamq_store::store_id(anchor.path())?,
            StoreKind::Sql => {
                let path = anchor.path().join("journal").join(JOURNAL_FILE);
                match sealed::load(&DryDisk::default(), &path, JOURNAL_KIND) {
                    Ok(Loaded::Missing) => return None,
                    Ok(Loaded::Fields(fields)) => fields.text("id").map(str::to_owned),
                    Ok(Loaded::Damaged | Loaded::Newer { .. }) | Err(_) => None,
                }
            }
            _ => None,
        };
        Some(Seen {
            id: id.unwrap_or_else(|| UNKNOWN.to_owned()),
            mount_depth: mount_depth(&self.name).unwrap_or_default(),
        })
    }

    fn recorded(&self) -> Option<Seen> {
        let loaded = sealed::load(&DryDisk::default(), self.record.as_ref()?, RECORD_KIND);
        let Ok(Loaded::Fields(fields)) = loaded else {
            return None;
        };
        Some(Seen {
            id: fields.text("store")?.to_owned(),
            mount_depth: fields.number("mount-depth")?,
        })
    }

    fn remember(&self, found: &Seen) {
        let recorded = self.recorded();
        let before = self.seen().replace(found.clone());
        let name = self.name.display();
        let before = before.as_ref().or(recorded.as_ref());
        if before.is_some_and(|it| it.id != found.id && it.id != UNKNOWN && found.id != UNKNOWN) {
            tracing::warn!(
                "{name} holds another store than before, as after a restore or a late mount; the messages of the previous store are not served"
            );
        }
        if let Some(record) = &self.record
            && recorded.as_ref() != Some(found)
            && let Err(error) = found.store(record)
            // Brokers on one machine may write the same record at once.
            && self.recorded().as_ref() != Some(found)
        {
            tracing::warn!(
                "cannot record which store {name} holds, so a start without its mount would create an empty one: {error}"
            );
        }
    }
}

impl Seen {
    fn store(&self, path: &Path) -> io::Result<()> {
        path.parent().map_or(Ok(()), create_private)?;
        let fields = Fields::default().with("store", &self.id);
        let fields = fields.with("mount-depth", &self.mount_depth);
        sealed::store(&RealDisk, path, RECORD_KIND, &fields).map_err(|failed| failed.error)
    }
}

impl Mounted {
    /// Whether [`Mounted::observe`] has found a store.
    pub fn is_remembered(&self) -> bool {
        self.is_remembered.load(Ordering::Acquire)
    }

    /// Remembers the store in the directory. If a remembered store is gone, this revokes the anchor and fails, so it
    /// must precede every attempt that could create a store. It blocks.
    pub fn observe(&self) -> Result<(), DiskError> {
        let found = self.mount.look(&self.anchor);
        self.anchor.verify()?;
        match found {
            Some(found) if !self.is_remembered.swap(true, Ordering::AcqRel) => {
                self.mount.remember(&found);
            }
            None if self.mount.seen().is_some() => {
                let name = self.anchor.name().display();
                self.anchor
                    .revoke(format!("the store in {name} was removed"));
            }
            Some(_) | None => {}
        }
        self.anchor.check()
    }
}

fn create_private(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Keeps the kind, by which a full volume is recognized.
#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn explained(failed: DiskError) -> io::Error {
    io::Error::new(failed.error.kind(), failed.to_string())
}

/// `None` where the system does not list its mounts.
fn mount_depth(directory: &Path) -> Option<u64> {
    let directory = fs::canonicalize(directory).ok()?;
    let mounts = fs::read("/proc/self/mountinfo").ok()?;
    deepest_mount(&String::from_utf8_lossy(&mounts), 4, &directory)
}

/// Whether `/etc/fstab` names a mount point above `directory`, below the one that it is on now.
fn awaits_mount(directory: &Path) -> bool {
    let resolve = |above: &Path| {
        let existing = fs::canonicalize(above).ok()?;
        let whole = existing.join(directory.strip_prefix(above).ok()?);
        Some((existing, whole))
    };
    let awaits = || {
        let (existing, whole) = directory.ancestors().find_map(resolve)?;
        let table = fs::read("/etc/fstab").ok()?;
        Some(deepest_mount(&String::from_utf8_lossy(&table), 1, &whole)? > mount_depth(&existing)?)
    };
    awaits().unwrap_or(false)
}

/// `column` is the field of each line that holds the mount point.
fn deepest_mount(mounts: &str, column: usize, directory: &Path) -> Option<u64> {
    let lines = mounts
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'));
    let points = lines.filter_map(|line| line.split_ascii_whitespace().nth(column));
    let points = points.map(|point| PathBuf::from(point.replace("\\040", " ")));
    let above = points.filter(|point| directory.starts_with(point));
    above.map(|point| point.components().count() as u64).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_deepest_mount_above_the_directory_counts() {
        let mounts =
            "1 0 8:1 / / rw\n2 1 0:5 / /mnt/my\\040disk rw\n3 2 0:6 / /mnt/my\\040disk/a/b rw\n";
        let depth = |directory| deepest_mount(mounts, 4, Path::new(directory));
        assert_eq!(depth("/mnt/my disk/a"), Some(3));
        assert_eq!(depth("/mnt/my disk 2/a"), Some(1));
    }
}
