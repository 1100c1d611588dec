//! What can go wrong with a disk, said so that an operator can act on it.

use std::io;
use std::path::PathBuf;

use replicamq_log::{DiskError, LogError, remedy, shown};
use replicamq_quorum::Sequence;
use thiserror::Error;

use crate::directory::STORE;

/// RocksDB hands on the system's words, not its numbers.
const SYSTEM_WORDS: [(&str, io::ErrorKind); 8] = [
    ("No space left on device", io::ErrorKind::StorageFull),
    ("Disk quota exceeded", io::ErrorKind::QuotaExceeded),
    // The wording of musl.
    ("Quota exceeded", io::ErrorKind::QuotaExceeded),
    ("File too large", io::ErrorKind::FileTooLarge),
    ("Permission denied", io::ErrorKind::PermissionDenied),
    ("Operation not permitted", io::ErrorKind::PermissionDenied),
    ("Read-only file system", io::ErrorKind::ReadOnlyFilesystem),
    ("Invalid cross-device link", io::ErrorKind::CrossesDevices),
];

/// The same for what RocksDB said.
fn remedy_in(reason: &str) -> Option<&'static str> {
    let said = SYSTEM_WORDS
        .iter()
        .find(|(words, _)| reason.contains(words));
    said.and_then(|(_, kind)| remedy(*kind))
}

fn reports_full_volume(reason: &str) -> bool {
    SYSTEM_WORDS.iter().any(|(words, kind)| {
        matches!(
            kind,
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
        ) && reason.contains(words)
    })
}

/// The remedy for an error of RocksDB that closes the store. A full volume needs no restart.
fn advice(reason: &str, fallback: &'static str) -> String {
    let remedy = remedy_in(reason).unwrap_or(fallback);
    if reports_full_volume(reason) {
        remedy.to_owned()
    } else {
        format!("{remedy}, then start the node again")
    }
}

/// Whether this is an error of this crate that a full volume or an exceeded quota has caused.
pub fn is_volume_full(error: &(dyn std::error::Error + 'static)) -> bool {
    if let Some(InstallError::Open(error)) = error.downcast_ref() {
        return is_volume_full(error);
    }
    if let Some(ClusterError::Disk(error)) = error.downcast_ref() {
        return error.is_lack_of_room();
    }
    match (error.downcast_ref(), error.downcast_ref()) {
        (Some(FatalError::Disk(disk)), _) | (_, Some(OpenError::Disk(disk))) => {
            disk.is_lack_of_room()
        }
        (Some(FatalError::Store { reason, .. }), _)
        | (_, Some(OpenError::Store { reason, .. })) => reports_full_volume(reason),
        _ => error.downcast_ref().is_some_and(DiskError::is_lack_of_room),
    }
}

/// What a disk says of a sector that it cannot read, in the words of RocksDB.
const UNREADABLE_WORDS: &str = "Input/output error";

/// How it tells that it was reading.
const READ_WORDS: [&str; 4] = [
    "While pread ",
    "While open a file for random read",
    "While reading file sequentially",
    "While opening a file for sequentially read",
];

/// Whether RocksDB met such a sector. Where a compaction did, the next write is told.
pub(crate) fn is_unreadable(operation: &str, reason: &str) -> bool {
    let was_reading = operation == "read" || READ_WORDS.iter().any(|words| reason.contains(words));
    was_reading && reason.contains(UNREADABLE_WORDS)
}

/// The store is unsafe: it must be closed, and nothing is tried again,
/// because after a failed write or sync the page cache cannot be trusted.
#[derive(Debug, Error)]
pub enum FatalError {
    /// A file could not be read, written or synced.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The log holds, or was given, what it must not.
    #[error(transparent)]
    Log(LogError),
    /// RocksDB failed.
    #[error("cannot {operation} the store in {}: {}; {}", shown(.path.display()), shown(.reason), advice(.reason, "check the disk (dmesg, smartctl)"))]
    Store {
        /// What was tried, as a verb.
        operation: &'static str,
        /// Its directory.
        path: PathBuf,
        /// What RocksDB said.
        reason: String,
    },
    /// RocksDB found a bad checksum.
    #[error("the store in {} is damaged: {}", shown(.path.display()), shown(.reason))]
    StoreDamaged {
        /// Its directory.
        path: PathBuf,
        /// What RocksDB said.
        reason: String,
    },
    /// A batch does not decode although its checksum is right.
    #[error(
        "entry {sequence} is not a batch of store changes: {reason}; it was written by another version or a defect: keep the log and report it"
    )]
    BatchInvalid {
        /// Which entry.
        sequence: Sequence,
        /// What is wrong with it.
        reason: String,
    },
    /// An order to replay entries that the log does not hold.
    #[error(
        "entries {from} to {to} cannot be replayed: the log does not hold them; this is a defect: report it"
    )]
    ReplayRefused {
        /// The first one.
        from: Sequence,
        /// The last one.
        to: Sequence,
    },
    /// A thread of the store panicked, in a program that unwinds.
    #[error("thread {thread} panicked; this is a defect: report it")]
    Panicked {
        /// The thread's name.
        thread: &'static str,
    },
}

