//! How often a message was delivered, if more than once, and how often consumers gave it back on purpose.
//! It goes with the message, or for a durable subscription with its acknowledgement.

use bytes::Bytes;
use prost::Message as _;

use super::{Damage, NUMBER_MAX, SequenceKey, parse_sequence, sequence_key};

pub(crate) const QUEUE_KIND: u8 = b'f';
pub(crate) const DURABLE_KIND: u8 = b'F';

/// Whose message failed: the first five bytes of the keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Of {
    Queue(u32),
    Durable(u32),
}

/// Written each time that the message is delivered again, or given back.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Record {
    #[prost(uint32, tag = "1")]
    pub(crate) deliveries: u32,
    #[prost(uint32, tag = "2")]
    pub(crate) failures: u32,
    /// It waits until then; 0: it did not have to.
    #[prost(uint64, tag = "3")]
    pub(crate) due_ms: u64,
}

impl Of {
    pub(crate) fn key(self, sequence: u64) -> SequenceKey {
        match self {
            Self::Queue(queue) => sequence_key(QUEUE_KIND, queue, sequence),
            Self::Durable(durable) => sequence_key(DURABLE_KIND, durable, sequence),
        }
    }

    pub(crate) fn parse(key: &[u8]) -> Result<(Self, u64), Damage> {
        if key.first() == Some(&QUEUE_KIND) {
            let (queue, sequence) = parse_sequence(QUEUE_KIND, key)?;
            return Ok((Self::Queue(queue), sequence));
        }
        let (durable, sequence) = parse_sequence(DURABLE_KIND, key)?;
        Ok((Self::Durable(durable), sequence))
    }
}

pub(crate) fn parse(key: &[u8], value: Bytes) -> Result<(Of, u64, Record), Damage> {
    let record = Record::decode(value).map_err(|_| Damage::Value)?;
    if record.due_ms > NUMBER_MAX {
        return Err(Damage::Value);
    }
    let (of, sequence) = Of::parse(key)?;
    Ok((of, sequence, record))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn round_trip(number in 0..u32::MAX, sequence: u64, deliveries: u32, failures: u32, due_ms: u32) {
            let record = Record { deliveries, failures, due_ms: due_ms.into() };
            for of in [Of::Queue(number), Of::Durable(number)] {
                let value = Bytes::from(record.encode_to_vec());
                prop_assert_eq!(parse(&of.key(sequence), value), Ok((of, sequence, record.clone())));
            }
        }
    }
}
