//! Reports the network's status, and takes back the messages of a peer that is gone.

use std::sync::Arc;

use prost::Message as _;

use super::demand::is_static;
use super::distant_bridges;
use super::lost::{self, LostPeers};
use crate::api::address::DestinationKind;
use crate::api::admin::{Failure, Stall};
use crate::api::effect::Effect;
use crate::api::network::{
    BlockedDestination, BridgeStatus, NetworkStatus, PeerStatus, RemoteBroker,
};
use crate::broker::Broker;
use crate::state::network::stream::{Custody, Stream};
use crate::state::network::{Release, Remote};
use crate::state::transaction::{Copied, Target};
use crate::util::slab::Key;

const BLOCKED_SHOWN_MAX: usize = 20;

impl Broker {
    /// This broker's bridges and peers.
    pub fn network_status(&self) -> NetworkStatus {
        let network = &self.network;
        let peers = network.peers_by_id.values().copied();
        let peers = peers.filter(|peer| LostPeers::new(self).is_listed(&network.peers[*peer]));
        let paths = network.demands.all.iter();
        let identity = self.limits.identity.as_ref();
        NetworkStatus {
            broker_id: self.broker_id().unwrap_or_default().to_owned(),
            broker_name: identity.map(|it| it.name.clone()).unwrap_or_default(),
            peers: peers.map(|peer| self.peer_status(peer)).collect(),
            distant_bridges: distant_bridges(paths.map(|(_, it)| &it.relayed.path[..])),
        }
    }

    fn peer_status(&self, peer: Key<Remote>) -> PeerStatus {
        let network = &self.network;
        let remote = &network.peers[peer];
        let links = || remote.links.iter().map(|key| (*key, &network.links[key]));
        let bridges = links().map(|(key, link)| BridgeStatus {
            connection: link.id,
            name: link.bridge.options.name.clone(),
            is_dialer: link.bridge.is_dialer,
            is_duplex: link.bridge.options.duplex,
            peer: self.clients.connections[key].peer.clone(),
            connected_ms: self.clients.connections[key].connected_ms,
        });
        let demands = links().flat_map(|(_, link)| link.demands.values());
        let consumers = demands.filter(|key| network.demands.all[**key].wants_messages());
        let streams = remote.streams.iter().map(|key| &network.streams[*key]);
        let blocked = streams
            .filter(|stream| stream.is_stuck())
            .filter_map(|stream| {
                Some(BlockedDestination {
                    destination: stream.destination.to_string(),
                    reason: stream.blocked.as_ref()?.reason.clone(),
                    messages: stream.transfers.len() as u64,
                })
            });
        let denied = links().flat_map(|(_, link)| link.denied.values());
        let denied = denied.map(|(demand, reason)| BlockedDestination {
            destination: demand.destination.clone(),
            reason: format!("on this broker, {reason}"),
            messages: 0,
        });
        PeerStatus {
            remote: RemoteBroker {
                id: remote.record.id.clone(),
                name: remote.record.name.clone(),
                url: remote.record.url.clone(),
                is_replicamq: remote.record.is_replicamq,
            },
            bridges: bridges.collect(),
            has_duplicate_name: self.has_duplicate_name(peer),
            forwarded: remote.counters.forwarded,
            received: remote.counters.received,
            duplicates: remote.counters.duplicates,
            unconfirmed: remote.transfers.len() as u64,
            consumers: consumers.count() as u64,
            durables: remote.durables.len() as u64,
            collected: self.collected_for(peer),
            lost_ms: remote.record.lost_ms,
            stranded: LostPeers::new(self).stranded(remote),
            demand_received: remote.counters.demand_received,
            demand_sent: remote.counters.demand_sent,
            blocked: blocked.chain(denied).take(BLOCKED_SHOWN_MAX).collect(),
        }
    }

    fn collected_for(&self, peer: Key<Remote>) -> u64 {
        let streams = self.network.peers[peer].streams.iter();
        let streams = streams.filter(|key| self.network.streams[**key].has_proxy);
        let proxies = streams.filter_map(|key| self.proxy_of(*key));
        proxies.map(|proxy| self.depth_of(proxy)).sum()
    }

    /// The bridges that have taken messages of a destination and cannot deliver them.
    pub(in crate::broker) fn bridge_stalls(&self, target: Target) -> Vec<Stall> {
        let network = &self.network;
        let streams = network
            .streams_by_destination
            .get(&self.bridged_destination(target));
        let streams = streams.into_iter().flatten();
        let stalls = streams.filter_map(|(peer, key)| {
            let stream = &network.streams[*key];
            let refusal = stream.blocked.as_ref().map(|it| it.reason.clone());
            let is_stalled = refusal.is_some() || stream.link.is_none();
            (is_stalled && !stream.transfers.is_empty()).then(|| Stall::Bridge {
                broker: network.peers[*peer].record.name.clone(),
                messages: stream.transfers.len(),
                refusal,
            })
        });
        stalls.take(BLOCKED_SHOWN_MAX).collect()
    }

