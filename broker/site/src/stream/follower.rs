//! The standby site's end: subscribes, commits what it receives to its own log, and acknowledges it.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::site::v1::stream_message::Kind;
use replicamq_proto::site::v1::{
    CopyRecord, SnapshotProgress, StreamAck, StreamData, StreamMessage,
};
use replicamq_proto::store::v1::{Batch, Op};

use super::copy::{self, InvalidData, StoredCopy};
use super::keys::{self, COPY_KEY};
use super::{Context, Effect, Limits, Phase, Status, WINDOW_MESSAGES};

/// The largest entry that the log accepts.
const BATCH_BYTES_MAX: usize = 64 << 20;

/// An install reads the next page while this many moved pages are uncommitted.
const MOVES_IN_FLIGHT: usize = 4;

/// While the primary is idle, the time of its heartbeats is stored at this interval.
const AS_OF_STORE_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(super) struct Follower {
    committed: CopyRecord,
    proposals: VecDeque<Proposal>,
    /// Uncommitted proposals from before the last reset.
    obsolete: usize,
    /// `as_of_unix_ms` in the last proposal.
    stored_as_of_ms: u64,
    session: Option<Session>,
    last_session: u64,
    sent_ms: Option<u64>,
    install: Install,
    /// How many of the latest proposals only move staged pages.
    consecutive_moves: usize,
    report: Option<LagReport>,
    is_diverged: bool,
    /// Why data was last rejected, until the copy advances.
    rejected: Option<InvalidData>,
    /// The keys that mark this store as salvaged, until a snapshot has replaced it.
    salvage_markers: Vec<Bytes>,
    /// Neither the position nor an incomplete snapshot can be continued.
    needs_snapshot: bool,
}

#[derive(Debug)]
struct Proposal {
    record: CopyRecord,
    /// The number of messages that its commit acknowledges.
    messages: u64,
}

/// Starts only when no proposal of an earlier session is uncommitted.
#[derive(Debug, Default)]
struct Session {
    /// Messages that are not proposed yet, with their sizes.
    inbox: VecDeque<(StreamData, usize)>,
    inbox_bytes: usize,
    /// Message counts: `acknowledged <= committed <= received`.
    received: u64,
    committed: u64,
    acknowledged: u64,
}

#[derive(Debug, Default)]
enum Install {
    #[default]
    Idle,
    Loading {
        token: u64,
    },
    Loaded {
        pairs: Vec<(Bytes, Bytes)>,
        more: bool,
    },
}

/// The primary's own measurement, which does not depend on the sites' clocks agreeing.
#[derive(Debug, Clone, Copy)]
struct LagReport {
    lag_ms: u64,
    lag_bytes: u64,
    /// Set by the next poll.
    received_ms: Option<u64>,
}

impl Follower {
    pub(super) fn new(committed: CopyRecord, salvage_markers: Vec<Bytes>) -> Self {
        Self {
            stored_as_of_ms: committed.as_of_unix_ms,
            committed,
            needs_snapshot: !salvage_markers.is_empty(),
            salvage_markers,
            ..Self::default()
        }
    }

    /// Starts again from `record`. The returned operations store it and delete any staged keys.
    pub(super) fn reset(&mut self, record: CopyRecord) -> Vec<Op> {
        let mut ops = vec![match record.position {
            Some(_) => keys::put_record(COPY_KEY, &record),
            None => keys::delete(Bytes::from_static(COPY_KEY)),
        }];
        if let StoredCopy::Staging | StoredCopy::Installing = StoredCopy::of(self.proposed()) {
            ops.push(keys::delete_staged(keys::FIRST, None));
        }
        ops.extend(self.salvage_markers.drain(..).map(keys::delete));
        *self = Self {
            obsolete: self.obsolete + self.proposals.len(),
            last_session: self.last_session,
            ..Self::new(record, Vec::new())
        };
        ops
    }

    pub(super) fn committed(&self) -> &CopyRecord {
        &self.committed
    }

    fn proposed(&self) -> &CopyRecord {
        let last = self.proposals.back();
        last.map_or(&self.committed, |proposal| &proposal.record)
    }

    pub(super) fn is_salvaged(&self) -> bool {
        !self.salvage_markers.is_empty()
    }

    pub(super) fn is_settled(&self) -> bool {
        self.proposals.is_empty() && self.committed.install_cursor.is_none()
    }

    pub(super) fn disconnect(&mut self) {
        self.session = None;
        self.sent_ms = None;
    }

