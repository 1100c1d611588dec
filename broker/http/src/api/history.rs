//! The search for a message, and the history of finished messages.

use axum::Json;
use replicamq_proto::admin::v1::{
    ChangeHistoryRequest, ChangeHistoryResponse, FindMessageRequest, FindMessageResponse,
    ListHistoryRequest, ListHistoryResponse,
};
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::Answer;
use super::extract::{Params, Payload};
use crate::App;
use crate::guard::Auth;

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(find_message))
        .routes(routes!(list_history))
        .routes(routes!(replay_history))
        .routes(routes!(erase_history))
}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Wanted {
    /// A message id, a correlation id, a message group or a duplicate key.
    id: String,
    /// `next` of the previous answer.
    #[serde(default)]
    from: String,
}

/// Find each copy of a message
#[utoipa::path(
    get, path = "/message-history/find", tag = "history", params(Wanted),
    responses((status = OK, description = "One step of the search", body = FindMessageResponse)),
)]
async fn find_message(
    Auth(admin): Auth,
    Params(Wanted { id, from }): Params<Wanted>,
) -> Answer<FindMessageResponse> {
    Ok(Json(
        admin.find_message(FindMessageRequest { id, from }).await?,
    ))
}

/// List the finished messages of a destination, newest first
#[utoipa::path(
    post, path = "/message-history/list", tag = "history", request_body = ListHistoryRequest,
    responses((status = OK, description = "One page", body = ListHistoryResponse)),
)]
async fn list_history(
    Auth(admin): Auth,
    Payload(request): Payload<ListHistoryRequest>,
) -> Answer<ListHistoryResponse> {
    Ok(Json(admin.list_history(request).await?))
}

/// Send finished messages again
///
/// The first call changes nothing. Post `next` of each answer until it is null; a repeated request sends nothing twice.
#[utoipa::path(
    post, path = "/message-history/replay", tag = "history", request_body = ChangeHistoryRequest,
    responses((status = OK, description = "One step", body = ChangeHistoryResponse)),
)]
async fn replay_history(
    Auth(admin): Auth,
    Payload(request): Payload<ChangeHistoryRequest>,
) -> Answer<ChangeHistoryResponse> {
    Ok(Json(admin.replay_history(request).await?))
}

/// Delete history entries
///
/// The first call changes nothing. Post `next` of each answer until it is null.
#[utoipa::path(
    post, path = "/message-history/erase", tag = "history", request_body = ChangeHistoryRequest,
    responses((status = OK, description = "One step", body = ChangeHistoryResponse)),
)]
async fn erase_history(
    Auth(admin): Auth,
    Payload(request): Payload<ChangeHistoryRequest>,
) -> Answer<ChangeHistoryResponse> {
    Ok(Json(admin.erase_history(request).await?))
}
