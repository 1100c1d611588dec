//! The metrics of a network of brokers. Other brokers choose their names, so the series and their labels are bounded.

use std::collections::BTreeMap;
use std::fmt;

use prometheus_client::metrics::MetricType::{Counter, Gauge};
use replicamq_proto::admin::v1::{NetworkPeer, NetworkStatus};

use super::{Column, Count, Value, Writer, flag};

/// Further peers count only in the sums.
const PEERS_MAX: usize = 100;

/// A longer name is cut, and a peer with a longer id has no series.
const NAME_BYTES_MAX: usize = 200;

const STATES: [&str; 6] = [
    "searching",
    "connecting",
    "connected",
    "failed",
    "own_broker",
    "not_allowed",
];

#[rustfmt::skip]
const SUMS: &[Column<NetworkStatus>] = &[
    ("network_connected_peers", Gauge, "Brokers with a bridge to or from this one.", |all| count(all.peers.iter().filter(|one| one.is_connected))),
    ("network_failing_addresses", Gauge, "Addresses to which a network connector cannot open a bridge.", |all| count(all.addresses.iter().filter(|one| one.state == "failed"))),
    ("network_stalled_messages", Gauge, "Messages for peers that are disconnected or refuse them.", |all| Count(all.peers.iter().map(|one| one.stalled).sum())),
];

#[rustfmt::skip]
const PEER: &[Column<NetworkPeer>] = &[
    ("network_peer_connected", Gauge, "Whether the peer has a bridge.", |one| flag(one.is_connected)),
    ("network_peer_forwarded", Counter, "Messages that the peer has confirmed.", |one| Count(one.forwarded)),
    ("network_peer_received", Counter, "Messages that were accepted from the peer.", |one| Count(one.received)),
    ("network_peer_duplicates", Counter, "Messages that the peer sent again after they had been accepted.", |one| Count(one.duplicates)),
    ("network_peer_unconfirmed_messages", Gauge, "Messages that are assigned to the peer and not confirmed.", |one| Count(one.unconfirmed)),
    ("network_peer_blocked_destinations", Gauge, "Destinations whose messages the peer refuses.", |one| count(one.blocked.iter())),
    ("network_peer_consumers", Gauge, "The peer's consumers that this broker serves.", |one| Count(one.consumers)),
    ("network_peer_durable_subscriptions", Gauge, "The peer's durable subscriptions for which this broker collects messages.", |one| Count(one.durables)),
    ("network_peer_demand_received", Counter, "Changes of demand that the peer announced.", |one| Count(one.demand_received)),
    ("network_peer_demand_sent", Counter, "Changes of demand that were announced to the peer.", |one| Count(one.demand_sent)),
];

fn count(items: impl Iterator) -> Value {
    Count(items.count() as u64)
}

impl Writer<'_> {
    pub(super) fn network(&mut self, network: &NetworkStatus) -> fmt::Result {
        self.table(SUMS, &[([], network)])?;
        // The id keeps the series of peers with the same name apart.
        let peers = network
            .peers
            .iter()
            .filter(|one| one.id.len() <= NAME_BYTES_MAX);
        let peers = peers.take(PEERS_MAX).map(|one| {
            let name = &one.name[..one.name.floor_char_boundary(NAME_BYTES_MAX)];
            ([("peer", name), ("peer_id", &*one.id)], one)
        });
        self.table(PEER, &peers.collect::<Vec<_>>())?;
        let mut addresses = BTreeMap::new();
        for one in &network.addresses {
            for state in STATES {
                let count = addresses.entry((&*one.connector, state)).or_default();
                *count += u64::from(one.state == state);
            }
        }
        if addresses.is_empty() {
            return Ok(());
        }
        let series = addresses.into_iter().map(|((connector, state), count)| {
            ([("connector", connector), ("state", state)], Count(count))
        });
        let help = "The addresses of a network connector, by state.";
        self.family(("network_connector_addresses", Gauge, help), series)
    }
}
