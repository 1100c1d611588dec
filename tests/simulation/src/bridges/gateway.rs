//! A group's side of its bridges: the connections of its nodes that belong to no simulated client.

use std::collections::BTreeMap;

use replicamq_core::{ConnectionId, Effect};

use crate::world::World;

/// The effects that wait for the session of each bridge connection.
#[derive(Debug, Default)]
pub struct Gateway {
    outboxes: BTreeMap<ConnectionId, Vec<Effect>>,
    /// The connections that got effects or were dropped since the network last looked.
    pub(crate) notified: Vec<ConnectionId>,
}

impl Gateway {
    pub(crate) fn owns(&self, connection: ConnectionId) -> bool {
        self.outboxes.contains_key(&connection)
    }

    /// Wakes a bridge's session, and returns its outbox; `None` for a client's connection.
    pub(crate) fn notify(&mut self, connection: ConnectionId) -> Option<&mut Vec<Effect>> {
        let outbox = self.outboxes.get_mut(&connection)?;
        self.notified.push(connection);
        Some(outbox)
    }

    /// The entry stays, because the node may still emit effects for a closed connection.
    pub(super) fn take(&mut self, connection: ConnectionId) -> Vec<Effect> {
        std::mem::take(self.outboxes.entry(connection).or_default())
    }
}

impl World {
    /// Registers a bridge's connection with a node whose port is open.
    pub(super) fn open_bridge(&mut self, node: usize) -> ConnectionId {
        let connection = ConnectionId(self.name());
        self.gateway.outboxes.insert(connection, Vec::new());
        self.nodes[node].process_mut().links.insert(connection);
        connection
    }
}
