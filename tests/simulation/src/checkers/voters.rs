//! The voter set changes by one node at a time, after the previous set and an entry of the master's own epoch are on a quorum.

use std::collections::BTreeSet;

use replicamq_quorum::{NodeId, Position, VoterSet, majority};

use super::{Verdict, violation};
use crate::node::Node;

const NAME: &str = "voters";

/// The nodes of which `machine` needs a majority, by its log and not by what its state machine believes.
pub(super) fn of<'a>(nodes: &'a [Node], machine: &Node) -> Vec<&'a Node> {
    let set = machine.voters();
    let votes = |node: &&Node| match &set {
        Some(set) => set.nodes.contains(&node.name),
        None => node.is_original.unwrap_or(node.place),
    };
    nodes.iter().filter(votes).collect()
}

pub(super) fn selected(machine: &Node) -> Verdict {
    let Some(process) = &machine.process else {
        return Ok(());
    };
    let (used, logged) = (process.quorum().logged_voters(), process.voter_sets.last());
    if used == logged {
        return Ok(());
    }
    let name = &machine.name;
    violation(
        NAME,
        format!("{name} uses {used:?}, but its log has {logged:?}"),
    )
}

/// A master is about to append `set`.
pub(super) fn proposes(nodes: &[Node], machine: &Node, set: &VoterSet) -> Verdict {
    let before = of(nodes, machine);
    let names: BTreeSet<NodeId> = before.iter().map(|node| node.name.clone()).collect();
    let (name, epoch) = (&machine.name, set.position.epoch);
    if names.symmetric_difference(&set.nodes).count() > 1 || !set.nodes.contains(name) {
        return violation(NAME, format!("{name} changes {names:?} to {set}"));
    }
    let previous = machine
        .voters()
        .map_or(Position::default(), |set| set.position);
    let holds = |node: &&&Node| {
        let log = &node.disk.durable.log;
        node.disk.lost || (log.last().epoch >= epoch && log.last() >= previous)
    };
    if before.iter().filter(holds).count() < majority(before.len()) {
        return violation(
            NAME,
            format!("{name} appends {set:?} before {previous} and an own entry are on a quorum"),
        );
    }
    let mut added = nodes
        .iter()
        .filter(|node| set.nodes.contains(&node.name) && !names.contains(&node.name));
    match added.find(|node| !node.has_caught_up && node.disk.durable.log.last().epoch < epoch) {
        Some(node) => violation(NAME, format!("{} votes before it has caught up", node.name)),
        None => Ok(()),
    }
}
