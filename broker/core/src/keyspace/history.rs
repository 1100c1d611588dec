//! The records of finished messages. Format 8.
//!
//! An entry's *position* is the number of its segment followed by its index there. Neither is ever reused.

use std::ops::Range;

use bytes::Bytes;
use replicamq_proto::store::v1::{Message, Party};
use twox_hash::XxHash3_64;

use super::{wide_key, wide_pair_key};

pub(crate) const SEGMENT_KIND: u8 = b'H';
/// The first byte of the key of an [`Entry`].
pub const ENTRY_KIND: u8 = b'h';
pub(crate) const INDEX_KIND: u8 = b'l';
pub(crate) const BACKLOG_KIND: u8 = b'L';
pub(crate) const COUNTERS_KIND: u8 = b'J';
pub(crate) const INDEX_BITS: u32 = 20;
/// The tag of [`Entry::message`].
pub(crate) const MESSAGE_TAG: u32 = 1;

/// One finished copy of a message.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Entry {
    #[prost(message, required, tag = "1")]
    pub message: Message,
    #[prost(message, required, tag = "2")]
    pub ending: Ending,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Ending {
    /// The name of a `RemovalReason`.
    #[prost(string, tag = "1")]
    pub outcome: String,
    #[prost(uint64, tag = "2")]
    pub time_ms: u64,
    #[prost(message, optional, tag = "3")]
    pub by: Option<Party>,
    /// The destination or the broker that got the message.
    #[prost(string, tag = "4")]
    pub to: String,
    #[prost(uint32, tag = "5")]
    pub deliveries: u32,
    /// With `subscription`, names the durable subscription.
    #[prost(string, tag = "6")]
    pub client_id: String,
    #[prost(string, tag = "7")]
    pub subscription: String,
    #[prost(bool, tag = "8")]
    pub has_body: bool,
    #[prost(message, optional, tag = "9")]
    pub replayed: Option<Replayed>,
    /// The purge or deletion, or 0. Release 0.4.0 ignores this field and the following ones.
    #[prost(uint64, tag = "10")]
    pub operation: u64,
    /// For a dead letter, the name of the `RemovalReason` that it would have had without a dead-letter queue.
    #[prost(string, tag = "11")]
    pub cause: String,
    /// The text that the dead letter gives as its cause.
    #[prost(string, tag = "12")]
    pub failure: String,
    /// Set if the broker does not know how often applications got the message.
    #[prost(uint32, optional, tag = "13")]
    pub deliveries_min: Option<u32>,
}

/// The last replay of an entry.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Replayed {
    #[prost(uint64, tag = "1")]
    pub run: u64,
    #[prost(uint64, tag = "2")]
    pub time_ms: u64,
    #[prost(string, tag = "3")]
    pub id: String,
}

/// Consecutive entries of one destination, which are trimmed together.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Segment {
    #[prost(string, tag = "1")]
    pub destination: String,
    /// The positions in use, including those of erased entries.
    #[prost(uint32, tag = "2")]
    pub length: u32,
    #[prost(uint32, tag = "3")]
    pub entries: u32,
    #[prost(uint64, tag = "4")]
    pub bytes: u64,
    #[prost(uint64, tag = "5")]
    pub first_ms: u64,
    #[prost(uint64, tag = "6")]
    pub last_ms: u64,
    /// Applies if the destination's policy has no history any more.
    #[prost(uint64, tag = "7")]
    pub retention_ms: u64,
    /// If it is not empty, the segment outlasts those without operations. Release 0.4.0 ignores this field and the
    /// following one.
    #[prost(message, repeated, tag = "8")]
    pub operations: Vec<Share>,
    /// A replay has yet to send some of the entries. Until this time, only a disk shortage deletes them.
    #[prost(uint64, tag = "9")]
    pub pinned_until_ms: u64,
}

/// The entries with bodies that one purge or deletion has in a segment.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Share {
    #[prost(uint64, tag = "1")]
    pub operation: u64,
    /// Neither replayed nor erased.
    #[prost(uint32, tag = "2")]
    pub waiting: u32,
    /// The waiting entries of earlier segments that were trimmed.
    #[prost(uint64, tag = "3")]
    pub trimmed: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Counters {
    /// Of a segment or a deleted backlog.
    #[prost(uint64, tag = "1")]
    pub(crate) last_number: u64,
    /// Trimmed entries that are still in the index.
    #[prost(uint64, tag = "2")]
    pub(crate) stale: u64,
    /// A destination whose entries were trimmed early, and when the last of them would have expired.
    #[prost(string, tag = "3")]
    pub(crate) shortened: String,
    #[prost(uint64, tag = "4")]
    pub(crate) shortened_until_ms: u64,
}

/// The stored messages of a deleted queue or durable subscription that have no entries yet.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct DeletedBacklog {
    #[prost(string, tag = "1")]
    pub(crate) destination: String,
    /// The number of the queue or topic, and the range of sequences.
    #[prost(uint32, tag = "2")]
    pub(crate) log: u32,
    #[prost(uint64, tag = "3")]
    pub(crate) from: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) to: u64,
    #[prost(message, required, tag = "5")]
    pub(crate) ending: Ending,
    /// Unset for a queue.
    #[prost(message, optional, tag = "6")]
    pub(crate) durable: Option<super::durable::Record>,
    /// The ascending starts and ends of the ranges that the subscription had finished.
    #[prost(uint64, repeated, tag = "7")]
    pub(crate) finished: Vec<u64>,
}

pub(crate) fn entry_keys(positions: &Range<u64>) -> (Bytes, Bytes) {
    let key = |position| Bytes::copy_from_slice(&wide_key(ENTRY_KIND, position));
    (key(positions.start), key(positions.end))
}

pub(crate) fn index_key(id: &str, position: u64) -> [u8; 17] {
    wide_pair_key(INDEX_KIND, XxHash3_64::oneshot(id.as_bytes()), position)
}
