//! The messages of a queue.

use axum::Json;
use axum::http::StatusCode;
use axum::response::Response;
use replicamq_core::trim_address;
use replicamq_proto::admin::v1::{
    BrowseRequest, BrowseResponse, DeadLettersRequest, DeadLettersResponse, MessageDetail,
    MessageLocator, OperateRequest, QueueAction,
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::Answer;
use super::extract::{Nothing, Params, Payload, Segments};
use crate::error::HttpError;
use crate::guard::Auth;
use crate::{App, download};

/// The part of each body in a page, unless the request sets it.
pub(super) const PREVIEW_BYTES: u32 = 4 << 10;

/// The part of the body of a single message.
pub(super) const BODY_BYTES_MAX: u32 = 16 << 20;

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(browse))
        .routes(routes!(get_message))
        .routes(routes!(download_body))
        .routes(routes!(list_dead_letters))
        .routes(routes!(purge))
        .routes(routes!(move_messages))
        .routes(routes!(copy_messages))
        .routes(routes!(retry_messages))
        .routes(routes!(pause_queue))
        .routes(routes!(resume_queue))
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Browsing {
    /// A JMS selector.
    selector: String,
    /// `next` of the previous page.
    from: u64,
    /// The page size, at most 1000. The default is 100.
    limit: u32,
    /// Bodies are cut to this size. The default is 4096.
    body_bytes_max: Option<u32>,
}

/// Read messages without consuming them.
///
/// The role monitor gets no bodies. Continue from `next` until `is_done` is true, also after an empty page.
#[utoipa::path(
    get, path = "/queues/{name}/messages", tag = "queue", params(("name" = String, Path), Browsing),
    responses((status = OK, description = "One page", body = BrowseResponse)),
)]
async fn browse(
    Auth(admin): Auth,
    Segments(queue): Segments<String>,
    Params(browsing): Params<Browsing>,
) -> Answer<BrowseResponse> {
    let request = BrowseRequest {
        queue,
        selector: browsing.selector,
        from: browsing.from,
        limit: browsing.limit,
        body_bytes_max: browsing.body_bytes_max.unwrap_or(PREVIEW_BYTES),
    };
    Ok(Json(admin.browse(request).await?))
}

/// Read one message, with up to 16 MiB of its body.
#[utoipa::path(
    get, path = "/queues/{name}/messages/{position}", tag = "queue",
    params(("name" = String, Path), ("position" = u64, Path)),
    responses((status = OK, description = "The message", body = MessageDetail)),
)]
async fn get_message(
    Auth(admin): Auth,
    Segments((queue, position)): Segments<(String, u64)>,
) -> Answer<MessageDetail> {
    let request = BrowseRequest {
        queue,
        from: position,
        limit: 1,
        body_bytes_max: BODY_BYTES_MAX,
        ..Default::default()
    };
    let mut page = admin.browse(request).await?.messages.into_iter();
    let found = page.find(|message| message.position == position);
    found
        .map(Json)
        .ok_or_else(|| HttpError::not_found("the queue has no message at this position"))
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Cursor {
    /// `next` of the previous response.
    from: u64,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Located {
    /// queue, durable, scheduled or history.
    kind: String,
    /// The name of the queue or subscription, or the id of the scheduled message.
    name: String,
    /// For a durable subscription.
    client_id: String,
    /// As the message was listed; optional for a scheduled message.
    position: String,
    /// If given, the message must have this id.
    id: String,
}

/// Download the whole body of a message (role operator).
#[utoipa::path(
    get, path = "/message-body", tag = "queue", params(Located),
    responses((status = OK, description = "The body", content_type = "application/octet-stream")),
)]
async fn download_body(
    Auth(admin): Auth,
    Params(at): Params<Located>,
) -> Result<Response, HttpError> {
    let message = MessageLocator {
        kind: at.kind,
        name: at.name,
        client_id: at.client_id,
        position: at.position,
        id: at.id,
    };
    Ok(download::attachment(
        "message.bin",
        download::stream(&admin, message).await?,
    ))
}

/// Group dead letters by origin and cause.
#[utoipa::path(
    get, path = "/queues/{name}/dead-letters", tag = "queue", params(("name" = String, Path), Cursor),
    responses((status = OK, description = "The groups", body = DeadLettersResponse)),
)]
async fn list_dead_letters(
    Auth(admin): Auth,
    Segments(queue): Segments<String>,
    Params(Cursor { from }): Params<Cursor>,
) -> Answer<DeadLettersResponse> {
    Ok(Json(
        admin
            .dead_letters(DeadLettersRequest { queue, from })
            .await?,
    ))
}

/// The messages to act on. An empty object selects all.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
struct Selection {
    /// A JMS selector.
    selector: String,
    /// Only the message at this position.
    position: Option<u64>,
    /// At most this many messages.
    limit: Option<u64>,
    /// For move and copy: a queue's name, or an address such as /topic/prices.
    to: String,
    /// Only count the messages.
    dry_run: bool,
}

