//! Keeps other users of the machine out of a data directory.

use std::fs::{self, DirBuilder, Permissions};
use std::io::{
    self,
    ErrorKind::{PermissionDenied, Unsupported},
};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crate::directory::{ASIDE, GENERATION, OUTGOING, STAGING, TENURE};

const OTHERS: u32 = 0o007;
const GROUP: u32 = 0o070;
const STICKY: u32 = 0o1000;

/// The mode of a directory inside a data directory, before the umask.
pub const SUBDIRECTORY_MODE: u32 = 0o770;

/// Subdirectories with messages, beside the generations. The last is that of the SQL store.
const OWN: [&str; 5] = [ASIDE, OUTGOING, STAGING, TENURE, "journal"];

/// Subdirectories without messages: the brokers that share the directory, and the file system's own.
const NEUTRAL: [&str; 2] = ["group", "lost+found"];

/// Creates a missing data directory with mode 0700, or 0770 if it is shared. Missing parents get the usual mode.
pub fn create_private(path: &Path, is_shared: bool) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    match DirBuilder::new().mode(0o700).create(path) {
        Ok(()) if is_shared => change_mode(path, |mode| mode | GROUP),
        Err(_) if path.is_dir() => Ok(()),
        outcome => outcome,
    }
}

pub(crate) fn create_subdirectory(path: &Path) -> io::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(SUBDIRECTORY_MODE)
        .create(path)
}

/// The store's subdirectories, and whether the directory serves no other purpose.
fn survey(path: &Path) -> io::Result<(Vec<PathBuf>, bool)> {
    let mut own: Vec<PathBuf> = Vec::new();
    let mut is_dedicated = fs::metadata(path)?.mode() & STICKY == 0;
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if !entry.file_type()?.is_dir() {
            continue;
        }
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with(GENERATION) || OWN.contains(&&*name) {
            own.push(entry.path());
        } else {
            is_dedicated &= NEUTRAL.contains(&&*name);
        }
    }
    Ok((own, is_dedicated))
}

/// Whether a data directory has no subdirectories of other programs, and is not open to all like `/tmp`.
pub fn is_dedicated(path: &Path) -> io::Result<bool> {
    survey(path).map(|(_, is_dedicated)| is_dedicated)
}

/// Closes an existing data directory to other users, if this user owns it.
///
/// A directory that also serves other purposes, such as `/tmp`, keeps its mode, and the store's subdirectories are closed instead.
pub(crate) fn restrict(path: &Path, is_shared: bool) -> io::Result<()> {
    let (own, is_dedicated) = survey(path)?;
    let closed = if is_shared { OTHERS } else { GROUP | OTHERS };
    // A mode that already excludes others was chosen on purpose, for example to admit a group.
    let close = |mode| {
        if mode & OTHERS == 0 {
            mode
        } else {
            mode & !closed
        }
    };
    let mut directories = own
        .iter()
        .map(PathBuf::as_path)
        .chain(is_dedicated.then_some(path));
    directories.try_for_each(|directory| change_mode(directory, close))
}

/// Leaves the directories of other users as they are, and those on a file system with fixed modes.
fn change_mode(path: &Path, change: impl Fn(u32) -> u32) -> io::Result<()> {
    let metadata = fs::metadata(path)?;
    let mode = change(metadata.mode());
    if mode == metadata.mode() || metadata.uid() != rustix::process::geteuid().as_raw() {
        return Ok(());
    }
    match fs::set_permissions(path, Permissions::from_mode(mode)) {
        Err(error) if matches!(error.kind(), PermissionDenied | Unsupported) => Ok(()),
        outcome => outcome,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & 0o7777
    }

    fn directory(path: &Path, mode: u32) {
        fs::create_dir_all(path).unwrap();
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }

    #[test]
    fn a_new_directory_is_private_and_an_existing_one_is_not_changed_by_creation() {
        let root = tempfile::tempdir().unwrap();
        for (is_shared, expected) in [(false, 0o700), (true, 0o770)] {
            let path = root.path().join(format!("parent/{is_shared}"));
            create_private(&path, is_shared).unwrap();
            assert_eq!(mode(&path), expected);
            directory(&path, 0o750);
            create_private(&path, is_shared).unwrap();
            assert_eq!(mode(&path), 0o750);
        }
    }

    #[test]
    fn an_open_directory_is_closed_unless_it_serves_other_purposes() {
        for (before, neighbour, is_shared, after, generation_after) in [
            (0o755, "lost+found", false, 0o700, 0o700),
            (0o2775, "group", true, 0o2770, 0o750),
            (0o750, "staging", false, 0o750, 0o700),
            (0o755, "www", false, 0o755, 0o700),
            (0o1777, "staging", false, 0o1777, 0o700),
        ] {
            let root = tempfile::tempdir().unwrap();
            let path = root.path();
            directory(&path.join("generation-1"), 0o755);
            directory(&path.join(neighbour), 0o755);
            directory(path, before);
            restrict(path, is_shared).unwrap();
            assert_eq!(mode(path), after, "{before:o} with {neighbour}");
            assert_eq!(mode(&path.join("generation-1")), generation_after);
        }
    }
}
