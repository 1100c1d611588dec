//! The bytes that this master has moved from memory to the store: ActiveMQ's `tempUsage`.

use std::collections::BTreeMap;

use replicamq_proto::store::v1::Message;

use crate::state::transaction::Target;

#[derive(Debug)]
struct Usage {
    /// Earlier messages are not counted: they precede this master or a purge.
    first_sequence: u64,
    bytes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct TempUsage {
    /// Stored non-persistent messages.
    by_target: BTreeMap<Target, Usage>,
    targets_bytes: u64,
    /// The backlog of the topic subscribers that block producers.
    pub(crate) spilled_bytes: u64,
}

impl TempUsage {
    pub(crate) fn bytes(&self) -> u64 {
        self.targets_bytes + self.spilled_bytes
    }

    /// The stored non-persistent messages of one destination.
    pub(crate) fn of(&self, target: Target) -> u64 {
        self.by_target.get(&target).map_or(0, |usage| usage.bytes)
    }

    /// Counts a newly stored message, unless it is persistent.
    pub(crate) fn add(&mut self, target: Target, sequence: u64, message: &Message, bytes: u64) {
        if !message.persistent {
            let usage = self.by_target.entry(target).or_insert(Usage {
                first_sequence: sequence,
                bytes: 0,
            });
            usage.first_sequence = usage.first_sequence.min(sequence);
            usage.bytes += bytes;
            self.targets_bytes += bytes;
        }
    }

    /// Subtracts a deleted message, if it was counted.
    pub(crate) fn remove(&mut self, target: Target, sequence: u64, message: &Message, bytes: u64) {
        if !message.persistent
            && let Some(usage) = self.by_target.get(&target)
            && sequence >= usage.first_sequence
        {
            self.truncate(target, usage.bytes.saturating_sub(bytes));
        }
    }

    /// Lowers a destination's count to at most `bytes`, after its messages were deleted in bulk.
    pub(crate) fn truncate(&mut self, target: Target, bytes: u64) {
        let Some(usage) = self.by_target.get_mut(&target) else {
            return;
        };
        let freed = usage.bytes.saturating_sub(bytes);
        usage.bytes -= freed;
        self.targets_bytes -= freed;
        if bytes == 0 {
            self.by_target.remove(&target);
        }
    }
}
