//! Reports the network of brokers, and releases the messages of a peer.

use replicamq_core::admin::Request;
use replicamq_core::network::{BlockedDestination, BridgeStatus, PeerStatus};
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;

use super::clients::{address, user};
use super::required;
use crate::admin::monitor::network_problems;
use crate::admin::{AdminError, AdminHandle};
use crate::network::board::{DialState, DialStatus};

impl AdminHandle {
    pub(in crate::admin) async fn own_network(
        &self,
        _: &wire::NetworkRequest,
    ) -> Result<wire::NetworkStatus, AdminError> {
        let both = self.on_master(|engine| {
            let broker = engine.node().broker().ok_or_else(AdminError::no_master)?;
            Ok((broker.network_status(), engine.dial_status()))
        });
        let (status, dialed) = both.await?;
        let distant = status.distant_bridges.into_iter();
        let distant = distant.map(|(from, to)| wire::DistantBridge { from, to });
        let mut network = wire::NetworkStatus {
            broker_id: status.broker_id,
            broker_name: status.broker_name,
            peers: status.peers.into_iter().map(peer).collect(),
            addresses: dialed.into_iter().map(dialed_address).collect(),
            distant_bridges: distant.collect(),
            copying_destinations: self.current_config().policies.copying_destinations(),
            problems: Vec::new(),
        };
        let peers = &mut network.peers;
        peers.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
        self.monitor().peer_rates().add_to(peers);
        network.problems = network_problems(&network);
        Ok(network)
    }

    pub(in crate::admin) async fn own_release_peer(
        &self,
        request: &wire::ReleasePeerRequest,
    ) -> Result<wire::Affected, AdminError> {
        let broker = required("broker", &request.broker)?;
        self.commit(Request::ReleasePeer(broker)).await
    }

    /// Updates the message rates of the peers. A node that is not master has none.
    pub(in crate::admin) async fn sample_peers(&self) {
        let network = self.own_network(&wire::NetworkRequest {}).await;
        let peers = network.unwrap_or_default().peers;
        let mut rates = self.monitor().peer_rates();
        rates.record(peers, clock::monotonic_ms());
    }
}

fn peer(status: PeerStatus) -> wire::NetworkPeer {
    let flows = |is_dialer| {
        let mut bridges = status.bridges.iter();
        bridges.any(|one| one.is_duplex || one.is_dialer == is_dialer)
    };
    let is_served = flows(true);
    let stalled = if is_served {
        status.blocked.iter().map(|one| one.messages).sum()
    } else {
        status.unconfirmed
    };
    let direction = match (is_served, flows(false)) {
        (true, true) => "both",
        (true, false) => "outbound",
        (false, true) => "inbound",
        (false, false) => "disconnected",
    };
    wire::NetworkPeer {
        id: status.remote.id,
        name: status.remote.name,
        url: status.remote.url,
        is_replicamq: status.remote.is_replicamq,
        is_connected: !status.bridges.is_empty(),
        direction: direction.to_owned(),
        has_duplicate_name: status.has_duplicate_name,
        bridges: status.bridges.into_iter().map(bridge).collect(),
        forwarded: status.forwarded,
        received: status.received,
        duplicates: status.duplicates,
        unconfirmed: status.unconfirmed,
        stalled,
        is_releasable: stalled > 0
            || !is_served && status.durables > 0
            || direction == "disconnected",
        consumers: status.consumers,
        durables: status.durables,
        collected: status.collected,
        lost_ms: status.lost_ms,
        stranded: status.stranded,
        demand_received: status.demand_received,
        demand_sent: status.demand_sent,
        forward_rate: 0.0,
        receive_rate: 0.0,
        blocked: status.blocked.into_iter().map(blocked).collect(),
    }
}

fn bridge(status: BridgeStatus) -> wire::NetworkBridge {
    wire::NetworkBridge {
        name: status.name,
        is_dialer: status.is_dialer,
        is_duplex: status.is_duplex,
        address: address(&status.peer),
        user: user(&status.peer),
        connected_ms: status.connected_ms,
    }
}

fn blocked(status: BlockedDestination) -> wire::BlockedDestination {
    wire::BlockedDestination {
        destination: status.destination,
        reason: status.reason,
        messages: status.messages,
    }
}

fn dialed_address(status: DialStatus) -> wire::NetworkAddress {
    let state = match status.state {
        DialState::Searching => "searching",
        DialState::Connecting => "connecting",
        DialState::Connected => "connected",
        DialState::Failed => "failed",
        DialState::OwnBroker => "own_broker",
        DialState::NotAllowed => "not_allowed",
    };
    let remote = status.remote.unwrap_or_default();
    wire::NetworkAddress {
        connector: status.connector,
        uri: status.uri,
        address: status.address,
        state: state.to_owned(),
        broker_id: remote.id,
        broker_name: remote.name,
        error: status.error,
        since_ms: status.since_ms,
        attempts: status.attempts,
    }
}
