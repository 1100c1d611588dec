//! Finds the deleted ranges that are worth compacting, and compacts them.

use rocksdb::Range;

use super::{Table, unkept};
use crate::deletions::Span;

/// Less garbage is left to RocksDB's own compactions.
const BYTES_MIN: u64 = 16 << 20;
const DELETES_MIN: u64 = 10_000;

/// A compaction may rewrite this many live keys for each deleted one.
const LIVE_PER_DELETE_MAX: u64 = 3;

/// The search for live keys ends after this much, which then stands for the whole span.
const SAMPLE_BYTES: u64 = 64 << 20;

/// A table of this size with no more live keys than this counts as deleted.
const DEAD_TABLE: (usize, u64) = (1 << 20, 3);

impl Table {
    fn bytes_between(&self, first: &[u8], last: &[u8]) -> u64 {
        self.db
            .get_approximate_sizes(&[Range::new(first, &[last, &[0]].concat())])[0]
    }

    /// RocksDB counts whole blocks between two keys, so a single key has no size. If it was its destination's last,
    /// the rest of the destination's range stands for it.
    fn garbage_bytes(&self, span: &Span) -> u64 {
        if span.deletes == Some(1)
            && let Some((&[kind], rest)) = span.last.split_first_chunk()
            && let Some(number) = rest
                .first_chunk()
                .and_then(|it| u32::from_be_bytes(*it).checked_add(1))
        {
            let rest = Span {
                first: span.first.clone(),
                last: [&[kind][..], &number.to_be_bytes()].concat(),
                deletes: Some(0),
            };
            let bytes = self.bytes_between(&rest.first, &rest.last);
            if bytes > 0 && self.is_worth_compacting(&rest) {
                return bytes;
            }
        }
        self.bytes_between(&span.first, &span.last)
    }

    pub(crate) fn is_much_garbage(&self, spans: &[Span]) -> bool {
        let deletes: u64 = spans.iter().map(|it| it.deletes.unwrap_or(1)).sum();
        deletes >= DELETES_MIN
            || spans.iter().map(|it| self.garbage_bytes(it)).sum::<u64>() >= BYTES_MIN
    }

    pub(crate) fn is_worth_compacting(&self, span: &Span) -> bool {
        let Some(deletes) = span.deletes else {
            return true;
        };
        let mut options = unkept();
        options.set_iterate_upper_bound(span.last.clone());
        let mut cursor = self.db.raw_iterator_opt(options);
        cursor.seek(&span.first);
        let (mut live, mut bytes) = (0, 0);
        while let Some((key, value)) = cursor.item() {
            live += 1;
            bytes += (key.len() + value.len()) as u64;
            if live > deletes * LIVE_PER_DELETE_MAX {
                return false;
            }
            if bytes >= SAMPLE_BYTES {
                let samples = self.bytes_between(&span.first, &span.last)
                    / self.bytes_between(&span.first, key).max(1);
                return live.saturating_mul(samples) <= deletes * LIVE_PER_DELETE_MAX;
            }
            cursor.next();
        }
        cursor.status().is_ok()
    }

    /// The tables that an earlier process may have left deleted, as spans to check.
    pub(crate) fn table_spans(&self) -> Vec<Span> {
        let (bytes_min, live_max) = DEAD_TABLE;
        let tables = self.db.live_files().unwrap_or_default().into_iter();
        let spans = tables.filter(|it| it.size >= bytes_min).filter_map(|it| {
            Some(Span {
                first: it.start_key?,
                last: it.end_key?,
                deletes: Some(live_max / LIVE_PER_DELETE_MAX),
            })
        });
        spans.collect()
    }

    pub(crate) fn compact_span(&self, span: &Span) {
        self.db.compact_range(Some(&span.first), Some(&span.last));
    }
}
