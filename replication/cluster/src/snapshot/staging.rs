//! The directory in which a checkpoint is put together: what of it is complete, file
//! after file, and what comes next. Known to this process alone: with the process goes
//! the knowledge, and the directory is emptied.

use std::io::{self, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use replicamq_proto::replication::v1 as wire;
use replicamq_quorum::{Epoch, NodeId, Position};
use tokio::fs::{File, OpenOptions};
use tokio::io::{AsyncSeekExt, AsyncWriteExt};

use super::{SnapshotError, SnapshotManifest};
use crate::limits::CHUNK_BYTES;
use crate::state::Shared;

/// What came of a checkpoint. Each file before `complete` is whole, checked and synced.
#[derive(Debug, Clone)]
pub(crate) struct Staged {
    master: NodeId,
    epoch: Epoch,
    directory: PathBuf,
    manifest: Arc<SnapshotManifest>,
    complete: usize,
    /// Bytes of the next file that are checked and written; always fewer than its size.
    partial_bytes: u64,
}

/// A file being written.
struct Writer {
    file: File,
    path: PathBuf,
    written: u64,
}

/// A transfer: which file is next, and how much came.
pub(crate) struct Transfer<'a> {
    shared: &'a Shared,
    staged: Staged,
    writer: Option<Writer>,
    received: u64,
}

fn disk(path: &Path) -> impl FnOnce(io::Error) -> SnapshotError {
    let path = path.to_owned();
    move |error| SnapshotError::Disk { path, error }
}

fn unless_absent(error: io::Error) -> io::Result<()> {
    match error.kind() {
        io::ErrorKind::NotFound => Ok(()),
        _ => Err(error),
    }
}

/// Removes it with all that is in it.
pub(super) async fn empty(directory: &Path) -> Result<(), SnapshotError> {
    let removed = tokio::fs::remove_dir_all(directory).await;
    removed.or_else(unless_absent).map_err(disk(directory))
}

impl Staged {
    pub(crate) fn new(
        master: &NodeId,
        epoch: Epoch,
        directory: &Path,
        manifest: SnapshotManifest,
    ) -> Self {
        Self {
            master: master.clone(),
            epoch,
            directory: directory.to_owned(),
            manifest: Arc::new(manifest),
            complete: 0,
            partial_bytes: 0,
        }
    }

    pub(super) fn manifest(&self) -> &SnapshotManifest {
        &self.manifest
    }

    /// Whether a fetch may go on with it. Entries may have come since from the log, and
    /// been answered: what ends below them must not take their place.
    pub(super) fn continues(
        &self,
        master: &NodeId,
        epoch: Epoch,
        directory: &Path,
        held: Option<Position>,
    ) -> bool {
        self.manifest.checkpoint != 0
            && self.master == *master
            && self.epoch == epoch
            && self.directory == directory
            && held.is_none_or(|held| held <= self.manifest.applied)
    }

    pub(crate) fn to_wire(&self) -> wire::Resume {
        wire::Resume {
            checkpoint: self.manifest.checkpoint,
            file: u32::try_from(self.complete).expect("a manifest has fewer files"),
            offset: self.partial_bytes,
        }
    }
}

impl<'a> Transfer<'a> {
    pub(crate) async fn new(shared: &'a Shared, staged: Staged) -> Result<Self, SnapshotError> {
        let directory = &staged.directory;
        // The files hold messages, and the data directory may be open to other users.
        tokio::fs::DirBuilder::new()
            .recursive(true)
            .mode(0o770)
            .create(directory)
            .await
            .map_err(disk(directory))?;
        if let Some(file) = staged.manifest.files.get(staged.complete)
            && staged.partial_bytes == 0
        {
            let partial = directory.join(&file.name);
            let removed = tokio::fs::remove_file(&partial).await;
            removed.or_else(unless_absent).map_err(disk(&partial))?;
        }
        let complete = staged.manifest.files.iter().take(staged.complete);
        let received = complete.fold(staged.partial_bytes, |sum, file| {
            sum.saturating_add(file.bytes)
        });
        let mut transfer = Self {
            shared,
            staged,
            writer: None,
            received,
        };
        transfer.note();
        transfer.open().await?;
        transfer.skip_complete().await?;
        Ok(transfer)
    }

    /// Of all files, in bytes.
    pub(super) fn total(&self) -> u64 {
        self.staged.manifest.bytes()
    }

    /// What is here already, in bytes.
    pub(super) fn received(&self) -> u64 {
        self.received
    }

