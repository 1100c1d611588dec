//! Removes the index records of trimmed entries.
//!
//! One index serves all destinations, so a look-up is one read. It is ordered by hash, so it cannot be trimmed as ranges.
//! A sweep reads it once half of it is stale, which costs a constant amount for each entry.

use bytes::Bytes;

use super::History;
use crate::keyspace::history::INDEX_KIND;
use crate::keyspace::{kind_range, parse_wide_pair};
use crate::state::batch::BatchEncoder;

#[derive(Debug, Default)]
pub(super) struct IndexSweep {
    next: Option<Bytes>,
    /// The stale entries when it began.
    stale: u64,
}

pub(crate) fn position_in(key: &[u8]) -> Option<u64> {
    parse_wide_pair(INDEX_KIND, key)
        .ok()
        .map(|(_, position)| position)
}

impl History {
    #[inline]
    pub(crate) fn has_background_work(&self) -> bool {
        self.sweep.next.is_some() || self.counters.stale > self.entries || !self.deleted.is_empty()
    }

    /// The keys to read next.
    pub(crate) fn sweep_range(&mut self) -> (Bytes, Bytes) {
        let (first, end) = kind_range(INDEX_KIND);
        if self.sweep.next.is_none() {
            self.sweep.stale = self.counters.stale;
        }
        (self.sweep.next.get_or_insert(first).clone(), end)
    }

    pub(crate) fn sweep_page(
        &mut self,
        pairs: &[(Bytes, Bytes)],
        more: bool,
        encoder: &mut BatchEncoder,
    ) {
        for (key, _) in pairs {
            if position_in(key).is_none_or(|it| !self.contains(it)) {
                encoder.delete(key);
            }
        }
        self.sweep.next = pairs
            .last()
            .filter(|_| more)
            .map(|(key, _)| [&key[..], &[0]].concat().into());
        if self.sweep.next.is_none() {
            self.counters.stale -= self.sweep.stale;
            self.put_counters(encoder);
        }
    }
}
