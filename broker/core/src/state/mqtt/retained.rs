//! The last retained message of each topic. Messages are kept encoded, because a decoded one takes
//! several hundred bytes however small it is.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{self, Unbounded};
use std::sync::Arc;

use prost::Message as _;
use replicamq_proto::store::v1::Message;

use crate::state::body::external_bytes;

/// The memory of an entry beyond its name and encoding: its share of a half-full tree, the name's reference
/// counts, the headers of two allocations, and heap fragmentation. `tests/benchmarks/retained` measures it.
const ENTRY_BYTES: usize = 200;
/// The same for an entry in the index of expiries.
const EXPIRY_BYTES: usize = 64;

/// A message without its destination, which follows from the topic name.
#[derive(Debug)]
pub(crate) struct Encoded(Box<[u8]>);

impl Encoded {
    /// The message has an empty destination, and does not pin its external body.
    pub(crate) fn decode(&self) -> Message {
        Message::decode(&*self.0).expect("it was encoded from a message")
    }
}

#[derive(Debug, Default)]
pub(crate) struct Retained {
    by_topic: BTreeMap<Arc<str>, Encoded>,
    expiries: BTreeSet<(u64, Arc<str>)>,
    bytes: usize,
}

impl Retained {
    pub(crate) fn len(&self) -> usize {
        self.by_topic.len()
    }

    /// The memory of all messages, plus the bodies that are only in the store.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The messages in the order of their topic names.
    pub(crate) fn starting_at<'a>(
        &'a self,
        first: Bound<&str>,
    ) -> impl Iterator<Item = (&'a str, &'a Encoded)> + use<'a> {
        let range = self.by_topic.range::<str, _>((first, Unbounded));
        range.map(|(topic, message)| (&**topic, message))
    }

    /// The topic of the message that expired first, if any has.
    pub(crate) fn first_expired(&self, now_ms: u64) -> Option<Arc<str>> {
        let (due_ms, topic) = self.expiries.first()?;
        (*due_ms <= now_ms).then(|| Arc::clone(topic))
    }

    /// Whether inserting the message would increase [`Self::bytes`].
    pub(crate) fn grows_with(&self, topic: &str, message: &Message) -> bool {
        self.by_topic.get(topic).is_none_or(|replaced| {
            let mut message = message.clone();
            message.destination.clear();
            cost(topic, &message) > cost(topic, &replaced.decode())
        })
    }

    pub(crate) fn insert(&mut self, topic: &str, mut message: Message) {
        self.remove(topic);
        message.destination.clear();
        self.bytes += cost(topic, &message);
        let topic: Arc<str> = topic.into();
        if message.expires_ms != 0 {
            self.expiries
                .insert((message.expires_ms, Arc::clone(&topic)));
        }
        self.by_topic
            .insert(topic, Encoded(message.encode_to_vec().into()));
    }

    /// Returns whether the topic had a message.
    pub(crate) fn remove(&mut self, topic: &str) -> bool {
        let Some((topic, encoded)) = self.by_topic.remove_entry(topic) else {
            return false;
        };
        let message = encoded.decode();
        self.bytes -= cost(&topic, &message);
        self.expiries.remove(&(message.expires_ms, topic));
        true
    }
}

fn cost(topic: &str, message: &Message) -> usize {
    let expiry = if message.expires_ms == 0 {
        0
    } else {
        EXPIRY_BYTES
    };
    ENTRY_BYTES + expiry + topic.len() + message.encoded_len() + external_bytes(message)
}
