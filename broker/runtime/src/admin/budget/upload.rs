//! Reads a request body within the memory budget.

use std::time::Duration;

use axum::body::{Body, BodyDataStream, HttpBody};
use axum::http::{HeaderMap, header};
use bytes::Bytes;
use futures::StreamExt;
use tokio::time::{Instant, timeout, timeout_at};

use super::{Account, Direction};
use crate::http::{Pace, TICK};

/// So much of a body is read without a reservation.
const SMALL_BYTES: usize = 128 << 10;

/// So much of a refused body is discarded, so that a client that is still sending gets the response and not a reset.
const DISCARDED_BYTES_MAX: usize = 64 << 20;
const DISCARD_IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// Why a request body was not read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum UploadError {
    /// Holds the limit.
    #[error(
        "the request body exceeds {0} bytes: split the request, or send large messages with a messaging client"
    )]
    TooLarge(usize),
    /// The client stalled while it held memory that others needed.
    #[error(
        "the request body arrived too slowly while other requests waited for memory: try again"
    )]
    Stalled,
    /// The connection failed, or the body's framing is invalid.
    #[error("the request body is incomplete")]
    Incomplete,
}

/// The limits for a request body.
#[derive(Debug, Clone, Copy)]
pub struct Upload {
    bytes_max: usize,
    weight: usize,
    declared_length: fn(&[u8]) -> Option<usize>,
}

impl Upload {
    /// A body of at most `bytes_max`.
    pub const fn up_to(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            weight: 1,
            declared_length: |_| None,
        }
    }

    /// Reserves a multiple of the body's size, for a format that grows when it is parsed.
    #[must_use]
    pub const fn weighted(mut self, weight: usize) -> Self {
        self.weight = weight;
        self
    }

    /// Without a `Content-Length`, `parse` finds the length in the beginning of the body.
    pub(in crate::admin) const fn length_prefixed(
        mut self,
        parse: fn(&[u8]) -> Option<usize>,
    ) -> Self {
        self.declared_length = parse;
        self
    }

    /// Reads the whole body. Call it after the login, because a large body takes memory from other users.
    pub async fn read(self, headers: &HeaderMap, body: Body) -> Result<Bytes, UploadError> {
        let length = body.size_hint().exact();
        let length = length.map(|length| usize::try_from(length).unwrap_or(usize::MAX));
        let mut chunks = body.into_data_stream();
        let too_large = UploadError::TooLarge(self.bytes_max);
        let outcome = if length.is_none_or(|length| length <= self.bytes_max) {
            self.collect(&mut chunks, length).await
        } else if headers.contains_key(header::EXPECT) {
            // Reading would invite the client to send the body.
            return Err(too_large);
        } else {
            Err(too_large)
        };
        if let Err(error) = &outcome {
            if let Some(account) = Account::current() {
                account.state().permits[Direction::Inbound as usize] = None;
            }
            if matches!(error, UploadError::TooLarge(_)) {
                discard(chunks).await;
            }
        }
        outcome
    }

    async fn collect(
        self,
        chunks: &mut BodyDataStream,
        length: Option<usize>,
    ) -> Result<Bytes, UploadError> {
        let account = Account::current();
        let (mut content, mut pace, mut next_tick) =
            (Vec::new(), Pace::default(), Instant::now() + TICK);
        loop {
            let Ok(chunk) = timeout_at(next_tick, chunks.next()).await else {
                if pace.tick() && account.as_deref().is_some_and(Account::is_contended) {
                    return Err(UploadError::Stalled);
                }
                next_tick = Instant::now() + TICK;
                continue;
            };
            let Some(chunk) = chunk.transpose().map_err(|_| UploadError::Incomplete)? else {
                return Ok(content.into());
            };
            let was_small = content.len() <= SMALL_BYTES;
            pace.advance(chunk.len());
            content.extend_from_slice(&chunk);
            let expected = length.or_else(|| (self.declared_length)(&content));
            let expected = expected.unwrap_or(self.bytes_max);
            if expected > self.bytes_max || content.len() > expected {
                return Err(UploadError::TooLarge(expected.min(self.bytes_max)));
            }
            if was_small
                && content.len() > SMALL_BYTES
                && let Some(account) = &account
            {
                account
                    .reserve(Direction::Inbound, expected * self.weight)
                    .await;
                content.reserve_exact(expected - content.len());
            }
        }
    }
}

async fn discard(mut chunks: BodyDataStream) {
    let mut bytes = 0;
    while bytes < DISCARDED_BYTES_MAX
        && let Ok(Some(Ok(chunk))) = timeout(DISCARD_IDLE_TIMEOUT, chunks.next()).await
    {
        bytes += chunk.len();
    }
}
