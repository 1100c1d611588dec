//! Finds the client addresses of a broker or cluster from one node's configuration file.

use std::path::Path;

use anyhow::Context;
use replicamq_config::{Config, Endpoint, Transport};
use replicamq_proto::admin::v1::StatusResponse;

use super::uri::{BrokerUri, Failover};
use crate::status::{Access, membership};
use crate::terminal;

/// Only the master accepts clients, so a node that has peers is asked for their addresses.
pub(super) async fn brokers(config: &Config, path: &Path) -> anyhow::Result<BrokerUri> {
    let own = own_address(config);
    let own = own.with_context(|| {
        format!(
            "{} has no tcp:// or ssl:// connector for clients",
            path.display()
        )
    })?;
    let mut addresses = Vec::new();
    if config.cluster.is_some() || config.has_standbys() || config.site.is_some() {
        match own_status(path).await {
            Ok(status) => {
                crate::site::require_active(&status)?;
                addresses = other_addresses(&status, own.transport);
            }
            Err(error) => {
                terminal::remark(&format!("warning: cannot find the other nodes: {error:#}"));
            }
        }
    }
    let failover = (!addresses.is_empty()).then(Failover::default);
    addresses.push(own);
    Ok(BrokerUri {
        addresses,
        failover,
    })
}

/// The STOMP connectors come first, and the others detect the protocol.
fn own_address(config: &Config) -> Option<Endpoint> {
    let mut ports = config.clients.iter().filter(|port| !port.needs_gateway());
    let port = ports.find(|port| matches!(port.transport, Transport::Tcp | Transport::Tls))?;
    // The certificate names the advertised host.
    let address = if port.transport == Transport::Tls || port.listen.bind.is_unspecified() {
        &port.listen.advertised
    } else {
        &port.listen.bind
    };
    Some(Endpoint {
        transport: port.transport,
        address: address.clone(),
    })
}

async fn own_status(path: &Path) -> anyhow::Result<StatusResponse> {
    Ok(membership(&Access::from_config(path)?).await?)
}

fn other_addresses(status: &StatusResponse, transport: Transport) -> Vec<Endpoint> {
    let others = status.members.iter().filter(|one| one.node != status.node);
    let addresses = others.filter_map(|member| {
        let urls = member.client_addresses.split(',');
        urls.filter_map(|url| url.parse::<Endpoint>().ok())
            .find(|one| one.transport == transport)
    });
    addresses.collect()
}
