//! Browses a queue, and shows or downloads one message.

use std::time::Duration;

use askama::Template;
use axum::response::Response;
use replicamq::host::{AdminError, Role};
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;
use sha2::{Digest, Sha256};

use super::body::{self, Views};
use super::link::Link;
use super::page::{Page, Section};
use super::table::{self, Pager};
use super::{Context, destinations, format, text};
use crate::download::{attachment, stream};
use crate::error::HttpError;

pub(super) const PREVIEW_BYTES: u32 = 256;
const SHOWN_BYTES_MAX: u32 = 256 << 10;

/// The most that `browse` returns.
const DOWNLOAD_BYTES_MAX: u32 = 16 << 20;

/// How long a page reads a queue before it shows a partial result, and how long if the user asks for more.
const SCAN_TIME: Duration = Duration::from_millis(120);
const THOROUGH_SCAN_TIME: Duration = Duration::from_secs(30);

#[derive(Template)]
#[template(path = "messages.html")]
struct List<'a> {
    cx: &'a Context,
    destination: &'a wire::DestinationStatus,
    found: wire::BrowseResponse,
    /// Why the selector was refused.
    error: String,
    /// The time ran out before the page was full.
    is_partial: bool,
    pager: Pager,
}

#[derive(Template)]
#[template(path = "message.html")]
struct Detail<'a> {
    cx: &'a Context,
    name: &'a str,
    message: &'a wire::MessageDetail,
    content: &'a wire::Body,
    views: Views,
}

/// Identifies a message in a link. A position alone can be reused after a failover or after the queue is deleted.
pub(super) fn reference(message: &wire::MessageDetail) -> String {
    reference_to(message.position, &message.id)
}

pub(super) fn reference_to(position: u64, id: &str) -> String {
    format!("{position}-{}", hex::encode(&Sha256::digest(id)[..4]))
}

/// `None` if the message has left the queue.
pub(super) async fn find(
    cx: &Context,
    wanted: &str,
    body_bytes_max: u32,
) -> Result<Option<wire::MessageDetail>, AdminError> {
    let position = wanted.split('-').next().and_then(|text| text.parse().ok());
    let Some(from) = position else {
        return Ok(None);
    };
    let request = wire::BrowseRequest {
        queue: address(cx),
        from,
        limit: 1,
        body_bytes_max,
        ..Default::default()
    };
    let first = cx.admin.browse(request).await?.messages.pop();
    Ok(first.filter(|message| reference(message) == wanted))
}

/// The queue that the request names. The prefix keeps a name such as `/topic/a` from being read as an address.
pub(super) fn address(cx: &Context) -> String {
    format!("/queue/{}", cx.here.get("name"))
}

pub(super) fn scan_deadline(cx: &Context) -> std::time::Instant {
    match cx.here.get("thorough") {
        "" => clock::now() + SCAN_TIME,
        _ => clock::now() + THOROUGH_SCAN_TIME,
    }
}

pub(super) async fn list(cx: &Context) -> Result<Page, HttpError> {
    let (destination, _) = destinations::find(cx, "queue", cx.here.get("name")).await?;
    let (found, error) = or_refusal(scan(cx).await)?;
    let shown = found.messages.len() as u64;
    let has_more = !found.is_done && error.is_empty();
    let summary = match (shown, cx.here.get("selector")) {
        (0, _) => String::new(),
        (_, "") => format!(
            "{shown} of {}",
            format::counted(destination.depth, "message")
        ),
        _ if has_more || cx.here.query.number("from") > 0 => {
            format!(
                "{} on this page",
                format::counted(shown, "matching message")
            )
        }
        _ => format::counted(shown, "matching message"),
    };
    let content = List {
        cx,
        destination: &destination,
        pager: Pager::by_cursor(&cx.here, summary, has_more.then(|| found.next.to_string())),
        is_partial: has_more && shown < table::ROWS.into(),
        found,
        error,
    };
    let title = format!("Messages of {}", destination.name);
    Ok(Page::new(Some(Section::Queues), &title, &content))
}

/// Turns a refused selector into an empty result and a sentence to show beside the form.
pub(super) fn or_refusal<T: Default>(
    found: Result<T, AdminError>,
) -> Result<(T, String), AdminError> {
    match found {
        Err(AdminError::Invalid(reason) | AdminError::Refused(reason)) => {
            Ok((T::default(), text::sentence(&reason)))
        }
        found => Ok((found?, String::new())),
    }
}

