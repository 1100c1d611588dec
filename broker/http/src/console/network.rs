//! The page of the network of brokers.

use askama::Template;
use replicamq_proto::admin::v1 as wire;

use super::page::{Page, Section};
use super::topology::Topology;
use super::{Context, format, table, text};
use crate::error::HttpError;

/// Longer names and reasons from other brokers are cut.
const TEXT_CHARS_MAX: usize = 300;

/// Peers and addresses that are listed. `replicamq network list` shows all.
const ROWS_MAX: usize = 4 * table::ROWS as usize;

#[derive(Template)]
#[template(path = "network.html")]
struct NetworkPage<'a> {
    cx: &'a Context,
    network: &'a wire::NetworkStatus,
    topology: Topology,
}

impl NetworkPage<'_> {
    fn has_blocked(&self) -> bool {
        self.network.peers.iter().any(|one| !one.blocked.is_empty())
    }
}

pub(super) async fn show(cx: &Context) -> Result<Page, HttpError> {
    let network = &cx.admin.network(wire::NetworkRequest {}).await?;
    let content = NetworkPage {
        cx,
        network,
        topology: Topology::of(network),
    };
    Ok(Page::live(Section::Network, "Network", &content))
}

/// The facts for the confirmation of a release.
pub(super) async fn release_facts(
    cx: &Context,
    id: &str,
) -> Result<Vec<(&'static str, String)>, HttpError> {
    let peers = cx.admin.network(wire::NetworkRequest {}).await?.peers;
    let peer = peers.into_iter().find(|one| one.id == id);
    let peer = peer.ok_or_else(|| HttpError::not_found("this broker has no such peer"))?;
    Ok(vec![
        ("Broker", short(&peer.name)),
        ("Broker ID", peer.id),
        ("Stalled messages", format::count(peer.stalled)),
        ("Durable subscriptions", format::count(peer.durables)),
        ("Messages collected for them", format::count(peer.collected)),
    ])
}

fn short(text: &str) -> String {
    text::shortened(text, TEXT_CHARS_MAX)
}

pub(super) fn product(peer: &wire::NetworkPeer) -> &'static str {
    if peer.is_replicamq {
        "ReplicaMQ"
    } else {
        "ActiveMQ"
    }
}

/// The label and the CSS class of the direction of a peer's bridges.
fn direction(peer: &wire::NetworkPeer) -> (&'static str, &'static str) {
    match &*peer.direction {
        "outbound" => ("Outbound", "good"),
        "inbound" => ("Inbound", "good"),
        "both" => ("Both ways", "good"),
        _ => ("Disconnected", "critical"),
    }
}

/// The label and the CSS class of an address's state.
pub(super) fn state(dialed: &wire::NetworkAddress) -> (&'static str, &'static str) {
    match &*dialed.state {
        "searching" => ("Searching", "plain"),
        "connecting" => ("Connecting", "plain"),
        "connected" => ("Connected", "good"),
        "own_broker" => ("This broker", "plain"),
        "not_allowed" => ("Not allowed", "warning"),
        _ => ("Failed", "critical"),
    }
}

/// The address, or the connector's URI while discovery has found none.
pub(super) fn target(dialed: &wire::NetworkAddress) -> &str {
    if dialed.address.is_empty() {
        &dialed.uri
    } else {
        &dialed.address
    }
}
