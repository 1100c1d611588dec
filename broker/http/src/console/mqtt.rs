//! The pages of MQTT sessions and retained messages, and their actions.

use askama::Template;
use replicamq::host::AdminError;
use replicamq_proto::admin::v1 as wire;

use super::page::{Page, Section};
use super::table::{self, Pager};
use super::{Context, body, format};
use crate::error::HttpError;

/// The subscriptions that a session's row lists.
const FILTERS_MAX: usize = 5;

#[derive(Template)]
#[template(path = "mqtt_sessions.html")]
struct Sessions<'a> {
    cx: &'a Context,
    pager: Pager,
    rows: Vec<wire::MqttSession>,
}

#[derive(Template)]
#[template(path = "retained.html")]
struct Retained<'a> {
    cx: &'a Context,
    pager: Pager,
    rows: Vec<wire::RetainedMessage>,
}

pub(super) async fn sessions(cx: &Context) -> Result<Page, HttpError> {
    let request = wire::ListMqttSessionsRequest {
        search: cx.here.get("search").to_owned(),
        offset: table::offset(&cx.here),
        limit: table::ROWS,
    };
    let found = cx.admin.list_mqtt_sessions(request).await?;
    let content = Sessions {
        cx,
        pager: Pager::numbered(&cx.here, found.total),
        rows: found.sessions,
    };
    Ok(Page::live(Section::Mqtt, "MQTT sessions", &content))
}

pub(super) async fn retained(cx: &Context) -> Result<Page, HttpError> {
    let request = wire::ListRetainedRequest {
        search: cx.here.get("search").to_owned(),
        offset: table::offset(&cx.here),
        limit: table::ROWS,
    };
    let found = cx.admin.list_retained(request).await?;
    let content = Retained {
        cx,
        pager: Pager::numbered(&cx.here, found.total),
        rows: found.messages,
    };
    Ok(Page::live(Section::Mqtt, "Retained messages", &content))
}

pub(super) async fn delete_session(cx: &Context) -> Result<String, AdminError> {
    let client_id = cx.here.get("client_id");
    let request = wire::DeleteMqttSessionRequest {
        client_id: client_id.to_owned(),
    };
    let count = cx.admin.delete_mqtt_session(request).await?.count;
    Ok(format!(
        "Deleted the session {client_id} with {}.",
        format::counted(count, "message")
    ))
}

pub(super) async fn delete_retained(cx: &Context) -> Result<String, AdminError> {
    let request = wire::DeleteRetainedRequest {
        topic: String::new(),
        name: cx.here.get("name").to_owned(),
    };
    let count = cx.admin.delete_retained(request).await?.count;
    Ok(format!(
        "Deleted {}.",
        format::counted(count, "retained message")
    ))
}
