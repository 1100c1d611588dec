//! A response body that reports its progress.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};

use super::{Responses, Transfer};

/// The HTTP library asks for the next chunk only when its buffers have space, so small chunks show the client's progress.
const CHUNK_BYTES: usize = 16 << 10;

/// Wraps the body of a response on a [watched](super::watch) connection.
#[derive(Debug)]
pub struct Outgoing<B: Body> {
    /// The unsent part of the current frame.
    rest: Bytes,
    body: B,
    responses: Arc<Responses>,
    id: u64,
}

impl<B: Body> Outgoing<B> {
    /// With a settlement, `body` must implement `is_end_stream`: hyper does not poll beyond `Content-Length`.
    pub fn new(body: B, responses: &Arc<Responses>, transfer: Transfer) -> Self {
        Self {
            rest: Bytes::new(),
            body,
            responses: Arc::clone(responses),
            id: responses.begin(transfer),
        }
    }

    fn is_complete(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for Outgoing<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) if frame.is_data() => {
                    self.rest = frame.into_data().unwrap_or_default();
                }
                other => return Poll::Ready(other),
            }
        }
        let length = self.rest.len().min(CHUNK_BYTES);
        self.responses.advance(self.id, length);
        // A slice in the library's buffer would keep the whole body in memory after its reservation has ended.
        let chunk = Bytes::copy_from_slice(&self.rest.split_to(length));
        Poll::Ready(Some(Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.is_complete()
    }

    fn size_hint(&self) -> SizeHint {
        let exact = self.body.size_hint().exact();
        exact.map_or_else(SizeHint::new, |bytes| {
            SizeHint::with_exact(bytes + self.rest.len() as u64)
        })
    }
}

impl<B: Body> Drop for Outgoing<B> {
    fn drop(&mut self) {
        self.responses.end_body(self.id, self.is_complete());
    }
}
