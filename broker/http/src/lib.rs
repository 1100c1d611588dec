//! HTTP on the admin port: the console, the JSON API, health and metrics, and ActiveMQ's routes.
//!
//! Handlers only convert. They reach the broker through an [`AdminHandle`] that acts for the request's user, and the
//! handle checks roles, writes the audit log and forwards to the master.

mod api;
mod body;
mod console;
mod download;
mod error;
mod guard;
mod legacy;
mod monitoring;
mod purge;
mod store;
mod typed;

use std::sync::Arc;

use axum::extract::DefaultBodyLimit;
use axum::{Router, middleware};
use replicamq::host::AdminHandle;

use crate::error::HttpError;
use crate::guard::Sessions;
#[cfg(any(test, fuzzing))]
pub use crate::legacy::fuzz;

/// The default limit for a request body. Routes that take a message have their own.
const BODY_BYTES_MAX: usize = 1 << 20;

/// The limit for a body that is read outside the memory budget, as the login form is.
const UNRESERVED_BODY_BYTES_MAX: usize = 64 << 10;

/// The state that all routes share.
#[derive(Debug, Clone)]
struct App {
    /// Has every right, so handlers use the handle of [`guard::Auth`] instead.
    system: AdminHandle,
    sessions: Arc<Sessions>,
    submissions: Arc<console::Submissions>,
}

/// All routes. Call it on the runtime that will serve them.
pub fn routes(admin: AdminHandle) -> Router {
    let app = App {
        sessions: Arc::new(Sessions::new(admin.clone())),
        submissions: Arc::default(),
        system: admin,
    };
    Router::new()
        .merge(api::routes())
        .merge(console::routes())
        .merge(legacy::routes())
        .merge(monitoring::routes())
        .fallback(async || HttpError::not_found("no such path: the console is at /admin/"))
        .layer(DefaultBodyLimit::max(UNRESERVED_BODY_BYTES_MAX))
        .layer(middleware::from_fn_with_state(app.clone(), guard::protect))
        .with_state(app)
}
