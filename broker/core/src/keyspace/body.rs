//! Message bodies that are stored in chunks, and the references from stored messages to them.

use super::{Damage, parse_wide, wide_key, wide_pair_key};

/// Marks a body as existing, from its first chunk on. The value is empty.
pub(crate) const KIND: u8 = b'B';
/// A chunk, by body and index. Every chunk but the last has [`CHUNK_BYTES`].
pub(crate) const CHUNK_KIND: u8 = b'b';
/// Followed by the key of a record that holds a message with an external body.
pub(crate) const REFERENCE_KIND: u8 = b'r';

/// The size of a chunk, which is part of the stored format. A larger body is stored outside its message.
pub const CHUNK_BYTES: usize = 512 << 10;

pub(crate) fn key(body: u64) -> [u8; 9] {
    wide_key(KIND, body)
}

pub(crate) fn parse(key: &[u8]) -> Result<u64, Damage> {
    parse_wide(KIND, key)
}

pub(crate) fn chunk_key(body: u64, index: u64) -> [u8; 17] {
    wide_pair_key(CHUNK_KIND, body, index)
}

pub(crate) fn reference_key(holder: &[u8]) -> Vec<u8> {
    [&[REFERENCE_KIND], holder].concat()
}

/// The value of a reference.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reference {
    pub(crate) body: u64,
    pub(crate) length: u64,
}

impl Reference {
    /// No client can send a longer body; the bound keeps sums of lengths from overflowing.
    const LENGTH_MAX: u64 = 1 << 32;

    pub(crate) fn value(self) -> Vec<u8> {
        [self.body.to_be_bytes(), self.length.to_be_bytes()].concat()
    }

    pub(crate) fn parse(value: &[u8]) -> Result<Self, Damage> {
        let (body, length) = super::wide_pair(value).ok_or(Damage::Value)?;
        let is_valid = body <= super::NUMBER_MAX && length <= Self::LENGTH_MAX;
        is_valid
            .then_some(Self { body, length })
            .ok_or(Damage::Value)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_reference_round_trips(body: u32, length: u32) {
            let reference = Reference { body: body.into(), length: length.into() };
            prop_assert_eq!(Reference::parse(&reference.value()), Ok(reference));
        }

        #[test]
        fn any_value_parses_or_is_damage(value in prop::collection::vec(any::<u8>(), 0..20)) {
            if let Ok(reference) = Reference::parse(&value) {
                prop_assert_eq!(reference.value(), value);
            }
        }
    }
}
