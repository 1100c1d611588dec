//! The sends of large transactions, stored before their commit. Each is a `branch::Part`.
//!
//! Spilled topic messages use the keys of a transaction that is never committed. Their values are plain messages,
//! which only the master that wrote them reads.

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::Message;

use super::{Damage, NUMBER_MAX, parse_wide, wide_key, wide_pair_key};

/// A staged transaction, by its number.
pub(crate) const KIND: u8 = b'U';
/// One of its sends, by that number and its index.
pub(crate) const SEND_KIND: u8 = b'u';

/// Written with the first staged send, when the transaction is prepared, and when it is committed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Record {
    /// The sends must be published, whichever master does it.
    #[prost(bool, tag = "1")]
    pub(crate) is_committed: bool,
    #[prost(uint64, tag = "2")]
    pub(crate) sends: u64,
    /// Their encoded size, without external bodies.
    #[prost(uint64, tag = "3")]
    pub(crate) bytes: u64,
    /// Its records are [`Page`]s instead of sends. Format 7.
    #[prost(bool, tag = "4")]
    pub(crate) is_fan_out: bool,
}

/// Copies of one message that have yet to reach their destinations. Format 7.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Page {
    #[prost(message, required, tag = "1")]
    pub(crate) template: Message,
    /// Each has its own persistence, times and MQTT fields, and its destination if that differs.
    #[prost(message, repeated, tag = "2")]
    pub(crate) copies: Vec<Message>,
}

impl Page {
    pub(crate) const COPIES_TAG: u32 = 2;
}

pub(crate) fn key(number: u64) -> [u8; 9] {
    wide_key(KIND, number)
}

pub(crate) fn send_key(number: u64, index: u64) -> [u8; 17] {
    wide_pair_key(SEND_KIND, number, index)
}

pub(crate) fn parse(key: &[u8], value: Bytes) -> Result<(u64, Record), Damage> {
    let record = Record::decode(value).map_err(|_| Damage::Value)?;
    if record.sends.max(record.bytes) > NUMBER_MAX {
        return Err(Damage::Value);
    }
    Ok((parse_wide(KIND, key)?, record))
}
