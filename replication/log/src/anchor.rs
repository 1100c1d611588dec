//! An open data directory, whose files are reached through its descriptor instead of its name.
//!
//! A mount or an unmount changes what a name means, and RocksDB creates and deletes files by path. A path below
//! `/proc/self/fd/N` always leads to the directory that was opened. When the directory or its lock is lost, the
//! descriptor is replaced by one that is no directory, so that every such path fails, in all threads at once.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use rustix::fs::{Mode, OFlags};

use crate::{Context, DiskError};

const DESCRIPTORS: &str = "/proc/self/fd/";

/// The last anchor with each descriptor. Its name is kept after it has closed, for errors that are printed later.
static OPENED: Mutex<BTreeMap<RawFd, (PathBuf, Weak<Inner>)>> = Mutex::new(BTreeMap::new());

/// The kinds of file system whose locks need special care.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileSystem {
    /// The server revokes the locks of a client that stays away, and then fails the writes under them.
    Nfs,
    /// Locks are mandatory, or not sent to the server at all.
    Smb,
    /// Any other.
    Other,
}

/// An open directory. It stays open until the last clone is dropped.
#[derive(Debug, Clone)]
pub struct Anchor(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    name: PathBuf,
    path: PathBuf,
    id: FileId,
    file_system: FileSystem,
    descriptor: Mutex<OwnedFd>,
    /// Replaces the descriptor. It is opened in advance, so that a revocation cannot fail.
    blank: UnixDatagram,
    lock: Mutex<Option<LockFile>>,
    loss: OnceLock<String>,
}

/// Device and inode.
type FileId = (u64, u64);

#[derive(Debug)]
struct LockFile {
    file: File,
    path: PathBuf,
    id: FileId,
}

/// Includes a lock file in [`Anchor::verify`]. It must be dropped before the lock is released.
#[derive(Debug)]
pub struct LockWatch(Anchor);

impl Anchor {
    /// Opens an existing directory.
    pub fn open(name: &Path) -> io::Result<Self> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let directory = File::from(rustix::fs::open(name, flags, Mode::empty())?);
        let (number, id) = (directory.as_raw_fd(), id_of(&directory.metadata()?));
        let path = PathBuf::from(format!("{DESCRIPTORS}{number}"));
        let has_proc = fs::metadata(&path).is_ok_and(|found| id_of(&found) == id);
        let inner = Arc::new(Inner {
            name: name.to_owned(),
            path: if has_proc { path } else { name.to_owned() },
            id,
            file_system: FileSystem::of(&directory)?,
            descriptor: Mutex::new(directory.into()),
            blank: UnixDatagram::unbound()?,
            lock: Mutex::default(),
            loss: OnceLock::new(),
        });
        locked(&OPENED).insert(number, (name.to_owned(), Arc::downgrade(&inner)));
        Ok(Self(inner))
    }

    /// The anchor from whose [`Anchor::path`] this path was built.
    pub fn of(path: &Path) -> Option<Self> {
        Self::find(|anchor| path.starts_with(anchor.path()))
    }

    /// An anchor that this process has opened under this name.
    pub fn named(name: &Path) -> Option<Self> {
        Self::find(|anchor| anchor.name() == name)
    }

    /// Prefers an anchor that is not revoked.
    fn find(is_wanted: impl FnMut(&Self) -> bool) -> Option<Self> {
        let upgrade = |(_, inner): &(PathBuf, Weak<Inner>)| inner.upgrade().map(Self);
        let open: Vec<_> = locked(&OPENED).values().filter_map(upgrade).collect();
        let wanted = open.into_iter().filter(is_wanted);
        wanted.min_by_key(|anchor| anchor.loss().is_some())
    }

    /// The path under which the directory was opened.
    pub fn name(&self) -> &Path {
        &self.0.name
    }

    /// The path that leads to this very directory until the anchor is revoked. Without `/proc`, it is the name.
    pub fn path(&self) -> &Path {
        &self.0.path
    }

    /// The kind of file system that holds the directory.
    pub fn file_system(&self) -> FileSystem {
        self.0.file_system
    }

    /// Watches a file that this process has locked, and that may begin with its process id.
    pub fn watch(&self, file: &File, path: &Path) -> io::Result<LockWatch> {
        *locked(&self.0.lock) = Some(LockFile {
            file: file.try_clone()?,
            path: path.to_owned(),
            id: id_of(&file.metadata()?),
        });
        Ok(LockWatch(self.clone()))
    }

    /// Why the anchor was revoked. This never blocks.
    pub fn loss(&self) -> Option<&str> {
        self.0.loss.get().map(String::as_str)
    }

    /// Fails if the anchor was revoked. This never blocks.
    pub fn check(&self) -> Result<(), DiskError> {
        let loss = self.loss().map(io::Error::other);
        loss.map_or(Ok(()), Err).context("use", self.name())
    }

    /// Revokes the anchor and fails if its name leads elsewhere, or if the watched lock is lost.
    pub fn verify(&self) -> Result<(), DiskError> {
        self.check()?;
        let lost_lock = || locked(&self.0.lock).as_ref()?.loss(self.file_system());
        if let Some(change) = change(self.name(), self.0.id) {
            let name = self.name().display();
            self.revoke(format!(
                "the directory {name} was {change}, or its mount has changed"
            ));
        } else if let Some(reason) = lost_lock() {
            self.revoke(reason);
        }
        self.check()
    }

    /// Makes every path below [`Anchor::path`] fail from here on. Returns the first reason that was given.
    pub fn revoke(&self, reason: String) -> &str {
        self.0.loss.get_or_init(|| {
            let mut descriptor = locked(&self.0.descriptor);
            rustix::io::dup2(&self.0.blank, &mut descriptor)
                .and_then(|()| rustix::io::fcntl_setfd(&*descriptor, rustix::io::FdFlags::CLOEXEC))
                .expect("both descriptors are open");
            reason
        })
    }
}

