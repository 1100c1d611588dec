//! The messages of one destination on their way to one remote broker.

use std::collections::BTreeMap;
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use super::Remote;
use super::destination::Destination;
use crate::api::network::DemandId;
use crate::policy::Policy;
use crate::selector::{Replay, Selector};
use crate::state::body::external_bytes;
use crate::state::connection::{Connection, Subscription};
use crate::state::queue::feed::Feed;
use crate::state::transaction::Acknowledged;
use crate::util::slab::Key;

/// The pause after a second refusal in a row, which grows by a quarter up to the maximum. The first
/// retry is immediate, because a queue with active consumers is full only for a moment.
const RETRY_MS_MIN: u64 = 20;
const RETRY_MS_MAX: u64 = 2_000;

/// A large message waits longer, up to a limit: each attempt costs the receiver a write of its body.
const RETRY_BYTES_PER_MS: u64 = 1_000;
const LARGE_RETRY_MS_MAX: u64 = 60_000;

/// A message that the remote broker has not confirmed.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub(crate) message: Arc<Message>,
    pub(crate) bytes: usize,
    /// It is not sent before this batch is committed.
    pub(crate) batch: u64,
    pub(crate) custody: Custody,
    pub(crate) is_in_flight: bool,
}

/// Where a forwarded message is kept until it is confirmed.
#[derive(Debug)]
pub(crate) enum Custody {
    /// In a transfer record. It has left its queue.
    Record,
    /// In its queue, like an unacknowledged delivery.
    Source(Box<Acknowledged>),
    /// Nowhere else.
    Memory,
}

/// Identifies one local subscription of a stream. If a part changes, the subscription is replaced.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Forwarder {
    pub(crate) link: Key<Connection>,
    pub(crate) selector: Option<String>,
    /// The remote consumer that it stands for, unless it stands for all with its selector.
    pub(crate) consumer: Option<DemandId>,
    pub(crate) priority: i8,
    /// The messages that it takes although they have been on the remote broker.
    pub(crate) replay: Option<Replay>,
    /// It reads a proxy durable subscription.
    pub(crate) is_durable: bool,
}

/// The current period of a queue's `bridge_rate_messages`.
#[derive(Debug, Default)]
pub(crate) struct RatePeriod {
    start_ms: u64,
    messages: u32,
}

impl RatePeriod {
    /// Counts a forwarded message. The first one starts the period.
    pub(crate) fn count(&mut self, now_ms: u64) {
        if self.messages == 0 {
            self.start_ms = now_ms;
        }
        self.messages = self.messages.saturating_add(1);
    }

    /// How many more messages may be forwarded now.
    pub(crate) fn allowance(&mut self, policy: &Policy, now_ms: u64) -> u32 {
        if policy.bridge_rate_messages == 0 {
            return u32::MAX;
        }
        if now_ms.abs_diff(self.start_ms) >= policy.bridge_rate_period_ms {
            self.messages = 0;
        }
        policy.bridge_rate_messages.saturating_sub(self.messages)
    }
}

/// The state of a stream after a refusal, until a message is accepted again.
#[derive(Debug)]
pub(crate) struct Blocked {
    pub(crate) reason: String,
    pub(crate) retry_ms: u64,
    pause_ms: u64,
    /// The oldest message has been sent again, alone.
    is_probing: bool,
}

#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) peer: Key<Remote>,
    pub(crate) destination: Destination,
    /// Its canonical address.
    pub(crate) address: String,
    /// The bridge that carries its transfers. It changes only while none is in flight, or when it closes.
    pub(crate) link: Option<Key<Connection>>,
    pub(crate) forwarders: BTreeMap<Forwarder, Key<Subscription>>,
    /// Of a topic: a message is forwarded if one of these selects it. `None` selects all.
    pub(crate) selectors: Option<Vec<Arc<Selector>>>,
    /// A proxy durable subscription collects its messages.
    pub(crate) has_proxy: bool,
    pub(crate) rate: RatePeriod,
    /// The queue or proxy that has got messages back, and has to dispatch them.
    pub(crate) returned: Option<Key<Feed>>,
    pub(crate) transfers: BTreeMap<u64, Transfer>,
    pub(crate) bytes: usize,
    pub(crate) blocked: Option<Blocked>,
    /// When a refusal was last logged.
    pub(crate) logged_ms: Option<u64>,
    /// The lowest number that is yet to be sent.
    unsent: u64,
    in_flight: usize,
    /// The limit on `in_flight`. It is 1 after a refusal and grows with each confirmation, so a
    /// nearly full queue is not sent a whole window again and again.
    window: usize,
}

