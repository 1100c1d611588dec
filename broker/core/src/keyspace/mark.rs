//! A message that a durable subscription acknowledged while an older one is
//! still open. Marks below the watermark are deleted in ranges.
//!
//! An empty value marks one message. From format 6 on, the value may be the exclusive end of a range.

use super::{Damage, NUMBER_MAX, SequenceKey, parse_sequence, sequence_key};

pub(crate) const KIND: u8 = b'a';

pub(crate) fn key(durable: u32, sequence: u64) -> SequenceKey {
    sequence_key(KIND, durable, sequence)
}

pub(crate) fn parse(key: &[u8]) -> Result<(u32, u64), Damage> {
    parse_sequence(KIND, key)
}

pub(crate) fn value(end: u64) -> [u8; 8] {
    end.to_be_bytes()
}

/// The exclusive end of the mark that starts at `start`.
pub(crate) fn parse_end(start: u64, value: &[u8]) -> Result<u64, Damage> {
    let end = match value {
        [] => start.saturating_add(1),
        _ => u64::from_be_bytes(value.try_into().map_err(|_| Damage::Value)?),
    };
    (start < end && end <= NUMBER_MAX)
        .then_some(end)
        .ok_or(Damage::Value)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn round_trip(durable: u32, sequence: u64) {
            prop_assert_eq!(parse(&key(durable, sequence)), Ok((durable, sequence)));
        }

        #[test]
        fn a_range_ends_after_its_start(start: u32, end: u32) {
            let (start, end) = (u64::from(start), u64::from(end));
            prop_assert_eq!(parse_end(start, &[]), Ok(start + 1));
            prop_assert_eq!(parse_end(start, &value(end)).ok(), (start < end).then_some(end));
            prop_assert_eq!(parse_end(start, &value(end)[1..]), Err(Damage::Value));
        }
    }
}
