//! Finds the bodies that are complete, and restores the references to them.

use std::collections::BTreeMap;

use replicamq_proto::store::v1::Message;

use super::repairs::Repairs;
use crate::keyspace::body::{self, CHUNK_BYTES, Reference};
use crate::keyspace::{Damage, parse_wide_pair};
use crate::state::body::id;

#[derive(Debug, Default)]
pub(super) struct StoredBodies {
    /// The bytes of each body before its first missing chunk.
    lengths: BTreeMap<u64, u64>,
    /// The stored references whose holder has not been seen, by the holder's key.
    unclaimed: BTreeMap<Box<[u8]>, Reference>,
}

impl StoredBodies {
    pub(super) fn add_chunk(&mut self, key: &[u8], value: &[u8]) -> Result<(), Damage> {
        let (body, index) = parse_wide_pair(body::CHUNK_KIND, key)?;
        let length = self.lengths.entry(body).or_default();
        if index.checked_mul(CHUNK_BYTES as u64) == Some(*length) {
            *length += value.len() as u64;
        }
        Ok(())
    }

    pub(super) fn add_reference(&mut self, key: &[u8], value: &[u8]) -> Result<(), Damage> {
        let reference = Reference::parse(value)?;
        self.unclaimed.insert(key[1..].into(), reference);
        Ok(())
    }

    pub(super) fn has_body_of(&self, message: &Message) -> bool {
        message.external_body.as_ref().is_none_or(|external| {
            self.lengths.get(&id(external)).copied().unwrap_or(0) == external.length
        })
    }

    /// Keeps the body of a message that stays in the record `holder`.
    pub(super) fn refer(&mut self, holder: &[u8], message: &Message, repairs: &mut Repairs) {
        let Some(external) = &message.external_body else {
            return;
        };
        let reference = Reference {
            body: id(external),
            length: external.length,
        };
        if self.unclaimed.remove(holder) != Some(reference) {
            let key = body::reference_key(holder);
            repairs.batch.put(&key, &reference.value());
        }
    }

    /// Deletes a reference without a holder, or records a body. The broker then deletes the bodies without references.
    pub(super) fn write_next(&mut self, repairs: &mut Repairs) -> Option<()> {
        if let Some((holder, _)) = self.unclaimed.pop_first() {
            repairs.batch.delete(&body::reference_key(&holder));
        } else {
            let (id, _) = self.lengths.pop_first()?;
            repairs.batch.put(&body::key(id), &[]);
        }
        Some(())
    }
}
