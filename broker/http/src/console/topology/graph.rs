//! Arranges the brokers of a network in rows and columns, as a tree around this broker.

use std::collections::{BTreeMap, BTreeSet};

use replicamq_proto::admin::v1 as wire;

/// Further peers and addresses are only in the tables.
const SPOKES_MAX: usize = 40;

const DISTANT_MAX: usize = 24;

/// The last column. Column 1 has the peers.
const COLUMN_MAX: i32 = 4;

/// With more peers and addresses than this, some move to the left side.
const ONE_SIDE_MAX: usize = 5;

/// More bridges outside the tree cannot be told apart, so none of them is drawn.
const CROSS_LINKS_MAX: usize = 12;

#[derive(Debug, Clone, Copy)]
pub(super) enum Subject<'a> {
    Peer(&'a wire::NetworkPeer),
    /// An address without a bridge.
    Address(&'a wire::NetworkAddress),
    /// A broker without a bridge to this one, by its id.
    Distant(&'a str),
}

#[derive(Debug)]
pub(super) struct Node<'a> {
    pub(super) subject: Subject<'a>,
    /// This broker is in column 0, and the left side is column -1.
    pub(super) column: i32,
    pub(super) row: i32,
    /// The index of the node through which a distant broker is reached.
    parent: Option<usize>,
}

/// The bridges between two other brokers. `near` and `far` are indexes of nodes, and `near` is the lower.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Link {
    pub(super) near: usize,
    pub(super) far: usize,
    pub(super) flows_to_far: bool,
    pub(super) flows_to_near: bool,
}

#[derive(Debug, Default)]
pub(super) struct Graph<'a> {
    /// The peers and addresses come first, and then the distant brokers, nearest first.
    pub(super) nodes: Vec<Node<'a>>,
    pub(super) links: Vec<Link>,
    /// The number of rows on the left and on the right side.
    pub(super) rows: [i32; 2],
    /// Some brokers or bridges are left out.
    pub(super) is_partial: bool,
}

type Neighbors<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

impl<'a> Graph<'a> {
    pub(super) fn of(network: &'a wire::NetworkStatus) -> Self {
        let bridges = network.distant_bridges.iter();
        let bridges: BTreeSet<_> = bridges
            .map(|one| (&*one.from, &*one.to))
            .filter(|(from, to)| from != to && ![*from, *to].contains(&&*network.broker_id))
            .collect();
        let mut neighbors = Neighbors::new();
        for (from, to) in &bridges {
            neighbors.entry(from).or_default().insert(to);
            neighbors.entry(to).or_default().insert(from);
        }
        let mut graph = Self::default();
        graph.add_spokes(network);
        let indexes = graph.add_distant(&neighbors);
        graph.add_links(&bridges, &indexes);
        graph.assign_rows();
        graph
    }

    fn add_spokes(&mut self, network: &'a wire::NetworkStatus) {
        // The address of a disconnected peer needs no box of its own.
        let is_known = |address: &str| {
            network
                .peers
                .iter()
                .any(|one| !one.is_connected && one.url == address)
        };
        let addresses = network.addresses.iter().filter(|one| {
            matches!(&*one.state, "failed" | "not_allowed") && !is_known(&one.address)
        });
        let peers = network.peers.iter().map(Subject::Peer);
        let mut spokes = peers.chain(addresses.map(Subject::Address));
        let node = |subject| Node {
            subject,
            column: 1,
            row: 0,
            parent: None,
        };
        self.nodes = spokes.by_ref().take(SPOKES_MAX).map(node).collect();
        self.is_partial = spokes.next().is_some();
    }

