//! The pages of connections, consumers and durable subscriptions.

use askama::Template;
use replicamq_proto::admin::v1 as wire;

use super::link::Link;
use super::page::{Page, Section};
use super::table::{self, Pager};
use super::{Context, format};
use crate::error::HttpError;

#[derive(Template)]
#[template(path = "connections.html")]
struct Connections<'a> {
    cx: &'a Context,
    pager: Pager,
    found: wire::ListConnectionsResponse,
}

#[derive(Template)]
#[template(path = "consumers.html")]
struct Subscribed<'a> {
    cx: &'a Context,
    pager: Pager,
    consumers: wire::ListConsumersResponse,
}

#[derive(Template)]
#[template(path = "subscriptions.html")]
struct Durables<'a> {
    cx: &'a Context,
    pager: Pager,
    rows: Vec<wire::DurableStatus>,
}

pub(super) async fn connections(cx: &Context) -> Result<Page, HttpError> {
    let request = wire::ListConnectionsRequest {
        search: cx.here.get("search").to_owned(),
        offset: table::offset(&cx.here),
        limit: table::ROWS,
    };
    let found = cx.admin.list_connections(request).await?;
    let pager = Pager::numbered(&cx.here, found.total);
    let content = Connections { cx, pager, found };
    Ok(Page::live(Section::Connections, "Connections", &content))
}

pub(super) async fn consumers(cx: &Context) -> Result<Page, HttpError> {
    let request = wire::ListConsumersRequest {
        kind: cx.here.get("kind").to_owned(),
        name: cx.here.get("name").to_owned(),
        connection: cx.here.query.number("connection"),
        offset: table::offset(&cx.here),
        limit: table::ROWS,
    };
    let consumers = cx.admin.list_consumers(request).await?;
    let content = Subscribed {
        cx,
        pager: Pager::numbered(&cx.here, consumers.total),
        consumers,
    };
    Ok(Page::live(Section::Connections, "Consumers", &content))
}

pub(super) async fn durables(cx: &Context) -> Result<Page, HttpError> {
    let request = wire::ListDurablesRequest {
        search: cx.here.get("search").to_owned(),
        offset: table::offset(&cx.here),
        limit: table::ROWS,
    };
    let found = cx.admin.list_durables(request).await?;
    let content = Durables {
        cx,
        pager: Pager::numbered(&cx.here, found.total),
        rows: found.durables,
    };
    let title = "Durable subscriptions";
    Ok(Page::live(Section::Subscriptions, title, &content))
}

fn protocol(connection: &wire::ConnectionStatus) -> &str {
    match connection.protocol.as_str() {
        "openwire" => "OpenWire",
        "stomp" => "STOMP",
        "amqp" => "AMQP",
        "mqtt" => "MQTT",
        "http" => "HTTP",
        "xmpp" => "XMPP",
        "ws-notification" => "WS-Notification",
        other => other,
    }
}

fn directions(connection: &wire::ConnectionStatus) -> [wire::Traffic; 2] {
    [connection.received, connection.delivered].map(Option::unwrap_or_default)
}
