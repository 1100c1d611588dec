//! One direction of a TCP connection. Bytes arrive in order and at most once.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

use crate::random::Random;

/// The bytes on their way to one endpoint.
#[derive(Debug, Default)]
pub(crate) struct Socket {
    /// Each with its time of arrival. An empty segment is the end of the stream.
    segments: VecDeque<(u64, Bytes)>,
    /// Nothing arrives before this time.
    stalled_until_us: u64,
    /// Later writes are lost.
    is_cut: bool,
}

impl Socket {
    pub(crate) fn send(&mut self, at_us: u64, bytes: Bytes) {
        if !self.is_cut {
            self.segments.push_back((at_us, bytes));
        }
    }

    /// The reader sees the end of the stream after the bytes that are in flight.
    pub(super) fn close(&mut self, at_us: u64) {
        self.send(at_us, Bytes::new());
        self.is_cut = true;
    }

    /// Loses everything after a random byte of those in flight. The reader notices at `reset_us`,
    /// or never.
    pub(super) fn cut(&mut self, reset_us: Option<u64>, random: &mut Random) {
        if self.is_cut {
            return;
        }
        let kept = random.index(self.segments.len() + 1);
        self.segments.truncate(kept);
        if let Some((_, last)) = self.segments.back_mut() {
            last.truncate(1 + random.index(last.len()));
        }
        if let Some(at_us) = reset_us {
            self.close(at_us);
        }
        self.is_cut = true;
    }

    pub(super) fn stall(&mut self, until_us: u64) {
        self.stalled_until_us = until_us;
    }

    /// When the next segment can be read.
    pub(super) fn readable_us(&self) -> Option<u64> {
        let (at_us, _) = self.segments.front()?;
        Some(self.stalled_until_us.max(*at_us))
    }

    /// When the end of the stream arrives, whether or not the bytes before it are read.
    pub(super) fn closed_us(&self) -> Option<u64> {
        let (at_us, last) = self.segments.back()?;
        last.is_empty().then_some(self.stalled_until_us.max(*at_us))
    }

    /// Appends the bytes that have arrived. Returns false if only the end of the stream is left.
    pub(super) fn read(&mut self, now_us: u64, input: &mut BytesMut) -> bool {
        let before = input.len();
        while self.readable_us().is_some_and(|at_us| at_us <= now_us) {
            let Some((_, bytes)) = self.segments.pop_front_if(|(_, bytes)| !bytes.is_empty())
            else {
                return input.len() > before;
            };
            input.extend_from_slice(&bytes);
        }
        true
    }
}
