//! What the broker keeps in the store, and under which keys.
//!
//! A key begins with one byte for its kind; numbers in keys are big-endian, so
//! that keys sort as numbers do.
//!
//! | byte | key after it | value | file |
//! |---|---|---|---|
//! | `q` | queue u32 | record of a queue | `queue.rs` |
//! | `m` | queue u32, sequence u64 | message in a queue | `message.rs` |
//! | `T` | topic u32 | record of a topic | `topic.rs` |
//! | `t` | topic u32, sequence u64 | message of a topic, once for all durable subscriptions | `message.rs` |
//! | `d` | durable u32 | record of a durable subscription | `durable.rs` |
//! | `D` | collection u32 | record of a durable subscription to several topics | `collection.rs` |
//! | `a` | durable u32, sequence u64 | acknowledged ahead of the watermark: nothing, or since format 6 the u64 end of a range | `mark.rs` |
//! | `f` | queue u32, sequence u64 | how often the message was delivered and given back | `failure.rs` |
//! | `F` | durable u32, sequence u64 | the same for a durable subscription | `failure.rs` |
//! | `e` | `f` or `F`, its u32, time u64, sequence u64 | the counts of a parked redelivery | `parked.rs` |
//! | `g` | `f` or `F`, its u32, sequence u64 | u64: which of 64 messages are parked | `parked.rs` |
//! | `w` | slot u32 | one remembered key of a send | `duplicate.rs` |
//! | `W` | number u64 of the first | a page of remembered keys | `duplicate.rs` |
//! | `s` | time u64, job u64 | scheduled message, until it is due | `schedule.rs` |
//! | `j` | job u64 | when that is, and how large it is | `schedule.rs` |
//! | `S` | nothing | how many there are | `schedule.rs` |
//! | `k` | account u64 | the bytes of dead letters or scheduled messages that are charged to a destination | `account.rs` |
//! | `x` | branch u64 | prepared branch of a distributed transaction | `branch.rs` |
//! | `X` | branch u64, index u64 | a message that was sent or acknowledged in it | `branch.rs` |
//! | `B` | body u64 | nothing: a body that is stored outside its messages exists | `body.rs` |
//! | `b` | body u64, index u64 | a chunk of it | `body.rs` |
//! | `r` | the key of a record | the body that the record's message refers to | `body.rs` |
//! | `U` | transaction u64 | a transaction whose sends are staged | `staged.rs` |
//! | `u` | transaction u64, index u64 | one of those sends, or a spilled topic message | `staged.rs` |
//! | `n` | peer u32 | record of a remote broker | `network.rs` |
//! | `N` | peer u32, number u64 | one of its durable subscriptions | `network.rs` |
//! | `o` | peer u32, transfer u64 | a message that is assigned to it | `network.rs` |
//! | `i` | peer u32, user, NUL, address | u64: the last transfer accepted from it; without an address, the floor | `network.rs` |
//! | `M` | session u64 | record of an MQTT session | `mqtt.rs` |
//! | `P` | session u64, kind u32, id u32 | its will, a subscription, or a packet id of QoS 2 | `mqtt.rs` |
//! | `R` | topic name, or 0xff and the digest of a long one | retained message | `mqtt.rs` |
//! | `p` | import u64 | progress of an import from one source into one target | `import.rs` |
//! | `E` | version u64 | description of a version of the definitions | `definitions.rs` |
//! | `C` | index u64 | a chunk of the current definitions | `definitions.rs` |
//! | `c` | version u64, index u64 | a chunk of an earlier version | `definitions.rs` |
//! | `H` | segment u64 | summary of consecutive history entries of one destination | `history.rs` |
//! | `h` | position u64 | a history entry | `history.rs` |
//! | `l` | hash u64, position u64 | nothing: that entry has an id with this hash | `history.rs` |
//! | `L` | number u64 | the backlog of a deleted queue or subscription, until it is in history | `history.rs` |
//! | `J` | nothing | the counters of all history | `history.rs` |
//! | `I` | nothing | the broker id, as text | `identity.rs` |
//! | `K` | nothing | the last write stamp, if the broker has had a standby site | `stamp.rs` |
//! | `G` | nothing | nothing: a forced promotion awaits its first broker | `site.rs` |
//! | `Y`, `Z` | see `broker/site` | a site's own records, and its staged snapshot | `site.rs` |
//! | `Y` | `u`, or `v` and a salvage's id | nothing: a recount is requested, or complete | `salvage.rs` |
//! | `Y` | `w` | nothing: a restored store waits for more nodes | `restore.rs` |
//! | `V` | nothing | u32: the format of all this; a store without it has format 1 | `format.rs` |
//!
//! Records, marks, failures, slots, pages and branches are read completely when a mastership begins;
//! so are `g`, `k`, `B`, `r`, `U`, `M`, `P`, `R`, `p`, `E`, `C`, `H`, `L`, `J` and the records of remote brokers. Messages (`m`, `t`, `s`, `u`) and other chunks never are.

use bytes::Bytes;
use thiserror::Error;

pub(crate) mod account;
pub(crate) mod body;
pub(crate) mod branch;
pub(crate) mod collection;
pub(crate) mod definitions;
pub(crate) mod duplicate;
pub(crate) mod durable;
pub(crate) mod failure;
pub(crate) mod format;
pub(crate) mod history;
pub(crate) mod identity;
pub(crate) mod import;
pub(crate) mod mark;
pub(crate) mod message;
pub(crate) mod mqtt;
pub(crate) mod network;
pub(crate) mod parked;
pub(crate) mod queue;
pub(crate) mod restore;
pub(crate) mod salvage;
pub(crate) mod schedule;
pub mod site;
pub(crate) mod staged;
pub(crate) mod stamp;
pub mod summary;
pub(crate) mod topic;

