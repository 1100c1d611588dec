//! Downloads a backup. The manifest gets its name only after all files are synced and verified.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use replicamq_tools::backup::{Download, Manifest, StoreFile};
use replicamq_tools::status::Access;
use replicamq_tools::terminal;

use super::checksum::Checksummed;
use super::contents::Contents;
use super::stored::Backup;
use super::{MANIFEST, PARTIAL_MANIFEST, STORE};

/// A directory with an unfinished backup. Dropping it deletes the backup, unless that was committed.
struct Target {
    directory: PathBuf,
    is_created: bool,
    /// Locked, so that a second command does not take this backup for an abandoned one.
    partial: Option<File>,
}

/// `rate` is in bytes per second.
pub(super) async fn create(
    access: &Access,
    directory: &Path,
    rate: Option<u64>,
) -> anyhow::Result<(Manifest, Contents)> {
    let target = Target::claim(directory)?;
    let (header, mut download) = Download::start(access).await?;
    let mut manifest = Manifest::announced(header)?;
    check_space(directory, manifest.bytes())?;
    for file in &mut manifest.files {
        file.sha256 = target.receive(&mut download, file, rate).await?;
    }
    download.finish().await;
    let directory = directory.to_owned();
    let backup = Backup {
        directory,
        manifest,
    };
    let contents = backup.verify().context(
        "the download failed verification and was deleted; if that happens again, check the disks here and on the master",
    )?;
    let committed = target.commit(&backup.manifest);
    committed.with_context(|| format!("write the manifest in {}", backup.directory.display()))?;
    Ok((backup.manifest, contents))
}

/// Fails if the file system is known to have less than `bytes` free.
pub(super) fn check_space(directory: &Path, bytes: u64) -> anyhow::Result<()> {
    // Some file systems, such as those over object stores, report no size.
    let disk = rustix::fs::statvfs(directory).into_iter();
    let mut disk = disk.filter(|disk| disk.f_blocks > 0);
    let free = disk
        .next()
        .map(|it| it.f_bavail.saturating_mul(it.f_frsize));
    match free {
        Some(free) if free < bytes => bail!(
            "the backup has {}, but only {} are free in {}: free some space, or choose another file system",
            terminal::bytes(bytes),
            terminal::bytes(free),
            directory.display()
        ),
        _ => Ok(()),
    }
}

impl Target {
    /// Accepts a directory that is missing or empty, or holds only an abandoned backup.
    fn claim(directory: &Path) -> anyhow::Result<Self> {
        let (shown, is_created) = (directory.display(), !directory.exists());
        let cannot_write = || format!("cannot write a backup to {shown}");
        create_private(directory).with_context(cannot_write)?;
        let path = directory.join(PARTIAL_MANIFEST);
        let is_unfinished = path.exists();
        for entry in fs::read_dir(directory).with_context(cannot_write)? {
            let name = entry?.file_name();
            let is_leftover = is_unfinished && (name == PARTIAL_MANIFEST || name == STORE);
            ensure!(
                is_leftover || name == "lost+found",
                "{shown} is not empty, and a backup never overwrites data: choose a new directory"
            );
        }
        let partial = private_file().create(true).open(&path);
        let partial = partial.with_context(cannot_write)?;
        // A file system without locks is still a good place for a backup.
        let is_taken = matches!(partial.try_lock(), Err(TryLockError::WouldBlock));
        ensure!(
            !is_taken && !directory.join(MANIFEST).exists(),
            "another backup is being written to {shown}: choose a new directory"
        );
        let target = Self {
            directory: directory.to_owned(),
            is_created,
            partial: Some(partial),
        };
        target.remove_store().with_context(cannot_write)?;
        create_private(&directory.join(STORE)).with_context(cannot_write)?;
        Ok(target)
    }

    fn remove_store(&self) -> std::io::Result<()> {
        match fs::remove_dir_all(self.directory.join(STORE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Writes and syncs the next file of the download, and returns its checksum.
    async fn receive(
        &self,
        download: &mut Download,
        file: &StoreFile,
        rate: Option<u64>,
    ) -> anyhow::Result<String> {
        let path = self.directory.join(STORE).join(&file.name);
        let writing = || format!("write {}", path.display());
        let created = private_file().create_new(true).open(&path);
        let mut to = Checksummed::new(created.with_context(writing)?);
        let mut left = file.bytes;
        while left > 0 {
            let chunk = download.chunk().await?;
            let length = chunk.len() as u64;
            let pause = rate.map(|rate| Duration::from_micros(length * 1_000_000 / rate));
            let pause = pause.map(tokio::time::sleep);
            left = (left.checked_sub(length)).context("the broker sent more than it announced")?;
            to.write_all(&chunk).with_context(writing)?;
            if let Some(pause) = pause {
                pause.await;
            }
        }
        let (written, sha256) = to.finish();
        written.sync_all().with_context(writing)?;
        Ok(sha256)
    }

    fn commit(mut self, manifest: &Manifest) -> std::io::Result<()> {
        let directory = fs::canonicalize(&self.directory)?;
        let mut partial = self.partial.as_ref().expect("it is committed only once");
        partial.set_len(0)?;
        partial.write_all(manifest.to_json().as_bytes())?;
        partial.sync_all()?;
        File::open(directory.join(STORE))?.sync_all()?;
        fs::rename(directory.join(PARTIAL_MANIFEST), directory.join(MANIFEST))?;
        self.partial = None;
        File::open(&directory)?.sync_all()?;
        // Directories above it may be new too. One that cannot be opened is not.
        let parents = directory.ancestors().skip(1);
        for parent in parents.map_while(|parent| File::open(parent).ok()) {
            drop(parent.sync_all());
        }
        Ok(())
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        // The partial manifest marks the directory as incomplete for as long as anything else remains.
        if self.partial.is_some() && self.remove_store().is_ok() {
            drop(fs::remove_file(self.directory.join(PARTIAL_MANIFEST)));
            if self.is_created {
                drop(fs::remove_dir(&self.directory));
            }
        }
    }
}

fn create_private(directory: &Path) -> std::io::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
}

fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).mode(0o600);
    options
}
