//! The current document of the definitions, and the descriptions of the versions that are kept.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;

use crate::api::admin::StoredDefinitions;
use crate::keyspace::Damage;
use crate::keyspace::definitions::{
    CHUNK_BYTES, REVISION_KIND, Revision, current_key, earlier_key, parse_revision, revision_key,
};
use crate::state::batch::BatchEncoder;

/// Includes the current version.
const VERSIONS_MAX: usize = 20;

#[derive(Debug, Default)]
pub(crate) struct Definitions {
    pub(crate) revisions: BTreeMap<u64, Revision>,
    latest: StoredDefinitions,
    /// The batch that stores `latest`. Until it is committed, `previous` applies.
    batch: u64,
    previous: StoredDefinitions,
}

impl Definitions {
    /// Takes a revision or a chunk of the current document. Chunks arrive in the order of their keys.
    pub(crate) fn restore(&mut self, key: &[u8], value: Bytes) -> Result<(), Damage> {
        if key.first() == Some(&REVISION_KIND) {
            let (version, revision) = parse_revision(key, value)?;
            self.latest.version = self.latest.version.max(version);
            self.revisions.insert(version, revision);
            return Ok(());
        }
        if key != current_key(chunk_count(&self.latest.document)) {
            return Err(Damage::Key);
        }
        let mut document = Vec::from(std::mem::take(&mut self.latest.document));
        document.extend_from_slice(&value);
        self.latest.document = document.into();
        Ok(())
    }

    /// Whether the restored document is complete. A part of it could parse, and lack the rules.
    pub(crate) fn is_intact(&self) -> bool {
        let revision = self.revisions.get(&self.latest.version);
        revision.map_or(0, |it| it.bytes) == self.latest.document.len() as u64
    }

    /// The version that applies once the batches up to `committed` are committed.
    pub(crate) fn as_of(&self, committed: u64) -> &StoredDefinitions {
        if self.batch <= committed {
            &self.latest
        } else {
            &self.previous
        }
    }

    /// Whether `version` is committed, and no successor has been written.
    pub(crate) fn is_current(&self, version: u64, committed: u64) -> bool {
        self.batch <= committed && self.latest.version == version
    }

    /// Writes the next version into one batch, and returns its number.
    pub(crate) fn put(
        &mut self,
        revision: Revision,
        document: Bytes,
        batch: u64,
        encoder: &mut BatchEncoder,
    ) -> u64 {
        let version = self.latest.version + 1;
        for (index, chunk) in (0..).zip(self.latest.document.chunks(CHUNK_BYTES)) {
            encoder.put(&earlier_key(self.latest.version, index), chunk);
        }
        for (index, chunk) in (0..).zip(document.chunks(CHUNK_BYTES)) {
            encoder.put(&current_key(index), chunk);
        }
        for index in chunk_count(&document)..chunk_count(&self.latest.document) {
            encoder.delete(&current_key(index));
        }
        encoder.put(&revision_key(version), &revision.encode_to_vec());
        self.revisions.insert(version, revision);
        if self.revisions.len() > VERSIONS_MAX
            && let Some((oldest, _)) = self.revisions.pop_first()
        {
            encoder.delete(&revision_key(oldest));
            encoder.delete_range(&earlier_key(oldest, 0), &earlier_key(oldest + 1, 0));
        }
        self.previous =
            std::mem::replace(&mut self.latest, StoredDefinitions { version, document });
        self.batch = batch;
        version
    }
}

fn chunk_count(document: &[u8]) -> u64 {
    document.len().div_ceil(CHUNK_BYTES) as u64
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn stored_records_keep_their_meaning_and_a_missing_chunk_is_noticed() {
        let mut restored = Definitions::default();
        let revision = Bytes::from_static(b"\x08\x05\x12\x01u\x1a\x01s\x20\x03");
        restored.restore(b"E\0\0\0\0\0\0\0\x07", revision).unwrap();
        assert!(!restored.is_intact());
        let chunk = Bytes::from_static(b"abc");
        assert_eq!(
            restored.restore(&current_key(1), chunk.clone()),
            Err(Damage::Key)
        );
        restored
            .restore(b"C\0\0\0\0\0\0\0\0", chunk.clone())
            .unwrap();
        assert!(restored.is_intact());
        assert_eq!(
            (restored.as_of(0).version, &restored.as_of(0).document),
            (7, &chunk)
        );
        let revision = &restored.revisions[&7];
        assert_eq!(
            (revision.time_ms, &*revision.user, &*revision.summary),
            (5, "u", "s")
        );
    }

    #[test]
    fn a_version_applies_and_can_be_replaced_only_after_its_commit() {
        let (mut all, mut encoder) = (Definitions::default(), BatchEncoder::default());
        assert_eq!(
            all.put(Revision::default(), Bytes::new(), 4, &mut encoder),
            1
        );
        assert_eq!((all.as_of(3).version, all.as_of(4).version), (0, 1));
        assert!(!all.is_current(0, 3) && !all.is_current(1, 3) && all.is_current(1, 4));
    }

    #[test]
    fn only_the_oldest_version_goes_at_the_limit() {
        let (mut all, mut encoder) = (Definitions::default(), BatchEncoder::default());
        for batch in 0..21 {
            all.put(Revision::default(), Bytes::new(), batch, &mut encoder);
        }
        assert!(all.revisions.keys().copied().eq(2..=21));
    }

    proptest! {
        #[test]
        fn any_revision_is_restored_or_is_damage(version in 0..3u64, value: Vec<u8>) {
            let mut restored = Definitions::default();
            let outcome = restored.restore(&revision_key(version), value.into());
            prop_assert_eq!(outcome.is_ok(), restored.as_of(0).version > 0);
        }
    }
}
