//! Recognizes a call that reached a port of another protocol.

use std::error::Error;

use tonic::Status;

/// Whether the peer answered with something other than HTTP/2. tonic has no code for that, but the first bytes of such
/// an answer read as the length of a frame that is too large.
#[must_use]
pub fn is_not_http2(status: &Status) -> bool {
    std::iter::successors(status.source(), |&error| error.source())
        .filter_map(|error| error.downcast_ref::<h2::Error>())
        .any(|error| error.reason() == Some(h2::Reason::FRAME_SIZE_ERROR))
}
