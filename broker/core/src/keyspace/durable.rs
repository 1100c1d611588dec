//! The record of a durable subscription: a cursor over its topic's messages.

use bytes::Bytes;
use prost::Message as _;

use super::{Damage, NUMBER_MAX, NumberKey, number_key, parse_number};

pub(crate) const KIND: u8 = b'd';

/// Written when the subscription is made and with every batch that moves it.
#[derive(Clone, PartialEq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "a stored record")]
pub(crate) struct Record {
    #[prost(string, tag = "1")]
    pub(crate) client_id: String,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    /// The topic, by its number.
    #[prost(uint32, tag = "3")]
    pub(crate) topic: u32,
    /// Every message below is acknowledged.
    #[prost(uint64, tag = "4")]
    pub(crate) acknowledged: u64,
    /// Messages below may have been delivered.
    #[prost(uint64, tag = "5")]
    pub(crate) dispatched: u64,
    /// Which messages it wants; empty: all.
    #[prost(string, tag = "6")]
    pub(crate) selector: String,
    /// It leaves out what connections with its client id publish.
    #[prost(bool, tag = "7")]
    pub(crate) no_local: bool,
    /// It may have several consumers at a time, and need not have a client id.
    #[prost(bool, tag = "8")]
    pub(crate) shared: bool,
    /// When its last consumer left; 0 while it has one, or if its master died then.
    #[prost(uint64, tag = "9")]
    pub(crate) left_ms: u64,
    /// The subscription to several topics that this one is a part of, by its number.
    #[prost(uint32, optional, tag = "10")]
    pub(crate) collection: Option<u32>,
    /// The selector is in ActiveMQ's dialect. Format 6.
    #[prost(bool, tag = "20")]
    pub(crate) activemq_selector: bool,
    /// The stored messages that it needs if it is selective, else 0. Release 0.1.0 drops this field,
    /// and it is valid only while the topic's record has `messages`.
    #[prost(uint64, optional, tag = "11")]
    pub(crate) pending: Option<u64>,
    /// The user who created it, if permission rules applied. Release 0.1.0 ignores this field.
    #[prost(string, tag = "21")]
    pub(crate) owner: String,
    /// An operator created it, without knowing the client's protocol. Release 0.1.0 ignores this field.
    #[prost(bool, tag = "22")]
    pub(crate) is_provisioned: bool,
    /// It collects messages for the durable subscriptions of a remote broker. Format 6.
    #[prost(bool, tag = "23")]
    pub(crate) is_proxy: bool,
}

pub(crate) fn key(durable: u32) -> NumberKey {
    number_key(KIND, durable)
}

pub(crate) fn parse(key: &[u8], value: Bytes) -> Result<(u32, Record), Damage> {
    let record = Record::decode(value).map_err(|_| Damage::Value)?;
    if record.acknowledged.max(record.dispatched) > NUMBER_MAX || record.pending > Some(NUMBER_MAX)
    {
        return Err(Damage::Value);
    }
    Ok((parse_number(KIND, key)?, record))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn round_trip(
            durable: u32,
            client_id in ".*",
            name in ".*",
            topic: u32,
            acknowledged: u32,
            dispatched: u32,
            selector in ".*",
            no_local: bool,
            shared: bool,
            left_ms: u64,
            collection: Option<u32>,
        ) {
            let (acknowledged, dispatched) = (acknowledged.into(), dispatched.into());
            let record = Record {
                client_id, name, topic, acknowledged, dispatched, selector, no_local, shared, left_ms,
                collection, activemq_selector: shared, pending: Some(acknowledged), owner: "u".to_owned(),
                is_provisioned: no_local,
                is_proxy: false,
            };
            let value = Bytes::from(record.encode_to_vec());
            prop_assert_eq!(parse(&key(durable), value), Ok((durable, record)));
        }
    }
}
