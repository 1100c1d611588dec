//! Collects the transfer frames of one delivery, and passes a large payload to the core in chunks.

use bytes::{Bytes, BytesMut};
use replicamq_core::{CHUNK_BYTES, Command, Compatibility, Encoding, Send};

use super::sections::Payload;
use super::{Invalid, project};
use crate::session::{Chunk, WHOLE_FRAME_BYTES_MAX};

/// A message that has begun to arrive.
#[derive(Debug, Default)]
pub(crate) struct Incoming {
    /// The payload of the only frame so far, which needs no copy.
    single: Bytes,
    /// Otherwise, the bytes that have not gone to the core.
    joined: BytesMut,
    upload: Option<Upload>,
    total_bytes: u64,
}

/// A smaller payload is copied, so that it does not keep a much larger frame in memory.
const SHARED_BYTES_MIN: usize = 4 << 10;

/// A payload of which at least one chunk has gone to the core.
#[derive(Debug)]
struct Upload {
    /// The message up to the payload's four-byte length.
    head: BytesMut,
    /// The length of the payload without those chunks.
    left_bytes: usize,
}

impl Incoming {
    /// Adds the payload of a transfer frame. `may_stream` allows an upload to begin; the core keeps one for each
    /// connection.
    pub(crate) fn push(
        &mut self,
        payload: Bytes,
        may_stream: bool,
        commands: &mut Vec<Command>,
    ) -> Result<(), Invalid> {
        let is_first = self.total_bytes == 0;
        self.total_bytes += payload.len() as u64;
        if is_first && payload.len() <= CHUNK_BYTES {
            self.single = if payload.len() < SHARED_BYTES_MIN {
                Bytes::copy_from_slice(&payload)
            } else {
                payload
            };
            return Ok(());
        }
        self.joined
            .extend_from_slice(&std::mem::take(&mut self.single));
        self.joined.extend_from_slice(&payload);
        let mut begins = None;
        if may_stream && self.upload.is_none() {
            self.upload = self.begin_upload();
            begins = Some(Encoding::Plain);
        }
        while let Some(upload) = &mut self.upload
            && upload.left_bytes > CHUNK_BYTES
            && self.joined.len() >= CHUNK_BYTES
        {
            upload.left_bytes -= CHUNK_BYTES;
            let (begins, data) = (begins.take(), self.joined.split_to(CHUNK_BYTES).freeze());
            Chunk { begins, data }.hand_over(commands);
        }
        if self.held_bytes() > WHOLE_FRAME_BYTES_MAX {
            return Err(Invalid::TooLarge);
        }
        Ok(())
    }

    fn begin_upload(&mut self) -> Option<Upload> {
        let payload = Payload::find(&self.joined)?;
        if payload.length <= CHUNK_BYTES || payload.rest.len() < CHUNK_BYTES {
            return None;
        }
        let (left_bytes, head_bytes) = (payload.length, self.joined.len() - payload.rest.len());
        // A copy, so that the head does not keep the memory of the first chunks.
        let mut head = BytesMut::from(&*self.joined.split_to(head_bytes));
        head.truncate(head_bytes - size_of::<u32>());
        Some(Upload { head, left_bytes })
    }

    /// Whether this message occupies the connection's upload.
    pub(crate) fn is_streaming(&self) -> bool {
        self.upload.is_some()
    }

    /// The bytes that are in memory.
    pub(crate) fn held_bytes(&self) -> usize {
        let head_bytes = self.upload.as_ref().map_or(0, |it| it.head.len());
        self.single.len() + self.joined.len() + head_bytes
    }

    /// The send of the complete message, without a transaction or receipt. Without a `target`, the message's own
    /// address counts.
    pub(crate) fn finish(
        self,
        target: Option<&str>,
        unix_ms: u64,
        compatibility: Compatibility,
    ) -> Result<Send, Invalid> {
        let is_streamed = self.upload.is_some();
        let bytes = match self.upload {
            // It is put together as if the payload were only what is left of it.
            Some(Upload {
                mut head,
                left_bytes,
            }) => {
                bytes::BufMut::put_uint(&mut head, left_bytes as u64, size_of::<u32>());
                head.extend_from_slice(&self.joined);
                head.freeze()
            }
            None if self.joined.is_empty() => self.single,
            None => self.joined.freeze(),
        };
        project::send(&bytes, is_streamed, target, unix_ms, compatibility)
    }
}
