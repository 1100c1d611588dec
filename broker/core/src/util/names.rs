//! What has a name, by its name.

use std::collections::BTreeMap;
use std::collections::btree_map::Values;
use std::hash::RandomState;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use crate::util::slab::Key;

/// Finds one of very many at once: an ordered map alone compares with about twenty other names on
/// the way, each of which lies elsewhere in memory.
#[derive(Debug)]
pub(crate) struct Names<T> {
    sorted: BTreeMap<Arc<str>, Key<T>>,
    hashed: Hashed<T>,
}

#[expect(
    clippy::disallowed_types,
    reason = "nobody sees its order, and clients cannot choose names that collide"
)]
type Hashed<T> = std::collections::HashMap<Arc<str>, Key<T>, RandomState>;

impl<T> Names<T> {
    pub(crate) fn new() -> Self {
        Self {
            sorted: BTreeMap::new(),
            hashed: Hashed::default(),
        }
    }

    /// Gives something a name that nothing has.
    pub(crate) fn insert(&mut self, name: Arc<str>, key: Key<T>) {
        let before = self.hashed.insert(Arc::clone(&name), key);
        assert!(before.is_none(), "a name stands for one thing");
        self.sorted.insert(name, key);
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.hashed.remove(name);
        self.sorted.remove(name);
    }

    pub(crate) fn get(&self, name: &str) -> Option<Key<T>> {
        self.hashed.get(name).copied()
    }

    pub(crate) fn len(&self) -> usize {
        self.sorted.len()
    }

    /// In the order of their names, from behind one of them or from the first on.
    pub(crate) fn after(&self, name: Option<&str>) -> impl Iterator<Item = (&Arc<str>, &Key<T>)> {
        let behind = name.map_or(Unbounded, Excluded);
        self.sorted.range::<str, _>((behind, Unbounded))
    }

    /// In the order of their names.
    pub(crate) fn keys(&self) -> Values<'_, Arc<str>, Key<T>> {
        self.sorted.values()
    }

    /// Those whose names begin so, in their order.
    pub(crate) fn beginning_with<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Key<T>)> {
        self.sorted
            .range::<str, _>((Included(prefix), Unbounded))
            .take_while(move |(name, _)| name.starts_with(prefix))
    }
}
