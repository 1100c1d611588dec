//! The voter set of a resized cluster: its log entry, and the change that an operator has requested.
//!
//! The entry is a protobuf message whose only field has number 2 and holds the node names, separated by commas.
//! The broker's batches start with field 1, so the first byte tells the two apart.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;

use crate::{Entry, Epoch, NodeId, Position, Sequence};

/// Field 2, length-delimited.
const TAG: u8 = 0x12;

/// The voting members of a cluster from one log position on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoterSet {
    /// The position of its entry. The default position marks a set that is not known to be committed.
    pub position: Position,
    /// Never empty.
    pub nodes: BTreeSet<NodeId>,
}

impl VoterSet {
    /// The set that `entry` holds, unless it is an ordinary batch.
    #[must_use]
    pub fn of(entry: &Entry) -> Option<Self> {
        let (&TAG, rest) = entry.batch.split_first()? else {
            return None;
        };
        let length_bytes = rest.iter().position(|byte| *byte < 0x80)? + 1;
        let names = str::from_utf8(&rest[length_bytes..]).ok()?;
        let set = Self {
            position: entry.position,
            nodes: names.split(',').map(NodeId::new).collect(),
        };
        let is_named = set.nodes.iter().all(|node| !node.as_str().is_empty());
        (is_named && encode(&set.nodes) == entry.batch).then_some(set)
    }

    /// The inverse of [`VoterSet::of`].
    #[must_use]
    pub fn entry(&self) -> Entry {
        Entry {
            position: self.position,
            batch: encode(&self.nodes),
        }
    }
}

impl fmt::Display for VoterSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&join(&self.nodes, ", "))
    }
}

fn join(nodes: &BTreeSet<NodeId>, separator: &str) -> String {
    let names: Vec<&str> = nodes.iter().map(NodeId::as_str).collect();
    names.join(separator)
}

pub(crate) fn encode(nodes: &BTreeSet<NodeId>) -> Bytes {
    let names = join(nodes, ",");
    let mut batch = vec![TAG];
    let mut length = names.len();
    while length >= 0x80 {
        batch.push(length.to_le_bytes()[0] | 0x80);
        length >>= 7;
    }
    batch.push(length.to_le_bytes()[0]);
    batch.extend(names.bytes());
    batch.into()
}

/// ZooKeeper's record of a resized cluster. It decides who may register, and never who votes on a node whose own
/// log has a voter set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resizing {
    /// The set that a master last published.
    pub voters: VoterSet,
    /// That master's epoch. A later set of an earlier epoch was never committed.
    pub epoch: Epoch,
    /// A node that is to vote once it has caught up.
    pub add: Option<NodeId>,
    /// A node that is to leave. It does so before `add` joins.
    pub remove: Option<NodeId>,
}

impl Resizing {
    /// The record of a cluster for which no master has published a set yet.
    #[must_use]
    pub fn unpublished(nodes: BTreeSet<NodeId>) -> Self {
        Self {
            voters: VoterSet {
                position: Position::default(),
                nodes,
            },
            epoch: Epoch::default(),
            add: None,
            remove: None,
        }
    }

    /// The record once the master of `epoch` has published `committed`. It keeps the unfinished part of the request, unless the
    /// request was made for another set, as after ZooKeeper was restored from a backup.
    #[must_use]
    pub fn after(&self, committed: &VoterSet, epoch: Epoch) -> Self {
        let known = &self.voters;
        let is_current = if known.nodes == committed.nodes {
            [committed.position, Position::default()].contains(&known.position)
        } else {
            let mut changed = known.nodes.symmetric_difference(&committed.nodes);
            changed.all(|node| [&self.add, &self.remove].contains(&&Some(node.clone())))
        };
        let unfinished = |node: &Option<NodeId>, is_voter: bool| {
            let node = node.clone();
            node.filter(|node| is_current && committed.nodes.contains(node) == is_voter)
        };
        Self {
            voters: committed.clone(),
            epoch,
            add: unfinished(&self.add, false),
            remove: unfinished(&self.remove, true),
        }
    }

    /// Whether `node` is a voter or is being added.
    #[must_use]
    pub fn includes(&self, node: &NodeId) -> bool {
        self.voters.nodes.contains(node) || self.add.as_ref() == Some(node)
    }

