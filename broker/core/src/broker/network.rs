//! Networks of brokers. A bridge is a connection whose session speaks for another broker.
//!
//! `announce` tells each bridge about the consumers that this broker can reach. `demand` keeps what
//! the bridges announce, and `route` turns that into local subscriptions, one stream for each
//! destination and peer. `transfer` sends what those subscriptions get, and `receive` is its other end.
//!
//! The rest of the broker only records what has changed. [`Broker::forward_on`] does the work at the
//! end of each event, when no other code holds the key of a subscription or a destination.

mod announce;
mod copies;
mod demand;
pub(super) mod lost;
mod operate;
mod peer;
mod receive;
mod replay;
mod restore;
mod retained;
mod route;
mod temporary;
mod transfer;

use std::collections::{BTreeMap, BTreeSet};

use crate::api::effect::{Effect, Note};
use crate::api::network::{Bridge, BridgeCommand, BridgeNote, RemoteBroker};
use crate::api::refusal::Refusal;
use crate::broker::Broker;
use crate::state::connection::Connection;
use crate::state::network::destination::{Destination, Filter};
use crate::state::network::{Link, Remote};
use crate::state::outbox::Safe;
use crate::state::transaction::Target;
use crate::util::slab::Key;

pub(super) use restore::StoredNetwork;

/// A problem that lasts is logged again after this time.
const LOG_INTERVAL_MS: u64 = 60_000;

impl Broker {
    pub(super) fn bridge_command(
        &mut self,
        connection: Key<Connection>,
        command: BridgeCommand,
        effects: &mut Vec<Effect>,
    ) -> Result<Safe, Refusal> {
        let link = self.network.links.get(&connection);
        let forwards = link.is_some_and(|link| link.bridge.forwards());
        let receives = link.is_some_and(|link| link.bridge.receives());
        match command {
            BridgeCommand::Open { bridge, .. } if link.is_none() => {
                self.open_bridge(connection, bridge, effects)?;
            }
            BridgeCommand::Watch if receives => self.watch(connection, effects)?,
            BridgeCommand::Receive {
                message,
                numbers,
                receipt,
            } if receives => return self.receive(connection, (message, numbers, receipt), effects),
            BridgeCommand::Added(demand) if forwards => {
                self.add_demand(connection, demand, effects);
            }
            BridgeCommand::Removed(id) if forwards => self.remove_demand(connection, &id),
            BridgeCommand::Synchronized if forwards => self.synchronize(connection),
            BridgeCommand::Confirmed(number) if forwards => self.confirm(connection, number),
            BridgeCommand::Refused { number, reason } if forwards => {
                self.note_refusal(connection, (number, reason), effects);
            }
            BridgeCommand::Open { .. }
            | BridgeCommand::Watch
            | BridgeCommand::Receive { .. }
            | BridgeCommand::Added(_)
            | BridgeCommand::Removed(_)
            | BridgeCommand::Synchronized
            | BridgeCommand::Confirmed(_)
            | BridgeCommand::Refused { .. } => {
                return Err(Refusal::Unfit {
                    reason: "this connection is not a bridge in that direction".to_owned(),
                });
            }
        }
        Ok(Safe::Now)
    }

    fn open_bridge(
        &mut self,
        connection: Key<Connection>,
        bridge: Bridge,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        let RemoteBroker { id, name, url, .. } = &bridge.remote;
        for text in [id, name, url, &bridge.options.name] {
            self.check_name("the length of a bridge's broker id, name or URL", text)?;
        }
        if id.is_empty() || self.broker_id().is_none_or(|own| own == id) {
            return Err(Refusal::Unfit {
                reason: "a bridge needs two brokers with different ids".to_owned(),
            });
        }
        if bridge.receives() && !bridge.options.static_bridge {
            self.authorize_watch(connection)?;
        }
        let peer = self.admit_peer(connection, &bridge)?;
        let remote = &mut self.network.peers[peer];
        remote.links.insert(connection);
        let link = Link {
            id: self.clients.connections[connection].id,
            peer,
            filter: Filter::new(&bridge.options),
            demands: BTreeMap::new(),
            denied: BTreeMap::new(),
            unannounced: remote.durables.keys().cloned().collect(),
            is_synchronized: false,
            announced: None,
            logged_ms: None,
            bridge,
        };
        let forwards = link.bridge.forwards();
        self.network.links.insert(connection, link);
        if self.has_duplicate_name(peer) {
            let name = self.network.peers[peer].record.name.clone();
            effects.push(note(BridgeNote::DuplicateName { name }));
        }
        if forwards {
            self.restore_demand_of(connection, effects);
            let network = &mut self.network;
            network.stirred.extend(&network.peers[peer].streams);
        }
        Ok(())
    }