    pub(super) fn received(&mut self, id: u64, kind: Kind, limits: &Limits) {
        let Some(session) = self.session.as_mut().filter(|_| id == self.last_session) else {
            return;
        };
        match kind {
            Kind::Data(data) => {
                let is_full = session.inbox.len() >= WINDOW_MESSAGES
                    || session.inbox_bytes > limits.window_bytes + 2 * BATCH_BYTES_MAX;
                if is_full || data.index != session.received {
                    self.session = None;
                    return;
                }
                self.is_diverged = false;
                self.report = Some(LagReport {
                    lag_ms: data.lag_ms,
                    lag_bytes: data.lag_bytes,
                    received_ms: None,
                });
                let bytes = data.encoded_len();
                session.received += 1;
                session.inbox_bytes += bytes;
                session.inbox.push_back((data, bytes));
            }
            Kind::Refusal(refusal) => {
                self.is_diverged = refusal.is_diverged;
                self.session = None;
            }
            Kind::Subscribe(_) | Kind::Ack(_) => {}
        }
    }

    pub(super) fn loaded(&mut self, loaded: u64, pairs: Vec<(Bytes, Bytes)>, more: bool) {
        if matches!(self.install, Install::Loading { token } if token == loaded) {
            self.install = Install::Loaded { pairs, more };
        }
    }

    pub(super) fn proposal_committed(&mut self) {
        if self.obsolete > 0 {
            self.obsolete -= 1;
        } else if let Some(proposal) = self.proposals.pop_front() {
            self.commit(proposal);
        }
    }

    fn commit(&mut self, proposal: Proposal) {
        self.committed = proposal.record;
        if let Some(session) = &mut self.session {
            session.committed += proposal.messages;
        }
    }

    pub(super) fn poll(&mut self, is_connected: bool, context: &mut Context<'_>) {
        if let Some(report) = &mut self.report {
            report.received_ms.get_or_insert(context.turn.monotonic_ms);
        }
        if context.turn.accepts && self.advance_install(context) {
            if context.turn.has_space {
                self.drain_inbox(context);
            }
            self.advance_install(context);
        }
        if is_connected {
            self.report_progress(context);
        }
    }

    /// Returns whether received data may be proposed now. During an install that is only right after a page was moved,
    /// because the read of the next page must see all copied operations.
    fn advance_install(&mut self, context: &mut Context<'_>) -> bool {
        let Some(cursor) = self.proposed().install_cursor.clone() else {
            return true;
        };
        let may_read = self.proposals.len() <= self.consecutive_moves.min(MOVES_IN_FLIGHT);
        self.install = match std::mem::take(&mut self.install) {
            Install::Idle if may_read => Install::Loading {
                token: context.load(keys::staged_range(cursor)),
            },
            Install::Loaded { pairs, more } => {
                let mut record = self.proposed().clone();
                self.consecutive_moves += 1;
                let ops = copy::install(&mut record, pairs, more);
                let batch = encode(ops, &record);
                let messages = 0;
                self.propose(batch, Proposal { record, messages }, context);
                return true;
            }
            waiting @ (Install::Idle | Install::Loading { .. }) => waiting,
        };
        false
    }

    /// Stops after one batch, so that the log's capacity and the free space are checked for each. An install rarely
    /// admits received data, and must take all of it to keep up.
    fn drain_inbox(&mut self, context: &mut Context<'_>) {
        let (before, is_installing) = (
            self.proposals.len(),
            self.proposed().install_cursor.is_some(),
        );
        let error = loop {
            match self.propose_received(context) {
                Ok(true) if is_installing || self.proposals.len() == before => {}
                Ok(_) => return,
                Err(error) => break error,
            }
        };
        self.session = None;
        self.report = None;
        self.needs_snapshot = true;
        if self.rejected.replace(error) != Some(error) {
            let note = format!(
                "rejected a message from the primary site, because {error}; requesting a snapshot"
            );
            context.effects.push(Effect::Note(note));
        }
    }

