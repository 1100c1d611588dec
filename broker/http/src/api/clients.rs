//! Connections, consumers and durable subscriptions.

use axum::Json;
use axum::http::StatusCode;
use replicamq_proto::admin::v1::{
    Affected, BrowseDurableRequest, BrowseDurableResponse, CloseConnectionRequest,
    CreateDurableRequest, ListConnectionsRequest, ListConnectionsResponse, ListConsumersRequest,
    ListConsumersResponse, ListDurablesRequest, ListDurablesResponse, OperateRequest,
    PurgeDurableRequest, PurgeDurableResponse, QueueAction,
};
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::Answer;
use super::extract::{Page, Params, Payload, Segments, page_size};
use super::messages::PREVIEW_BYTES;
use crate::error::HttpError;
use crate::guard::Auth;
use crate::{App, purge};

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(list_connections))
        .routes(routes!(close_connection))
        .routes(routes!(list_consumers))
        .routes(routes!(list_durables, create_durable, delete_durable))
        .routes(routes!(browse_durable))
        .routes(routes!(purge_durable))
}

/// List the client connections.
#[utoipa::path(
    get, path = "/connections", tag = "clients", params(Page),
    responses((status = OK, description = "One page", body = ListConnectionsResponse)),
)]
async fn list_connections(
    Auth(admin): Auth,
    Params(page): Params<Page>,
) -> Answer<ListConnectionsResponse> {
    let request = ListConnectionsRequest {
        search: page.search,
        offset: page.offset,
        limit: page_size(page.limit),
    };
    Ok(Json(admin.list_connections(request).await?))
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Closing {
    /// The epoch of the list that the id comes from. With it, the request fails after a failover.
    epoch: u64,
}

/// Disconnect a client (role operator).
#[utoipa::path(
    delete, path = "/connections/{id}", tag = "clients", params(("id" = u64, Path), Closing),
    responses((status = OK, description = "The connection is closed", body = Affected)),
)]
async fn close_connection(
    Auth(admin): Auth,
    Segments(id): Segments<u64>,
    Params(Closing { epoch }): Params<Closing>,
) -> Answer<Affected> {
    Ok(Json(
        admin
            .close_connection(CloseConnectionRequest { id, epoch })
            .await?,
    ))
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Consumers {
    /// Only the consumers of this queue.
    queue: Option<String>,
    /// Only the consumers of this topic.
    topic: Option<String>,
    /// Only the consumers of this connection.
    connection: u64,
    /// The number of entries to skip.
    offset: u64,
    /// The page size, at most 10000. The default is 100.
    limit: u32,
}

/// List the consumers.
#[utoipa::path(
    get, path = "/consumers", tag = "clients", params(Consumers),
    responses((status = OK, description = "One page", body = ListConsumersResponse)),
)]
async fn list_consumers(
    Auth(admin): Auth,
    Params(wanted): Params<Consumers>,
) -> Answer<ListConsumersResponse> {
    let (kind, name) = match (wanted.queue, wanted.topic) {
        (Some(_), Some(_)) => return Err(HttpError::bad_request("give queue or topic, not both")),
        (Some(name), None) => ("queue", name),
        (None, Some(name)) => ("topic", name),
        (None, None) => ("", String::new()),
    };
    let request = ListConsumersRequest {
        kind: kind.to_owned(),
        name,
        connection: wanted.connection,
        offset: wanted.offset,
        limit: page_size(wanted.limit),
    };
    Ok(Json(admin.list_consumers(request).await?))
}

/// List the durable subscriptions.
#[utoipa::path(
    get, path = "/durables", tag = "clients", params(Page),
    responses((status = OK, description = "One page", body = ListDurablesResponse)),
)]
async fn list_durables(
    Auth(admin): Auth,
    Params(page): Params<Page>,
) -> Answer<ListDurablesResponse> {
    let request = ListDurablesRequest {
        search: page.search,
        offset: page.offset,
        limit: page_size(page.limit),
    };
    Ok(Json(admin.list_durables(request).await?))
}

/// Create an inactive durable subscription (role operator).
#[utoipa::path(
    post, path = "/durables", tag = "clients", request_body = CreateDurableRequest,
    responses((status = OK, description = "The subscription exists", body = Affected)),
)]
async fn create_durable(
    Auth(admin): Auth,
    Payload(request): Payload<CreateDurableRequest>,
) -> Answer<Affected> {
    Ok(Json(
        admin
            .create_durable(crate::typed::subscription(request)?)
            .await?,
    ))
}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Durable {
    /// Left out for a shared subscription without a client id.
    #[serde(default)]
    client_id: String,
    name: String,
}

/// Delete an inactive durable subscription with its messages (role admin).
#[utoipa::path(
    delete, path = "/durables", tag = "clients", params(Durable),
    responses((status = NO_CONTENT, description = "The subscription is deleted")),
)]
async fn delete_durable(
    Auth(admin): Auth,
    Params(durable): Params<Durable>,
) -> Result<StatusCode, HttpError> {
    let request = OperateRequest {
        action: QueueAction::DeleteDurable.into(),
        queue: durable.name,
        client_id: durable.client_id,
        ..Default::default()
    };
    admin.operate_to_end(request).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Backlog {
    /// Left out for a shared subscription without a client id.
    client_id: String,
    name: String,
    /// A JMS selector.
    selector: String,
    /// `next` of the previous page.
    from: String,
    /// The page size, at most 1000. The default is 100.
    limit: u32,
    /// Bodies are cut to this size. The default is 4096.
    body_bytes_max: Option<u32>,
}

/// Read the pending messages of a durable subscription.
///
/// The role monitor gets no bodies. Continue from `next` until it is empty, also after an empty page.
#[utoipa::path(
    get, path = "/durables/messages", tag = "clients", params(Backlog),
    responses((status = OK, description = "One page", body = BrowseDurableResponse)),
)]
async fn browse_durable(
    Auth(admin): Auth,
    Params(page): Params<Backlog>,
) -> Answer<BrowseDurableResponse> {
    let request = BrowseDurableRequest {
        client_id: page.client_id,
        name: page.name,
        selector: page.selector,
        from: page.from,
        limit: page.limit,
        body_bytes_max: page.body_bytes_max.unwrap_or(PREVIEW_BYTES),
    };
    Ok(Json(admin.browse_durable(request).await?))
}

/// Delete pending messages of one durable subscription (role operator).
///
/// A purge that is not complete after 45 s returns `next`: pass it as `from` to continue.
#[utoipa::path(
    post, path = "/durables/purge", tag = "clients", request_body = PurgeDurableRequest,
    responses((status = OK, description = "The counts", body = PurgeDurableResponse)),
)]
async fn purge_durable(
    Auth(admin): Auth,
    Payload(request): Payload<PurgeDurableRequest>,
) -> Answer<PurgeDurableResponse> {
    Ok(Json(purge::durable(&admin, request).await?))
}
