//! Memory for large frames and bodies, out of one budget for all connections, and turns for what takes long.
//!
//! A connection asks once for each frame, for all that the frame may need, and has nothing
//! of the budget while it waits: two that wait for each other there cannot be.

use std::io;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use replicamq_core::CHUNK_BYTES;
use replicamq_panics::inherit;
use replicamq_proto::store::v1::Message;
use replicamq_protocols::session::{Body, Conversion, InflateLimit};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::base::memory::Shares;

/// Bodies that are inflated at the same time: each takes a thread, and up to `inflated_bytes_max` twice.
pub(super) const INFLATING_MAX: usize = 2;

/// What all connections may have together.
#[derive(Debug, Clone)]
pub(crate) struct Budget {
    pub(super) free: Arc<Semaphore>,
    bytes_max: usize,
    /// One for each body that may be inflated now.
    pub(super) turns: Arc<Semaphore>,
    chunks: Arc<Semaphore>,
    converted: Arc<Semaphore>,
    converted_max: usize,
    throttled: Arc<Semaphore>,
    /// For the input of throttled clients.
    pub(super) read_ahead: Arc<Semaphore>,
}

impl Budget {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let shares = Shares::default();
        Self {
            chunks: Arc::new(Semaphore::new(shares.chunks)),
            converted: Arc::new(Semaphore::new(shares.converted)),
            converted_max: shares.converted,
            free: Arc::new(Semaphore::new(bytes_max)),
            read_ahead: Arc::new(Semaphore::new(bytes_max)),
            throttled: Arc::new(Semaphore::new(bytes_max / 2)),
            bytes_max,
            turns: Arc::new(Semaphore::new(INFLATING_MAX)),
        }
    }

    /// Sets the outbound shares.
    pub(super) fn with_shares(self, shares: Shares) -> Self {
        Self {
            chunks: Arc::new(Semaphore::new(shares.chunks)),
            converted: Arc::new(Semaphore::new(shares.converted)),
            converted_max: shares.converted,
            ..self
        }
    }

    /// Moves a throttled frame to a separate share if it fits, so that it does not delay other users' frames.
    pub(super) fn for_throttled(&self, memory: OwnedSemaphorePermit) -> OwnedSemaphorePermit {
        let moved = acquire(&self.throttled, memory.num_permits());
        tokio::task::unconstrained(moved)
            .now_or_never()
            .unwrap_or(memory)
    }

    /// Memory for one chunk on its way to a socket.
    pub(super) async fn chunk(&self) -> OwnedSemaphorePermit {
        acquire(&self.chunks, CHUNK_BYTES).await
    }

    /// The turn to convert one body.
    pub(super) async fn turn(&self) -> OwnedSemaphorePermit {
        acquire(&self.turns, 1).await
    }

    /// Memory for a converted body, or all that there is.
    pub(super) async fn converted(&self, bytes: usize) -> OwnedSemaphorePermit {
        acquire(&self.converted, bytes.min(self.converted_max)).await
    }

    pub(super) fn try_converted(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        tokio::task::unconstrained(self.converted(bytes)).now_or_never()
    }

    /// A waiting connection is assigned whatever is free.
    pub(super) fn is_converted_awaited(&self) -> bool {
        self.converted.available_permits() == 0
    }
}

async fn acquire(share: &Arc<Semaphore>, count: usize) -> OwnedSemaphorePermit {
    let count = u32::try_from(count).expect("the limit fits");
    let permit = Arc::clone(share).acquire_many_owned(count).await;
    permit.expect("nobody closes it")
}

/// The body of a message, made on a thread where it holds up nobody.
pub(super) async fn convert(
    message: Arc<Message>,
    conversion: Option<Conversion>,
    limit: InflateLimit,
    turn: OwnedSemaphorePermit,
) -> io::Result<Body> {
    in_turn(turn, move || Body::within(&message, conversion, limit)).await
}

/// Does work on a blocking thread, and keeps the turn until that is finished.
pub(super) async fn in_turn<T: Send + 'static>(
    turn: OwnedSemaphorePermit,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let work = move || {
        let _turn = turn;
        work()
    };
    Ok(tokio::task::spawn_blocking(inherit(work)).await?)
}

/// What one connection has of it.
pub(super) enum Room {
    /// What every connection has, and no more.
    Own,
    /// It has its place in the queue for room.
    Waiting(BoxFuture<'static, OwnedSemaphorePermit>),
    /// What the frame at hand needs, or all that there is.
    Given(OwnedSemaphorePermit),
}

impl Room {
    /// Room for a frame of so many bytes; 0: none is needed any more.
    pub(super) fn fit(&mut self, bytes: usize, budget: &Budget) {
        let bytes = bytes.min(budget.bytes_max);
        // A frame may turn out to need more than a chunk. It asks again, and holds nothing while it waits.
        if bytes == 0 || matches!(self, Self::Given(permit) if permit.num_permits() < bytes) {
            *self = Self::Own;
        }
        if bytes == 0 || !matches!(self, Self::Own) {
            return;
        }
        let free = Arc::clone(&budget.free);
        let mut given = async move { acquire(&free, bytes).await }.boxed();
        *self = match given.as_mut().now_or_never() {
            Some(permit) => Self::Given(permit),
            None => Self::Waiting(given),
        };
    }

    pub(super) fn is_awaited(&self) -> bool {
        matches!(self, Self::Waiting(_))
    }

    pub(super) fn is_given(&self) -> bool {
        matches!(self, Self::Given(_))
    }

    /// Waits until what is awaited is given. Cancelled, it keeps its place in the queue.
    pub(super) async fn given(&mut self) {
        let Self::Waiting(given) = self else {
            return std::future::pending().await;
        };
        *self = Self::Given(given.await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_asks_for_much_is_not_overtaken_by_those_who_ask_for_little() {
        let budget = Budget::new(100);
        let (mut first, mut large, mut small) = (Room::Own, Room::Own, Room::Own);
        first.fit(60, &budget);
        assert!(first.is_given());
        large.fit(1_000, &budget);
        small.fit(10, &budget);
        assert!(large.is_awaited() && small.is_awaited());
        first.fit(0, &budget);
        // The whole of it, where a frame may be larger than that.
        large.given().await;
        assert!(large.is_given());
        assert_eq!(small.given().now_or_never(), None);
        assert!(small.is_awaited(), "it kept its place");
        drop(large);
        small.given().await;
        assert_eq!(budget.free.available_permits(), 90);
    }
}
