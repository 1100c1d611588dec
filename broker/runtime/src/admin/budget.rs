//! Keeps the large requests and responses of the admin port within a memory budget.
//!
//! Each request runs with an account in a task-local variable, so that code below any route can reserve memory. Outside
//! the admin port, as for the library's calls, there is no account and nothing waits.
//!
//! A request reserves inbound before outbound memory, and holds nothing of a share while it waits for that share. Each
//! holder has a time limit, so every wait ends.

mod upload;

use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::response::Response;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

pub use self::upload::{Upload, UploadError};
use crate::http::{Outgoing, Responses, Settlement, Transfer};

/// The part of `connection_bytes_max` for the bodies of each direction. Conversions copy a body two or three times.
const SHARE_DIVISOR: u64 = 8;

/// A response up to this size needs no reservation.
pub const SMALL_RESPONSE_BYTES: usize = 512 << 10;

/// The time to write a response that holds memory or messages.
const WRITE_TIMEOUT: Duration = Duration::from_mins(5);

/// The rate that the deadline of a large call assumes for the disk and for the link to the master, in bytes per second.
const TRANSFER_RATE: usize = 512 << 10;

/// Keeps such a deadline below that of an HTTP request.
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(45);

tokio::task_local! {
    static ACCOUNT: Arc<Account>;
}

#[derive(Debug, Clone, Copy)]
enum Direction {
    Inbound,
    Outbound,
}

#[derive(Debug)]
struct Share {
    free: Arc<Semaphore>,
    waiters: AtomicUsize,
}

#[derive(Debug)]
pub(super) struct Budget {
    share_bytes: u32,
    /// By direction.
    shares: [Share; 2],
}

impl Budget {
    pub(super) fn new(connection_bytes_max: u64) -> Arc<Self> {
        let share_bytes = u32::try_from(connection_bytes_max / SHARE_DIVISOR).unwrap_or(u32::MAX);
        let shares = std::array::from_fn(|_| Share {
            free: Arc::new(Semaphore::new(share_bytes as usize)),
            waiters: AtomicUsize::new(0),
        });
        Arc::new(Self {
            share_bytes,
            shares,
        })
    }

    /// Runs a request with an account. The response keeps the reservations until it is written, and may have a
    /// [`Settlement`] in its extensions.
    pub(super) async fn serve(
        self: Arc<Self>,
        responses: Arc<Responses>,
        request: impl Future<Output = Response>,
    ) -> Response {
        let account = Arc::new(Account {
            budget: self,
            state: Mutex::new(State {
                permits: [None, None],
                running_since: Some(Instant::now()),
                is_kept: false,
            }),
        });
        let mut response = ACCOUNT.scope(Arc::clone(&account), request).await;
        let settlement = response.extensions_mut().remove::<Settlement>();
        if settlement.is_none() && account.state().permits.iter().all(Option::is_none) {
            return response;
        }
        let holder = Arc::clone(&account);
        let transfer =
            Transfer::new(WRITE_TIMEOUT, settlement).evicted_when(move || holder.is_contended());
        response.map(|body| {
            Body::new(Outgoing::new(
                Reserved { body, account },
                &responses,
                transfer,
            ))
        })
    }
}

#[derive(Debug)]
struct Account {
    budget: Arc<Budget>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// By direction.
    permits: [Option<OwnedSemaphorePermit>; 2],
    /// The start of the request or the end of its last wait. `None` during a wait.
    running_since: Option<Instant>,
    /// See [`keep_reservation`].
    is_kept: bool,
}

/// Marks a wait for a share, until it ends or is cancelled.
struct Waiting<'a>(&'a Account, &'a Share);

