//! A topic: its subscribers, its durable subscriptions, and the messages that
//! wait to be committed before anybody sees them.

pub(crate) mod collection;
mod cursor;
pub(crate) mod durables;
mod recipient;
pub(crate) mod recovery;
pub(crate) mod roster;

use std::collections::VecDeque;
use std::sync::Arc;

use replicamq_proto::store::v1::Message;

use crate::keyspace::topic;
use crate::limits::Limits;
use crate::message::priority::{USUAL, level};
use crate::policy::Policy;
use crate::policy::pending_max::PendingMax;
use crate::state::connection::{Connection, Subscription};
use crate::state::queue::feed::Feed;
use crate::state::statistics::{Counters, Oldest};
use crate::state::topic::durables::Durables;
use crate::state::topic::recovery::Recovery;
use crate::state::topic::roster::Roster;
use crate::state::usage::Usage;
use crate::util::rest::Rest;
use crate::util::slab::Key;

/// A topic with a limit deletes what is done with in so many parts at least: producers wait for them.
const TRIMMED_PARTS: usize = 8;

/// A message on its way to the subscriptions of a topic.
#[derive(Debug, Clone)]
pub(crate) struct Publication {
    pub(crate) topic: Key<Topic>,
    pub(crate) sequence: u64,
    /// Who published it; nobody if the broker did.
    pub(crate) from: Option<Key<Connection>>,
    pub(crate) message: Arc<Message>,
    pub(crate) encoded_bytes: usize,
    pub(crate) is_stored: bool,
    /// Nobody may have it before this batch is committed; 0: it waits for none.
    pub(crate) batch: u64,
    /// All but durable subscriptions had it before its commit.
    pub(crate) is_heard: bool,
    /// It is for one durable subscription. The others have it marked as finished.
    pub(crate) is_imported: bool,
}

/// See the head of this file.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(crate) struct Topic {
    pub(crate) number: u32,
    pub(crate) policy: Arc<Policy>,
    /// As it is to be stored; always right.
    pub(crate) record: topic::Record,
    pub(crate) subscribers: Roster<Subscription>,
    pub(crate) durables: Durables,
    /// Those of them that look at each message as it comes: they have a consumer, or do not want
    /// everything and have nothing yet. The others find what they missed in the store.
    /// The feeds of indexed members lag behind `seen`: see `topic/cursor.rs`.
    pub(crate) awake: Roster<Feed>,
    /// Subscriptions that several consumers share, and that are not durable.
    pub(crate) shared: Roster<Feed>,
    /// For consumers who come late and ask for it.
    pub(crate) recovery: Recovery,
    /// With the batch that each waits for, rising.
    pub(crate) uncommitted: VecDeque<(u64, Publication)>,
    /// Of those of them that are in memory alone.
    pub(crate) unstored_bytes: usize,
    /// Subscriptions got every message below.
    pub(crate) seen: u64,
    /// Its record goes into the batch being built.
    pub(crate) dirty: bool,
    /// The store may have records under its number.
    pub(crate) is_stored: bool,
    /// What durable subscriptions have done with since the last search for messages that all of
    /// them passed.
    pub(crate) settled_messages: u64,
    /// The same in bytes, since some were deleted.
    pub(crate) settled_bytes: usize,
    /// The slowest may be gone: what only it needed is to be deleted.
    pub(crate) wants_trim: bool,
    pub(crate) rest: Rest,
    /// Who counts on it to be there: subscribers that named it, and sends in open transactions.
    pub(crate) holders: usize,
    pub(crate) enqueued: u64,
    pub(crate) dequeued: u64,
    pub(crate) counters: Counters,
    pub(crate) usage: Usage,
    pub(crate) oldest: Option<Oldest>,
    /// Copies that slow subscribers lost.
    pub(crate) dropped: u64,
    /// The stored size of its spilled messages that count towards blocking its producers.
    pub(crate) spilled_bytes: u64,
    /// When a staged transaction last published to it.
    pub(crate) large_commit_ms: Option<u64>,
    /// The time of the last transaction, and the size of the largest recent one.
    pub(crate) burst: (u64, PendingMax),
    /// Stored messages of it may expire.
    pub(crate) is_mortal: bool,
    /// The earliest expiry among messages committed since its subscriptions were last told to sweep.
    pub(crate) expires_first_ms: u64,
}

impl Topic {
    pub(crate) fn new(number: u32, record: topic::Record, policy: Arc<Policy>) -> Self {
        let is_mortal = record.trimmed < record.next_sequence;
        Self {
            number,
            seen: record.next_sequence,
            policy,
            record,
            subscribers: Roster::default(),
            durables: Durables::default(),
            awake: Roster::default(),
            shared: Roster::default(),
            recovery: Recovery::default(),
            uncommitted: VecDeque::new(),
            unstored_bytes: 0,
            dirty: false,
            is_stored: true,
            settled_messages: 0,
            settled_bytes: 0,
            wants_trim: false,
            rest: Rest::default(),
            holders: 0,
            enqueued: 0,
            dequeued: 0,
            counters: Counters::default(),
            usage: Usage::default(),
            oldest: None,
            dropped: 0,
            spilled_bytes: 0,
            large_commit_ms: None,
            burst: Default::default(),
            is_mortal,
            expires_first_ms: u64::MAX,
        }
    }

    /// The priority level at which a copy waits. Its subscriber may also have copies from prioritized topics.
    pub(crate) fn level_of(&self, message: &Message) -> u8 {
        let level = if self.policy.prioritized {
            level(message)
        } else {
            USUAL
        };
        u8::try_from(level).expect("there are ten")
    }

    /// Whether a copy of `bytes` has to spill instead of joining a subscriber's buffer. A topic that blocks its
    /// producers buffers only one copy, because it counts what is spilled.
    pub(crate) fn overflows(&self, buffered: PendingMax, bytes: usize, most: PendingMax) -> bool {
        buffered.messages > 0
            && (self.policy.blocks()
                || most.is_exceeded(buffered.messages + 1, buffered.bytes + bytes))
    }

    /// Its bytes that count against the store's limit.
    pub(crate) fn stored_bytes(&self) -> u64 {
        self.record.bytes + self.spilled_bytes
    }

    /// Its durable and shared subscriptions.
    pub(crate) fn feeds(&self) -> impl Iterator<Item = Key<Feed>> {
        self.durables.iter().chain(self.shared.iter().copied())
    }

    /// Whether so much is done with that a search for what can be deleted is worth it.
    pub(crate) fn may_trim(&self, limits: &Limits) -> bool {
        let is_much = self.settled_messages >= limits.topic_trim_messages
            || self.settled_bytes >= self.trim_bytes(limits);
        is_much || self.wants_trim || self.durables.is_empty()
    }

    /// Each durable subscription settles each message for itself.
    pub(crate) fn trim_bytes(&self, limits: &Limits) -> usize {
        let each = match usize::try_from(self.policy.topic_bytes_max) {
            Ok(0) | Err(_) => limits.topic_trim_bytes,
            Ok(most) => limits.topic_trim_bytes.min(most / TRIMMED_PARTS),
        };
        each.saturating_mul(self.durables.len().max(1))
    }

    /// The next publication whose batch is committed.
    pub(crate) fn pop_committed(&mut self, committed: u64) -> Option<Publication> {
        let (batch, _) = self.uncommitted.front()?;
        if *batch > committed {
            return None;
        }
        let (_, publication) = self.uncommitted.pop_front()?;
        if !publication.is_stored {
            self.unstored_bytes -= publication.encoded_bytes;
        }
        Some(publication)
    }
}
