//! Reads a backup from its directory, and never writes to it.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use replicamq_tools::backup::{MANIFEST_BYTES_MAX, Manifest, StoreFile};

use super::checksum::Checksummed;
use super::contents::Contents;
use super::{MANIFEST, PARTIAL_MANIFEST, STORE};

const BUFFER_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct Backup {
    pub(super) directory: PathBuf,
    pub(super) manifest: Manifest,
}

impl Backup {
    /// Reads the manifest, and checks that the files are present and have their sizes.
    pub(super) fn open(directory: &Path) -> anyhow::Result<Self> {
        let (path, shown) = (directory.join(MANIFEST), directory.display());
        fs::read_dir(directory).with_context(|| format!("cannot open the backup {shown}"))?;
        if !path.exists() && directory.join(PARTIAL_MANIFEST).exists() {
            bail!(
                "the backup {shown} is incomplete, because it was interrupted or is still being written: use another, or run `replicamq backup` again"
            );
        }
        ensure!(
            path.is_file(),
            "{shown} is not a backup, since it has no {MANIFEST}: name a directory that `replicamq backup` wrote"
        );
        let mut text = Vec::new();
        File::open(&path)
            .and_then(|file| file.take(MANIFEST_BYTES_MAX).read_to_end(&mut text))
            .with_context(|| format!("read {}", path.display()))?;
        let backup = Self {
            manifest: Manifest::parse(&text).with_context(|| unusable(directory))?,
            directory: directory.to_owned(),
        };
        backup.check_sizes().with_context(|| unusable(directory))?;
        Ok(backup)
    }

    pub(super) fn path(&self, file: &StoreFile) -> PathBuf {
        self.directory.join(STORE).join(&file.name)
    }

    fn check_sizes(&self) -> anyhow::Result<()> {
        for file in &self.manifest.files {
            let name = &file.name;
            let found = fs::metadata(self.path(file)).with_context(|| format!("{STORE}/{name}"))?;
            ensure!(found.is_file(), "{STORE}/{name} is not a regular file");
            ensure!(
                found.len() == file.bytes,
                "{STORE}/{name} has {} bytes instead of {}",
                found.len(),
                file.bytes
            );
        }
        Ok(())
    }

    /// Reads every file twice: for its checksum, and as part of the store.
    pub(super) fn verify(&self) -> anyhow::Result<Contents> {
        let store = self.directory.join(STORE);
        self.check_unlisted(&store)
            .with_context(|| unusable(&self.directory))?;
        for file in &self.manifest.files {
            self.copy(file, io::sink())?;
        }
        self.contents(&store)
    }

    /// A file that the manifest omits would be used here, but be missing after a restore.
    fn check_unlisted(&self, store: &Path) -> anyhow::Result<()> {
        for entry in fs::read_dir(store)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            let listed = (self.manifest.files).binary_search_by(|file| file.name.cmp(&name));
            ensure!(
                listed.is_ok() || name.starts_with('.'),
                "{STORE}/{name} is not in the manifest"
            );
        }
        Ok(())
    }

    /// Checks the backup's store, or a copy of it, in the directory `store`.
    pub(super) fn contents(&self, store: &Path) -> anyhow::Result<Contents> {
        Contents::read(store, &self.manifest).with_context(|| unusable(&self.directory))
    }

    /// Writes a file to `to`, and then fails if it does not match its checksum.
    pub(super) fn copy(&self, file: &StoreFile, to: impl Write) -> anyhow::Result<()> {
        let (path, mut to) = (self.path(file), Checksummed::new(to));
        File::open(&path)
            .and_then(|from| io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, from), &mut to))
            .with_context(|| format!("copy or read {}", path.display()))?;
        ensure!(
            to.finish().1 == file.sha256,
            "{}: {STORE}/{} does not match its checksum",
            unusable(&self.directory),
            file.name
        );
        Ok(())
    }
}

fn unusable(directory: &Path) -> String {
    format!("the backup {} cannot be used", directory.display())
}
