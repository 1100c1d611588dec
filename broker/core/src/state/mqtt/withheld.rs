//! Deliveries that a session's consumers hold, but that its connection has not been given.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use prost::Message as _;
use replicamq_proto::store::v1::Message;

use super::Session;
use crate::api::ids::{DeliveryId, SubscriptionId};
use crate::message::view::{BodyKind, Content, MessageView, StoredFormat};
use crate::state::body::external_bytes;
use crate::state::connection::Subscription;
use crate::util::slab::Key;

/// The most that a PUBLISH takes for lengths, its packet id and the properties that the broker adds.
const PACKET_OVERHEAD_BYTES: usize = 32;

/// The most by which a header or property of another protocol grows when it becomes a user property.
const PROPERTY_GROWTH: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct Withheld {
    /// Deliveries of shares that wait for space in a session, or at another member, oldest first.
    pub(crate) jobs: VecDeque<(Key<Subscription>, DeliveryId)>,
    /// The sessions whose first job waits for this one.
    pub(crate) waiters: BTreeSet<Key<Session>>,
    pub(crate) adopted: Adopted,
}

/// Messages that moved to the session's queue while the client had them from a share. They are not sent again on
/// this connection, and the acknowledgement of the original settles the copy.
#[derive(Debug, Default)]
pub(crate) struct Adopted {
    /// The sequence of the copy for each unacknowledged original.
    originals: BTreeMap<(SubscriptionId, DeliveryId), u64>,
    copies: BTreeMap<u64, CopyState>,
    /// The deliveries of the copies whose originals are acknowledged.
    pub(crate) finished: Vec<DeliveryId>,
}

#[derive(Debug, Clone, Copy)]
enum CopyState {
    Queued,
    Acknowledged,
    Dispatched(DeliveryId),
}

impl Adopted {
    pub(crate) fn insert(&mut self, share: SubscriptionId, original: DeliveryId, sequence: u64) {
        self.originals.insert((share, original), sequence);
        self.copies.insert(sequence, CopyState::Queued);
    }

    pub(crate) fn contains(&self, sequence: u64) -> bool {
        self.copies.contains_key(&sequence)
    }

    /// Returns whether the message is one of the copies.
    pub(crate) fn dispatched(&mut self, sequence: u64, delivery: DeliveryId) -> bool {
        match self.copies.remove(&sequence) {
            None => return false,
            Some(CopyState::Acknowledged) => self.finished.push(delivery),
            Some(CopyState::Queued | CopyState::Dispatched(_)) => {
                self.copies
                    .insert(sequence, CopyState::Dispatched(delivery));
            }
        }
        true
    }

    pub(crate) fn acknowledged(
        &mut self,
        share: SubscriptionId,
        first: DeliveryId,
        last: DeliveryId,
    ) {
        let range = (share, first)..=(share, last);
        for (_, sequence) in self.originals.extract_if(range, |_, _| true) {
            if let Some(CopyState::Dispatched(delivery)) = self.copies.remove(&sequence) {
                self.finished.push(delivery);
            } else {
                self.copies.insert(sequence, CopyState::Acknowledged);
            }
        }
    }
}

/// Bounds on the size of a message's PUBLISH packet. Only the connection that encodes it knows the exact size.
pub(crate) fn packet_bytes(message: &Message) -> RangeInclusive<usize> {
    let view = MessageView::new(message);
    let payload = message.body.len() + external_bytes(message);
    let rest = if view.format() == StoredFormat::Mqtt {
        let headers = message.headers.iter().map(|it| it.encoded_len() + 1);
        message.destination.len() + message.envelope.len() + headers.sum::<usize>()
    } else {
        PROPERTY_GROWTH * (message.encoded_len() - message.body.len())
    };
    match view.content() {
        Content::Plain(_) => payload..=payload + rest + PACKET_OVERHEAD_BYTES,
        Content::OpenWire {
            is_compressed: false,
            ..
        } if matches!(view.body_kind(), BodyKind::Text | BodyKind::Bytes) => {
            payload / 2..=payload + rest + PACKET_OVERHEAD_BYTES
        }
        Content::OpenWire { .. } | Content::Amqp(_) => 0..=usize::MAX,
    }
}
