//! Who begins to listen to an advisory topic is told what is there already, as in ActiveMQ: a client that
//! follows the changes from then on knows all.

use prost::Message as _;
use replicamq_proto::store::v1::Header;

use super::{About, Change, is_for_advisories, message, of_destination};
use crate::api::address::{ADVISORIES, DestinationKind};
use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::broker::deferred::{Task, TaskOwner};
use crate::broker::inbound::produce::Aim;
use crate::pattern::Pattern;
use crate::state::connection::{Connection, Source, Subscription};
use crate::state::queue::feed::Feed;
use crate::state::topic::{Publication, Topic};
use crate::state::transaction::Target;
use crate::util::slab::Key;
use crate::util::work::{self, WorkBudget};

/// Each new subscriber gets one message there, so a client hears from every master that it reaches.
/// Subscribers to a pattern do not: they may expect a `dataStructure` on connecting.
const MASTER: &str = "MasterBroker";

/// The remaining advisories for a new subscriber of an advisory topic.
#[derive(Debug)]
pub(in crate::broker) struct Replay {
    subscriber: Key<Subscription>,
    topic: Key<Topic>,
    rest: std::vec::IntoIter<Present>,
}

/// It is described when its turn comes, and skipped if it is gone by then.
#[derive(Debug)]
enum Present {
    Master,
    Connection(Key<Connection>),
    Destination(Target),
    Consumer(Source, Key<Subscription>),
    Producer(Box<(Key<Connection>, String, Aim)>),
}

impl Broker {
    /// Who listens by a pattern is told by topics that nobody needed before.
    pub(in crate::broker) fn make_present(&mut self, pattern: &Pattern) {
        if !is_for_advisories(pattern) {
            return;
        }
        for subject in self.present_subjects() {
            let name = format!("{ADVISORIES}{subject}");
            let is_new = pattern.matches(&name) && self.topics_by_name.get(&name).is_none();
            if is_new && self.has_advisory_room(&name) {
                self.make_topic(&name);
            }
        }
    }

    /// Of all that is there.
    fn present_subjects(&self) -> Vec<String> {
        let kinds = ["Connection", "Queue", "Topic", "TempQueue", "TempTopic"];
        let queues = self.visible_queues().keys().map(Source::Feed);
        let topics = self.topics_by_name.keys().copied().map(Source::Topic);
        let consumed = queues
            .chain(topics)
            .filter(|source| self.consumers(*source) > 0)
            .filter_map(|source| Some(format!("Consumer.{}", self.about(source)?.topic)));
        let aims = self.producers.aims();
        let produced = aims.map(|aim| format!("Producer.{}", About::of(aim).topic));
        let kinds = kinds.into_iter().map(str::to_owned);
        kinds.chain(consumed).chain(produced).collect()
    }

    pub(in crate::broker) fn tell_present(&mut self, key: Key<Subscription>, topic: Key<Topic>) {
        let name = &self.topics[topic].record.name;
        let is_published = self.topics[topic].policy.publish_advisories;
        let Some(subject) = name.strip_prefix(ADVISORIES).filter(|_| is_published) else {
            return;
        };
        let bundle = self.clients.subscriptions[key].bundle.as_ref();
        if subject == MASTER && bundle.is_some_and(|bundle| !bundle.patterns.is_empty()) {
            return;
        }
        let rest = self.present(subject).into_iter();
        work::charge(rest.len() as u64);
        self.offer_present(Replay {
            subscriber: key,
            topic,
            rest,
        });
    }

    pub(in crate::broker) fn continue_present(
        &mut self,
        replay: Replay,
        effects: &mut Vec<Effect>,
    ) {
        let key = replay.subscriber;
        if self.clients.subscriptions.get(key).is_some() && self.topics.get(replay.topic).is_some()
        {
            self.offer_present(replay);
            self.refill(key, effects);
            self.shed(key, effects);
        }
    }

