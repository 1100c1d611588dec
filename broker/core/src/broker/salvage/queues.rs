//! Counts the messages of each queue, and rewrites or restores its record.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;

use super::Found;
use super::records::Records;
use super::repairs::{Loss, Repairs};
use crate::api::address::{Address, DestinationKind};
use crate::keyspace::Damage;
use crate::keyspace::queue::{self, Record};

/// How far a queue's record can be trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Condition {
    Current,
    /// The queue has later messages than its record knows.
    Outdated,
    Missing,
}

#[derive(Debug)]
struct Queue {
    /// Counts the messages that have been read so far.
    record: Record,
    stored_depth: u64,
    stored_bytes: u64,
    /// The end of the sequences that `stored_depth` counts, and the messages below it.
    stored_next: u64,
    found: u64,
    without_body: u64,
    condition: Condition,
    /// Another queue has its name.
    is_displaced: bool,
}

impl Queue {
    fn new(stored: Record, condition: Condition) -> Self {
        Self {
            stored_depth: stored.depth,
            stored_bytes: stored.bytes,
            stored_next: stored.next_sequence,
            found: 0,
            without_body: 0,
            condition,
            is_displaced: false,
            record: Record {
                depth: 0,
                bytes: 0,
                sized_from: Some(0),
                levels: Vec::new(),
                ..stored
            },
        }
    }

    fn report(&self, repairs: &mut Repairs) {
        let address = format!("/queue/{}", self.record.name);
        let loss = Loss {
            missing: self.stored_depth.saturating_sub(self.found),
            without_body: self.without_body,
        };
        repairs.report_loss(&address, loss, self.record.depth);
        let finding = match self.condition {
            Condition::Missing => "was restored from its messages, so its loss is unknown",
            Condition::Outdated => "had an outdated record, so its loss is uncertain",
            Condition::Current if self.found > self.stored_depth => {
                "has more messages than it should, so consumed ones have returned"
            }
            Condition::Current => return,
        };
        let depth = self.record.depth;
        repairs.report(format!("{address} {finding}; it has {depth} message(s)"));
    }
}

#[derive(Debug, Default)]
pub(super) struct Queues {
    by_number: BTreeMap<u32, Queue>,
    names: BTreeMap<String, u32>,
}

impl Queues {
    pub(super) fn contains(&self, number: u32) -> bool {
        self.by_number.contains_key(&number)
    }

    /// Of two queues with one name, the earlier one had been deleted.
    pub(super) fn add(
        &mut self,
        key: &[u8],
        value: Bytes,
        repairs: &mut Repairs,
    ) -> Result<(), Damage> {
        let (number, record) = queue::parse(key, value)?;
        let earlier = self.names.insert(record.name.clone(), number);
        if let Some(earlier) = earlier.and_then(|it| self.by_number.get_mut(&it)) {
            repairs.found_damage();
            (earlier.is_displaced, earlier.stored_depth) = (true, 0);
        }
        let queue = Queue::new(record, Condition::Current);
        self.by_number.insert(number, queue);
        Ok(())
    }

    /// Returns whether the message stays.
    pub(super) fn count(&mut self, number: u32, found: &Found<'_>) -> bool {
        let queue = self.by_number.entry(number).or_insert_with(|| {
            let address = Address::parse(&found.message.destination, usize::MAX).ok();
            let is_free = |it: &Address<'_>| {
                it.kind == DestinationKind::Queue && !self.names.contains_key(it.name)
            };
            let record = Record {
                name: found.message.destination.clone(),
                head: found.sequence,
                ..Record::default()
            };
            let mut queue = Queue::new(record, Condition::Missing);
            match address.filter(is_free) {
                Some(address) => {
                    address.name.clone_into(&mut queue.record.name);
                    self.names.insert(address.name.to_owned(), number);
                }
                None => queue.is_displaced = true,
            }
            queue
        });
        if found.sequence < queue.record.head {
            return false;
        }
        if found.sequence < queue.stored_next {
            queue.found += 1;
        } else {
            queue.record.next_sequence = found.sequence + 1;
            queue.record.dispatched = found.sequence + 1;
            if queue.condition == Condition::Current {
                queue.condition = Condition::Outdated;
            }
        }
        if found.has_body {
            queue.record.add(found.bytes, found.message.expires_ms);
        } else {
            queue.without_body += 1;
        }
        found.has_body
    }

    pub(super) fn write_next(&mut self, records: &Records, repairs: &mut Repairs) -> Option<()> {
        let (number, mut queue) = self.by_number.pop_first()?;
        let record = &mut queue.record;
        if queue.is_displaced {
            if record.depth + queue.without_body == 0 {
                repairs.batch.delete(&queue::key(number));
                return Some(());
            }
            let mut name = format!("salvaged.{number}");
            while self.names.contains_key(&name) {
                name.push('_');
            }
            let former = std::mem::replace(&mut record.name, name);
            record.is_mqtt = false;
            repairs.report(format!(
                "/queue/{} has the messages of an unknown or deleted queue, which were for {former}",
                record.name
            ));
        }
        // Without this figure, the broker drops the queue's accounts.
        if record.bytes != queue.stored_bytes
            || record.charged_bytes != records.charged(Some(number))
        {
            record.charged_bytes = 0;
        }
        if record.depth == 0 {
            (record.head, record.dispatched) = (record.next_sequence, record.next_sequence);
        }
        let value = record.encode_to_vec();
        repairs.batch.put(&queue::key(number), &value);
        queue.report(repairs);
        Some(())
    }
}
