//! The primary site's end: sends committed entries and snapshot pages within a credit window.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::site::v1::stream_message::Kind;
use replicamq_proto::site::v1::{
    CopyRecord, Lineage, SnapshotPage, SnapshotPair, SourcePosition, StreamAck, StreamData,
    StreamMessage, StreamRefusal,
};
use replicamq_quorum::{Entry, Sequence};

use super::lag::LagMeter;
use super::tail::Tail;
use super::{Context, Effect, LogState, Phase, Status, WINDOW_MESSAGES, copy, keys, lineage};

#[derive(Debug)]
pub(super) struct Source {
    head: SourcePosition,
    tail: Tail,
    meter: LagMeter,
    session: Option<Session>,
    /// The standby site's committed record, as it last reported it.
    standby: CopyRecord,
    is_diverged: bool,
    /// The session to refuse in the next poll.
    refused: Option<u64>,
}

/// One subscription of the standby site.
#[derive(Debug, Default)]
struct Session {
    id: u64,
    /// The last entry sent.
    sent: u64,
    sent_ms: Option<u64>,
    /// The first key of the next snapshot page.
    cursor: Option<Bytes>,
    step: Step,
    /// The number of acknowledged messages, and the sizes of the others.
    acknowledged: u64,
    in_flight: VecDeque<usize>,
    in_flight_bytes: usize,
}

#[derive(Debug, Default)]
enum Step {
    #[default]
    Idle,
    StartSnapshot,
    ReadingLog,
    /// No entry is sent meanwhile: the page might not include it, and the standby would drop it as beyond the cursor.
    LoadingPage {
        token: u64,
    },
    Ready(StreamData),
}

impl Source {
    pub(super) fn new(run: u64, log: LogState<'_>) -> Self {
        let sequence = log.committed.0;
        Self {
            head: SourcePosition { run, sequence },
            tail: Tail::default(),
            meter: LagMeter::new(sequence),
            session: None,
            standby: CopyRecord::default(),
            is_diverged: false,
            refused: None,
        }
    }

    pub(super) fn head(&self) -> SourcePosition {
        self.head
    }

    pub(super) fn disconnect(&mut self) {
        self.session = None;
        self.refused = None;
        self.is_diverged = false;
    }

    pub(super) fn appended(&mut self, entries: &[Entry]) {
        for entry in entries {
            self.tail.push(entry);
        }
    }

    pub(super) fn committed(&mut self, sequence: u64) {
        self.head.sequence = self.head.sequence.max(sequence);
    }

    pub(super) fn received(&mut self, id: u64, kind: Kind, lineage: &Lineage) {
        let session = self.session.as_mut().filter(|session| session.id == id);
        match (kind, session) {
            (Kind::Subscribe(record), None) => self.subscribe(id, record, lineage),
            (Kind::Ack(StreamAck { count, record }), Some(session)) => {
                while session.acknowledged < count
                    && let Some(bytes) = session.in_flight.pop_front()
                {
                    session.acknowledged += 1;
                    session.in_flight_bytes -= bytes;
                }
                self.note_progress(record.unwrap_or_default());
            }
            (Kind::Ack(_), None) => self.refused = Some(id),
            (Kind::Subscribe(_) | Kind::Data(_) | Kind::Refusal(_), _) => {}
        }
    }

    fn subscribe(&mut self, id: u64, record: CopyRecord, lineage: &Lineage) {
        let contains = |position| lineage::contains(lineage, self.head, position);
        self.is_diverged = record.position.is_some_and(|position| !contains(position));
        if self.is_diverged {
            self.session = None;
            self.refused = Some(id);
            return;
        }
        let resumed = match &record.snapshot {
            Some(snapshot) => snapshot
                .position
                .filter(|&SourcePosition { run, sequence }| {
                    let sequence = sequence.max(snapshot.horizon);
                    contains(SourcePosition { run, sequence })
                }),
            None => record.position,
        };
        self.session = Some(Session {
            id,
            sent: resumed.unwrap_or(self.head).sequence,
            cursor: record.snapshot.as_ref().and_then(|it| it.cursor.clone()),
            step: resumed.map_or(Step::StartSnapshot, |_| Step::Idle),
            ..Session::default()
        });
        self.note_progress(record);
    }

    fn note_progress(&mut self, record: CopyRecord) {
        if let Some(position) = record.position {
            self.meter.acknowledge(position.sequence);
        }
        self.standby = record;
    }

    pub(super) fn loaded(&mut self, loaded: u64, pairs: Vec<(Bytes, Bytes)>, more: bool) {
        let Some(session) = &mut self.session else {
            return;
        };
        if !matches!(session.step, Step::LoadingPage { token } if token == loaded) {
            return;
        }
        session.cursor = match pairs.last() {
            Some((key, _)) if more => Some(keys::successor(key)),
            _ => session.cursor.as_deref().and_then(keys::next_range),
        };
        let pair = |(key, value)| SnapshotPair { key, value };
        session.step = Step::Ready(StreamData {
            page: Some(SnapshotPage {
                pairs: pairs.into_iter().map(pair).collect(),
                next: session.cursor.clone(),
                horizon: self.head.sequence,
            }),
            ..StreamData::default()
        });
    }

    pub(super) fn log_read(&mut self, after: u64, mut entries: Vec<Entry>) {
        let Some(session) = &mut self.session else {
            return;
        };
        if !matches!(session.step, Step::ReadingLog) || session.sent != after {
            return;
        }
        entries.retain(|entry| entry.position.sequence.0 <= self.head.sequence);
        for entry in &entries {
            self.meter.observe(entry.batch.len());
        }
        session.step = if entries.is_empty() {
            Step::StartSnapshot
        } else {
            Step::Ready(StreamData {
                batches: entries.into_iter().map(|entry| entry.batch).collect(),
                ..StreamData::default()
            })
        };
    }