    /// Begins a release, which is answered once it is committed, with the number of messages that it
    /// has returned or discarded.
    ///
    /// The record of the transfers accepted from the peer stays, in case the peer does return.
    pub(in crate::broker) fn release_peer(
        &mut self,
        token: u64,
        broker: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Failure> {
        // A new master must have found the proxies before their subscriptions are deleted.
        self.forward_on(effects);
        let peer = self.find_peer(broker)?;
        let (network, remote) = (&self.network, &self.network.peers[peer]);
        let is_served = network.forwards_to(peer);
        let transfers = remote.transfers.iter().map(|(number, key)| (*key, *number));
        let mut release = Release {
            token,
            transfers: transfers
                .filter(|(key, _)| !is_served || network.streams[*key].is_stuck())
                .collect(),
            count: self.collected_for(peer),
        };
        // The connector of a static demand may have been removed while another one remains.
        let abandoned: Vec<_> = (remote.durables.iter())
            .filter(|(id, key)| {
                !is_served || (is_static(id) && network.demands.all[**key].link.is_none())
            })
            .map(|(id, _)| id.clone())
            .collect();
        if is_served && release.transfers.is_empty() && abandoned.is_empty() {
            return Err(Failure::Conflict(format!(
                "broker {broker:?} is connected and accepts its messages, so there is nothing to release"
            )));
        }
        for id in abandoned {
            self.delete_durable_demand(peer, &id);
        }
        lost::dismiss(self, peer);
        self.forward_on(effects);
        if is_served {
            release.count = release.count.saturating_sub(self.collected_for(peer));
        }
        self.network.releases.push_back(release);
        self.continue_releases(effects);
        Ok(())
    }

    /// By its id, or by its name if that is unique.
    fn find_peer(&self, broker: &str) -> Result<Key<Remote>, Failure> {
        let known = self
            .network
            .peers
            .iter()
            .filter(|(_, it)| LostPeers::new(self).is_listed(it));
        let is_meant = |it: &Remote| it.record.id == broker || it.record.name == broker;
        let found: Vec<_> = known.filter(|(_, it)| is_meant(it)).collect();
        match found[..] {
            [(peer, _)] => Ok(peer),
            [] => Err(Failure::NotFound(format!("remote broker {broker:?}"))),
            _ => Err(Failure::Conflict(format!(
                "several remote brokers are named {broker:?}: give the broker id"
            ))),
        }
    }

    /// Releases as many transfers as fit into the batch.
    pub(super) fn continue_releases(&mut self, effects: &mut Vec<Effect>) {
        while let Some(mut release) = self.network.releases.pop_front() {
            while !self.is_batch_full()
                && let Some((stream, number)) = release.transfers.pop_front()
            {
                release.count += u64::from(self.release_transfer(stream, number, effects));
            }
            self.hand_out_fresh(effects);
            if !release.transfers.is_empty() {
                self.outbox.urge();
                return self.network.releases.push_front(release);
            }
            self.answer_committed(release.token, release.count, effects);
        }
    }

    /// Puts a queue's message at the end of that queue, and discards a topic's. Returns false if the
    /// transfer has been confirmed meanwhile.
    fn release_transfer(
        &mut self,
        key: Key<Stream>,
        number: u64,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let Some(transfer) = self.remove_transfer(key, number) else {
            return false;
        };
        let stream = &self.network.streams[key];
        let destination = stream.destination.clone();
        if let Custody::Record = transfer.custody {
            // Until the commit, a new master could still send it, and a higher floor would lose it.
            self.network.peers[stream.peer].ready_batch = self.outbox.number();
        }
        if destination.kind == DestinationKind::Topic
            || destination.is_temporary
            || matches!(transfer.custody, Custody::Source(_))
        {
            self.return_or_discard(key, transfer);
            return true;
        }
        let known = self.queues_by_name.get(&destination.name);
        let queue = known.unwrap_or_else(|| self.make_queue(&destination.name));
        let message = Arc::unwrap_or_clone(transfer.message);
        let copy = Copied {
            target: Target::Queue(queue),
            encoded_bytes: message.encoded_len(),
            message,
        };
        self.publish_to(None, copy, effects);
        true
    }
}
