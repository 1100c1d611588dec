//! Accounts: the bytes that one queue, or the schedule, holds on behalf of another destination.
//!
//! Releases up to 0.5.0 neither read nor update these records. They drop `charged_bytes` from the holder's record when
//! they rewrite it, so a holder's accounts are valid only if they add up to that field.

use bytes::Bytes;
use prost::Message as _;

use super::{Damage, NUMBER_MAX, parse_wide, wide_key};

pub(crate) const KIND: u8 = b'k';

/// Written with every batch that changes `bytes`, and deleted when that reaches 0.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Record {
    /// The number of the queue that holds the messages; `None` for the schedule.
    #[prost(uint32, optional, tag = "1")]
    pub(crate) queue: Option<u32>,
    /// The name of the destination that is charged.
    #[prost(string, tag = "2")]
    pub(crate) origin: String,
    #[prost(bool, tag = "3")]
    pub(crate) is_topic: bool,
    #[prost(uint64, tag = "4")]
    pub(crate) bytes: u64,
}

pub(crate) fn key(number: u64) -> [u8; 9] {
    wide_key(KIND, number)
}

pub(crate) fn parse(key: &[u8], value: Bytes) -> Result<(u64, Record), Damage> {
    let record = Record::decode(value).map_err(|_| Damage::Value)?;
    if record.bytes > NUMBER_MAX {
        return Err(Damage::Value);
    }
    Ok((parse_wide(KIND, key)?, record))
}
