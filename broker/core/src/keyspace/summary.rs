//! The fields of stored records that a SQL store shows in columns of their own.
//!
//! Nothing here is read back by the broker, so a record that cannot be decoded only lacks its summary.

use prost::Message as _;

use super::{durable, parse_number, parse_sequence, queue, topic};

/// The first byte of the keys of messages in queues and in topics.
pub const MESSAGE_KINDS: [u8; 2] = [b'm', b't'];

/// The first byte of the keys of durable subscriptions.
pub const DURABLE_KIND: u8 = durable::KIND;

/// The first byte of the keys of the records that name queues and topics.
pub const DESTINATION_KINDS: [u8; 2] = [queue::KIND, topic::KIND];

/// The key of a destination's record.
pub(crate) type DestinationKey = [u8; 5];

/// A stored message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MessageSummary {
    /// The record that names its queue or topic.
    pub destination: DestinationKey,
    /// Its position there.
    pub sequence: u64,
    /// The message id.
    pub id: String,
    /// Milliseconds since the Unix epoch; 0 if it never expires.
    pub expires_ms: u64,
    /// From 0 to 9.
    pub priority: u32,
}

/// A durable subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DurableSummary {
    /// The record that names its topic.
    pub topic: DestinationKey,
    /// Empty for a shared subscription without one.
    pub client_id: String,
    /// The subscription name.
    pub name: String,
    /// Empty if it has none.
    pub selector: String,
    /// Every message with a lower sequence is acknowledged.
    pub acknowledged: u64,
}

/// The few fields of `replicamq.store.v1.Message` that are shown. Decoding skips the body.
#[derive(Clone, PartialEq, prost::Message)]
struct Head {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(uint64, tag = "4")]
    expires_ms: u64,
    #[prost(uint32, tag = "5")]
    priority: u32,
}

/// ActiveMQ's name for the queue or topic in a record, such as `queue://orders`.
pub fn destination(key: &[u8], value: &[u8]) -> Option<String> {
    parse_number(*key.first()?, key).ok()?;
    let (scheme, name) = match key[0] {
        queue::KIND => ("queue", queue::Record::decode(value).ok()?.name),
        topic::KIND => ("topic", topic::Record::decode(value).ok()?.name),
        _ => return None,
    };
    Some(format!("{scheme}://{name}"))
}

/// The summary of a message in a queue or topic.
pub fn message(key: &[u8], value: &[u8]) -> Option<MessageSummary> {
    let (number, sequence) = parse_sequence(*key.first()?, key).ok()?;
    let destination = match key[0] {
        b'm' => queue::key(number),
        b't' => topic::key(number),
        _ => return None,
    };
    let head = Head::decode(value).ok()?;
    Some(MessageSummary {
        destination,
        sequence,
        id: head.id,
        expires_ms: head.expires_ms,
        priority: head.priority,
    })
}

/// The summary of a durable subscription's record.
pub fn durable(key: &[u8], value: &[u8]) -> Option<DurableSummary> {
    parse_number(durable::KIND, key).ok()?;
    let record = durable::Record::decode(value).ok()?;
    Some(DurableSummary {
        topic: topic::key(record.topic),
        client_id: record.client_id,
        name: record.name,
        selector: record.selector,
        acknowledged: record.acknowledged,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use replicamq_proto::store::v1::Message;

    use super::*;
    use crate::keyspace::message::Log;

    #[test]
    fn a_message_refers_to_the_record_that_names_its_destination() {
        let stored = Message {
            id: "ID:a:1".to_owned(),
            expires_ms: 7,
            priority: 9,
            body: vec![1; 100].into(),
            ..Message::default()
        };
        let summary = message(&Log::Topic(3).key(5), &stored.encode_to_vec()).unwrap();
        let fields = (&*summary.id, summary.expires_ms, summary.priority);
        assert_eq!((fields, summary.sequence), (("ID:a:1", 7, 9), 5));
        let record = topic::Record {
            name: "prices".to_owned(),
            ..topic::Record::default()
        };
        assert_eq!(summary.destination, topic::key(3));
        assert_eq!(
            destination(&summary.destination, &record.encode_to_vec()),
            Some("topic://prices".to_owned())
        );
    }

    proptest! {
        #[test]
        fn a_record_has_at_most_one_kind_of_summary(
            kind in prop::sample::select(b"mtqTdx".to_vec()),
            rest in prop::collection::vec(any::<u8>(), 0..14),
            value in prop::collection::vec(any::<u8>(), 0..4),
        ) {
            let key = [&[kind], &rest[..]].concat();
            let found = [
                message(&key, &value).is_some(),
                durable(&key, &value).is_some(),
                destination(&key, &value).is_some(),
            ];
            prop_assert!(found.iter().filter(|is_found| **is_found).count() <= 1);
        }
    }
}
