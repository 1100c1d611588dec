//! The disk of a node: the replicated log and the store built from it.
//!
//! The log is a row of segment files, written by one thread with one sync for
//! all that waits. It is also the write-ahead log of RocksDB, whose own is off:
//! every batch carries the position up to which it was applied. Entries are
//! opaque to the log; only the applier looks into them.
//!
//! Nothing here decides anything: what is appended, cut or applied is said by
//! the quorum. A disk that fails, or that does not hold what it was given,
//! stops the node ([`FatalError`]) or makes it a node that must be refilled
//! ([`Damage`]); it is never papered over.

mod applier;
mod aside;
mod backup;
mod budget;
mod damage;
mod deletions;
mod directory;
mod error;
mod event;
mod files;
mod flush;
mod holds;
mod identity;
mod install;
mod lock;
mod look;
mod merged;
mod namesake;
mod options;
mod pending;
mod privacy;
mod readable;
mod reader;
mod reclaim;
mod restore;
mod salvage;
mod scrub;
mod space;
mod store;
mod table;
mod voters;
mod writer;

pub use aside::Aside;
pub use backup::{BackupCheckpoint, VerifiedCheckpoint};
pub use budget::DiskBudget;
pub use damage::Damage;
pub use directory::{outgoing_directory, owner, staging_directory, store_id};
pub(crate) use error::{CheckpointError, ClusterError, InstallError};
pub use error::{FatalError, OpenError, is_volume_full};
pub use event::{Load, ReadLog, StoreEvent};
pub use files::create_directories;
pub use identity::Identity;
pub use install::{
    give_up, give_up_tables, install, leave_cluster_if_unused, replace_store, verify,
};
pub use look::{Seen, look};
pub use options::{COMMANDS_MAX, Options, Scrub, SyncMode, SyncObserver};
pub use privacy::{SUBDIRECTORY_MODE, create_private, is_dedicated};
pub use readable::copy_readable;
pub use replicamq_log::{BATCH_BYTES_MAX, DiskError, Fill, LogError};
pub use restore::Restore;
pub use salvage::{add_to_salvaged, check_tables, salvage};
pub use space::{Pressure, release_space};
pub use store::{CheckpointInfo, Notify, Opened, Store};