    /// Offers as many advisories as fit into one step, and defers the rest.
    fn offer_present(&mut self, mut replay: Replay) {
        let (key, topic, budget) = (replay.subscriber, replay.topic, WorkBudget::default());
        let name = self.topics[topic].record.name.clone();
        while !budget.is_used_up() {
            let Some(present) = replay.rest.next() else {
                return;
            };
            let Some(headers) = self.describe(&present) else {
                continue;
            };
            let mut message = message(&name, headers);
            message.headers.extend(self.origin_headers());
            self.complete(&mut message);
            let record = &mut self.topics[topic].record;
            let publication = Publication {
                topic,
                sequence: record.next_sequence,
                from: None,
                encoded_bytes: message.encoded_len(),
                message: message.into(),
                is_stored: false,
                batch: 0,
                is_heard: false,
                is_imported: false,
            };
            record.next_sequence += 1;
            self.offer_copy(key, &publication);
        }
        let owner = TaskOwner::Connection(self.clients.subscriptions[key].connection);
        self.dispatcher
            .deferred
            .push(owner, Task::Replay(Box::new(replay)));
    }

    fn describe(&self, present: &Present) -> Option<Vec<Header>> {
        match present {
            Present::Master => Some(Vec::new()),
            Present::Connection(key) => {
                self.clients.connections.get(*key)?;
                Some(self.of_connection(*key, Change::Made))
            }
            Present::Destination(target) => {
                let about = self.is_known(*target).then(|| self.about_target(*target))?;
                (!about.is_advisory).then(|| of_destination(&about, Change::Made))
            }
            Present::Consumer(source, key) => {
                let subscription = self.clients.subscriptions.get(*key)?;
                if let Source::Feed(feed) = source {
                    self.feeds.get(*feed)?;
                }
                let about = self.about(*source)?;
                Some(self.of_consumer((*source, &about), subscription, Change::Made))
            }
            Present::Producer(producer) => {
                let (connection, name, aim) = &**producer;
                let is_open = self.producers.has(*connection, name);
                is_open.then(|| self.of_producer((*connection, name), aim, Change::Made))
            }
        }
    }

    fn present(&self, subject: &str) -> Vec<Present> {
        if let Some(destination) = subject.strip_prefix("Consumer.") {
            return self.present_consumers(destination);
        }
        if let Some(destination) = subject.strip_prefix("Producer.") {
            return self.present_producers(destination);
        }
        let targets: Vec<Target> = match subject {
            MASTER if self.broker_id().is_some() => return vec![Present::Master],
            "Connection" => {
                return self
                    .clients
                    .by_id
                    .values()
                    .copied()
                    .map(Present::Connection)
                    .collect();
            }
            "Queue" => self.visible_queues().keys().map(Target::Queue).collect(),
            "Topic" => self
                .topics_by_name
                .keys()
                .copied()
                .map(Target::Topic)
                .collect(),
            "TempQueue" => self.temporary_targets(DestinationKind::Queue),
            "TempTopic" => self.temporary_targets(DestinationKind::Topic),
            _ => Vec::new(),
        };
        targets.into_iter().map(Present::Destination).collect()
    }

    /// Of `Queue.x` or `Topic.x`.
    fn present_consumers(&self, destination: &str) -> Vec<Present> {
        let of_feed = |feed: Key<Feed>| {
            let consumers = self.feeds[feed].consumers.iter();
            consumers.map(move |one| Present::Consumer(Source::Feed(feed), *one))
        };
        let found = match destination.split_once('.') {
            Some(("Queue", name)) => self
                .queues_by_name
                .get(name)
                .map(|key| of_feed(key).collect()),
            Some(("Topic", name)) => self.topics_by_name.get(name).map(|key| {
                let topic = &self.topics[key];
                let plain = topic
                    .subscribers
                    .iter()
                    .map(|one| Present::Consumer(Source::Topic(key), *one));
                let feeds = topic.awake.iter().chain(topic.shared.iter());
                plain.chain(feeds.copied().flat_map(of_feed)).collect()
            }),
            _ => None,
        };
        found.unwrap_or_default()
    }

    /// The same of those who send there.
    fn present_producers(&self, destination: &str) -> Vec<Present> {
        let (kind, name) = match destination.split_once('.') {
            Some(("Queue", name)) => (DestinationKind::Queue, name),
            Some(("Topic", name)) => (DestinationKind::Topic, name),
            _ => return Vec::new(),
        };
        let aims = [false, true].map(|is_temporary| Aim {
            kind,
            name: name.to_owned(),
            is_temporary,
        });
        let told = aims.iter().flat_map(|aim| {
            let producers = self.producers.of(aim);
            producers.map(move |(connection, name)| {
                Present::Producer(Box::new((*connection, name.clone(), aim.clone())))
            })
        });
        told.collect()
    }
}
