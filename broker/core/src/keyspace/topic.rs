//! The record of a topic that has, or had, durable subscriptions.

use bytes::Bytes;
use prost::Message as _;

use super::{Damage, NUMBER_MAX, NumberKey, number_key, parse_number};

pub(crate) const KIND: u8 = b'T';

/// Written with every batch that stores or trims messages of the topic.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Record {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    /// The next stored message gets at least this number.
    #[prost(uint64, tag = "2")]
    pub(crate) next_sequence: u64,
    /// Messages below were deleted: every durable subscription passed them.
    #[prost(uint64, tag = "3")]
    pub(crate) trimmed: u64,
    /// The size of the stored messages. Without `messages` it is an estimate: when some are deleted
    /// together, each counts for the mean of all.
    #[prost(uint64, tag = "4")]
    pub(crate) bytes: u64,
    /// The number of stored messages, if each of them is needed by a durable subscription and `bytes`
    /// is exact. Release 0.1.0 drops this field.
    #[prost(uint64, optional, tag = "5")]
    pub(crate) messages: Option<u64>,
    /// The accounts whose quotas it counts toward. Releases before 0.3.0 drop this field.
    #[prost(string, repeated, tag = "6")]
    pub(crate) quota_accounts: Vec<String>,
    /// An operator created it, so it stays while it is unused. Releases up to 0.5.0 drop this field.
    #[prost(bool, tag = "7")]
    pub(crate) is_provisioned: bool,
}

impl Record {
    /// Messages below `lowest` are deleted. Gives the bytes that are counted for them.
    pub(crate) fn trim(&mut self, lowest: u64) -> u64 {
        if self.messages.is_some() {
            // They were subtracted one by one.
            self.trimmed = lowest;
            if lowest < self.next_sequence {
                return 0;
            }
            self.messages = Some(0);
            return std::mem::take(&mut self.bytes);
        }
        let share = u128::from(self.bytes) * u128::from(lowest - self.trimmed)
            / u128::from(self.next_sequence - self.trimmed);
        self.trimmed = lowest;
        let bytes = u64::try_from(share).expect("it is a part of a whole");
        self.bytes -= bytes;
        bytes
    }

    /// One message of this cost is deleted. Returns the bytes that were counted for it.
    pub(crate) fn remove(&mut self, bytes: u64) -> u64 {
        self.messages = self.messages.map(|messages| messages.saturating_sub(1));
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        bytes
    }
}

pub(crate) fn key(topic: u32) -> NumberKey {
    number_key(KIND, topic)
}

pub(crate) fn parse(key: &[u8], value: Bytes) -> Result<(u32, Record), Damage> {
    let record = Record::decode(value).map_err(|_| Damage::Value)?;
    if record.trimmed > record.next_sequence
        || record.next_sequence.max(record.bytes) > NUMBER_MAX
        || record.messages > Some(NUMBER_MAX)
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
        fn round_trip(topic: u32, name in ".*", trimmed: u32, more: u32, bytes: u32) {
            let record = Record { is_provisioned: trimmed % 2 == 0,
                quota_accounts: vec![name.clone()],
                name,
                next_sequence: u64::from(trimmed) + u64::from(more),
                trimmed: u64::from(trimmed),
                bytes: u64::from(bytes),
                messages: Some(u64::from(more)),
            };
            let value = Bytes::from(record.encode_to_vec());
            prop_assert_eq!(parse(&key(topic), value), Ok((topic, record)));
        }
    }
}
