//! Remembers the message of each delivery that has ended while the client may still name it.
//!
//! An acknowledgement of such a copy is matched with a redelivery by its message id, which producers can reuse.

use std::collections::BTreeMap;

use crate::api::ids::DeliveryId;

/// The default prefetch of a queue's consumer. Older deliveries are matched by their id alone.
const WITHDRAWN_MAX: usize = 1_000;

/// The deliveries of one consumer.
#[derive(Debug, Default)]
pub(crate) struct Ended {
    /// The sequence of each message that was taken back for a redelivery.
    withdrawn: BTreeMap<DeliveryId, u64>,
    /// The last one that the client has discarded as expired. It can still end the batch of another thread.
    pub(crate) expired: Option<DeliveryId>,
}

impl Ended {
    pub(crate) fn note_withdrawn(&mut self, delivery: DeliveryId, sequence: u64) {
        self.withdrawn.insert(delivery, sequence);
        if self.withdrawn.len() > WITHDRAWN_MAX {
            self.withdrawn.pop_first();
        }
    }

    /// Whether this delivery is known not to be an earlier copy of the message with this sequence.
    pub(crate) fn is_another(&self, delivery: DeliveryId, sequence: u64) -> bool {
        let withdrawn = self.withdrawn.get(&delivery);
        self.expired == Some(delivery) || withdrawn.is_some_and(|it| *it != sequence)
    }
}
