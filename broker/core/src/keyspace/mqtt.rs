//! The records of MQTT sessions and retained messages. They belong to keyspace format 6, except where noted.

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::Message;
use sha2::{Digest, Sha256};

use super::{Damage, parse_wide, parse_wide_pair, wide_key, wide_pair_key};
use crate::util::names::long_bytes;

pub(crate) const SESSION_KIND: u8 = b'M';
pub(crate) const PART_KIND: u8 = b'P';
pub(crate) const RETAINED_KIND: u8 = b'R';

/// No UTF-8 text starts with the second byte.
const DIGEST_PREFIX: [u8; 2] = [RETAINED_KIND, 0xff];

/// A session that outlives its connection, or one that has a will.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SessionRecord {
    #[prost(string, tag = "1")]
    pub(crate) client_id: String,
    /// The name of its queue; empty before its first subscription.
    #[prost(string, tag = "2")]
    pub(crate) queue: String,
    /// Whether its subscriptions and packet ids are stored. Otherwise the record exists only for the will.
    #[prost(bool, tag = "3")]
    pub(crate) is_persistent: bool,
    #[prost(uint32, tag = "4")]
    pub(crate) expiry_s: u32,
    #[prost(uint32, tag = "5")]
    pub(crate) keep_alive_s: u32,
    /// When its connection ended; 0 while it has one, or if its master died then.
    #[prost(uint64, tag = "6")]
    pub(crate) left_ms: u64,
    /// The verified user of its last connection, whose rights apply while it is offline.
    #[prost(message, optional, tag = "7")]
    pub(crate) user: Option<User>,
    /// When a new master first found its connection gone. It replaces `left_ms`, which stays 0 so that release 0.5.0,
    /// which ignores this field, also waits for the client.
    #[prost(uint64, tag = "8")]
    pub(crate) lost_ms: u64,
    /// The masters that have waited for the client since then.
    #[prost(uint32, tag = "9")]
    pub(crate) graces: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct User {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(string, repeated, tag = "2")]
    pub(crate) groups: Vec<String>,
    #[prost(bool, tag = "3")]
    pub(crate) is_system: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SubscriptionRecord {
    #[prost(string, tag = "1")]
    pub(crate) pattern: String,
    #[prost(string, optional, tag = "2")]
    pub(crate) share: Option<String>,
    /// The name of the queue of a shared subscription.
    #[prost(string, tag = "3")]
    pub(crate) queue: String,
    #[prost(uint32, tag = "4")]
    pub(crate) qos: u32,
    #[prost(bool, tag = "5")]
    pub(crate) no_local: bool,
    #[prost(bool, tag = "6")]
    pub(crate) retain_as_published: bool,
    #[prost(uint32, tag = "7")]
    pub(crate) identifier: u32,
    /// Set while retained messages are still to be queued: those of this topic name and later ones.
    #[prost(string, optional, tag = "8")]
    pub(crate) replay_from: Option<String>,
    /// It gets no retained messages from other brokers either. Builds before format 7 ignore this field.
    #[prost(bool, tag = "9")]
    pub(crate) declines_retained: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct WillRecord {
    #[prost(message, required, tag = "1")]
    pub(crate) message: Message,
    #[prost(uint32, tag = "2")]
    pub(crate) delay_s: u32,
    #[prost(uint32, optional, tag = "3")]
    pub(crate) expiry_s: Option<u32>,
}

/// Identifies one of the further records of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    /// A [`WillRecord`].
    Will,
    /// A [`SubscriptionRecord`], by its number in the session.
    Subscription(u32),
    /// The packet id of a QoS 2 message from the client, until its PUBREL. The value is empty, or a u64 hash of the
    /// message. Releases up to 0.3.0 ignore it.
    Received(u16),
    /// The packet id of a QoS 2 delivery, from its PUBREC to its PUBCOMP. The value is a u64 that orders them.
    Released(u16),
}

