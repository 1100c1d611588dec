//! An ordered map for the many places that usually hold one entry.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Index;

/// Keeps a single entry inline, where a `BTreeMap` would allocate a node for eleven.
#[derive(Debug)]
pub(crate) enum SmallMap<K, V> {
    One(K, V),
    /// No entry, or several.
    Tree(BTreeMap<K, V>),
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        Self::Tree(BTreeMap::new())
    }
}

impl<K: Ord, V> SmallMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::One(..) => 1,
            Self::Tree(tree) => tree.len(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        match self {
            Self::One(own, value) => (own.borrow() == key).then_some(value),
            Self::Tree(tree) => tree.get(key),
        }
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        match self {
            Self::One(own, value) => (own == key).then_some(value),
            Self::Tree(tree) => tree.get_mut(key),
        }
    }

    pub(crate) fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    /// Returns the value that the key had before.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        if let Some(known) = self.get_mut(&key) {
            return Some(std::mem::replace(known, value));
        }
        *self = match std::mem::take(self) {
            Self::One(first, its) => Self::Tree(BTreeMap::from([(first, its), (key, value)])),
            Self::Tree(tree) if tree.is_empty() => Self::One(key, value),
            Self::Tree(mut tree) => {
                tree.insert(key, value);
                Self::Tree(tree)
            }
        };
        None
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        match std::mem::take(self) {
            Self::One(own, value) if own.borrow() == key => Some(value),
            one @ Self::One(..) => {
                *self = one;
                None
            }
            Self::Tree(mut tree) => {
                let removed = tree.remove(key);
                if tree.len() > 1 {
                    *self = Self::Tree(tree);
                } else if let Some((last, value)) = tree.pop_first() {
                    *self = Self::One(last, value);
                }
                removed
            }
        }
    }

    /// In the order of the keys.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        let (one, tree) = match self {
            Self::One(key, value) => (Some((key, value)), None),
            Self::Tree(tree) => (None, Some(tree)),
        };
        one.into_iter().chain(tree.into_iter().flatten())
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

impl<K: Ord, V> Index<&K> for SmallMap<K, V> {
    type Output = V;

    fn index(&self, key: &K) -> &V {
        self.get(key).expect("the key is in the map")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_like_a_tree(steps in prop::collection::vec((any::<bool>(), 0..4_u8, any::<u8>()), 0..30)) {
            let (mut map, mut tree) = (SmallMap::default(), BTreeMap::new());
            for (inserts, key, value) in steps {
                if inserts {
                    prop_assert_eq!(map.insert(key, value), tree.insert(key, value));
                } else {
                    prop_assert_eq!(map.remove(&key), tree.remove(&key));
                }
                prop_assert!(map.iter().eq(&tree));
                prop_assert_eq!(matches!(map, SmallMap::One(..)), tree.len() == 1);
            }
        }
    }
}
