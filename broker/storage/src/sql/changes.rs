//! The net effect of several batches, which becomes one database transaction.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{Batch, Put};

use super::ranges::Ranges;

/// Both servers index keys up to this length. The broker's longest key has a user name and a destination name.
pub(super) const KEY_BYTES_MAX: usize = 2_600;

#[derive(Debug)]
struct Change {
    /// `None` deletes the key.
    value: Option<Bytes>,
    /// The database has no value for the key, so a deletion cancels the change.
    is_new: bool,
}

/// `ranges` are deleted first, and then the changes of single keys apply.
#[derive(Debug, Default)]
pub(super) struct Changes {
    keys: BTreeMap<Bytes, Change>,
    ranges: Ranges,
    /// The size of the keys and values.
    bytes: usize,
}

impl Change {
    fn bytes(&self) -> usize {
        self.value.as_ref().map_or(0, Bytes::len)
    }
}

impl Changes {
    /// Returns `None`, and changes nothing, if the batch is invalid.
    pub(super) fn add(&mut self, batch: Bytes) -> Option<()> {
        let is_valid =
            |kind: &Kind| !matches!(kind, Kind::Put(put) if put.key.len() > KEY_BYTES_MAX);
        let operations = Batch::decode(batch).ok()?.ops.into_iter();
        let operations = operations.map(|op| op.kind.filter(is_valid));
        for operation in operations.collect::<Option<Vec<Kind>>>()? {
            match operation {
                Kind::Put(Put { key, value, is_new }) => self.set(key, Some(value), is_new),
                Kind::Delete(key) => self.set(key, None, false),
                Kind::DeleteRange(range) => self.delete_range(range.from..range.to),
            }
        }
        Some(())
    }

    fn set(&mut self, key: Bytes, value: Option<Bytes>, is_new: bool) {
        let key_bytes = key.len();
        self.bytes += value.as_ref().map_or(0, Bytes::len);
        match self.keys.entry(key) {
            Entry::Vacant(entry) => {
                self.bytes += key_bytes;
                entry.insert(Change { value, is_new });
            }
            Entry::Occupied(entry) if value.is_none() && entry.get().is_new => {
                self.bytes -= key_bytes + entry.remove().bytes();
            }
            Entry::Occupied(mut entry) => {
                self.bytes -= entry.get().bytes();
                entry.get_mut().value = value;
            }
        }
    }

    fn delete_range(&mut self, range: Range<Bytes>) {
        if range.is_empty() {
            return;
        }
        self.ranges.insert(&range);
        for (key, change) in self.keys.extract_if(range, |_, _| true) {
            self.bytes -= key.len() + change.bytes();
        }
    }

    /// The number of changed keys.
    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn ranges(&self) -> &Ranges {
        &self.ranges
    }

    /// Whether the key has a change of its own.
    pub(super) fn touches(&self, key: &[u8]) -> bool {
        self.keys.contains_key(key)
    }

    /// The new value of each changed key, in ascending order; `None` if it is deleted.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Bytes, Option<&Bytes>)> {
        let keys = self.keys.iter();
        keys.map(|(key, change)| (key, change.value.as_ref()))
    }

    /// The keys in `range` that get a value, in ascending order.
    pub(super) fn puts(&self, range: Range<Bytes>) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        let keys = self.keys.range(range);
        keys.filter_map(|(key, change)| Some((key, change.value.as_ref()?)))
    }
}