    /// Whether the disk can take the rest. Half a copy would be made again and again.
    pub(super) fn has_room(&self) -> Result<(), SnapshotError> {
        let directory = &self.staged.directory;
        let needed = self.total().saturating_sub(self.received);
        match rustix::fs::statvfs(directory) {
            // Some file systems do not say how large they are.
            Ok(disk) if disk.f_blocks > 0 => {
                let free = disk.f_bavail.saturating_mul(disk.f_frsize);
                let lacks = || SnapshotError::NoRoom {
                    directory: directory.clone(),
                    needed,
                    free,
                };
                (needed <= free).then_some(()).ok_or_else(lacks)
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// For the fetch after this one.
    fn note(&self) {
        self.shared.state().staged = Some(self.staged.clone());
    }

    /// Opens the current file, if there is one. It must be new, or hold what an earlier transfer wrote.
    async fn open(&mut self) -> Result<(), SnapshotError> {
        let Some(file) = self.staged.manifest.files.get(self.staged.complete) else {
            return Ok(());
        };
        let path = self.staged.directory.join(&file.name);
        let written = self.staged.partial_bytes;
        let is_resumed = written > 0;
        let mut options = OpenOptions::new();
        let opened = options.write(true).create_new(!is_resumed).open(&path);
        let mut opened = opened.await.map_err(disk(&path))?;
        if is_resumed {
            // It is longer if a write outlived its transfer. The same bytes are then written again.
            let found = opened.metadata().await.map_err(disk(&path))?.len();
            if found < written {
                return Err(SnapshotError::Staging {
                    directory: self.staged.directory.clone(),
                    why: format!("{} has {found} bytes, not {written}", file.name),
                });
            }
            let position = SeekFrom::Start(written);
            opened.seek(position).await.map_err(disk(&path))?;
        }
        self.writer = Some(Writer {
            file: opened,
            path,
            written,
        });
        Ok(())
    }

    /// Syncs files that are complete and opens the next that is not.
    async fn skip_complete(&mut self) -> Result<(), SnapshotError> {
        while let (Some(file), Some(writer)) = (
            self.staged.manifest.files.get(self.staged.complete),
            &mut self.writer,
        ) && writer.written == file.bytes
        {
            writer.file.flush().await.map_err(disk(&writer.path))?;
            writer.file.sync_all().await.map_err(disk(&writer.path))?;
            self.writer = None;
            self.staged.complete += 1;
            self.staged.partial_bytes = 0;
            self.note();
            self.open().await?;
        }
        Ok(())
    }

    pub(crate) async fn write(&mut self, chunk: wire::SnapshotChunk) -> Result<(), SnapshotError> {
        let (Some(file), Some(writer)) = (
            self.staged.manifest.files.get(self.staged.complete),
            &mut self.writer,
        ) else {
            return Err(SnapshotError::Manifest(
                "received more files than it lists".to_owned(),
            ));
        };
        let damaged = |why| SnapshotError::Damaged {
            file: file.name.clone(),
            offset: chunk.offset,
            why,
        };
        if usize::try_from(chunk.file) != Ok(self.staged.complete) || chunk.offset != writer.written
        {
            return Err(damaged("it is out of order"));
        }
        let bytes = chunk.data.len() as u64;
        if chunk.data.is_empty() || chunk.data.len() > CHUNK_BYTES {
            return Err(damaged("the chunk has a wrong size"));
        }
        if bytes > file.bytes - writer.written {
            return Err(damaged("the file is longer than announced"));
        }
        if crc32c::crc32c(&chunk.data) != chunk.crc32c {
            return Err(damaged("checksum mismatch"));
        }
        writer
            .file
            .write_all(&chunk.data)
            .await
            .map_err(disk(&writer.path))?;
        writer.written += bytes;
        self.received = self.received.saturating_add(bytes);
        if writer.written < file.bytes {
            // Waits for the write and reports its failure; the file is synced when it is complete.
            writer.file.flush().await.map_err(disk(&writer.path))?;
            self.staged.partial_bytes = writer.written;
            self.note();
        }
        self.skip_complete().await
    }

    pub(crate) async fn finish(self) -> Result<SnapshotManifest, SnapshotError> {
        if self.staged.complete < self.staged.manifest.files.len() {
            return Err(SnapshotError::Incomplete {
                received: self.received,
                total: self.total(),
            });
        }
        let directory = &self.staged.directory;
        self.check_sizes().await?;
        // The names are durable only with their directory.
        for directory in [Some(directory.as_path()), directory.parent()]
            .into_iter()
            .flatten()
        {
            if directory.as_os_str().is_empty() {
                continue;
            }
            let opened = File::open(directory).await.map_err(disk(directory))?;
            opened.sync_all().await.map_err(disk(directory))?;
        }
        Ok(SnapshotManifest::clone(&self.staged.manifest))
    }

    /// All files came, but not all of them just now: nothing else may lie there.
    async fn check_sizes(&self) -> Result<(), SnapshotError> {
        let directory = &self.staged.directory;
        let differs = |why| SnapshotError::Staging {
            directory: directory.clone(),
            why,
        };
        let files = &self.staged.manifest.files;
        for file in files {
            let path = directory.join(&file.name);
            let found = tokio::fs::symlink_metadata(&path).await;
            let found = found.map_err(disk(&path))?;
            if !found.is_file() || found.len() != file.bytes {
                return Err(differs(format!(
                    "{} has {} bytes, not {}",
                    file.name,
                    found.len(),
                    file.bytes
                )));
            }
        }
        let mut entries = tokio::fs::read_dir(directory)
            .await
            .map_err(disk(directory))?;
        let mut found = 0_usize;
        while let Some(entry) = entries.next_entry().await.map_err(disk(directory))? {
            found += 1;
            if found > files.len() {
                let name = entry.file_name();
                return Err(differs(format!("unexpected file {}", name.display())));
            }
        }
        Ok(())
    }
}
