//! Splits messages into frames, and joins them again.

use std::iter;

use bytes::{Bytes, BytesMut};
use replicamq_proto::site_link::v1::frame::Kind;
use replicamq_proto::site_link::v1::{Frame, Piece};

pub(super) fn frame(kind: Kind) -> Frame {
    Frame { kind: Some(kind) }
}

/// Yields at least one piece, without copying.
pub(crate) fn split(message: Bytes, piece_bytes: usize) -> impl Iterator<Item = Piece> {
    let mut unsent = Some(message);
    iter::from_fn(move || {
        let mut rest = unsent.take()?;
        let data = rest.split_to(rest.len().min(piece_bytes));
        let remaining = rest.len() as u64;
        unsent = (remaining > 0).then_some(rest);
        Some(Piece { data, remaining })
    })
}

/// The message that is being received.
#[derive(Debug)]
pub(crate) struct Assembler {
    bytes_max: usize,
    received: BytesMut,
    remaining: u64,
}

impl Assembler {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            received: BytesMut::new(),
            remaining: 0,
        }
    }

    /// Returns the message that this piece completes. An oversized message fails at its first piece.
    pub(crate) fn push(&mut self, piece: Piece) -> Result<Option<Bytes>, String> {
        let announced = piece.remaining.saturating_add(piece.data.len() as u64);
        if self.remaining == 0 {
            let limit = self.bytes_max;
            let size = usize::try_from(announced)
                .ok()
                .filter(|size| *size <= limit);
            let size = size.ok_or_else(|| {
                format!("a message of {announced} bytes exceeds the limit of {limit}")
            })?;
            if piece.remaining == 0 {
                return Ok(Some(piece.data));
            }
            self.received = BytesMut::with_capacity(size);
        } else if announced != self.remaining {
            return Err("the pieces of a message do not add up to its size".to_owned());
        }
        self.received.extend_from_slice(&piece.data);
        self.remaining = piece.remaining;
        Ok((self.remaining == 0).then(|| std::mem::take(&mut self.received).freeze()))
    }
}
