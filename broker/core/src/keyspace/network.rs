//! The records of network bridges, all under the number of the remote broker. Format 6.

use bytes::Bytes;
use prost::Message as _;

use super::{
    Damage, NUMBER_MAX, NumberKey, SequenceKey, number_key, parse_number, parse_sequence,
    sequence_key,
};

/// A remote broker.
pub(crate) const PEER_KIND: u8 = b'n';
/// One of its durable subscriptions.
pub(crate) const DURABLE_KIND: u8 = b'N';
/// A message that is assigned to it, by transfer number. The value is the message.
pub(crate) const TRANSFER_KIND: u8 = b'o';
/// The highest transfer number that was accepted from it for one destination.
pub(crate) const ACCEPTED_KIND: u8 = b'i';

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct PeerRecord {
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    #[prost(string, tag = "3")]
    pub(crate) url: String,
    #[prost(bool, tag = "4")]
    pub(crate) is_replicamq: bool,
    /// No transfer to it has had this number or a higher one.
    #[prost(uint64, tag = "5")]
    pub(crate) numbers_end: u64,
    /// The user of the bridge that forwards to it, if permission rules apply.
    #[prost(string, tag = "6")]
    pub(crate) owner: String,
    /// Its first id, which names its proxy subscriptions; empty if it has had no other.
    #[prost(string, tag = "7")]
    pub(crate) first_id: String,
    /// Durable subscriptions are announced to it with their client id in their name. An ActiveMQ that knew an
    /// earlier release holds messages under the plain names, and so keeps those.
    #[prost(bool, tag = "8")]
    pub(crate) qualifies_names: bool,
    /// It has had a bridge, and no operator has released it since. Releases up to 0.5.0 drop this field and the next two.
    #[prost(bool, tag = "9")]
    pub(crate) is_expected: bool,
    /// When its last bridge closed; 0 while it has one, or if the master failed meanwhile.
    #[prost(uint64, tag = "10")]
    pub(crate) lost_ms: u64,
    /// The queues and wildcards from which it consumed until then.
    #[prost(string, repeated, tag = "11")]
    pub(crate) lost_queues: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct DurableRecord {
    #[prost(string, tag = "1")]
    pub(crate) client_id: String,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    #[prost(string, tag = "3")]
    pub(crate) destination: String,
    #[prost(string, optional, tag = "4")]
    pub(crate) selector: Option<String>,
    /// From the subscription's broker to the remote broker.
    #[prost(string, repeated, tag = "5")]
    pub(crate) path: Vec<String>,
    /// The connector that announced it, and its destination lists. They apply while no bridge is up.
    #[prost(string, tag = "6")]
    pub(crate) connector: String,
    #[prost(string, repeated, tag = "7")]
    pub(crate) included: Vec<String>,
    #[prost(string, repeated, tag = "8")]
    pub(crate) statically_included: Vec<String>,
    #[prost(string, repeated, tag = "9")]
    pub(crate) excluded: Vec<String>,
    /// Builds before format 7 ignore it.
    #[prost(bool, tag = "10")]
    pub(crate) is_retroactive: bool,
}

/// An entry of the kind [`ACCEPTED_KIND`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Accepted {
    pub(crate) peer: u32,
    /// The bridge's user, if permission rules apply.
    pub(crate) user: String,
    /// Empty for the floor, below which every number has been accepted.
    pub(crate) destination: String,
    pub(crate) number: u64,
}

pub(crate) fn peer_key(peer: u32) -> NumberKey {
    number_key(PEER_KIND, peer)
}

pub(crate) fn durable_key(peer: u32, number: u64) -> SequenceKey {
    sequence_key(DURABLE_KIND, peer, number)
}

pub(crate) fn transfer_key(peer: u32, number: u64) -> SequenceKey {
    sequence_key(TRANSFER_KIND, peer, number)
}

/// An address has no NUL, so the last one ends the user's name.
pub(crate) fn accepted_key(peer: u32, user: &str, destination: &str) -> Vec<u8> {
    let prefix = number_key(ACCEPTED_KIND, peer);
    [&prefix, user.as_bytes(), &[0], destination.as_bytes()].concat()
}

pub(crate) fn parse_peer(key: &[u8], value: Bytes) -> Result<(u32, PeerRecord), Damage> {
    let record = PeerRecord::decode(value).map_err(|_| Damage::Value)?;
    if record.numbers_end > NUMBER_MAX {
        return Err(Damage::Value);
    }
    Ok((parse_number(PEER_KIND, key)?, record))
}

/// The peer and the number in the key of a durable subscription or a transfer.
pub(crate) fn parse_numbered(kind: u8, key: &[u8]) -> Result<(u32, u64), Damage> {
    let (peer, number) = parse_sequence(kind, key)?;
    if number > NUMBER_MAX {
        return Err(Damage::Key);
    }
    Ok((peer, number))
}

pub(crate) fn parse_accepted(key: &[u8], value: &[u8]) -> Result<Accepted, Damage> {
    let (prefix, names) = key.split_at_checked(5).ok_or(Damage::Key)?;
    let names = str::from_utf8(names).map_err(|_| Damage::Key)?;
    let (user, destination) = names.rsplit_once('\0').ok_or(Damage::Key)?;
    Ok(Accepted {
        peer: parse_number(ACCEPTED_KIND, prefix)?,
        user: user.to_owned(),
        destination: destination.to_owned(),
        number: u64::from_be_bytes(value.try_into().map_err(|_| Damage::Value)?),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn an_accepted_number_round_trips(
            peer in 0..u32::MAX, user in ".*", destination in "[^\0]*", number: u64,
        ) {
            let key = accepted_key(peer, &user, &destination);
            let parsed = parse_accepted(&key, &number.to_be_bytes());
            prop_assert_eq!(parsed, Ok(Accepted { peer, user, destination, number }));
        }
    }
}
