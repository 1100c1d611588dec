//! The search for a message, and the history of a destination.

pub(super) mod change;

use askama::Template;
use replicamq_config::parse_moment;
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;

use super::link::Link;
use super::page::{Page, Section};
use super::{Context, format, messages, prompt, table, text};
use crate::error::HttpError;

const OUTCOMES: [&str; 7] = [
    "acknowledged",
    "expired",
    "rejected",
    "dead-lettered",
    "moved",
    "forwarded",
    "purged",
];

#[derive(Template)]
#[template(path = "history/find.html")]
struct Find<'a> {
    cx: &'a Context,
    found: wire::FindMessageResponse,
    /// Includes the copies of earlier steps.
    count: u64,
}

#[derive(Template)]
#[template(path = "history/list.html")]
struct List<'a> {
    cx: &'a Context,
    found: wire::ListHistoryResponse,
    error: String,
}

pub(super) async fn find(cx: &Context) -> Result<Page, HttpError> {
    let request = wire::FindMessageRequest {
        id: cx.here.get("id").trim().to_owned(),
        from: cx.here.get("from").to_owned(),
    };
    let found = if request.id.is_empty() {
        wire::FindMessageResponse::default()
    } else {
        cx.admin.find_message(request).await?
    };
    let count = cx
        .here
        .query
        .number("count")
        .saturating_add(found.copies.len() as u64);
    Ok(Page::new(
        Some(Section::Find),
        "Find a message",
        &Find { cx, found, count },
    ))
}

pub(super) async fn list(cx: &Context) -> Result<Page, HttpError> {
    let found = async {
        let filter = wire::HistoryFilter {
            to_position: cx.here.query.number("before"),
            ..filter(cx)?
        };
        Ok::<_, HttpError>(
            cx.admin
                .list_history(wire::ListHistoryRequest {
                    filter: Some(filter),
                    limit: table::ROWS,
                })
                .await?,
        )
    };
    let (found, error) = match found.await {
        Err(error) if error.status.is_client_error() => (
            wire::ListHistoryResponse::default(),
            text::sentence(&error.message),
        ),
        found => (found?, String::new()),
    };
    Ok(Page::new(
        Some(Section::Find),
        "History",
        &List { cx, found, error },
    ))
}

/// The parameter `at` selects one entry.
fn filter(cx: &Context) -> Result<wire::HistoryFilter, HttpError> {
    let get = |key| cx.here.get(key).to_owned();
    let moment =
        |key| parse_moment(cx.here.get(key), clock::unix_ms()).map_err(HttpError::bad_request);
    let at = cx.here.query.number("at");
    Ok(wire::HistoryFilter {
        destination: get("name"),
        subscription: get("subscription"),
        outcome: get("outcome"),
        selector: get("selector"),
        since_ms: moment("since")?,
        until_ms: moment("until")?,
        from_position: at.max(cx.here.query.number("from")),
        to_position: if cx.here.get("at").is_empty() {
            0
        } else {
            at.saturating_add(1)
        },
    })
}

fn message_link(copy: &wire::MessageCopy) -> Link {
    let own = copy.locator.clone().unwrap_or_default();
    let link = Link::named("message", &own.name);
    match &copy.message {
        Some(message) if own.kind == "queue" => link.with("at", messages::reference(message)),
        _ => link
            .with("kind", own.kind)
            .with("client_id", own.client_id)
            .with("at", own.position)
            .with("id", own.id),
    }
}

fn change_link(cx: &Context, copy: &wire::MessageCopy, action: &str) -> Link {
    let position = copy.message.as_ref().map_or(0, |it| it.position);
    Link::named("history-change", &copy.destination)
        .with("at", position)
        .with("do", action)
        .with("back", cx.here.with("from", "").with("count", ""))
}

/// The end of the queue's history, if the requested action deletes messages whose bodies it will keep. Otherwise 0.
pub(super) async fn end_before_deletion(cx: &Context) -> u64 {
    if !matches!(cx.here.get("do"), "purge" | "delete" | "delete-destination")
        || prompt::kind(cx) != "queue"
    {
        return 0;
    }
    let filter = wire::HistoryFilter {
        destination: messages::address(cx),
        from_position: u64::MAX,
        ..Default::default()
    };
    let found = cx
        .admin
        .list_history(wire::ListHistoryRequest {
            filter: Some(filter),
            limit: 1,
        })
        .await;
    found
        .ok()
        .filter(|it| it.retention_ms > 0 && it.has_bodies)
        .map_or(0, |it| it.end)
}

pub(super) fn undo_link(cx: &Context, history_end: u64) -> Option<String> {
    let link = Link::named("history-change", &messages::address(cx))
        .with("do", "replay")
        .with("outcome", "purged")
        .with("from", history_end);
    (history_end > 0).then(|| {
        link.with("back", Link::named("queue", cx.here.get("name")))
            .to_string()
    })
}
