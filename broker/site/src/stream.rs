//! Copies the primary site's store to the standby site: log shipping, snapshots and lag.
//!
//! The standby site subscribes with its stored position. The primary site checks that position against its lineage, and
//! sends the committed entries that follow. If its log no longer has them, it sends a snapshot: pages of the live store,
//! interleaved with the log. A page is never older than the entries sent before it, and store operations are idempotent,
//! so the copy is consistent once the log has caught up with the newest page.

mod copy;
mod follower;
mod keys;
mod lag;
mod lineage;
mod source;
mod tail;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use prost::Message as _;
use replicamq_core::LoadRequest;
use replicamq_core::site::{SALVAGED_PREFIX, format_op};
use replicamq_proto::site::v1::{CopyRecord, Lineage, SourcePosition, StreamMessage};
use replicamq_proto::store::v1::Op;
use replicamq_quorum::{Entry, EpochHistory, Position, Sequence};
use thiserror::Error;

pub(crate) use self::copy::{StoredCopy, stored_copy};
use self::follower::Follower;
pub use self::keys::COPY_KEY;
pub(crate) use self::keys::LINEAGE_KEY;
use self::source::Source;

/// Unacknowledged data messages, however small.
const WINDOW_MESSAGES: usize = 1_024;

/// Sizes and intervals. A single entry or pair may exceed any of the sizes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Sent, and not yet committed by the standby site. The default allows 200 MB/s at a round trip of 80 ms.
    pub window_bytes: usize,
    /// The entries in one message, and in one batch of the standby site.
    pub message_bytes: usize,
    /// Unsent entries in memory. Older ones are read from the log.
    pub tail_bytes: usize,
    pub page_bytes: usize,
    pub page_pairs: usize,
    /// The minimum interval between messages that are not full.
    pub gather_ms: u64,
    pub heartbeat_ms: u64,
    /// A standby site that misses this many of the primary's masterships needs an operator.
    pub lineage_runs: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            window_bytes: 16 << 20,
            message_bytes: 1 << 20,
            tail_bytes: 8 << 20,
            page_bytes: 1 << 20,
            page_pairs: 10_000,
            gather_ms: 20,
            heartbeat_ms: 250,
            lineage_runs: 4_096,
        }
    }
}

/// The node's condition at a call of `Stream::poll`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Turn {
    pub monotonic_ms: u64,
    pub unix_ms: u64,
    /// The log accepts proposals.
    pub accepts: bool,
    /// The disk has space for more copied data.
    pub has_space: bool,
}

/// This site's own log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogState<'a> {
    pub last: Position,
    pub committed: Sequence,
    pub history: &'a EpochHistory,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Answered by `Stream::proposal_committed`, in order.
    Propose(Bytes),
    /// Must see every committed entry. Answered by `Stream::loaded`.
    Load(LoadRequest),
    /// Answered by `Stream::log_read`.
    ReadLog {
        after: Sequence,
        bytes_max: usize,
    },
    Send(StreamMessage),
    Note(String),
}

/// The state of the copy, as either site knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Status {
    pub phase: Phase,
    /// The age of the oldest change that the standby site is not known to have.
    pub lag_ms: u64,
    /// The size of those changes; an estimate for those before the primary's current mastership.
    pub lag_bytes: u64,
    /// The standby site's consistent state.
    pub position: Option<SourcePosition>,
    /// The primary's clock when that state was last known to be current.
    pub as_of_unix_ms: Option<u64>,
    /// The part of an incomplete snapshot that has been copied.
    pub snapshot_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Phase {
    #[default]
    Disconnected,
    Snapshot,
    Installing,
    Streaming,
    /// The primary's lineage does not contain the standby's position. The standby site keeps its data.
    Diverged,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("the site's {0} record is corrupt")]
pub struct DamagedRecord(pub(crate) &'static str);

#[derive(Debug)]
enum Side {
    Idle,
    Source(Box<Source>),
    Follower,
}

/// One master's end of the copy. Inputs are only recorded: all effects come from `Stream::poll`.
///
/// A change of role takes effect at once and disconnects. The caller proposes the returned operations before any later
/// effect, and reconnects only after they are committed.
#[derive(Debug)]
pub struct Stream {
    limits: Limits,
    side: Side,
    lineage: Lineage,
    /// Outlives changes of role, as its proposals and session numbers do.
    follower: Follower,
    is_connected: bool,
    last_token: u64,
}

/// What either side needs during a poll.
struct Context<'a> {
    turn: Turn,
    limits: &'a Limits,
    effects: &'a mut Vec<Effect>,
    last_token: &'a mut u64,
}

