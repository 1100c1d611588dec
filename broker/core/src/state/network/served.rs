//! The consumer queues that already have a copy of a virtual topic's message.
//!
//! The list travels with the message, as the sorted and concatenated hashes of the names.

use replicamq_proto::store::v1::Message;

use crate::api::address::Address;
use crate::message::provenance::{ALL_QUEUES, Provenance, set_served_queues};
use crate::state::duplicate::digest;

const HASH_DIGITS: usize = 16;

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
    let mut hashes: Vec<Hash> = queues.map(hash).collect();
    hashes.extend_from_slice(earlier);
    hashes.sort_unstable();
    hashes.dedup();
    // Another broker can send any text, whose characters the sorting may tear apart.
    let list = str::from_utf8(hashes.as_flattened()).unwrap_or(ALL_QUEUES);
    set_served_queues(message, list);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_malformed_list_stands_for_all_queues() {
        let mut message = Message::default();
        set_served_queues(&mut message, &"€".repeat(6));
        extend(&mut message, std::iter::empty());
        assert_eq!(listed(&message), None);
    }
}
