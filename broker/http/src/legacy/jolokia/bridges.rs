//! The management beans of network bridges.

use replicamq::host::{AdminError, AdminHandle};
use replicamq_proto::admin::v1 as wire;

use super::beans::Names;
use super::name::ObjectName;

/// Messages are counted per peer, so all bridges with one broker show the same numbers.
#[derive(Debug)]
pub(super) struct Bridge {
    pub(super) peer: wire::NetworkPeer,
    pub(super) connection: wire::NetworkBridge,
}

impl Bridge {
    pub(super) fn remote_address(&self) -> String {
        format!("tcp://{}", self.connection.address)
    }
}

/// The bridges that forward messages from this broker, unless the pattern cannot match one. They belong to no team.
pub(super) async fn find(
    admin: &AdminHandle,
    names: &Names,
    pattern: &ObjectName,
) -> Result<Vec<(ObjectName, Bridge)>, AdminError> {
    let keys = ["connector", "networkConnectorName", "networkBridge"];
    if admin.caller().team().is_some() || !pattern.may_match(&names.below(&[]), &keys) {
        return Ok(Vec::new());
    }
    let mut found = Vec::new();
    for mut peer in admin.network(wire::NetworkRequest {}).await?.peers {
        for connection in std::mem::take(&mut peer.bridges) {
            let kind = match (connection.is_dialer, connection.is_duplex) {
                (true, _) => "networkConnectors",
                (false, true) => "duplexNetworkConnectors",
                (false, false) => continue,
            };
            let peer = peer.clone();
            let bridge = Bridge { peer, connection };
            let values = [kind, &bridge.connection.name, &bridge.remote_address()];
            let properties: Vec<_> = keys.into_iter().zip(values).collect();
            found.push((names.below(&properties), bridge));
        }
    }
    Ok(found)
}
