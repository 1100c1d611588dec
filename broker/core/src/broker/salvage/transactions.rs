//! Deletes the parts of prepared and staged transactions that can no longer be completed.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;

use super::Recount;
use super::repairs::{Loss, Repairs};
use crate::keyspace::branch::{self, Acknowledged, Part};
use crate::keyspace::message::Log;
use crate::keyspace::{Damage, SequenceKey, parse_wide_pair, staged};
use crate::message::xid::Xid;

const PLACE: &str = "sent in a transaction";

#[derive(Debug, Default)]
pub(super) struct Transactions {
    /// The branches that await a decision, each with the number of its staged sends.
    prepared: BTreeMap<u64, Option<u64>>,
    prepared_staged: BTreeSet<u64>,
    by_xid: BTreeMap<Xid, u64>,
    /// Whether each message that a branch has acknowledged is stored.
    acknowledged: BTreeMap<SequenceKey, bool>,
    /// The acknowledgements that stay. No two branches can have the same one.
    kept: BTreeSet<(bool, u32, u64)>,
    staged: BTreeMap<u64, staged::Record>,
}

impl Transactions {
    /// Of two branches with one id, the earlier one had been completed.
    pub(super) fn add_branch(
        &mut self,
        key: &[u8],
        value: Bytes,
        repairs: &mut Repairs,
    ) -> Result<(), Damage> {
        let (number, record) = branch::parse(key, value)?;
        if let Some(earlier) = self.by_xid.insert(record.xid()?, number) {
            if let Some(staged) = self.prepared.remove(&earlier).flatten() {
                self.prepared_staged.remove(&staged);
            }
            repairs.found_damage();
            repairs.batch.delete(&branch::key(earlier));
        }
        if record.decided.is_none() {
            self.prepared.insert(number, record.staged);
            self.prepared_staged.extend(record.staged);
        }
        Ok(())
    }

    pub(super) fn add_staged(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        self.staged.extend([staged::parse(key, value)?]);
        Ok(())
    }

    pub(super) fn note_stored(&mut self, key: &[u8]) {
        if let Some(is_stored) = self.acknowledged.get_mut(key) {
            *is_stored = true;
        }
    }
}

impl Recount {
    /// `None` if the subscription is lost, or has passed the message.
    fn acknowledged_key(&self, known: &Acknowledged) -> Option<SequenceKey> {
        let log = if known.is_durable {
            Log::Topic(self.topics.topic_with(known.number, known.sequence)?)
        } else {
            Log::Queue(known.number)
        };
        Some(log.key(known.sequence))
    }

    pub(super) fn find_acknowledged(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let (_, part) = branch::parse_part(key, value)?;
        if let Some(key) = part.acknowledged.and_then(|it| self.acknowledged_key(&it)) {
            self.transactions.acknowledged.insert(key, false);
        }
        Ok(())
    }

    pub(super) fn check_branch_part(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let (number, part) = branch::parse_part(key, value)?;
        let is_prepared = self.transactions.prepared.contains_key(&number);
        let Some(known) = &part.acknowledged else {
            if is_prepared {
                self.keep_if_complete(key, PLACE, &part.message);
            } else {
                let address = &part.message.destination;
                self.repairs.discard(key, PLACE, address, Loss::MISSING);
            }
            return Ok(());
        };
        let message_key = self.acknowledged_key(known);
        let is_stored = message_key.and_then(|it| self.transactions.acknowledged.get(&it));
        let id = (known.is_durable, known.number, known.sequence);
        if is_prepared
            && is_stored == Some(&true)
            && (known.is_durable || self.queues.contains(known.number))
            && self.transactions.kept.insert(id)
        {
            self.bodies.refer(key, &part.message, &mut self.repairs);
        } else {
            self.repairs.found_damage();
            self.repairs.batch.delete(key);
        }
        Ok(())
    }

    pub(super) fn check_staged_send(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        let (number, _) = parse_wide_pair(staged::SEND_KIND, key)?;
        let Some(record) = self.transactions.staged.get(&number) else {
            // A spilled copy is no `Part`.
            match Part::decode(value) {
                Ok(part) if !part.message.destination.is_empty() => {
                    let address = &part.message.destination;
                    self.repairs.discard(key, PLACE, address, Loss::MISSING);
                }
                Ok(_) | Err(_) => self.repairs.batch.delete(key),
            }
            return Ok(());
        };
        // The broker deletes the sends of any other transaction.
        if record.is_committed || self.transactions.prepared_staged.contains(&number) {
            let message = if record.is_fan_out {
                staged::Page::decode(value).map(|page| page.template)
            } else {
                Part::decode(value).map(|part| part.message)
            };
            self.keep_if_complete(key, PLACE, &message.map_err(|_| Damage::Value)?);
        }
        Ok(())
    }
}
