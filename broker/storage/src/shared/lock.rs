//! The lock that makes a broker the master of a shared directory.
//!
//! It is an exclusive `flock` on a file that is open for writing, which NFS clients turn into a lock on the server.
//! Unlike an `fcntl` lock, it also excludes a second broker in the same process.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use replicamq_log::{Anchor, shown};
use rustix::fs::{FlockOperation, flock};

use super::GROUP;

pub(super) const MASTER_LOCK: &str = "master.lock";
const STORE_LOCK: &str = "LOCK";

/// Device and inode.
type FileId = (u64, u64);

/// An exclusively locked file. The lock is released when this is dropped.
#[derive(Debug)]
pub(super) struct LockedFile {
    file: File,
    path: PathBuf,
    id: FileId,
}

/// The lock of a directory's master. All methods block.
#[derive(Debug)]
pub struct MasterLock {
    locked: LockedFile,
    process: String,
    /// The paths of both lock files under the directory's name, so that a check also notices a changed mount.
    named_path: PathBuf,
    store_lock: PathBuf,
    store_lock_id: OnceLock<FileId>,
    /// The first failed check revokes it. A lock that was lost stays lost, even if its file comes back.
    anchor: Anchor,
}

impl LockedFile {
    /// Creates the file if it is missing. `None` if another owner has locked it.
    pub(super) fn try_lock(path: PathBuf) -> io::Result<Option<Self>> {
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false);
        let file = options.open(&path)?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(rustix::io::Errno::WOULDBLOCK) => return Ok(None),
            Err(error) => return Err(error.into()),
        }
        let id = id_of(&file)?;
        Ok(Some(Self { file, path, id }))
    }

    /// Replaces the content in place, because another file would not carry the lock.
    pub(super) fn write(&self, text: &str) -> io::Result<()> {
        self.file.write_all_at(text.as_bytes(), 0)?;
        self.file.set_len(text.len() as u64)?;
        self.file.sync_data()
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Fails unless the path still leads to the locked file.
    pub(super) fn verify(&self) -> Result<(), String> {
        verify(&self.path, self.id)
    }
}

impl Drop for LockedFile {
    /// Closing is not enough while a forked child has a copy of the descriptor.
    fn drop(&mut self) {
        drop(flock(&self.file, FlockOperation::Unlock).map_err(io::Error::from));
    }
}

impl MasterLock {
    /// Takes the lock for `process`, unless another broker holds it.
    pub fn try_take(anchor: &Anchor, process: &str) -> io::Result<Option<Self>> {
        let group = anchor.path().join(GROUP);
        fs::create_dir_all(&group)?;
        let Some(locked) = LockedFile::try_lock(group.join(MASTER_LOCK))? else {
            return Ok(None);
        };
        locked.write(process)?;
        Ok(Some(Self {
            locked,
            process: process.to_owned(),
            named_path: anchor.name().join(GROUP).join(MASTER_LOCK),
            store_lock: anchor.name().join(STORE_LOCK),
            store_lock_id: OnceLock::new(),
            anchor: anchor.clone(),
        }))
    }

    /// Includes the store's own lock file in all later checks. The store must be open.
    pub(super) fn watch_store_lock(&self) -> io::Result<()> {
        let id = id_of(&File::open(self.anchor.path().join(STORE_LOCK))?)?;
        self.store_lock_id.get_or_init(|| id);
        Ok(())
    }

    /// Fails, with the reason, if a lock file was removed or replaced.
    pub fn verify(&self) -> Result<(), String> {
        if let Some(reason) = self.anchor.loss() {
            return Err(reason.to_owned());
        }
        let store_lock = self.store_lock_id.get();
        verify(&self.named_path, self.locked.id)
            .and_then(|()| store_lock.map_or(Ok(()), |id| verify(&self.store_lock, *id)))
            .map_err(|reason| self.lose(reason))
    }

    /// Proves that the file system responds and still grants the lock: NFS fails a write under a lock that it revoked.
    /// The `stamp` must grow, and shows the standbys that this broker is running.
    pub(super) fn renew(&self, stamp: u64) -> Result<(), String> {
        let file = &self.locked.file;
        let written = file.write_all_at(format!("{} {stamp}", self.process).as_bytes(), 0);
        written.and_then(|()| file.sync_data()).map_err(|error| {
            let path = self.named_path.display();
            self.lose(format!("cannot write the lock file {path}: {error}"))
        })?;
        self.verify()
    }

    fn lose(&self, reason: String) -> String {
        self.anchor.revoke(reason).to_owned()
    }
}

fn id_of(file: &File) -> io::Result<FileId> {
    let metadata = file.metadata()?;
    Ok((metadata.dev(), metadata.ino()))
}

/// Opens the path, because NFS may answer `stat` from its cache.
fn verify(path: &Path, expected: FileId) -> Result<(), String> {
    let problem = match File::open(path).and_then(|file| id_of(&file)) {
        Ok(id) if id == expected => return Ok(()),
        Ok(_) => "was replaced".to_owned(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => "was removed".to_owned(),
        Err(error) => format!("cannot be checked: {error}"),
    };
    Err(format!("the lock file {} {problem}", shown(path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_broker_in_the_same_process_waits_for_the_first() {
        let directory = tempfile::tempdir().unwrap();
        let anchor = Anchor::open(directory.path()).unwrap();
        let take = |process| MasterLock::try_take(&anchor, process).unwrap();
        let first = take("first").unwrap();
        // A check opens and closes the file, which must not release the lock.
        first.renew(1).unwrap();
        assert!(take("second").is_none());
        drop(first);
        assert!(take("second").is_some());
    }

    #[test]
    fn a_lock_stays_lost_when_its_file_comes_back() {
        let directory = tempfile::tempdir().unwrap();
        let lock = MasterLock::try_take(&Anchor::open(directory.path()).unwrap(), "a");
        let lock = lock.unwrap().unwrap();
        let aside = directory.path().join("aside");
        fs::rename(&lock.named_path, &aside).unwrap();
        assert!(lock.verify().unwrap_err().ends_with("was removed"));
        fs::rename(&aside, &lock.named_path).unwrap();
        assert!(lock.renew(1).unwrap_err().ends_with("was removed"));
    }
}