    /// Makes one batch of the oldest messages. Returns whether there were any.
    fn propose_received(&mut self, context: &mut Context<'_>) -> Result<bool, InvalidData> {
        let mut record = self.proposed().clone();
        let Some(session) = &mut self.session else {
            return Ok(false);
        };
        let (mut ops, mut messages, mut total) = (Vec::new(), 0, 0);
        while let Some((data, bytes)) = session.inbox.pop_front_if(|(data, bytes)| {
            let fits = messages == 0 || total + *bytes <= context.limits.message_bytes;
            fits && !(data.starts_snapshot && record.install_cursor.is_some())
        }) {
            session.inbox_bytes -= bytes;
            total += bytes;
            messages += 1;
            self.needs_snapshot &= !data.starts_snapshot;
            copy::apply(&mut record, data, &mut ops)?;
        }
        if messages == 0 {
            return Ok(false);
        }
        let is_intact = !self.needs_snapshot && record.snapshot.is_none();
        if is_intact {
            ops.extend(self.salvage_markers.iter().cloned().map(keys::delete));
        }
        if !ops.is_empty() || self.must_store(&record) {
            let batch = encode(ops, &record);
            if batch.len() > BATCH_BYTES_MAX {
                return Err(InvalidData::TooLarge);
            }
            self.rejected = None;
            self.consecutive_moves = 0;
            if is_intact {
                self.salvage_markers.clear();
            }
            self.propose(batch, Proposal { record, messages }, context);
        } else if let Some(last) = self.proposals.back_mut() {
            last.record = record;
            last.messages += messages;
        } else {
            self.commit(Proposal { record, messages });
        }
        Ok(true)
    }

    /// False for most heartbeats, which change only the time.
    fn must_store(&self, record: &CopyRecord) -> bool {
        let proposed = self.proposed();
        record.position != proposed.position
            || record.snapshot != proposed.snapshot
            || record.as_of_unix_ms.abs_diff(self.stored_as_of_ms) >= AS_OF_STORE_MS
    }

    fn propose(&mut self, batch: Bytes, proposal: Proposal, context: &mut Context<'_>) {
        let state = StoredCopy::of(&proposal.record);
        if state != StoredCopy::of(self.proposed()) {
            let note = match state {
                StoredCopy::Absent | StoredCopy::Incomplete => {
                    "receiving the first snapshot from the primary site"
                }
                StoredCopy::Staging => {
                    "receiving a new snapshot; the last consistent state is kept until it is complete"
                }
                StoredCopy::Installing => "snapshot received; installing it",
                StoredCopy::Consistent => "snapshot complete; following the primary site's log",
            };
            context.effects.push(Effect::Note(note.to_owned()));
        }
        self.stored_as_of_ms = proposal.record.as_of_unix_ms;
        self.proposals.push_back(proposal);
        context.effects.push(Effect::Propose(batch));
    }

    fn report_progress(&mut self, context: &mut Context<'_>) {
        let is_due = context.has_elapsed(self.sent_ms, context.limits.heartbeat_ms);
        if self.session.is_none() && is_due && self.proposals.is_empty() {
            self.last_session += 1;
            self.session = Some(Session::default());
        }
        let session = self.session.as_mut();
        let Some(session) = session.filter(|it| is_due || it.acknowledged < it.committed) else {
            return;
        };
        let mut record = self.committed.clone();
        let kind = if session.received == 0 {
            if self.needs_snapshot {
                // The primary cannot resume a snapshot without a position, so it starts a new one.
                record.snapshot = Some(SnapshotProgress::default());
            }
            Kind::Subscribe(record)
        } else {
            session.acknowledged = session.committed;
            Kind::Ack(StreamAck {
                count: session.committed,
                record: Some(record),
            })
        };
        self.sent_ms = Some(context.turn.monotonic_ms);
        context.effects.push(Effect::Send(StreamMessage {
            session: self.last_session,
            kind: Some(kind),
        }));
    }

    pub(super) fn status(&self, monotonic_ms: u64, unix_ms: u64, limits: &Limits) -> Status {
        let mut status = copy::status(&self.committed);
        let is_subscribed = self.session.as_ref().is_some_and(|it| it.received > 0);
        if let Some(report) = self.report {
            let silence_ms = monotonic_ms.saturating_sub(report.received_ms.unwrap_or(u64::MAX));
            (status.lag_ms, status.lag_bytes) = (report.lag_ms, report.lag_bytes);
            if !is_subscribed || silence_ms > 2 * limits.heartbeat_ms {
                status.lag_ms = status.lag_ms.saturating_add(silence_ms);
            }
        } else if let Some(as_of) = status.as_of_unix_ms {
            status.lag_ms = unix_ms.saturating_sub(as_of);
        }
        if self.is_diverged {
            status.phase = Phase::Diverged;
        } else if !is_subscribed && status.phase != Phase::Installing {
            status.phase = Phase::Disconnected;
        }
        status
    }
}

fn encode(mut ops: Vec<Op>, record: &CopyRecord) -> Bytes {
    ops.push(keys::put_record(COPY_KEY, record));
    Batch { ops }.encode_to_vec().into()
}
