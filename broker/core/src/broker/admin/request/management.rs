//! The operations of management beans on message groups, topics and durable subscriptions.

use std::sync::Arc;

use prost::Message as _;
use replicamq_proto::archive::v1::{ExportRequest, ExportResponse};

use super::Step;
use super::read::{Pairs, Read, last_page};
use crate::api::admin::{Failure, ManagedName, MessagePage, QueuedMessage, Response};
use crate::api::effect::Effect;
use crate::broker::Broker;
use crate::broker::commit::read_log;
use crate::keyspace::message::Log;
use crate::state::discard::{DiscardReason, Removal};
use crate::state::entry::{Entry, Held};
use crate::state::queue::feed::{Feed, Owner};
use crate::state::transaction::Target;
use crate::util::slab::Key;

impl Broker {
    pub(super) fn mark_used(&mut self, name: &ManagedName) -> Result<u64, Failure> {
        match self.managed(name)? {
            Target::Queue(key) => self.feeds[key].rest.end(),
            Target::Topic(key) => self.topics[key].rest.end(),
        }
        Ok(1)
    }

    /// Returns the number of groups that lost their consumer.
    pub(super) fn remove_groups(
        &mut self,
        queue: &ManagedName,
        group: Option<&str>,
        effects: &mut Vec<Effect>,
    ) -> Result<u64, Failure> {
        let Target::Queue(key) = self.managed(queue)? else {
            return Ok(0);
        };
        let (feed, before) = (&mut self.feeds[key], self.memory.groups);
        let held = match group {
            Some(name) => feed.groups.remove(name, &mut self.memory),
            None => feed.groups.forget_all(&mut self.memory),
        };
        let removed = before - self.memory.groups;
        for entry in held {
            feed.give_back(entry, &mut self.memory);
        }
        self.serve_all(key, effects);
        Ok(removed as u64)
    }

    pub(super) fn read_topic(&mut self, name: &str, from: u64) -> Result<Step, Failure> {
        let key = self.topics_by_name.get(name);
        let topic = &self.topics[key.ok_or_else(|| Failure::NotFound(format!("/topic/{name}")))?];
        let (log, to) = (Log::Topic(topic.number), topic.record.next_sequence);
        let from = from.max(self.retained_from(topic));
        if from >= to {
            return Ok(Step::Answer(last_page(to)));
        }
        let range = (log.key_bytes(from), log.key_bytes(to));
        Ok(self.load(range, self.limits.sweep_page_messages, Read::Topic(log)))
    }

    pub(super) fn topic_page(&self, log: Log, (pairs, more): (Pairs, bool)) -> Response {
        let stored = read_log(log, pairs, &self.outbox.encoder.bodies);
        let next = stored.last().map_or(0, |(sequence, ..)| sequence + 1);
        let messages = stored
            .into_iter()
            .map(|(position, bytes, message)| QueuedMessage {
                position,
                message: Arc::new(message),
                bytes,
                redeliveries: 0,
                is_in_flight: false,
            });
        Response::Messages(MessagePage {
            messages: messages.collect(),
            next,
            is_done: !more,
        })
    }

    /// Those of `numbers` that consumers hold, in one part of the durable subscription with this client id and name.
    pub fn durable_in_flight(
        &self,
        name: &(String, String),
        part: u64,
        mut numbers: Vec<u64>,
    ) -> Result<Vec<u64>, Failure> {
        let key = self.durables.by_name.get(name).ok_or_else(|| {
            let (client_id, name) = name;
            Failure::NotFound(format!(
                "the durable subscription {name:?} with the client id {client_id:?}"
            ))
        })?;
        let mut feeds = self
            .durable_feeds(*key)
            .into_iter()
            .map(|key| &self.feeds[key]);
        let feed = feeds.find(|feed| u64::from(feed.number) == part);
        numbers.retain(|number| feed.is_some_and(|feed| is_in_flight(feed, *number)));
        Ok(numbers)
    }

    pub(super) fn read_for_removal(
        &mut self,
        page: ExportRequest,
        mut numbers: Vec<u64>,
    ) -> Result<Step, Failure> {
        let part = page.from.map(|from| from.part);
        let Step::Load(load, Read::Export(key, from)) = self.export(page)? else {
            return Ok(Step::Answer(Response::Count(0)));
        };
        // The requested part has been consumed, and in the next one the numbers mean other messages.
        if part != Some(from.part) {
            numbers.clear();
        }
        Ok(Step::Load(
            load,
            Read::Removal(key, from, numbers, self.history.operator.clone()),
        ))
    }

    /// Removes the messages with these numbers from a durable subscription, if the page has them and no consumer does.
    pub(super) fn remove_from_page(
        &mut self,
        key: Key<Feed>,
        mut page: ExportResponse,
        numbers: &[u64],
    ) -> Response {
        page.entries
            .retain(|one| numbers.binary_search(&one.number).is_ok());
        if page.entries.is_empty() {
            return Response::Count(0);
        }
        self.feeds[key].recall_held(&mut self.memory);
        let feed = &mut self.feeds[key];
        if let Owner::Durable(durable) = &feed.owner {
            let topic = &self.topics[durable.topic];
            if !topic.awake.contains(key) {
                feed.catch_up(topic.seen, &mut self.memory);
            }
        }
        let mut count = 0;
        let entries = page.entries.into_iter();
        for (sequence, message) in entries.filter_map(|one| Some((one.number, one.entry?.message?)))
        {
            let feed = &self.feeds[key];
            if is_in_flight(feed, sequence) || sequence >= feed.next {
                continue;
            }
            let bytes = message.encoded_len();
            let volatile = feed.backlog.volatile_page(sequence..sequence + 1, 1).pop();
            let entry = volatile
                .unwrap_or_else(|| Entry::new(sequence, Arc::new(message), bytes, Held::Stored));
            self.take_out(key, &entry, Removal::new(DiscardReason::Purged));
            count += 1;
        }
        Response::Count(count)
    }
}

fn is_in_flight(feed: &Feed, sequence: u64) -> bool {
    feed.backlog.is_open(sequence) && !feed.is_waiting(sequence)
}
