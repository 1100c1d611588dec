//! Advisories: messages on topics `ActiveMQ.Advisory.…` that tell what happens in the broker.
//!
//! Topics and headers have ActiveMQ's names, so that what its clients expect can be made of them. One is
//! made only where somebody listens; where nobody does, that costs a look at one number.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::{Format, Header, Message};

use crate::api::address::{ADVISORIES, Address, DestinationKind};
use crate::api::command::Command;
use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::broker::inbound::produce::Aim;
use crate::compatibility::Difference;
use crate::pattern::{Pattern, is_wild};
use crate::policy::Policy;
use crate::policy::advisories::Optional;
use crate::state::connection::{Connection, Source, Subscription};
use crate::state::queue::feed::Owner;
use crate::state::topic::Topic;
use crate::state::transaction::Target;
use crate::util::slab::Key;
use crate::util::work;

pub(super) mod present;
pub(super) mod statistics;
mod traffic;

const FAMILY: &str = "ActiveMQ";

/// JMS's default.
const PRIORITY: u32 = 4;

/// What became of something.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::broker) enum Change {
    Made,
    Gone,
}

/// What happened to a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::broker) enum Fate {
    /// Into its destination.
    Delivered,
    /// It arrived where no consumer takes it.
    NoConsumer,
    /// Sent to this consumer.
    Dispatched(Key<Subscription>),
    Consumed,
    /// Moved to the dead letters.
    Dead,
    /// A copy for this consumer, which was too slow.
    Discarded(Key<Subscription>),
    Expired,
}

impl Fate {
    /// One of each variant.
    fn all() -> [Self; 7] {
        let discarded = Self::Discarded(Key::nothing());
        [
            Self::Delivered,
            Self::NoConsumer,
            Self::Dispatched(Key::nothing()),
            Self::Consumed,
            Self::Dead,
            discarded,
            Self::Expired,
        ]
    }

    fn optional(self) -> Option<Optional> {
        match self {
            Self::Delivered => Some(Optional::Delivered),
            Self::NoConsumer => Some(Optional::NoConsumer),
            Self::Dispatched(_) => Some(Optional::Dispatched),
            Self::Consumed => Some(Optional::Consumed),
            Self::Discarded(_) => Some(Optional::Discarded),
            Self::Dead | Self::Expired => None,
        }
    }

    fn as_str(self) -> &'static str {
        match self {
            Self::Delivered => "MessageDelivered",
            Self::NoConsumer => "NoConsumer",
            Self::Dispatched(_) => "MessageDispatched",
            Self::Consumed => "MessageConsumed",
            Self::Dead => "MessageDLQd",
            Self::Discarded(_) => "MessageDiscarded",
            Self::Expired => "Expired",
        }
    }
}

/// What is to be told, by the end of a step.
#[derive(Debug, Default)]
pub(in crate::broker) struct Advisories {
    /// Topics of advisories, and patterns for them: mostly there are none.
    topics: usize,
    /// Those of them that tell of every single message.
    of_each: usize,
    waiting: VecDeque<Advisory>,
}

#[derive(Debug)]
struct Advisory {
    /// The name of its topic.
    topic: String,
    message: Message,
}

impl Advisories {
    pub(in crate::broker) fn topic_made(&mut self, name: &str) {
        self.topics += usize::from(name.starts_with(ADVISORIES));
        self.of_each += usize::from(is_of_each(name));
    }

    pub(in crate::broker) fn topic_gone(&mut self, name: &str) {
        self.topics -= usize::from(name.starts_with(ADVISORIES));
        self.of_each -= usize::from(is_of_each(name));
    }

    /// Somebody listens to all topics that match.
    pub(in crate::broker) fn pattern_made(&mut self, pattern: &Pattern) {
        self.topics += usize::from(is_for_advisories(pattern));
    }

    pub(in crate::broker) fn pattern_gone(&mut self, pattern: &Pattern) {
        self.topics -= usize::from(is_for_advisories(pattern));
    }
}

impl Broker {
    pub(in crate::broker) fn tell_connection(&mut self, key: Key<Connection>, change: Change) {
        if self.is_advised() {
            let headers = self.of_connection(key, change);
            self.tell("Connection", headers);
        }
    }