    /// Whether `node`, whose log has the set `own`, may register. A record that may be outdated refuses no node,
    /// because the next election might need it.
    #[must_use]
    pub fn admits(&self, node: &NodeId, own: Option<&VoterSet>) -> bool {
        let published = self.voters.position;
        self.includes(node)
            || published == Position::default()
            || own.is_some_and(|own| own.position > published && own.position.epoch >= self.epoch)
    }
}

/// The sets of one log, oldest first: the last committed one and all that follow it.
#[derive(Debug, Clone, Default)]
pub(crate) struct VoterLog {
    sets: Vec<VoterSet>,
    has_changed: bool,
}

impl VoterLog {
    pub(crate) fn new(sets: Vec<VoterSet>) -> Self {
        Self {
            sets,
            has_changed: false,
        }
    }

    pub(crate) fn last(&self) -> Option<&VoterSet> {
        self.sets.last()
    }

    pub(crate) fn has_committed(&self, committed: Sequence) -> bool {
        let first = self.sets.first();
        first.is_some_and(|set| set.position.sequence <= committed)
    }

    pub(crate) fn append(&mut self, entry: &Entry, committed: Sequence) {
        let Some(set) = VoterSet::of(entry) else {
            return;
        };
        let settled = self
            .sets
            .partition_point(|set| set.position.sequence <= committed);
        self.sets.drain(..settled.saturating_sub(1));
        self.sets.push(set);
        self.has_changed = true;
    }

    pub(crate) fn truncate(&mut self, keep: Sequence) {
        self.sets.retain(|set| set.position.sequence <= keep);
        self.has_changed = true;
    }

    /// Whether the last set may have changed since the previous call.
    pub(crate) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(sequence: u64, names: &str) -> VoterSet {
        VoterSet {
            position: Position::new(u64::from(sequence > 0), sequence),
            nodes: names.split(' ').map(NodeId::new).collect(),
        }
    }

    fn record(voters: VoterSet, add: &str, remove: &str) -> Resizing {
        let node = |name: &str| (!name.is_empty()).then(|| NodeId::new(name));
        Resizing {
            voters,
            epoch: Epoch(1),
            add: node(add),
            remove: node(remove),
        }
    }

    #[test]
    fn an_entry_has_a_fixed_encoding_and_only_that_one_is_read() {
        assert_eq!(set(4, "b a").entry().batch, &b"\x12\x03a,b"[..]);
        for length in [1, 125, 126, 127, 20_000] {
            let written = set(4, &format!("a {}", "n".repeat(length)));
            let entry = written.entry();
            assert_eq!(VoterSet::of(&entry), Some(written));
            for end in 0..entry.batch.len().min(200) {
                let batch = entry.batch.slice(..end);
                assert_eq!(VoterSet::of(&Entry { batch, ..entry }), None);
            }
        }
        for batch in ["\x0a\x03a,b", "\x12\x03b,a", "\x12\x02,a", "\x12\x00"] {
            let (position, batch) = (Position::new(1, 1), batch.into());
            assert_eq!(VoterSet::of(&Entry { position, batch }), None);
        }
    }

    #[test]
    fn publishing_keeps_only_the_unfinished_part_of_a_current_request() {
        let three = || set(5, "a b c");
        for (before, committed, add, remove) in [
            (record(set(0, "a b c"), "d", ""), three(), "d", ""),
            (record(three(), "d", ""), set(9, "a b c d"), "", ""),
            (record(three(), "d", "c"), set(9, "a b"), "d", ""),
            (record(three(), "", "d"), three(), "", ""),
            (record(three(), "", "d"), set(9, "a b c d"), "", "d"),
            // ZooKeeper was restored from a backup.
            (record(three(), "", "c"), set(20, "a b c"), "", ""),
            (record(three(), "d", ""), set(20, "a b c e"), "", ""),
        ] {
            assert_eq!(
                before.after(&committed, Epoch(1)),
                record(committed, add, remove)
            );
        }
    }

    #[test]
    fn only_a_current_record_refuses_a_node() {
        let (published, node) = (record(set(5, "a b"), "c", ""), NodeId::new("d"));
        assert!(published.admits(&NodeId::new("c"), None));
        assert!(!published.admits(&node, None));
        assert!(!published.admits(&node, Some(&set(3, "a b d"))));
        assert!(published.admits(&node, Some(&set(9, "a b d"))));
        let by_a_later_master = published.after(&published.voters, Epoch(2));
        assert!(!by_a_later_master.admits(&node, Some(&set(9, "a b d"))));
        assert!(record(set(0, "a b"), "", "").admits(&node, None));
    }
}
