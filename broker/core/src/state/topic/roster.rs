//! A topic's subscriptions of one kind, in delivery order and indexed by selector.
//!
//! The index only skips subscriptions. It must never change the order in which the others are visited.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Deref;
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::selector::Selector;
use crate::state::selector_index::SelectorIndex;
use crate::util::crowd::Crowd;
use crate::util::slab::Key;

#[derive(Debug)]
pub(crate) struct Roster<T> {
    members: Crowd<T>,
    /// Created for the first indexed member, and dropped with the last member.
    filter: Option<Box<Filter<T>>>,
}

#[derive(Debug)]
struct Filter<T> {
    /// Holds every member.
    index: SelectorIndex<T>,
    /// The selectors of the members that have a term.
    selectors: BTreeMap<Key<T>, Arc<Selector>>,
    pinned: BTreeSet<Key<T>>,
}

impl<T> Default for Roster<T> {
    fn default() -> Self {
        Self {
            members: Crowd::new(),
            filter: None,
        }
    }
}

impl<T> Deref for Roster<T> {
    type Target = Crowd<T>;

    fn deref(&self) -> &Crowd<T> {
        &self.members
    }
}

impl<T> Roster<T> {
    pub(crate) fn push(&mut self, key: Key<T>, selector: Option<&Arc<Selector>>) {
        if let Some(selector) = selector
            && let Some(term) = selector.asked_text()
        {
            let filter = self.filter.get_or_insert_with(|| {
                let mut index = SelectorIndex::new();
                for member in &self.members {
                    index.insert(*member, None);
                }
                Box::new(Filter {
                    index,
                    selectors: BTreeMap::new(),
                    pinned: BTreeSet::new(),
                })
            });
            filter.index.insert(key, Some(term));
            filter.selectors.insert(key, Arc::clone(selector));
        } else if let Some(filter) = &mut self.filter {
            filter.index.insert(key, None);
        }
        self.members.push(key);
    }

    /// Does nothing if the key is not a member.
    pub(crate) fn remove(&mut self, key: Key<T>) {
        self.members.remove(key);
        if self.members.is_empty() {
            self.filter = None;
        } else if let Some(filter) = &mut self.filter {
            let selector = filter.selectors.remove(&key);
            filter
                .index
                .remove(key, selector.as_deref().and_then(Selector::asked_text));
            filter.pinned.remove(&key);
        }
    }

    /// Whether the key is a member that a visit may skip.
    pub(crate) fn is_indexed(&self, key: Key<T>) -> bool {
        (self.filter.as_ref()).is_some_and(|filter| filter.selectors.contains_key(&key))
    }

    pub(crate) fn has_indexed(&self) -> bool {
        (self.filter.as_ref()).is_some_and(|filter| !filter.selectors.is_empty())
    }

    /// Includes a member in every visit until it is unpinned, whatever it selects.
    pub(crate) fn pin(&mut self, key: Key<T>) {
        if let Some(filter) = &mut self.filter
            && filter.selectors.contains_key(&key)
        {
            filter.pinned.insert(key);
        }
    }

    pub(crate) fn unpin(&mut self, key: Key<T>) {
        if let Some(filter) = &mut self.filter {
            filter.pinned.remove(&key);
        }
    }

    /// The members that may select the message, not in delivery order. Does not allocate.
    pub(crate) fn candidates(&self, message: &Message) -> impl DoubleEndedIterator<Item = Key<T>> {
        match &self.filter {
            Some(filter) if self.len() > 1 => Candidates::Indexed(filter.index.candidates(message)),
            _ => Candidates::All(self.members.iter()),
        }
    }

    /// Starts a pass over at least the candidates and the pinned members, in delivery order.
    #[inline]
    pub(crate) fn visit(&self, message: &Message) -> Visit {
        Visit {
            positions: (self.filter.as_ref()).and_then(|filter| self.positions(filter, message)),
            next: 0,
            members: self.len(),
        }
    }

    /// `None` if more than half of the members are to be visited: a scan is then cheaper than sorting them.
    fn positions(&self, filter: &Filter<T>, message: &Message) -> Option<VecDeque<usize>> {
        let most = self.len() / 2;
        if most == 0 || filter.selectors.len() < most {
            return None;
        }
        let keys = filter
            .index
            .candidates(message)
            .chain(filter.pinned.iter().copied());
        let keys: Vec<_> = keys.take(most + 1).collect();
        if keys.len() > most {
            return None;
        }
        let position = |key| self.position(key).expect("only members are indexed");
        let mut positions: Vec<_> = keys.into_iter().map(position).collect();
        positions.sort_unstable();
        positions.dedup();
        Some(positions.into())
    }
}

/// Keeps a roster without an index as cheap to iterate as a slice.
enum Candidates<'a, T, I> {
    All(std::slice::Iter<'a, Key<T>>),
    Indexed(I),
}

impl<T, I: Iterator<Item = Key<T>>> Iterator for Candidates<'_, T, I> {
    type Item = Key<T>;

    fn next(&mut self) -> Option<Key<T>> {
        match self {
            Self::All(keys) => keys.next().copied(),
            Self::Indexed(keys) => keys.next(),
        }
    }
}

impl<T, I: DoubleEndedIterator<Item = Key<T>>> DoubleEndedIterator for Candidates<'_, T, I> {
    fn next_back(&mut self) -> Option<Key<T>> {
        match self {
            Self::All(keys) => keys.next_back().copied(),
            Self::Indexed(keys) => keys.next_back(),
        }
    }
}

/// A pass over a roster that does not borrow it. Between steps, the only permitted change of
/// membership is the removal of the member that was just visited.
#[derive(Debug)]
pub(crate) struct Visit {
    /// The remaining positions in ascending order; `None` visits all.
    positions: Option<VecDeque<usize>>,
    /// The position after the last visited one.
    next: usize,
    /// The size of the roster at the last step.
    members: usize,
}

impl Visit {
    /// The number of members that the pass omits. Valid before the first step.
    pub(crate) fn skipped(&self) -> usize {
        (self.positions.as_ref()).map_or(0, |positions| self.members - positions.len())
    }

    #[inline]
    pub(crate) fn step<T>(&mut self, roster: &Roster<T>) -> Option<Key<T>> {
        // A removal moves the last member to the vacated position, so that member comes next.
        let has_moved = roster.len() < self.members;
        self.members = roster.len();
        let position = match &mut self.positions {
            None => self.next - usize::from(has_moved),
            Some(positions) if has_moved && positions.back() == Some(&self.members) => {
                positions.pop_back();
                self.next - 1
            }
            Some(positions) => positions.pop_front()?,
        };
        self.next = position + 1;
        roster.get(position)
    }
}