    fn of_connection(&self, key: Key<Connection>, change: Change) -> Vec<Header> {
        let mut headers = vec![
            header("dataStructure", structure(change, "ConnectionInfo")),
            header("connectionId", self.connection_name(key)),
        ];
        let connection = &self.clients.connections[key];
        let (client_id, peer) = (&connection.client_id, &connection.peer);
        headers.extend(client_id.iter().map(|id| header("clientId", id)));
        headers.extend(peer.user.iter().map(|user| header("userName", user)));
        let address = peer.address.iter();
        headers.extend(address.map(|address| header("clientIp", format!("tcp://{address}"))));
        headers
    }

    /// A subscription gets messages from there, or does not any more.
    pub(in crate::broker) fn tell_consumer(
        &mut self,
        source: Source,
        subscription: &Subscription,
        change: Change,
    ) {
        if self.is_advised()
            && let Some(about) = self.about(source)
        {
            let headers = self.of_consumer((source, &about), subscription, change);
            self.tell(&format!("Consumer.{}", about.topic), headers);
        }
    }

    /// The same of one that has just come.
    pub(in crate::broker) fn tell_new_consumer(&mut self, source: Source, key: Key<Subscription>) {
        self.tell_of_consumer(("Consumer", Change::Made), source, key);
    }

    /// The same of one that leaves this source before it ends.
    pub(in crate::broker) fn tell_leaving_consumer(
        &mut self,
        source: Source,
        key: Key<Subscription>,
    ) {
        self.tell_of_consumer(("Consumer", Change::Gone), source, key);
    }

    /// A subscriber of a topic begins to lose messages.
    pub(in crate::broker) fn tell_slow_consumer(&mut self, source: Source, key: Key<Subscription>) {
        let policy = self.advised_policy(source);
        if policy.is_some_and(|it| it.advisories.allows(Optional::SlowConsumer)) {
            self.tell_of_consumer(("SlowConsumer", Change::Made), source, key);
        }
    }

    fn tell_of_consumer(
        &mut self,
        (subject, change): (&str, Change),
        source: Source,
        key: Key<Subscription>,
    ) {
        if self.is_advised()
            && let Some(about) = self.about(source)
        {
            let subscription = &self.clients.subscriptions[key];
            let headers = self.of_consumer((source, &about), subscription, change);
            self.tell(&self.advisory_name(subject, &about), headers);
        }
    }

    fn of_consumer(
        &self,
        (source, about): (Source, &About),
        subscription: &Subscription,
        change: Change,
    ) -> Vec<Header> {
        let connection = self.connection_name(subscription.connection);
        let mut headers = vec![
            header("dataStructure", structure(change, "ConsumerInfo")),
            header("connectionId", connection),
            header("consumerId", self.consumer_id(subscription)),
            header("destinationUrl", &about.url),
            header("consumerCount", self.consumers(source).to_string()),
            header("prefetchSize", subscription.prefetch().to_string()),
            header("priority", subscription.priority.to_string()),
            header("exclusive", subscription.is_exclusive.to_string()),
        ];
        let selector = subscription.selector.as_ref();
        headers.extend(selector.map(|selector| header("selector", selector.condition_text())));
        if let Source::Feed(feed) = source
            && let Owner::Durable(durable) = &self.feeds[feed].owner
        {
            headers.push(header("subscriptionName", &durable.record.name));
        }
        headers
    }

    /// Its own, or one like those of JMS clients.
    pub(in crate::broker) fn consumer_id(&self, subscription: &Subscription) -> String {
        let own = subscription.name.clone();
        own.unwrap_or_else(|| {
            let connection = self.connection_name(subscription.connection);
            format!("{connection}:1:{}", subscription.id.0)
        })
    }

    pub(in crate::broker) fn tell_producer(
        &mut self,
        producer: (Key<Connection>, &str),
        aim: &Aim,
        change: Change,
    ) {
        if self.is_advised() {
            let about = About::of(aim);
            let headers = self.of_producer(producer, aim, change);
            self.tell(&format!("Producer.{}", about.topic), headers);
        }
    }

