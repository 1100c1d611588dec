//! The newest entries of the primary's log, kept in memory until they are sent.

use std::collections::VecDeque;

use bytes::Bytes;
use replicamq_quorum::Entry;

/// The memory that a batch takes, including its bookkeeping.
pub(super) fn weight(batch: &Bytes) -> usize {
    batch.len() + size_of::<Bytes>()
}

#[derive(Debug, Default)]
pub(super) struct Tail {
    /// The sequence before that of the first batch.
    after: u64,
    batches: VecDeque<Bytes>,
    bytes: usize,
}

impl Tail {
    /// Entries must be consecutive.
    pub(super) fn push(&mut self, entry: &Entry) {
        if self.batches.is_empty() {
            self.after = entry.position.sequence.0 - 1;
        }
        assert_eq!(
            entry.position.sequence.0,
            self.after + self.batches.len() as u64 + 1,
            "every appended entry is reported"
        );
        self.bytes += weight(&entry.batch);
        self.batches.push_back(entry.batch.clone());
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn get(&self, sequence: u64) -> Option<&Bytes> {
        let index = sequence.checked_sub(self.after + 1)?;
        self.batches.get(usize::try_from(index).ok()?)
    }

    /// The batches in `after + 1..=last` until `bytes_max` is reached. Empty if the first is not in memory.
    pub(super) fn read(&self, after: u64, last: u64, bytes_max: usize) -> Vec<Bytes> {
        let (mut batches, mut bytes) = (Vec::new(), 0);
        for batch in (after + 1..=last).map_while(|sequence| self.get(sequence)) {
            batches.push(batch.clone());
            bytes += weight(batch);
            if bytes >= bytes_max {
                break;
            }
        }
        batches
    }

    /// Drops the oldest entries, up to `last` at most, until no more than `bytes_max` remain.
    pub(super) fn trim(&mut self, last: u64, bytes_max: usize) {
        while self.after < last
            && self.bytes > bytes_max
            && let Some(batch) = self.batches.pop_front()
        {
            self.after += 1;
            self.bytes -= weight(&batch);
        }
    }
}
