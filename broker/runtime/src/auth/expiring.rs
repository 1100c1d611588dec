//! A bounded map whose entries expire.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A full map drops the half of its entries that would expire first.
pub(super) struct Expiring<K, V> {
    entries: Mutex<BTreeMap<K, (V, u64)>>,
    capacity: usize,
}

impl<K: Ord + Clone, V: Clone> Expiring<K, V> {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            entries: Mutex::default(),
            capacity,
        }
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<K, (V, u64)>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn get(&self, key: &K, now_ms: u64) -> Option<V> {
        let entries = self.entries();
        let (value, expires_ms) = entries.get(key)?;
        (now_ms < *expires_ms).then(|| value.clone())
    }

    pub(super) fn insert(&self, key: K, value: V, expires_ms: u64) {
        self.update(key, 0, |_| (value, expires_ms));
    }

    /// Atomically replaces an entry. `change` gets the unexpired value, and returns the new one with its expiry.
    pub(super) fn update(&self, key: K, now_ms: u64, change: impl FnOnce(Option<V>) -> (V, u64)) {
        let mut entries = self.entries();
        let old = entries.remove(&key);
        let old = old.and_then(|(value, expires_ms)| (now_ms < expires_ms).then_some(value));
        if entries.len() >= self.capacity {
            let all = entries.iter().map(|(key, entry)| (entry.1, key.clone()));
            let mut all: Vec<_> = all.collect();
            let (earliest, middle, _) = all.select_nth_unstable(self.capacity / 2);
            for (_, key) in earliest.iter().chain([&*middle]) {
                entries.remove(key);
            }
        }
        entries.insert(key, change(old));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_map_keeps_the_entries_that_expire_last() {
        let map = Expiring::new(8);
        map.insert(0, 'a', 5_000);
        for key in 1..1_000 {
            map.insert(key, 'b', key);
            assert!(map.entries().len() <= 8);
        }
        assert_eq!(map.get(&0, 4_999), Some('a'));
        assert_eq!(map.get(&0, 5_000), None);
        assert_eq!(map.get(&1, 0), None);
    }
}
