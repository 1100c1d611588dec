//! Tests a volume by writing to it, because its reported free space shows neither quotas nor a lack of inodes.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use replicamq_storage::is_volume_full;
use rustix::fs::{FallocateFlags, fallocate, statvfs};

/// Opening a store creates fewer files than this.
const FILES: usize = 16;

/// The space for those files.
const OPENING_BYTES: u64 = 256 << 10;

/// Free space is ample from this fraction of the volume on, where a store does not block its producers.
const AMPLE_DIVISOR: u64 = 8;
const AMPLE_BYTES_MAX: u64 = 512 << 20;

/// The free space to test for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// Enough to open the store, which may run out again at once.
    Minimal,
    Ample,
}

/// Blocks. Any error other than a full volume counts as success, so that opening the store reports it.
pub(super) fn has_space(directory: &Path, need: Need) -> bool {
    !probe(directory, need).is_err_and(|error| is_volume_full(&error))
}

fn probe(directory: &Path, need: Need) -> io::Result<()> {
    let directory = std::path::absolute(directory)?;
    let existing = directory.ancestors().find(|path| path.exists());
    let existing = existing.ok_or(io::ErrorKind::NotFound)?;
    let volume = statvfs(existing)?;
    let size = volume.f_blocks.saturating_mul(volume.f_frsize);
    let bytes = match need {
        Need::Minimal => OPENING_BYTES,
        Need::Ample => (size / AMPLE_DIVISOR).clamp(OPENING_BYTES, AMPLE_BYTES_MAX),
    };
    if size > 0 && volume.f_bavail.saturating_mul(volume.f_frsize) < bytes {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let files = (0..FILES).map(|_| unnamed_file(existing));
    let files = files.collect::<io::Result<Vec<_>>>()?;
    let mut file = &files[0];
    // NFS reports a full volume only at the sync, and may not support `fallocate`.
    file.write_all(&[1; 4096])?;
    file.sync_data()?;
    // Only half, so that the test itself does not fill the volume for other programs.
    Ok(fallocate(file, FallocateFlags::empty(), 0, bytes / 2)?)
}

fn unnamed_file(directory: &Path) -> io::Result<File> {
    let path = directory.join(format!(".space-{:016x}", rand::random::<u64>()));
    let file = File::create_new(&path)?;
    fs::remove_file(path)?;
    Ok(file)
}
