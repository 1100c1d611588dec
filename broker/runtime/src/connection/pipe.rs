//! A bounded byte stream in memory, between a tunnel and its OpenWire session.

use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::{Buf, BytesMut};
use tokio::sync::Notify;

/// The capacity of each direction.
const BUFFER_BYTES: usize = 64 << 10;

/// One end of the stream. Dropping it closes both directions, and the other end can still read what was written.
///
/// No method loses bytes when it is cancelled.
#[derive(Debug)]
pub struct Pipe {
    shared: Arc<Shared>,
    /// The index of the buffer that this end reads.
    side: usize,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// For the waiters of each side.
    changed: [Notify; 2],
}

#[derive(Debug, Default)]
struct State {
    buffers: [BytesMut; 2],
    is_closed: bool,
}

impl Pipe {
    /// Two connected ends.
    pub(crate) fn pair() -> (Self, Self) {
        let shared = Arc::new(Shared::default());
        let end = |side| Self {
            shared: Arc::clone(&shared),
            side,
        };
        (end(0), end(1))
    }

    /// Writes all of `output`, and removes the bytes from it as they are written.
    #[cfg(test)]
    pub(crate) async fn send(&self, output: &mut BytesMut) -> io::Result<()> {
        while !self.try_send(output)? {
            self.writable().await;
        }
        Ok(())
    }

    /// Waits for bytes and appends up to 64 KiB to `input`. Returns their number, or 0 at the end of the stream.
    pub async fn receive(&self, input: &mut BytesMut) -> usize {
        loop {
            if let Some(count) = self.try_receive(input, BUFFER_BYTES) {
                return count;
            }
            self.readable().await;
        }
    }

    /// Writes as much as fits, and returns whether that was all.
    pub fn try_send(&self, output: &mut BytesMut) -> io::Result<bool> {
        let mut state = self.state();
        if state.is_closed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let buffer = &mut state.buffers[1 - self.side];
        let count = output.len().min(BUFFER_BYTES - buffer.len());
        buffer.extend_from_slice(&output[..count]);
        output.advance(count);
        drop(state);
        if count > 0 {
            self.wake_other_end();
        }
        Ok(output.is_empty())
    }

    /// Appends up to `bytes_max` to `input`. Returns `None` if nothing has arrived, and 0 at the end of the stream.
    pub fn try_receive(&self, input: &mut BytesMut, bytes_max: usize) -> Option<usize> {
        let mut state = self.state();
        let buffer = &mut state.buffers[self.side];
        let count = buffer.len().min(bytes_max);
        if count == 0 {
            return state.is_closed.then_some(0);
        }
        input.extend_from_slice(&buffer[..count]);
        buffer.advance(count);
        if buffer.is_empty() {
            *buffer = BytesMut::new();
        }
        drop(state);
        self.wake_other_end();
        Some(count)
    }

    /// Waits for bytes or for the end of the stream.
    pub async fn readable(&self) {
        self.wait(|state| !state.buffers[self.side].is_empty())
            .await;
    }

    /// Waits for free space or for the end of the stream.
    pub async fn writable(&self) {
        let has_space = |state: &State| state.buffers[1 - self.side].len() < BUFFER_BYTES;
        self.wait(has_space).await;
    }

    /// Waits until the other end has been dropped.
    pub async fn closed(&self) {
        self.wait(|_| false).await;
    }

    pub(crate) fn unread_bytes(&self) -> usize {
        self.state().buffers[self.side].len()
    }

    async fn wait(&self, is_ready: impl Fn(&State) -> bool) {
        loop {
            // Created first, so that it sees a change that follows the check.
            let changed = pin!(self.shared.changed[self.side].notified());
            {
                let state = self.state();
                if state.is_closed || is_ready(&state) {
                    break;
                }
            }
            changed.await;
        }
        // Two ends that are always ready must not starve other tasks.
        tokio::task::coop::consume_budget().await;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        let state = self.shared.state.lock();
        state.unwrap_or_else(PoisonError::into_inner)
    }

    fn wake_other_end(&self) {
        self.shared.changed[1 - self.side].notify_waiters();
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        self.state().is_closed = true;
        self.wake_other_end();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_writer_waits_for_the_reader_and_its_last_bytes_survive_the_close() {
        let (writer, reader) = Pipe::pair();
        let sent: Vec<u8> = (0..=250).cycle().take(5 * BUFFER_BYTES + 7).collect();
        let mut output = BytesMut::from(&sent[..]);
        assert!(!writer.try_send(&mut output).unwrap());
        assert_eq!(reader.unread_bytes(), BUFFER_BYTES);
        let mut input = BytesMut::new();
        let write = async move { writer.send(&mut output).await.unwrap() };
        let read = async { while reader.receive(&mut input).await > 0 {} };
        tokio::join!(write, read);
        assert_eq!(input, sent);
        assert!(reader.try_send(&mut input).is_err());
    }
}
