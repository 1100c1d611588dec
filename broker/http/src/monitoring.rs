//! Health checks and Prometheus metrics.

mod destinations;
mod exposition;

use std::cmp::Reverse;
use std::sync::{Arc, Mutex, PoisonError};

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use replicamq_proto::admin::v1::{
    DestinationStatus, HealthResponse, StatusRequest, StatusResponse,
};

use self::destinations::Labels;
use crate::App;
use crate::error::HttpError;
use crate::guard::Auth;

const TEXT_FORMAT: &str = "text/plain; version=0.0.4; charset=utf-8";

pub(crate) fn routes() -> Router<App> {
    let check = |passes: fn(&HealthResponse) -> bool| {
        get(async move |State(app): State<App>| {
            let health = app.system.local_health();
            verdict(passes(&health), &health)
        })
    };
    let labels = Arc::new(Mutex::new(Labels::default()));
    Router::new()
        .route("/health", check(|health| health.is_ready))
        .route("/health/live", check(|health| health.is_live))
        .route("/health/ready", check(|health| health.is_ready))
        .route("/health/master", check(|health| health.is_master))
        .route("/metrics", get(move |auth| metrics(auth, labels)))
}

fn verdict(passes: bool, health: &HealthResponse) -> (StatusCode, String) {
    if passes {
        return (StatusCode::OK, "ok\n".to_owned());
    }
    let reason = match health.not_ready_reason.as_str() {
        "" if health.is_leader => "this site does not serve clients",
        "" => "the node is a replica",
        reason => reason,
    };
    (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n"))
}

async fn metrics(
    Auth(admin): Auth,
    labels: Arc<Mutex<Labels>>,
) -> Result<impl IntoResponse, HttpError> {
    let limit = admin.config().admin_access.metrics_destinations_max;
    let text = if admin.caller().team().is_some() {
        let request = StatusRequest {
            local: true,
            with_durables: true,
            ..Default::default()
        };
        let mut status = admin.status(request).await?;
        // The shared labels remember the destinations of every team.
        let destinations = bound(&mut status, 0, &mut Labels::default(), limit);
        exposition::render_team(status.durables, destinations)
    } else {
        let mut node = admin.metrics().await?;
        let destinations = match (&mut node.status, &node.totals) {
            (Some(status), Some(totals)) => {
                let mut labels = labels.lock().unwrap_or_else(PoisonError::into_inner);
                bound(status, totals.epoch, &mut labels, limit)
            }
            _ => Vec::new(),
        };
        exposition::render(node, destinations)
    };
    Ok(([(header::CONTENT_TYPE, TEXT_FORMAT)], text))
}

/// Keeps the deepest durable subscriptions in `status`, and returns the destinations that get series.
fn bound(
    status: &mut StatusResponse,
    epoch: u64,
    labels: &mut Labels,
    limit: usize,
) -> Vec<DestinationStatus> {
    status.durables.sort_by_key(|one| Reverse(one.depth));
    status.durables.truncate(limit);
    labels.bound(epoch, std::mem::take(&mut status.destinations), limit)
}
