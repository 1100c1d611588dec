//! Confines a panic to one admin request, or to one of the tasks that HTTP/2 spawns.

use std::convert::Infallible;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hyper::rt::Executor;
use hyper_util::rt::TokioExecutor;
use replicamq_panics::{Scope, contain};

/// Spawns the tasks of hyper and tonic in the admin scope.
#[derive(Debug, Clone, Copy)]
pub(super) struct ContainingExecutor;

impl<F: Future<Output: Send> + Send + 'static> Executor<F> for ContainingExecutor {
    fn execute(&self, task: F) {
        TokioExecutor::new().execute(contain(Scope::Admin, task));
    }
}

/// The handler's response, or an internal error if it panics.
pub(super) async fn respond(
    handler: impl Future<Output = Result<Response, Infallible>>,
    is_grpc: bool,
) -> Result<Response, Infallible> {
    match contain(Scope::Admin, handler).await {
        Ok(response) => response,
        Err(panicked) if is_grpc => Ok(tonic::Status::internal(panicked.to_string()).into_http()),
        Err(panicked) => {
            Ok((StatusCode::INTERNAL_SERVER_ERROR, panicked.to_string()).into_response())
        }
    }
}