#[derive(Debug, Default, Serialize, ToSchema)]
struct Outcome {
    /// The number of messages that were acted on.
    count: u64,
    /// Messages that were left because a consumer has them.
    in_flight: u64,
    /// Messages that were not retried because their origin is not recorded.
    without_origin: u64,
}

async fn operate(
    Auth(admin): Auth,
    Segments(name): Segments<String>,
    action: QueueAction,
    selection: Selection,
) -> Answer<Outcome> {
    let needs_target = matches!(action, QueueAction::Move | QueueAction::Copy);
    if needs_target == selection.to.is_empty() {
        return Err(HttpError::bad_request(
            "move and copy need `to`, and other operations do not take it",
        ));
    }
    if selection.limit == Some(0) {
        return Err(HttpError::bad_request(
            "limit must be at least 1: leave it out for all messages",
        ));
    }
    let queue = format!("/queue/{name}");
    // Operate has one status for all refusals. Browsing past the end tells a missing queue and an invalid selector apart.
    let probe = BrowseRequest {
        queue: name,
        selector: selection.selector.clone(),
        from: u64::MAX,
        ..Default::default()
    };
    admin.browse(probe).await?;
    let request = OperateRequest {
        queue,
        action: action.into(),
        to: trim_address(&selection.to).into_owned(),
        selector: selection.selector,
        messages_max: selection.limit.unwrap_or(u64::MAX),
        dry_run: selection.dry_run,
        next: selection.position.unwrap_or(0),
        end: selection
            .position
            .map_or(0, |position| position.saturating_add(1)),
        ..Default::default()
    };
    let total = admin.operate_to_end(request).await?;
    Ok(Json(Outcome {
        count: total.done,
        in_flight: total.in_flight,
        without_origin: total.homeless,
    }))
}

/// Delete messages (role operator).
#[utoipa::path(
    post, path = "/queues/{name}/purge", tag = "queue", params(("name" = String, Path)), request_body = Selection,
    responses((status = OK, description = "The counts", body = Outcome)),
)]
async fn purge(
    auth: Auth,
    name: Segments<String>,
    Payload(selection): Payload<Selection>,
) -> Answer<Outcome> {
    operate(auth, name, QueueAction::DeleteMessages, selection).await
}

/// Move messages to another destination (role operator).
#[utoipa::path(
    post, path = "/queues/{name}/move", tag = "queue", params(("name" = String, Path)), request_body = Selection,
    responses((status = OK, description = "The counts", body = Outcome)),
)]
async fn move_messages(
    auth: Auth,
    name: Segments<String>,
    Payload(selection): Payload<Selection>,
) -> Answer<Outcome> {
    operate(auth, name, QueueAction::Move, selection).await
}

/// Copy messages to another destination (role operator).
#[utoipa::path(
    post, path = "/queues/{name}/copy", tag = "queue", params(("name" = String, Path)), request_body = Selection,
    responses((status = OK, description = "The counts", body = Outcome)),
)]
async fn copy_messages(
    auth: Auth,
    name: Segments<String>,
    Payload(selection): Payload<Selection>,
) -> Answer<Outcome> {
    operate(auth, name, QueueAction::Copy, selection).await
}

/// Move dead letters back to where they were sent (role operator).
#[utoipa::path(
    post, path = "/queues/{name}/retry", tag = "queue", params(("name" = String, Path)), request_body = Selection,
    responses((status = OK, description = "The counts", body = Outcome)),
)]
async fn retry_messages(
    auth: Auth,
    name: Segments<String>,
    Payload(selection): Payload<Selection>,
) -> Answer<Outcome> {
    operate(auth, name, QueueAction::Retry, selection).await
}

/// Stop delivering to consumers (role operator).
#[utoipa::path(
    post, path = "/queues/{name}/pause", tag = "queue", params(("name" = String, Path)),
    responses((status = NO_CONTENT, description = "Done")),
)]
async fn pause_queue(
    auth: Auth,
    name: Segments<String>,
    _: Payload<Nothing>,
) -> Result<StatusCode, HttpError> {
    let done = operate(auth, name, QueueAction::Pause, Selection::default()).await;
    done.map(|_| StatusCode::NO_CONTENT)
}

/// Deliver to consumers again (role operator).
#[utoipa::path(
    post, path = "/queues/{name}/resume", tag = "queue", params(("name" = String, Path)),
    responses((status = NO_CONTENT, description = "Done")),
)]
async fn resume_queue(
    auth: Auth,
    name: Segments<String>,
    _: Payload<Nothing>,
) -> Result<StatusCode, HttpError> {
    let done = operate(auth, name, QueueAction::Resume, Selection::default()).await;
    done.map(|_| StatusCode::NO_CONTENT)
}
