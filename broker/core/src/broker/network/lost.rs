//! Remembers the remote brokers whose bridges have closed, which only the dialing side could otherwise tell.

use std::collections::BTreeSet;

use crate::api::address::DestinationKind;
use crate::broker::Broker;
use crate::keyspace::network::PeerRecord;
use crate::pattern::Pattern;
use crate::state::network::{Link, Remote};
use crate::state::queue::feed::Feed;
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// The queues that a peer's record names.
const QUEUES_MAX: usize = 100;

/// The queues that one wildcard is compared with.
const MATCHES_MAX: usize = 1_000;

/// How long a lost peer is listed if no message waits for it.
const LISTED_MS: u64 = 86_400_000;

impl PeerRecord {
    /// The record of a peer that has a bridge again, or that is not expected to return.
    pub(super) fn without_loss(&self, is_expected: bool) -> Self {
        Self {
            is_expected,
            lost_ms: 0,
            lost_queues: Vec::new(),
            ..self.clone()
        }
    }
}

/// Notes the queues from which a closing bridge consumed. The bridge has left its peer's links.
pub(super) fn record_closing(broker: &mut Broker, link: &Link) {
    let network = &mut broker.network;
    let demands = link.demands.values().map(|it| &network.demands.all[*it]);
    let wanted = demands.filter(|it| it.wants_messages() && link.bridge.forwards());
    let queues = wanted.flat_map(|it| &it.destinations);
    let queues = queues.filter(|it| it.kind == DestinationKind::Queue && !it.is_temporary);
    let mut names: BTreeSet<String> = queues.map(|it| it.name.to_string()).collect();
    let peer = &mut network.peers[link.peer];
    names.extend(std::mem::take(&mut peer.record.lost_queues));
    peer.record.lost_queues = names.into_iter().take(QUEUES_MAX).collect();
    if peer.links.is_empty() {
        peer.record.lost_ms = broker.now_ms;
        broker.put_peer(link.peer);
    }
}

/// Stops reporting a peer that has no bridge.
pub(super) fn dismiss(broker: &mut Broker, key: Key<Remote>) {
    let peer = &mut broker.network.peers[key];
    if peer.record.is_expected && peer.links.is_empty() {
        peer.record = peer.record.without_loss(false);
        broker.put_peer(key);
    }
}

pub(in crate::broker) struct LostPeers<'a>(&'a Broker);

impl<'a> LostPeers<'a> {
    pub(in crate::broker) fn new(broker: &'a Broker) -> Self {
        Self(broker)
    }

    /// Whether operators see this peer.
    pub(super) fn is_listed(&self, peer: &Remote) -> bool {
        let since_ms = match peer.record.lost_ms {
            0 => self.0.expiry.first_ms,
            lost_ms => lost_ms,
        };
        let is_recent = self.0.now_ms < since_ms + LISTED_MS;
        !peer.is_idle() || peer.record.is_expected && (is_recent || self.stranded(peer) > 0)
    }

    /// The messages that wait without a consumer in the queues from which a lost peer consumed.
    pub(super) fn stranded(&self, peer: &Remote) -> u64 {
        let broker = self.0;
        let mut queues = BTreeSet::new();
        for name in lost_queues(peer) {
            queues.extend(broker.queues_by_name.get(name));
            if let Some(pattern) = wildcard(name) {
                let prefix = name.split(['*', '>']).next().unwrap_or_default();
                let later = broker.queues_by_name.after(Some(prefix)).take(MATCHES_MAX);
                queues.extend(
                    later
                        .filter(|(it, _)| pattern.matches(it))
                        .map(|(_, key)| *key),
                );
            }
        }
        let feeds = queues.into_iter().map(|it| &broker.feeds[it]);
        feeds
            .filter(|it| it.consumers.is_empty())
            .map(Feed::depth)
            .sum()
    }

    /// The name of a lost peer that consumed from this queue.
    pub(in crate::broker) fn consumer_of(&self, target: Target) -> Option<String> {
        let address = self.0.address(target);
        let is_wanted = |name: &String| {
            address.kind == DestinationKind::Queue
                && (name == address.name
                    || wildcard(name).is_some_and(|it| it.matches(address.name)))
        };
        let mut peers = self.0.network.peers.iter().map(|(_, it)| it);
        let peer = peers.find(|it| lost_queues(it).iter().any(is_wanted))?;
        Some(peer.record.name.clone())
    }
}

fn lost_queues(peer: &Remote) -> &[String] {
    if peer.links.is_empty() {
        &peer.record.lost_queues
    } else {
        &[]
    }
}

fn wildcard(name: &str) -> Option<Pattern> {
    crate::pattern::is_wild(name).then(|| Pattern::parse(name).ok())?
}
