//! One message in memory, on its way to a consumer, and what memory it costs.

use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::state::body::external_bytes;
use crate::state::connection::Source;

/// What a message costs in memory beyond its encoded bytes.
const OVERHEAD_BYTES: usize = 256;

/// Where a message is safe, and so which limit its bytes count against.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Held {
    /// In the store, too: memory holds it only for speed.
    Stored,
    /// Nowhere but in memory: non-persistent.
    Volatile,
    /// A copy for one subscriber or browser; nobody misses it.
    Copy,
}

/// One message in memory.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) sequence: u64,
    pub(crate) message: Arc<Message>,
    pub(crate) bytes: usize,
    pub(crate) held: Held,
    /// How often it was handed to a consumer in this mastership.
    pub(crate) deliveries: u32,
    /// How often a consumer gave it back on purpose.
    pub(crate) failures: u32,
    /// The first delivery counts though perhaps no application saw it.
    pub(crate) is_doubtful: bool,
    /// The place of its priority, if that counts where it waits as a copy: 0 is the highest.
    pub(crate) level: u8,
    /// Where it came from, once one has it who gets messages from several.
    pub(crate) source: Option<Source>,
}

impl Entry {
    /// `encoded_bytes` is the length of the message's encoding.
    pub(crate) fn new(
        sequence: u64,
        message: Arc<Message>,
        encoded_bytes: usize,
        held: Held,
    ) -> Self {
        let external = match held {
            Held::Stored => 0,
            Held::Volatile | Held::Copy => external_weight(&message),
        };
        Self {
            sequence,
            message,
            bytes: cost(encoded_bytes) + external,
            held,
            deliveries: 0,
            failures: 0,
            is_doubtful: false,
            level: 0,
            source: None,
        }
    }

    /// Its size, as counted against the limits on unacknowledged deliveries.
    pub(crate) fn outstanding_bytes(&self) -> usize {
        match self.held {
            Held::Stored => self.bytes + external_weight(&self.message),
            Held::Volatile | Held::Copy => self.bytes,
        }
    }

    /// The bytes that a stored entry adds to the size of its queue or topic.
    pub(crate) fn stored_bytes(&self) -> usize {
        self.bytes + external_bytes(&self.message) - discount(&self.message)
    }

    /// Nobody knows whether its last delivery was seen: it is marked, but not counted.
    pub(crate) fn uncount(&mut self) {
        self.is_doubtful |= self.deliveries == 1;
        self.deliveries = self.deliveries.max(2) - 1;
    }

    pub(crate) fn is_expired(&self, now_ms: u64) -> bool {
        self.message.expires_ms != 0 && self.message.expires_ms <= now_ms
    }
}

/// Whether there is still room for a message, however large; it takes its bytes.
pub(crate) fn take(room: &mut usize, entry: &Entry) -> bool {
    let has_room = *room > 0;
    *room = room.saturating_sub(entry.bytes);
    has_room
}

/// What a message of so many encoded bytes costs in memory.
pub(crate) fn cost(encoded_bytes: usize) -> usize {
    encoded_bytes + OVERHEAD_BYTES
}

/// The bytes that a message adds to the size of its queue or topic.
pub(crate) fn stored_cost(message: &Message, encoded_bytes: usize) -> usize {
    cost(encoded_bytes) + external_bytes(message) - discount(message)
}

/// The overhead of a charged message includes the headers of a dead letter. Otherwise a queue that is within its limit
/// could fill the store by expiring.
fn discount(message: &Message) -> usize {
    if message.account == 0 {
        0
    } else {
        OVERHEAD_BYTES / 8 * 5
    }
}

/// An external body takes no memory here, but it does in the client that prefetches it, and it occupies the
/// store while its message is in memory. So it counts against memory limits with a quarter of its length.
pub(crate) fn external_weight(message: &Message) -> usize {
    external_bytes(message) / 4
}

/// Bytes of messages in memory, by the limit that bounds them.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    /// Stored messages ready for consumers.
    pub(crate) windows: usize,
    /// Non-persistent messages, until they are settled.
    pub(crate) volatile: usize,
    /// Delivered and not yet acknowledged.
    pub(crate) outstanding: usize,
    /// Sent or acknowledged in open transactions.
    pub(crate) transactions: usize,
    /// Kept by topics for retroactive consumers.
    pub(crate) recovery: usize,
    /// Selectors of subscriptions, as they are written.
    pub(crate) selectors: usize,
    /// Message groups whose consumers are remembered: not their bytes, but their number.
    pub(crate) groups: usize,
    /// The number of messages whose positions the indexes of ordered queues have.
    pub(crate) ordered: usize,
}
