//! The state of a broker in a network of brokers: its bridges, its peers, their demand, and the
//! messages on their way to them.

pub(crate) mod accepted;
pub(crate) mod demands;
pub(crate) mod destination;
pub(crate) mod served;
pub(crate) mod stream;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use crate::api::ids::{ConnectionId, DeliveryId};
use crate::api::network::{Bridge, Demand, DemandId};
use crate::keyspace::network::PeerRecord;
use crate::state::connection::{Connection, Subscription};
use crate::state::mqtt::retained::Cursor;
use crate::state::queue::feed::Feed;
use crate::state::transaction::Target;
use crate::util::slab::{Key, Slab};
use accepted::Accepted;
use demands::{Demands, RemoteDemand};
use destination::{Destination, Filter};
use stream::{Stream, Transfer};

/// A connection that is a bridge.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) id: ConnectionId,
    pub(crate) peer: Key<Remote>,
    pub(crate) bridge: Bridge,
    pub(crate) filter: Filter,
    /// The remote consumers and temporary destinations, by the remote broker's ids.
    pub(crate) demands: BTreeMap<DemandId, Key<RemoteDemand>>,
    /// The demand that the bridge's user may not serve, with the reason. It is tried again after a reload.
    pub(crate) denied: BTreeMap<DemandId, (Demand, String)>,
    /// The stored durable subscriptions that the remote broker has not announced on this bridge.
    pub(crate) unannounced: BTreeSet<DemandId>,
    /// The remote broker has announced all its durable subscriptions. ActiveMQ never does.
    pub(crate) is_synchronized: bool,
    /// The demand that the remote broker knows of; `None` until it asks for it.
    pub(crate) announced: Option<BTreeMap<DemandId, Arc<Demand>>>,
    /// When an ignored demand was last logged.
    pub(crate) logged_ms: Option<u64>,
}

/// A broker with which this one has or had a bridge.
#[derive(Debug, Default)]
pub(crate) struct Remote {
    /// The number in its keys.
    pub(crate) number: u32,
    pub(crate) record: PeerRecord,
    pub(crate) links: BTreeSet<Key<Connection>>,
    pub(crate) durables: BTreeMap<DemandId, Key<RemoteDemand>>,
    pub(crate) last_durable: u64,
    pub(crate) streams: BTreeSet<Key<Stream>>,
    /// The streams of its unconfirmed transfers, by number.
    pub(crate) transfers: BTreeMap<u64, Key<Stream>>,
    /// The unused numbers start here and end at the record's `numbers_end`.
    pub(crate) next_number: u64,
    /// Nothing is sent to it before this batch is committed.
    pub(crate) ready_batch: u64,
    /// By user, so that one user cannot make the messages of another count as duplicates.
    pub(crate) accepted: BTreeMap<String, Accepted>,
    pub(crate) counters: Counters,
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) forwarded: u64,
    pub(crate) received: u64,
    pub(crate) duplicates: u64,
    pub(crate) demand_received: u64,
    pub(crate) demand_sent: u64,
}

impl Remote {
    /// Whether nothing but the record of its accepted transfers is left.
    pub(crate) fn is_idle(&self) -> bool {
        self.links.is_empty() && self.streams.is_empty() && self.durables.is_empty()
    }
}

/// A change of this broker's demand.
#[derive(Debug)]
pub(crate) enum Announcement {
    Added(Arc<Demand>),
    Removed(DemandId),
    Synchronized(Key<Connection>),
}

/// An operator's request to take back the transfers of some streams.
#[derive(Debug)]
pub(crate) struct Release {
    pub(crate) token: u64,
    pub(crate) transfers: VecDeque<(Key<Stream>, u64)>,
    pub(crate) count: u64,
}

/// The progress of a queue's `replay_delay`.
#[derive(Debug)]
pub(crate) struct ReplayClock {
    /// Messages that arrived by this time may be replayed.
    pub(crate) cutoff_ms: u64,
    /// The queue's count of arrivals, and when a change of it was last seen.
    pub(crate) enqueued: u64,
    pub(crate) last_arrival_ms: u64,
}

