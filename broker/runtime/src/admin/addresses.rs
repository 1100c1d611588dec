//! The broker's name and addresses, which need no role.

use std::time::Duration;

use super::{AdminError, AdminHandle};
use crate::base::identity;

/// How long a node's loop has for an answer.
pub(super) const LOOP_TIMEOUT: Duration = Duration::from_secs(2);

/// A page appears without links to other nodes if the node loop takes longer.
const PEERS_TIMEOUT: Duration = Duration::from_millis(500);

impl AdminHandle {
    /// ActiveMQ's `brokerName`, which is the same on all nodes.
    pub fn broker_name(&self) -> String {
        identity::broker_name(self.config())
    }

    /// This node's advertised client URLs, by ActiveMQ's names for connectors.
    pub fn connectors(&self) -> Vec<(&'static str, String)> {
        identity::identity(self.config()).connectors
    }

    /// Whether this broker has neither replicas nor standbys.
    pub(super) fn is_alone(&self) -> bool {
        self.config().cluster.is_none() && !self.config().has_standbys()
    }

    /// The other nodes, with the admin address of each that is present. `None` if this node does not know them in time.
    pub(super) async fn known_peers(
        &self,
        limit: Duration,
    ) -> Option<Vec<(String, Option<String>)>> {
        let peers = self.on_node(|engine| Ok(engine.peers()));
        tokio::time::timeout(limit, peers).await.ok()?.ok()?
    }

    /// The name of each other node that is present, with the URL of its admin port.
    pub async fn peer_urls(&self) -> Vec<(String, String)> {
        let peers = self.known_peers(PEERS_TIMEOUT).await.unwrap_or_default();
        let urls = peers.into_iter().filter_map(|(node, address)| {
            let address = address.filter(|address| !address.is_empty())?;
            let scheme = if address.starts_with("https://") {
                ""
            } else {
                "http://"
            };
            Some((node, format!("{scheme}{address}")))
        });
        urls.collect()
    }

    /// The admin address of the master, if another node has that role.
    pub async fn master_hint(&self) -> Option<String> {
        match self.on_node(|engine| engine.require_master()).await {
            Err(AdminError::NotMaster(address)) => Some(address),
            _ => None,
        }
    }
}
