//! The keys and store operations that the core shares with site replication. Format 7.

use bytes::Bytes;
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{DeleteRange, Op, Put};

use super::restore::DISCARDED_ON_RESTORE;
use super::{NUMBER_MAX, format, kind_range, stamp};

/// A site's own records. The core uses only those of `salvage.rs`.
pub const RECORD_KIND: u8 = b'Y';
/// Followed by a key of a snapshot that is not in effect yet. The core neither reads nor writes these.
pub const STAGED_KIND: u8 = b'Z';
/// Begins the key that marks a store whose tables were salvaged, and which may therefore differ from its log. A random
/// suffix keeps the replay of that log from deleting the key.
pub const SALVAGED_PREFIX: &[u8] = &[RECORD_KIND, b's'];

/// In a restored store, the value that [`STAMP_KEY`] had in the backup.
pub const RESTORED_KEY: &[u8] = &[RECORD_KIND, b'b'];
/// Present from a forced promotion until the first batch of the next broker.
pub(crate) const PROMOTED_KIND: u8 = b'G';

/// The key of the keyspace format.
pub const FORMAT_KEY: &[u8] = &[format::KIND];
/// The value under this key at a forced promotion is the *fork point*, which identifies the messages that the promoted
/// site has received.
pub const STAMP_KEY: &[u8] = &[stamp::KIND];

/// The epochs that a forced promotion leaves to the former primary. Delivery numbers keep only 23 bits of the epoch, so
/// a much wider gap would wrap around.
pub const FORCED_EPOCH_GAP: u64 = 1 << 16;
/// A higher epoch is corrupt.
pub const EPOCH_MAX: u64 = NUMBER_MAX;

/// Whether a key belongs to one site, and is never copied to the other.
pub fn is_local(key: &[u8]) -> bool {
    matches!(key.first(), Some(&(RECORD_KIND | STAGED_KIND)))
}

/// Records [`format::MINIMUM`], for a site that has no broker to do so.
pub fn format_op() -> Op {
    put(FORMAT_KEY, &format::MINIMUM.to_be_bytes())
}

/// The changes to the broker's data in the batch of a forced promotion.
pub fn forced_promotion_ops() -> Vec<Op> {
    let discarded = DISCARDED_ON_RESTORE.map(kind_range).map(|(from, to)| Op {
        kind: Some(Kind::DeleteRange(DeleteRange { from, to })),
    });
    let marker = put(&[PROMOTED_KIND], &[]);
    discarded.into_iter().chain([marker]).collect()
}

/// Whether a stored message was written after a fork point. Every message was, if the fork point is empty or corrupt.
pub fn is_unreplicated(value: &[u8], fork_point: &[u8]) -> bool {
    stamp::Record::parse(fork_point).map_or(true, |fork| fork.precedes(value))
}

/// The epoch of the last broker that stored a message, from the value under [`STAMP_KEY`].
pub fn stamped_epoch(value: &[u8]) -> Option<u64> {
    let epoch = stamp::Record::parse(value).ok()?.epoch;
    (epoch <= EPOCH_MAX).then_some(epoch)
}

/// The earlier of two values of [`STAMP_KEY`]. An empty one precedes all others.
pub fn earlier_stamp(one: Bytes, other: Bytes) -> Bytes {
    std::cmp::min_by_key(one, other, |value| {
        stamp::Record::parse(value).map_or(0, |it| it.stamp)
    })
}

fn put(key: &[u8], value: &[u8]) -> Op {
    Op {
        kind: Some(Kind::Put(Put {
            key: Bytes::copy_from_slice(key),
            value: Bytes::copy_from_slice(value),
            is_new: false,
        })),
    }
}
