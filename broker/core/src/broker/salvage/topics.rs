//! Counts the messages of each topic, and makes its durable subscriptions skip the lost ones.
//!
//! The broker's own recount of a topic then finds what each selective subscription needs.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use prost::Message as _;

use super::Found;
use super::repairs::{Loss, Repairs};
use crate::api::address::{Address, DestinationKind};
use crate::keyspace::message::Log;
use crate::keyspace::{Damage, collection, durable, mark, topic};
use crate::state::queue::marks::Marks;

/// The marks that one recount adds. A subscription's depth includes further gaps until its consumer has passed them.
const NEW_MARKS_MAX: usize = 200_000;

/// A client id and a subscription name.
type Name = (String, String);

#[derive(Debug, Default)]
struct Topic {
    /// Counts the bytes of the messages that have been read so far.
    record: topic::Record,
    stored_messages: Option<u64>,
    stored_next: u64,
    /// The intact messages and those without a body, below `stored_next`.
    found: u64,
    intact: u64,
    without_body: u64,
    /// From the first intact message to the end of the last one.
    span: Option<Range<u64>>,
    /// The sequences within `span` that have no message.
    gaps: Vec<Range<u64>>,
}

impl Topic {
    fn new(stored: topic::Record) -> Self {
        Self {
            stored_messages: stored.messages,
            stored_next: stored.next_sequence,
            record: topic::Record {
                bytes: 0,
                messages: None,
                ..stored
            },
            ..Self::default()
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Topics {
    by_number: BTreeMap<u32, Topic>,
    names: BTreeMap<String, u32>,
    durables: BTreeMap<u32, (durable::Record, Marks)>,
    /// The numbers of each topic's durable subscriptions.
    subscribers: BTreeMap<u32, BTreeSet<u32>>,
    durables_by_name: BTreeMap<Name, u32>,
    collections: BTreeSet<u32>,
    collections_by_name: BTreeMap<Name, u32>,
    /// The durable subscription for each collection and topic.
    parts: BTreeMap<(u32, u32), u32>,
    new_marks: usize,
}

impl Topics {
    pub(super) fn contains(&self, number: u32) -> bool {
        self.by_number.contains_key(&number)
    }

    /// The topic of a durable subscription, unless either has passed the sequence.
    pub(super) fn topic_with(&self, durable: u32, sequence: u64) -> Option<u32> {
        let (record, _) = self.durables.get(&durable)?;
        let topic = self.by_number.get(&record.topic);
        let trimmed = topic.map_or(0, |topic| topic.record.trimmed);
        (sequence >= record.acknowledged.max(trimmed)).then_some(record.topic)
    }

    /// Of two subscriptions with one name, the earlier one had been deleted.
    pub(super) fn add_collection(
        &mut self,
        key: &[u8],
        value: Bytes,
        repairs: &mut Repairs,
    ) -> Result<(), Damage> {
        let (number, record) = collection::parse(key, value)?;
        let name = (record.client_id, record.name);
        if let Some(earlier) = self.collections_by_name.insert(name, number) {
            self.collections.remove(&earlier);
            repairs.found_damage();
            repairs.batch.delete(&collection::key(earlier));
        }
        self.collections.insert(number);
        Ok(())
    }

    pub(super) fn add_durable(
        &mut self,
        key: &[u8],
        value: Bytes,
        repairs: &mut Repairs,
    ) -> Result<(), Damage> {
        let (number, record) = durable::parse(key, value)?;
        let name = (record.client_id.clone(), record.name.clone());
        let obsolete = match record.collection {
            Some(whole) if self.collections.contains(&whole) => {
                self.parts.insert((whole, record.topic), number)
            }
            None if !self.collections_by_name.contains_key(&name) => {
                self.durables_by_name.insert(name, number)
            }
            Some(_) | None => Some(number),
        };
        let subscribers = self.subscribers.entry(record.topic).or_default();
        subscribers.insert(number);
        self.durables.insert(number, (record, Marks::default()));
        if let Some((number, (record, _))) = obsolete.and_then(|it| self.durables.remove_entry(&it))
        {
            let subscribers = self.subscribers.entry(record.topic).or_default();
            subscribers.remove(&number);
            delete_durable(number, &record, "it conflicts with other records", repairs);
        }
        Ok(())
    }

    /// Of two topics with one name, the one without subscriptions, or else the earlier one, had been deleted.
    pub(super) fn add(
        &mut self,
        key: &[u8],
        value: Bytes,
        repairs: &mut Repairs,
    ) -> Result<(), Damage> {
        let (number, record) = topic::parse(key, value)?;
        if let Some(&earlier) = self.names.get(&record.name) {
            repairs.found_damage();
            if self.subscriber_count(number) == 0 {
                repairs.batch.delete(key);
                return Ok(());
            }
            self.by_number.remove(&earlier);
            repairs.batch.delete(&topic::key(earlier));
        }
        self.names.insert(record.name.clone(), number);
        self.by_number.insert(number, Topic::new(record));
        Ok(())
    }

    fn subscriber_count(&self, topic: u32) -> usize {
        self.subscribers.get(&topic).map_or(0, BTreeSet::len)
    }

    /// A mark that outlived its subscription would hide messages from the next one with that number.
    pub(super) fn add_mark(
        &mut self,
        key: &[u8],
        value: &[u8],
        repairs: &mut Repairs,
    ) -> Result<(), Damage> {
        let (number, start) = mark::parse(key)?;
        let range = start..mark::parse_end(start, value)?;
        let Some((record, marks)) = self.durables.get_mut(&number) else {
            repairs.batch.delete(key);
            return Ok(());
        };
        if let Some(topic) = self.by_number.get_mut(&record.topic) {
            topic.record.next_sequence = topic.record.next_sequence.max(range.end);
        }
        repairs.batch.delete(key);
        put_mark(number, marks, &range, repairs);
        Ok(())
    }

    /// Returns whether a subscription may need the message.
    pub(super) fn count(&mut self, number: u32, found: &Found<'_>, repairs: &mut Repairs) -> bool {
        let subscribers = self.subscriber_count(number);
        if !self.contains(number) {
            self.restore(number, found, repairs);
        }
        let Some(topic) = self.by_number.get_mut(&number) else {
            let key = Log::Topic(number).key(found.sequence);
            let address = &found.message.destination;
            repairs.discard(&key, "without a subscription", address, Loss::MISSING);
            return false;
        };
        if found.sequence < topic.record.trimmed {
            return false;
        }
        topic.record.next_sequence = topic.record.next_sequence.max(found.sequence + 1);
        if subscribers == 0 {
            return false;
        }
        topic.found += u64::from(found.sequence < topic.stored_next);
        if !found.has_body {
            topic.without_body += 1;
            return false;
        }
        topic.intact += 1;
        topic.record.bytes += found.bytes as u64;
        let span = topic.span.get_or_insert(found.sequence..found.sequence);
        if span.end < found.sequence && self.new_marks + subscribers <= NEW_MARKS_MAX {
            self.new_marks += subscribers;
            topic.gaps.push(span.end..found.sequence);
        }
        span.end = found.sequence + 1;
        true
    }

    /// Takes the name of a topic whose record is lost from its first message.
    fn restore(&mut self, number: u32, found: &Found<'_>, repairs: &mut Repairs) {
        let Ok(address) = Address::parse(&found.message.destination, usize::MAX) else {
            return;
        };
        if address.kind == DestinationKind::Topic
            && self.subscriber_count(number) > 0
            && !self.names.contains_key(address.name)
        {
            // A mark must not cover the next message.
            let marks = self.subscribers[&number].iter();
            let ends = marks.filter_map(|it| self.durables.get(it)?.1.bounds().pop());
            let record = topic::Record {
                name: address.name.to_owned(),
                next_sequence: ends.max().unwrap_or(0),
                ..topic::Record::default()
            };
            self.names.insert(record.name.clone(), number);
            self.by_number.insert(number, Topic::new(record));
            repairs.report(format!(
                "{address} was restored from its messages, so its loss is unknown"
            ));
        }
    }

    pub(super) fn write_next_durable(&mut self, repairs: &mut Repairs) -> Option<()> {
        let (number, (mut record, mut marks)) = self.durables.pop_first()?;
        let Some(topic) = self.by_number.get(&record.topic) else {
            delete_durable(number, &record, "its topic is lost", repairs);
            return Some(());
        };
        // Even a topic that has all its messages needs this, because a mark may be lost.
        let next = topic.record.next_sequence;
        let span = topic.span.clone().unwrap_or(next..next);
        record.acknowledged = record.acknowledged.max(span.start);
        record.dispatched = record.dispatched.max(record.acknowledged);
        for gap in topic.gaps.iter().chain([&(span.end..next)]) {
            if !gap.is_empty() && gap.end > record.acknowledged {
                put_mark(number, &mut marks, gap, repairs);
            }
        }
        let value = record.encode_to_vec();
        repairs.batch.put(&durable::key(number), &value);
        Some(())
    }

    pub(super) fn write_next(&mut self, repairs: &mut Repairs) -> Option<()> {
        let (number, topic) = self.by_number.pop_first()?;
        let value = topic.record.encode_to_vec();
        repairs.batch.put(&topic::key(number), &value);
        let loss = Loss {
            missing: (topic.stored_messages.unwrap_or(0)).saturating_sub(topic.found),
            without_body: topic.without_body,
        };
        let address = format!("/topic/{}", topic.record.name);
        repairs.report_loss(&address, loss, topic.intact);
        if loss.total() > 0 && self.subscriber_count(number) == 0 {
            repairs.report(format!("{address} has lost its durable subscriptions"));
        }
        Some(())
    }
}

fn put_mark(durable: u32, marks: &mut Marks, range: &Range<u64>, repairs: &mut Repairs) {
    let (merged, replaced) = marks.merge(range.end - 1, range);
    for start in replaced {
        repairs.batch.delete(&mark::key(durable, start));
    }
    let key = mark::key(durable, merged.start);
    repairs.batch.put(&key, &mark::value(merged.end));
}

fn delete_durable(number: u32, record: &durable::Record, reason: &str, repairs: &mut Repairs) {
    repairs.batch.delete(&durable::key(number));
    let [from, to] = [0, u64::MAX].map(|sequence| mark::key(number, sequence));
    repairs.batch.delete_range(&from, &to);
    repairs.report(format!(
        "deleted a record of durable subscription {:?} of client id {:?}: {reason}",
        record.name, record.client_id
    ));
}