/// The retained messages that a remote consumer has yet to get.
#[derive(Debug)]
pub(crate) struct Recovery {
    pub(crate) cursor: Cursor,
    /// The transfer numbers of its last page.
    pub(crate) sent: Range<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct Network {
    pub(crate) links: BTreeMap<Key<Connection>, Link>,
    pub(crate) peers: Slab<Remote>,
    pub(crate) peers_by_id: BTreeMap<String, Key<Remote>>,
    pub(crate) last_peer: u32,
    pub(crate) demands: Demands,
    pub(crate) streams: Slab<Stream>,
    pub(crate) streams_by_destination: BTreeMap<Destination, BTreeMap<Key<Remote>, Key<Stream>>>,
    /// The memory of all transfers.
    pub(crate) bytes: usize,
    pub(crate) last_subscription: u64,
    /// The destinations that are kept because a remote consumer names them.
    pub(crate) held: BTreeSet<Target>,
    pub(crate) replay_clocks: BTreeMap<Key<Feed>, ReplayClock>,
    /// Remote temporary destinations that are kept without a demand, and until when.
    pub(crate) lingering: BTreeMap<Destination, u64>,
    /// In order, each with the batch that must be committed first.
    pub(crate) announcements: VecDeque<(u64, Announcement)>,
    /// The destinations whose subscriptions must be brought in line with the demand.
    pub(crate) stale: BTreeSet<Destination>,
    /// Deliveries to forwarding subscriptions that have not become transfers yet.
    pub(crate) arrived: VecDeque<(Key<Subscription>, DeliveryId)>,
    /// The streams that may be able to send or take more now, after the next commit, and after a pause.
    pub(crate) stirred: BTreeSet<Key<Stream>>,
    pub(crate) committing: BTreeSet<Key<Stream>>,
    pub(crate) paused: BTreeSet<Key<Stream>>,
    /// The peers with accepted numbers for the batch being built.
    pub(crate) dirty: BTreeSet<Key<Remote>>,
    pub(crate) releases: VecDeque<Release>,
    pub(crate) recoveries: BTreeMap<Key<RemoteDemand>, Recovery>,
    /// The recovery that had the last turn.
    pub(crate) last_recovery: Option<Key<RemoteDemand>>,
}

impl Network {
    /// Whether this broker knows no other.
    pub(crate) fn is_unused(&self) -> bool {
        self.peers_by_id.is_empty()
    }

    pub(crate) fn knows_activemq(&self) -> bool {
        self.peers.iter().any(|(_, peer)| !peer.record.is_replicamq)
    }

    pub(crate) fn is_watched(&self) -> bool {
        self.links.values().any(|link| link.announced.is_some())
    }

    /// Whether the remote broker has confirmed a durable subscription as part of a complete list. A
    /// subscription beyond that broker may have changed behind a bridge that is down.
    pub(crate) fn is_current(&self, durable: &RemoteDemand) -> bool {
        let link = durable.link.and_then(|key| self.links.get(&key));
        link.is_some_and(|link| link.is_synchronized) && durable.relayed.path.len() == 1
    }

    /// Whether a bridge carries messages to this peer.
    pub(crate) fn forwards_to(&self, peer: Key<Remote>) -> bool {
        let mut links = self.peers[peer].links.iter();
        links.any(|key| self.links[key].bridge.forwards())
    }

    /// Whether messages are forwarded to this peer, or kept for it.
    pub(crate) fn serves(&self, peer: Key<Remote>) -> bool {
        let remote = &self.peers[peer];
        self.forwards_to(peer) || !remote.streams.is_empty() || !remote.durables.is_empty()
    }

    pub(crate) fn add_peer(&mut self, number: u32, record: PeerRecord) -> Key<Remote> {
        self.last_peer = self.last_peer.max(number);
        let id = record.id.clone();
        let key = self.peers.insert(Remote {
            number,
            next_number: record.numbers_end,
            record,
            ..Remote::default()
        });
        self.peers_by_id.insert(id, key);
        key
    }

    /// Finds or creates a stream.
    pub(crate) fn stream(&mut self, peer: Key<Remote>, destination: &Destination) -> Key<Stream> {
        let streams = self.streams_by_destination.entry(destination.clone());
        *streams.or_default().entry(peer).or_insert_with(|| {
            let key = self.streams.insert(Stream::new(peer, destination.clone()));
            self.peers[peer].streams.insert(key);
            key
        })
    }

    pub(crate) fn insert_transfer(&mut self, key: Key<Stream>, number: u64, transfer: Transfer) {
        let stream = &mut self.streams[key];
        self.bytes += transfer.bytes;
        self.peers[stream.peer].transfers.insert(number, key);
        stream.insert(number, transfer);
    }

    pub(crate) fn remove_stream(&mut self, key: Key<Stream>) {
        let Some(stream) = self.streams.remove(key) else {
            return;
        };
        self.peers[stream.peer].streams.remove(&key);
        if let Some(streams) = self.streams_by_destination.get_mut(&stream.destination) {
            streams.remove(&stream.peer);
            if streams.is_empty() {
                self.streams_by_destination.remove(&stream.destination);
            }
        }
    }

    /// Whether a sender that finds no space is refused instead of blocked. A ReplicaMQ broker sends
    /// the message again, so nothing has to wait in this broker's memory.
    pub(crate) fn retries(&self, connection: Key<Connection>) -> bool {
        (self.links.get(&connection)).is_some_and(|link| link.bridge.remote.is_replicamq)
    }

    /// Whether a remote temporary destination is still needed.
    pub(crate) fn keeps(&self, destination: &Destination) -> bool {
        self.lingering.contains_key(destination)
            || self.demands.naming(destination).next().is_some()
    }
}
