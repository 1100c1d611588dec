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

/// The sessions among which one is looked up. A search also finds those whose client ID only contains the text.
const SEARCHED_MAX: u32 = 10_000;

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

pub(super) async fn session(cx: &Context, client_id: &str) -> Result<wire::MqttSession, HttpError> {
    let request = wire::ListMqttSessionsRequest {
        search: client_id.to_owned(),
        offset: 0,
        limit: SEARCHED_MAX,
    };
    let mut found = cx
        .admin
        .list_mqtt_sessions(request)
        .await?
        .sessions
        .into_iter();
    let session = found.find(|one| one.client_id == client_id);
    session.ok_or_else(|| HttpError::not_found("there is no MQTT session with this client ID"))
}

/// The topic of the requested retained message, as MQTT clients write it.
pub(super) async fn retained_topic(cx: &Context) -> Result<String, HttpError> {
    let request = wire::ListRetainedRequest {
        search: cx.here.get("topic").to_owned(),
        offset: 0,
        limit: table::ROWS,
    };
    let mut found = cx.admin.list_retained(request).await?.messages.into_iter();
    let name = cx.here.get("name");
    Ok(found
        .find(|one| one.name == name)
        .map_or_else(|| name.to_owned(), |one| one.topic))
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
