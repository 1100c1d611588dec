//! Users, rules and policies that belong to the cluster instead of a node's files.

mod basis;
pub(super) mod calls;
mod copy;
mod files;
mod follow;
mod lockout;
pub(crate) mod login_choice;
pub(crate) mod passwords;
mod rights;
mod stored;

use std::sync::Arc;

use replicamq_config::Definitions;
use replicamq_panics::inherit;

pub(crate) use self::basis::{Basis, Effective};
pub use self::files::definitions_from_files;
pub(crate) use self::files::is_replaced;

/// The origin of the users, rules and policies that the master enforces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DefinitionsSource {
    Files,
    /// `definitions_file`, which is not stored yet.
    InitialFile,
    Store,
}

pub(crate) struct InForce {
    /// 0 unless the source is the store.
    pub(crate) version: u64,
    pub(crate) source: DefinitionsSource,
    pub(crate) definitions: Arc<Definitions>,
}

/// One entry of the history.
pub(crate) struct Revision {
    pub(crate) version: u64,
    pub(crate) time_ms: u64,
    pub(crate) user: String,
    pub(crate) summary: String,
}

/// Parsing, hashing and file access must not hold up the node's thread.
async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    tokio::task::spawn_blocking(inherit(work)).await?
}
