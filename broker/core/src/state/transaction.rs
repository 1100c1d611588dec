//! What a client did in a transaction and nobody else sees yet.

pub(crate) mod branch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message as _;
use replicamq_proto::store::v1::Message;

use crate::api::command::Disposition;
use crate::api::ids::DeliveryId;
use crate::api::refusal::Refusal;
use crate::api::schedule::{Due, Schedule};
use crate::message::xid::Xid;
use crate::state::connection::{Connection, Source, Subscription};
use crate::state::duplicate::ChosenId;
use crate::state::entry::{Entry, cost};
use crate::state::queue::feed::Feed;
use crate::state::topic::Topic;
use crate::util::slab::Key;

/// Where a send goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Queue(Key<Feed>),
    Topic(Key<Topic>),
}

/// What becomes of a send that waits for its time.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) schedule: Schedule,
    pub(crate) due: Due,
}

/// A send that was checked and has all it needs.
#[derive(Debug)]
pub(crate) struct Prepared {
    /// Who sends it; nobody if the broker does.
    pub(crate) from: Option<Key<Connection>>,
    pub(crate) target: Target,
    pub(crate) message: Message,
    pub(crate) encoded_bytes: usize,
    /// For other destinations, in the same batch.
    pub(crate) copies: Vec<Copied>,
    /// Set for a staged fan-out: `copies` then hold only their differences from this message.
    pub(crate) template: Option<Box<Message>>,
    /// Further copies of a staged fan-out.
    pub(crate) listed: Option<Box<ListedCopies>>,
    pub(crate) digest: Option<u128>,
    /// Set if the application chose the id of the message.
    pub(crate) chosen_id: Option<ChosenId>,
    pub(crate) plan: Option<Box<Plan>>,
}

impl Prepared {
    pub(crate) fn new(target: Target, message: Message) -> Self {
        Self {
            from: None,
            target,
            encoded_bytes: message.encoded_len(),
            message,
            copies: Vec::new(),
            template: None,
            listed: None,
            digest: None,
            chosen_id: None,
            plan: None,
        }
    }

    /// Where it goes, with the encoded bytes of each message.
    pub(crate) fn targets(&self) -> impl Iterator<Item = (Target, usize)> {
        let copies = self.copies.iter();
        let copies = copies.map(|copy| (copy.target, copy.encoded_bytes));
        std::iter::once((self.target, self.encoded_bytes)).chain(copies)
    }

    /// Where it goes, and whether each message is persistent. An MQTT session's copy of a persistent message need not be.
    pub(crate) fn modes(&self) -> impl Iterator<Item = (Target, bool)> {
        let copies = self.copies.iter();
        let copies = copies.map(|copy| (copy.target, copy.message.persistent));
        std::iter::once((self.target, self.message.persistent)).chain(copies)
    }

    pub(crate) fn has_listed(&self) -> bool {
        self.listed.as_ref().is_some_and(|it| !it.queues.is_empty())
    }

    /// The memory that it takes, with its copies.
    pub(crate) fn cost(&self) -> usize {
        self.targets().map(|(_, bytes)| cost(bytes)).sum()
    }

    /// The message for each of its destinations.
    pub(crate) fn into_parts(self) -> impl Iterator<Item = Copied> {
        let first = Copied {
            target: self.target,
            message: self.message,
            encoded_bytes: self.encoded_bytes,
        };
        std::iter::once(first).chain(self.copies)
    }
}

/// The copies of a message for very many MQTT sessions, which were listed before its send ran.
#[derive(Debug, Default)]
pub(crate) struct ListedCopies {
    /// Each is the encoding of some of the copies in a staged page.
    pub(crate) parts: Vec<Vec<u8>>,
    pub(crate) queues: BTreeSet<Key<Feed>>,
}

/// A message that goes to a further destination.
#[derive(Debug)]
pub(crate) struct Copied {
    pub(crate) target: Target,
    pub(crate) message: Message,
    pub(crate) encoded_bytes: usize,
}

