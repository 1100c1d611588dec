//! Delayed redeliveries that exceed the memory of their feed. Format 8.
//!
//! The message stays where it is. A *wait* has its counts, ordered by due time, and a *bitmap* tells a new master
//! which messages to skip. A wait whose bit is clear belongs to a deleted message.

use bytes::Bytes;
use prost::Message as _;

use super::failure::{self, Of};
use super::{Damage, NUMBER_MAX};

pub(crate) const WAIT_KIND: u8 = b'e';
pub(crate) const BITMAP_KIND: u8 = b'g';

/// A due time and a sequence.
pub(crate) type Position = (u64, u64);

pub(crate) const END: Position = (u64::MAX, 0);

pub(crate) fn wait_key(of: Of, (due_ms, sequence): Position) -> Bytes {
    [&[WAIT_KIND][..], &of.key(due_ms), &sequence.to_be_bytes()]
        .concat()
        .into()
}

pub(crate) fn bitmap_key(of: Of, start: u64) -> Bytes {
    [&[BITMAP_KIND][..], &of.key(start)].concat().into()
}

/// Returns the sequence and its record.
pub(crate) fn parse_wait(key: &[u8], value: Bytes) -> Result<(u64, failure::Record), Damage> {
    let (prefix, sequence) = key.split_last_chunk().ok_or(Damage::Key)?;
    let (_, due_ms) = Of::parse(prefix.strip_prefix(&[WAIT_KIND]).ok_or(Damage::Key)?)?;
    let record = failure::Record::decode(value).map_err(|_| Damage::Value)?;
    Ok((
        u64::from_be_bytes(*sequence),
        failure::Record { due_ms, ..record },
    ))
}

/// Returns the feed, the first sequence and the bits.
pub(crate) fn parse_bitmap(key: &[u8], value: &[u8]) -> Result<(Of, u64, u64), Damage> {
    let (of, start) = Of::parse(key.strip_prefix(&[BITMAP_KIND]).ok_or(Damage::Key)?)?;
    if start > NUMBER_MAX || !start.is_multiple_of(u64::BITS.into()) {
        return Err(Damage::Key);
    }
    match value.try_into().map(u64::from_be_bytes) {
        Ok(bits @ 1..) => Ok((of, start, bits)),
        Ok(0) | Err(_) => Err(Damage::Value),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn round_trip(number in 0..u32::MAX, position: Position, word: u32, bits in 1..u64::MAX) {
            for of in [Of::Queue(number), Of::Durable(number)] {
                let (sequence, record) = parse_wait(&wait_key(of, position), Bytes::new()).unwrap();
                prop_assert_eq!((record.due_ms, sequence), position);
                let start = u64::from(word) * 64;
                prop_assert_eq!(parse_bitmap(&bitmap_key(of, start), &bits.to_be_bytes()), Ok((of, start, bits)));
                prop_assert!(parse_bitmap(&bitmap_key(of, start + 1), &bits.to_be_bytes()).is_err());
                prop_assert!(parse_bitmap(&bitmap_key(of, start), &[0; 8]).is_err());
            }
        }
    }
}
