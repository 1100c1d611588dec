//! The consumer queues that already have a copy of a virtual topic's message.
//!
//! The list travels with the message, as the sorted and concatenated hashes of the names.

use replicamq_proto::store::v1::Message;

use crate::api::address::Address;
use crate::message::provenance::{ALL_QUEUES, Provenance, set_served_queues};
use crate::state::duplicate::digest;

const HASH_DIGITS: usize = 16;

/// A longer list would not fit into an OpenWire string, and becomes [`ALL_QUEUES`].
const QUEUES_MAX: usize = 2_000;

type Hash = [u8; HASH_DIGITS];

fn hash(queue: Address<'_>) -> Hash {
    let bytes = digest(queue, "").to_be_bytes();
    bytes.map(|byte| b"0123456789abcdef"[usize::from(byte & 15)])
}

/// `None` stands for all queues.
fn listed(message: &Message) -> Option<&[Hash]> {
    let list = Provenance::of(message).served_queues;
    (list != ALL_QUEUES).then_some(list.as_bytes().as_chunks().0)
}

pub(crate) fn contains(message: &Message, queue: Address<'_>) -> bool {
    listed(message).is_none_or(|hashes| hashes.binary_search(&hash(queue)).is_ok())
}

pub(crate) fn extend<'a>(message: &mut Message, queues: impl Iterator<Item = Address<'a>>) {
    let Some(earlier) = listed(message) else {
        return;
    };
    let mut hashes: Vec<Hash> = queues.take(QUEUES_MAX + 1).map(hash).collect();
    hashes.extend_from_slice(earlier);
    hashes.sort_unstable();
    hashes.dedup();
    let list = str::from_utf8(hashes.as_flattened()).ok();
    let list = list.filter(|_| hashes.len() <= QUEUES_MAX);
    set_served_queues(message, list.unwrap_or(ALL_QUEUES));
}
