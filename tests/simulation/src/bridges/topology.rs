//! Which groups forward to which, and the routes that follow from it.

use crate::random::Random;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    /// A to B.
    Pair,
    /// A to B and to C, so that a message can go to either.
    Fork,
    /// A and B to C.
    Join,
    /// A to B to C, with a TTL of 2.
    Chain,
    /// A to B and to C, and B to C.
    Mesh,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Topology {
    pub(super) shape: Shape,
    /// Messages also flow against the direction of each edge.
    pub(super) is_two_way: bool,
}

impl Topology {
    pub(super) fn draw(random: &mut Random) -> Self {
        use Shape::{Chain, Fork, Join, Mesh, Pair};
        Self {
            shape: random.pick(&[Pair, Pair, Pair, Pair, Pair, Fork, Fork, Join, Chain, Mesh]),
            is_two_way: random.chance(550_000),
        }
    }

    pub(super) fn groups(self) -> usize {
        if self.shape == Shape::Pair { 2 } else { 3 }
    }

    pub(super) fn edges(self) -> &'static [(usize, usize)] {
        match self.shape {
            Shape::Pair => &[(0, 1)],
            Shape::Fork => &[(0, 1), (0, 2)],
            Shape::Join => &[(0, 2), (1, 2)],
            Shape::Chain => &[(0, 1), (1, 2)],
            Shape::Mesh => &[(0, 1), (0, 2), (1, 2)],
        }
    }

    /// How many bridges a consumer's demand crosses.
    pub(super) fn hops(self) -> u32 {
        if self.shape == Shape::Chain { 2 } else { 1 }
    }

    fn forwards(self, from: usize, to: usize) -> bool {
        let edges = self.edges();
        edges.contains(&(from, to)) || (self.is_two_way && edges.contains(&(to, from)))
    }

    pub(super) fn receives(self, group: usize) -> bool {
        (0..self.groups()).any(|from| self.forwards(from, group))
    }

    /// Whether every message in this group may still take each route that starts there.
    pub(super) fn is_upstream(self, group: usize) -> bool {
        !self.receives(group) || (self.shape == Shape::Chain && !self.is_two_way)
    }

    /// The bridges between a producer's group and a consumer's, if the TTL allows a route.
    pub(super) fn route(self, from: usize, to: usize) -> Option<Vec<(usize, usize)>> {
        if from == to {
            return Some(Vec::new());
        }
        if self.forwards(from, to) {
            return Some(vec![(from, to)]);
        }
        let is_between = |&via: &usize| self.forwards(from, via) && self.forwards(via, to);
        let via = (0..self.groups()).find(is_between)?;
        (self.hops() > 1).then(|| vec![(from, via), (via, to)])
    }
}
