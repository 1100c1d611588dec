//! The stored role record: its encoding, its validation and the order of promotions.

use bytes::Bytes;
use prost::Message as _;
use replicamq_core::site::EPOCH_MAX;
use replicamq_proto::site::v1::Peer;
use replicamq_proto::store::v1::{Op, Put, op};

use crate::stream::{COPY_KEY, StoredCopy, stored_copy};
use crate::{DamagedRecord, Promotion, Record, Role};

pub const RECORD_KEY: &[u8] = b"Yr";

pub(crate) const HISTORY_MAX: usize = 32;
pub(crate) const ADDRESSES_MAX: usize = 256;
pub(crate) const FORK_POINT_BYTES_MAX: usize = 64;
const TEXT_BYTES_MAX: usize = 4096;

/// The state in a store's site records.
#[derive(Debug, Clone, PartialEq)]
pub struct Stored {
    pub role: Role,
    pub generation: u64,
    /// See [`Record::fork_point`].
    pub fork_point: Bytes,
    /// False before the first snapshot is complete, and while a later one is installed.
    pub is_consistent: bool,
    pub record: Record,
}

/// Interprets the pairs of kind `Y`. Returns `None` for a store that was never part of a site.
pub fn inspect(pairs: &[(Bytes, Bytes)]) -> Result<Option<Stored>, DamagedRecord> {
    let find = |key: &[u8]| {
        pairs
            .iter()
            .find(|pair| pair.0 == key)
            .map(|pair| &pair.1[..])
    };
    let Some(record) = find(RECORD_KEY).map(decode_record).transpose()? else {
        return Ok(None);
    };
    let copy = stored_copy(find(COPY_KEY))?;
    Ok(Some(Stored {
        role: record.role(),
        generation: record.generation,
        fork_point: record.fork_point.clone(),
        is_consistent: record.role() != Role::Standby
            || matches!(copy, StoredCopy::Consistent | StoredCopy::Staging),
        record,
    }))
}

/// Decodes the value of [`RECORD_KEY`].
pub fn decode_record(value: &[u8]) -> Result<Record, DamagedRecord> {
    let record = Record::decode(value).ok();
    record
        .filter(|record| is_valid(record, EPOCH_MAX))
        .ok_or(DamagedRecord("role"))
}

pub(crate) fn put(record: &Record) -> Op {
    let put = Put {
        key: Bytes::from_static(RECORD_KEY),
        value: record.encode_to_vec().into(),
        is_new: false,
    };
    Op {
        kind: Some(op::Kind::Put(put)),
    }
}

pub(crate) fn is_valid(record: &Record, counter_max: u64) -> bool {
    let counters = [
        record.generation,
        record.epoch_offset,
        record.refused_attempt,
        record.peer_epoch,
        record.peer_generation,
        record.demotion.map_or(0, |demotion| demotion.attempt),
    ];
    let is_bounded = |promotion: &Promotion| {
        is_printable(&promotion.site) && promotion.fork_point.len() <= FORK_POINT_BYTES_MAX
    };
    record.role() != Role::Unspecified
        && counters.iter().all(|counter| *counter <= counter_max)
        && (record.role() == Role::Demoted) == record.demotion.is_some()
        && (!is_source(record) || (record.pair_id != 0 && record.generation != 0))
        && record.generation == record.history.last().map_or(0, |last| last.generation)
        && record.history.len() <= HISTORY_MAX
        && record.history.iter().all(is_bounded)
        && record.peer.as_ref().is_none_or(is_valid_peer)
}

pub(crate) fn is_valid_peer(peer: &Peer) -> bool {
    is_printable(&peer.name)
        && peer.addresses.len() <= ADDRESSES_MAX
        && peer.addresses.iter().all(|address| is_printable(address))
}

/// Whether text from the other site is safe to store and to log.
pub(crate) fn is_printable(text: &str) -> bool {
    text.len() <= TEXT_BYTES_MAX && !text.contains(char::is_control)
}

/// Whether a standby site may copy from a site with this record.
pub(crate) fn is_source(record: &Record) -> bool {
    matches!(record.role(), Role::Primary | Role::Demoted)
}

pub(crate) fn is_same_pair(one: &Record, other: &Record) -> bool {
    one.pair_id != 0 && one.pair_id == other.pair_id
}

/// Orders the records of one pair. Two separated sites can reach the same generation: then a forced promotion
/// outranks a switchover, and a later promotion outranks an earlier one.
pub(crate) fn rank(record: &Record) -> Option<(u64, bool, u64, u64)> {
    let last = record.history.last()?;
    Some((last.generation, last.is_forced, last.unix_ms, last.id))
}

/// The promotion in `newer` that directly follows the last one in `older`.
pub(crate) fn next_promotion<'a>(older: &Record, newer: &'a Record) -> Option<&'a Promotion> {
    let last = older
        .history
        .last()
        .filter(|_| is_same_pair(older, newer))?;
    newer
        .history
        .iter()
        .skip_while(|one| one.id != last.id)
        .nth(1)
}

/// A copy with another role, and without the fields that belong to the old one.
pub(crate) fn with_role(record: &Record, role: Role) -> Record {
    Record {
        role: role.into(),
        demotion: None,
        fork_point: Bytes::new(),
        is_exported: false,
        ..record.clone()
    }
}
