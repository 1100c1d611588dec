//! Consumers in the order of their turns: the highest priority first, and in turn within one.
//!
//! Who leaves is not searched for: it knows where it stands, and its place stays empty until the line has moved on.

use std::collections::VecDeque;

use crate::util::slab::Key;

/// Where a consumer stands, until its next turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Standing {
    priority: i64,
    number: u64,
}

/// Those who may have credit, or who want to be the only one.
#[derive(Debug)]
pub(crate) struct Ring<T> {
    /// By falling priority, none of them empty: most rings have one.
    levels: Vec<Level<T>>,
    last_number: u64,
}

/// Those of one priority.
#[derive(Debug)]
struct Level<T> {
    priority: i64,
    /// With rising numbers. The first place is never empty.
    line: VecDeque<(u64, Option<Key<T>>)>,
    /// Places whose consumers are gone.
    empty: usize,
}

impl<T> Ring<T> {
    pub(crate) fn new() -> Self {
        Self {
            levels: Vec::new(),
            last_number: 0,
        }
    }

    /// It is the last one of its priority whose turn comes.
    pub(crate) fn push(&mut self, consumer: Key<T>, priority: i64) -> Standing {
        self.last_number += 1;
        let number = self.last_number;
        let at = self
            .levels
            .partition_point(|level| level.priority > priority);
        if self
            .levels
            .get(at)
            .is_none_or(|level| level.priority != priority)
        {
            let (line, empty) = (VecDeque::new(), 0);
            let level = Level {
                priority,
                line,
                empty,
            };
            self.levels.insert(at, level);
        }
        self.levels[at].line.push_back((number, Some(consumer)));
        Standing { priority, number }
    }

    pub(crate) fn shrink(&mut self) {
        self.levels.shrink_to_fit();
    }

    /// Whose turn it is.
    pub(crate) fn front(&self) -> Option<Key<T>> {
        let (_, consumer) = self.levels.first()?.line.front()?;
        *consumer
    }

    /// The consumers of the highest priority, in the order of their turns.
    pub(crate) fn first_level(&self) -> impl Iterator<Item = Key<T>> {
        let line = self.levels.iter().take(1).flat_map(|level| &level.line);
        line.filter_map(|(_, consumer)| *consumer)
    }

    /// How many have the highest priority.
    pub(crate) fn first_level_len(&self) -> usize {
        (self.levels.first()).map_or(0, |level| level.line.len() - level.empty)
    }

    /// The highest priority that is there.
    pub(crate) fn priority(&self) -> Option<i64> {
        self.levels.first().map(|level| level.priority)
    }

    /// The first one had its turn. Where it stands now, unless it is alone.
    pub(crate) fn turn(&mut self) -> Option<(Key<T>, Standing)> {
        let level = self.levels.first_mut()?;
        if level.line.len() == 1 {
            return None;
        }
        let (_, consumer) = level.line.pop_front()?;
        let consumer = consumer.expect("the first place is never empty");
        level.tidy();
        let priority = level.priority;
        Some((consumer, self.push(consumer, priority)))
    }

    /// Who stands there cannot take more, or is gone.
    pub(crate) fn remove(&mut self, standing: Standing) {
        let is_it = |level: &Level<T>| level.priority == standing.priority;
        let at = self.levels.iter().position(is_it);
        let at = at.expect("who stands here has a priority that is here");
        let level = &mut self.levels[at];
        let index = level
            .line
            .binary_search_by_key(&standing.number, |(number, _)| *number);
        level.line[index.expect("a place is there until it is left")].1 = None;
        level.empty += 1;
        level.tidy();
        if level.line.is_empty() {
            self.levels.remove(at);
        }
    }
}

impl<T> Level<T> {
    /// The first place is somebody's, and at most half of all are empty.
    fn tidy(&mut self) {
        while self
            .line
            .pop_front_if(|(_, consumer)| consumer.is_none())
            .is_some()
        {
            self.empty -= 1;
        }
        if self.empty > self.line.len() / 2 {
            self.line.retain(|(_, consumer)| consumer.is_some());
            self.empty = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::slab::Slab;

    fn round(ring: &mut Ring<&str>, slab: &Slab<&'static str>, turns: usize) -> String {
        let mut order = String::new();
        for _ in 0..turns {
            order.push_str(ring.front().map_or("-", |key| slab[key]));
            ring.turn();
        }
        order
    }

    #[test]
    fn turns_go_round_past_those_who_left() {
        let (mut slab, mut ring) = (Slab::new(), Ring::new());
        let mut join = |name, priority| ring.push(slab.insert(name), priority);
        let [_, _, c, _] = ["a", "b", "c", "d"].map(|name| join(name, 0));
        let x = join("x", 5);
        let alone = round(&mut ring, &slab, 2);
        assert_eq!(alone, "xx", "it alone has the highest priority");
        ring.remove(x);
        assert_eq!(ring.priority(), Some(0));
        ring.remove(c);
        assert_eq!(round(&mut ring, &slab, 4), "abda");
        let (b, standing) = ring.turn().unwrap();
        assert_eq!(slab[b], "b");
        ring.remove(standing);
        assert_eq!(round(&mut ring, &slab, 3), "dad");
    }

    #[test]
    fn places_that_were_left_do_not_pile_up() {
        let (mut slab, mut ring) = (Slab::new(), Ring::new());
        ring.push(slab.insert("stays"), 0);
        for _ in 0..1_000 {
            let standing = ring.push(slab.insert("goes"), 0);
            ring.remove(standing);
            assert!(ring.levels[0].line.len() <= 3);
        }
        assert_eq!(round(&mut ring, &slab, 1), "stays");
    }
}
