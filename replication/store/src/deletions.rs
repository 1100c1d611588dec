//! Tracks where keys were deleted, so that those ranges can be compacted. Until then their tables keep their space,
//! and every read of such a range steps over the deleted keys.

use std::collections::BTreeMap;

/// The keys of one destination share this many bytes.
const PREFIX_BYTES: usize = 5;

/// Further spans are left to RocksDB's own compactions.
const SPANS_MAX: usize = 100_000;

/// The keys from `first` to `last`, of which `deletes` were deleted. Without a count, all were.
#[derive(Debug, Clone)]
pub(crate) struct Span {
    pub(crate) first: Vec<u8>,
    pub(crate) last: Vec<u8>,
    pub(crate) deletes: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct Deletions {
    /// By prefix.
    keys: BTreeMap<Vec<u8>, Span>,
    /// By end, so that a range which continues another extends it.
    ranges: BTreeMap<Vec<u8>, Span>,
    /// The number of deletions since the reader last reset it.
    pub(crate) recent: u64,
}

impl Deletions {
    pub(crate) fn add_key(&mut self, key: &[u8]) {
        self.recent += 1;
        let prefix = &key[..key.len().min(PREFIX_BYTES)];
        if let Some(span) = self.keys.get_mut(prefix) {
            span.deletes = span.deletes.map(|count| count + 1);
            if *key > *span.last {
                key.clone_into(&mut span.last);
            } else if *key < *span.first {
                key.clone_into(&mut span.first);
            }
        } else if self.keys.len() < SPANS_MAX {
            self.keys.insert(
                prefix.to_vec(),
                Span {
                    first: key.to_vec(),
                    last: key.to_vec(),
                    deletes: Some(1),
                },
            );
        }
    }

    pub(crate) fn add_range(&mut self, from: &[u8], to: &[u8]) {
        self.recent += 1;
        let earlier = [from, to].map(|end| self.ranges.remove(end));
        let first = earlier
            .into_iter()
            .flatten()
            .fold(from.to_vec(), |first, it| first.min(it.first));
        if self.ranges.len() < SPANS_MAX {
            self.ranges.insert(
                to.to_vec(),
                Span {
                    first,
                    last: to.to_vec(),
                    deletes: None,
                },
            );
        }
    }

    pub(crate) fn spans(&self) -> impl Iterator<Item = &Span> {
        self.keys.values().chain(self.ranges.values())
    }
}
