//! Creates files and folders atomically, so that an interrupted `cluster init` can be run again.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, ensure};
use tempfile::{NamedTempFile, TempDir};

/// Of a text file from an earlier run.
pub(super) const TEXT_BYTES_MAX: u64 = 1 << 20;

/// The modes ignore the umask, because the systemd unit's dynamic user must read the public files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Public = 0o644,
    Private = 0o600,
}

pub(super) struct File {
    pub(super) name: String,
    pub(super) content: Vec<u8>,
    pub(super) access: Access,
}

impl File {
    /// A file that not everyone may read stays private.
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let unreadable = || format!("cannot read {}", path.display());
        let metadata = fs::metadata(path).with_context(unreadable)?;
        ensure!(
            metadata.is_file(),
            "{} is not a regular file",
            path.display()
        );
        let is_public = metadata.permissions().mode() & 0o004 != 0;
        Ok(Self {
            name: path.file_name().unwrap_or_default().display().to_string(),
            content: fs::read(path).with_context(unreadable)?,
            access: if is_public {
                Access::Public
            } else {
                Access::Private
            },
        })
    }
}

/// Fails if the file exists.
pub(super) fn create(
    path: &Path,
    content: &(impl AsRef<[u8]> + ?Sized),
    access: Access,
) -> anyhow::Result<()> {
    let write = || -> io::Result<()> {
        let mut file = NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))?;
        file.write_all(content.as_ref())?;
        let mode = Permissions::from_mode(access as u32);
        file.as_file().set_permissions(mode)?;
        file.as_file().sync_all()?;
        file.persist_noclobber(path)?;
        Ok(())
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

/// A folder that gets its name only when it is complete.
#[derive(Debug)]
pub(super) struct Folder(TempDir);

impl Folder {
    pub(super) fn new(parent: &Path) -> anyhow::Result<Self> {
        let folder = TempDir::new_in(parent).map(Self);
        folder.with_context(|| format!("cannot write to {}", parent.display()))
    }

    pub(super) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(super) fn write(
        &self,
        name: &str,
        content: &(impl AsRef<[u8]> + ?Sized),
        access: Access,
    ) -> anyhow::Result<()> {
        create(&self.0.path().join(name), content, access)
    }

    pub(super) fn publish(mut self, path: &Path) -> anyhow::Result<()> {
        fs::set_permissions(&self.0, Permissions::from_mode(0o755))
            .and_then(|()| fs::rename(&self.0, path))
            .with_context(|| format!("cannot create {}", path.display()))?;
        self.0.disable_cleanup(true);
        Ok(())
    }
}
