//! The peers of a network of brokers in a status report.

use replicamq_proto::admin::v1 as wire;
use serde::{Deserialize, Serialize};

use crate::terminal::table;

/// A directly connected broker. `replicamq network list` has its details.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkPeer {
    pub id: String,
    pub name: String,
    /// Which way messages can flow: `outbound`, `inbound`, `both` or `disconnected`.
    pub direction: String,
    pub forwarded: u64,
    pub received: u64,
    pub unconfirmed: u64,
}

impl From<&wire::NetworkPeer> for NetworkPeer {
    fn from(peer: &wire::NetworkPeer) -> Self {
        Self {
            id: peer.id.clone(),
            name: peer.name.clone(),
            direction: peer.direction.clone(),
            forwarded: peer.forwarded,
            received: peer.received,
            unconfirmed: peer.unconfirmed,
        }
    }
}

impl NetworkPeer {
    pub(crate) const HEADINGS: [&'static str; 5] =
        ["PEER", "DIRECTION", "FORWARDED", "RECEIVED", "UNCONFIRMED"];

    pub(super) fn lines(peers: &[Self]) -> Vec<String> {
        if peers.is_empty() {
            return Vec::new();
        }
        let rows: Vec<_> = peers.iter().map(Self::cells).collect();
        [vec![String::new()], table(&Self::HEADINGS, &rows)].concat()
    }

    pub(crate) fn cells(&self) -> Vec<String> {
        vec![
            self.name.clone(),
            self.direction.clone(),
            self.forwarded.to_string(),
            self.received.to_string(),
            self.unconfirmed.to_string(),
        ]
    }
}