impl Context<'_> {
    /// Requests one page, and returns the request's token.
    fn load(&mut self, (from, to): (Bytes, Bytes)) -> u64 {
        *self.last_token += 1;
        self.effects.push(Effect::Load(LoadRequest {
            token: *self.last_token,
            from,
            to,
            pairs_max: self.limits.page_pairs,
            bytes_max: self.limits.page_bytes,
        }));
        *self.last_token
    }

    /// True also if the event has never happened.
    fn has_elapsed(&self, since_ms: Option<u64>, interval_ms: u64) -> bool {
        since_ms.is_none_or(|since_ms| self.turn.monotonic_ms >= since_ms + interval_ms)
    }
}

impl Stream {
    /// An idle stream. `records` are the site's stored records; those of other modules are ignored.
    pub(crate) fn new(limits: Limits, records: &[(Bytes, Bytes)]) -> Result<Self, DamagedRecord> {
        let value = |wanted: &[u8]| {
            let found = records.iter().find(|(key, _)| key == wanted);
            found.map_or(&[][..], |(_, value)| value)
        };
        let mut markers: Vec<Bytes> = records.iter().map(|(key, _)| key.clone()).collect();
        markers.retain(|key| key.starts_with(SALVAGED_PREFIX));
        // A salvaged store may have lost any key, so it continues no earlier state.
        let lineage = if markers.is_empty() {
            value(LINEAGE_KEY)
        } else {
            &[]
        };
        Ok(Self {
            limits,
            side: Side::Idle,
            lineage: Lineage::decode(lineage).map_err(|_| DamagedRecord("lineage"))?,
            follower: Follower::new(copy::decode(value(COPY_KEY))?, markers),
            is_connected: false,
            last_token: 0,
        })
    }

    /// Becomes the source, under a random run id. A standby site must be [promotable](Self::is_promotable).
    ///
    /// Also returns the position from which a site with the same data can follow.
    pub(crate) fn lead(&mut self, nonce: u64, log: LogState<'_>) -> (Vec<Op>, SourcePosition) {
        let mut ops = self.follower.reset(CopyRecord::default());
        lineage::extend(&mut self.lineage, nonce, log, self.limits.lineage_runs);
        ops.push(keys::put_record(LINEAGE_KEY, &self.lineage));
        self.change_side(Side::Source(Box::new(Source::new(nonce, log))));
        let position = SourcePosition {
            run: nonce,
            sequence: log.last.sequence.0,
        };
        (ops, position)
    }

    /// Follows from the stored position. An interrupted install resumes without a link.
    pub(crate) fn follow(&mut self) {
        self.change_side(Side::Follower);
    }

    /// Follows a site whose data at `position` equals this site's.
    pub(crate) fn follow_from(&mut self, position: SourcePosition, unix_ms: u64) -> Vec<Op> {
        let record = CopyRecord {
            position: Some(position),
            as_of_unix_ms: unix_ms,
            ..CopyRecord::default()
        };
        self.restart(record)
    }

    /// Deletes all broker data, and follows from a new snapshot.
    pub(crate) fn discard(&mut self) -> Vec<Op> {
        let mut ops = self.restart(CopyRecord::default());
        ops.extend(keys::delete_live());
        ops.push(format_op());
        ops
    }

    pub(crate) fn stop(&mut self) {
        self.change_side(Side::Idle);
    }

    fn restart(&mut self, record: CopyRecord) -> Vec<Op> {
        self.follow();
        self.lineage = Lineage::default();
        let mut ops = self.follower.reset(record);
        ops.push(keys::delete(Bytes::from_static(LINEAGE_KEY)));
        ops
    }

    fn change_side(&mut self, side: Side) {
        self.set_connected(false);
        self.side = side;
    }

