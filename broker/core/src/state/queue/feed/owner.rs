//! The owner of a feed: a queue, a durable subscription or a shared subscription.

use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::keyspace::{durable, queue};
use crate::message::provenance::Provenance;
use crate::selector::{Selector, wants};
use crate::state::queue::marks::Marks;
use crate::state::topic::Topic;
use crate::state::topic::collection::Collection;
use crate::util::slab::Key;

/// What is particular to a queue.
#[derive(Debug)]
pub(crate) struct Queue {
    /// As it is to be stored. `depth` is always right; the cursors are filled
    /// in when it is written.
    pub(crate) record: queue::Record,
    /// Non-persistent messages in the queue.
    pub(crate) volatile_depth: u64,
}

/// What is particular to a durable subscription.
#[derive(Debug)]
pub(crate) struct Durable {
    /// As it is to be stored. The cursors are filled in when it is written.
    pub(crate) record: durable::Record,
    pub(crate) topic: Key<Topic>,
    /// The subscription to several topics that this one is a part of.
    pub(crate) collection: Option<Key<Collection>>,
    /// Acknowledged ahead of the lowest unacknowledged message.
    pub(crate) marks: Marks,
    /// Its pending messages that are only in memory.
    pub(crate) volatile_depth: u64,
    pub(crate) selector: Option<Arc<Selector>>,
}

impl Durable {
    /// Whether it has to look at each message to know if it is done with it.
    pub(crate) fn is_selective(&self) -> bool {
        self.record.no_local || self.selector.is_some()
    }

    /// Whether this message is for it.
    pub(crate) fn wants(&self, message: &Message) -> bool {
        let is_own =
            self.record.no_local && Provenance::of(message).sender == self.record.client_id;
        !is_own && wants(self.selector.as_deref(), message)
    }

    /// Whether marks are to be deleted, where it is done with all before `lowest`.
    pub(crate) fn has_marks_below(&self, lowest: u64) -> bool {
        self.marks.has_below(lowest)
    }
}

/// What is particular to a subscription that its consumers share, and that ends with the last of
/// them. Nothing of it is stored.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) name: SharedName,
    pub(crate) topic: Key<Topic>,
    pub(crate) selector: Option<Arc<Selector>>,
    /// Its consumers lose messages, and have not caught up since.
    pub(crate) is_slow: bool,
    /// The user who created it; empty if no permission rules applied.
    pub(crate) user: String,
}

/// A client id, if its consumers have one, and a name.
pub(crate) type SharedName = (Option<String>, String);

#[derive(Debug)]
pub(crate) enum Owner {
    Queue(Queue),
    Durable(Durable),
    Shared(Shared),
}

impl Owner {
    pub(crate) fn selector(&self) -> Option<&Selector> {
        match self {
            Self::Queue(_) => None,
            Self::Durable(Durable { selector, .. }) | Self::Shared(Shared { selector, .. }) => {
                selector.as_deref()
            }
        }
    }
}
