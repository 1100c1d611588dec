//! A subscription to several destinations: a list of them, all that match a wildcard, or both.
//!
//! Its client sees one subscription, with one credit. Each queue that it reads has a *member* of its own in the
//! queue's line of consumers; the copies of all its topics wait in the subscription itself. Who finds no credit lines
//! up here, and as long as somebody waits each gets one message in its turn. So a freed credit costs no look at
//! all of them, and a deep queue keeps nobody from the others.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::api::address::DestinationKind;
use crate::pattern::Pattern;
use crate::state::connection::{Source, Subscription};
use crate::state::queue::feed::Feed;
use crate::state::topic::Topic;
use crate::state::topic::collection::Collection;
use crate::util::slab::Key;

/// See the head of this file.
#[derive(Debug, Default)]
pub(crate) struct Bundle {
    pub(crate) members: BTreeMap<Key<Feed>, Key<Subscription>>,
    pub(crate) topics: BTreeSet<Key<Topic>>,
    /// Destinations that matched when it began, and that later steps join. They count towards the limits already.
    pub(crate) unjoined_queues: BTreeSet<Key<Feed>>,
    pub(crate) unjoined_topics: BTreeSet<Key<Topic>>,
    /// A later step joins these, and gives the waiting members their turns.
    pub(crate) is_deferred: bool,
    /// It is about to end, and gets no more messages.
    pub(crate) is_leaving: bool,
    /// Of all these, the ones that the client named in full.
    pub(crate) named: BTreeSet<Source>,
    /// Destinations that come to be and match one of them join.
    pub(crate) patterns: Vec<(DestinationKind, Pattern)>,
    /// The durable subscription whose parts it reads, if it is to one.
    pub(crate) collection: Option<Key<Collection>>,
    /// Members without credit, in the order of their turns; the subscription itself for its copies. Some may be gone.
    waiting: VecDeque<Key<Subscription>>,
    /// It may take one message, though others wait.
    turn: Option<Key<Subscription>>,
    /// Its client waits until it is drained: nothing comes by itself from the queues up to this one.
    pub(crate) drained_to: Option<Key<Feed>>,
}

impl Bundle {
    /// Whether it need not wait for others.
    pub(crate) fn is_turn(&self, member: Key<Subscription>) -> bool {
        (self.waiting.is_empty() || self.turn == Some(member)) && !self.is_leaving
    }

    /// It waits for its turn, and is not waiting yet.
    pub(crate) fn line_up(&mut self, member: Key<Subscription>) {
        self.waiting.push_back(member);
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty() && !self.is_leaving
    }

    /// The next one has its turn.
    pub(crate) fn next_turn(&mut self) -> Option<Key<Subscription>> {
        self.turn = self.waiting.pop_front();
        self.turn
    }

    /// A message was taken.
    pub(crate) fn end_turn(&mut self) {
        self.turn = None;
    }

    /// How many destinations it has joined or will join.
    pub(crate) fn joins(&self) -> usize {
        self.members.len()
            + self.topics.len()
            + self.unjoined_queues.len()
            + self.unjoined_topics.len()
    }

    /// Removes the member of this queue. Its place in the line stays until most places are those of former members.
    pub(crate) fn leave(&mut self, queue: Key<Feed>, exists: impl Fn(Key<Subscription>) -> bool) {
        self.members.remove(&queue);
        if self.is_leaving {
            self.waiting.clear();
        } else if self.waiting.len() > 2 * self.members.len() {
            self.waiting.retain(|waiting| exists(*waiting));
        }
    }
}
