//! The `[[network]]` tables: connectors that bridge this broker to others.

mod allowed;
mod announcement;
mod discovery;
mod options;
pub(super) mod table;
#[cfg(test)]
mod tests;
mod uri;

use std::path::PathBuf;

use replicamq_core::network::BridgeOptions;

pub use allowed::AllowedAddress;
pub use announcement::{Announcement, announced_endpoint};
pub use discovery::{DiscoveryUri, Interface, Multicast};
pub use options::Reconnect;
pub use uri::{NetworkUri, Peers, Target};

use crate::keystore::KeyStores;
use crate::value::Secret;

/// One checked `[[network]]` table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkConnector {
    pub uri: NetworkUri,
    pub options: BridgeOptions,
    pub user: Option<String>,
    /// Set only together with `user`.
    pub password: Option<Secret>,
    /// The discovered addresses that may be dialed. Empty if there is no list.
    pub allowed_addresses: Vec<AllowedAddress>,
    /// `None`: the system's CAs.
    pub tls_ca: Option<PathBuf>,
    /// A client certificate and its key.
    pub tls_identity: Option<(PathBuf, PathBuf)>,
    /// Which of these files are the broker's key store and trust store.
    pub tls_stores: KeyStores,
}
