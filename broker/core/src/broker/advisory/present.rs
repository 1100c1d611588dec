//! Who begins to listen to an advisory topic is told what is there already, as in ActiveMQ: a client that
//! follows the changes from then on knows all.

use prost::Message as _;
use replicamq_proto::store::v1::Header;

use super::{About, Change, is_for_advisories, message, of_destination};
use crate::api::address::{ADVISORIES, DestinationKind};
use crate::broker::Broker;
use crate::broker::inbound::produce::Aim;
use crate::pattern::Pattern;
use crate::state::connection::{Source, Subscription};
use crate::state::topic::{Publication, Topic};
use crate::state::transaction::Target;
use crate::util::slab::Key;

/// Each new subscriber gets one message there, so a client hears from every master that it reaches.
/// Subscribers to a pattern do not: they may expect a `dataStructure` on connecting.
const MASTER: &str = "MasterBroker";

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
        let name = name.clone();
        for headers in self.present(subject) {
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
    }

    fn present(&self, subject: &str) -> Vec<Vec<Header>> {
        if let Some(destination) = subject.strip_prefix("Consumer.") {
            return self.present_consumers(destination);
        }
        if let Some(destination) = subject.strip_prefix("Producer.") {
            return self.present_producers(destination);
        }
        let targets: Vec<Target> = match subject {
            MASTER if self.broker_id().is_some() => return vec![Vec::new()],
            "Connection" => {
                let all = self.clients.by_id.values();
                return all
                    .map(|key| self.of_connection(*key, Change::Made))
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
        let abouts = targets.into_iter().map(|target| self.about_target(target));
        let told = abouts.filter(|about| !about.is_advisory);
        told.map(|about| of_destination(&about, Change::Made))
            .collect()
    }

    /// Of `Queue.x` or `Topic.x`.
    fn present_consumers(&self, destination: &str) -> Vec<Vec<Header>> {
        let found = match destination.split_once('.') {
            Some(("Queue", name)) => self.queues_by_name.get(name).map(|key| {
                let consumers = self.feeds[key].consumers.iter();
                consumers.map(|one| (Source::Feed(key), *one)).collect()
            }),
            Some(("Topic", name)) => self.topics_by_name.get(name).map(|key| {
                let topic = &self.topics[key];
                let subscribers = topic.subscribers.iter();
                let mut all: Vec<_> = subscribers.map(|one| (Source::Topic(key), *one)).collect();
                for feed in topic.awake.iter().chain(topic.shared.iter()) {
                    let consumers = self.feeds[*feed].consumers.iter();
                    all.extend(consumers.map(|one| (Source::Feed(*feed), *one)));
                }
                all
            }),
            _ => None,
        };
        let told = found
            .unwrap_or_default()
            .into_iter()
            .filter_map(|(source, key)| {
                let about = self.about(source)?;
                let subscription = &self.clients.subscriptions[key];
                Some(self.of_consumer((source, &about), subscription, Change::Made))
            });
        told.collect()
    }

    /// The same of those who send there.
    fn present_producers(&self, destination: &str) -> Vec<Vec<Header>> {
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
                self.of_producer((*connection, name), aim, Change::Made)
            })
        });
        told.collect()
    }
}
