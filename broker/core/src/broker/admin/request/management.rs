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
use crate::state::discard::DiscardReason;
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

    pub(super) fn read_for_removal(
        &mut self,
        page: ExportRequest,
        id: String,
    ) -> Result<Step, Failure> {
        let step = self.export(page)?;
        if let Step::Load(load, Read::Export(key, from)) = step {
            return Ok(Step::Load(load, Read::Removal(key, from, id)));
        }
        Ok(step)
    }

    /// Removes the message with this id from a durable subscription, if the page has it and no consumer does.
    pub(super) fn remove_from_page(
        &mut self,
        key: Key<Feed>,
        mut page: ExportResponse,
        id: &str,
    ) -> Response {
        let entries = std::mem::take(&mut page.entries).into_iter();
        let mut messages = entries.filter_map(|one| Some((one.number, one.entry?.message?)));
        let Some((sequence, message)) = messages.find(|(_, message)| message.id == id) else {
            return Response::Exported(page);
        };
        self.recall_held(key);
        let feed = &mut self.feeds[key];
        if let Owner::Durable(durable) = &feed.owner {
            let topic = &self.topics[durable.topic];
            if !topic.awake.contains(key) {
                feed.catch_up(topic.seen, &mut self.memory);
            }
        }
        let is_in_flight = feed.backlog.is_open(sequence) && !feed.failed.is_waiting(sequence);
        if is_in_flight || sequence >= feed.next {
            return Response::Count(0);
        }
        let bytes = message.encoded_len();
        let volatile = feed.backlog.volatile_page(sequence..sequence + 1, 1).pop();
        let entry = volatile
            .unwrap_or_else(|| Entry::new(sequence, Arc::new(message), bytes, Held::Stored));
        self.count_discard(DiscardReason::Purged, &entry.message);
        self.take_out(key, &entry);
        Response::Count(1)
    }
}
