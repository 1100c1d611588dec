//! Prepared branches of distributed transactions: what each will do, until it is told to.

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::Message;

use super::{Damage, parse_wide, parse_wide_pair, schedule, wide_key, wide_pair_key};
use crate::message::xid::Xid;

/// A branch, by its number.
pub(crate) const KIND: u8 = b'x';
/// What belongs to it, by its number and in its order.
pub(crate) const PART_KIND: u8 = b'X';

/// Written when it is prepared, and again if an operator decides about it.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Record {
    #[prost(sint32, tag = "1")]
    pub(crate) format_id: i32,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) global_id: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) qualifier: Bytes,
    /// Milliseconds since the Unix epoch.
    #[prost(uint64, tag = "4")]
    pub(crate) prepared_ms: u64,
    /// What an operator made of it: whether that was a commit.
    #[prost(bool, optional, tag = "5")]
    pub(crate) decided: Option<bool>,
    /// The number of its staged sends' record, if it has any.
    #[prost(uint64, optional, tag = "6")]
    pub(crate) staged: Option<u64>,
    /// The user who started it, if permission rules applied. Release 0.1.0 ignores this field.
    #[prost(string, tag = "21")]
    pub(crate) owner: String,
}

impl Record {
    pub(crate) fn new(xid: &Xid, prepared_ms: u64, decided: Option<bool>) -> Self {
        Self {
            format_id: xid.format_id(),
            global_id: Bytes::copy_from_slice(xid.global_id()),
            qualifier: Bytes::copy_from_slice(xid.qualifier()),
            prepared_ms,
            decided,
            staged: None,
            owner: String::new(),
        }
    }

    pub(crate) fn xid(&self) -> Result<Xid, Damage> {
        Xid::new(self.format_id, &self.global_id, &self.qualifier).map_err(|_| Damage::Value)
    }
}

/// A message that was sent or acknowledged in a branch.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Part {
    #[prost(message, required, tag = "1")]
    pub(crate) message: Message,
    /// The digest of a send's key, if it has one.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) digest: Bytes,
    /// The digests of an id that a STOMP application chose; only in staged transactions.
    #[prost(bytes = "bytes", tag = "7")]
    pub(crate) chosen_id: Bytes,
    /// Of a send that waits for its time: when that is…
    #[prost(uint64, tag = "3")]
    pub(crate) due_ms: u64,
    /// …and what follows. The message is not in it.
    #[prost(message, optional, tag = "4")]
    pub(crate) schedule: Option<schedule::Record>,
    /// What a send makes for other destinations.
    #[prost(message, repeated, tag = "6")]
    pub(crate) copies: Vec<Message>,
    /// If set, `copies` hold only their differences from this message. Only in staged transactions; format 7.
    #[prost(message, optional, boxed, tag = "8")]
    pub(crate) template: Option<Box<Message>>,
    /// Nothing of a send.
    #[prost(message, optional, tag = "5")]
    pub(crate) acknowledged: Option<Acknowledged>,
}

/// Where an acknowledged message is, and what is known of its deliveries.
#[expect(
    clippy::struct_excessive_bools,
    reason = "stores have them, and they were added one by one"
)]
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Acknowledged {
    /// Of the queue, or of the durable subscription.
    #[prost(uint32, tag = "1")]
    pub(crate) number: u32,
    #[prost(bool, tag = "2")]
    pub(crate) is_durable: bool,
    #[prost(uint64, tag = "3")]
    pub(crate) sequence: u64,
    #[prost(uint32, tag = "4")]
    pub(crate) deliveries: u32,
    #[prost(uint32, tag = "5")]
    pub(crate) failures: u32,
    /// The consumer gave it back on purpose.
    #[prost(bool, tag = "6")]
    pub(crate) is_rejected: bool,
    /// The same for good.
    #[prost(bool, tag = "7")]
    pub(crate) is_poisoned: bool,
    /// Its time was over.
    #[prost(bool, tag = "8")]
    pub(crate) is_expired: bool,
    /// If the branch is rolled back, it has not failed.
    #[prost(bool, tag = "9")]
    pub(crate) is_kept: bool,
    /// Why it was given back for good, if the consumer said so.
    #[prost(string, tag = "10")]
    pub(crate) cause: String,
}

pub(crate) fn key(branch: u64) -> [u8; 9] {
    wide_key(KIND, branch)
}

pub(crate) fn part_key(branch: u64, index: u64) -> [u8; 17] {
    wide_pair_key(PART_KIND, branch, index)
}

pub(crate) fn parse(key: &[u8], value: Bytes) -> Result<(u64, Record), Damage> {
    let record = Record::decode(value).map_err(|_| Damage::Value)?;
    record.xid()?;
    Ok((parse_wide(KIND, key)?, record))
}

/// The branch, and what belongs to it.
pub(crate) fn parse_part(key: &[u8], value: Bytes) -> Result<(u64, Part), Damage> {
    let part = Part::decode(value).map_err(|_| Damage::Value)?;
    let (branch, _) = parse_wide_pair(PART_KIND, key)?;
    Ok((branch, part))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn records_round_trip(branch: u32, format_id in 0_i32.., global_id in prop::collection::vec(any::<u8>(), 1..64), decided: Option<bool>) {
            let branch = u64::from(branch);
            let xid = Xid::new(format_id, &global_id, b"q").unwrap();
            let record = Record::new(&xid, 7, decided);
            prop_assert_eq!(record.xid(), Ok(xid));
            let value = Bytes::from(record.encode_to_vec());
            prop_assert_eq!(parse(&key(branch), value), Ok((branch, record)));
        }

        #[test]
        fn parts_round_trip(branch: u32, index: u64, sequence: u64, number: u32, is_rejected: bool) {
            let branch = u64::from(branch);
            let acknowledged = Acknowledged {
                number,
                is_durable: !is_rejected,
                sequence,
                deliveries: 1,
                failures: 2,
                is_rejected,
                is_poisoned: is_rejected,
                is_expired: !is_rejected,
                is_kept: is_rejected,
                cause: "no".to_owned(),
            };
            let part = Part {
                acknowledged: Some(acknowledged),
                ..Part::default()
            };
            let value = Bytes::from(part.encode_to_vec());
            prop_assert_eq!(parse_part(&part_key(branch, index), value), Ok((branch, part)));
        }
    }

    #[test]
    fn a_branch_without_a_name_is_damage() {
        let value = Bytes::from(Record::default().encode_to_vec());
        assert_eq!(parse(&key(1), value), Err(Damage::Value));
    }
}
