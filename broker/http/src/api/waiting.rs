//! The waiting groups of an ordered queue, and the actions on a message that holds one up.

use axum::Json;
use replicamq_proto::admin::v1::{
    Affected, DestinationRequest, ListWaitingGroupsResponse, OperateRequest, QueueAction,
};
use serde::Deserialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::Answer;
use super::extract::{Payload, Segments};
use crate::App;
use crate::error::HttpError;
use crate::guard::Auth;

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(list_waiting_groups))
        .routes(routes!(retry_now))
        .routes(routes!(dead_letter))
}

fn queue(name: String) -> DestinationRequest {
    let kind = "queue".to_owned();
    DestinationRequest { kind, name }
}

/// List the ordered groups that have waited longest, with the message that each waits for and the reason.
#[utoipa::path(
    get, path = "/queues/{name}/waiting-groups", tag = "queue", params(("name" = String, Path)),
    responses((status = OK, description = "Up to 20 groups, and totals", body = ListWaitingGroupsResponse)),
)]
async fn list_waiting_groups(
    Auth(admin): Auth,
    Segments(name): Segments<String>,
) -> Answer<ListWaitingGroupsResponse> {
    Ok(Json(admin.list_waiting_groups(queue(name)).await?))
}

/// One message, by its position, its id or both.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
struct NamedMessage {
    position: Option<u64>,
    message_id: String,
    /// For dead-letter: close this connection if it holds the message, which requeues its other messages.
    close_connection: Option<u64>,
    /// Only check whether the action is possible.
    dry_run: bool,
}

async fn act(
    Auth(admin): Auth,
    Segments(name): Segments<String>,
    action: QueueAction,
    message: NamedMessage,
) -> Answer<Affected> {
    if message.close_connection.is_some() && action != QueueAction::DeadLetter {
        return Err(HttpError::bad_request(
            "only dead-letter takes `close_connection`",
        ));
    }
    let request = OperateRequest {
        queue: format!("/queue/{name}"),
        action: action.into(),
        message_id: message.message_id,
        close_connection: message.close_connection,
        dry_run: message.dry_run,
        ..Default::default()
    };
    let request = match message.position {
        Some(position) => request.at(position),
        None => request,
    };
    // Operate has one status for all refusals, and this tells a missing queue apart.
    admin.get_managed(queue(name)).await?;
    let count = admin.operate_to_end(request).await?.done;
    Ok(Json(Affected { count }))
}

/// End the redelivery delay of a message (role operator).
#[utoipa::path(
    post, path = "/queues/{name}/retry-now", tag = "queue", params(("name" = String, Path)), request_body = NamedMessage,
    responses((status = OK, description = "1, or 0 if the queue has no such message", body = Affected)),
)]
async fn retry_now(
    auth: Auth,
    name: Segments<String>,
    Payload(message): Payload<NamedMessage>,
) -> Answer<Affected> {
    act(auth, name, QueueAction::RetryNow, message).await
}

/// Move a message to the dead-letter queue of its policy (role operator).
#[utoipa::path(
    post, path = "/queues/{name}/dead-letter", tag = "queue", params(("name" = String, Path)), request_body = NamedMessage,
    responses((status = OK, description = "1, or 0 if the queue has no such message", body = Affected)),
)]
async fn dead_letter(
    auth: Auth,
    name: Segments<String>,
    Payload(message): Payload<NamedMessage>,
) -> Answer<Affected> {
    act(auth, name, QueueAction::DeadLetter, message).await
}