impl FatalError {
    /// Whether it concerns RocksDB's files, and not the log or the small files.
    pub fn is_in_tables(&self) -> bool {
        matches!(self, Self::Store { path, .. } | Self::StoreDamaged { path, .. } if path.ends_with(STORE))
    }

    /// The damage that it comes from, if a sector cannot be read: a master can fill the store again.
    /// After a failed write or sync nothing can be trusted, the note of the damage neither.
    pub fn unreadable(&self) -> Option<Self> {
        match self {
            Self::Disk(disk) if disk.is_unreadable() => Some(Self::StoreDamaged {
                path: disk.path.clone(),
                reason: disk.to_string(),
            }),
            Self::Store {
                operation,
                path,
                reason,
            } if is_unreadable(operation, reason) => Some(Self::StoreDamaged {
                path: path.clone(),
                reason: reason.clone(),
            }),
            _ => None,
        }
    }
}

impl From<LogError> for FatalError {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Disk(error) => Self::Disk(error),
            other => Self::Log(other),
        }
    }
}

impl From<replicamq_log::OpenError> for OpenError {
    fn from(error: replicamq_log::OpenError) -> Self {
        match error {
            replicamq_log::OpenError::Disk(error) => Self::Disk(error),
            replicamq_log::OpenError::NewerFormat { path, found, known } => {
                Self::NewerFormat { path, found, known }
            }
        }
    }
}

/// Why a store was not opened. Nothing was changed, except that a directory
/// may have been made.
#[derive(Debug, Error)]
pub enum OpenError {
    /// A file could not be read, written or synced.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// Another process has it open.
    #[error("{} is in use by process {}; stop that process, or choose another directory", shown(.directory.display()), .holder)]
    Locked {
        /// Which directory.
        directory: PathBuf,
        /// The process that holds it, as it wrote itself down.
        holder: String,
    },
    /// A process that has lost the lock is still changing the files.
    #[error("{} is still being written by a former master; stop that process", shown(.directory.display()))]
    StillWritten {
        /// Which directory.
        directory: PathBuf,
    },
    /// The directory was copied, or the node renamed.
    #[error("{} belongs to node {found:?}, not {wanted:?}; each node needs a directory of its own: choose another, or give the node its old name", shown(.directory.display()))]
    OtherNode {
        /// Which directory.
        directory: PathBuf,
        /// Whose it is.
        found: String,
        /// Who asks.
        wanted: String,
    },
    /// Written by a later version.
    #[error("{} has format {found}, but this version supports up to {known}; start the version that wrote it, or a later one", shown(.path.display()))]
    NewerFormat {
        /// Which file.
        path: PathBuf,
        /// Its format.
        found: u32,
        /// The newest that is known.
        known: u32,
    },
    /// One of the files that say what the directory is.
    #[error("{} is missing or damaged, so the contents of the directory cannot be identified; move the directory away and keep it, because it may be the best copy. Then start a cluster node with an empty directory to resynchronize from the master, or restore a standalone broker from a backup", shown(.path.display()))]
    Unreadable {
        /// Which file.
        path: PathBuf,
    },
    /// Whose directory it is.
    #[error("{} is missing or damaged, so the owner of the directory is unknown; if it belongs to this broker, reclaim it with replicamq cluster accept-loss --directory {}, or with the broker's --config", shown(.path.display()), shown(.path.parent().unwrap_or(.path).display()))]
    Unidentified {
        /// Which file.
        path: PathBuf,
    },
    /// RocksDB does not open, for a reason other than damage.
    #[error("cannot open the store in {}: {}; {}", shown(.path.display()), shown(.reason), advice(.reason, "fix the cause"))]
    Store {
        /// Its directory.
        path: PathBuf,
        /// What RocksDB said.
        reason: String,
    },
    /// A restore into the directory failed or was interrupted.
    #[error("{} holds an unfinished restore; run `replicamq restore` again, or delete the directory to start without messages", shown(.directory.display()))]
    UnfinishedRestore {
        /// Which directory.
        directory: PathBuf,
    },
    /// A name that cannot be written down.
    #[error("node name {name:?} cannot be used; give it 1 to 255 printable characters")]
    NameInvalid {
        /// As configured.
        name: String,
    },
}

