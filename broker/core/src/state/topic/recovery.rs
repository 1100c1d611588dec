//! The last messages of a topic, kept in memory for consumers who come late and ask for them.

use std::collections::VecDeque;

use crate::state::entry::{Memory, cost};
use crate::state::topic::Publication;

/// Of one topic. Whoever adds to it bounds it, too.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// With the time at which each came, oldest first.
    kept: VecDeque<(u64, Publication)>,
    bytes: usize,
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

    /// When the oldest came.
    pub(crate) fn since_ms(&self) -> Option<u64> {
        self.kept.front().map(|(at_ms, _)| *at_ms)
    }

    pub(crate) fn push(&mut self, now_ms: u64, publication: Publication, memory: &mut Memory) {
        let bytes = cost(publication.encoded_bytes);
        self.bytes += bytes;
        memory.recovery += bytes;
        self.kept.push_back((now_ms, publication));
    }

    /// Forgets the oldest.
    pub(crate) fn pop(&mut self, memory: &mut Memory) {
        if let Some((_, publication)) = self.kept.pop_front() {
            let bytes = cost(publication.encoded_bytes);
            self.bytes -= bytes;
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
