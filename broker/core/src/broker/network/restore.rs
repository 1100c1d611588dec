//! Loads the peers, their durable subscriptions and their transfers when a mastership begins.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::Message;

use super::demand::destinations;
use crate::broker::Broker;
use crate::keyspace::Damage;
use crate::keyspace::message::parse_value;
use crate::keyspace::network::{self as keys, Accepted, DurableRecord, PeerRecord};
use crate::state::entry::{Entry, Held};
use crate::state::network::destination::Destination;
use crate::state::network::stream::{Custody, Transfer};

/// The stored records, by the number of their peer.
#[derive(Debug, Default)]
pub(in crate::broker) struct StoredNetwork {
    peers: BTreeMap<u32, StoredPeer>,
}

#[derive(Debug, Default)]
struct StoredPeer {
    record: PeerRecord,
    durables: Vec<(u64, DurableRecord)>,
    transfers: Vec<(u64, Destination, Message)>,
    accepted: Vec<Accepted>,
}

impl StoredNetwork {
    /// A peer's own record must come before its others.
    pub(in crate::broker) fn add(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        match key.first().copied() {
            Some(keys::PEER_KIND) => {
                let (number, record) = keys::parse_peer(key, value)?;
                self.peers.entry(number).or_default().record = record;
            }
            Some(kind @ keys::DURABLE_KIND) => {
                let (peer, number) = keys::parse_numbered(kind, key)?;
                let record = DurableRecord::decode(value).ok();
                let record = record
                    .filter(|it| !it.path.is_empty())
                    .ok_or(Damage::Value)?;
                self.peer(peer)?.durables.push((number, record));
            }
            Some(kind @ keys::TRANSFER_KIND) => {
                let (peer, number) = keys::parse_numbered(kind, key)?;
                let message = parse_value(value)?;
                let named = destinations(&message.destination, usize::MAX).ok();
                let destination = named.and_then(|mut all| all.pop()).ok_or(Damage::Value)?;
                self.peer(peer)?
                    .transfers
                    .push((number, destination, message));
            }
            _ => {
                let accepted = keys::parse_accepted(key, &value)?;
                self.peer(accepted.peer)?.accepted.push(accepted);
            }
        }
        Ok(())
    }

    fn peer(&mut self, number: u32) -> Result<&mut StoredPeer, Damage> {
        self.peers.get_mut(&number).ok_or(Damage::Key)
    }
}

impl Broker {
    pub(in crate::broker) fn restore_network(&mut self, stored: StoredNetwork) {
        for (number, stored) in stored.peers {
            let peer = self.network.add_peer(number, stored.record);
            for (number, record) in stored.durables {
                self.insert_durable_demand((peer, None), number, record);
            }
            for (number, destination, mut message) in stored.transfers {
                self.outbox.encoder.bodies.pin(&mut message);
                let encoded_bytes = message.encoded_len();
                let entry = Entry::new(number, Arc::new(message), encoded_bytes, Held::Stored);
                let transfer = Transfer {
                    bytes: entry.outstanding_bytes(),
                    message: entry.message,
                    batch: 0,
                    custody: Custody::Record,
                    is_in_flight: false,
                };
                let stream = self.network.stream(peer, &destination);
                self.network.insert_transfer(stream, number, transfer);
            }
            for one in stored.accepted {
                let accepted = self.network.peers[peer].accepted.entry(one.user);
                accepted.or_default().restore(one.destination, one.number);
            }
        }
    }
}
