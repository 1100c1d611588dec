//! The record of a queue: enough to go on after a restart without reading its messages.

use std::ops::Range;

use bytes::Bytes;
use prost::Message as _;

use super::{Damage, NUMBER_MAX, NumberKey, number_key, parse_number};
use crate::message::priority::LEVELS;

pub(crate) const KIND: u8 = b'q';

/// Written with every batch that touches the queue.
#[derive(Clone, PartialEq, prost::Message)]
#[expect(clippy::struct_excessive_bools, reason = "a stored format")]
pub(crate) struct Record {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    /// The next persistent message gets at least this number.
    #[prost(uint64, tag = "2")]
    pub(crate) next_sequence: u64,
    /// No message below lives: where reading begins.
    #[prost(uint64, tag = "3")]
    pub(crate) head: u64,
    /// Persistent messages in the queue.
    #[prost(uint64, tag = "4")]
    pub(crate) depth: u64,
    /// Messages below may have been delivered.
    #[prost(uint64, tag = "5")]
    pub(crate) dispatched: u64,
    /// What the persistent messages cost, those below `sized_from` left out.
    #[prost(uint64, tag = "6")]
    pub(crate) bytes: u64,
    /// Messages below were stored by a build that did not count bytes; so was the whole record if
    /// this is missing.
    #[prost(uint64, optional, tag = "7")]
    pub(crate) sized_from: Option<u64>,
    /// An operator lets its consumers have nothing.
    #[prost(bool, tag = "8")]
    pub(crate) is_paused: bool,
    /// Where the messages of each priority are, the highest first, if the queue delivers by them. A build
    /// that knows nothing of this leaves it out.
    #[prost(message, repeated, tag = "9")]
    pub(crate) levels: Vec<Level>,
    /// It belongs to an MQTT session or shared subscription. Format 6.
    #[prost(bool, tag = "10")]
    pub(crate) is_mqtt: bool,
    /// The accounts whose quotas it counts toward. Releases before 0.3.0 drop this field.
    #[prost(string, repeated, tag = "11")]
    pub(crate) quota_accounts: Vec<String>,
    /// The part of `bytes` that is charged to other destinations. Releases up to 0.5.0 drop this field.
    #[prost(uint64, tag = "12")]
    pub(crate) charged_bytes: u64,
    /// None of its stored messages expires, so a new master need not read them. Releases up to 0.5.0 drop this field.
    #[prost(bool, tag = "13")]
    pub(crate) never_expires: bool,
    /// An operator created it, so it stays while it is unused. Releases up to 0.5.0 drop this field.
    #[prost(bool, tag = "14")]
    pub(crate) is_provisioned: bool,
}

/// Where the persistent messages of one priority are, so that nobody has to look for them.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Level {
    /// There are no more.
    #[prost(uint64, tag = "1")]
    pub(crate) depth: u64,
    /// None is below.
    #[prost(uint64, tag = "2")]
    pub(crate) from: u64,
    /// All are below.
    #[prost(uint64, tag = "3")]
    pub(crate) to: u64,
}

impl Record {
    /// From now on the queue delivers by priority, or does not. Messages from before may be anywhere.
    pub(crate) fn prioritize(&mut self, is_prioritized: bool) {
        if !is_prioritized {
            self.levels.clear();
        } else if self.levels.len() != LEVELS {
            let unknown = Level {
                depth: self.depth,
                from: self.head,
                to: self.next_sequence,
            };
            self.levels = vec![unknown; LEVELS];
        }
    }

    /// Where in a part of the queue the messages of each priority are; all of them, if it has none.
    pub(crate) fn ranges(&self, part: &Range<u64>) -> Vec<Range<u64>> {
        let range = |level: &Level| match level.depth {
            0 => part.end..part.end,
            _ => level.from.max(part.start)..level.to.min(part.end),
        };
        match self.levels.as_slice() {
            [] => vec![part.clone()],
            levels => levels.iter().map(range).collect(),
        }
    }

    /// Notes where a new message is.
    pub(crate) fn place(&mut self, sequence: u64, level: usize) {
        if let Some(level) = self.levels.get_mut(level) {
            if level.depth == 0 {
                level.from = sequence;
            }
            level.depth += 1;
            level.to = sequence + 1;
        }
    }

    /// One of these is gone.
    pub(crate) fn displace(&mut self, level: usize) {
        if let Some(level) = self.levels.get_mut(level) {
            level.depth = level.depth.saturating_sub(1);
        }
    }

    /// Counts a new message. `expires_ms` is 0 if it never expires.
    pub(crate) fn add(&mut self, bytes: usize, expires_ms: u64) {
        self.never_expires = (self.never_expires || self.depth == 0) && expires_ms == 0;
        self.depth += 1;
        self.bytes += bytes as u64;
    }

