//! A bounded map whose entries expire.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

const RENEWAL_MS: u64 = 3_600_000;

/// A full map drops the half of its entries that would expire first.
pub(super) struct Expiring<K, V> {
    entries: Mutex<BTreeMap<K, (V, u64, u64)>>,
    capacity: usize,
    /// Numbers the changes. Each entry has the number of its last one.
    serial: AtomicU64,
}

impl<K: Ord + Clone, V: Clone> Expiring<K, V> {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            entries: Mutex::default(),
            capacity,
            serial: AtomicU64::new(0),
        }
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<K, (V, u64, u64)>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn get(&self, key: &K, now_ms: u64) -> Option<V> {
        let entries = self.entries();
        let (value, expires_ms, _) = entries.get(key)?;
        (now_ms < *expires_ms).then(|| value.clone())
    }

    pub(super) fn len(&self) -> usize {
        self.entries().len()
    }

    /// Every key with its expiry, also if that has passed.
    pub(super) fn expiries(&self) -> Vec<(K, u64)> {
        let entries = self.entries();
        entries
            .iter()
            .map(|(key, it)| (key.clone(), it.1))
            .collect()
    }

    pub(super) fn insert(&self, key: K, value: V, expires_ms: u64) {
        self.update(key, 0, |_| (value, expires_ms));
    }

    /// Atomically replaces an entry. `change` gets the unexpired value, and returns the new one with its expiry.
    pub(super) fn update(&self, key: K, now_ms: u64, change: impl FnOnce(Option<V>) -> (V, u64)) {
        let mut entries = self.entries();
        let old = entries.remove(&key);
        let old = old.and_then(|(value, expires_ms, _)| (now_ms < expires_ms).then_some(value));
        if entries.len() >= self.capacity {
            let all = entries.iter().map(|(key, entry)| (entry.1, key.clone()));
            let mut all: Vec<_> = all.collect();
            let (earliest, middle, _) = all.select_nth_unstable(self.capacity / 2);
            for (_, key) in earliest.iter().chain([&*middle]) {
                entries.remove(key);
            }
        }
        let (value, expires_ms) = change(old);
        entries.insert(
            key,
            (value, expires_ms, self.serial.fetch_add(1, Relaxed) + 1),
        );
    }

    /// Inserts an entry, unless one exists that expires at most an hour earlier.
    pub(super) fn renew(&self, key: K, value: V, expires_ms: u64) {
        if self
            .get(&key, expires_ms.saturating_sub(RENEWAL_MS))
            .is_none()
        {
            self.insert(key, value, expires_ms);
        }
    }

    /// Returns the first entries that changed after `cursor`, with their expiry, and advances it.
    #[cfg(feature = "rocksdb")]
    pub(super) fn changes(&self, cursor: &mut u64, count: usize) -> Vec<(K, V, u64)> {
        let entries = self.entries();
        if *cursor == self.serial.load(Relaxed) {
            return Vec::new();
        }
        let mut changed: Vec<_> = entries
            .iter()
            .filter(|(_, entry)| entry.2 > *cursor)
            .collect();
        changed.sort_unstable_by_key(|(_, entry)| entry.2);
        changed.truncate(count);
        *cursor = changed.last().map_or(*cursor, |(_, entry)| entry.2);
        changed
            .into_iter()
            .map(|(key, entry)| (key.clone(), entry.0.clone(), entry.1))
            .collect()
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
