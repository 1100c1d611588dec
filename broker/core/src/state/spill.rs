//! The topic messages that wait for non-durable subscribers beyond their buffers in memory.
//!
//! A message is in the [`log`] once, however many subscribers wait for it. Each of them has a [`Spill`], which lists
//! its positions in that log. Nothing here survives the master.

pub(crate) mod log;
pub(crate) mod positions;

use std::collections::BTreeMap;

use crate::policy::pending_max::PendingMax;
use crate::state::connection::Subscription;
use crate::state::queue::feed::Feed;
use crate::state::topic::Topic;
use crate::util::slab::Key;
use log::{Record, SpillLog};
use positions::Positions;

/// The owner of a spill.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subscriber {
    Plain(Key<Subscription>),
    Shared(Key<Feed>),
}

/// When a waiting message may be dropped. A wildcard subscriber can have messages of every class.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Class {
    /// At a pending limit, when the subscriber stalls, and when space runs out.
    Droppable,
    /// Only at a pending limit that the client or a policy has set.
    Limited,
    /// Never.
    Lossless,
}

/// The messages of a spill that have one priority level and one class.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Track {
    pub(crate) level: u8,
    pub(crate) class: Class,
}

/// A number of messages with their sizes, as in [`Record`].
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Amount {
    pub(crate) messages: usize,
    pub(crate) memory_bytes: usize,
    pub(crate) stored_bytes: u64,
}

/// Measures for how long a subscriber has not read.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    /// A number that changes with every delivery and acknowledgement.
    progress: u64,
    idle_ms: u64,
}

impl Activity {
    /// Adds `elapsed_ms` to the idle time, or resets it if `progress` has changed.
    pub(crate) fn observe(&mut self, progress: u64, elapsed_ms: u64) {
        let is_idle = std::mem::replace(&mut self.progress, progress) == progress;
        self.idle_ms = if is_idle {
            self.idle_ms + elapsed_ms
        } else {
            0
        };
    }

    pub(crate) fn idle_ms(&self, progress: u64) -> u64 {
        if progress == self.progress {
            self.idle_ms
        } else {
            0
        }
    }
}

/// The spilled messages of one subscriber. They are newer than those in its buffer.
#[derive(Debug)]
pub(crate) struct Spill {
    /// No track is empty.
    tracks: BTreeMap<Track, Positions>,
    amounts: [Amount; 3],
    /// The topic of the latest message.
    pub(crate) topic: Key<Topic>,
    /// The highest timeout among the policies of its messages.
    pub(crate) timeout_ms: u64,
    /// The highest limit among the policies of its droppable messages.
    pub(crate) bytes_max: u64,
    /// The remaining time for which a large commit suspends the pending limit.
    pub(crate) grace_ms: u64,
    /// The largest transaction since it began. A subscriber that reads may exceed its pending limit by this.
    pub(crate) burst: PendingMax,
    pub(crate) activity: Activity,
    /// Whether the subscriber waits for a read from the store.
    pub(crate) is_loading: bool,
}

impl Spill {
    pub(crate) fn new(topic: Key<Topic>) -> Self {
        Self {
            tracks: BTreeMap::new(),
            amounts: Default::default(),
            topic,
            timeout_ms: 0,
            bytes_max: 0,
            grace_ms: 0,
            burst: PendingMax::default(),
            activity: Activity::default(),
            is_loading: false,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tracks.is_empty()
    }

    /// Appends a position that the subscriber holds in `log`.
    pub(crate) fn push(&mut self, track: Track, position: u64, log: &mut SpillLog) {
        let positions = self.tracks.entry(track).or_default();
        positions.push(position, &mut log.index_bytes);
        let record = log.record(position).expect("it is held");
        let amount = &mut self.amounts[track.class as usize];
        amount.messages += 1;
        amount.memory_bytes += record.memory_bytes as usize;
        amount.stored_bytes += u64::from(record.stored_bytes);
    }

    /// Removes the first position of a track. The caller releases it in `log`.
    pub(crate) fn pop(&mut self, track: Track, log: &mut SpillLog) -> (u64, Record) {
        let positions = self.tracks.get_mut(&track).expect("the track exists");
        let position = positions.pop(&mut log.index_bytes);
        let position = position.expect("no track is empty");
        if positions.first().is_none() {
            self.tracks.remove(&track);
        }
        let record = log.record(position).expect("it is held");
        let amount = &mut self.amounts[track.class as usize];
        amount.messages -= 1;
        amount.memory_bytes -= record.memory_bytes as usize;
        amount.stored_bytes -= u64::from(record.stored_bytes);
        (position, record)
    }

    fn heads(&self) -> impl Iterator<Item = (Track, u64)> {
        let tracks = self.tracks.iter();
        tracks.filter_map(|(track, positions)| Some((*track, positions.first()?)))
    }

    /// The next message to deliver: the oldest of the highest priority.
    pub(crate) fn first(&self) -> Option<(Track, u64)> {
        self.heads()
            .min_by_key(|(track, position)| (track.level, *position))
    }

    /// The oldest message of this class or a weaker one.
    pub(crate) fn oldest(&self, class: Class) -> Option<(Track, u64)> {
        let heads = self.heads().filter(|(track, _)| track.class <= class);
        heads.min_by_key(|(_, position)| *position)
    }

    /// The messages of this class and the weaker ones.
    pub(crate) fn amount(&self, class: Class) -> Amount {
        let amounts = self.amounts[..=class as usize].iter();
        amounts.fold(Amount::default(), |sum, one| Amount {
            messages: sum.messages + one.messages,
            memory_bytes: sum.memory_bytes + one.memory_bytes,
            stored_bytes: sum.stored_bytes + one.stored_bytes,
        })
    }

    /// A bound, at most `limit`, for the positions below `limit`.
    pub(crate) fn end_below(&self, limit: u64) -> u64 {
        let ends = self.tracks.values().map(|track| track.end_below(limit));
        ends.max().unwrap_or(0)
    }

    pub(crate) fn into_positions(self) -> impl Iterator<Item = Positions> {
        self.tracks.into_values()
    }
}