    /// Only `left` messages are left, for each of which the mean of all counts. Gives the bytes that
    /// were counted for the others.
    pub(crate) fn keep(&mut self, left: u64) -> u64 {
        let share = u128::from(self.bytes) * u128::from(left) / u128::from(self.depth.max(1));
        let before = self.bytes;
        self.bytes = u64::try_from(share).expect("it is a part of a whole");
        self.depth = left;
        for level in &mut self.levels {
            level.depth = level.depth.min(left);
        }
        before - self.bytes
    }

    /// A message is gone. Gives the bytes that were counted for it.
    pub(crate) fn remove(&mut self, sequence: u64, bytes: usize) -> u64 {
        // Of what was salvaged from a damaged store, more may be there than was counted.
        self.depth = self.depth.saturating_sub(1);
        let is_sized = sequence >= self.sized_from.unwrap_or(u64::MAX);
        let counted = match self.depth {
            0 => self.bytes,
            _ if is_sized => self.bytes.min(bytes as u64),
            _ => 0,
        };
        self.bytes -= counted;
        counted
    }
}

pub(crate) fn key(queue: u32) -> NumberKey {
    number_key(KIND, queue)
}

pub(crate) fn parse(key: &[u8], value: Bytes) -> Result<(u32, Record), Damage> {
    let mut record = Record::decode(value).map_err(|_| Damage::Value)?;
    let counts = [
        record.next_sequence,
        record.depth,
        record.bytes,
        record.charged_bytes,
    ];
    let levels = record.levels.iter().map(|level| level.depth);
    let high = counts
        .into_iter()
        .chain(levels)
        .any(|count| count > NUMBER_MAX);
    if high || record.head > record.next_sequence || record.dispatched > record.next_sequence {
        return Err(Damage::Value);
    }
    if record.sized_from.is_none() {
        record.bytes = 0;
        record.sized_from = Some(record.next_sequence);
    }
    Ok((parse_number(KIND, key)?, record))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn round_trip(queue: u32, name in ".*", head: u32, live: u32, depth: u32, bytes: u32, is_paused: bool) {
            let next_sequence = u64::from(head) + u64::from(live);
            let (head, depth) = (u64::from(head), u64::from(depth));
            let record = Record { is_provisioned: is_paused, is_mqtt: is_paused, never_expires: is_paused,
                quota_accounts: vec![name.clone()],
                name,
                next_sequence,
                head,
                depth,
                dispatched: head,
                bytes: bytes.into(),
                charged_bytes: bytes.into(),
                sized_from: Some(head),
                is_paused,
                levels: vec![Level { depth, from: head, to: next_sequence }; LEVELS],
            };
            let value = Bytes::from(record.encode_to_vec());
            prop_assert_eq!(parse(&key(queue), value), Ok((queue, record)));
        }
    }

    #[test]
    fn what_an_earlier_build_stored_is_not_counted() {
        let old = Record {
            next_sequence: 9,
            depth: 2,
            ..Record::default()
        };
        let value = Bytes::from(old.encode_to_vec());
        let (_, mut record) = parse(&key(1), value).unwrap();
        record.add(100, 0);
        assert_eq!(record.remove(8, 70), 0);
        assert_eq!((record.depth, record.bytes), (2, 100));
        assert_eq!(record.remove(9, 100), 100);
    }

    #[test]
    fn it_knows_where_the_messages_of_a_priority_are() {
        let mut record = Record {
            next_sequence: 5,
            depth: 3,
            ..Record::default()
        };
        record.prioritize(true);
        assert_eq!(
            record.ranges(&(2..5)),
            vec![2..5; LEVELS],
            "they may be anywhere"
        );
        record.keep(0);
        for (sequence, level) in [(5, 0), (6, 9), (7, 0), (8, 9)] {
            record.place(sequence, level);
        }
        record.displace(9);
        let ranges = record.ranges(&(6..9));
        assert_eq!((&ranges[0], &ranges[9]), (&(6..8), &(6..9)));
        assert!(ranges[1..9].iter().all(Range::is_empty));
        record.displace(9);
        assert!(record.ranges(&(6..9))[9].is_empty());
        record.prioritize(false);
        assert_eq!(record.ranges(&(6..9)), vec![6..9]);
    }

    #[test]
    fn what_no_queue_can_be_is_damage() {
        let record = Record {
            head: 2,
            next_sequence: 1,
            ..Record::default()
        };
        let value = Bytes::from(record.encode_to_vec());
        assert_eq!(parse(&key(1), value), Err(Damage::Value));
        let level = Level {
            depth: u64::MAX,
            ..Level::default()
        };
        let record = Record {
            levels: vec![level; LEVELS],
            ..Record::default()
        };
        let value = Bytes::from(record.encode_to_vec());
        assert_eq!(parse(&key(1), value), Err(Damage::Value));
    }
}
