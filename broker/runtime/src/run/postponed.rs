//! The commands of connections that have used up their turn, or that wait for work which the broker has deferred.
//!
//! They wait here instead of in the inbox, so that other connections overtake them.

use std::collections::{BTreeMap, VecDeque};

use replicamq_core::{Command, ConnectionId};
use tokio::sync::OwnedSemaphorePermit;

/// Turns that took this long are followed by a pause.
const LONG_MS: u64 = 3;

/// What happens once the commands of an input have run.
#[derive(Debug)]
pub(super) enum Then {
    Nothing,
    /// The connection may submit more.
    Release {
        _permits: [OwnedSemaphorePermit; 2],
    },
    /// The connection's outbox is removed.
    Close,
}

pub(super) type Batch = (Vec<Command>, Then);

/// The connections take turns. One without commands stays until its turn, so that its next input waits too.
#[derive(Debug, Default)]
pub(super) struct Postponed {
    queues: BTreeMap<ConnectionId, VecDeque<Batch>>,
    turns: VecDeque<ConnectionId>,
    /// No turn begins before this time.
    resumes_ms: u64,
}

impl Postponed {
    pub(super) fn len(&self) -> usize {
        self.turns.len()
    }

    /// After long turns, pauses for as long again. Another client's request needs several turns of the node loop, and
    /// would otherwise wait for a long command in each.
    pub(super) fn note_turns(&mut self, began_ms: u64, now_ms: u64) {
        if now_ms >= began_ms + LONG_MS {
            self.resumes_ms = 2 * now_ms - began_ms;
        }
    }

    pub(super) fn is_paused(&self, now_ms: u64) -> bool {
        now_ms < self.resumes_ms
    }

    pub(super) fn contains(&self, connection: ConnectionId) -> bool {
        self.queues.contains_key(&connection)
    }

    /// The queue of a connection, which gets the last turn if it has none.
    pub(super) fn queue(&mut self, connection: ConnectionId) -> &mut VecDeque<Batch> {
        self.queues.entry(connection).or_insert_with(|| {
            self.turns.push_back(connection);
            VecDeque::new()
        })
    }

    pub(super) fn next_turn(&mut self) -> Option<(ConnectionId, VecDeque<Batch>)> {
        self.queues.remove_entry(&self.turns.pop_front()?)
    }
}
