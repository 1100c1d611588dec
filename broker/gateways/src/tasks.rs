//! Helpers that pass a task's panic on to its parent.

use replicamq_panics::inherit;
use tokio::task::JoinError;

/// Runs CPU-heavy work without blocking the thread, which may be the node's.
pub(crate) async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(inherit(work)).await {
        Ok(result) => result,
        Err(error) => {
            resume_panic(Err(error));
            // The runtime is shutting down, and drops this task next.
            std::future::pending().await
        }
    }
}

/// Panics if the task did. A cancelled task is ignored.
pub(crate) fn resume_panic(ended: Result<(), JoinError>) {
    if let Err(Ok(panic)) = ended.map_err(JoinError::try_into_panic) {
        std::panic::resume_unwind(panic);
    }
}
