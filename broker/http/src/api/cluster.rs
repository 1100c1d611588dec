//! The broker as a whole.

use axum::Json;
use replicamq::host::Role;
use replicamq_proto::admin::v1::{
    BrokerTotals, HealthRequest, HealthResponse, HistoryRequest, HistoryResponse, ReloadRequest,
    ReloadResponse, StatusRequest, StatusResponse, TotalsRequest, TransferRequest,
    TransferResponse,
};
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::Answer;
use super::extract::Payload;
use crate::App;
use crate::guard::Auth;

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(get_user))
        .routes(routes!(get_status))
        .routes(routes!(get_health))
        .routes(routes!(get_totals))
        .routes(routes!(get_history))
        .routes(routes!(transfer_master))
        .routes(routes!(reload))
}

#[derive(Debug, Serialize, ToSchema)]
struct User {
    name: String,
    /// monitor, team, operator or admin.
    role: &'static str,
}

/// The user who makes this request.
#[utoipa::path(get, path = "/user", tag = "cluster", responses((status = OK, description = "The user", body = User)))]
async fn get_user(Auth(admin): Auth) -> Json<User> {
    Json(User {
        name: admin.caller().principal.name.clone(),
        role: admin.caller().role.map_or("", Role::name),
    })
}

/// The store, the nodes, their roles and lag, recent elections and current problems.
///
/// It is answered also without a master. The lists of destinations and durable subscriptions are empty; they have their own paths.
#[utoipa::path(get, path = "/status", tag = "cluster", responses((status = OK, description = "The status", body = StatusResponse)))]
async fn get_status(Auth(admin): Auth) -> Answer<StatusResponse> {
    let request = StatusRequest {
        without_destinations: true,
        ..Default::default()
    };
    Ok(Json(admin.status(request).await?))
}

/// Whether this node is ready, is master, and can be stopped without losing the quorum.
#[utoipa::path(get, path = "/health", tag = "cluster", responses((status = OK, description = "The node's health", body = HealthResponse)))]
async fn get_health(Auth(admin): Auth) -> Answer<HealthResponse> {
    Ok(Json(admin.health(HealthRequest::default()).await?))
}

/// Sums over all destinations and connections.
#[utoipa::path(get, path = "/totals", tag = "cluster", responses((status = OK, description = "The totals", body = BrokerTotals)))]
async fn get_totals(Auth(admin): Auth) -> Answer<BrokerTotals> {
    Ok(Json(admin.totals(TotalsRequest::default()).await?))
}

/// Recent samples of the broker's rates and depth.
#[utoipa::path(get, path = "/history", tag = "cluster", responses((status = OK, description = "The samples", body = HistoryResponse)))]
async fn get_history(Auth(admin): Auth) -> Answer<HistoryResponse> {
    Ok(Json(admin.history(HistoryRequest::default()).await?))
}

/// Hand the master role to another node (role admin).
///
/// It is refused with a shared directory or a SQL database, where a standby takes over when the master stops.
#[utoipa::path(
    post, path = "/transfer", tag = "cluster", request_body = TransferRequest,
    responses((status = OK, description = "The transfer has begun", body = TransferResponse)),
)]
async fn transfer_master(
    Auth(admin): Auth,
    Payload(request): Payload<TransferRequest>,
) -> Answer<TransferResponse> {
    Ok(Json(admin.transfer(request).await?))
}

/// Make every node read its users, rules, policies and log level again (role admin).
#[utoipa::path(
    post, path = "/reload", tag = "cluster", request_body = ReloadRequest,
    responses((status = OK, description = "The result for each node; check each one's error", body = ReloadResponse)),
)]
async fn reload(
    Auth(admin): Auth,
    Payload(request): Payload<ReloadRequest>,
) -> Answer<ReloadResponse> {
    Ok(Json(admin.reload(request).await?))
}
