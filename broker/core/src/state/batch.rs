//! Store operations, encoded as they come into one `replicamq.store.v1.Batch`.
//!
//! Written by hand so that a message is encoded straight into the bytes that
//! go to the disk and to every replica. The tests hold it against prost.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes};
use prost::{Message, encode_length_delimiter, length_delimiter_len};
use replicamq_proto::store::v1::Message as Stored;

use crate::keyspace::NumberKey;
use crate::keyspace::body::reference_key;
use crate::keyspace::message::Log;
use crate::keyspace::stamp;
use crate::state::body::{self, Bodies};

/// Every field used here has a number below 16 and, but for one, is length-delimited.
const fn tag(field: u8) -> u8 {
    field << 3 | 2
}

const BATCH_OPS: u8 = tag(1);
const OP_PUT: u8 = tag(1);
const OP_DELETE: u8 = tag(2);
const OP_DELETE_RANGE: u8 = tag(3);
const PUT_KEY: u8 = tag(1);
const PUT_VALUE: u8 = tag(2);
/// The only number: `is_new`, which is 3, and true.
const PUT_IS_NEW: [u8; 2] = [3 << 3, 1];
const RANGE_FROM: u8 = tag(1);
const RANGE_TO: u8 = tag(2);

const CAPACITY_MIN: usize = 1 << 10;
const CAPACITY_MAX: usize = 1 << 20;
/// The buffer grows by this fraction more than an operation needs.
const SLACK_DIVISOR: usize = 64;

/// One batch in the making.
#[derive(Debug, Default)]
pub(crate) struct BatchEncoder {
    /// A plain vector: most of what is written are single bytes, which `BytesMut` takes one call each.
    buffer: Vec<u8>,
    /// The length of the last batch: a guess at the next.
    last_bytes: usize,
    /// Kept here because every deletion, also of a range, must release the bodies of the deleted messages.
    pub(crate) bodies: Bodies,
    /// The next stamp record to be written, if messages get write stamps.
    pub(crate) stamps: Option<stamp::Record>,
    /// Whether a value has the stamp of that record.
    pub(crate) has_stamped: bool,
    /// The prefixes of message logs in which deletions are ignored, each with the number of its protections.
    protected: BTreeMap<NumberKey, usize>,
}

impl BatchEncoder {
    pub(crate) fn is_empty(&self) -> bool {
        self.buffer.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.buffer.len()
    }

    pub(crate) fn take(&mut self) -> Bytes {
        self.last_bytes = self.buffer.len();
        // Replication bounds its memory by the lengths of entries, so a large one must not hold much more.
        if self.buffer.capacity() - self.buffer.len() > CAPACITY_MAX / 4 {
            self.buffer.shrink_to_fit();
        }
        Bytes::from(std::mem::take(&mut self.buffer))
    }

    /// `value_bytes` is the value's encoded length, known to the caller.
    pub(crate) fn put_encoded(&mut self, key: &[u8], message: &impl Message, value_bytes: usize) {
        self.begin_put(key, value_bytes, 0);
        self.encode(message, value_bytes);
    }

    /// The same, where nothing is stored under this key.
    pub(crate) fn insert_encoded(
        &mut self,
        key: &[u8],
        message: &impl Message,
        value_bytes: usize,
    ) {
        self.begin_put(key, value_bytes, PUT_IS_NEW.len());
        self.encode(message, value_bytes);
        self.buffer.put_slice(&PUT_IS_NEW);
    }

    fn encode(&mut self, message: &impl Message, value_bytes: usize) {
        let before = self.buffer.len();
        message
            .encode(&mut self.buffer)
            .expect("the buffer grows as it is written");
        assert_eq!(
            self.buffer.len() - before,
            value_bytes,
            "the encoded length is as announced"
        );
    }

    pub(crate) fn put(&mut self, key: &[u8], value: &[u8]) {
        self.begin_put(key, value.len(), 0);
        self.buffer.put_slice(value);
    }

    /// The same, where nothing is stored under this key.
    pub(crate) fn insert(&mut self, key: &[u8], value: &[u8]) {
        self.begin_put(key, value.len(), PUT_IS_NEW.len());
        self.buffer.put_slice(value);
        self.buffer.put_slice(&PUT_IS_NEW);
    }

    /// Keeps the external body of `message`, if it has one, until the record `holder` is deleted.
    pub(crate) fn refer(&mut self, holder: &[u8], message: &Stored) {
        if let Some(external) = &message.external_body
            && let Some(reference) = self.bodies.refer(holder, body::id(external))
        {
            self.insert(&reference_key(holder), &reference.value());
        }
    }

    pub(crate) fn protect(&mut self, log: Log) {
        *self.protected.entry(log.prefix()).or_default() += 1;
    }

    pub(crate) fn unprotect(&mut self, log: Log) {
        if let Some(count @ 2..) = self.protected.remove(&log.prefix()) {
            self.protected.insert(log.prefix(), count - 1);
        }
    }

    fn is_protected(&self, key: &[u8]) -> bool {
        !self.protected.is_empty()
            && key
                .first_chunk()
                .is_some_and(|it: &NumberKey| self.protected.contains_key(it))
    }

