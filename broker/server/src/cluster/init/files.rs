//! Writes files and folders atomically, so that an interrupted `cluster init` or `cluster install` can be run again.

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{PermissionsExt, fchown};
use std::path::Path;

use anyhow::{Context, ensure};
use tempfile::{NamedTempFile, TempDir};

/// Of a text file from an earlier run.
pub(super) const TEXT_BYTES_MAX: u64 = 1 << 20;

/// The modes ignore the umask, because the broker's account must read the public files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Public = 0o644,
    Private = 0o600,
}

impl Access {
    /// A file that not everyone may read stays private.
    pub(crate) fn of(mode: u32) -> Self {
        if mode & 0o004 == 0 {
            Self::Private
        } else {
            Self::Public
        }
    }
}

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct File {
    pub(crate) name: String,
    pub(crate) content: Vec<u8>,
    pub(crate) access: Access,
}

impl File {
    /// The files of a folder, without hidden ones such as an editor's.
    pub(super) fn read_all(folder: &Path) -> anyhow::Result<Vec<Self>> {
        let unreadable = || format!("cannot read {}", folder.display());
        let mut files = Vec::new();
        for entry in fs::read_dir(folder).with_context(unreadable)? {
            let entry = entry.with_context(unreadable)?;
            if !entry.file_name().as_encoded_bytes().starts_with(b".") && !entry.path().is_dir() {
                files.push(Self::read(&entry.path())?);
            }
        }
        Ok(files)
    }

    pub(crate) fn read(path: &Path) -> anyhow::Result<Self> {
        let unreadable = || format!("cannot read {}", path.display());
        let metadata = fs::metadata(path).with_context(unreadable)?;
        ensure!(
            metadata.is_file(),
            "{} is not a regular file",
            path.display()
        );
        Ok(Self {
            name: path.file_name().unwrap_or_default().display().to_string(),
            content: fs::read(path).with_context(unreadable)?,
            access: Access::of(metadata.permissions().mode()),
        })
    }
}

/// Fails if the file exists.
pub(crate) fn create(
    path: &Path,
    content: &(impl AsRef<[u8]> + ?Sized),
    access: Access,
) -> anyhow::Result<()> {
    let write = || -> io::Result<()> {
        temporary(path, content.as_ref(), access as u32, None)?.persist_noclobber(path)?;
        Ok(())
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

/// Leaves a file with that content alone, and keeps a private file private.
pub(super) fn update(path: &Path, content: &str, access: Access) -> anyhow::Result<()> {
    let old = File::read(path).ok();
    if old
        .as_ref()
        .is_some_and(|old| old.content == content.as_bytes())
    {
        return Ok(());
    }
    let is_private = old.is_some_and(|old| old.access == Access::Private);
    let access = if is_private { Access::Private } else { access };
    replace(path, content.as_bytes(), access as u32, None)
}

/// A reader sees the old file or the new one, which has its mode and group from the start.
pub(crate) fn replace(
    path: &Path,
    content: &[u8],
    mode: u32,
    group: Option<u32>,
) -> anyhow::Result<()> {
    let write = || -> io::Result<()> {
        temporary(path, content, mode, group)?.persist(path)?;
        fs::File::open(parent(path))?.sync_all()
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}

fn parent(path: &Path) -> &Path {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

fn temporary(
    path: &Path,
    content: &[u8],
    mode: u32,
    group: Option<u32>,
) -> io::Result<NamedTempFile> {
    let mut file = NamedTempFile::new_in(parent(path))?;
    file.write_all(content)?;
    fchown(&file, None, group)?;
    file.as_file()
        .set_permissions(Permissions::from_mode(mode))?;
    file.as_file().sync_all()?;
    Ok(file)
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
