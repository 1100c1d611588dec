//! The latest reports of the other nodes, and the conditions that follow from comparing them with this one.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use replicamq_quorum::{NodeHealth, NodeId, majority};

use super::conditions::{Condition, Conditions, Findings};

/// A smaller difference between two clocks is not a problem.
pub(crate) const CLOCK_DIFFERENCE_MS_MAX: u64 = 5_000;

/// A link's round trip is the shortest of this many, so that a busy moment does not count.
const ROUND_TRIPS: usize = 5;

#[derive(Debug, Default)]
pub(crate) struct Peer {
    pub(crate) findings: Findings,
    /// The peer's own round trip to a quorum.
    pub(crate) quorum_round_trip_ms: Option<u64>,
    /// A lower bound.
    pub(crate) clock_difference_ms: u64,
    /// The running nodes that the peer cannot reach.
    pub(crate) unreachable: Vec<String>,
    round_trips_ms: VecDeque<u64>,
}

impl Peer {
    #[cfg(feature = "rocksdb")]
    pub(crate) fn add_round_trip(&mut self, ms: u64) {
        self.round_trips_ms.push_front(ms);
        self.round_trips_ms.truncate(ROUND_TRIPS);
    }

    fn round_trip_ms(&self) -> Option<u64> {
        self.round_trips_ms
            .iter()
            .copied()
            .min()
            .filter(|_| self.round_trips_ms.len() == ROUND_TRIPS)
    }
}

/// What this node's polls, and the calls to it, have revealed. Each member's entry is a phrase for its problem.
#[derive(Debug, Default)]
pub(crate) struct PeerFaults {
    /// Members that run, and that this node cannot poll.
    pub(crate) unreachable: BTreeMap<NodeId, String>,
    /// Members at whose address a process with another token or cluster id answers.
    pub(crate) foreign: BTreeMap<NodeId, String>,
    /// Members under whose name another process has called.
    pub(crate) namesakes: BTreeMap<NodeId, String>,
}

#[derive(Debug, Default)]
pub(crate) struct Peers {
    pub(crate) faults: PeerFaults,
    /// The members that are registered in ZooKeeper. The others are reported as absent, not as unreachable.
    pub(crate) registered: BTreeSet<NodeId>,
    /// Holds only the nodes that answered their last poll.
    pub(crate) nodes: BTreeMap<NodeId, Peer>,
    pub(crate) quorum_round_trip_ms: Option<u64>,
}

impl Peers {
    fn of_registered<'a>(
        &'a self,
        faults: &'a BTreeMap<NodeId, String>,
    ) -> impl Iterator<Item = (&'a NodeId, &'a String)> {
        faults.iter().filter(|it| self.registered.contains(it.0))
    }

    /// The members whose place in ZooKeeper a foreign process has taken.
    pub(crate) fn displaced(&self) -> Vec<String> {
        let foreign = self.of_registered(&self.faults.foreign);
        foreign.map(|(node, _)| node.to_string()).collect()
    }

    /// The running members that do not answer this node, or refuse it.
    pub(crate) fn unreachable(&self) -> Vec<String> {
        let silent = self.of_registered(&self.faults.unreachable);
        let silent = silent.map(|(node, _)| node.to_string());
        silent.chain(self.displaced()).collect()
    }

    /// Each known pair of nodes of which the first cannot reach the second.
    pub(crate) fn broken_links(&self, own: &str) -> Vec<(String, String)> {
        let others = self.nodes.iter().flat_map(|(from, peer)| {
            let unreachable = peer.unreachable.iter();
            unreachable.map(move |to| (from.to_string(), to.clone()))
        });
        let unreachable = self.unreachable().into_iter();
        let own = unreachable.map(|to| (own.to_owned(), to));
        others.chain(own).collect()
    }

    fn assess_faults(&self, conditions: &mut Conditions) {
        let joined = |phrases: BTreeMap<&NodeId, &String>| {
            let phrases: Vec<&str> = phrases.into_values().map(String::as_str).collect();
            (!phrases.is_empty()).then(|| phrases.join("; "))
        };
        let unreachable = self.of_registered(&self.faults.unreachable);
        conditions.set(Condition::PeerUnreachable, joined(unreachable.collect()));
        // A registered process also calls, and the later entry for a name replaces the earlier one.
        let foreign = self.of_registered(&self.faults.foreign);
        let duplicates = self.faults.namesakes.iter().chain(foreign);
        conditions.set(Condition::DuplicateNodeName, joined(duplicates.collect()));
    }

    /// The difference between this node's clock and those of most other nodes.
    pub(crate) fn clock_difference_ms(&self) -> u64 {
        let mut all: Vec<_> = self
            .nodes
            .values()
            .map(|it| it.clock_difference_ms)
            .collect();
        all.sort_unstable();
        all.get(all.len().saturating_sub(1) / 2)
            .copied()
            .unwrap_or(0)
    }

    /// Updates this node's conditions, and returns the health of the `size` nodes as far as it is known.
    pub(crate) fn assess(
        &mut self,
        own: &NodeId,
        size: usize,
        conditions: &mut Conditions,
    ) -> BTreeMap<NodeId, NodeHealth> {
        self.assess_faults(conditions);
        let mut round_trips: Vec<_> = self
            .nodes
            .values()
            .filter_map(Peer::round_trip_ms)
            .chain([0])
            .collect();
        round_trips.sort_unstable();
        self.quorum_round_trip_ms = round_trips.get(majority(size) - 1).copied();
        let best_ms = self
            .nodes
            .values()
            .filter_map(|it| it.quorum_round_trip_ms)
            .min();
        let slow = self
            .quorum_round_trip_ms
            .zip(best_ms)
            .filter(|(own, best)| replicamq_quorum::is_slower(*own, *best));
        conditions.set(
            Condition::SlowLink,
            slow.map(|(ms, _)| format!("a round trip to a quorum takes {ms} ms")),
        );
        let difference =
            Some(self.clock_difference_ms()).filter(|ms| *ms > CLOCK_DIFFERENCE_MS_MAX);
        conditions.set(
            Condition::ClockDifference,
            difference.map(|ms| {
                format!(
                    "the clock differs from those of the other nodes by {} s",
                    (ms + 500) / 1_000
                )
            }),
        );
        let others = self
            .nodes
            .iter()
            .map(|(node, it)| (node.clone(), health(it.quorum_round_trip_ms, &it.findings)));
        others
            .chain([(
                own.clone(),
                health(self.quorum_round_trip_ms, &conditions.own),
            )])
            .collect()
    }
}

fn health(round_trip_ms: Option<u64>, findings: &Findings) -> NodeHealth {
    let impairs = |it: &Condition| {
        it.prevents_service() || matches!(it, Condition::SlowDisk | Condition::SlowLink)
    };
    NodeHealth {
        round_trip_ms,
        is_impaired: findings.keys().any(impairs),
    }
}
