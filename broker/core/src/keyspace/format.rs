//! The version of the keyspace. A release refuses a store whose version is newer than its own.
//!
//! A store without this record has format 1. Records of every earlier format remain readable.

use bytes::Bytes;

use super::Damage;

pub(crate) const KIND: u8 = b'V';

/// The newest format that this release reads.
pub const FORMAT: u32 = 9;

/// Needed for definitions with `group_dispatch`, `team_groups` or `total_bytes_max`, which earlier releases cannot parse.
pub(crate) const NEWER_KEYS: u32 = 9;

/// The format that every master records in its first batch, and that every member and site must read.
pub const MINIMUM: u32 = 8;

/// The number that is noted.
pub(crate) fn parse(key: &[u8], value: &Bytes) -> Result<u32, Damage> {
    if key.len() != 1 {
        return Err(Damage::Key);
    }
    let number = value.as_ref().try_into().map_err(|_| Damage::Value)?;
    Ok(u32::from_be_bytes(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_four_bytes_are_a_format() {
        let value = Bytes::from_static(&[0, 0, 0, 2]);
        assert_eq!(parse(&[KIND], &value), Ok(2));
        assert_eq!(parse(&[KIND], &value.slice(1..)), Err(Damage::Value));
        assert_eq!(parse(&[KIND, 0], &value), Err(Damage::Key));
    }
}
