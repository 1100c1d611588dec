//! Checks the remaining records: MQTT sessions, remote brokers, history, remembered sends and definitions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;

use super::Recount;
use super::repairs::Loss;
use crate::keyspace::history::{self, DeletedBacklog, Entry, INDEX_BITS, Segment};
use crate::keyspace::message::{Log, parse_value};
use crate::keyspace::{
    Damage, NumberKey, account, definitions, duplicate, mqtt, network, parse_number, parse_wide,
};
use crate::state::definitions::Definitions;
use crate::state::history::pending::without_body;

#[derive(Debug, Default)]
pub(super) struct Records {
    /// The sum of the accounts of each queue, and under `None` of the schedule.
    charged: BTreeMap<Option<u32>, u64>,
    /// The prefixes of the logs whose messages are moving into history.
    deleted_backlogs: BTreeSet<NumberKey>,
    sessions: BTreeSet<u64>,
    sessions_by_client_id: BTreeMap<String, u64>,
    peers: BTreeSet<u32>,
    /// The length of each history segment.
    segments: BTreeMap<u64, u64>,
    /// The end of the last page of remembered sends.
    paged_to: u64,
    definitions: Definitions,
    lacks_chunk: bool,
}

impl Records {
    pub(super) fn add_account(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let (_, record) = account::parse(key, value)?;
        let sum = self.charged.entry(record.queue).or_default();
        *sum = sum.saturating_add(record.bytes);
        Ok(())
    }

    pub(super) fn charged(&self, queue: Option<u32>) -> u64 {
        self.charged.get(&queue).copied().unwrap_or(0)
    }

    pub(super) fn is_deleted_backlog(&self, log: Log) -> bool {
        self.deleted_backlogs.contains(&log.prefix())
    }

    pub(super) fn add_peer(&mut self, key: &[u8]) -> Result<(), Damage> {
        self.peers.insert(parse_number(network::PEER_KIND, key)?);
        Ok(())
    }

    fn has_peer_of(&self, key: &[u8]) -> Result<bool, Damage> {
        let prefix: &NumberKey = key.first_chunk().ok_or(Damage::Key)?;
        Ok(self.peers.contains(&parse_number(key[0], prefix)?))
    }

    pub(super) fn add_segment(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let segment = Segment::decode(value).map_err(|_| Damage::Value)?;
        let number = parse_wide(history::SEGMENT_KIND, key)?;
        self.segments.insert(number, segment.length.into());
        Ok(())
    }

    pub(super) fn add_definitions(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let restored = self.definitions.restore(key, value);
        restored.inspect_err(|_| self.lacks_chunk = true)
    }
}

impl Recount {
    /// A deletion that has returned must not take the messages of a later queue with the same number.
    pub(super) fn check_deleted_backlog(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let backlog = DeletedBacklog::decode(value).map_err(|_| Damage::Value)?;
        let is_valid = match backlog.source() {
            Log::Queue(number) => !self.queues.contains(number),
            Log::Topic(number) => self.topics.contains(number),
        };
        if is_valid {
            let prefix = backlog.source().prefix();
            self.records.deleted_backlogs.insert(prefix);
        } else {
            self.repairs.batch.delete(key);
        }
        Ok(())
    }

    /// Of two sessions with one client id, the earlier one had ended.
    pub(super) fn check_session(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let (number, record) = mqtt::parse_session(key, value)?;
        let by_client_id = &mut self.records.sessions_by_client_id;
        if let Some(earlier) = by_client_id.insert(record.client_id, number) {
            self.records.sessions.remove(&earlier);
            self.repairs.batch.delete(&mqtt::session_key(earlier));
        }
        self.records.sessions.insert(number);
        Ok(())
    }

    pub(super) fn check_session_part(&mut self, key: &[u8]) -> Result<(), Damage> {
        let (session, part) = mqtt::Part::parse(key)?;
        if !self.records.sessions.contains(&session) {
            self.repairs.batch.delete(key);
            if matches!(part, mqtt::Part::Subscription(_)) {
                self.repairs.report(format!(
                    "deleted a subscription of MQTT session {session}, whose record is lost"
                ));
            }
        }
        Ok(())
    }

    pub(super) fn check_retained(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let mut message = parse_value(value)?;
        let name = mqtt::parse_retained(key, &message.destination)?;
        message.destination = format!("/topic/{name}");
        self.keep_if_complete(key, "retained", &message);
        Ok(())
    }

    pub(super) fn check_peer_record(&mut self, key: &[u8]) -> Result<(), Damage> {
        if !self.records.has_peer_of(key)? {
            self.repairs.found_damage();
            self.repairs.batch.delete(key);
        }
        Ok(())
    }

    pub(super) fn check_transfer(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let (message, place) = (parse_value(value)?, "assigned to a remote broker");
        if self.records.has_peer_of(key)? {
            self.keep_if_complete(key, place, &message);
        } else {
            let address = &message.destination;
            self.repairs.discard(key, place, address, Loss::MISSING);
        }
        Ok(())
    }

    /// An entry whose body is lost stays without it, and so is never replayed.
    pub(super) fn check_history_entry(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let position = parse_wide(history::ENTRY_KIND, key)?;
        let length = self.records.segments.get(&(position >> INDEX_BITS));
        if length.is_none_or(|length| position % (1 << INDEX_BITS) >= *length) {
            self.repairs.batch.delete(key);
            return Ok(());
        }
        let mut entry = Entry::decode(value).map_err(|_| Damage::Value)?;
        if self.bodies.has_body_of(&entry.message) {
            self.bodies.refer(key, &entry.message, &mut self.repairs);
        } else {
            (entry.message, entry.ending.has_body) = (without_body(&entry.message), false);
            self.repairs.batch.put(key, &entry.encode_to_vec());
        }
        Ok(())
    }

    pub(super) fn check_duplicate_page(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let page = duplicate::Page::parse(key, value)?;
        if page.first < std::mem::replace(&mut self.records.paged_to, page.end()) {
            self.repairs.found_damage();
        }
        Ok(())
    }

    /// No broker is built from incomplete definitions, and an earlier version could grant rights that were revoked.
    pub(super) fn check_definitions(&mut self) {
        if self.records.lacks_chunk || !self.records.definitions.is_intact() {
            self.repairs.delete_kinds(&[
                definitions::REVISION_KIND,
                definitions::CURRENT_KIND,
                definitions::EARLIER_KIND,
            ]);
            self.repairs.report(
                "the stored definitions are lost, so the configuration file applies: apply them again"
                    .to_owned(),
            );
        }
    }
}
