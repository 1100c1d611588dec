//! Parses the records that a broker reads at startup.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::broker::Numbers;
use crate::broker::mqtt::StoredMqtt;
use crate::broker::network::StoredNetwork;
use crate::broker::site::StoredSite;
use crate::broker::transactions::branch::Stored;
use crate::keyspace::{
    Damage, account, body, branch, collection, definitions, duplicate, durable, failure, history,
    identity, import, mark, mqtt, network, parked, queue, schedule, site, staged, stamp, topic,
};
use crate::state::body::Bodies;
use crate::state::definitions::Definitions;
use crate::state::history::History;
use crate::state::import::Imports;
use crate::state::queue::marks::Marks;

/// The stored records by kind and number.
#[derive(Debug, Default)]
pub(super) struct Records {
    pub(super) id: Option<String>,
    pub(super) queues: BTreeMap<u32, queue::Record>,
    pub(super) topics: BTreeMap<u32, topic::Record>,
    pub(super) durables: BTreeMap<u32, durable::Record>,
    pub(super) collections: BTreeMap<u32, collection::Record>,
    pub(super) marks: BTreeMap<u32, Marks>,
    pub(super) failures: Failures,
    pub(super) parked: Parked,
    pub(super) slots: Vec<duplicate::Slot>,
    pub(super) scheduled: schedule::Totals,
    pub(super) accounts: BTreeMap<u64, account::Record>,
    pub(super) branches: Stored,
    pub(super) bodies: Bodies,
    pub(super) staged: BTreeMap<u64, staged::Record>,
    pub(super) network: StoredNetwork,
    pub(super) mqtt: StoredMqtt,
    pub(super) imports: Imports,
    pub(super) definitions: Definitions,
    pub(super) site: StoredSite,
    pub(super) history: History,
}

/// By their feeds and sequences.
pub(in crate::broker) type Failures = BTreeMap<failure::Of, BTreeMap<u64, failure::Record>>;

/// The bitmaps of parked redeliveries.
pub(in crate::broker) type Parked = BTreeMap<failure::Of, Vec<(u64, u64)>>;

impl Records {
    pub(super) fn add(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        match key.first().copied() {
            Some(identity::KIND) => self.id = Some(identity::parse(key, &value)?),
            Some(queue::KIND) => {
                let (number, record) = queue::parse(key, value)?;
                self.queues.insert(number, record);
            }
            // Earlier builds could write that of a temporary topic.
            Some(topic::KIND) if key[1..] == [u8::MAX; 4] => {}
            Some(topic::KIND) => {
                let (number, record) = topic::parse(key, value)?;
                self.topics.insert(number, record);
            }
            Some(durable::KIND) => {
                let (number, record) = durable::parse(key, value)?;
                self.durables.insert(number, record);
            }
            Some(collection::KIND) => {
                let (number, record) = collection::parse(key, value)?;
                self.collections.insert(number, record);
            }
            Some(mark::KIND) => {
                let (number, sequence) = mark::parse(key)?;
                let range = sequence..mark::parse_end(sequence, &value)?;
                self.marks.entry(number).or_default().insert(range);
            }
            Some(branch::KIND | branch::PART_KIND) => self.branches.add(key, value)?,
            Some(body::KIND | body::REFERENCE_KIND) => self.bodies.restore(key, &value)?,
            Some(account::KIND) => self.accounts.extend([account::parse(key, value)?]),
            Some(staged::KIND) => self.staged.extend([staged::parse(key, value)?]),
            Some(schedule::TOTALS_KIND) => self.scheduled = schedule::Totals::parse(key, value)?,
            Some(failure::QUEUE_KIND | failure::DURABLE_KIND) => {
                let (of, sequence, record) = failure::parse(key, value)?;
                let failures = self.failures.entry(of).or_default();
                failures.insert(sequence, record);
            }
            Some(parked::BITMAP_KIND) => {
                let (of, start, bits) = parked::parse_bitmap(key, &value)?;
                self.parked.entry(of).or_default().push((start, bits));
            }
            Some(duplicate::SLOT_KIND) => self.slots.push(duplicate::Slot::parse(key, &value)?),
            Some(
                network::PEER_KIND
                | network::DURABLE_KIND
                | network::TRANSFER_KIND
                | network::ACCEPTED_KIND,
            ) => self.network.add(key, value)?,
            Some(mqtt::SESSION_KIND | mqtt::PART_KIND | mqtt::RETAINED_KIND) => {
                self.mqtt.add(key, &value)?;
            }
            Some(definitions::REVISION_KIND | definitions::CURRENT_KIND) => {
                self.definitions.restore(key, value)?;
            }
            Some(stamp::KIND | site::PROMOTED_KIND) => self.site.add(key, &value)?,
            Some(history::COUNTERS_KIND | history::SEGMENT_KIND | history::BACKLOG_KIND) => {
                self.history.restore(key, value)?;
            }
            Some(import::KIND) => self.imports.restore(import::parse(key, value)?),
            _ => return Err(Damage::Key),
        }
        Ok(())
    }

    /// A durable subscription may have passed non-persistent messages, whose
    /// sequences no topic record tells of.
    pub(super) fn lift_topics(&mut self) {
        for durable in self.durables.values() {
            if let Some(topic) = self.topics.get_mut(&durable.topic) {
                topic.next_sequence = topic.next_sequence.max(durable.acknowledged);
            }
        }
    }
}

pub(super) fn free_numbers(records: &Records) -> Numbers {
    Numbers {
        free_topics: Vec::new(),
        queue: after_last(&records.queues),
        topic: after_last(&records.topics),
        durable: after_last(&records.durables),
        collection: after_last(&records.collections),
    }
}

fn after_last<T>(records: &BTreeMap<u32, T>) -> u32 {
    records.last_key_value().map_or(0, |(last, _)| last + 1)
}