    /// Whether a link is up to a site with the matching role. The sites need not connect at the same moment.
    pub(crate) fn set_connected(&mut self, is_connected: bool) {
        if self.is_connected && !is_connected {
            self.follower.disconnect();
            if let Side::Source(source) = &mut self.side {
                source.disconnect();
            }
        }
        self.is_connected = is_connected;
    }

    /// Reports every entry that this master appends, in order.
    pub(crate) fn appended(&mut self, entries: &[Entry]) {
        if let Side::Source(source) = &mut self.side {
            source.appended(entries);
        }
    }

    pub(crate) fn committed(&mut self, sequence: Sequence) {
        if let Side::Source(source) = &mut self.side {
            source.committed(sequence.0);
        }
    }

    /// The oldest uncommitted [`Effect::Propose`] is committed.
    pub(crate) fn proposal_committed(&mut self) {
        self.follower.proposal_committed();
    }

    pub(crate) fn received(&mut self, message: StreamMessage) {
        let (true, Some(kind)) = (self.is_connected, message.kind) else {
            return;
        };
        match &mut self.side {
            Side::Source(source) => source.received(message.session, kind, &self.lineage),
            Side::Follower => self.follower.received(message.session, kind, &self.limits),
            Side::Idle => {}
        }
    }

    /// Every commit that the read may have seen must have been reported before.
    pub(crate) fn loaded(&mut self, token: u64, pairs: Vec<(Bytes, Bytes)>, more: bool) {
        match &mut self.side {
            Side::Source(source) => source.loaded(token, pairs, more),
            Side::Follower | Side::Idle => self.follower.loaded(token, pairs, more),
        }
    }

    /// `entries` is empty if the log does not reach back to `after`.
    pub(crate) fn log_read(&mut self, after: Sequence, entries: Vec<Entry>) {
        if let Side::Source(source) = &mut self.side {
            source.log_read(after.0, entries);
        }
    }

    /// Call this after inputs and on every tick.
    pub(crate) fn poll(&mut self, turn: Turn, effects: &mut Vec<Effect>) {
        let mut context = Context {
            turn,
            limits: &self.limits,
            effects,
            last_token: &mut self.last_token,
        };
        match &mut self.side {
            Side::Source(source) => source.poll(&mut context),
            Side::Follower => self.follower.poll(self.is_connected, &mut context),
            Side::Idle => {}
        }
    }

    /// The source's last committed entry.
    pub(crate) fn head(&self) -> Option<SourcePosition> {
        match &self.side {
            Side::Source(source) => Some(source.head()),
            Side::Follower | Side::Idle => None,
        }
    }

    /// Whether this site is the source, and its log continues the state at `position`.
    pub(crate) fn contains(&self, position: SourcePosition) -> bool {
        let head = self.head();
        head.is_some_and(|head| lineage::contains(&self.lineage, head, position))
    }

    /// Whether this site has committed a consistent copy that includes `head`.
    pub(crate) fn has_applied(&self, head: SourcePosition) -> bool {
        let position = self.follower.committed().position;
        !self.is_salvaged()
            && position.is_some_and(|own| own.run == head.run && own.sequence >= head.sequence)
    }

    /// Whether the copy may lack keys: the store was salvaged, and no snapshot has replaced it. Cleared by [`Self::lead`].
    pub(crate) fn is_salvaged(&self) -> bool {
        self.follower.is_salvaged()
    }

    /// Whether a snapshot has ever been completed.
    pub(crate) fn has_copy(&self) -> bool {
        self.follower.committed().position.is_some()
    }

    /// Whether the broker's keys hold one state: no first snapshot or install is in progress.
    pub(crate) fn is_consistent(&self) -> bool {
        !matches!(self.side, Side::Follower)
            || (self.has_copy() && self.follower.committed().install_cursor.is_none())
    }

    /// Whether a broker could start from the store now. After a disconnect, a site with a copy gets there by itself.
    pub(crate) fn is_promotable(&self) -> bool {
        self.has_copy() && self.follower.is_settled()
    }

    pub(crate) fn status(&self, monotonic_ms: u64, unix_ms: u64) -> Status {
        match &self.side {
            Side::Source(source) => source.status(monotonic_ms, unix_ms),
            Side::Follower => self.follower.status(monotonic_ms, unix_ms, &self.limits),
            Side::Idle => Status::default(),
        }
    }
}
