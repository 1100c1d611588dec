//! A file system over real files whose syncs can be made to fail or to hang, and that can
//! lose its power: what was not synced is then gone, and the names since the last sync if the test
//! wants it so.
//!
//! It is what a disk may do to a process that was not built for a test: every write and sync
//! of a node, its own and `RocksDB`'s, comes through here.

mod files;
mod mount;
mod names;

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fuser::{BackgroundSession, Config, MountOption, SessionACL};

use self::files::Files;
use self::mount::Mounted;

/// How a sync ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Syncs {
    Work,
    /// With `EIO`. As on Linux, the pages count as clean afterwards: no later sync writes them.
    Fail,
    /// The same with `EDQUOT`.
    ExceedQuota,
    /// Not at all, until it is healed.
    Hang,
}

/// A mounted one; unmounted when it is dropped.
#[derive(Debug)]
pub struct FailingDisk {
    files: Arc<Mutex<Files>>,
    mounted_at: PathBuf,
    session: Option<BackgroundSession>,
}

impl FailingDisk {
    /// Mounts one over a new directory; `None` where that is not allowed.
    pub fn mount(at: &Path) -> Option<Self> {
        let root = platter(at);
        for directory in [at, &root] {
            fs::create_dir_all(directory).expect("there is room for temporary files");
        }
        let files = Arc::new(Mutex::new(Files::new(root)));
        let mut config = Config::default();
        config.mount_options = vec![MountOption::FSName("failing-disk".to_owned())];
        config.acl = SessionACL::Owner;
        let session = fuser::spawn_mount(Mounted::new(&files), at, &config).ok()?;
        Some(Self {
            files,
            mounted_at: at.to_owned(),
            session: Some(session),
        })
    }

    fn files(&self) -> MutexGuard<'_, Files> {
        locked(&self.files)
    }

    /// Syncs fail from now on.
    pub fn fail_syncs(&self) {
        self.files().set_syncs(Syncs::Fail);
    }

    /// Syncs fail for an exceeded quota from now on, as on NFS. The reported free space does not change.
    pub fn exceed_quota(&self) {
        self.files().set_syncs(Syncs::ExceedQuota);
    }

    /// Syncs do not end.
    pub fn hang_syncs(&self) {
        self.files().set_syncs(Syncs::Hang);
    }

    /// This file of it cannot be read from now on.
    pub fn fail_reads_of(&self, path: &Path) {
        let found = fs::metadata(path).expect("the file is there");
        self.files().unreadable = Some(found.ino());
    }

    /// Reads of this file do not end.
    pub fn hang_reads_of(&self, path: &Path) {
        let found = fs::metadata(path).expect("the file is there");
        self.files().stuck = Some(found.ino());
    }

    /// Syncs work again, what hangs ends, and everything can be read.
    pub fn heal(&self) {
        self.files().unreadable = None;
        self.files().unstick();
        self.files().set_syncs(Syncs::Work);
    }

    /// Syncs that were asked for and have not worked.
    pub fn troubled_syncs(&self) -> u64 {
        self.files().troubled_syncs()
    }

    /// Nothing changes any more after so many changes and syncs: they fail, until the power is lost.
    pub fn fail_after(&self, changes: u64) {
        self.files().changes_left = Some(changes);
    }

    /// The power fails: what is not on the platter is gone. Whoever used it is dead by now.
    /// How many pages that cost.
    pub fn lose_power(&self) -> usize {
        let mut files = self.files();
        files.set_syncs(Syncs::Work);
        files.lose_power()
    }

    /// The power fails before the journal is written: names, too, are as they were at the last sync.
    pub fn lose_power_and_names(&self) -> usize {
        let pages = self.lose_power();
        self.files().lose_names();
        pages
    }
}

impl Drop for FailingDisk {
    fn drop(&mut self) {
        self.files().unstick();
        self.files().set_syncs(Syncs::Work);
        // Lazily: the node may still run, and its files go with its end.
        let mut unmount = Command::new("umount");
        drop(unmount.arg("-l").arg(&self.mounted_at).output());
        drop(self.session.take());
    }
}

/// Where the files behind it lie: what is mounted there before is its disk.
pub fn platter(at: &Path) -> PathBuf {
    at.with_extension("platter")
}

fn locked(files: &Mutex<Files>) -> MutexGuard<'_, Files> {
    files.lock().unwrap_or_else(PoisonError::into_inner)
}
