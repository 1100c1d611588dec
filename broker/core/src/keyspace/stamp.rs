//! Write stamps, which order the stored messages of a broker that has a standby site. Format 7.
//!
//! Each batch that stores messages has a higher stamp than the last. It writes that stamp in front of each message, and
//! into the [`Record`]. A copy of the store therefore lacks exactly the messages whose stamp is above that of its record.
//! Once a store has the record, every broker on it writes stamps.

use bytes::{Buf, Bytes};
use prost::Message as _;

use super::{Damage, branch, message, mqtt, network, staged};

pub(crate) const KIND: u8 = b'K';

/// Protobuf field 2047 of type fixed64, which no stamped record defines. Decoders skip it.
pub(crate) const TAG: [u8; 2] = [0xf9, 0x7f];
/// The tag and the little-endian stamp.
pub(crate) const PREFIX_BYTES: usize = TAG.len() + size_of::<u64>();

/// Written with every batch that stamps a value or creates a scheduled job.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Record {
    /// The stamp of that batch; never 0.
    #[prost(uint64, tag = "1")]
    pub(crate) stamp: u64,
    /// Later jobs have at least this number. Jobs have no stamps, because each repetition rewrites its job.
    #[prost(uint64, tag = "2")]
    pub(crate) next_job: u64,
    /// The epoch of the broker that wrote the batch.
    #[prost(uint64, tag = "3")]
    pub(crate) epoch: u64,
    /// Added to the packet ids of MQTT deliveries. Each forced promotion changes it.
    #[prost(uint32, tag = "4")]
    pub(crate) packet_id_offset: u32,
}

impl Record {
    pub(crate) fn parse(value: &[u8]) -> Result<Self, Damage> {
        let record = Self::decode(value).ok().filter(|record| record.stamp > 0);
        record.ok_or(Damage::Value)
    }

    /// Whether `value` was written by a later batch than this record.
    pub(crate) fn precedes(&self, value: &[u8]) -> bool {
        of(value).is_some_and(|stamp| stamp > self.stamp)
    }
}

/// Whether values under this key get a stamp. That of a transaction's record applies to all its sends.
pub(crate) fn applies_to(key: &[u8]) -> bool {
    message::is_key(key)
        || matches!(
            key.first(),
            Some(&(network::TRANSFER_KIND | mqtt::RETAINED_KIND | branch::KIND | staged::KIND))
        )
}

fn of(value: &[u8]) -> Option<u64> {
    let stamp = value.strip_prefix(&TAG)?.first_chunk()?;
    Some(u64::from_le_bytes(*stamp))
}

/// Removes the stamp from a loaded value, so that its size is the one that was counted when it was written.
pub(crate) fn strip(key: &[u8], value: &mut Bytes) {
    if applies_to(key) && of(value).is_some() {
        value.advance(PREFIX_BYTES);
    }
}