    fn has_duplicate_name(&self, peer: Key<Remote>) -> bool {
        let network = &self.network;
        let name = &network.peers[peer].record.name;
        let is_other = |link: &Link| link.peer != peer && link.bridge.remote.name == *name;
        let own = self.limits.identity.as_ref();
        !network.peers[peer].links.is_empty()
            && (own.is_some_and(|own| own.name == *name) || network.links.values().any(is_other))
    }

    /// A connection ends, after its subscriptions have. Nothing happens unless it is a bridge.
    pub(super) fn close_bridge(&mut self, connection: Key<Connection>) {
        let Some(link) = self.network.links.remove(&connection) else {
            return;
        };
        self.network.peers[link.peer].links.remove(&connection);
        lost::record_closing(self, &link);
        self.drop_demand_of(connection, &link);
        let network = &mut self.network;
        for key in &network.peers[link.peer].streams {
            if network.streams[*key].link == Some(connection) {
                network.streams[*key].unlink();
                network.stirred.insert(*key);
            }
        }
    }

    /// Brings announcements, subscriptions and transfers up to date with what has happened.
    pub(super) fn forward_on(&mut self, effects: &mut Vec<Effect>) {
        if self.network.is_unused() {
            return;
        }
        self.send_retained();
        loop {
            self.take_arrivals(effects);
            if let Some(destination) = self.network.stale.pop_first() {
                self.route_stale(&destination, effects);
                self.evict_destinations();
            } else if let Some(stream) = self.network.stirred.pop_first() {
                // A reply destination is announced before the request that names it is sent.
                self.send_announcements(effects);
                self.advance(stream, effects);
            } else {
                return self.send_announcements(effects);
            }
        }
    }

    pub(super) fn network_committed(&mut self, effects: &mut Vec<Effect>) {
        let network = &mut self.network;
        network.stirred.append(&mut network.committing);
        self.continue_releases(effects);
    }

    pub(super) fn network_tick(&mut self, effects: &mut Vec<Effect>) {
        let network = &mut self.network;
        network.stirred.append(&mut network.paused);
        self.forward_on(effects);
    }

    /// Housekeeping that can wait for the expiry interval.
    pub(super) fn tidy_network(&mut self) {
        self.end_lingering();
        self.advance_replay_clocks();
        self.prune_accepted();
    }

    pub(super) fn bridged_destination(&self, target: Target) -> Destination {
        Destination::new(self.address(target), self.is_temporary(target))
    }
}

fn note(note: BridgeNote) -> Effect {
    Effect::Note(Note::Bridge(note))
}

/// Whether a problem is to be logged now, which is then remembered in `logged_ms`.
fn is_news(logged_ms: &mut Option<u64>, now_ms: u64) -> bool {
    let is_due = logged_ms.is_none_or(|ms| now_ms.abs_diff(ms) >= LOG_INTERVAL_MS);
    if is_due {
        *logged_ms = Some(now_ms);
    }
    is_due
}

/// The bridges between other brokers that the paths of remote demand reveal.
fn distant_bridges<'a>(paths: impl Iterator<Item = &'a [String]>) -> Vec<(String, String)> {
    let hops: BTreeSet<(&String, &String)> = paths
        .flat_map(|path| path.iter().skip(1).zip(path))
        .collect();
    let owned = hops
        .into_iter()
        .map(|(from, to)| (from.clone(), to.clone()));
    owned.collect()
}
