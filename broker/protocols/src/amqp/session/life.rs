//! Timeouts, heartbeats, and the memory for messages that have not arrived completely.

use bytes::BytesMut;
use replicamq_core::CHUNK_BYTES;

use super::{LinkId, Phase, Session};
use crate::amqp::error::{Error, condition};
use crate::amqp::frame;
use crate::session::{Flow, SessionConfig, WHOLE_FRAME_BYTES_MAX, earliest};

/// A message that is streamed to the core holds a chunk and the sections before its body.
const STREAMED_BYTES_MAX: usize = CHUNK_BYTES + (128 << 10);

/// The input that belongs to incomplete frames and deliveries.
#[derive(Debug, Default)]
pub(super) struct Unfinished {
    /// The memory of incomplete deliveries, over all links.
    pub(super) held_bytes: usize,
    /// The link that has the connection's one upload in the core.
    pub(super) streaming: Option<LinkId>,
    /// The size of the incomplete frame, if it is known.
    pub(super) frame_bytes: usize,
    /// Since when all this has been large without a chunk or a message being completed.
    large_since_ms: Option<u64>,
}

impl Unfinished {
    pub(super) fn note(&mut self, flow: Flow, input: &[u8], large_bytes: usize, now_ms: u64) {
        let is_read = flow == Flow::Read;
        self.frame_bytes = if is_read && input.len() >= frame::HEARTBEAT.len() {
            frame::size(input)
        } else {
            0
        };
        if is_read && self.held_bytes + input.len() >= large_bytes {
            self.large_since_ms.get_or_insert(now_ms);
        } else {
            self.large_since_ms = None;
        }
    }

    pub(super) fn progress(&mut self) {
        self.large_since_ms = None;
    }

    pub(super) fn exceeds_chunk(&self) -> bool {
        self.held_bytes > STREAMED_BYTES_MAX
    }

    /// A delivery does not announce its size. So there are only two steps, and a connection waits for the
    /// second while it holds no more than the first.
    pub(super) fn room(&self, config: &SessionConfig) -> usize {
        let messages = match self.large_since_ms {
            None => return 0,
            Some(_) if self.exceeds_chunk() => WHOLE_FRAME_BYTES_MAX,
            Some(_) => STREAMED_BYTES_MAX,
        };
        messages + config.amqp.frame_bytes_max as usize
    }
}

impl Session {
    pub(super) fn next_deadline(&self) -> Option<u64> {
        match self.phase {
            Phase::Closed | Phase::Connecting => None,
            Phase::Opened | Phase::Leaving => {
                let due = [
                    self.pulse.beat_due_ms(),
                    self.silent_at_ms(),
                    self.large_due_ms(),
                ];
                earliest(due)
            }
            _ => Some(self.opened_ms.saturating_add(self.config.connect_ms_max)),
        }
    }

    fn silent_at_ms(&self) -> Option<u64> {
        self.pulse.silent_at_ms().filter(|_| self.intake.is_read())
    }

    fn large_due_ms(&self) -> Option<u64> {
        let since_ms = self.unfinished.large_since_ms?;
        Some(since_ms.saturating_add(self.config.large_frame_ms_max))
    }

    pub(super) fn check_deadlines(&mut self, now_ms: u64, write: &mut BytesMut) {
        let is_due = |at_ms: Option<u64>| at_ms.is_some_and(|at_ms| at_ms <= now_ms);
        let Some(deadline_ms) = self.next_deadline().filter(|at_ms| *at_ms <= now_ms) else {
            return;
        };
        if self.pulse.overslept(deadline_ms, now_ms) {
            self.pulse.received(now_ms);
        }
        let text = if self.phase < Phase::Opened {
            let limit_ms = self.config.connect_ms_max;
            format!("no open frame within {limit_ms} ms, the connect_timeout of this broker")
        } else if is_due(self.large_due_ms()) {
            let limit_ms = self.config.large_frame_ms_max;
            if self.intake.is_roomless() {
                format!("no memory for a large message within {limit_ms} ms: send fewer at a time")
            } else {
                format!("a large message was not completed within {limit_ms} ms")
            }
        } else if is_due(self.silent_at_ms()) {
            let silence_ms = self.pulse.silence_ms(now_ms);
            // rhea reconnects after no other condition.
            let text = format!("idle timeout: no frame for {silence_ms} ms");
            return self.fail(Error::new(condition::CONNECTION_FORCED, text), write);
        } else {
            if is_due(self.pulse.beat_due_ms()) {
                if write.is_empty() {
                    write.extend_from_slice(&frame::HEARTBEAT);
                }
                self.pulse.sent(now_ms);
            }
            return;
        };
        self.fail(Error::new(condition::RESOURCE_LIMIT_EXCEEDED, text), write);
    }
}
