//! Keeps a former master away from the files of a directory that several machines can reach.
//!
//! A lock guards only its own file. A master that was paused or cut off goes on writing until it notices the loss, and
//! requests that it has already sent still arrive. Its successor therefore deletes everything that it can still reach:
//!
//! - Each master writes `CURRENT` and `PROMISE` in a directory of its own below `tenure/`, and renames them from there.
//!   The successor deletes that directory before it reads either.
//! - If such a directory was left by a process that may be alive, the successor moves to a new generation. That has
//!   links to the finished files, and copies of those that are written in place.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use replicamq_log::{Anchor, Aside, Context, Disk, DiskError, DiskFile, Fill, RealDisk, Work};

use super::{Directory, LOG, TENURE, generation_path};
use crate::{OpenError, files, privacy};

/// In `tenure/` from the moment that a former master's directory is deleted until its generation is.
const UNFENCED: &str = "unfenced";

/// One process's use of the directory. As a [`Disk`], it creates every file in that process's own directory, from which
/// the file must be renamed.
#[derive(Debug)]
pub(super) struct Tenure {
    own: PathBuf,
    /// The file [`UNFENCED`], if it exists.
    unfenced: Option<PathBuf>,
}

impl Tenure {
    /// `place` identifies the lock file under this kernel. A process that had the lock in the same place has released it.
    pub(super) fn begin(anchor: &Anchor, place: Option<&str>) -> Result<Self, DiskError> {
        let parent = anchor.path().join(TENURE);
        let prefix = place.map(|place| format!("{}.", place.replace(' ', ".")));
        let name = prefix.as_deref().unwrap_or_default();
        let own = parent.join(format!("{name}{:016x}", rand::random::<u64>()));
        privacy::create_subdirectory(&own).context("create the directory", &own)?;
        let mut tenure = Self {
            own,
            unfenced: None,
        };
        let mut others = list(&parent).context("list", &parent)?;
        others.retain(|other| *other != tenure.own);
        // Without the lock, the list could include a successor.
        anchor.verify()?;
        let has_ended = |other: &PathBuf| {
            prefix
                .as_ref()
                .is_some_and(|prefix| name_of(other).starts_with(prefix))
        };
        if !others.iter().all(has_ended) {
            let unfenced = tenure.unfenced.insert(parent.join(UNFENCED));
            File::create(&unfenced).context("create", unfenced)?;
            others.retain(|other| other != unfenced);
        }
        others.iter().try_for_each(|it| files::remove_tree(it))?;
        Ok(tenure)
    }

    fn private(&self, path: &Path) -> PathBuf {
        self.own.join(name_of(path))
    }
}

impl Drop for Tenure {
    /// This fails if the anchor was revoked, which leaves the directory for the successor to find.
    fn drop(&mut self) {
        drop(files::remove_tree(&self.own));
    }
}

impl Disk for Tenure {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.open(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        RealDisk.create(&self.private(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(&self.private(from), to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(directory)
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        RealDisk.sync_directory(directory)
    }

    fn aside(&self, work: Work) -> io::Result<Aside> {
        RealDisk.aside(work)
    }
}

impl Directory {
    /// Moves to a new generation if a former master may still write to the current one.
    ///
    /// A volume without space for the copies is used as it is, because only consumers can free space.
    pub(super) fn fence(&self) -> Result<(), OpenError> {
        let unfenced = self.tenure.as_ref().and_then(|it| it.unfenced.as_ref());
        let Some(unfenced) = unfenced.filter(|_| self.notes.fill() == Fill::Filled) else {
            return Ok(());
        };
        // A former master may have been interrupted in this very step, so the next number could be in use.
        let generation = self.notes.generation() + 1 + u64::from(rand::random::<u32>());
        let path = generation_path(&self.path, generation);
        match duplicate(&self.generation_path(), &path) {
            Ok(true) => {}
            Ok(false) => {
                return Err(OpenError::StillWritten {
                    directory: self.path.clone(),
                });
            }
            Err(error) if error.is_lack_of_room() => return Ok(files::remove_tree(&path)?),
            Err(error) => return Err(error.into()),
        }
        self.switch(generation, Fill::Filled)?;
        self.remove_others()?;
        Ok(files::remove(unfenced)?)
    }
}

/// How an entry of a generation gets into the next.
#[derive(PartialEq)]
enum Part {
    Directory,
    /// A table or a log segment.
    Data,
    /// A file that says which data counts, such as RocksDB's manifest or the log's mark, with its content.
    Index(Vec<u8>),
}

/// The entries of a generation by their relative paths, with each directory before its content.
type Parts = BTreeMap<PathBuf, Part>;

/// Returns false if the generation changed meanwhile. The next open removes the incomplete duplicate.
fn duplicate(from: &Path, to: &Path) -> Result<bool, DiskError> {
    let attempt = || {
        let before = parts(from)?;
        build(&before, from, to)?;
        Ok(before == parts(from)?)
    };
    attempt().or_else(|error: DiskError| match error.error.kind() {
        ErrorKind::NotFound => Ok(false),
        _ => Err(error),
    })
}

fn parts(generation: &Path) -> Result<Parts, DiskError> {
    let (mut parts, mut directories) = (Parts::new(), vec![PathBuf::new()]);
    while let Some(relative) = directories.pop() {
        let directory = generation.join(&relative);
        for path in list(&directory).context("list", &directory)? {
            let name = name_of(&path);
            let part = match name.rsplit_once('.') {
                _ if path.is_dir() => {
                    directories.push(relative.join(name));
                    Part::Directory
                }
                _ if name == "LOCK" || name.starts_with("LOG") => continue,
                // NFS gives a hidden name to a deleted file that is still open.
                Some((_, "spare") | ("", _)) => continue,
                Some((_, "sst" | "segment" | "damaged")) => Part::Data,
                _ => Part::Index(fs::read(&path).context("read", &path)?),
            };
            parts.insert(relative.join(name), part);
        }
        parts.insert(relative, Part::Directory);
    }
    Ok(parts)
}

fn build(parts: &Parts, from: &Path, to: &Path) -> Result<(), DiskError> {
    let is_segment =
        |path: &&PathBuf| path.starts_with(LOG) && path.extension() == Some(OsStr::new("segment"));
    let active = parts.keys().rfind(is_segment);
    for (relative, part) in parts {
        let (source, target) = (from.join(relative), to.join(relative));
        let created = match part {
            Part::Directory => privacy::create_subdirectory(&target),
            Part::Data if Some(relative) != active && fs::hard_link(&source, &target).is_ok() => {
                Ok(())
            }
            Part::Data | Part::Index(_) => {
                fs::copy(&source, &target).and_then(|_| File::open(&target)?.sync_all())
            }
        };
        created.context("create", &target)?;
    }
    let mut directories = parts.iter().filter(|(_, part)| **part == Part::Directory);
    directories.try_for_each(|(relative, _)| files::sync_directory(&to.join(relative)))
}

/// A missing directory is empty: recovery reports it as damage.
fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(OsStr::to_str).unwrap_or_default()
}
