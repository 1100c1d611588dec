//! Browses a queue, and shows or downloads one message.

use std::time::Duration;

use askama::Template;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use replicamq::host::{AdminError, Role};
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;
use sha2::{Digest, Sha256};

use super::body::{self, Views};
use super::link::Link;
use super::page::{Page, Section};
use super::table::{self, Pager};
use super::{Context, destinations, format, text};
use crate::error::HttpError;

const PREVIEW_BYTES: u32 = 256;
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
    let digest = Sha256::digest(&message.id);
    format!("{}-{}", message.position, hex::encode(&digest[..4]))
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
    let (found, error) = match scan(cx).await {
        Ok(found) => (found, String::new()),
        Err(AdminError::Invalid(reason) | AdminError::Refused(reason)) => {
            (wire::BrowseResponse::default(), text::sentence(&reason))
        }
        Err(error) => return Err(error.into()),
    };
    let shown = found.messages.len() as u64;
    let has_more = !found.is_done && error.is_empty();
    let summary = match (shown, cx.here.get("selector")) {
        (0, _) => String::new(),
        (_, "") => format!(
            "{shown} of {}",
            format::counted(destination.depth, "message")
        ),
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

async fn requested(cx: &Context, body_bytes_max: u32) -> Result<wire::MessageDetail, HttpError> {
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
    Ok(Page::new(Some(Section::Queues), &message.id, &content))
}

/// Always an attachment of an inert type, so that a browser never renders a body.
pub(super) async fn download(cx: &Context) -> Result<Response, HttpError> {
    let action = "read a message body";
    cx.admin.require(Role::Operator, action, &address(cx))?;
    let message = requested(cx, DOWNLOAD_BYTES_MAX).await?;
    let body = message.body.unwrap_or_default();
    if body.is_truncated {
        let reason = "the body is larger than 16 MiB: read it with a messaging client";
        return Err(HttpError::new(StatusCode::CONFLICT, reason));
    }
    let (extension, content) = match body.kind.as_str() {
        "text" | "blob" => ("txt", Bytes::from(body.text)),
        "map" | "stream" => {
            let json = serde_json::to_vec_pretty(&body.entries).expect("plain values");
            ("json", Bytes::from(json))
        }
        _ => ("bin", body.data),
    };
    let position = message.position;
    let attachment = format!("attachment; filename=\"message-{position}.{extension}\"");
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_DISPOSITION, attachment),
    ];
    Ok((headers, content).into_response())
}

impl Detail<'_> {
    fn action(&self, name: &str) -> Link {
        let link = Link::action(name).with("name", self.name);
        let back = Link::named("messages", self.name);
        link.with("at", reference(self.message)).with("back", back)
    }
}
