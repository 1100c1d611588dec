//! The record of a durable subscription to several topics. What it has of each has a record of its own
//! (`durable.rs`), which names this one.

use bytes::Bytes;
use prost::Message as _;

use super::{Damage, NumberKey, number_key, parse_number};

pub(crate) const KIND: u8 = b'D';

/// Written when the subscription is made, and when its first consumer comes or its last one goes.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Record {
    #[prost(string, tag = "1")]
    pub(crate) client_id: String,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    /// Their addresses, some perhaps with wildcards, in their order and with commas between.
    #[prost(string, tag = "3")]
    pub(crate) topics: String,
    /// As in the record of one to a single topic, like all that follows.
    #[prost(string, tag = "4")]
    pub(crate) selector: String,
    #[prost(bool, tag = "5")]
    pub(crate) no_local: bool,
    #[prost(bool, tag = "6")]
    pub(crate) shared: bool,
    #[prost(uint64, tag = "7")]
    pub(crate) left_ms: u64,
    /// The selector is in ActiveMQ's dialect. Format 6.
    #[prost(bool, tag = "20")]
    pub(crate) activemq_selector: bool,
    /// The user who created it, if permission rules applied. Release 0.1.0 ignores this field.
    #[prost(string, tag = "21")]
    pub(crate) owner: String,
}

pub(crate) fn key(collection: u32) -> NumberKey {
    number_key(KIND, collection)
}

pub(crate) fn parse(key: &[u8], value: Bytes) -> Result<(u32, Record), Damage> {
    let record = Record::decode(value).map_err(|_| Damage::Value)?;
    Ok((parse_number(KIND, key)?, record))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn round_trip(
            collection in 0..u32::MAX,
            client_id in ".*",
            name in ".*",
            topics in ".*",
            selector in ".*",
            no_local: bool,
            shared: bool,
            left_ms: u64,
        ) {
            let record = Record { client_id, name, topics, selector, no_local, shared, left_ms, activemq_selector: shared, owner: "u".to_owned() };
            let value = Bytes::from(record.encode_to_vec());
            prop_assert_eq!(parse(&key(collection), value), Ok((collection, record)));
        }
    }
}
