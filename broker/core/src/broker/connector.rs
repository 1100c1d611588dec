//! Enforces the [`ConnectorRules`](crate::ConnectorRules) of a connection.

use super::Broker;
use crate::api::address::Address;
use crate::api::command::{ClientKind, Peer};
use crate::api::refusal::Refusal;
use crate::state::connection::Connection;
use crate::util::slab::Key;

impl Broker {
    /// The connection that a new one with this name and client id replaces.
    pub(super) fn replaced_by(
        &self,
        peer: &Peer,
        name: Option<&str>,
        client_id: Option<&str>,
    ) -> Option<Key<Connection>> {
        let clients = &self.clients;
        let namesake = name.and_then(|name| clients.by_name.get(name)).copied();
        match peer.rules.link_stealing {
            Some(true) => namesake.or_else(|| {
                let holder = *clients.by_id.get(clients.by_client_id.get(client_id?)?)?;
                let is_internal = matches!(
                    clients.connections[holder].peer.kind,
                    ClientKind::InProcess | ClientKind::Gateway | ClientKind::Http
                );
                (!is_internal).then_some(holder)
            }),
            Some(false) if peer.kind == ClientKind::Mqtt => None,
            Some(false) | None => namesake,
        }
    }

    /// Checks that a connection with `count` consumers may add one for `destination`.
    pub(super) fn check_connector_consumers(
        &self,
        connection: Key<Connection>,
        count: usize,
        destination: &str,
    ) -> Result<(), Refusal> {
        let limit = self.clients.connections[connection]
            .peer
            .rules
            .consumers_max;
        if is_below(count, limit) || is_advisory(destination) {
            return Ok(());
        }
        Err(Refusal::LimitReached {
            what: "the number of consumers on this connection",
            limit: limit.into(),
            cure: "close some, or raise the connector's maximumConsumersAllowedPerConnection",
        })
    }

    /// Checks that a connection with `count` producers may add one.
    pub(super) fn check_connector_producers(
        &self,
        connection: Key<Connection>,
        count: usize,
    ) -> Result<(), Refusal> {
        let limit = self.clients.connections[connection]
            .peer
            .rules
            .producers_max;
        if is_below(count, limit) {
            return Ok(());
        }
        Err(Refusal::LimitReached {
            what: "the number of producers on this connection",
            limit: limit.into(),
            cure: "close some, or raise the connector's maximumProducersAllowedPerConnection",
        })
    }
}

fn is_below(count: usize, limit: u16) -> bool {
    limit == u16::MAX || count < usize::from(limit)
}

fn is_advisory(destination: &str) -> bool {
    Address::parse_all(destination, destination.len())
        .is_ok_and(|all| all.iter().all(Address::is_advisory_topic))
}
