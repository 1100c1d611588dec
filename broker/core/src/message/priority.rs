//! The ten priorities of JMS, for queues and topics whose policy has their messages delivered by them.
//!
//! Such a queue keeps its messages in the order in which they came, as every queue does, and so does a topic for its
//! durable and shared subscriptions. What differs is what consumers see of it: each has a view (see `state/queue/view.rs`), which has a
//! level for each priority.

use replicamq_proto::store::v1::Message;

/// One for each priority.
pub(crate) const LEVELS: usize = 10;

/// The place of what has none: JMS's default is 4.
pub(crate) const USUAL: usize = LEVELS - 1 - 4;

/// The place of a message's priority among all: 0 is the highest.
pub(crate) fn level(message: &Message) -> usize {
    let highest = LEVELS - 1;
    highest - usize::try_from(message.priority).map_or(highest, |priority| priority.min(highest))
}
