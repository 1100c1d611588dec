//! The latest reports of the other nodes, and the conditions that follow from comparing them with this one.

use std::collections::{BTreeMap, VecDeque};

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

/// Holds only the nodes that answered their last poll.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    pub(crate) nodes: BTreeMap<NodeId, Peer>,
    pub(crate) quorum_round_trip_ms: Option<u64>,
}

impl Peers {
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