    pub(crate) fn delete(&mut self, key: &[u8]) {
        if self.is_protected(key) {
            return;
        }
        if self.bodies.release(key) {
            self.delete(&reference_key(key));
        }
        self.begin_op(field_bytes(key.len()));
        self.field(OP_DELETE, key);
    }

    /// Deletes every key from `from` up to but not including `to`.
    pub(crate) fn delete_range(&mut self, from: &[u8], to: &[u8]) {
        if self.is_protected(from) {
            return;
        }
        if self.bodies.release_range(from, to) {
            self.delete_range(&reference_key(from), &reference_key(to));
        }
        let inner = field_bytes(from.len()) + field_bytes(to.len());
        self.begin_op(field_bytes(inner));
        self.header(OP_DELETE_RANGE, inner);
        self.field(RANGE_FROM, from);
        self.field(RANGE_TO, to);
    }

    /// Leaves the buffer where the value's bytes follow, and so many more.
    fn begin_put(&mut self, key: &[u8], value_bytes: usize, more: usize) {
        let stamps = self.stamps.as_ref().filter(|_| stamp::applies_to(key));
        let stamp = stamps.map(|record| record.stamp);
        let value_bytes = value_bytes + stamp.map_or(0, |_| stamp::PREFIX_BYTES);
        // An empty value is left out, as prost does.
        let value_field = if value_bytes == 0 {
            0
        } else {
            field_bytes(value_bytes)
        };
        let inner = field_bytes(key.len()) + value_field + more;
        self.begin_op(field_bytes(inner));
        self.header(OP_PUT, inner);
        self.field(PUT_KEY, key);
        if value_bytes > 0 {
            self.header(PUT_VALUE, value_bytes);
        }
        if let Some(stamp) = stamp {
            self.has_stamped = true;
            self.buffer.put_slice(&stamp::TAG);
            self.buffer.put_u64_le(stamp);
        }
    }

    fn begin_op(&mut self, op_bytes: usize) {
        if self.buffer.capacity() == 0 {
            // With some room to spare: one that is a little longer is not copied as it grows.
            let guess = self.last_bytes + self.last_bytes / 4;
            let guess = guess.clamp(CAPACITY_MIN, CAPACITY_MAX);
            self.buffer.reserve(guess);
        }
        if self.buffer.capacity() - self.buffer.len() < field_bytes(op_bytes) {
            // Small records follow a large body, which growing again would copy.
            self.buffer
                .reserve(field_bytes(op_bytes) + op_bytes / SLACK_DIVISOR);
        }
        self.header(BATCH_OPS, op_bytes);
    }

    fn header(&mut self, tag: u8, bytes: usize) {
        self.buffer.put_u8(tag);
        encode_length_delimiter(bytes, &mut self.buffer)
            .expect("the buffer grows as it is written");
    }

    fn field(&mut self, tag: u8, value: &[u8]) {
        self.header(tag, value.len());
        self.buffer.put_slice(value);
    }
}

/// A length-delimited field with its tag and length.
fn field_bytes(value_bytes: usize) -> usize {
    1 + length_delimiter_len(value_bytes) + value_bytes
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use replicamq_proto::store::v1::op::Kind;
    use replicamq_proto::store::v1::{Batch, DeleteRange, Op, Put};

    use super::*;

    fn op() -> impl Strategy<Value = Kind> {
        let bytes = || proptest::collection::vec(any::<u8>(), 0..300).prop_map(Bytes::from);
        prop_oneof![
            (bytes(), bytes()).prop_map(|(key, value)| Kind::Put(Put {
                key,
                value,
                is_new: false
            })),
            bytes().prop_map(Kind::Delete),
            (bytes(), bytes()).prop_map(|(from, to)| Kind::DeleteRange(DeleteRange { from, to })),
        ]
    }

    proptest! {
        #[test]
        fn the_bytes_decode_to_the_same_ops(kinds in proptest::collection::vec(op(), 0..20)) {
            let mut encoder = BatchEncoder::default();
            for kind in &kinds {
                match kind {
                    Kind::Put(put) => encoder.put(&put.key, &put.value),
                    Kind::Delete(key) => encoder.delete(key),
                    Kind::DeleteRange(range) => encoder.delete_range(&range.from, &range.to),
                }
            }
            let batch = Batch {
                ops: kinds.into_iter().map(|kind| Op { kind: Some(kind) }).collect(),
            };
            prop_assert_eq!(Batch::decode(encoder.take()), Ok(batch));
        }

        #[test]
        fn a_message_is_its_own_encoding(id in ".*", body: Vec<u8>) {
            let message = Stored { id, body: Bytes::from(body), ..Stored::default() };
            let mut encoder = BatchEncoder::default();
            encoder.put_encoded(b"key", &message, message.encoded_len());
            encoder.insert_encoded(b"key", &message, message.encoded_len());
            let value = Bytes::from(message.encode_to_vec());
            let put = |is_new| Op {
                kind: Some(Kind::Put(Put { key: Bytes::from_static(b"key"), value: value.clone(), is_new })),
            };
            let batch = Batch { ops: vec![put(false), put(true)] };
            prop_assert_eq!(encoder.take(), batch.encode_to_vec());
        }
    }
}
