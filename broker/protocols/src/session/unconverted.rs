//! Deliveries that a session did not write, because their bodies cannot be converted for its client.
//!
//! Their rejections must reach the core before any later acknowledgement, which may be cumulative and would
//! then consume them.

use replicamq_core::{Absent, Acknowledge, Command, Delivery, Disposition};

use crate::plain::Unreadable;

/// One such delivery.
#[derive(Debug)]
pub struct Unconverted {
    delivery: Delivery,
    reason: Unreadable,
}

impl Unconverted {
    pub(crate) fn new(delivery: &Delivery, reason: Unreadable) -> Self {
        let delivery = delivery.clone();
        Self { delivery, reason }
    }

    /// The delivery that was not written.
    pub fn delivery(&self) -> &Delivery {
        &self.delivery
    }

    /// The text for the log and the dead letter.
    pub fn reason(&self) -> String {
        self.reason.to_string()
    }

    /// The command that dead-letters this delivery and no other.
    pub fn rejection(&self) -> Command {
        let Delivery {
            subscription,
            delivery,
            ..
        } = self.delivery;
        Command::Acknowledge(Acknowledge {
            first: Some(delivery),
            absent: Absent::Settled,
            cause: Some(self.reason()),
            ..Acknowledge::plain(subscription, delivery, Disposition::Poisoned)
        })
    }

    /// Rejects the deliveries that the owner of the socket has not taken.
    pub(crate) fn reject_all(all: &mut Vec<Self>, commands: &mut Vec<Command>) {
        if !all.is_empty() {
            commands.extend(std::mem::take(all).iter().map(Self::rejection));
        }
    }
}
