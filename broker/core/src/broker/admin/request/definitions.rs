//! Stores a version of the definitions, and reads earlier ones.

use bytes::Bytes;

use super::{Read, Step};
use crate::api::admin::{Failure, NewDefinitions, Revision, StoredDefinitions};
use crate::broker::Broker;
use crate::keyspace::definitions::earlier_key;
use crate::keyspace::format;

impl Broker {
    /// The last committed version of the definitions.
    pub fn definitions(&self) -> &StoredDefinitions {
        self.admin.definitions.as_of(self.outbox.committed())
    }

    /// The committed versions that are kept, newest first.
    pub fn definitions_history(&self) -> impl Iterator<Item = (&u64, &Revision)> {
        let revisions = &self.admin.definitions.revisions;
        revisions.range(..=self.definitions().version).rev()
    }

    pub(super) fn put_definitions(&mut self, new: NewDefinitions) -> Result<u64, Failure> {
        let committed = self.outbox.committed();
        if !self.admin.definitions.is_current(new.replaces, committed) {
            return Err(Failure::Outdated(new.replaces));
        }
        if let Some(key) = new.newer_key {
            let batch = &mut self.outbox.encoder;
            self.formats
                .require_format(format::NEWER_KEYS, key, batch)?;
        }
        let revision = Revision {
            time_ms: self.now_ms,
            user: new.user,
            summary: new.summary,
            bytes: new.document.len() as u64,
        };
        let (batch, encoder) = (self.outbox.number(), &mut self.outbox.encoder);
        Ok(self
            .admin
            .definitions
            .put(revision, new.document, batch, encoder))
    }

    pub(super) fn read_definitions(&mut self, version: u64, index: u64) -> Step {
        let key = |index| Bytes::copy_from_slice(&earlier_key(version, index));
        self.load((key(index), key(index.saturating_add(1))), 1, Read::Chunk)
    }
}
