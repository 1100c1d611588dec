//! The progress records of imports, and the large bodies that imports are uploading.

use std::collections::BTreeMap;

use prost::Message as _;
use replicamq_proto::archive::v1::Target;

use crate::api::refusal::Refusal;
use crate::keyspace::import::{self, Record};
use crate::message::survey::{Encoding, Survey};
use crate::state::batch::BatchEncoder;

/// The size of all progress records, which every new master loads.
const RECORDS_BYTES_MAX: usize = if cfg!(test) { 1 << 20 } else { 128 << 20 };

/// A record without keys is deleted this long after its last change.
const RETENTION_MS: u64 = 90 * 86_400_000;
const PRUNE_INTERVAL_MS: u64 = 3_600_000;
/// Deletions in one batch.
const PRUNED_MAX: usize = 50_000;

/// An upload that has received nothing for this long is abandoned.
const UPLOAD_TIMEOUT_MS: u64 = 120_000;

/// The source, and the kind, client id and name of the target.
type Name = (String, i32, String, String);

#[derive(Debug)]
pub(crate) struct Upload {
    pub(crate) survey: Survey,
    pub(crate) encoding: Encoding,
    pub(crate) used_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Imports {
    /// Each with the number in its key.
    records: BTreeMap<Name, (u64, Record)>,
    bytes: usize,
    next_number: u64,
    pruned_ms: u64,
    /// By the number that the client chose.
    pub(crate) uploads: BTreeMap<u64, Upload>,
}

fn name_of(record: &Record) -> Name {
    let (source, client_id) = (record.source.clone(), record.client_id.clone());
    (source, record.kind, client_id, record.name.clone())
}

impl Imports {
    pub(crate) fn restore(&mut self, (number, record): (u64, Record)) {
        self.next_number = self.next_number.max(number + 1);
        self.bytes += record.encoded_len();
        if let Some((_, replaced)) = self.records.insert(name_of(&record), (number, record)) {
            self.bytes -= replaced.encoded_len();
        }
    }

    /// A copy of the stored record, or an empty one.
    pub(crate) fn progress(&self, source: &str, target: &Target) -> Record {
        let empty = Record {
            source: source.to_owned(),
            kind: target.kind,
            client_id: target.client_id.clone(),
            name: target.name.clone(),
            ..Record::default()
        };
        let stored = self.records.get(&name_of(&empty));
        stored.map_or(empty, |(_, record)| record.clone())
    }

    /// Refuses a new record at the limit. Imports that have begun can always finish.
    pub(crate) fn check_capacity(&self, record: &Record) -> Result<(), Refusal> {
        if self.bytes < RECORDS_BYTES_MAX || self.records.contains_key(&name_of(record)) {
            return Ok(());
        }
        Err(Refusal::LimitReached {
            what: "the size of all progress records of imports",
            limit: RECORDS_BYTES_MAX as u64,
            cure: "finish interrupted migrations; a record expires 90 days after its import has finished",
        })
    }

    pub(crate) fn put(&mut self, record: Record, encoder: &mut BatchEncoder) {
        let known = self.records.get(&name_of(&record));
        let number = known.map_or(self.next_number, |(number, _)| *number);
        encoder.put_encoded(&import::key(number), &record, record.encoded_len());
        self.restore((number, record));
    }

    /// Deletes expired records. Most calls do nothing.
    pub(crate) fn prune(&mut self, now_ms: u64, encoder: &mut BatchEncoder) {
        if now_ms.abs_diff(self.pruned_ms) < PRUNE_INTERVAL_MS {
            return;
        }
        self.pruned_ms = now_ms;
        let expired = self.records.extract_if(.., |_, (_, record)| {
            record.keys.is_empty() && now_ms.saturating_sub(record.changed_ms) > RETENTION_MS
        });
        for (_, (number, record)) in expired.take(PRUNED_MAX) {
            self.bytes -= record.encoded_len();
            encoder.delete(&import::key(number));
        }
    }

    /// Drops abandoned uploads, which lets their chunks be deleted.
    pub(crate) fn expire_uploads(&mut self, now_ms: u64) {
        self.uploads
            .retain(|_, upload| now_ms.abs_diff(upload.used_ms) < UPLOAD_TIMEOUT_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_expired_records_than_one_batch_deletes_go_with_the_next() {
        let mut imports = Imports::default();
        for number in 0..=PRUNED_MAX as u64 {
            imports.restore((
                number,
                imports.progress(&number.to_string(), &Target::default()),
            ));
        }
        for (round, left) in [(1, 1), (2, 0)] {
            imports.prune(
                RETENTION_MS + round * PRUNE_INTERVAL_MS,
                &mut BatchEncoder::default(),
            );
            assert_eq!(imports.records.len(), left);
        }
        assert_eq!(imports.bytes, 0);
    }
}
