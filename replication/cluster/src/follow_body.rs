//! The response body of `Follow`, which passes the pieces of large batches to HTTP/2 by reference.
//!
//! tonic copies each message into its own buffer. So the handler returns an empty stream with the real one in an
//! extension, and [`install`] puts the real one ahead of tonic's trailers. The bytes are those that tonic would write.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::{BufMut, Bytes};
use futures::StreamExt;
use futures::stream::{Empty, empty};
use hyper::body::{Body as HttpBody, Frame};
use prost::{Message, encode_length_delimiter};
use replicamq_proto::replication::v1::from_master::Kind;
use replicamq_proto::replication::v1::{FromMaster, Piece};
use tonic::body::Body;
use tonic::{Response, Status};

use crate::pieces::Outbound;

/// The keys of the length-delimited fields `FromMaster.piece` and `Piece.parts`.
const PIECE_KEY: u8 = 6 << 3 | 2;
const PART_KEY: u8 = 3 << 3 | 2;

/// A gRPC message starts with its compression flag and its length.
const PREFIX_BYTES: usize = 5;

/// Anything smaller is copied, and shares a frame with its neighbors.
const FRAME_BYTES_MIN: usize = 32 << 10;

pub(crate) type Placeholder = Empty<Result<FromMaster, Status>>;

/// An extension has to be `Clone`.
#[derive(Clone)]
struct Extension(Arc<Mutex<Option<Outbound>>>);

pub(crate) fn response(outbound: Outbound) -> Response<Placeholder> {
    let mut response = Response::new(empty());
    let extension = Extension(Arc::new(Mutex::new(Some(outbound))));
    response.extensions_mut().insert(extension);
    response
}

/// Leaves the responses of other calls unchanged.
pub(crate) fn install(mut response: hyper::Response<Body>) -> hyper::Response<Body> {
    let Some(Extension(outbound)) = response.extensions_mut().remove() else {
        return response;
    };
    response.map(|trailers| {
        Body::new(FollowBody {
            messages: outbound.lock().expect("no panic while it is held").take(),
            encoder: Encoder::default(),
            trailers,
        })
    })
}

struct FollowBody {
    /// `None` after the last message.
    messages: Option<Outbound>,
    encoder: Encoder,
    trailers: Body,
}

impl HttpBody for FollowBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let body = self.get_mut();
        while !body.encoder.has_full_frame()
            && let Some(messages) = &mut body.messages
            && let Poll::Ready(message) = messages.poll_next_unpin(context)
        {
            match message {
                Some(message) => body.encoder.push(message?),
                None => body.messages = None,
            }
        }
        match body.encoder.pop() {
            Some(bytes) => Poll::Ready(Some(Ok(Frame::data(bytes)))),
            None if body.messages.is_some() => Poll::Pending,
            None => Pin::new(&mut body.trailers).poll_frame(context),
        }
    }
}

/// Encoded messages: first `frames`, then `tail`.
#[derive(Default)]
struct Encoder {
    frames: VecDeque<Bytes>,
    tail: Vec<u8>,
}

impl Encoder {
    fn push(&mut self, message: FromMaster) {
        let length = message.encoded_len();
        let is_piece = matches!(message.kind, Some(Kind::Piece(_)));
        self.tail
            .reserve(PREFIX_BYTES + if is_piece { 0 } else { length });
        self.tail.put_u8(0);
        self.tail
            .put_u32(u32::try_from(length).expect("a batch is bounded"));
        match message.kind {
            Some(Kind::Piece(piece)) => self.push_piece(piece),
            Some(kind) => kind.encode(&mut self.tail),
            None => {}
        }
    }

    fn push_piece(&mut self, mut piece: Piece) {
        self.begin_field(PIECE_KEY, piece.encoded_len());
        let parts = std::mem::take(&mut piece.parts);
        piece.encode(&mut self.tail).expect("a vector grows");
        for part in parts {
            self.begin_field(PART_KEY, part.len());
            if part.len() < FRAME_BYTES_MIN {
                self.tail.put_slice(&part);
            } else {
                self.frames
                    .extend([std::mem::take(&mut self.tail).into(), part]);
            }
        }
    }

    fn begin_field(&mut self, key: u8, length: usize) {
        self.tail.put_u8(key);
        encode_length_delimiter(length, &mut self.tail).expect("a vector grows");
    }

    fn has_full_frame(&self) -> bool {
        !self.frames.is_empty() || self.tail.len() >= FRAME_BYTES_MIN
    }

    fn pop(&mut self) -> Option<Bytes> {
        let tail = || (!self.tail.is_empty()).then(|| std::mem::take(&mut self.tail).into());
        self.frames.pop_front().or_else(tail)
    }
}

#[cfg(test)]
mod tests {
    use replicamq_proto::replication::v1::Entries;

    use super::*;

    #[test]
    fn the_frames_are_the_grpc_encoding_and_share_the_large_parts() {
        let parts = [1, FRAME_BYTES_MIN, 200_000, 300].map(|length| Bytes::from(vec![7; length]));
        let piece = Kind::Piece(Piece {
            epoch: 3,
            stamp_ms: 1 << 40,
            parts: parts.to_vec(),
        });
        let entries = Kind::Entries(Entries {
            epoch: 3,
            ..Entries::default()
        });
        let (mut encoder, mut expected) = (Encoder::default(), Vec::new());
        for kind in [entries.clone(), piece, entries] {
            let message = FromMaster { kind: Some(kind) };
            expected.put_uint(message.encoded_len() as u64, PREFIX_BYTES);
            expected.extend(message.encode_to_vec());
            encoder.push(message);
        }
        let frames: Vec<Bytes> = std::iter::from_fn(|| encoder.pop()).collect();
        assert_eq!(frames.concat(), expected);
        let is_shared = |part: Bytes| frames.iter().any(|it| it.as_ptr() == part.as_ptr());
        assert_eq!(parts.map(is_shared), [false, true, true, false]);
    }
}
