//! Changes that are applied and not in RocksDB yet. Most messages are deleted soon after they come:
//! those never get there.
//!
//! RocksDB gets all that is pending in one write, and so always holds the state after one entry.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Bound;

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{Batch, DeleteRange, Put};
use rocksdb::WriteBatch;
use smallvec::SmallVec;

use crate::deletions::Deletions;
use crate::{FatalError, Load};

/// What a change takes beside its value, about.
const CHANGE_BYTES: usize = 128;

/// A larger value is not copied, and keeps all of its entry in memory.
const COPIED_BYTES_MAX: usize = 512;

/// Large values count several times, so that they reach RocksDB in smaller writes. They arrive faster than
/// RocksDB flushes, and then each of its write buffers holds a whole write.
const LARGE_BYTES_MIN: usize = 8 << 10;
const LARGE_WEIGHT: usize = 4;

/// So many values can take 16 MiB.
const DELETES_MANY: usize = 32;

/// Most keys are short.
type Key = SmallVec<[u8; 16]>;

/// See the head of this file.
#[derive(Debug)]
pub(crate) struct Pending {
    /// Whether a key is new that is said to be.
    trusts_new: bool,
    /// Deleted before any of the keys got what they have here: from each key to another. No two touch.
    ranges: BTreeMap<Key, Key>,
    keys: BTreeMap<Key, Change>,
    /// The memory that it takes, about.
    bytes: usize,
}

#[derive(Debug)]
enum Change {
    /// RocksDB has nothing under this key.
    New(Bytes),
    Put(Bytes),
    Delete,
}

impl Change {
    fn bytes(&self) -> usize {
        let value = match self {
            Self::New(value) | Self::Put(value) => value.len(),
            Self::Delete => 0,
        };
        CHANGE_BYTES
            + if value >= LARGE_BYTES_MIN {
                LARGE_WEIGHT * value
            } else {
                value
            }
    }
}

impl Pending {
    /// `trusts_new`: nothing is in RocksDB that the log has yet to bring.
    pub(crate) fn new(trusts_new: bool) -> Self {
        Self {
            trusts_new,
            ranges: BTreeMap::new(),
            keys: BTreeMap::new(),
            bytes: 0,
        }
    }

    /// The memory that it takes, about.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes the changes of the next entry.
    pub(crate) fn add(&mut self, entry: &replicamq_quorum::Entry) -> Result<(), FatalError> {
        let invalid = |reason: String| FatalError::BatchInvalid {
            sequence: entry.position.sequence,
            reason,
        };
        let batch = Batch::decode(entry.batch.clone());
        for op in batch.map_err(|error| invalid(error.to_string()))?.ops {
            match op.kind {
                Some(Kind::Put(put)) => self.put(put),
                Some(Kind::Delete(key)) => self.delete(&key),
                Some(Kind::DeleteRange(range)) => self.delete_range(&range),
                None => return Err(invalid("an operation has no kind".to_owned())),
            }
        }
        Ok(())
    }

    fn put(&mut self, Put { key, value, is_new }: Put) {
        let value = if value.len() > COPIED_BYTES_MAX {
            value
        } else {
            Bytes::copy_from_slice(&value)
        };
        let place = self.keys.entry(Key::from_slice(&key));
        let is_new = match &place {
            Entry::Vacant(_) => is_new && self.trusts_new,
            Entry::Occupied(place) => matches!(place.get(), Change::New(_)),
        };
        let change = if is_new {
            Change::New(value)
        } else {
            Change::Put(value)
        };
        self.bytes += change.bytes();
        match place {
            Entry::Vacant(place) => drop(place.insert(change)),
            Entry::Occupied(mut place) => self.bytes -= place.insert(change).bytes(),
        }
    }

    fn delete(&mut self, key: &[u8]) {
        match self.keys.entry(Key::from_slice(key)) {
            Entry::Occupied(place) if matches!(place.get(), Change::New(_)) => {
                self.bytes -= place.remove().bytes();
            }
            Entry::Occupied(mut place) => {
                self.bytes += CHANGE_BYTES;
                self.bytes -= place.insert(Change::Delete).bytes();
            }
            Entry::Vacant(place) => {
                self.bytes += CHANGE_BYTES;
                place.insert(Change::Delete);
            }
        }
    }

    /// Ranges that touch become one: RocksDB takes time and memory by the square of those that overlap.
    fn delete_range(&mut self, range: &DeleteRange) {
        let mut from = Key::from_slice(&range.from);
        let mut to = Key::from_slice(&range.to);
        if from >= to {
            return;
        }
        for (_, change) in self.keys.extract_if(&from..&to, |_, _| true) {
            self.bytes -= change.bytes();
        }
        while let Some((start, end)) = self.ranges.range::<Key, _>(..=&to).next_back()
            && *end >= from
        {
            let start = start.clone();
            to = to.max(end.clone());
            self.ranges.remove(&start);
            self.bytes -= CHANGE_BYTES;
            from = from.min(start);
        }
        self.ranges.insert(from, to);
        self.bytes += CHANGE_BYTES;
    }

    /// Whether nothing of a read is among the ranges: what it finds in RocksDB is there but for
    /// [`Self::changes`].
    pub(crate) fn is_readable(&self, load: &Load) -> bool {
        let begun = (Bound::Unbounded, end(load));
        let last = self.ranges.range::<[u8], _>(begun).next_back();
        last.is_none_or(|(_, to)| to[..] <= load.from[..])
    }

    /// The keys of a read that were changed, rising, with their values; none if they were deleted.
    pub(crate) fn changes(&self, load: &Load) -> impl Iterator<Item = (&[u8], Option<&Bytes>)> {
        let inside = (Bound::Included(&load.from[..]), end(load));
        let inside = self.keys.range::<[u8], _>(inside);
        inside.map(|(key, change)| match change {
            Change::New(value) | Change::Put(value) => (&key[..], Some(value)),
            Change::Delete => (&key[..], None),
        })
    }

    /// All of it, for one write.
    pub(crate) fn take(&mut self) -> WriteBatch {
        let all = std::mem::replace(self, Self::new(self.trusts_new));
        let mut batch = WriteBatch::new();
        for (from, to) in all.ranges {
            batch.delete_range(from, to);
        }
        for (key, change) in all.keys {
            match change {
                Change::New(value) | Change::Put(value) => batch.put(key, value),
                Change::Delete => batch.delete(key),
            }
        }
        batch
    }

    fn deleted_keys(&self) -> impl Iterator<Item = &Key> {
        let deleted = self
            .keys
            .iter()
            .filter(|(_, change)| matches!(change, Change::Delete));
        deleted.map(|(key, _)| key)
    }

    /// Whether writing it could free much space or speed up reads.
    pub(crate) fn deletes_much(&self) -> bool {
        !self.ranges.is_empty() || self.deleted_keys().nth(DELETES_MANY).is_some()
    }

    pub(crate) fn note_deletions(&self, deletions: &mut Deletions) {
        for (from, to) in &self.ranges {
            deletions.add_range(from, to);
        }
        for key in self.deleted_keys() {
            deletions.add_key(key);
        }
    }
}

fn end(load: &Load) -> Bound<&[u8]> {
    if load.to.is_empty() {
        Bound::Unbounded
    } else {
        Bound::Excluded(&load.to)
    }
}
