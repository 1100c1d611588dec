//! The broker's name and addresses, which need no role.

use super::{AdminError, AdminHandle};
use crate::base::identity;

impl AdminHandle {
    /// ActiveMQ's `brokerName`, which is the same on all nodes.
    pub fn broker_name(&self) -> String {
        identity::broker_name(self.config())
    }

    /// This node's advertised client URLs, by ActiveMQ's names for connectors.
    pub fn connectors(&self) -> Vec<(&'static str, String)> {
        identity::identity(self.config()).connectors
    }

    /// The admin address of the master, if another node has that role.
    pub async fn master_hint(&self) -> Option<String> {
        match self.on_node(|engine| engine.require_master()).await {
            Err(AdminError::NotMaster(address)) => Some(address),
            _ => None,
        }
    }
}
