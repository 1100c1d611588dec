//! Keys of things that are many, each of which may go at any time.

use std::ops::Index;

use crate::util::slab::Key;
use crate::util::small_map::SmallMap;

/// In the order in which they came, until one goes: then the last one takes its place.
#[derive(Debug)]
pub(crate) struct Crowd<T> {
    keys: Vec<Key<T>>,
    places: SmallMap<Key<T>, usize>,
}

impl<T> Crowd<T> {
    pub(crate) fn new() -> Self {
        Self {
            keys: Vec::new(),
            places: SmallMap::default(),
        }
    }

    pub(crate) fn push(&mut self, key: Key<T>) {
        let before = self.places.insert(key, self.keys.len());
        assert!(before.is_none(), "each is there once");
        self.keys.push(key);
    }

    /// It goes, if it is there.
    pub(crate) fn remove(&mut self, key: Key<T>) {
        if let Some(place) = self.places.remove(&key) {
            self.keys.swap_remove(place);
            if let Some(moved) = self.keys.get(place) {
                self.places.insert(*moved, place);
            }
        }
    }

    pub(crate) fn shrink(&mut self) {
        self.keys.shrink_to_fit();
    }

    pub(crate) fn get(&self, place: usize) -> Option<Key<T>> {
        self.keys.get(place).copied()
    }

    pub(crate) fn position(&self, key: Key<T>) -> Option<usize> {
        self.places.get(&key).copied()
    }

    pub(crate) fn contains(&self, key: Key<T>) -> bool {
        self.places.contains_key(&key)
    }

    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub(crate) fn iter(&self) -> std::slice::Iter<'_, Key<T>> {
        self.keys.iter()
    }
}

impl<T> Index<usize> for Crowd<T> {
    type Output = Key<T>;

    fn index(&self, place: usize) -> &Key<T> {
        &self.keys[place]
    }
}

impl<'a, T> IntoIterator for &'a Crowd<T> {
    type Item = &'a Key<T>;
    type IntoIter = std::slice::Iter<'a, Key<T>>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::slab::Slab;

    #[test]
    fn one_who_goes_takes_nobody_along() {
        let mut slab = Slab::new();
        let keys = ["a", "b", "c", "d"].map(|name| slab.insert(name));
        let [a, b, c, d] = keys;
        let mut crowd = Crowd::new();
        for key in keys {
            crowd.push(key);
        }
        crowd.remove(b);
        assert!(crowd.iter().eq(&[a, d, c]));
        crowd.remove(b);
        crowd.remove(c);
        crowd.remove(a);
        assert!(crowd.iter().eq(&[d]));
        crowd.remove(d);
        assert!(crowd.is_empty());
    }
}
