//! The last retained message of each topic. Messages are kept encoded, because a decoded one takes
//! several hundred bytes however small it is.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{self, Included, Unbounded};
use std::sync::Arc;

use prost::Message as _;
use replicamq_proto::store::v1::Message;

use crate::pattern::Pattern;
use crate::state::body::external_bytes;

/// The memory of an entry beyond its name and encoding: its share of a half-full tree, the name's reference
/// counts, the headers of two allocations, and heap fragmentation. `tests/benchmarks/retained` measures it.
const ENTRY_BYTES: usize = 200;
/// The same for an entry in the index of expiries.
const EXPIRY_BYTES: usize = 64;

/// The work of a message in a page. That of a topic that is passed over is 1.
const MESSAGE_WORK: usize = 10;

/// A page for a [`Cursor`] ends after so much work. Every page ends after so many messages or bytes.
const CURSOR_WORK_MAX: usize = 20_000;
pub(crate) const PAGE_MESSAGES_MAX: usize = 1_000;
pub(crate) const PAGE_BYTES_MAX: usize = 1 << 20;

/// The retained messages that a subscription gets in one step.
#[derive(Debug, Default)]
pub(crate) struct Page {
    /// With their topic names, and as [`Encoded::decode`] returns them.
    pub(crate) messages: Vec<(String, Message)>,
    /// The topic at which the next page starts, if there is one.
    pub(crate) next: Option<String>,
    /// The cost of the page, in topics passed over.
    pub(crate) work: usize,
}

/// The progress of a subscription to several patterns, which are read one after the other.
#[derive(Debug, Clone)]
pub(crate) struct Cursor {
    patterns: Vec<Pattern>,
    current: usize,
    from: String,
}

impl Cursor {
    /// `None` if no retained message can match.
    pub(crate) fn new(
        retained: &Retained,
        patterns: impl Iterator<Item = Pattern>,
    ) -> Option<Self> {
        let patterns: Vec<_> = patterns
            .filter(|it| retained.candidates(it, "").next().is_some())
            .collect();
        (!patterns.is_empty()).then(|| Self {
            patterns,
            current: 0,
            from: String::new(),
        })
    }

    pub(crate) fn is_done(&self) -> bool {
        self.current == self.patterns.len()
    }

    /// Whether an earlier page has covered this topic.
    pub(crate) fn has_passed(&self, name: &str) -> bool {
        let end = self.current + usize::from(name < self.from.as_str());
        self.patterns[..end].iter().any(|it| it.matches(name))
    }

    /// The messages of the next page. The cursor must not be done.
    pub(crate) fn advance(
        &mut self,
        retained: &Retained,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Vec<(String, Message)> {
        let is_new = |name: &str| !self.has_passed(name) && is_wanted(name);
        let page = retained.page(
            &self.patterns[self.current],
            &self.from,
            CURSOR_WORK_MAX,
            is_new,
        );
        self.current += usize::from(page.next.is_none());
        self.from = page.next.unwrap_or_default();
        page.messages
    }
}

/// A message without its destination, which follows from the topic name.
#[derive(Debug)]
pub(crate) struct Encoded(Box<[u8]>);

impl Encoded {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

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

    pub(crate) fn get(&self, topic: &str) -> Option<&Encoded> {
        self.by_topic.get(topic)
    }

    /// The topics that start like the pattern, beginning with `from`.
    fn candidates<'a>(
        &'a self,
        pattern: &Pattern,
        from: &str,
    ) -> impl Iterator<Item = (&'a str, &'a Encoded)> + use<'a> {
        let prefix = pattern.prefix();
        let is_exact = prefix == pattern.to_string();
        let topics = self.starting_at(Included(from.max(&prefix)));
        let topics = topics.take_while(move |(name, _)| name.starts_with(&prefix));
        topics.take(if is_exact { 1 } else { usize::MAX })
    }

    /// The messages of the wanted topics that match a pattern, beginning with the topic `from`.
    pub(crate) fn page(
        &self,
        pattern: &Pattern,
        from: &str,
        work_max: usize,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Page {
        let (mut page, mut bytes) = (Page::default(), 0);
        for (name, encoded) in self.candidates(pattern, from) {
            if page.work >= work_max
                || page.messages.len() >= PAGE_MESSAGES_MAX
                || bytes >= PAGE_BYTES_MAX
            {
                page.next = Some(name.to_owned());
                break;
            }
            if pattern.matches(name) && is_wanted(name) {
                bytes += name.len() + encoded.0.len();
                page.messages.push((name.to_owned(), encoded.decode()));
                page.work += MESSAGE_WORK;
            } else {
                page.work += 1;
            }
        }
        page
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
