//! The durable subscriptions of a topic, in the order of how far each is: which one is the slowest
//! is known without a look at the others.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::selector::Selector;
use crate::state::queue::feed::Feed;
use crate::state::topic::roster::Roster;
use crate::util::slab::Key;

/// The lowest sequence that a subscription has not finished.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Cursor {
    At(u64),
    /// Equal to `Topic::seen` until [`Durables::fall_behind`] is called.
    CaughtUp,
}

/// The stored message that [`Durables::any_behind`] asks about.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Search<'a> {
    pub(crate) sequence: u64,
    pub(crate) message: &'a Message,
    /// Whether it is below `Topic::seen`. Otherwise a subscription that is caught up may need it too.
    pub(crate) is_seen: bool,
}

/// See the head of this file.
#[derive(Debug, Default)]
pub(crate) struct Durables {
    /// How far each was when it was last looked at. It can only be further by now.
    cursors: BTreeMap<Key<Feed>, u64>,
    /// Omits the subscriptions that were found caught up, whose cursors move with every message.
    by_cursor: BTreeSet<(u64, Key<Feed>)>,
    /// The subscriptions that do not want every message.
    selective: Roster<Feed>,
    unselective: BTreeSet<Key<Feed>>,
}

impl Durables {
    pub(crate) fn insert(&mut self, key: Key<Feed>, cursor: u64) {
        if let Some(noted) = self.cursors.insert(key, cursor) {
            self.by_cursor.remove(&(noted, key));
        }
        self.by_cursor.insert((cursor, key));
    }

    pub(crate) fn set_selective(&mut self, key: Key<Feed>, selector: Option<&Arc<Selector>>) {
        self.selective.push(key, selector);
    }

    pub(crate) fn set_unselective(&mut self, key: Key<Feed>) {
        self.unselective.insert(key);
    }

    /// The selective subscriptions that may want the message.
    pub(crate) fn selective(&self, message: &Message) -> impl Iterator<Item = Key<Feed>> {
        self.selective.candidates(message)
    }

    /// All subscriptions that may want the message.
    pub(crate) fn candidates(&self, message: &Message) -> impl Iterator<Item = Key<Feed>> {
        self.unselective
            .iter()
            .copied()
            .chain(self.selective(message))
    }

    pub(crate) fn has_unselective(&self) -> bool {
        !self.unselective.is_empty()
    }

    fn has_caught_up(&self) -> bool {
        self.by_cursor.len() < self.cursors.len()
    }

    /// Must be called when a message joins the backlog of a subscription that may have been caught up.
    pub(crate) fn fall_behind(&mut self, key: Key<Feed>, sequence: u64) {
        if self.has_caught_up() && !self.by_cursor.contains(&(self.cursors[&key], key)) {
            self.insert(key, sequence);
        }
    }

    /// Whether `needs` holds for a subscription whose cursor has not passed `sequence`. The nearest
    /// cursors are tried first: those far behind often belong to selective subscriptions.
    ///
    /// The index's candidates are searched in lockstep, because either search is conclusive and either
    /// can be long: the cursors if many subscriptions are behind, the candidates if many share a value.
    pub(crate) fn any_behind(
        &mut self,
        search: Search<'_>,
        cursor: impl Fn(Key<Feed>) -> Cursor,
        needs: impl Fn(Key<Feed>) -> bool,
    ) -> bool {
        let Search {
            sequence,
            message,
            is_seen,
        } = search;
        // In reverse, because the last recipient tends to finish last.
        let mut candidates = self.selective.has_indexed().then(|| {
            let selective = self.selective.candidates(message);
            self.unselective.iter().copied().chain(selective).rev()
        });
        if !is_seen
            && self.has_caught_up()
            && let Some(candidates) = &mut candidates
        {
            return candidates.any(needs);
        }
        // No key sorts after this one.
        let mut end = Included((sequence, Key::nothing()));
        while let Some(&(noted, key)) = self.by_cursor.range((Unbounded, end)).next_back() {
            if needs(key) {
                return true;
            }
            match cursor(key) {
                Cursor::At(now) if now > sequence && self.cursors.len() > 1 => {
                    self.cursors.insert(key, now);
                    self.by_cursor.remove(&(noted, key));
                    self.by_cursor.insert((now, key));
                }
                Cursor::At(_) => {}
                Cursor::CaughtUp => {
                    self.by_cursor.remove(&(noted, key));
                }
            }
            if let Some(candidates) = &mut candidates {
                match candidates.next() {
                    None => return false,
                    Some(key) if needs(key) => return true,
                    Some(_) => {}
                }
            }
            end = Excluded((noted, key));
        }
        false
    }

    pub(crate) fn remove(&mut self, key: Key<Feed>) {
        self.selective.remove(key);
        self.unselective.remove(&key);
        if let Some(cursor) = self.cursors.remove(&key) {
            self.by_cursor.remove(&(cursor, key));
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.cursors.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.cursors.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Key<Feed>> {
        self.cursors.keys().copied()
    }

    /// How far the slowest is; none if there are none. `cursor` tells it of each that is asked for.
    pub(crate) fn slowest(
        &mut self,
        seen: u64,
        cursor: impl Fn(Key<Feed>) -> Cursor,
    ) -> Option<u64> {
        while let Some(&(noted, key)) = self.by_cursor.first() {
            let Cursor::At(now) = cursor(key) else {
                self.by_cursor.pop_first();
                continue;
            };
            assert!(now >= noted, "what is done with stays so");
            if now == noted {
                break;
            }
            self.insert(key, now);
        }
        let first = self.by_cursor.first().map(|(cursor, _)| *cursor);
        first
            .into_iter()
            .chain(self.has_caught_up().then_some(seen))
            .min()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use std::sync::Arc;

    use super::*;
    use crate::keyspace::message::Log;
    use crate::keyspace::queue::Record;
    use crate::state::queue::feed::{Cursors, Owner, Queue};
    use crate::util::slab::Slab;

    fn feed(number: u32) -> Feed {
        let owner = Owner::Queue(Queue {
            record: Record::default(),
            volatile_depth: 0,
        });
        let nothing = Cursors {
            from: 0,
            next: 0,
            dispatched: 0,
        };
        Feed::new(Log::Topic(0), (number, owner), Arc::default(), nothing)
    }

    #[test]
    fn the_slowest_is_found_without_a_look_at_the_others() {
        let (mut feeds, mut durables) = (Slab::new(), Durables::default());
        let keys: Vec<Key<Feed>> = (0..100).map(|number| feeds.insert(feed(number))).collect();
        for key in &keys {
            durables.insert(*key, 5);
        }
        let looks = Cell::new(0);
        let cursor = |key| {
            looks.set(looks.get() + 1);
            Cursor::At(if key == keys[70] { 6 } else { 9 })
        };
        assert_eq!(durables.slowest(9, cursor), Some(6));
        looks.set(0);
        assert_eq!(durables.slowest(9, cursor), Some(6));
        assert_eq!(looks.get(), 1);
        durables.remove(keys[70]);
        assert_eq!(durables.slowest(9, cursor), Some(9));
        assert_eq!(Durables::default().slowest(9, cursor), None);
        assert_eq!(durables.slowest(10, |_| Cursor::CaughtUp), Some(10));
        looks.set(0);
        assert_eq!((durables.slowest(11, cursor), looks.get()), (Some(11), 0));
        durables.fall_behind(keys[3], 11);
        assert_eq!(durables.slowest(20, |_| Cursor::At(11)), Some(11));
    }
}
