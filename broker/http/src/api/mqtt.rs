//! MQTT sessions and retained messages.

use axum::Json;
use replicamq_proto::admin::v1::{
    Affected, DeleteMqttSessionRequest, DeleteRetainedRequest, ListMqttSessionsRequest,
    ListMqttSessionsResponse, ListRetainedRequest, ListRetainedResponse,
};
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::Answer;
use super::extract::{Page, Params, page_size};
use crate::App;
use crate::guard::Auth;

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(list_mqtt_sessions, delete_mqtt_session))
        .routes(routes!(list_retained, delete_retained))
}

/// List the MQTT sessions with their subscriptions.
#[utoipa::path(
    get, path = "/mqtt/sessions", tag = "mqtt", params(Page),
    responses((status = OK, description = "One page", body = ListMqttSessionsResponse)),
)]
async fn list_mqtt_sessions(
    Auth(admin): Auth,
    Params(page): Params<Page>,
) -> Answer<ListMqttSessionsResponse> {
    let request = ListMqttSessionsRequest {
        search: page.search,
        offset: page.offset,
        limit: page_size(page.limit),
    };
    Ok(Json(admin.list_mqtt_sessions(request).await?))
}

#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Session {
    client_id: String,
}

/// Delete an offline MQTT session with its subscriptions and messages (role admin).
#[utoipa::path(
    delete, path = "/mqtt/sessions", tag = "mqtt", params(Session),
    responses((status = OK, description = "The number of deleted messages", body = Affected)),
)]
async fn delete_mqtt_session(
    Auth(admin): Auth,
    Params(Session { client_id }): Params<Session>,
) -> Answer<Affected> {
    let request = DeleteMqttSessionRequest { client_id };
    Ok(Json(admin.delete_mqtt_session(request).await?))
}

/// List the retained messages, with the beginning of each body (without it for the role monitor).
#[utoipa::path(
    get, path = "/mqtt/retained", tag = "mqtt", params(Page),
    responses((status = OK, description = "One page", body = ListRetainedResponse)),
)]
async fn list_retained(
    Auth(admin): Auth,
    Params(page): Params<Page>,
) -> Answer<ListRetainedResponse> {
    let request = ListRetainedRequest {
        search: page.search,
        offset: page.offset,
        limit: page_size(page.limit),
    };
    Ok(Json(admin.list_retained(request).await?))
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Retained {
    /// The MQTT topic, such as sensors/kitchen.
    topic: String,
    /// Instead of topic: the broker's name of the topic, such as sensors.kitchen.
    name: String,
}

/// Delete a retained message (role operator).
#[utoipa::path(
    delete, path = "/mqtt/retained", tag = "mqtt", params(Retained),
    responses((status = OK, description = "The message is deleted", body = Affected)),
)]
async fn delete_retained(
    Auth(admin): Auth,
    Params(Retained { topic, name }): Params<Retained>,
) -> Answer<Affected> {
    let request = DeleteRetainedRequest { topic, name };
    Ok(Json(admin.delete_retained(request).await?))
}
