//! Heartbeats while a connection waits for something other than its client.
//!
//! A heartbeat says only that the process is running, so it needs no lease and may overtake
//! frames that wait for one. It must never land inside a frame or ahead of the handshake. A master
//! that stays without a quorum steps down, which closes its connections and ends the heartbeats. If the
//! node's thread hangs instead, connections on I/O threads fall silent, so that their clients fail over.

use std::io;
use std::pin::pin;

use bytes::BytesMut;

use super::{Carrier, Conversation, End};
use replicamq_transport::clock;

const STOMP_HEARTBEAT: &[u8] = b"\n";

/// The state of a connection's output, as far as heartbeats depend on it.
#[derive(Debug, Default)]
pub(super) struct KeepAlive {
    /// `None` until a handshake that negotiated heartbeats has been written.
    due_ms: Option<u64>,
    /// Bytes at the front of the output that must be written before the next known frame boundary.
    unfinished_bytes: usize,
}

impl KeepAlive {
    /// The output so far has moved to `wire`, so what follows starts at a frame boundary.
    pub(super) fn restart(&mut self) {
        self.unfinished_bytes = 0;
    }
}

impl Conversation<'_> {
    /// Writes as much of the output as the socket accepts, and returns whether that was all of it.
    /// The caller has checked the lease.
    pub(super) fn write_some(&mut self) -> io::Result<bool> {
        let is_complete = self
            .stream
            .write(self.wire.as_mut().unwrap_or(&mut self.out.write))?;
        if self.wire.is_none() {
            self.keep_alive.unfinished_bytes = self.out.write.len();
        }
        self.schedule_keep_alive();
        Ok(is_complete)
    }

    /// Writes the next part of a frame without copying it, as far as that needs no waiting. Returns the bytes written.
    pub(super) fn write_borrowed(&mut self, part: &[u8]) -> io::Result<usize> {
        let mut rest = part;
        if self.output().is_empty()
            && self.local.holds_lease()
            && let Carrier::Socket(stream) = &mut self.stream
        {
            stream.write_from(&mut rest)?;
            self.schedule_keep_alive();
        }
        Ok(part.len() - rest.len())
    }

    /// Awaits `work` and sends heartbeats meanwhile. The front of the output may change, so positions in
    /// it do not survive this call.
    pub(super) async fn keeping_alive<T>(
        &mut self,
        work: impl Future<Output = T>,
    ) -> io::Result<T> {
        let mut work = pin!(work);
        loop {
            // `work` is pinned and goes on in the next round; the other arm is only a timer.
            tokio::select! {
                biased;
                done = &mut work => return Ok(done),
                () = clock::until(self.keep_alive.due_ms) => self.send_keep_alive()?,
            }
        }
    }

    /// Runs the session's timers. The session does not know of the heartbeats sent during a wait, so its own is
    /// dropped if it would follow one closely: stomp.py discards the next frame after reading two newlines at once.
    pub(super) async fn tick(&mut self) -> Result<(), End> {
        let from = self.out.write.len();
        self.session
            .tick(clock::monotonic_ms(), &mut self.out.write);
        if from == 0 && self.out.write == STOMP_HEARTBEAT {
            self.out.write.clear();
            self.wait_for_lease().await?;
            if self.out.write.is_empty() && !self.has_just_written() {
                self.out.write = self.heartbeat();
            }
        } else {
            self.enclose(from);
        }
        Ok(())
    }

    /// Whether the last write was less than a quarter of the heartbeat interval ago.
    fn has_just_written(&self) -> bool {
        let interval_ms = self.session.keep_alive_interval_ms().unwrap_or(0);
        let due_ms = self.keep_alive.due_ms.unwrap_or(0);
        due_ms.saturating_sub(clock::monotonic_ms()) > interval_ms - interval_ms / 4
    }

    fn schedule_keep_alive(&mut self) {
        let interval_ms = self.session.keep_alive_interval_ms();
        self.keep_alive.due_ms = interval_ms.map(|ms| clock::monotonic_ms().saturating_add(ms));
    }

    /// Writes a heartbeat or, inside a frame, more of that frame.
    fn send_keep_alive(&mut self) -> io::Result<()> {
        self.schedule_keep_alive();
        if self.local.is_abandoned() {
            return Ok(());
        }
        if self.wire.is_some() {
            // Inside a frame whose body is being read from the store.
            return if self.local.holds_lease() {
                self.write_some().map(drop)
            } else {
                Ok(())
            };
        }
        let mut front = match self.keep_alive.unfinished_bytes {
            0 => self.heartbeat(),
            bytes if self.local.holds_lease() => self.out.write.split_to(bytes),
            _ => return Ok(()),
        };
        self.stream.write(&mut front)?;
        self.keep_alive.unfinished_bytes = front.len();
        if !front.is_empty() {
            front.unsplit(std::mem::take(&mut self.out.write));
            self.out.write = front;
        }
        Ok(())
    }

    fn heartbeat(&mut self) -> BytesMut {
        let mut frame = BytesMut::new();
        self.session.keep_alive(&mut frame);
        if let Some(websocket) = &self.websocket {
            websocket.send(&mut frame, 0);
        }
        frame
    }
}
