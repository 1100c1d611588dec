//! The durable subscriptions of a topic, in the order of how far each is: which one is the slowest
//! is known without a look at the others.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};

use crate::state::queue::feed::Feed;
use crate::util::slab::Key;

/// See the head of this file.
#[derive(Debug, Default)]
pub(crate) struct Durables {
    /// How far each was when it was last looked at. It can only be further by now.
    cursors: BTreeMap<Key<Feed>, u64>,
    by_cursor: BTreeSet<(u64, Key<Feed>)>,
    /// The subscriptions that do not want every message.
    selective: BTreeSet<Key<Feed>>,
}

impl Durables {
    pub(crate) fn insert(&mut self, key: Key<Feed>, cursor: u64) {
        if let Some(noted) = self.cursors.insert(key, cursor) {
            self.by_cursor.remove(&(noted, key));
        }
        self.by_cursor.insert((cursor, key));
    }

    pub(crate) fn set_selective(&mut self, key: Key<Feed>) {
        self.selective.insert(key);
    }

    pub(crate) fn selective(&self) -> impl Iterator<Item = Key<Feed>> {
        self.selective.iter().copied()
    }

    pub(crate) fn has_unselective(&self) -> bool {
        self.selective.len() < self.cursors.len()
    }

    /// Whether `needs` holds for a subscription whose cursor has not passed `sequence`. The nearest
    /// cursors are tried first: those far behind often belong to selective subscriptions.
    pub(crate) fn any_behind(
        &mut self,
        sequence: u64,
        cursor: impl Fn(Key<Feed>) -> u64,
        needs: impl Fn(Key<Feed>) -> bool,
    ) -> bool {
        // No key sorts after this one.
        let mut end = Included((sequence, Key::nothing()));
        while let Some(&(noted, key)) = self.by_cursor.range((Unbounded, end)).next_back() {
            if needs(key) {
                return true;
            }
            let now = cursor(key);
            if now > sequence && self.cursors.len() > 1 {
                self.insert(key, now);
            }
            end = Excluded((noted, key));
        }
        false
    }

    pub(crate) fn remove(&mut self, key: Key<Feed>) {
        self.selective.remove(&key);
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
    pub(crate) fn slowest(&mut self, cursor: impl Fn(Key<Feed>) -> u64) -> Option<u64> {
        loop {
            let (noted, key) = self.by_cursor.first().copied()?;
            let now = cursor(key);
            assert!(now >= noted, "what is done with stays so");
            if now == noted {
                return Some(now);
            }
            self.insert(key, now);
        }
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
            if key == keys[70] { 6 } else { 9 }
        };
        assert_eq!(durables.slowest(cursor), Some(6));
        looks.set(0);
        assert_eq!(durables.slowest(cursor), Some(6));
        assert_eq!(looks.get(), 1);
        durables.remove(keys[70]);
        assert_eq!(durables.slowest(cursor), Some(9));
        assert_eq!(Durables::default().slowest(|_| 0), None);
    }
}