    /// Searches breadth first from the peers. Returns the index of each broker's node, by id.
    fn add_distant(&mut self, neighbors: &Neighbors<'a>) -> BTreeMap<&'a str, usize> {
        let nodes = self.nodes.iter().enumerate();
        let mut indexes: BTreeMap<_, _> = nodes
            .filter_map(|(index, node)| Some((node.id()?, index)))
            .collect();
        let nodes_max = self.nodes.len() + DISTANT_MAX;
        let mut parent = 0;
        while let Some(node) = self.nodes.get(parent) {
            let column = node.column + 1;
            let found = node.id().and_then(|id| neighbors.get(id));
            for id in found.into_iter().flatten() {
                if column <= COLUMN_MAX && self.nodes.len() < nodes_max && !indexes.contains_key(id)
                {
                    indexes.insert(id, self.nodes.len());
                    self.nodes.push(Node {
                        subject: Subject::Distant(id),
                        column,
                        row: 0,
                        parent: Some(parent),
                    });
                }
            }
            parent += 1;
        }
        indexes
    }

    fn add_links(&mut self, bridges: &BTreeSet<(&str, &str)>, indexes: &BTreeMap<&str, usize>) {
        let index = |id| indexes.get(id).copied();
        let flows = bridges.iter();
        let flows: BTreeSet<_> = flows
            .filter_map(|(from, to)| index(*from).zip(index(*to)))
            .collect();
        self.is_partial |= flows.len() < bridges.len();
        let pairs: BTreeSet<_> = flows.iter().map(|&(a, b)| (a.min(b), a.max(b))).collect();
        let links = pairs.into_iter().map(|(near, far)| Link {
            near,
            far,
            flows_to_far: flows.contains(&(near, far)),
            flows_to_near: flows.contains(&(far, near)),
        });
        let (tree, cross): (Vec<_>, Vec<_>) =
            links.partition(|link| self.nodes[link.far].parent == Some(link.near));
        self.links = tree;
        if cross.len() <= CROSS_LINKS_MAX {
            self.links.extend(cross);
        } else {
            self.is_partial = true;
        }
    }

    /// Only nodes without links move to the left, so no link crosses this broker.
    fn assign_rows(&mut self) {
        let spokes = self.nodes.iter().filter(|one| one.parent.is_none()).count();
        let linked = self.links.iter().flat_map(|link| [link.near, link.far]);
        let linked: BTreeSet<_> = linked.collect();
        let mut left = if spokes > ONE_SIDE_MAX { spokes / 2 } else { 0 };
        for index in 0..spokes {
            if left > 0 && !linked.contains(&index) {
                left -= 1;
                (self.nodes[index].column, self.nodes[index].row) = (-1, self.rows[0]);
                self.rows[0] += 1;
            } else {
                self.assign_subtree(index);
            }
        }
    }

    /// A node shares its row with its first child.
    fn assign_subtree(&mut self, index: usize) {
        let row = self.rows[1];
        self.nodes[index].row = row;
        for child in index + 1..self.nodes.len() {
            if self.nodes[child].parent == Some(index) {
                self.assign_subtree(child);
            }
        }
        self.rows[1] = self.rows[1].max(row + 1);
    }
}

impl<'a> Node<'a> {
    fn id(&self) -> Option<&'a str> {
        match self.subject {
            Subject::Peer(peer) => Some(&peer.id),
            Subject::Distant(id) => Some(id),
            Subject::Address(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The peers have the ids from 1 to `peers`, and this broker has 0.
    fn network(peers: u32, bridges: impl IntoIterator<Item = (u32, u32)>) -> wire::NetworkStatus {
        let peer = |id: u32| wire::NetworkPeer {
            id: id.to_string(),
            ..Default::default()
        };
        let bridge = |(from, to): (u32, u32)| wire::DistantBridge {
            from: from.to_string(),
            to: to.to_string(),
        };
        wire::NetworkStatus {
            broker_id: "0".to_owned(),
            peers: (1..=peers).map(peer).collect(),
            distant_bridges: bridges.into_iter().map(bridge).collect(),
            ..Default::default()
        }
    }

    fn cells(graph: &Graph<'_>) -> Vec<(i32, i32)> {
        let nodes = graph.nodes.iter();
        nodes.map(|one| (one.column, one.row)).collect()
    }

    #[test]
    fn a_ring_is_closed_and_its_links_keep_their_direction() {
        let ring = network(2, [(0, 1), (1, 3), (3, 2)]);
        let graph = Graph::of(&ring);
        assert_eq!(cells(&graph), [(1, 0), (1, 1), (2, 0)]);
        let link = |near, flows_to_far: bool| Link {
            near,
            far: 2,
            flows_to_far,
            flows_to_near: !flows_to_far,
        };
        assert_eq!(graph.links, [link(0, true), link(1, false)]);
        assert!(!graph.is_partial);
    }

    #[test]
    fn no_two_brokers_share_a_cell_and_the_picture_is_bounded() {
        let mesh = (1..=16).flat_map(|from| (1..=16).map(move |to| (from, to)));
        let cases = [
            (network(16, [(1, 20), (1, 21), (20, 22)]), false),
            (network(16, mesh), true),
            (network(1, (1..100).map(|id| (id, id + 1))), true),
            (network(1, (2..100).map(|id| (1, id))), true),
            (network(100, []), true),
        ];
        for (network, is_partial) in cases {
            let graph = Graph::of(&network);
            let distinct: BTreeSet<_> = cells(&graph).into_iter().collect();
            assert_eq!(distinct.len(), graph.nodes.len());
            let is_inside = |(column, row): &(i32, i32)| *column <= COLUMN_MAX && *row < 24;
            assert!(distinct.iter().all(is_inside), "{distinct:?}");
            assert_eq!(graph.is_partial, is_partial);
        }
    }
}
