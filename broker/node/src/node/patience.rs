//! Decides how long a batch that no client waits for is held back.
//!
//! Every entry costs a sync, and the next entry has to wait for it. So such a batch waits for a send that it can join.

use replicamq_core::{BodyStep, Broker, Command};

/// Acknowledgements wait this long after the last entry was proposed or committed. A producer sends again only after the
/// commit, however long that took.
pub(super) const PATIENCE_MS: u64 = 5;

/// A batch of this size waits only for an upload.
const PATIENT_BYTES_MAX: usize = 16 << 10;

/// The start of a large message waits this long for its end. On a slow link, a longer wait would keep replication from
/// overlapping with the upload.
pub(super) const UPLOAD_MS: u64 = 2;

#[derive(Debug, Default)]
pub(super) struct Patience {
    last_entry_ms: u64,
    /// When the first part of an upload entered the current batch.
    upload_ms: Option<u64>,
}

impl Patience {
    pub(super) fn note_command(&mut self, command: &Command, now_ms: u64) {
        if let Command::Body(BodyStep::Begin(_) | BodyStep::Append(_)) = command {
            self.upload_ms.get_or_insert(now_ms);
        }
    }

    pub(super) fn note_proposal(&mut self, now_ms: u64) {
        self.last_entry_ms = now_ms;
        self.upload_ms = None;
    }

    pub(super) fn note_commit(&mut self, now_ms: u64) {
        self.last_entry_ms = now_ms;
    }

    /// The broker's current batch is held back until this time, which may have passed.
    pub(super) fn until_ms(&self, broker: &Broker) -> u64 {
        if broker.is_urgent() {
            return 0;
        }
        let for_upload = self.upload_ms.map_or(0, |began_ms| began_ms + UPLOAD_MS);
        if broker.batch_bytes() < PATIENT_BYTES_MAX {
            for_upload.max(self.last_entry_ms + PATIENCE_MS)
        } else {
            for_upload
        }
    }
}
