//! What has a name, by its name.

use std::collections::BTreeMap;
use std::collections::btree_map::Values;
use std::hash::RandomState;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use crate::util::slab::Key;

/// The default of `name_bytes_max`. Store keys hold the digest of a longer name, so this value must not change.
const SHORT_BYTES_MAX: usize = 1_024;

/// The length of a long name, and 0 for any other.
pub(crate) fn long_bytes(name: &str) -> usize {
    if name.len() > SHORT_BYTES_MAX {
        name.len()
    } else {
        0
    }
}

/// Finds one of very many at once: an ordered map alone compares with about twenty other names on
/// the way, each of which lies elsewhere in memory.
#[derive(Debug)]
pub(crate) struct Names<T> {
    sorted: BTreeMap<Arc<str>, Key<T>>,
    hashed: Hashed<T>,
    long_bytes: usize,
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
            long_bytes: 0,
        }
    }

    /// Gives something a name that nothing has.
    pub(crate) fn insert(&mut self, name: Arc<str>, key: Key<T>) {
        let before = self.hashed.insert(Arc::clone(&name), key);
        assert!(before.is_none(), "a name stands for one thing");
        self.long_bytes += long_bytes(&name);
        self.sorted.insert(name, key);
    }

    pub(crate) fn remove(&mut self, name: &str) {
        if self.hashed.remove(name).is_some() {
            self.long_bytes -= long_bytes(name);
        }
        self.sorted.remove(name);
    }

    pub(crate) fn get(&self, name: &str) -> Option<Key<T>> {
        self.hashed.get(name).copied()
    }

    /// The sum of [`long_bytes`] over all names.
    pub(crate) fn long_bytes(&self) -> usize {
        self.long_bytes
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
