//! Matches the core's receipts with the requests that wait for them.

use std::collections::VecDeque;

use replicamq_core::Receipt;

use crate::mqtt::fault::Rejection;

/// An empty queue with more capacity than this is freed, so that an idle session stays small.
const IDLE_CAPACITY_MAX: usize = 64;

/// The purpose of a receipt. It is encoded in the receipt's number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Awaited {
    Connect,
    Open,
    Close,
    /// These three have a position in their [`Replies`].
    Publication(u64),
    Release(u64),
    Filter(u64),
    /// These two have the packet id of a QoS 2 delivery.
    Received(u16),
    Complete(u16),
}

impl Awaited {
    pub(super) fn receipt(self) -> Receipt {
        let (tag, value) = match self {
            Self::Connect => (0, 0),
            Self::Open => (1, 0),
            Self::Close => (2, 0),
            Self::Publication(position) => (3, position),
            Self::Release(position) => (4, position),
            Self::Filter(position) => (5, position),
            Self::Received(packet_id) => (6, packet_id.into()),
            Self::Complete(packet_id) => (7, packet_id.into()),
        };
        Receipt(value << 3 | tag)
    }

    pub(super) fn of(receipt: Receipt) -> Self {
        let value = receipt.0 >> 3;
        let packet_id = u16::try_from(value).unwrap_or(0);
        match receipt.0 & 7 {
            0 => Self::Connect,
            1 => Self::Open,
            2 => Self::Close,
            3 => Self::Publication(value),
            4 => Self::Release(value),
            5 => Self::Filter(value),
            6 => Self::Received(packet_id),
            _ => Self::Complete(packet_id),
        }
    }
}

pub(super) type Outcome = Result<(), Rejection>;

/// Requests that are answered in the order of their arrival, although they complete in any order.
#[derive(Debug)]
pub(super) struct Replies<R> {
    first: u64,
    queue: VecDeque<(R, Option<Outcome>)>,
}

impl<R> Default for Replies<R> {
    fn default() -> Self {
        Self {
            first: 0,
            queue: VecDeque::new(),
        }
    }
}

impl<R> Replies<R> {
    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    /// The number of requests that have been popped.
    pub(super) fn answered(&self) -> u64 {
        self.first
    }

    /// The number of requests that have been pushed.
    pub(super) fn requested(&self) -> u64 {
        self.first + self.queue.len() as u64
    }

    /// Returns the request's position.
    pub(super) fn push(&mut self, request: R) -> u64 {
        self.queue.push_back((request, None));
        self.requested() - 1
    }

    /// Ignores a position that is not waiting.
    pub(super) fn complete(&mut self, position: u64, outcome: Outcome) {
        let index = position.checked_sub(self.first);
        let index = index.and_then(|index| usize::try_from(index).ok());
        if let Some((_, slot)) = index.and_then(|index| self.queue.get_mut(index)) {
            slot.get_or_insert(outcome);
        }
    }

    /// The oldest request, if it is complete.
    pub(super) fn pop(&mut self) -> Option<(R, Outcome)> {
        let outcome = self.queue.front_mut()?.1.take()?;
        let (request, _) = self.queue.pop_front()?;
        self.first += 1;
        release_if_empty(&mut self.queue);
        Some((request, outcome))
    }
}

pub(super) fn release_if_empty<T>(queue: &mut VecDeque<T>) {
    if queue.is_empty() && queue.capacity() > IDLE_CAPACITY_MAX {
        *queue = VecDeque::new();
    }
}
