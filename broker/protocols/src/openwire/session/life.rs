//! Signs of life in both directions, and the end of who gives none.

use bytes::BytesMut;

use super::exception::{Class, Exception};
use super::{Fault, Phase, Session};
use crate::openwire::KeepAliveInfo;
use crate::session::earliest;

impl Session {
    /// Says why, after which the connection closes.
    pub(super) fn fail(&mut self, fault: Fault, write: &mut BytesMut) {
        if self.phase != Phase::Greeting && !matches!(fault, Fault::RemoteBroker { .. }) {
            let exception = Exception::new(Class::Jms, fault.to_string());
            self.refuse(None, &exception, write);
        }
        self.end(fault);
    }

    pub(super) fn end(&mut self, fault: Fault) {
        self.fault.get_or_insert(fault);
        self.phase = Phase::Closing;
        self.intake.whole();
    }

    /// When [`Session::tick`] has something to do. It changes with every other
    /// call, so ask before each wait.
    pub fn deadline(&self) -> Option<u64> {
        let due = match self.phase {
            Phase::Closing => return None,
            Phase::Greeting => [Some(self.greeting_due_ms()), None, None, None],
            Phase::Opening | Phase::Connecting | Phase::Connected | Phase::Leaving => [
                self.pulse.beat_due_ms(),
                self.silent_at_ms(),
                self.large_due_ms(),
                self.consumers.due_ms(),
            ],
        };
        let replay_due_ms = self.replay.due_ms().filter(|_| self.intake.is_read());
        earliest([
            earliest(due),
            self.bridge_due_ms(),
            self.close_due_ms,
            earliest([replay_due_ms, self.reset_due_ms()]),
        ])
    }

    pub(crate) fn keep_alive_interval_ms(&self) -> Option<u64> {
        self.pulse.beat_interval_ms()
    }

    pub(crate) fn keep_alive(&mut self, write: &mut BytesMut) {
        self.say(&KeepAliveInfo::default(), write);
    }

    fn greeting_due_ms(&self) -> u64 {
        self.opened_ms.saturating_add(self.config.connect_ms_max)
    }

    fn large_due_ms(&self) -> Option<u64> {
        let limit_ms = self.config.large_frame_ms_max;
        Some(self.intake.large_since_ms()?.saturating_add(limit_ms))
    }

    /// See [`crate::session::Session::heard`].
    pub fn heard(&mut self, now_ms: u64) {
        self.pulse.received(now_ms);
    }

    /// See [`crate::session::Session::is_silent`].
    pub fn is_silent(&self, now_ms: u64) -> bool {
        self.pulse.is_silent(now_ms)
    }

    fn silent_at_ms(&self) -> Option<u64> {
        let at_ms = self.pulse.silent_at_ms()?.max(self.silent_from_ms);
        self.intake.is_read().then_some(at_ms)
    }

    /// Does what has fallen due: a sign of life, or the end of a silent connection.
    pub fn tick(&mut self, now_ms: u64, write: &mut BytesMut) {
        let Some(deadline_ms) = self.deadline().filter(|at| *at <= now_ms) else {
            return;
        };
        if self.close_due_ms.is_some_and(|at| at <= now_ms) {
            self.end(Fault::ConnectedTwice);
            return;
        }
        if self.large_due_ms().is_some_and(|at| at <= now_ms) {
            self.fail(self.large_fault(), write);
            return;
        }
        if let Some(due_ms) = self.bridge_due_ms().filter(|at| *at <= now_ms) {
            let limit_ms = due_ms - self.opened_ms;
            self.fail(Fault::BridgeTimeout { limit_ms }, write);
            return;
        }
        if self.phase == Phase::Greeting {
            let limit_ms = self.config.connect_ms_max;
            self.fail(Fault::ConnectTimeout { limit_ms }, write);
            return;
        }
        self.reset_if_due(now_ms);
        if self.intake.is_read() && self.replay.tick(now_ms) {
            self.end_replay(write);
        }
        if self.pulse.overslept(deadline_ms, now_ms) {
            self.pulse.received(now_ms);
        }
        if self.silent_at_ms().is_some_and(|at| at <= now_ms) {
            let silence_ms = self.pulse.silence_ms(now_ms);
            self.fail(Fault::Silent { silence_ms }, write);
        } else if self.pulse.beat_due_ms().is_some_and(|at| at <= now_ms) {
            if write.is_empty() {
                self.keep_alive(write);
            }
            // What waits to be written is as good a sign of life.
            self.pulse.sent(now_ms);
        }
    }

    fn large_fault(&self) -> Fault {
        let bytes = self.config.large_frame_bytes;
        let limit_ms = self.config.large_frame_ms_max;
        if self.intake.is_roomless() {
            Fault::NoRoom {
                bytes,
                limit_ms,
                limit: self.config.large_frames_bytes_max,
            }
        } else {
            Fault::FrameTimeout { bytes, limit_ms }
        }
    }
}
