//! The search for a message, and the history of a destination.

pub(super) mod change;
pub(super) mod undo;

use askama::Template;
use replicamq_config::parse_moment;
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;

use super::link::Link;
use super::page::{Page, Section};
use super::table::Pager;
use super::{Context, format, messages, table, text};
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

#[derive(Template)]
#[template(path = "history/destinations.html")]
struct Destinations<'a> {
    cx: &'a Context,
    rows: Vec<wire::DestinationHistory>,
    pager: Pager,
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

async fn destinations(cx: &Context) -> Result<Page, HttpError> {
    let request = wire::ListHistoriesRequest {
        search: cx.here.get("search").to_owned(),
        offset: table::offset(&cx.here),
        limit: table::ROWS,
    };
    let found = cx.admin.list_histories(request).await?;
    let content = Destinations {
        cx,
        rows: found.destinations,
        pager: Pager::numbered(&cx.here, found.total),
    };
    Ok(Page::live(Section::Find, "History", &content))
}

/// The history of a destination that no longer exists, if it has entries.
pub(super) async fn of_deleted(cx: &Context, kind: &str) -> Option<Link> {
    let destination = format!("/{kind}/{}", cx.here.get("name"));
    let link = Link::named("history", &destination);
    let request = wire::ListHistoryRequest {
        filter: Some(wire::HistoryFilter {
            destination,
            from_position: u64::MAX,
            ..Default::default()
        }),
        limit: 1,
    };
    let found = cx.admin.list_history(request).await.ok()?;
    (found.total > 0).then_some(link)
}

pub(super) async fn list(cx: &Context) -> Result<Page, HttpError> {
    if cx.here.get("name").is_empty() {
        return destinations(cx).await;
    }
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

/// Says how the times of the filter were read.
fn period(cx: &Context) -> String {
    let filter = filter(cx).unwrap_or_default();
    let ends = [("since", filter.since_ms), ("until", filter.until_ms)];
    let ends = ends.into_iter().filter(|(_, ms)| *ms > 0);
    let ends: Vec<_> = ends
        .map(|(word, ms)| format!("{word} {}", format::instant(ms)))
        .collect();
    if ends.is_empty() {
        return String::new();
    }
    format!(
        "This shows the entries {}. A time without an offset, such as +02:00, is read as UTC.",
        ends.join(" and ")
    )
}

/// The parameter `at` selects one entry.
fn filter(cx: &Context) -> Result<wire::HistoryFilter, HttpError> {
    let get = |key| cx.here.get(key).to_owned();
    // A field of the form that is left blank sets no limit.
    let moment = |key| match cx.here.get(key).trim() {
        "" => Ok(0),
        text => parse_moment(text, clock::unix_ms()).map_err(HttpError::bad_request),
    };
    let operation = cx.here.query.number("operation");
    if operation == 0 && !cx.here.get("operation").is_empty() {
        return Err(HttpError::bad_request("the operation must be a number"));
    }
    let at = cx.here.query.number("at");
    Ok(wire::HistoryFilter {
        destination: get("name"),
        operation,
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

fn retry_link(cx: &Context, copy: &wire::MessageCopy) -> Option<Link> {
    let own = copy.locator.as_ref().filter(|it| it.kind == "queue")?;
    let message = copy
        .message
        .as_ref()
        .filter(|_| copy.state == "dead_letter")?;
    let link = Link::action("retry").with("name", &own.name);
    let back = cx.here.with("from", "").with("count", "");
    Some(
        link.with("at", messages::reference(message))
            .with("back", back),
    )
}