    fn of_producer(
        &self,
        (connection, name): (Key<Connection>, &str),
        aim: &Aim,
        change: Change,
    ) -> Vec<Header> {
        vec![
            header("dataStructure", structure(change, "ProducerInfo")),
            header("connectionId", self.connection_name(connection)),
            header("producerId", name),
            header("destinationUrl", About::of(aim).url),
            header("producerCount", self.producers.of(aim).len().to_string()),
        ]
    }

    pub(in crate::broker) fn tell_destination(&mut self, target: Target, change: Change) {
        if !self.is_advised() || self.is_hidden(target) {
            return;
        }
        let about = self.about_target(target);
        if !about.is_advisory {
            let headers = of_destination(&about, change);
            self.tell(about.kind, headers);
        }
    }

    /// A producer found no room for what this command sends.
    pub(in crate::broker) fn tell_full(
        &mut self,
        (connection, command): (Key<Connection>, &Command),
        target: Target,
    ) {
        if self.is_advised() {
            let producer = self.producer_of(connection, command);
            let aim = self.aim_at(target);
            let headers = self.of_producer((connection, &producer), &aim, Change::Made);
            let about = self.about_target(target);
            let enabled = self.policy_of(target).advisories;
            if enabled.allows(Optional::FastProducer) {
                self.tell(&self.advisory_name("FastProducer", &about), headers);
            }
            let bytes = match target {
                Target::Queue(queue) => self.feeds[queue].bytes(),
                Target::Topic(topic) => self.topics[topic].record.bytes,
            };
            let headers = vec![
                header("destinationUrl", &about.url),
                header("usageName", &about.url),
                header("usageCount", bytes.to_string()),
            ];
            if enabled.allows(Optional::Full) {
                self.tell(&self.advisory_name("FULL", &about), headers);
            }
        }
    }

    pub(in crate::broker) fn tell_message(
        &mut self,
        fate: Fate,
        source: Source,
        message: &Message,
    ) {
        self.count_fate(fate, source, message);
        let Some(policy) = self.advised_policy(source) else {
            return;
        };
        let (enabled, has_body) = (policy.advisories, policy.advisory_body);
        let is_off = fate.optional().is_some_and(|it| !enabled.allows(it));
        let is_of_each = matches!(fate, Fate::Delivered | Fate::Consumed)
            && !fate.optional().is_some_and(|it| enabled.lists(it));
        if is_off || is_of_each && self.advisories.of_each == 0 {
            return;
        }
        let Some(about) = self.about(source) else {
            return;
        };
        let topic = format!("{ADVISORIES}{}", self.advisory_name(fate.as_str(), &about));
        // Where there are as many as there are messages, only for those who name them, or by policy.
        let is_named = self.topics_by_name.get(&topic).is_some();
        if !is_named && (is_of_each || !self.is_overheard_topic(&topic)) {
            return;
        }
        if fate == Fate::NoConsumer {
            let message = Message {
                destination: format!("/topic/{topic}"),
                ..message.clone()
            };
            return self
                .advisories
                .waiting
                .push_back(Advisory { topic, message });
        }
        let mut headers = vec![
            header("destinationUrl", &about.url),
            // ActiveMQ writes them so.
            header("orignalDestination", &about.url),
        ];
        // What only its client has has no id any more.
        if !message.id.is_empty() {
            headers.push(header("orignalMessageId", &message.id));
        }
        if let Fate::Discarded(consumer) | Fate::Dispatched(consumer) = fate {
            let subscription = &self.clients.subscriptions[consumer];
            headers.push(header("consumerId", self.consumer_id(subscription)));
            if fate == Fate::Discarded(consumer) {
                headers.push(header("discardedCount", subscription.dropped.to_string()));
            }
        }
        self.queue_advisory(topic, headers, Some(Box::new(quote(message, has_body))));
    }

