//! Restarts a background task that handles untrusted input after it has panicked.

use std::time::Duration;

use replicamq_panics::{Scope, contain};

/// Keeps a panic that repeats from becoming a busy loop.
const RESTART_AFTER: Duration = Duration::from_secs(1);

/// Runs a new future from `start` until one ends without a panic.
#[doc(hidden)]
pub async fn supervise<F: Future<Output = ()>>(scope: Scope, mut start: impl FnMut() -> F) {
    while contain(scope, start()).await.is_err() {
        tokio::time::sleep(RESTART_AFTER).await;
    }
}