impl Drop for LockWatch {
    fn drop(&mut self) {
        *locked(&self.0.0.lock) = None;
    }
}

impl LockFile {
    fn loss(&self, file_system: FileSystem) -> Option<String> {
        let path = || shown(self.path.display());
        if let Some(change) = change(&self.path, self.id) {
            return Some(format!("the lock file {} was {change}", path()));
        }
        if file_system != FileSystem::Nfs {
            return None;
        }
        let process = std::process::id().to_string();
        let written = self.file.write_all_at(process.as_bytes(), 0);
        let error = written.and_then(|()| self.file.sync_data()).err()?;
        let is_full = matches!(
            error.kind(),
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded
        );
        (!is_full).then(|| format!("cannot write the lock file {}: {error}", path()))
    }
}

impl FileSystem {
    #[cfg(target_os = "linux")]
    fn of(directory: &File) -> io::Result<Self> {
        // The magic numbers of statfs(2), whose field is signed on some platforms.
        let magic = i128::from(rustix::fs::fstatfs(directory)?.f_type) & 0xffff_ffff;
        Ok(match magic {
            0x6969 => Self::Nfs,
            0x517b | 0xff53_4d42 | 0xfe53_4d42 => Self::Smb,
            _ => Self::Other,
        })
    }

    #[cfg(not(target_os = "linux"))]
    fn of(directory: &File) -> io::Result<Self> {
        directory.metadata().map(|_| Self::Other)
    }
}

/// How the file at a path differs from the expected one. Other errors prove nothing, and are left to those who use it.
fn change(path: &Path, expected: FileId) -> Option<&'static str> {
    match fs::metadata(path) {
        Ok(found) => (id_of(&found) != expected).then_some("replaced"),
        Err(error) => matches!(
            error.kind(),
            ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::StaleNetworkFileHandle
        )
        .then_some("removed"),
    }
}

fn id_of(metadata: &Metadata) -> FileId {
    (metadata.dev(), metadata.ino())
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A text for operators, in which the path of each anchor is replaced by its name.
pub fn shown(text: impl Display) -> String {
    let text = text.to_string();
    let mut parts = text.split(DESCRIPTORS);
    let mut shown = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(|it: char| it.is_ascii_digit());
        let number = part[..part.len() - rest.len()].parse().ok();
        let opened = locked(&OPENED);
        match number.and_then(|number: RawFd| opened.get(&number)) {
            Some((name, _)) => shown.extend([&*name.to_string_lossy(), rest]),
            None => shown.extend([DESCRIPTORS, part]),
        }
    }
    shown
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn files_are_reached_in_the_opened_directory_until_its_name_is_found_to_lead_elsewhere() {
        let root = tempfile::tempdir().unwrap();
        let (name, aside) = (root.path().join("data"), root.path().join("aside"));
        fs::create_dir(&name).unwrap();
        let anchor = Anchor::open(&name).unwrap();
        anchor.verify().unwrap();
        fs::rename(&name, &aside).unwrap();
        fs::create_dir(&name).unwrap();
        let file = anchor.path().join("table");
        fs::write(&file, "ours").unwrap();
        assert!(!name.join("table").exists());
        assert_eq!(Path::new(&shown(file.display())), name.join("table"));

        assert!(anchor.verify().is_err());
        assert!(fs::write(&file, "late").is_err() && fs::remove_file(&file).is_err());
        assert_eq!(fs::read(aside.join("table")).unwrap(), b"ours");
        fs::rename(&aside, &name).unwrap();
        assert!(anchor.verify().is_err(), "a loss is final");
    }

    #[test]
    fn a_lock_file_counts_only_while_it_is_watched() {
        let root = tempfile::tempdir().unwrap();
        let anchor = Anchor::open(root.path()).unwrap();
        let path = anchor.path().join("LOCK");
        let watch_and_remove = || {
            let watch = anchor.watch(&File::create(&path).unwrap(), &path).unwrap();
            fs::remove_file(&path).unwrap();
            watch
        };
        drop(watch_and_remove());
        anchor.verify().unwrap();
        let _watch = watch_and_remove();
        assert!(anchor.verify().is_err());
        let expected = format!("the lock file {}/LOCK was removed", root.path().display());
        assert_eq!(anchor.loss(), Some(&*expected));
    }
}
