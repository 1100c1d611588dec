//! The stored record of each remote broker, and who may speak for that broker.

use prost::Message as _;

use crate::api::audit::ClientAction;
use crate::api::network::Bridge;
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::broker::access::denied;
use crate::keyspace::network::{self as keys, PeerRecord};
use crate::state::connection::Connection;
use crate::state::network::Remote;
use crate::util::slab::Key;

/// Beyond this many known brokers, a new one replaces the oldest that is disconnected and idle.
const PEERS_MAX: usize = if cfg!(test) { 20 } else { 10_000 };

impl Broker {
    /// Finds or creates the record of a new bridge's remote broker, and updates it.
    pub(super) fn admit_peer(
        &mut self,
        connection: Key<Connection>,
        bridge: &Bridge,
    ) -> Result<Key<Remote>, Refusal> {
        let remote = &bridge.remote;
        if let Some(earlier) = self.earlier_run(bridge)
            && self.peer_owner(earlier, connection, bridge).is_ok()
        {
            self.rename_peer(earlier, &remote.id);
        }
        let peer = if let Some(peer) = self.network.peers_by_id.get(&remote.id) {
            *peer
        } else {
            self.make_room_for_peer()?;
            let qualifies_names = !remote.is_replicamq
                && self
                    .network
                    .peers
                    .iter()
                    .all(|(_, it)| it.record.name != remote.name || it.record.qualifies_names);
            let record = PeerRecord {
                id: remote.id.clone(),
                qualifies_names,
                ..PeerRecord::default()
            };
            self.network.add_peer(self.network.last_peer + 1, record)
        };
        let known = &self.network.peers[peer];
        if known.record.is_replicamq != remote.is_replicamq && !known.is_idle() {
            return Err(Refusal::Unfit {
                reason: "another kind of broker is using this broker id".to_owned(),
            });
        }
        let record = PeerRecord {
            name: remote.name.clone(),
            url: remote.url.clone(),
            is_replicamq: remote.is_replicamq,
            owner: self.peer_owner(peer, connection, bridge)?,
            ..known.record.without_loss(true)
        };
        // A new record is written even if it has nothing but the id.
        if record != known.record || known.is_idle() {
            self.network.peers[peer].record = record;
            self.put_peer(peer);
        }
        // A restarted ActiveMQ has a new id.
        let namesakes = self.network.peers.iter();
        let namesakes = namesakes.filter(|(key, it)| *key != peer && it.record.name == remote.name);
        for key in namesakes.map(|(key, _)| key).collect::<Vec<_>>() {
            super::lost::dismiss(self, key);
        }
        Ok(peer)
    }

    /// The disconnected ActiveMQ broker that a bridge with a new id continues. ActiveMQ generates its id
    /// at each start, and a master and its slave differ in it, so the name has to identify the store.
    fn earlier_run(&self, bridge: &Bridge) -> Option<Key<Remote>> {
        let (network, remote) = (&self.network, &bridge.remote);
        let current = network.peers_by_id.get(&remote.id).copied();
        if remote.is_replicamq || !bridge.forwards() || current.is_some_and(|it| network.serves(it))
        {
            return None;
        }
        let same_name = network.peers.iter().filter(|(key, peer)| {
            let record = &peer.record;
            Some(*key) != current
                && !record.is_replicamq
                && record.name == remote.name
                && peer.links.is_empty()
                && !peer.durables.is_empty()
        });
        let same_name: Vec<_> = same_name.collect();
        let same_url = same_name.iter().find(|(_, it)| it.record.url == remote.url);
        let only = same_name.first().filter(|_| same_name.len() == 1);
        same_url.or(only).map(|(key, _)| *key)
    }

    /// Gives a peer a new id. The bridges that only receive from that id move to it.
    fn rename_peer(&mut self, peer: Key<Remote>, id: &str) {
        let current = self.network.peers_by_id.get(id).copied();
        let links = current
            .and_then(|current| self.delete_peer(current))
            .map(|it| it.links);
        let network = &mut self.network;
        let remote = &mut network.peers[peer];
        remote.links = links.unwrap_or_default();
        for link in &remote.links {
            network.links.entry(*link).and_modify(|it| it.peer = peer);
        }
        let old = std::mem::replace(&mut remote.record.id, id.to_owned());
        network.peers_by_id.remove(&old);
        network.peers_by_id.insert(id.to_owned(), peer);
        if remote.record.first_id.is_empty() {
            remote.record.first_id = old;
        }
        self.put_peer(peer);
        self.rename_in_paths(peer);
    }

    /// Broker ids are no secret, and a bridge that forwards to a peer can take or delete all that has
    /// been collected for it. So that belongs to the bridge's user, as a durable subscription does.
    /// This broker's own connectors are trusted to reach the right broker.
    fn peer_owner(
        &self,
        peer: Key<Remote>,
        connection: Key<Connection>,
        bridge: &Bridge,
    ) -> Result<String, Refusal> {
        let (network, known) = (&self.network, &self.network.peers[peer]);
        if !bridge.forwards() {
            return Ok(known.record.owner.clone());
        }
        if let Some(rights) = &self.clients.connections[connection].rights
            && network.serves(peer)
            && !bridge.is_dialer
            && !rights.may_act_for(&known.record.owner)
        {
            let target = format!("the bridge to broker {}", known.record.name);
            return Err(denied(rights, ClientAction::UseSubscription, target));
        }
        Ok(self.new_owner(connection))
    }

    pub(super) fn put_peer(&mut self, peer: Key<Remote>) {
        let Remote { number, record, .. } = &self.network.peers[peer];
        let key = keys::peer_key(*number);
        (self.outbox.encoder).put_encoded(&key, record, record.encoded_len());
    }

    fn make_room_for_peer(&mut self) -> Result<(), Refusal> {
        let network = &self.network;
        if network.peers.len() < PEERS_MAX {
            return Ok(());
        }
        let idle = network.peers.iter().filter(|(_, peer)| peer.is_idle());
        let oldest = idle.min_by_key(|(_, peer)| peer.number).map(|(key, _)| key);
        let deleted = oldest.and_then(|oldest| self.delete_peer(oldest));
        deleted.map(drop).ok_or(Refusal::LimitReached {
            what: "the number of remote brokers",
            limit: PEERS_MAX as u64,
            cure: "release those that no longer exist (replicamq network release)",
        })
    }

    /// It must have no streams and no durable subscriptions.
    fn delete_peer(&mut self, peer: Key<Remote>) -> Option<Remote> {
        let remote = self.network.peers.remove(peer)?;
        self.network.peers_by_id.remove(&remote.record.id);
        let number = remote.number;
        let [from, to] = [number, number + 1].map(|peer| keys::accepted_key(peer, "", ""));
        self.outbox.encoder.delete_range(&from, &to);
        self.outbox.encoder.delete(&keys::peer_key(number));
        Some(remote)
    }
}
