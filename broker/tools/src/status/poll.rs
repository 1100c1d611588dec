//! Queries a node's status, once or until it meets a condition.

use std::ops::ControlFlow;
use std::time::Duration;

use replicamq_proto::admin::v1::{StatusRequest, StatusResponse};
use tokio::time::{Instant, sleep};

use super::ask::{Access, AskError, Client, MEMBERSHIP, QUERY_TIMEOUT, call_within};

pub(crate) async fn query_status(
    access: &Access,
    request: StatusRequest,
) -> Result<StatusResponse, AskError> {
    call_within(access, request, QUERY_TIMEOUT, Client::status).await
}

/// A node's own view of the members and the master.
pub async fn membership(access: &Access) -> Result<StatusResponse, AskError> {
    query_status(access, MEMBERSHIP).await
}

/// Repeats `check` at `interval` until it breaks with a result or fails. When it continues, it gives the error that
/// ends the wait once `limit` has passed. It runs at least once, and is never interrupted.
pub async fn poll<T>(
    limit: Duration,
    interval: Duration,
    mut check: impl AsyncFnMut() -> anyhow::Result<ControlFlow<T, anyhow::Error>>,
) -> anyhow::Result<T> {
    let began = Instant::now();
    loop {
        match check().await? {
            ControlFlow::Break(result) => return Ok(result),
            ControlFlow::Continue(error) if began.elapsed() >= limit => return Err(error),
            ControlFlow::Continue(_) => sleep(interval).await,
        }
    }
}