    /// The topic after the prefix. For most subjects, ActiveMQ writes a temporary destination as `TempQueue` or `TempTopic`.
    fn advisory_name(&self, subject: &str, about: &About) -> String {
        let is_marked = about.is_temporary
            && self
                .limits
                .compatibility
                .selects(Difference::TemporaryAdvisories)
            && !matches!(subject, "Consumer" | "NoConsumer" | "Expired");
        let mark = if is_marked { "Temp" } else { "" };
        format!("{subject}.{mark}{}", about.topic)
    }

    fn tell(&mut self, topic: &str, headers: Vec<Header>) {
        self.queue_advisory(format!("{ADVISORIES}{topic}"), headers, None);
    }

    fn queue_advisory(&mut self, topic: String, headers: Vec<Header>, about: Option<Box<Message>>) {
        let mut message = message(&topic, headers);
        message.about = about;
        message.headers.extend(self.origin_headers());
        self.advisories
            .waiting
            .push_back(Advisory { topic, message });
    }

    /// Hands out what is to be told to those who listen.
    pub(in crate::broker) fn publish_advisories(&mut self, effects: &mut Vec<Effect>) {
        while let Some(advisory) = self.advisories.waiting.pop_front() {
            let topic = &advisory.topic;
            let key = self.advisory_topic(topic);
            let Some(key) = key.filter(|key| self.topics[*key].policy.publish_advisories) else {
                continue;
            };
            let mut message = advisory.message;
            self.complete(&mut message);
            let encoded_bytes = message.encoded_len();
            self.publish_to_topic(key, None, (message, encoded_bytes), effects);
        }
    }

    /// None if nobody listens. Who listens to a pattern makes no more topics than there is room for
    /// beside those of clients.
    fn advisory_topic(&mut self, name: &str) -> Option<Key<Topic>> {
        if let Some(known) = self.topics_by_name.get(name) {
            return Some(known);
        }
        (self.is_overheard_topic(name) && self.has_advisory_room(name))
            .then(|| self.make_topic(name))
    }

    fn has_advisory_room(&mut self, name: &str) -> bool {
        let kind = DestinationKind::Topic;
        self.advisories.topics <= self.limits.destinations_max / 2
            && self.check_destinations().is_ok()
            && self.check_welcome(Address { kind, name }).is_ok()
    }

    fn is_advised(&self) -> bool {
        self.advisories.topics > 0
    }

    /// The policy of a source that still exists, if any advisory has a subscriber.
    fn advised_policy(&self, source: Source) -> Option<&Policy> {
        if !self.is_advised() {
            return None;
        }
        match source {
            Source::Feed(key) | Source::Browse(key) => Some(&self.feeds.get(key)?.policy),
            Source::Topic(key) => Some(&self.topics.get(key)?.policy),
            Source::Several => None,
        }
    }

    fn about(&self, source: Source) -> Option<About> {
        // Of several, each is told of by itself. A shared subscription may outlive its topic, if a
        // transaction has something of it.
        let target = self.target_of(source);
        let target = target.filter(|target| self.is_known(*target) && !self.is_hidden(*target))?;
        let about = self.about_target(target);
        (!about.is_advisory).then_some(about)
    }

    fn about_target(&self, target: Target) -> About {
        About::new(self.address(target), self.is_temporary(target))
    }

    fn consumers(&self, source: Source) -> usize {
        let topic = match self.target_of(source) {
            Some(Target::Queue(queue)) => return self.feeds[queue].consumers.len(),
            Some(Target::Topic(topic)) => &self.topics[topic],
            None => return 0,
        };
        let feeds = topic.awake.iter().chain(topic.shared.iter());
        let consumers = feeds.map(|feed| self.feeds[*feed].consumers.len());
        topic.subscribers.len() + consumers.sum::<usize>()
    }
}

/// How ActiveMQ names a destination that an advisory is about.
#[derive(Debug)]
struct About {
    /// As in `ActiveMQ.Advisory.Queue`.
    kind: &'static str,
    /// As in `ActiveMQ.Advisory.Consumer.Queue.x`.
    topic: String,
    url: String,
    is_temporary: bool,
    /// Nothing is told of these.
    is_advisory: bool,
}

impl About {
    fn of(aim: &Aim) -> Self {
        let (kind, name) = (aim.kind, aim.name.as_str());
        Self::new(Address { kind, name }, aim.is_temporary)
    }

