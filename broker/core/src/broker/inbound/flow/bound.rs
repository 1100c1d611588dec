//! A limit with its usage, the remedies for reaching it, and the sizes that are compared with it.

use replicamq_proto::store::v1::Message;

use crate::policy::explain::Limit;
use crate::state::body::external_bytes;
use crate::state::connection::flow::{Place, SpaceLimit};
use crate::state::queue::feed::{Feed, Owner};
use crate::state::transaction::Target;

/// What makes room again.
const CURE: &str = "producers are blocked until messages are consumed; consume or purge messages, or raise the limit";

/// The same for a topic, where each durable subscription keeps messages.
const TOPIC_CURE: &str = "producers are blocked until the slowest durable subscription consumes messages; delete unused subscriptions (replicamq durable list), or raise the limit";

const SPILL_CURE: &str = "producers are blocked until the slowest subscriber consumes messages; speed up or disconnect that subscriber, or raise the limit";

const DISK_CURE: &str = "producers are blocked until space is free; consume or purge messages, or free space on the nodes that `replicamq status` names";

const SHARE_CURE: &str = "the default limit follows the free space of the store, and producers are blocked until messages are consumed; consume or purge messages, or raise store_bytes_max";

const ALLOWANCE_CURE: &str = "producers are blocked until there are fewer of them; consume or purge the dead letters, remove scheduled messages, or raise store_bytes_max";

const RESERVE_CURE: &str = "the rest of the store is kept for other destinations; start a consumer, free space in the store, or raise store_bytes_max";

const BUDGET_CURE: &str = "producers of these destinations are blocked; consume or purge their messages, dead letters or scheduled messages, or raise the limit";

/// Copies that would exceed this size share their body, unless it is small.
const COPIES_BYTES_MAX: usize = 4 << 20;

/// How much there is of something, how much there may be (0: no limit), of what, and who says so.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bound(pub u64, pub u64, pub &'static str, pub &'static str);

pub(super) const NONE: Bound = Bound(0, 0, "", "");

impl Bound {
    pub(super) fn is_reached(&self) -> bool {
        self.1 > 0 && self.0 >= self.1
    }

    /// `is_shared`: all destinations count against it.
    pub(super) fn describe(self, is_shared: bool) -> Limit {
        let Self(used, max, unit, key) = self;
        Limit {
            key,
            unit,
            used,
            max,
            is_shared,
            ..Limit::default()
        }
    }
}

/// The operator's remedy when this place is full.
pub(super) fn remedy(place: Place) -> &'static str {
    match place {
        Place::Topic(_) | Place::Space(Target::Topic(_), SpaceLimit::Share) => TOPIC_CURE,
        Place::Spill(_) | Place::SpillSpace(_) => SPILL_CURE,
        Place::Release(_) => "producers continue when its messages have reached their destinations",
        Place::Disk | Place::DiskAfterWrite => DISK_CURE,
        Place::Space(_, SpaceLimit::Share) => SHARE_CURE,
        Place::Space(_, SpaceLimit::Allowance) => ALLOWANCE_CURE,
        Place::Space(_, SpaceLimit::Reserve(_)) => RESERVE_CURE,
        Place::Budget(..) => BUDGET_CURE,
        Place::Queue(_) | Place::Store | Place::Temp | Place::Memory | Place::Batch => CURE,
    }
}

/// A cheap estimate of the bytes that the copies of a message add to the store.
pub(super) fn stored_size(message: &Message, copies: usize) -> u64 {
    let inline = message.body.len() + message.properties.len();
    let all = (inline * copies).min(COPIES_BYTES_MAX).max(inline);
    (all + external_bytes(message)) as u64
}

impl Feed {
    /// Messages, delivered or not.
    pub(crate) fn depth(&self) -> u64 {
        match &self.owner {
            Owner::Queue(queue) => queue.record.depth + queue.volatile_depth,
            Owner::Durable(_) | Owner::Shared(_) => 0,
        }
    }

    /// What they cost, in the store or in memory.
    pub(crate) fn bytes(&self) -> u64 {
        match &self.owner {
            Owner::Queue(queue) => queue.record.bytes + self.volatile_bytes as u64,
            Owner::Durable(_) | Owner::Shared(_) => 0,
        }
    }

    /// The part of [`Self::bytes`] that is in the store.
    pub(crate) fn stored_bytes(&self) -> u64 {
        match &self.owner {
            Owner::Queue(queue) => queue.record.bytes,
            Owner::Durable(_) | Owner::Shared(_) => 0,
        }
    }

    /// The part of [`Self::stored_bytes`] that is charged to other destinations.
    pub(crate) fn charged_bytes(&self) -> u64 {
        match &self.owner {
            Owner::Queue(queue) => queue.record.charged_bytes,
            Owner::Durable(_) | Owner::Shared(_) => 0,
        }
    }
}
