//! What is made of files that may be replaced while the process runs: the new ones count without a restart.

use std::fmt;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::clock;

/// The files are looked at again at most so often, and only when somebody asks.
pub(crate) const LOOK_EVERY_MS: u64 = 5_000;

/// Something that was read from files.
pub struct Renewed<T, E> {
    /// For the log: `the certificate`.
    name: &'static str,
    files: Arc<Files<T, E>>,
    current: Mutex<Current<T>>,
}

struct Files<T, E> {
    paths: Vec<PathBuf>,
    read: Box<dyn Fn() -> Result<T, E> + Send + Sync>,
}

struct Current<T> {
    value: T,
    /// What the files were when they were read.
    stamps: Vec<Option<Stamp>>,
    /// Why the last attempt failed. It is repeated even if the files seem unchanged.
    failure: Option<String>,
    look_again_ms: u64,
}

/// A file that was written, replaced or given other permissions has another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    inode: u64,
    bytes: u64,
    modified: (i64, i64),
    /// The mode, the owner and the group.
    access: [u32; 3],
}

impl Stamp {
    /// `None` if the file cannot be found. Blocks.
    pub fn of(path: &Path) -> Option<Self> {
        let found = fs::metadata(path).ok()?;
        Some(Self {
            inode: found.ino(),
            bytes: found.size(),
            modified: (found.mtime(), found.mtime_nsec()),
            access: [found.mode(), found.uid(), found.gid()],
        })
    }
}

impl<T, E> fmt::Debug for Renewed<T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewed")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl<T, E> Files<T, E> {
    fn stamps(&self) -> Vec<Option<Stamp>> {
        self.paths.iter().map(|path| Stamp::of(path)).collect()
    }
}

impl<T, E> Renewed<T, E>
where
    T: Clone + Send + 'static,
    E: fmt::Display + Send + 'static,
{
    /// `read` makes it of the files at these paths.
    pub fn new(
        name: &'static str,
        paths: Vec<PathBuf>,
        read: impl Fn() -> Result<T, E> + Send + Sync + 'static,
    ) -> Result<Self, E> {
        let read = Box::new(read);
        let files = Files { paths, read };
        let stamps = files.stamps();
        let current = Current {
            value: (files.read)()?,
            stamps,
            failure: None,
            look_again_ms: clock::monotonic_ms() + LOOK_EVERY_MS,
        };
        Ok(Self {
            name,
            files: Arc::new(files),
            current: Mutex::new(current),
        })
    }

    /// What the files hold now. Those that cannot be used change nothing: they may be half written.
    pub async fn get(&self) -> T {
        self.renew().await;
        self.last()
    }

    /// The value from the last time that the files were read.
    pub fn last(&self) -> T {
        self.current().value.clone()
    }

    fn current(&self) -> MutexGuard<'_, Current<T>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn renew(&self) {
        let now_ms = clock::monotonic_ms();
        let before = {
            let mut current = self.current();
            if now_ms < current.look_again_ms {
                return;
            }
            current.look_again_ms = now_ms + LOOK_EVERY_MS;
            current.failure.is_none().then(|| current.stamps.clone())
        };
        let files = Arc::clone(&self.files);
        // A disk that hangs holds up this client, and nobody else.
        let looking = tokio::task::spawn_blocking(replicamq_panics::inherit(move || {
            let stamps = files.stamps();
            (Some(&stamps) != before.as_ref()).then(|| (stamps, (files.read)()))
        }));
        let Ok(Some((stamps, read))) = looking.await else {
            return;
        };
        let mut current = self.current();
        current.stamps = stamps;
        match read {
            Ok(value) => {
                (current.value, current.failure) = (value, None);
                tracing::info!("reloaded {}", self.name);
            }
            Err(unusable) => {
                let failure = unusable.to_string();
                if current.failure.as_ref() != Some(&failure) {
                    tracing::error!(
                        "cannot reload {}, keeping the previous version: {failure}",
                        self.name
                    );
                }
                current.failure = Some(failure);
            }
        }
    }

    /// The next to ask has the files looked at.
    #[cfg(any(test, feature = "test-support"))]
    pub fn look_again(&self) {
        self.current().look_again_ms = 0;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[tokio::test]
    async fn a_failed_read_is_repeated_although_the_file_is_unchanged() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let reads = AtomicU32::new(0);
        let read = move || match reads.fetch_add(1, Ordering::Relaxed) {
            1 => Err("permission denied"),
            count => Ok(count),
        };
        let renewed = Renewed::new("the file", vec![file.path().to_owned()], read).unwrap();
        fs::write(file.path(), "new").unwrap();
        for expected in [0, 2, 2] {
            renewed.look_again();
            assert_eq!(renewed.get().await, expected);
        }
    }
}
