//! The last messages of a topic, kept in memory for consumers who come late and ask for them.

use std::collections::VecDeque;

use crate::state::body::external_bytes;
use crate::state::entry::{Memory, cost};
use crate::state::topic::Publication;

/// ActiveMQ's `minimumMessageSize`.
const NOMINAL_OVERHEAD_BYTES: usize = 1_024;

/// The size of a message as ActiveMQ counts it.
fn nominal_size(Publication { message, .. }: &Publication) -> u64 {
    let content = message.body.len() + external_bytes(message) + message.properties.len();
    (NOMINAL_OVERHEAD_BYTES + content) as u64
}

/// Of one topic. Whoever adds to it bounds it, too.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// With the time at which each came, oldest first.
    kept: VecDeque<(u64, Publication)>,
    bytes: usize,
    nominal_bytes: u64,
}

impl Recovery {
    pub(crate) fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.kept.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The size that `recovery_bytes` limits.
    pub(crate) fn nominal_bytes(&self) -> u64 {
        self.nominal_bytes
    }

    /// When the oldest came.
    pub(crate) fn since_ms(&self) -> Option<u64> {
        self.kept.front().map(|(at_ms, _)| *at_ms)
    }

    pub(crate) fn push(&mut self, now_ms: u64, publication: Publication, memory: &mut Memory) {
        let bytes = cost(publication.encoded_bytes);
        self.bytes += bytes;
        self.nominal_bytes += nominal_size(&publication);
        memory.recovery += bytes;
        self.kept.push_back((now_ms, publication));
    }

    /// Forgets the oldest.
    pub(crate) fn pop(&mut self, memory: &mut Memory) {
        if let Some((_, publication)) = self.kept.pop_front() {
            let bytes = cost(publication.encoded_bytes);
            self.bytes -= bytes;
            self.nominal_bytes -= nominal_size(&publication);
            memory.recovery -= bytes;
        }
    }

    /// Gives up all memory: the topic is no more.
    pub(crate) fn drop_from(&self, memory: &mut Memory) {
        memory.recovery -= self.bytes;
    }

    pub(crate) fn all(&self) -> Vec<Publication> {
        let kept = self.kept.iter();
        kept.map(|(_, publication)| publication.clone()).collect()
    }
}