impl<'a> Waiting<'a> {
    fn begin(account: &'a Account, share: &'a Share) -> Self {
        account.state().running_since = None;
        share.waiters.fetch_add(1, Ordering::Relaxed);
        Self(account, share)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.state().running_since = Some(Instant::now());
        self.1.waiters.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Account {
    fn current() -> Option<Arc<Self>> {
        ACCOUNT.try_with(Arc::clone).ok()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Raises the reservation to `bytes`, or to the whole share if that is smaller.
    async fn reserve(&self, direction: Direction, bytes: usize) {
        let index = direction as usize;
        let bytes = u32::try_from(bytes)
            .unwrap_or(u32::MAX)
            .min(self.budget.share_bytes);
        let held = self.state().permits[index].take();
        let mut permit = held.filter(|held| held.num_permits() >= bytes as usize);
        if permit.is_none() {
            let share = &self.budget.shares[index];
            let _waiting = Waiting::begin(self, share);
            permit = Arc::clone(&share.free).acquire_many_owned(bytes).await.ok();
        }
        self.state().permits[index] = permit;
    }

    /// Whether another request waits for a share of which this one holds a part.
    fn is_contended(&self) -> bool {
        let state = self.state();
        let mut shares = state.permits.iter().zip(&self.budget.shares);
        shares.any(|(permit, share)| permit.is_some() && share.waiters.load(Ordering::Relaxed) > 0)
    }
}

/// The reservations shrink to the size of the body's data frame, unless they are kept.
struct Reserved {
    body: Body,
    account: Arc<Account>,
}

impl HttpBody for Reserved {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
            && !self.account.state().is_kept
        {
            for permit in self.account.state().permits.iter_mut().flatten() {
                drop(permit.split(permit.num_permits().saturating_sub(data.len())));
            }
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Waits until the current request may build a response of up to `bytes`. With `usize::MAX` it takes the whole share.
///
/// A later call with a larger size gives up the reservation while it waits, so the first call should name an upper bound.
pub async fn reserve_response(bytes: usize) {
    if bytes > SMALL_RESPONSE_BYTES
        && let Some(account) = Account::current()
    {
        account.reserve(Direction::Outbound, bytes).await;
    }
}

/// Keeps the whole reservation until the response is written, for a body that is produced from data in memory.
pub fn keep_reservation() {
    if let Some(account) = Account::current() {
        account.state().is_kept = true;
    }
}

/// Undoes [`reserve_response`].
pub fn release_response() {
    if let Some(account) = Account::current() {
        account.state().permits[Direction::Outbound as usize] = None;
    }
}

/// The time to add to a deadline for storing or forwarding what the current request has reserved memory for.
pub(super) fn transfer_time() -> Duration {
    let Some(account) = Account::current() else {
        return Duration::ZERO;
    };
    let state = account.state();
    let permits = state.permits.iter().flatten();
    let bytes: usize = permits.map(OwnedSemaphorePermit::num_permits).sum();
    Duration::from_secs((bytes / TRANSFER_RATE) as u64).min(TRANSFER_TIME_MAX)
}

/// Runs `work`, or returns `None` after `limit`. The time starts again when the request has waited for memory.
pub async fn timeout<T>(limit: Duration, work: impl Future<Output = T>) -> Option<T> {
    let (mut work, mut since) = (pin!(work), Instant::now());
    loop {
        if let Ok(output) = timeout_at(since + limit, &mut work).await {
            return Some(output);
        }
        let running_since = Account::current()?.state().running_since;
        since = Some(running_since.unwrap_or_else(Instant::now)).filter(|later| *later > since)?;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test]
    async fn the_wait_for_memory_does_not_count_toward_the_timeout() {
        let (budget, limit) = (Budget::new(256 << 20), Duration::from_millis(10));
        let share = &budget.shares[Direction::Outbound as usize];
        let taken = share.free.acquire().await.unwrap();
        let request = Arc::clone(&budget).serve(Arc::default(), async {
            assert_eq!(transfer_time(), Duration::ZERO);
            assert_eq!(timeout(limit, reserve_response(usize::MAX)).await, Some(()));
            assert_eq!(transfer_time(), TRANSFER_TIME_MAX);
            assert_eq!(timeout(limit, std::future::pending::<()>()).await, None);
            Response::default()
        });
        let (response, ()) = tokio::join!(request, async {
            sleep(5 * limit).await;
            drop(taken);
        });
        assert_eq!(share.free.available_permits(), 0);
        drop(response);
        assert_eq!(share.free.available_permits(), 32 << 20);
    }
}
