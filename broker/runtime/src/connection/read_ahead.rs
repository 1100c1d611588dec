//! Input that is read from a throttled client before its session may process it.
//!
//! A client that closes its socket loses what is still in its send buffer, as soon as a heartbeat or receipt causes a
//! reset. Reading ahead empties that buffer.

use std::io;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::carrier::Carrier;

const STEP_BYTES: u32 = 16 << 10;

/// Linux's largest default send buffer.
const BYTES_MAX: usize = 4 << 20;

#[derive(Default)]
pub(super) struct ReadAhead {
    input: BytesMut,
    memory: Vec<OwnedSemaphorePermit>,
    /// The last read stopped for lack of memory, so the client may have more.
    pub(super) is_full: bool,
}

impl ReadAhead {
    pub(super) fn is_empty(&self) -> bool {
        self.input.is_empty()
    }

    pub(super) fn fill(&mut self, stream: &mut Carrier, share: &Arc<Semaphore>) -> io::Result<()> {
        while self.input.len() < BYTES_MAX
            && let Ok(memory) = Arc::clone(share).try_acquire_many_owned(STEP_BYTES)
        {
            let count = stream.read(&mut self.input, STEP_BYTES as usize)?;
            self.memory.push(memory);
            self.release_memory();
            if count.unwrap_or(0) == 0 {
                self.is_full = false;
                return Ok(());
            }
        }
        self.is_full = true;
        Ok(())
    }

    /// Moves up to `bytes_max` into `output`, and returns the count.
    pub(super) fn take(&mut self, output: &mut BytesMut, bytes_max: usize) -> usize {
        let count = self.input.len().min(bytes_max);
        output.extend_from_slice(&self.input[..count]);
        self.input.advance(count);
        self.release_memory();
        count
    }

    fn release_memory(&mut self) {
        self.memory
            .truncate(self.input.len().div_ceil(STEP_BYTES as usize));
        if self.input.is_empty() {
            self.input = BytesMut::new();
        }
    }
}
