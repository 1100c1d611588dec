//! The versions of the definitions: users, rules and policies. Format 7.
//!
//! A version is one document, which the core does not interpret. It is stored in chunks, because a SQL server limits the
//! size of a value. The current document has a kind of its own, so that a new master reads no earlier one.

use bytes::Bytes;
use prost::Message as _;

use super::{Damage, parse_wide, wide_key, wide_pair_key};

pub(crate) const REVISION_KIND: u8 = b'E';
pub(crate) const CURRENT_KIND: u8 = b'C';
pub(crate) const EARLIER_KIND: u8 = b'c';

pub(crate) const CHUNK_BYTES: usize = 256 << 10;

/// Describes one version of the definitions.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Revision {
    /// Milliseconds since the Unix epoch.
    #[prost(uint64, tag = "1")]
    pub time_ms: u64,
    /// The author of the change.
    #[prost(string, tag = "2")]
    pub user: String,
    /// A description of the change.
    #[prost(string, tag = "3")]
    pub summary: String,
    /// The length of the document.
    #[prost(uint64, tag = "4")]
    pub bytes: u64,
}

pub(crate) fn revision_key(version: u64) -> [u8; 9] {
    wide_key(REVISION_KIND, version)
}

pub(crate) fn current_key(index: u64) -> [u8; 9] {
    wide_key(CURRENT_KIND, index)
}

pub(crate) fn earlier_key(version: u64, index: u64) -> [u8; 17] {
    wide_pair_key(EARLIER_KIND, version, index)
}

pub(crate) fn parse_revision(key: &[u8], value: Bytes) -> Result<(u64, Revision), Damage> {
    let revision = Revision::decode(value).map_err(|_| Damage::Value)?;
    match parse_wide(REVISION_KIND, key)? {
        0 => Err(Damage::Key),
        version => Ok((version, revision)),
    }
}