impl OpenError {
    /// Whether a sector cannot be read: it may be readable again at the next start, or never.
    #[must_use]
    pub fn is_unreadable(&self) -> bool {
        match self {
            Self::Disk(disk) => disk.is_unreadable(),
            Self::Store { reason, .. } => is_unreadable("open", reason),
            _ => false,
        }
    }
}

/// Why a cluster was not adopted.
#[derive(Debug, Error)]
pub enum ClusterError {
    /// A file could not be written or synced.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The store has entries of another cluster.
    #[error(
        "this store belongs to cluster {found:?}, not {wanted:?}; point the node at its own cluster, or keep this directory and give the node another one"
    )]
    OtherCluster {
        /// Whose entries it has.
        found: String,
        /// Who asks.
        wanted: String,
    },
    /// An id that cannot be written down.
    #[error("cluster id {cluster:?} cannot be used; give it 1 to 255 printable characters")]
    IdInvalid {
        /// As given.
        cluster: String,
    },
}

/// Why no checkpoint was made. What is refused leaves the store as it was, and the node goes on.
#[derive(Debug, Error)]
pub enum CheckpointError {
    /// The system refused what a checkpoint needs.
    #[error("cannot create a snapshot in {}: {}; {}", shown(.directory.display()), shown(.reason), remedy_in(.reason).unwrap_or("check that the disk is mounted and that no other process changes the node's directory"))]
    Refused {
        /// Where it was to be.
        directory: PathBuf,
        /// What RocksDB or the system said.
        reason: String,
    },
    /// The store's own files are damaged or missing.
    #[error("the store in {} is damaged: {}", shown(.path.display()), shown(.reason))]
    StoreDamaged {
        /// Its directory.
        path: PathBuf,
        /// What RocksDB said.
        reason: String,
    },
    /// The store is damaged, or could not be flushed: the node closes it.
    #[error("this node is closing its store: {0}")]
    Fatal(String),
}

/// Why a checkpoint was not put in place. The old store is untouched.
#[derive(Debug, Error)]
pub enum InstallError {
    /// The directory could not be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The staged files are not the checkpoint that was announced.
    #[error("the snapshot in {} does not match its description: {}; download it again", shown(.staging.display()), shown(.reason))]
    NotAsAnnounced {
        /// Where it was staged.
        staging: PathBuf,
        /// What differs.
        reason: String,
    },
    /// The tables are damaged.
    #[error("the tables of the snapshot in {} are damaged, and so are the master's: {}", shown(.staging.display()), shown(.reason))]
    Rotten {
        /// Where it was staged.
        staging: PathBuf,
        /// What RocksDB said.
        reason: String,
    },
}

