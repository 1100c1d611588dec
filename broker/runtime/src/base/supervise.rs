//! Handles the panics of background tasks: restarts a task that handles untrusted input, or passes the panic on.

use std::time::Duration;

use replicamq_panics::{Scope, contain};
use tokio::task::JoinError;

/// Keeps a panic that repeats from becoming a busy loop.
const RESTART_AFTER: Duration = Duration::from_secs(1);

/// Runs a new future from `start` until one ends without a panic.
#[doc(hidden)]
pub async fn supervise<F: Future<Output = ()>>(scope: Scope, mut start: impl FnMut() -> F) {
    while contain(scope, start()).await.is_err() {
        tokio::time::sleep(RESTART_AFTER).await;
    }
}

/// Passes a panic that was not contained on to the parent task, and from there to the node.
pub(crate) fn note(ended: Result<(), JoinError>) {
    if let Err(Ok(panic)) = ended.map_err(JoinError::try_into_panic) {
        std::panic::resume_unwind(panic);
    }
}
