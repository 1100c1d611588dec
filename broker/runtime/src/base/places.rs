//! Counts client connections against the limit of the broker or of one connector.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Places for clients.
#[derive(Debug, Clone)]
pub(crate) struct Places {
    free: Arc<Semaphore>,
    /// What one too many is told.
    full: String,
    count: usize,
    limit: &'static str,
    refusals: Arc<AtomicU64>,
}

impl Places {
    /// Of all ports together.
    pub(crate) fn of_broker(count: usize) -> Self {
        let limit = "connections_max";
        Self::new(count, "this broker", limit)
    }

    pub(crate) fn of_connector(count: usize) -> Self {
        let limit = "maximumConnections";
        Self::new(count, "this connector", limit)
    }

    fn new(count: usize, whose: &str, limit: &'static str) -> Self {
        Self {
            count,
            limit,
            refusals: Arc::default(),
            free: Arc::new(Semaphore::new(count)),
            full: format!(
                "{whose} has reached its limit of {count} client connections ({limit}): close other connections, or raise the limit"
            ),
        }
    }

    /// # Errors
    /// There is none, and why.
    pub(crate) fn take(&self) -> Result<OwnedSemaphorePermit, &str> {
        let free = Arc::clone(&self.free);
        free.try_acquire_owned().map_err(|_| {
            self.refusals.fetch_add(1, Relaxed);
            self.full.as_str()
        })
    }

    pub(crate) fn refusals(&self) -> u64 {
        self.refusals.load(Relaxed)
    }

    /// Describes the usage if at most a tenth of the slots is free.
    pub(crate) fn near_limit(&self) -> Option<String> {
        let (free, Self { count, limit, .. }) = (self.free.available_permits(), self);
        (free <= count / 10).then(|| {
            format!(
                "{} of {count} connection slots are in use ({limit})",
                count - free
            )
        })
    }
}
