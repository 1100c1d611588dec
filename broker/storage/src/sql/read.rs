//! Range reads: the rows of the tables, without deleted ranges, and with the changes that are not written yet.
//!
//! Keys and sizes are listed first, so that a read never fetches more values than its limits allow.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use replicamq_core::LoadRequest;

use super::changes::{Changes, KEY_BYTES_MAX};
use super::connection::Connection;
use super::error::{ErrorKind, SqlError};
use super::ranges::{Ranges, successor};
use super::schema::{Table, Tables};

/// The keys that one statement lists.
const LISTED_MAX: usize = 4_096;

/// Sorts after every key.
static END: [u8; KEY_BYTES_MAX + 1] = [u8::MAX; KEY_BYTES_MAX + 1];

/// The result of a read.
#[derive(Debug, Default)]
pub(super) struct Page {
    pub(super) pairs: Vec<(Bytes, Bytes)>,
    pub(super) more: bool,
    bytes: usize,
}

/// The state that a read sees.
#[derive(Debug, Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) tables: &'a Tables,
    pub(super) pending_deletes: &'a Ranges,
    pub(super) unwritten: &'a Changes,
}

/// A pair that may join the page.
enum Candidate<'a> {
    Row { value_bytes: usize },
    Unwritten(&'a Bytes),
}

impl View<'_> {
    pub(super) async fn read(
        self,
        from: &mut Connection,
        request: &LoadRequest,
    ) -> Result<Page, SqlError> {
        let mut page = Page::default();
        for (table, mut range) in self.spans(request) {
            while !range.is_empty() {
                range.start = self
                    .extend(from, request, (table, &range), &mut page)
                    .await?;
                if page.more {
                    return Ok(page);
                }
            }
        }
        Ok(page)
    }

    /// The parts of the requested range in ascending order, each with its table, or without if its rows are deleted.
    fn spans(self, request: &LoadRequest) -> Vec<(Option<Table>, Range<Bytes>)> {
        let end = if request.to.is_empty() {
            Bytes::from_static(&END)
        } else {
            request.to.clone()
        };
        let range = request.from.clone()..end;
        if range.is_empty() {
            return Vec::new();
        }
        let mut live = Ranges::default();
        live.insert(&range);
        for deleted in [self.pending_deletes, self.unwritten.ranges()] {
            for deleted in deleted.overlapping(&range) {
                live.remove(&deleted);
            }
        }
        let (mut spans, mut covered) = (Vec::new(), range.start);
        for (table, part) in live.iter().flat_map(Table::split) {
            spans.push((None, covered..part.start.clone()));
            covered = part.end.clone();
            spans.push((Some(table), part));
        }
        spans.push((None, covered..range.end));
        spans
    }

    /// Adds pairs from the start of a span, and returns the key at which to continue.
    async fn extend(
        self,
        from: &mut Connection,
        request: &LoadRequest,
        (table, range): (Option<Table>, &Range<Bytes>),
        page: &mut Page,
    ) -> Result<Bytes, SqlError> {
        // One more than fits, which tells whether the range has more.
        let wanted = (request.pairs_max - page.pairs.len()).saturating_add(1);
        let mut candidates = BTreeMap::new();
        let mut end = range.end.clone();
        if let Some(table) = table {
            let limit = wanted.min(LISTED_MAX);
            let listed = self.list(from, table, range, limit).await?;
            if let Some((last, _)) = listed.get(limit - 1) {
                end = successor(last);
            }
            let current = listed.into_iter();
            let current = current.filter(|(key, _)| !self.unwritten.touches(key));
            candidates
                .extend(current.map(|(key, value_bytes)| (key, Candidate::Row { value_bytes })));
        }
        let unwritten = self.unwritten.puts(range.start.clone()..end.clone());
        for (key, value) in unwritten.take(wanted) {
            candidates.insert(key.clone(), Candidate::Unwritten(value));
        }
        let mut missing = Vec::new();
        for (key, candidate) in candidates {
            if page.pairs.len() >= request.pairs_max || page.bytes >= request.bytes_max {
                page.more = true;
                break;
            }
            let (value, value_bytes) = match candidate {
                // A slice would keep its whole batch alive for as long as the broker keeps the message.
                Candidate::Unwritten(value) => (Bytes::copy_from_slice(value), value.len()),
                Candidate::Row { value_bytes } => {
                    missing.push(page.pairs.len());
                    (Bytes::new(), value_bytes)
                }
            };
            page.bytes += key.len() + value_bytes;
            page.pairs.push((Bytes::copy_from_slice(&key), value));
        }
        if let Some(table) = table {
            self.fetch(from, table, &missing, &mut page.pairs).await?;
        }
        Ok(end)
    }

    async fn list(
        self,
        from: &mut Connection,
        table: Table,
        range: &Range<Bytes>,
        limit: usize,
    ) -> Result<Vec<(Bytes, usize)>, SqlError> {
        let sql = format!(
            "SELECT STORE_KEY, VALUE_BYTES FROM {} WHERE STORE_KEY >= ? AND STORE_KEY < ? ORDER BY STORE_KEY LIMIT ?",
            self.tables.name(table)
        );
        let (start, end) = (&range.start, &range.end);
        let params = [start.into(), end.into(), (limit as u64).into()];
        let mut listed = Vec::new();
        for row in from.query(&sql, &params).await? {
            let value_bytes = u32::try_from(row.number(1)?).unwrap_or(u32::MAX);
            listed.push((row.bytes(0)?, value_bytes as usize));
        }
        Ok(listed)
    }

    /// Fills in the values of the pairs at the indexes `missing`.
    async fn fetch(
        self,
        from: &mut Connection,
        table: Table,
        missing: &[usize],
        pairs: &mut [(Bytes, Bytes)],
    ) -> Result<(), SqlError> {
        let (Some(first), Some(last)) = (missing.first(), missing.last()) else {
            return Ok(());
        };
        let (name, value) = (self.tables.name(table), table.value_column());
        let sql = format!(
            "SELECT STORE_KEY, {value}, VALUE_BYTES FROM {name} WHERE STORE_KEY >= ? AND STORE_KEY <= ?"
        );
        let bounds = [(&pairs[*first].0).into(), (&pairs[*last].0).into()];
        let mut values = BTreeMap::new();
        for row in from.query(&sql, &bounds).await? {
            // A corrupt length inside a MySQL row shortens the value without an error.
            let value = row.bytes(1)?;
            if value.len() as u64 != row.number(2)? {
                return Err(SqlError::malformed(format!(
                    "a value in {name} does not have the length in VALUE_BYTES"
                )));
            }
            values.insert(row.bytes(0)?, value);
        }
        for index in missing {
            let (key, value) = &mut pairs[*index];
            let changed = || format!("another program changed {name} during a read");
            let found = values.remove(key);
            *value = found.ok_or_else(|| SqlError::new(ErrorKind::Transient, changed()))?;
        }
        Ok(())
    }
}
