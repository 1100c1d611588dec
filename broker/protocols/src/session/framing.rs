//! Cuts a part of an external body into frames, for a protocol that limits their size.

use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};
use replicamq_core::{CHUNK_BYTES, Conversion};

/// Splits the body of a [`Gap`](super::Gap) into frames as it is written.
#[derive(Debug, Clone)]
pub struct Framing {
    /// Starts each frame. Its first four bytes are replaced by the frame's size.
    header: Bytes,
    payload_bytes: u64,
    /// The part of the converted body that is to be written.
    part: Range<u64>,
    /// How much of the converted body has passed.
    position: u64,
}

impl Framing {
    pub(crate) fn new(header: Bytes, payload_bytes: u64, part: Range<u64>) -> Self {
        Self {
            header,
            payload_bytes,
            part,
            position: 0,
        }
    }

    /// The index of the chunk to begin with. A body that is converted must be read from its start.
    pub fn seek(&mut self, conversion: Conversion) -> u64 {
        if conversion != Conversion::None {
            return 0;
        }
        let index = self.part.start / CHUNK_BYTES as u64;
        self.position = index * CHUNK_BYTES as u64;
        index
    }

    /// Whether the rest of the body is not needed.
    pub fn is_complete(&self) -> bool {
        self.position >= self.part.end
    }

    /// Takes the next piece of the converted body.
    pub fn put(&mut self, mut piece: &[u8], out: &mut BytesMut) {
        while !piece.is_empty() && !self.is_complete() {
            let offset = self.position.checked_sub(self.part.start);
            let into_frame = offset.map(|offset| offset % self.payload_bytes);
            let run = match into_frame {
                None => self.part.start - self.position,
                Some(into) => (self.payload_bytes - into).min(self.part.end - self.position),
            };
            if into_frame == Some(0) {
                out.put_uint(self.header.len() as u64 + run, size_of::<u32>());
                out.put_slice(self.header.get(size_of::<u32>()..).unwrap_or_default());
            }
            let (now, later) =
                piece.split_at(usize::try_from(run).unwrap_or(usize::MAX).min(piece.len()));
            if offset.is_some() {
                out.put_slice(now);
            }
            self.position += now.len() as u64;
            piece = later;
        }
    }
}