async fn scan(cx: &Context) -> Result<wire::BrowseResponse, AdminError> {
    let deadline = scan_deadline(cx);
    let mut found = wire::BrowseResponse {
        next: cx.here.query.number("from"),
        ..Default::default()
    };
    let mut missing = table::ROWS;
    loop {
        let request = wire::BrowseRequest {
            queue: address(cx),
            selector: cx.here.get("selector").to_owned(),
            from: found.next,
            limit: missing,
            body_bytes_max: PREVIEW_BYTES,
        };
        let part = cx.admin.browse(request).await?;
        missing = missing.saturating_sub(part.messages.len().try_into().unwrap_or(u32::MAX));
        found.messages.extend(part.messages);
        (found.next, found.is_done) = (part.next, part.is_done);
        if missing == 0 || found.is_done || clock::now() >= deadline {
            return Ok(found);
        }
    }
}

/// The requested message. Without the parameter `kind`, it is in a queue.
fn locator(cx: &Context) -> wire::MessageLocator {
    let get = |key| cx.here.get(key).to_owned();
    wire::MessageLocator {
        kind: get("kind"),
        name: get("name"),
        client_id: get("client_id"),
        position: get("at"),
        id: get("id"),
    }
}

/// The page that lists the requested message.
pub(super) fn list_link(cx: &Context) -> Link {
    let name = cx.here.get("name");
    match cx.here.get("kind") {
        "history" => Link::named("history", name),
        "scheduled" => Link::to("scheduled"),
        "durable" => Link::named("subscription", name).with("client_id", cx.here.get("client_id")),
        _ => Link::named("messages", name),
    }
}

fn section(cx: &Context) -> Section {
    match cx.here.get("kind") {
        "history" => Section::Find,
        "scheduled" => Section::Scheduled,
        "durable" => Section::Subscriptions,
        _ => Section::Queues,
    }
}

async fn requested(cx: &Context, body_bytes_max: u32) -> Result<wire::MessageDetail, HttpError> {
    if section(cx) != Section::Queues {
        let request = wire::GetMessageRequest {
            message: Some(locator(cx)),
            body_bytes_max,
        };
        return Ok(cx.admin.get_message(request).await?);
    }
    let message = find(cx, cx.here.get("at"), body_bytes_max).await?;
    let reason =
        "the message is not in the queue: it was consumed, moved or deleted, or it expired";
    message.ok_or_else(|| HttpError::not_found(reason))
}

pub(super) async fn detail(cx: &Context) -> Result<Page, HttpError> {
    let mut message = requested(cx, SHOWN_BYTES_MAX).await?;
    let body = message.body.take().unwrap_or_default();
    let content = Detail {
        cx,
        name: cx.here.get("name"),
        message: &message,
        content: &body,
        views: Views::of(&body),
    };
    Ok(Page::new(Some(section(cx)), &message.id, &content))
}

pub(super) async fn download(cx: &Context) -> Result<Response, HttpError> {
    let action = "read a message body";
    cx.admin.require(Role::Operator, action, &address(cx))?;
    let message = requested(cx, DOWNLOAD_BYTES_MAX).await?;
    let body = message.body.unwrap_or_default();
    let mut whole = wire::MessageLocator {
        id: message.id,
        ..locator(cx)
    };
    if section(cx) == Section::Queues {
        (whole.kind, whole.name) = ("queue".to_owned(), address(cx));
        whole.position = message.position.to_string();
    }
    let (extension, content) = match body.kind.as_str() {
        "text" if body.is_truncated => ("txt", stream(&cx.admin, whole).await?),
        _ if body.is_truncated => ("bin", stream(&cx.admin, whole).await?),
        "text" | "blob" => ("txt", body.text.into()),
        "map" | "stream" => {
            let json = serde_json::to_vec_pretty(&body.entries).expect("plain values");
            ("json", json.into())
        }
        _ => ("bin", body.data.into()),
    };
    Ok(attachment(
        &format!("message-{}.{extension}", message.position),
        content,
    ))
}

impl Detail<'_> {
    /// The deletion of a scheduled message, or of one in a durable subscription.
    fn deletion(&self) -> Link {
        let back = list_link(self.cx);
        let action = if section(self.cx) == Section::Scheduled {
            Link::action("delete-job").with("id", self.name)
        } else {
            let selector = super::old_links::by_id(&self.message.id);
            back.on("action")
                .with("do", "purge-durable")
                .with("selector", selector)
        };
        action.with("back", back)
    }

    fn action(&self, name: &str) -> Link {
        let link = Link::action(name).with("name", self.name);
        let back = Link::named("messages", self.name);
        link.with("at", reference(self.message)).with("back", back)
    }
}