impl Copied {
    pub(crate) fn new(target: Target, message: Message) -> Self {
        Self {
            target,
            encoded_bytes: message.encoded_len(),
            message,
        }
    }
}

/// A delivery that was acknowledged in the transaction.
#[derive(Debug)]
pub(crate) struct Acknowledged {
    pub(crate) source: Source,
    /// May be gone by the time of the commit.
    pub(crate) subscription: Key<Subscription>,
    /// What it was there.
    pub(crate) delivery: DeliveryId,
    pub(crate) entry: Entry,
    pub(crate) disposition: Disposition,
    /// Why it is poisoned, if somebody said so.
    pub(crate) cause: Option<Arc<str>>,
    /// If this comes to nothing, it stays with its consumer, and has not failed.
    pub(crate) is_kept: bool,
}

/// A commit whose acknowledgements take several steps, so that the node can send heartbeats in between. All of them
/// still go into one batch.
#[derive(Debug)]
pub(crate) struct Settling {
    pub(crate) left: std::vec::IntoIter<Acknowledged>,
    pub(crate) committer: Option<Key<Connection>>,
    /// To be resumed at the end.
    pub(crate) feeds: BTreeSet<Key<Feed>>,
    pub(crate) subscriptions: BTreeSet<Key<Subscription>>,
}

impl Acknowledged {
    /// The feed that it came from, if it is no copy.
    pub(crate) fn feed(&self) -> Option<Key<Feed>> {
        match self.source {
            Source::Feed(feed) => Some(feed),
            Source::Topic(_) | Source::Browse(_) | Source::Several => None,
        }
    }
}

/// The sends of a transaction that are in the store.
#[derive(Debug, Default)]
pub(crate) struct Staged {
    pub(crate) number: u64,
    pub(crate) sends: u64,
    pub(crate) bytes: u64,
    pub(crate) from: Option<Key<Connection>>,
    /// Their destinations, and whether any message to each is persistent.
    pub(crate) targets: BTreeMap<Target, bool>,
    /// `targets` is unknown, for example because an earlier master staged them.
    pub(crate) is_restored: bool,
    /// The queues of [`ListedCopies`]. Unlike `targets`, they may be deleted meanwhile.
    pub(crate) listed: BTreeSet<Key<Feed>>,
    /// They are the pages of one message's copies.
    pub(crate) is_fan_out: bool,
}

impl Staged {
    /// Whether it may have a message for this destination.
    pub(crate) fn may_reach(&self, target: Target) -> bool {
        self.is_restored
            || self.targets.contains_key(&target)
            || matches!(target, Target::Queue(key) if self.listed.contains(&key))
    }
}

/// An open transaction.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    pub(crate) sends: Vec<Prepared>,
    /// The memory that `sends` takes.
    pub(crate) sends_bytes: usize,
    pub(crate) staged: Option<Staged>,
    /// The size of all its sends, staged or not, with their bodies.
    pub(crate) sent_bytes: u64,
    pub(crate) acknowledged: Vec<Acknowledged>,
    /// Memory that it holds.
    pub(crate) bytes: usize,
    /// Of these, what one batch may have to hold.
    pub(crate) stored_bytes: usize,
    /// Its name, if it is a branch of a distributed one.
    pub(crate) xid: Option<Xid>,
    /// Why it can only be aborted.
    pub(crate) failed: Option<Refusal>,
}

/// What is to be done in a transaction, as far as limits bound it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Weight {
    /// Sends and acknowledgements.
    pub(crate) operations: usize,
    /// Memory that they hold.
    pub(crate) bytes: usize,
    /// Messages that only a branch would have to store: nothing but an acknowledgement comes of them.
    pub(crate) taken_bytes: usize,
}

impl Transaction {
    pub(crate) fn operations(&self) -> usize {
        self.sends.len() + self.acknowledged.len()
    }

    /// How many messages were sent in it, staged or not.
    pub(crate) fn sent(&self) -> u64 {
        self.sends.len() as u64 + self.staged.as_ref().map_or(0, |staged| staged.sends)
    }
}