/// A stored key or value that this broker did not write so.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(crate) enum Damage {
    #[error("the key has an unknown kind or length")]
    Key,
    #[error("the value cannot be decoded")]
    Value,
    #[error("its keys overlap those of the previous page")]
    Overlap,
}

/// No counter of a broker gets so high: a record that says so is damaged, and whoever
/// counted on from there would soon begin again at 0.
pub(crate) const NUMBER_MAX: u64 = 1 << 62;

/// A key of a kind and one number.
pub(crate) type NumberKey = [u8; 5];
/// A key of a kind, a number and a sequence.
pub(crate) type SequenceKey = [u8; 13];

pub(crate) fn number_key(kind: u8, number: u32) -> NumberKey {
    let mut key = [kind; 5];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

pub(crate) fn sequence_key(kind: u8, number: u32, sequence: u64) -> SequenceKey {
    let mut key = [kind; 13];
    key[1..5].copy_from_slice(&number.to_be_bytes());
    key[5..].copy_from_slice(&sequence.to_be_bytes());
    key
}

pub(crate) fn parse_number(kind: u8, key: &[u8]) -> Result<u32, Damage> {
    match key {
        [first, number @ ..] if *first == kind => number
            .try_into()
            .map(u32::from_be_bytes)
            .ok()
            // The last one is never given: none could follow.
            .filter(|number| *number < u32::MAX)
            .ok_or(Damage::Key),
        _ => Err(Damage::Key),
    }
}

pub(crate) fn parse_sequence(kind: u8, key: &[u8]) -> Result<(u32, u64), Damage> {
    let (number, sequence) = key.split_at_checked(5).ok_or(Damage::Key)?;
    let sequence = sequence.try_into().map_err(|_| Damage::Key)?;
    Ok((parse_number(kind, number)?, u64::from_be_bytes(sequence)))
}

/// A key of a kind and a number that has no end.
pub(crate) fn wide_key(kind: u8, number: u64) -> [u8; 9] {
    let mut key = [kind; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

/// A key of a kind and two such numbers.
pub(crate) fn wide_pair_key(kind: u8, first: u64, second: u64) -> [u8; 17] {
    let mut key = [kind; 17];
    key[1..9].copy_from_slice(&first.to_be_bytes());
    key[9..].copy_from_slice(&second.to_be_bytes());
    key
}

pub(crate) fn parse_wide(kind: u8, key: &[u8]) -> Result<u64, Damage> {
    match key {
        [first, number @ ..] if *first == kind => number
            .try_into()
            .map(u64::from_be_bytes)
            .ok()
            .filter(|number| *number <= NUMBER_MAX)
            .ok_or(Damage::Key),
        _ => Err(Damage::Key),
    }
}

pub(crate) fn parse_wide_pair(kind: u8, key: &[u8]) -> Result<(u64, u64), Damage> {
    match key {
        [first, numbers @ ..] if *first == kind => wide_pair(numbers).ok_or(Damage::Key),
        _ => Err(Damage::Key),
    }
}

pub(crate) fn wide_pair(bytes: &[u8]) -> Option<(u64, u64)> {
    let (first, second) = bytes.split_at_checked(8)?;
    let number = |bytes: &[u8]| bytes.try_into().ok().map(u64::from_be_bytes);
    Some((number(first)?, number(second)?))
}

/// All keys of a kind: from the first to the first of the next kind.
pub(crate) fn kind_range(kind: u8) -> (Bytes, Bytes) {
    (
        Bytes::copy_from_slice(&[kind]),
        Bytes::copy_from_slice(&[kind + 1]),
    )
}

/// What must be read completely before a broker can begin.
pub(crate) fn boot_ranges() -> Vec<(Bytes, Bytes)> {
    [
        // Before what might be misread.
        format::KIND,
        identity::KIND,
        stamp::KIND,
        site::PROMOTED_KIND,
        queue::KIND,
        topic::KIND,
        durable::KIND,
        collection::KIND,
        mark::KIND,
        schedule::TOTALS_KIND,
        account::KIND,
        body::KIND,
        body::REFERENCE_KIND,
        staged::KIND,
        branch::KIND,
        branch::PART_KIND,
        failure::QUEUE_KIND,
        failure::DURABLE_KIND,
        parked::BITMAP_KIND,
        duplicate::SLOT_KIND,
        duplicate::PAGE_KIND,
        network::PEER_KIND,
        network::DURABLE_KIND,
        network::TRANSFER_KIND,
        network::ACCEPTED_KIND,
        mqtt::SESSION_KIND,
        mqtt::PART_KIND,
        mqtt::RETAINED_KIND,
        import::KIND,
        definitions::REVISION_KIND,
        definitions::CURRENT_KIND,
        history::COUNTERS_KIND,
        history::SEGMENT_KIND,
        history::BACKLOG_KIND,
    ]
    .map(kind_range)
    .to_vec()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn keys_sort_as_their_numbers(a: (u32, u64), b: (u32, u64)) {
            let keys = [a, b].map(|(number, sequence)| sequence_key(b'm', number, sequence));
            prop_assert_eq!(keys[0].cmp(&keys[1]), a.cmp(&b));
            prop_assert_eq!(parse_sequence(b'm', &keys[0]), Ok(a));
        }

        #[test]
        fn any_bytes_parse_or_are_damage(bytes: Vec<u8>) {
            if let Ok(number) = parse_number(b'q', &bytes) {
                prop_assert_eq!(&number_key(b'q', number)[..], &bytes[..]);
            }
            if let Ok((number, sequence)) = parse_sequence(b'm', &bytes) {
                prop_assert_eq!(&sequence_key(b'm', number, sequence)[..], &bytes[..]);
            }
        }
    }
}