    fn new(Address { kind, name }: Address<'_>, is_temporary: bool) -> Self {
        let (word, kind, scheme) = match (kind, is_temporary) {
            (DestinationKind::Queue, false) => ("Queue", "Queue", "queue"),
            (DestinationKind::Topic, false) => ("Topic", "Topic", "topic"),
            (DestinationKind::Queue, true) => ("Queue", "TempQueue", "temp-queue"),
            (DestinationKind::Topic, true) => ("Topic", "TempTopic", "temp-topic"),
        };
        Self {
            kind,
            topic: format!("{word}.{name}"),
            url: format!("{scheme}://{name}"),
            is_temporary,
            is_advisory: word == "Topic" && name.starts_with(ADVISORIES),
        }
    }
}

fn message(topic: &str, mut headers: Vec<Header>) -> Message {
    work::charge(work::MESSAGE);
    headers.insert(0, header("type", "Advisory"));
    Message {
        destination: format!("/topic/{topic}"),
        priority: PRIORITY,
        format: Format::Stomp.into(),
        headers,
        ..Message::default()
    }
}

/// A message as an advisory carries it. A body that is stored in chunks is always left out.
fn quote(message: &Message, has_body: bool) -> Message {
    if has_body && message.external_body.is_none() {
        return message.clone();
    }
    Message {
        body: Bytes::new(),
        external_body: None,
        envelope: Bytes::new(),
        // They may be a part of all that came with the message.
        properties: Bytes::copy_from_slice(&message.properties),
        ..message.clone()
    }
}

fn of_destination(about: &About, change: Change) -> Vec<Header> {
    let operation = match change {
        Change::Made => "0",
        Change::Gone => "1",
    };
    vec![
        header("dataStructure", "DestinationInfo"),
        header("operationType", operation),
        header("destinationUrl", &about.url),
    ]
}

/// Whether somebody listens to advisories by a pattern: only if it says so. Who listens to all topics
/// means those of clients.
fn is_for_advisories(pattern: &Pattern) -> bool {
    pattern.prefix().starts_with(FAMILY)
}

/// Whether who listens to this pattern is to hear of the topic.
pub(in crate::broker) fn is_meant(pattern: &Pattern, topic: &str) -> bool {
    pattern.matches(topic) && (!topic.starts_with(ADVISORIES) || is_for_advisories(pattern))
}

/// The destination whose messages an advisory topic quotes, with their headers and properties.
pub(in crate::broker) fn message_source(topic: Address<'_>) -> Option<Address<'_>> {
    let (subject, source) = topic.name.strip_prefix(ADVISORIES)?.split_once('.')?;
    let (kind, name) = match source.split_once('.')? {
        ("Queue" | "TempQueue", name) => (DestinationKind::Queue, name),
        ("Topic" | "TempTopic", name) => (DestinationKind::Topic, name),
        _ => return None,
    };
    let is_quoted = Fate::all().iter().any(|fate| fate.as_str() == subject);
    (is_quoted && topic.kind == DestinationKind::Topic).then_some(Address { kind, name })
}

/// Whether a subscription to this topic pattern can get advisories that quote messages.
pub(in crate::broker) fn may_match_message_advisories(pattern: &str) -> bool {
    let subject = pattern.split('.').nth(2).unwrap_or(">");
    let is_quoted = Fate::all().iter().any(|fate| fate.as_str() == subject);
    pattern.starts_with("ActiveMQ.") && (is_quoted || is_wild(subject))
}

/// Whether an advisory topic tells of every single message.
fn is_of_each(topic: &str) -> bool {
    let subject = topic.strip_prefix(ADVISORIES);
    let fates = [Fate::Delivered, Fate::Consumed];
    subject.is_some_and(|subject| fates.iter().any(|fate| subject.starts_with(fate.as_str())))
}

fn structure(change: Change, made: &'static str) -> &'static str {
    match change {
        Change::Made => made,
        Change::Gone => "RemoveInfo",
    }
}

fn header(name: &str, value: impl Into<String>) -> Header {
    Header {
        name: name.to_owned(),
        value: value.into(),
    }
}
