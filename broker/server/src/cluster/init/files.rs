//! Creates files and folders atomically, so that an interrupted `cluster init` can be run again.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::Context;
use tempfile::{NamedTempFile, TempDir};

/// The modes ignore the umask, because the systemd unit's dynamic user must read the public files.
#[derive(Debug, Clone, Copy)]
pub(super) enum Access {
    Public = 0o644,
    Private = 0o600,
}

/// Fails if the file exists.
pub(super) fn create(path: &Path, text: &str, access: Access) -> anyhow::Result<()> {
    let write = || -> io::Result<()> {
        let mut file = NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))?;
        file.write_all(text.as_bytes())?;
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

    pub(super) fn write(&self, name: &str, text: &str, access: Access) -> anyhow::Result<()> {
        create(&self.0.path().join(name), text, access)
    }

    pub(super) fn publish(mut self, path: &Path) -> anyhow::Result<()> {
        fs::set_permissions(&self.0, Permissions::from_mode(0o755))
            .and_then(|()| fs::rename(&self.0, path))
            .with_context(|| format!("cannot create {}", path.display()))?;
        self.0.disable_cleanup(true);
        Ok(())
    }
}
