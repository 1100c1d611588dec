//! Requests about the history of finished messages.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::ops::Range;

use replicamq_proto::store::v1::Message;

pub use crate::keyspace::history::{ENTRY_KIND, Ending, Entry, Replayed, Segment, Share};
use crate::message::header::{DUPLICATE_KEY, ORIGINAL_ID};
use crate::message::primitive::Primitive;
use crate::message::view::{MessageView, Property};

/// The header in which a replayed message names the original.
pub const REPLAY_OF: &str = "replayOf";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// Lists the positions from `from` on whose entries may have this id.
    LookUp {
        id: String,
        from: u64,
    },
    Read(Range<u64>),
    /// The positions ascend. Fails with `Failure::Busy` during another change.
    Change(Vec<u64>, Change),
    /// Protects the entries that a replay has yet to send from trimming, and releases those that it has passed.
    Pin {
        destination: String,
        passed: Range<u64>,
        ahead: Range<u64>,
    },
}

/// Who removes messages by an administrative request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Operator {
    pub user: String,
    /// Identifies a purge or a deletion in all its steps. With 0, only a policy makes history record it.
    pub operation: u64,
    /// If set, a retry skips the dead letters that would go to another team's destination.
    pub team: Option<super::team::Team>,
}

/// How much of a purge or a deletion history can restore.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Restorable {
    pub messages: u64,
    /// In a prediction, a lower bound.
    pub restorable: u64,
    /// The reason if it is not everything.
    pub limit: &'static str,
    /// 0 if no bodies are kept.
    pub retention_ms: u64,
    pub destinations: Vec<String>,
    pub is_incomplete: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    pub destination: String,
    pub entries: u64,
    pub bytes: u64,
    pub oldest_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Erase,
    Replay(Replay),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Replay {
    pub queue: String,
    pub user: String,
    /// An entry is sent at most once for each value, so a request can be repeated.
    pub run: u64,
    /// Includes the entries that another run has sent.
    pub again: bool,
}

impl Replay {
    pub fn has_sent(&self, ending: &Ending) -> bool {
        let mark = ending.replayed.as_ref();
        mark.is_some_and(|it| it.run == self.run)
    }

    /// Whether another run has sent the entry, and this one leaves it out.
    pub fn skips(&self, ending: &Ending) -> bool {
        !self.again
            && ending
                .replayed
                .as_ref()
                .is_some_and(|it| it.run != self.run)
    }
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Page {
    /// The result of a look-up, or the changed entries.
    pub positions: Vec<u64>,
    pub entries: Vec<Located>,
    /// Where to continue if the request is incomplete.
    pub next: Option<u64>,
    /// Why a replay stopped.
    pub refusal: Option<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Located {
    pub position: u64,
    pub destination: String,
    pub entry: Entry,
}

/// The history of one destination.
#[derive(Debug, Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Outline {
    pub segments: Vec<(Range<u64>, Segment)>,
    /// Later entries have this position or a higher one, except those of a purge or deletion that has begun.
    pub end: u64,
    /// 0 if at most operators' removals are recorded.
    pub retention_ms: u64,
    pub has_bodies: bool,
    /// Entries of a deleted backlog or of a very large acknowledgement are still being written.
    pub is_incomplete: bool,
    /// Entries of some destination were deleted early, and would not have expired yet.
    pub is_shortened: bool,
    /// Whether the queue or topic itself exists.
    pub exists: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Totals {
    pub entries: u64,
    pub bytes: u64,
    /// 0 without entries.
    pub oldest_ms: u64,
    /// Why history is shorter than configured.
    pub shortfall: Option<String>,
}

/// The ids and keys by which a search finds the message.
pub fn ids(message: &Message) -> impl Iterator<Item = Cow<'_, str>> {
    let view = MessageView::new(message);
    let texts = [
        Some(&*message.id),
        view.correlation_id(),
        view.header(REPLAY_OF),
        view.header(ORIGINAL_ID),
        view.group_id().filter(|it| !it.is_empty()),
        (message.origin.as_ref().map(|it| &*it.scheduled_id)).filter(|it| !it.is_empty()),
    ];
    let texts = texts.into_iter().flatten().map(Cow::Borrowed);
    texts.chain(duplicate_key(message))
}

/// A binary key has the form that the AMQP JMS mapping gives a binary id.
fn duplicate_key(message: &Message) -> Option<Cow<'_, str>> {
    let hidden = message.origin.as_ref().map(|it| &*it.duplicate_key);
    if let Some(key) = hidden.filter(|key| !key.is_empty()) {
        return Some(key.into());
    }
    Some(match MessageView::new(message).property(DUPLICATE_KEY)? {
        Property::Header(key) => key.into(),
        Property::Typed(Primitive::Text(key)) => key.read(),
        Property::Typed(Primitive::Long(key)) => key.to_string().into(),
        Property::Typed(Primitive::Bytes(key)) => {
            let mut text = "AMQP_BINARY:".to_owned();
            for byte in key {
                write!(text, "{byte:02X}").expect("a string grows");
            }
            text.into()
        }
        Property::Typed(_) => return None,
    })
}