    pub(super) fn poll(&mut self, context: &mut Context<'_>) {
        let committed = self.head.sequence;
        for sequence in self.meter.last() + 1..=committed {
            let bytes = self.tail.get(sequence).map_or(0, Bytes::len);
            self.meter.record(bytes, context.turn.monotonic_ms);
        }
        if let Some(session) = self.refused.take() {
            let is_diverged = self.is_diverged;
            let kind = Some(Kind::Refusal(StreamRefusal { is_diverged }));
            let message = StreamMessage { session, kind };
            context.effects.push(Effect::Send(message));
        }
        while let Some(data) = self.next_data(context) {
            self.send(data, context);
        }
        let retained = self.session.as_ref().map(|_| context.limits.tail_bytes);
        self.tail.trim(committed, retained.unwrap_or(0));
    }

    fn next_data(&mut self, context: &mut Context<'_>) -> Option<StreamData> {
        let session = self.session.as_mut()?;
        if session.in_flight.len() >= WINDOW_MESSAGES {
            return None;
        }
        if session.in_flight_bytes < context.limits.window_bytes
            && let Some(data) = session.advance(&self.tail, self.head.sequence, context)
        {
            return Some(data);
        }
        let is_heartbeat_due = context.has_elapsed(session.sent_ms, context.limits.heartbeat_ms);
        is_heartbeat_due.then(StreamData::default)
    }

    fn send(&mut self, mut data: StreamData, context: &mut Context<'_>) {
        let turn = context.turn;
        let status = self.status(turn.monotonic_ms, turn.unix_ms);
        let Some(session) = &mut self.session else {
            return;
        };
        // A heartbeat is still empty here, and takes no credit.
        let bytes = data.encoded_len();
        session.sent += data.batches.len() as u64;
        session.sent_ms = Some(turn.monotonic_ms);
        data.index = session.acknowledged + session.in_flight.len() as u64;
        data.position = Some(SourcePosition {
            run: self.head.run,
            sequence: session.sent,
        });
        let age_ms = self.meter.age_ms(session.sent, turn.monotonic_ms);
        data.as_of_unix_ms = age_ms.map_or(0, |age_ms| turn.unix_ms.saturating_sub(age_ms));
        (data.lag_ms, data.lag_bytes) = (status.lag_ms, status.lag_bytes);
        session.in_flight.push_back(bytes);
        session.in_flight_bytes += bytes;
        self.tail.trim(session.sent, 0);
        context.effects.push(Effect::Send(StreamMessage {
            session: session.id,
            kind: Some(Kind::Data(data)),
        }));
    }

    pub(super) fn status(&self, monotonic_ms: u64, unix_ms: u64) -> Status {
        let mut status = copy::status(&self.standby);
        let acknowledged = status.position.map(|position| position.sequence);
        status.lag_bytes = self.meter.bytes(acknowledged);
        status.lag_ms = self.meter.oldest_ms(monotonic_ms);
        if let (Some(sequence), Some(as_of)) = (acknowledged, status.as_of_unix_ms)
            && self.meter.age_ms(sequence, monotonic_ms).is_none()
        {
            status.lag_ms = status.lag_ms.max(unix_ms.saturating_sub(as_of));
        }
        status.phase = match &self.session {
            None if self.is_diverged => Phase::Diverged,
            None => Phase::Disconnected,
            Some(session) if session.cursor.is_some() => Phase::Snapshot,
            Some(_) => status.phase,
        };
        status
    }
}

impl Session {
    /// Returns the content of the next message, or starts the read that it needs.
    fn advance(
        &mut self,
        tail: &Tail,
        committed: u64,
        context: &mut Context<'_>,
    ) -> Option<StreamData> {
        match &mut self.step {
            Step::ReadingLog | Step::LoadingPage { .. } => None,
            Step::Ready(data) => {
                let data = std::mem::take(data);
                self.step = Step::Idle;
                Some(data)
            }
            Step::StartSnapshot => {
                self.step = Step::Idle;
                self.sent = committed;
                self.cursor = Some(Bytes::from_static(keys::FIRST));
                let note = "sending a snapshot to the standby site".to_owned();
                context.effects.push(Effect::Note(note));
                Some(StreamData {
                    starts_snapshot: true,
                    ..StreamData::default()
                })
            }
            // Entries go before pages, so that a snapshot never depends on the log's retention.
            Step::Idle if self.sent < committed => self.next_entries(tail, committed, context),
            Step::Idle => {
                let token = context.load(keys::page_range(self.cursor.as_ref()?));
                self.step = Step::LoadingPage { token };
                None
            }
        }
    }

    fn next_entries(
        &mut self,
        tail: &Tail,
        committed: u64,
        context: &mut Context<'_>,
    ) -> Option<StreamData> {
        let bytes_max = context.limits.message_bytes;
        if tail.get(self.sent + 1).is_none() {
            self.step = Step::ReadingLog;
            let after = Sequence(self.sent);
            context.effects.push(Effect::ReadLog { after, bytes_max });
            return None;
        }
        let is_due = self.cursor.is_some()
            || tail.bytes() >= bytes_max
            || context.has_elapsed(self.sent_ms, context.limits.gather_ms);
        is_due.then(|| StreamData {
            batches: tail.read(self.sent, committed, bytes_max),
            ..StreamData::default()
        })
    }
}