impl Part {
    pub(crate) fn key(self, session: u64) -> [u8; 17] {
        let (kind, id) = match self {
            Self::Will => (0_u64, 0),
            Self::Subscription(number) => (1, number),
            Self::Received(id) => (2, id.into()),
            Self::Released(id) => (3, id.into()),
        };
        wide_pair_key(PART_KIND, session, kind << 32 | u64::from(id))
    }

    pub(crate) fn parse(key: &[u8]) -> Result<(u64, Self), Damage> {
        let (session, rest) = parse_wide_pair(PART_KIND, key)?;
        let id = rest & u64::from(u32::MAX);
        let part = match rest >> 32 {
            0 => (id == 0).then_some(Self::Will),
            // 0 is the consumer of the session's queue, and the last number has no successor.
            1 => (u32::try_from(id).ok())
                .filter(|id| (1..u32::MAX).contains(id))
                .map(Self::Subscription),
            2 => id.try_into().ok().map(Self::Received),
            3 => id.try_into().ok().map(Self::Released),
            _ => None,
        };
        Ok((session, part.ok_or(Damage::Key)?))
    }
}

pub(crate) fn session_key(session: u64) -> [u8; 9] {
    wide_key(SESSION_KIND, session)
}

pub(crate) fn parse_session(key: &[u8], value: Bytes) -> Result<(u64, SessionRecord), Damage> {
    let record = SessionRecord::decode(value).map_err(|_| Damage::Value)?;
    Ok((parse_wide(SESSION_KIND, key)?, record))
}

/// Stands for a long topic name in a key, because SQL databases limit the length of keys.
pub(crate) fn long_name_digest(topic: &str) -> Option<u128> {
    (long_bytes(topic) > 0).then(|| {
        let hash = Sha256::digest(topic.as_bytes());
        u128::from_be_bytes(*hash.first_chunk().expect("it has 32 bytes"))
    })
}

/// A key with a digest belongs to format 7. The topic name is then the message's destination.
pub(crate) fn retained_key(topic: &str) -> Vec<u8> {
    match long_name_digest(topic) {
        Some(digest) => [&DIGEST_PREFIX[..], &digest.to_be_bytes()].concat(),
        None => [&[RETAINED_KIND], topic.as_bytes()].concat(),
    }
}

/// The topic name of a retained message that has this key and destination.
pub(crate) fn parse_retained<'a>(key: &'a [u8], destination: &'a str) -> Result<&'a str, Damage> {
    if key.starts_with(&DIGEST_PREFIX) {
        let name = destination.strip_prefix("/topic/").ok_or(Damage::Value)?;
        return (retained_key(name) == key)
            .then_some(name)
            .ok_or(Damage::Key);
    }
    let name = key.strip_prefix(&[RETAINED_KIND]).ok_or(Damage::Key)?;
    str::from_utf8(name).map_err(|_| Damage::Key)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn part_keys_round_trip(session: u64, number in 1..u32::MAX, id: u16) {
            for part in [Part::Will, Part::Subscription(number), Part::Received(id), Part::Released(id)] {
                prop_assert_eq!(Part::parse(&part.key(session)), Ok((session, part)));
            }
        }

        #[test]
        fn a_part_key_that_parses_is_canonical(session: u64, kind in 0..5_u64, id in prop_oneof![0..3_u32, any::<u32>()]) {
            let key = wide_pair_key(PART_KIND, session, kind << 32 | u64::from(id));
            if let Ok((session, part)) = Part::parse(&key) {
                prop_assert_eq!(part.key(session), key);
            }
        }
    }

    #[test]
    fn format_7_keys_a_long_topic_name_by_its_digest() {
        let name = "t".repeat(2_000);
        let stored = b"R\xff\xfc\x99\xc5\xd0\x5d\x21\xa9\xb1\x4d\x9f\xb8\x20\x50\xe8\x15\x42";
        assert_eq!(retained_key(&name), stored);
        assert_eq!(
            parse_retained(stored, &format!("/topic/{name}")),
            Ok(&*name)
        );
        assert_eq!(parse_retained(stored, "/topic/other"), Err(Damage::Key));
    }
}
