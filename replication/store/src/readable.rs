//! Files with sectors that the disk cannot read, where no master is left to fill the store anew.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use replicamq_log::{Context, DiskError};

use crate::{OpenError, files, lock};

const CHUNK_BYTES: usize = 1 << 20;

/// Where a chunk cannot be read, its pages are read one by one.
const PAGE_BYTES: usize = 4 << 10;

/// Reads all that is in the directory of a store, which no process may have open. A file of which some cannot be read is
/// replaced by a copy with zeros there, so that its checksums tell what is missing. Gives these files.
pub fn copy_readable(directory: &Path) -> Result<Vec<PathBuf>, OpenError> {
    let mut copied = Vec::new();
    let Some(_lock) = lock::look(directory)? else {
        // It may hold those of others.
        return Ok(copied);
    };
    for path in all_in(directory)? {
        let file = File::open(&path).context("open", &path)?;
        if !read_through(&file, |_| Ok(())).context("read", &path)? {
            replace(&path, &file)?;
            copied.push(path);
        }
    }
    Ok(copied)
}

/// Every file in a directory and in those below it.
fn all_in(directory: &Path) -> Result<Vec<PathBuf>, DiskError> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).context("list", directory)? {
        let entry = entry.context("list", directory)?;
        let path = entry.path();
        let kind = entry.file_type().context("inspect", &path)?;
        if kind.is_dir() {
            found.append(&mut all_in(&path)?);
        } else if kind.is_file() {
            found.push(path);
        }
    }
    Ok(found)
}

fn replace(path: &Path, file: &File) -> Result<(), DiskError> {
    let copy = path.with_extension("copy");
    let made = File::create(&copy).context("make", &copy)?;
    let mut at = 0;
    let write = |bytes: &[u8]| {
        made.write_all_at(bytes, at)?;
        at += bytes.len() as u64;
        Ok(())
    };
    read_through(file, write).context("copy", path)?;
    made.sync_all().context("sync", &copy)?;
    fs::rename(&copy, path).context("replace", path)?;
    files::sync_directory(path.parent().unwrap_or(path))
}

/// Hands over all of a file in its order, with zeros for what cannot be read. Whether there was none of that.
fn read_through(file: &File, mut take: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<bool> {
    let end = file.metadata()?.len();
    let mut buffer = vec![0; CHUNK_BYTES];
    let (mut at, mut step, mut is_whole) = (0, CHUNK_BYTES, true);
    while at < end {
        let bytes = usize::try_from(end - at).map_or(step, |left| left.min(step));
        let chunk = &mut buffer[..bytes];
        match file.read_exact_at(chunk, at) {
            Err(error) if !is_unreadable(&error) => return Err(error),
            Err(_) if step > PAGE_BYTES => {
                step = PAGE_BYTES;
                continue;
            }
            Err(_) => {
                chunk.fill(0);
                is_whole = false;
            }
            Ok(()) => {}
        }
        take(chunk)?;
        at += bytes as u64;
        if at.is_multiple_of(CHUNK_BYTES as u64) {
            step = CHUNK_BYTES;
        }
    }
    Ok(is_whole)
}

fn is_unreadable(error: &io::Error) -> bool {
    error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error())
}