impl Stream {
    pub(crate) fn new(peer: Key<Remote>, destination: Destination) -> Self {
        Self {
            peer,
            address: destination.canonical(),
            destination,
            link: None,
            forwarders: BTreeMap::new(),
            selectors: None,
            has_proxy: false,
            rate: RatePeriod::default(),
            returned: None,
            transfers: BTreeMap::new(),
            bytes: 0,
            blocked: None,
            logged_ms: None,
            unsent: 0,
            in_flight: 0,
            window: usize::MAX,
        }
    }

    pub(crate) fn has_in_flight(&self) -> bool {
        self.in_flight > 0
    }

    /// The number of the transfer to send next, if the window and a refusal allow one.
    pub(crate) fn next_to_send(&self, now_ms: u64) -> Option<u64> {
        let is_paused = self.blocked.as_ref().is_some_and(|blocked| {
            // The second test ends the pause if the clock was set back.
            blocked.retry_ms > now_ms && blocked.retry_ms - now_ms <= LARGE_RETRY_MS_MAX
        });
        if is_paused || self.in_flight >= self.window {
            return None;
        }
        let (number, _) = self.transfers.range(self.unsent..).next()?;
        Some(*number)
    }

    /// Marks a transfer as in flight. Returns the number of the one before it, or 0.
    pub(crate) fn send(&mut self, number: u64) -> u64 {
        if let Some(transfer) = self.transfers.get_mut(&number) {
            transfer.is_in_flight = true;
            self.in_flight += 1;
        }
        self.unsent = number + 1;
        if let Some(blocked) = &mut self.blocked {
            blocked.is_probing = true;
        }
        let previous = self.transfers.range(..number).next_back();
        previous.map_or(0, |(previous, _)| *previous)
    }

    pub(crate) fn insert(&mut self, number: u64, transfer: Transfer) {
        self.bytes += transfer.bytes;
        self.transfers.insert(number, transfer);
    }

    pub(crate) fn remove(&mut self, number: u64) -> Option<Transfer> {
        let transfer = self.transfers.remove(&number)?;
        self.bytes -= transfer.bytes;
        self.in_flight -= usize::from(transfer.is_in_flight);
        if self.transfers.is_empty() {
            self.blocked = None;
        }
        Some(transfer)
    }

    /// Takes note of a confirmation. One that was under way at the refusal does not end the block.
    pub(crate) fn note_confirmation(&mut self) {
        self.blocked.take_if(|blocked| blocked.is_probing);
        if self.blocked.is_none() {
            self.window = self.window.saturating_add(1);
        }
    }

    /// Blocks the stream, which then starts again with its oldest transfer. The transfers behind a
    /// refused one are refused too, and only the first reason is kept.
    pub(crate) fn note_refusal(&mut self, number: u64, reason: String, now_ms: u64) {
        if let Some(transfer) = self.transfers.get_mut(&number) {
            transfer.is_in_flight = false;
            self.in_flight -= 1;
        }
        let pause_ms = match &self.blocked {
            None => 0,
            Some(blocked) if blocked.is_probing => {
                let first = self.transfers.values().next();
                let bytes =
                    first.map_or(0, |it| it.message.body.len() + external_bytes(&it.message));
                let usual_ms = (blocked.pause_ms * 5 / 4).clamp(RETRY_MS_MIN, RETRY_MS_MAX);
                usual_ms.max((bytes as u64 / RETRY_BYTES_PER_MS).min(LARGE_RETRY_MS_MAX))
            }
            Some(_) => return,
        };
        (self.unsent, self.window) = (0, 1);
        self.blocked = Some(Blocked {
            reason,
            retry_ms: now_ms.saturating_add(pause_ms),
            pause_ms,
            is_probing: false,
        });
    }

    /// Whether a retry has been refused too.
    pub(crate) fn is_stuck(&self) -> bool {
        (self.blocked.as_ref()).is_some_and(|blocked| blocked.pause_ms > 0)
    }

    /// The bridge is gone. The next one sends everything again.
    pub(crate) fn unlink(&mut self) {
        for transfer in self.transfers.values_mut() {
            transfer.is_in_flight = false;
        }
        (self.link, self.blocked) = (None, None);
        (self.unsent, self.in_flight, self.window) = (0, 0, usize::MAX);
    }
}
