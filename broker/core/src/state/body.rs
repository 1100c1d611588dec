//! Tracks the message bodies that are stored in chunks, outside their messages.
//!
//! A body lives while a stored record refers to it or a message in memory does. Stored references are
//! counted here, as the batch encoder writes and deletes them. A message in memory holds a clone of the
//! body's `handle`, so the handle's own reference count covers queues, transactions and connections alike.

use std::collections::BTreeMap;

use bytes::Bytes;
use replicamq_proto::store::v1::{ExternalBody, Message};

use crate::keyspace::body::{self, CHUNK_BYTES, Reference};
use crate::keyspace::{Damage, message};
use crate::message::survey;

#[derive(Debug)]
pub(crate) struct Body {
    handle: Bytes,
    /// Zero for a body that an earlier master left without a reference.
    pub(crate) length: u64,
    /// The batch that holds its last chunk so far.
    pub(crate) batch: u64,
    references: u64,
    /// The references from queues and topics, each of which counts the body in its own size.
    counted: u64,
}

impl Body {
    pub(crate) fn chunks(&self) -> u64 {
        self.length.div_ceil(CHUNK_BYTES as u64)
    }
}

/// How close a body without stored references is to deletion. A read that began before the last
/// reference was deleted may still return a message that refers to the body.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Orphan {
    New,
    /// The last reference is gone once this batch is committed.
    Committing(u64),
    /// Reads up to this token may have seen a reference.
    Reading(u64),
}

#[derive(Debug, Default)]
pub(crate) struct Bodies {
    by_id: BTreeMap<u64, Body>,
    /// The body of each stored record that has one, by the record's key.
    holders: BTreeMap<Box<[u8]>, u64>,
    pub(crate) orphans: BTreeMap<u64, Orphan>,
    /// By how much the sizes of all queues and topics overstate the store, because they share bodies.
    pub(crate) shared_bytes: u64,
    /// The bytes of bodies that no stored record refers to.
    pub(crate) orphan_bytes: u64,
}

impl Bodies {
    /// Takes a record of the kinds [`body::KIND`] and [`body::REFERENCE_KIND`] at startup.
    pub(crate) fn restore(&mut self, key: &[u8], value: &[u8]) -> Result<(), Damage> {
        let Some((&body::REFERENCE_KIND, holder)) = key.split_first() else {
            self.create(body::parse(key)?);
            return Ok(());
        };
        let Reference { body: id, length } = Reference::parse(value)?;
        // A salvaged store may have lost the body's own record.
        self.create(id);
        if self.by_id[&id].references == 0 {
            self.grow(id, length, 0);
        }
        self.refer(holder, id).map(drop).ok_or(Damage::Key)
    }

    pub(crate) fn last_id(&self) -> u64 {
        self.by_id.last_key_value().map_or(0, |(id, _)| *id)
    }

    pub(crate) fn get(&self, id: u64) -> Option<&Body> {
        self.by_id.get(&id)
    }

    /// Adds an empty body, unless it exists, and returns its handle.
    pub(crate) fn create(&mut self, id: u64) -> Bytes {
        let body = self.by_id.entry(id).or_insert_with(|| {
            self.orphans.insert(id, Orphan::New);
            Body {
                handle: Bytes::copy_from_slice(&id.to_be_bytes()),
                length: 0,
                batch: 0,
                references: 0,
                counted: 0,
            }
        });
        body.handle.clone()
    }

    /// Records more bytes of a body that has no references yet.
    pub(crate) fn grow(&mut self, id: u64, bytes: u64, batch: u64) {
        let body = self.by_id.get_mut(&id).expect("its handle is held");
        body.length += bytes;
        body.batch = batch;
        self.orphan_bytes += bytes;
    }

    /// Makes a message that was read from the store keep its body alive.
    pub(crate) fn pin(&self, message: &mut Message) {
        if let Some(external) = &mut message.external_body
            && let Some(body) = self.by_id.get(&id(external))
        {
            external.id = body.handle.clone();
        }
    }

    pub(crate) fn is_pinned(&self, id: u64) -> bool {
        !self.by_id[&id].handle.is_unique()
    }

    /// Counts a reference from the record `holder`. `None` if the body is unknown or the record has one.
    pub(crate) fn refer(&mut self, holder: &[u8], id: u64) -> Option<Reference> {
        let body = self.by_id.get_mut(&id)?;
        if self.holders.contains_key(holder) {
            return None;
        }
        self.holders.insert(holder.into(), id);
        if self.orphans.remove(&id).is_some() {
            self.orphan_bytes -= body.length;
        }
        body.references += 1;
        if message::is_key(holder) {
            self.shared_bytes += if body.counted > 0 { body.length } else { 0 };
            body.counted += 1;
        }
        Some(Reference {
            body: id,
            length: body.length,
        })
    }

    /// Drops the reference of a deleted record. Returns whether it had one.
    pub(crate) fn release(&mut self, holder: &[u8]) -> bool {
        let Some(id) = self.holders.remove(holder) else {
            return false;
        };
        let body = self.by_id.get_mut(&id).expect("it has a reference");
        if message::is_key(holder) {
            body.counted -= 1;
            self.shared_bytes -= if body.counted > 0 { body.length } else { 0 };
        }
        body.references -= 1;
        if body.references == 0 {
            self.orphans.insert(id, Orphan::New);
            self.orphan_bytes += body.length;
        }
        true
    }

    /// The same for every record from `from` up to but not including `to`.
    pub(crate) fn release_range(&mut self, from: &[u8], to: &[u8]) -> bool {
        if self.holders.is_empty() || from >= to {
            return false;
        }
        let range = (
            std::ops::Bound::Included(from),
            std::ops::Bound::Excluded(to),
        );
        let holders = self.holders.range::<[u8], _>(range);
        let holders: Vec<Box<[u8]>> = holders.map(|(holder, _)| holder.clone()).collect();
        for holder in &holders {
            self.release(holder);
        }
        !holders.is_empty()
    }

    pub(crate) fn remove_orphan(&mut self, id: u64) -> Body {
        self.orphans.remove(&id);
        let body = self.by_id.remove(&id).expect("an orphan exists");
        self.orphan_bytes -= body.length;
        body
    }
}

/// The number in an external body's id. An id of another length matches no body.
pub fn id(body: &ExternalBody) -> u64 {
    body.id.as_ref().try_into().map_or(0, u64::from_be_bytes)
}

/// The length and checksum of a message's body, which are the same whether or not it is external.
pub fn fingerprint(message: &Message) -> (u64, u64) {
    if let Some(external) = &message.external_body {
        return (external.length, external.checksum);
    }
    let checksum = message.body.chunks(CHUNK_BYTES).fold(0, survey::checksum);
    (message.body.len() as u64, checksum)
}

/// The length of a message's external body, or 0.
pub(crate) fn external_bytes(message: &Message) -> usize {
    let length = message.external_body.as_ref().map_or(0, |body| body.length);
    usize::try_from(length).expect("a usize has 64 bits")
}
