//! The progress of an import from one source into one target. Format 6.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message as _;

use super::{Damage, NUMBER_MAX, parse_wide, wide_key};

pub(crate) const KIND: u8 = b'p';

/// Written with every batch that imports messages or releases keys.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Record {
    #[prost(string, tag = "1")]
    pub(crate) source: String,
    /// A `TargetKind`.
    #[prost(int32, tag = "2")]
    pub(crate) kind: i32,
    #[prost(string, tag = "3")]
    pub(crate) client_id: String,
    #[prost(string, tag = "4")]
    pub(crate) name: String,
    /// The source's entries below this position have been imported.
    #[prost(uint64, tag = "5")]
    pub(crate) position: u64,
    #[prost(uint64, tag = "6")]
    pub(crate) total: u64,
    /// Imported messages that the source may still have.
    #[prost(string, repeated, tag = "7")]
    pub(crate) keys: Vec<String>,
    #[prost(uint64, tag = "8")]
    pub(crate) changed_ms: u64,
}

impl Record {
    pub(crate) fn key_set(&self) -> BTreeSet<String> {
        self.keys.iter().cloned().collect()
    }
}

pub(crate) fn key(number: u64) -> [u8; 9] {
    wide_key(KIND, number)
}

pub(crate) fn parse(key: &[u8], value: Bytes) -> Result<(u64, Record), Damage> {
    let record = Record::decode(value).map_err(|_| Damage::Value)?;
    if record.position.max(record.total) > NUMBER_MAX {
        return Err(Damage::Value);
    }
    Ok((parse_wide(KIND, key)?, record))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_record_keeps_its_meaning() {
        let value = b"\x0a\x01s\x10\x02\x1a\x01c\x22\x01n\x28\x03\x30\x04\x3a\x01k\x40\x05";
        let record = Record {
            source: "s".to_owned(),
            kind: 2,
            client_id: "c".to_owned(),
            name: "n".to_owned(),
            position: 3,
            total: 4,
            keys: vec!["k".to_owned()],
            changed_ms: 5,
        };
        let parsed = parse(b"p\0\0\0\0\0\0\0\x07", Bytes::from_static(value));
        assert_eq!(parsed, Ok((7, record)));
    }
}
