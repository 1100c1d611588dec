//! Deliveries that a client of 1.0 or 1.1 still has to acknowledge.
//!
//! Those versions name a message by its `message-id`, which several deliveries can have. Acknowledging less than
//! the client meant costs a redelivery, and acknowledging more loses a message. So a cumulative acknowledgement gets
//! the reading that removes least, and individually acknowledged deliveries get distinct ids.
//! From 1.2 on, the `ack` header names the delivery.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::RangeInclusive;
use std::sync::Arc;

use replicamq_core::header::ORIGINAL_ID;
use replicamq_core::{Delivery, DeliveryId};
use replicamq_proto::store::v1::{Header, Message};

pub(super) type Deliveries = Vec<(DeliveryId, Arc<Message>)>;

/// Twice the largest prefetch.
const RETURNED_MAX: usize = 1 << 17;

/// The first deliveries of the messages that went back after a NACK or ABORT, by the hash of their ids.
/// The client still has those frames, and may acknowledge one of them instead of its redelivery.
#[derive(Debug, Default)]
pub(super) struct Returned(BTreeMap<u64, DeliveryId>);

impl Returned {
    pub(super) fn extend(&mut self, deliveries: &Deliveries) {
        if self.0.len() >= RETURNED_MAX {
            let mut all: Vec<DeliveryId> = self.0.values().copied().collect();
            let (_, &mut median, _) = all.select_nth_unstable(RETURNED_MAX / 2);
            self.0.retain(|_, first| *first >= median);
        }
        for (delivery, message) in deliveries {
            self.0.entry(hash(&message.id)).or_insert(*delivery);
        }
    }

    pub(super) fn forget(&mut self, deliveries: &Deliveries) {
        if !self.0.is_empty() {
            for (_, message) in deliveries {
                self.0.remove(&hash(&message.id));
            }
        }
    }

    fn first(&self, message_id: &str) -> Option<DeliveryId> {
        self.0.get(&hash(message_id)).copied()
    }
}

/// What is unacknowledged on one subscription. Bounded by its credit.
#[derive(Debug)]
pub(super) enum Outstanding {
    /// Nothing is ever looked for.
    Untracked,
    /// One acknowledgement covers all before it, so each is passed by once.
    InOrder(VecDeque<(DeliveryId, Arc<Message>)>),
    /// By the hash of the message id, for acknowledgements in any order.
    Any(BTreeMap<(u64, DeliveryId), Arc<Message>>),
}

impl Outstanding {
    pub(super) fn delivered(&mut self, delivery: DeliveryId, message: &Arc<Message>) {
        match self {
            Self::Untracked => {}
            Self::InOrder(deliveries) => deliveries.push_back((delivery, Arc::clone(message))),
            Self::Any(deliveries) => {
                deliveries.insert((hash(&message.id), delivery), Arc::clone(message));
            }
        }
    }

    /// Removes and returns the delivery that an ACK or NACK names. Unless `is_single`, a cumulative
    /// subscription also passes the earlier ones. `removed` gets every delivery that is removed.
    pub(super) fn take(
        &mut self,
        message_id: &str,
        is_single: bool,
        mut removed: impl FnMut((DeliveryId, Arc<Message>)),
    ) -> Option<DeliveryId> {
        match self {
            Self::Untracked => None,
            Self::InOrder(deliveries) => {
                let mut all = deliveries.iter().enumerate();
                let (at, &(delivery, _)) = all.find(|(_, (_, one))| one.id == message_id)?;
                let first = if is_single { at } else { 0 };
                deliveries.drain(first..=at).for_each(removed);
                Some(delivery)
            }
            Self::Any(deliveries) => {
                let (&key, _) = deliveries
                    .range(keys_of(message_id))
                    .find(|(_, message)| message.id == message_id)?;
                removed((key.1, deliveries.remove(&key)?));
                Some(key.1)
            }
        }
    }

    /// If the id names the redelivery of a returned message, removes only what its first delivery would have covered.
    pub(super) fn take_returned(
        &mut self,
        message_id: &str,
        returned: &Returned,
    ) -> Option<Deliveries> {
        let Self::InOrder(all) = self else {
            return None;
        };
        let first = returned.first(message_id)?;
        let at = all.iter().position(|(_, one)| one.id == message_id)?;
        let (taken, kept): (Deliveries, Deliveries) = all
            .drain(..=at)
            .partition(|(delivery, one)| returned.first(&one.id).unwrap_or(*delivery) <= first);
        for one in kept.into_iter().rev() {
            all.push_front(one);
        }
        Some(taken)
    }

    /// The message with this id that awaits an individual acknowledgement.
    pub(super) fn individual(&self, message_id: &str) -> Option<&Message> {
        let Self::Any(all) = self else {
            return None;
        };
        let mut candidates = all.range(keys_of(message_id)).map(|(_, one)| &**one);
        candidates.find(|one| one.id == message_id)
    }

    /// Puts back what [`Self::take`] removed.
    pub(super) fn restore(&mut self, deliveries: Deliveries) {
        for (delivery, message) in deliveries {
            self.delivered(delivery, &message);
        }
        if let Self::InOrder(all) = self {
            all.make_contiguous().sort_by_key(|(delivery, _)| *delivery);
        }
    }
}

/// The delivery under a message id of its own.
pub(super) fn with_distinct_id(delivery: &Delivery) -> Delivery {
    let mut delivery = delivery.clone();
    let message = Arc::make_mut(&mut delivery.message);
    let id = format!("{}#{}", message.id, delivery.delivery.0);
    let value = std::mem::replace(&mut message.id, id);
    if message.headers.iter().all(|it| it.name != ORIGINAL_ID) {
        let name = ORIGINAL_ID.to_owned();
        message.headers.push(Header { name, value });
    }
    delivery
}

fn keys_of(message_id: &str) -> RangeInclusive<(u64, DeliveryId)> {
    let hash = hash(message_id);
    (hash, DeliveryId(0))..=(hash, DeliveryId(u64::MAX))
}

fn hash(message_id: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    message_id.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Outstanding {
        fn settle(&mut self, message_id: &str) -> Option<DeliveryId> {
            self.take(message_id, false, drop)
        }
    }

    fn filled(mut outstanding: Outstanding) -> Outstanding {
        for (delivery, id) in [(1, "x"), (2, "a"), (3, "x"), (4, "b")] {
            let message = Arc::new(Message {
                id: id.to_owned(),
                ..Message::default()
            });
            outstanding.delivered(DeliveryId(delivery), &message);
        }
        outstanding
    }

    #[test]
    fn one_by_one_the_oldest_of_equal_ids_goes_first() {
        let mut any = filled(Outstanding::Any(BTreeMap::new()));
        assert_eq!(any.settle("b"), Some(DeliveryId(4)));
        assert_eq!(any.settle("x"), Some(DeliveryId(1)));
        assert_eq!(any.settle("x"), Some(DeliveryId(3)));
        assert_eq!(any.settle("x"), None);
        assert_eq!(any.settle("a"), Some(DeliveryId(2)));
    }

    #[test]
    fn in_order_everything_before_goes_too() {
        let mut all = filled(Outstanding::InOrder(VecDeque::new()));
        assert_eq!(all.settle("a"), Some(DeliveryId(2)));
        assert_eq!(all.settle("a"), None);
        assert_eq!(all.settle("x"), Some(DeliveryId(3)));
        assert_eq!(all.settle("x"), None);
        assert_eq!(all.settle("b"), Some(DeliveryId(4)));
    }
}