impl From<DiskError> for InstallError {
    fn from(error: DiskError) -> Self {
        Self::Open(OpenError::Disk(error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lack_of_space_or_quota_counts_as_a_full_volume() {
        use rustix::io::Errno;
        for errno in [
            Errno::NOSPC,
            Errno::DQUOT,
            Errno::IO,
            Errno::FBIG,
            Errno::ROFS,
        ] {
            let disk = || DiskError {
                operation: "sync",
                path: PathBuf::new(),
                offset: None,
                error: errno.into(),
            };
            let errors: [&dyn std::error::Error; 6] = [
                &disk(),
                &FatalError::from(disk()),
                &ClusterError::from(disk()),
                &InstallError::from(disk()),
                &OpenError::Store {
                    path: PathBuf::new(),
                    reason: errno.to_string(),
                },
                &FatalError::Store {
                    operation: "flush",
                    path: PathBuf::new(),
                    reason: errno.to_string(),
                },
            ];
            for error in errors {
                let expected = matches!(errno, Errno::NOSPC | Errno::DQUOT);
                assert_eq!(is_volume_full(error), expected, "{error}");
            }
        }
    }

    #[test]
    fn a_sector_that_cannot_be_read_is_damage_and_one_that_cannot_be_written_is_not() {
        let check = |error: FatalError, expected| {
            let damage = error.unreadable();
            let is_damage = matches!(damage, Some(FatalError::StoreDamaged { .. }));
            assert_eq!(is_damage, expected, "{error}");
        };
        for operation in ["read", "write", "sync", "flush"] {
            let of_the_log = FatalError::Disk(DiskError {
                operation,
                path: PathBuf::from("/data/log/1.segment"),
                offset: Some(4096),
                error: rustix::io::Errno::IO.into(),
            });
            check(of_the_log, operation == "read");
        }
        // What RocksDB did in the background, whoever writes next is told.
        for operation in ["write to", "flush"] {
            for (doing, expected) in [
                ("While pread offset 0 len 53", true),
                ("While open a file for random read", true),
                ("While appending to file", false),
                ("While pwrite to file at offset 0", false),
                ("While fdatasync", false),
                ("While fsync", false),
            ] {
                let of_the_store = FatalError::Store {
                    operation,
                    path: PathBuf::from("/data/store"),
                    reason: format!("IO error: {doing}: /data/store/1.sst: Input/output error"),
                };
                check(of_the_store, expected);
            }
        }
    }

    /// As RocksDB words them.
    #[test]
    fn what_rocksdb_says_of_the_system_leads_to_the_cure() {
        let cures = [
            (
                "IO error: No space left on device: While appending to file: /data/store/000012.sst: No space left on device",
                "; free space on its file system",
            ),
            (
                "IO error: While open a file for appending: /data/outgoing/0.tmp/MANIFEST-000005: Permission denied",
                "; make it readable and writable",
            ),
            (
                "IO error: While mkdir: /data/outgoing/0.tmp: Read-only file system",
                "; make it readable and writable",
            ),
            (
                "IO error: While appending to file: /data/x: File too large",
                "; raise the file size limit",
            ),
            ("IO error: While fsync: /data/x: Input/output error", "; "),
        ];
        for (reason, cure) in cures {
            let (path, reason) = (PathBuf::from("/data/outgoing/0"), reason.to_owned());
            let refused = CheckpointError::Refused {
                directory: path.clone(),
                reason: reason.clone(),
            };
            let fatal = FatalError::Store {
                operation: "write to",
                path: path.clone(),
                reason: reason.clone(),
            };
            let open = OpenError::Store { path, reason };
            assert!(refused.to_string().contains(cure), "{refused}");
            assert!(!refused.to_string().contains("damaged"), "{refused}");
            for text in [fatal.to_string(), open.to_string()] {
                assert!(text.contains(cure), "{text}");
                let needs_restart = text.ends_with(", then start the node again");
                assert_eq!(needs_restart, !cure.contains("free space"), "{text}");
            }
        }
    }
}
