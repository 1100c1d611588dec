//! Cuts the content of a large message out of its frame, in chunks, as it arrives.
//!
//! What precedes the content is set aside. When at most one chunk is left, the frame is put together again
//! with only that much content, and is decoded like any other.

use bytes::{Buf, BufMut, BytesMut};
use replicamq_core::{CHUNK_BYTES, Encoding};

use super::format::WireFormat;
use super::read::Reader;
use super::structure::Coded;
use super::{Message, MessageType};
use crate::session::Chunk;

/// Precedes the content, and also the frame.
const LENGTH_BYTES: usize = 4;

#[derive(Debug)]
pub(super) struct Chunked {
    /// The frame from its type up to the length of its content.
    head: Vec<u8>,
    /// The content that is still to come.
    content_bytes: usize,
    /// The rest of the frame after the content.
    tail_bytes: usize,
    begins: Option<Encoding>,
    pub(super) taken_bytes: usize,
}

impl Chunked {
    /// Starts on a frame of `frame_bytes`, whose size and first chunk's worth are at the front of the input.
    /// `None`, with the input untouched, unless it is a message with more than a chunk of content.
    pub(super) fn begin(
        format: WireFormat,
        frame_bytes: usize,
        input: &mut BytesMut,
    ) -> Option<Self> {
        let start = input.get(LENGTH_BYTES..LENGTH_BYTES + CHUNK_BYTES)?;
        let kind = start.first()?.checked_sub(Message::CODE)?;
        let mut reader = Reader::new(format, start);
        // Reading stops inside the content. The cache is left alone until the frame is decoded.
        drop(reader.frame());
        let (from_end, content_bytes) = reader.content?;
        let head_bytes = start.len() - from_end;
        let tail_bytes = (frame_bytes - head_bytes).checked_sub(content_bytes)?;
        if kind > MessageType::Blob as u8 || content_bytes <= CHUNK_BYTES {
            return None;
        }
        let is_text = kind == MessageType::Text as u8;
        let head = start.get(..head_bytes - LENGTH_BYTES)?.to_vec();
        input.advance(LENGTH_BYTES + head_bytes);
        Some(Self {
            head,
            content_bytes,
            tail_bytes,
            begins: Some(if is_text {
                Encoding::JavaText
            } else {
                Encoding::Plain
            }),
            taken_bytes: 0,
        })
    }

    /// Whether a further chunk is to be cut.
    pub(super) fn has_more(&self) -> bool {
        self.content_bytes > CHUNK_BYTES
    }

    pub(super) fn take(&mut self, input: &mut BytesMut) -> Option<Chunk> {
        if !self.has_more() || input.len() < CHUNK_BYTES {
            return None;
        }
        self.content_bytes -= CHUNK_BYTES;
        self.taken_bytes += CHUNK_BYTES;
        Some(Chunk {
            begins: self.begins.take(),
            data: input.split_to(CHUNK_BYTES).freeze(),
        })
    }

    /// Puts the start of the shortened frame back in front of the input.
    pub(super) fn restore(self, input: &mut BytesMut) {
        let frame_bytes = self.head.len() + LENGTH_BYTES + self.content_bytes + self.tail_bytes;
        let mut frame = BytesMut::new();
        frame.put_uint(frame_bytes as u64, LENGTH_BYTES);
        frame.put_slice(&self.head);
        frame.put_uint(self.content_bytes as u64, LENGTH_BYTES);
        frame.put_slice(input);
        *input = frame;
    }
}
