//! What an operator does with a queue and its messages.
//!
//! Long work goes a page at a time: each answer tells where it ended, and whoever asked goes on from
//! there, or stops. So nothing of it is lost with a master, and clients find their turn in between.

use crate::api::history::Operator;
use crate::api::ids::ConnectionId;

/// What is to be done, with messages from `from` to below `to`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// Named in the history of the messages that the operation removes.
    pub operator: Operator,
    /// Its address, or its name alone; that of a durable subscription where one is meant.
    pub queue: String,
    /// What.
    pub action: Action,
    /// To which messages, as a condition on their headers; blank is all.
    pub selector: String,
    /// Where to go on; 0 at first.
    pub from: u64,
    /// Where to end; 0 at first: with what is in the queue now.
    pub to: u64,
    /// Identifies the queue to which the positions belong; 0 at first. Once it is set, `to` applies even if it is 0.
    pub queue_id: u64,
    /// To so many messages at most.
    pub messages_max: u64,
    /// Only count them.
    pub dry_run: bool,
}

impl Operation {
    /// Ends a new operation at `next`, the present end of the queue. The range of an earlier queue of that name is empty.
    pub(crate) fn fix_range(&mut self, queue_id: u64, next: u64) {
        match self.queue_id {
            0 if self.to == 0 => self.to = next,
            given if given != 0 && given != queue_id => self.to = 0,
            _ => {}
        }
        (self.from, self.queue_id) = (self.from.min(self.to), queue_id);
    }
}

/// What an operator may do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Messages go for good.
    Delete,
    /// They go to the end of another destination.
    Move {
        /// Its address.
        to: String,
    },
    /// The other destination gets a copy of each.
    Copy {
        /// Its address.
        to: String,
    },
    /// Dead letters go back to where they were sent.
    Retry,
    /// Acts on one message, regardless of the selector.
    Unblock {
        /// The first message with this id. If it is empty, the first of the range.
        id: String,
        by: Unblocking,
    },
    /// The queue's consumers get nothing until it is resumed.
    Pause,
    /// They get messages again.
    Resume,
    /// The queue goes, with its messages.
    Forget,
    /// A durable subscription goes that nobody reads, with what waits for it.
    EndDurable {
        /// Whose it is; empty if it is shared by whoever knows its name.
        client_id: String,
    },
}

/// An operator's action on a message that holds up its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unblocking {
    /// Its redelivery delay ends.
    RetryNow,
    /// It moves to the dead-letter queue of its policy.
    DeadLetter {
        /// The connection to close if it holds the message. Any other holder makes the operation fail.
        close: Option<ConnectionId>,
    },
}

/// How far it came.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// Messages that it was done to.
    pub done: u64,
    /// Those that were left because a consumer has them.
    pub in_flight: u64,
    /// Those that were left because nothing tells where they came from.
    pub homeless: u64,
    /// As in [`Operation`], to go on.
    pub from: u64,
    /// As in [`Operation`], to go on.
    pub to: u64,
    /// As in [`Operation`], to go on.
    pub queue_id: u64,
    /// There is nothing to go on with.
    pub is_done: bool,
}

impl Progress {
    /// The progress of a last step that has changed `done` messages.
    pub(crate) fn complete(done: u64) -> Self {
        Self {
            done,
            is_done: true,
            ..Self::default()
        }
    }

    /// The progress of a step that has looked at the messages below `end`, and changed none yet.
    pub(crate) fn before(end: u64, operation: &Operation) -> Self {
        Self {
            from: end,
            to: operation.to,
            queue_id: operation.queue_id,
            is_done: end >= operation.to,
            ..Self::default()
        }
    }
}
