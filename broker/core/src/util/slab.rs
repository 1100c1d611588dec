//! Things in a vector, named by keys that never come to mean another thing.

use std::cmp::Ordering;
use std::fmt;
use std::marker::PhantomData;
use std::ops::{Index, IndexMut};

use crate::util::work::count_access;

/// Names one thing in a [`Slab`]. A key of a removed thing finds nothing.
pub(crate) struct Key<T> {
    index: u32,
    generation: u32,
    kind: PhantomData<fn() -> T>,
}

impl<T> Key<T> {
    /// Finds nothing in any slab.
    pub(crate) fn nothing() -> Self {
        Self {
            index: u32::MAX,
            generation: 0,
            kind: PhantomData,
        }
    }

    fn pair(self) -> (u32, u32) {
        (self.index, self.generation)
    }
}

impl<T> Copy for Key<T> {}
impl<T> Clone for Key<T> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<T> PartialEq for Key<T> {
    fn eq(&self, other: &Self) -> bool {
        self.pair() == other.pair()
    }
}
impl<T> Eq for Key<T> {}
impl<T> PartialOrd for Key<T> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl<T> Ord for Key<T> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.pair().cmp(&other.pair())
    }
}
impl<T> fmt::Debug for Key<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}", self.index, self.generation)
    }
}

#[derive(Debug)]
struct Slot<T> {
    generation: u32,
    value: Option<T>,
}

/// A vector with holes that are filled again.
#[derive(Debug)]
pub(crate) struct Slab<T> {
    slots: Vec<Slot<T>>,
    free: Vec<u32>,
}

impl<T> Default for Slab<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Slab<T> {
    pub(crate) fn new() -> Self {
        Self {
            slots: Vec::new(),
            free: Vec::new(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    /// Whether nothing was ever inserted.
    pub(crate) fn is_unused(&self) -> bool {
        self.slots.is_empty()
    }

    pub(crate) fn insert(&mut self, value: T) -> Key<T> {
        let index = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot {
                generation: 0,
                value: None,
            });
            u32::try_from(self.slots.len() - 1).expect("every slab is bounded far below 2^32")
        });
        let slot = &mut self.slots[index as usize];
        assert!(slot.value.is_none(), "a free slot is empty");
        slot.value = Some(value);
        Key {
            index,
            generation: slot.generation,
            kind: PhantomData,
        }
    }

    pub(crate) fn remove(&mut self, key: Key<T>) -> Option<T> {
        count_access();
        let slot = self.slots.get_mut(key.index as usize)?;
        if slot.generation != key.generation {
            return None;
        }
        let value = slot.value.take()?;
        slot.generation = slot.generation.wrapping_add(1);
        self.free.push(key.index);
        Some(value)
    }

    pub(crate) fn get(&self, key: Key<T>) -> Option<&T> {
        count_access();
        let slot = self.slots.get(key.index as usize)?;
        (slot.generation == key.generation)
            .then_some(slot.value.as_ref())
            .flatten()
    }

    pub(crate) fn get_mut(&mut self, key: Key<T>) -> Option<&mut T> {
        count_access();
        let slot = self.slots.get_mut(key.index as usize)?;
        (slot.generation == key.generation)
            .then_some(slot.value.as_mut())
            .flatten()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Key<T>, &T)> {
        (0..self.slots.len()).filter_map(|index| self.at(index))
    }

    /// What is in the next places, going round: as many as are asked for, but at most `places_max`,
    /// and none twice. `next` is where the last look ended.
    pub(crate) fn look_on(
        &self,
        next: &mut usize,
        places_max: usize,
    ) -> impl Iterator<Item = (Key<T>, &T)> {
        let places = self.slots.len();
        (0..places.min(places_max)).filter_map(move |_| {
            let index = if *next < places { *next } else { 0 };
            *next = index + 1;
            self.at(index)
        })
    }

    fn at(&self, index: usize) -> Option<(Key<T>, &T)> {
        count_access();
        let slot = &self.slots[index];
        let value = slot.value.as_ref()?;
        let key = Key {
            index: u32::try_from(index).expect("every slab is bounded far below 2^32"),
            generation: slot.generation,
            kind: PhantomData,
        };
        Some((key, value))
    }
}

impl<T> Index<Key<T>> for Slab<T> {
    type Output = T;

    fn index(&self, key: Key<T>) -> &T {
        self.get(key)
            .expect("the thing is alive as long as its key is listed")
    }
}

impl<T> IndexMut<Key<T>> for Slab<T> {
    fn index_mut(&mut self, key: Key<T>) -> &mut T {
        self.get_mut(key)
            .expect("the thing is alive as long as its key is listed")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_of_a_removed_thing_finds_nothing() {
        let mut slab = Slab::new();
        let first = slab.insert("first");
        assert_eq!(slab.remove(first), Some("first"));
        let second = slab.insert("second");
        assert_eq!(slab.get(first), None);
        assert_eq!(slab.remove(first), None);
        assert_eq!(slab[second], "second");
        assert_eq!(slab.len(), 1);
    }

    #[test]
    fn a_look_goes_on_where_the_last_one_ended() {
        let mut slab = Slab::new();
        for name in ["a", "b", "c"] {
            slab.insert(name);
        }
        let mut next = 0;
        let mut look = |places_max| {
            let names = slab.look_on(&mut next, places_max).map(|(_, name)| *name);
            names.collect::<String>()
        };
        assert_eq!([look(2), look(2), look(9)], ["ab", "ca", "bca"]);
        assert_eq!(
            slab.look_on(&mut next, 9).next().map(|(_, name)| *name),
            Some("b")
        );
        assert_eq!(next, 2, "what nobody asked for comes next time");
    }
}
