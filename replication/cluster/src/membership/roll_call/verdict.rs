//! Decides from the members' declarations whether a node may found a cluster. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The content of a `founding-N` znode: a running node states that its directory belongs to no cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::membership) struct Declaration {
    pub(super) node: String,
    pub(super) incarnation: String,
    /// The node's key `members`.
    pub(super) members: BTreeSet<String>,
    /// False for a directory that has lost its identity but not its data.
    pub(super) empty: bool,
    /// The highest `N` that the node has read. A znode outlives its process, so this is the proof that the node was
    /// still running when the others declared.
    pub(super) seen: Option<i64>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Every member is empty.
    Found,
    /// No member knows the cluster's id, but one has data. No node may vote until an operator accepts a directory.
    Recreate,
    /// These members may have data.
    WaitFor(Vec<String>),
    /// The node is not in its own list.
    Unlisted,
    /// The list has fewer names than the cluster has nodes.
    Incomplete,
}

/// `declared` has the declarations by their `N`. Where the members' lists differ, every node in any of them counts.
pub(super) fn decide(
    own: &Declaration,
    replicas: usize,
    declared: &BTreeMap<i64, Declaration>,
) -> Verdict {
    if !own.members.contains(&own.node) {
        return Verdict::Unlisted;
    }
    if own.members.len() < replicas {
        return Verdict::Incomplete;
    }
    let (mut present, mut missing) = (BTreeMap::new(), BTreeSet::new());
    let mut required: Vec<&String> = own.members.iter().collect();
    while let Some(node) = required.pop() {
        let Some(newest) = declared.iter().rfind(|(_, one)| one.node == *node) else {
            missing.insert(node);
            continue;
        };
        if present.insert(node, newest).is_none() {
            required.extend(&newest.1.members);
        }
    }
    if missing.is_empty() {
        let last = present.values().map(|(number, _)| **number).max();
        let stale = present.values().filter(|(_, one)| one.seen < last);
        missing.extend(stale.map(|(_, one)| &one.node));
    }
    if !missing.is_empty() {
        Verdict::WaitFor(missing.into_iter().cloned().collect())
    } else if present.values().all(|(_, one)| one.empty) {
        Verdict::Found
    } else {
        Verdict::Recreate
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter of `members` is a node.
    fn says(node: &str, members: &str, seen: i64) -> Declaration {
        Declaration {
            node: node.to_owned(),
            incarnation: String::new(),
            members: members.chars().map(String::from).collect(),
            empty: true,
            seen: Some(seen),
        }
    }

    /// The verdict of the first node.
    fn verdict(all: &[Declaration]) -> Verdict {
        decide(&all[0], 3, &(0..).zip(all.iter().cloned()).collect())
    }

    fn wait_for(nodes: &str) -> Verdict {
        Verdict::WaitFor(nodes.chars().map(String::from).collect())
    }

    #[test]
    fn every_member_must_be_empty() {
        let mut all = ["a", "x", "b", "c"].map(|node| says(node, "abc", 3));
        assert_eq!(verdict(&all[..2]), wait_for("bc"));
        assert_eq!(verdict(&all[..3]), wait_for("c"));
        assert_eq!(verdict(&all), Verdict::Found);
        all[3].empty = false;
        assert_eq!(verdict(&all), Verdict::Recreate);
    }

    #[test]
    fn the_declaration_of_a_dead_process_does_not_count() {
        let all = [("a", 3), ("b", 1), ("c", 3), ("b", 3)];
        let all = all.map(|(node, seen)| says(node, "abc", seen));
        assert_eq!(verdict(&all[..3]), wait_for("b"));
        assert_eq!(verdict(&all), Verdict::Found);
    }

    #[test]
    fn one_current_list_makes_up_for_outdated_ones() {
        let all = [("a", "abc"), ("b", "abc"), ("c", "abcde")];
        let all = all.map(|(node, members)| says(node, members, 2));
        assert_eq!(verdict(&all), wait_for("de"));
    }

    #[test]
    fn a_wrong_list_founds_nothing() {
        let all = ["x", "a", "b", "c"].map(|node| says(node, "abc", 3));
        assert_eq!(verdict(&all), Verdict::Unlisted);
        let all = ["a", "b"].map(|node| says(node, "ab", 1));
        assert_eq!(verdict(&all), Verdict::Incomplete);
    }
}
