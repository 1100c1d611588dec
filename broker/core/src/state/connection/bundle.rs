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
    /// Of all these, the ones that the client named in full.
    pub(crate) named: BTreeSet<Source>,
    /// Destinations that come to be and match one of them join.
    pub(crate) patterns: Vec<(DestinationKind, Pattern)>,
    /// The durable subscription whose parts it reads, if it is to one.
    pub(crate) collection: Option<Key<Collection>>,
    /// Members without credit, in the order of their turns; the subscription itself for its copies.
    waiting: VecDeque<Key<Subscription>>,
    /// It may take one message, though others wait.
    turn: Option<Key<Subscription>>,
    /// Its client waits until it is drained: nothing comes by itself from the queues up to this one.
    pub(crate) drained_to: Option<Key<Feed>>,
}

impl Bundle {
    /// Whether it need not wait for others.
    pub(crate) fn is_turn(&self, member: Key<Subscription>) -> bool {
        self.waiting.is_empty() || self.turn == Some(member)
    }

    /// It waits for its turn, and is not waiting yet.
    pub(crate) fn line_up(&mut self, member: Key<Subscription>) {
        self.waiting.push_back(member);
    }

    pub(crate) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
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

    /// The member of this queue is no more.
    pub(crate) fn leave(&mut self, queue: Key<Feed>, member: Key<Subscription>) {
        self.members.remove(&queue);
        self.waiting.retain(|waiting| *waiting != member);
    }
}
