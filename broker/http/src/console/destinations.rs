//! The lists of queues and topics, and the page of one destination.

use askama::Template;
use axum::http::StatusCode;
use replicamq_proto::admin::v1 as wire;

use super::chart::{Chart, charts};
use super::link::Link;
use super::page::{Page, Section};
use super::policy::PolicyCards;
use super::table::{self, Column, Pager};
use super::waiting::WaitingGroups;
use super::{Context, format, text};
use crate::error::HttpError;

/// A destination's page shows this many consumers, and links to the rest.
const CONSUMERS_SHOWN: u32 = 10;

#[derive(Template)]
#[template(path = "destinations.html")]
struct List<'a> {
    cx: &'a Context,
    kind: &'static str,
    title: &'static str,
    rows: Vec<wire::DestinationStatus>,
    pager: Pager,
}

#[derive(Template)]
#[template(path = "destination.html")]
struct Detail<'a> {
    cx: &'a Context,
    destination: &'a wire::DestinationStatus,
    stalls: Vec<wire::Problem>,
    waiting: Option<WaitingGroups<'a>>,
    policy: Option<PolicyCards<'a>>,
    charts: Vec<Chart>,
    consumers: wire::ListConsumersResponse,
}

/// The incoming and outgoing messages per second.
fn rates(one: &wire::DestinationStatus) -> [String; 2] {
    [one.enqueue_rate, one.dequeue_rate].map(format::compact)
}

fn kind_of(section: Section) -> (&'static str, &'static str) {
    match section {
        Section::Topics => ("topic", "Topics"),
        _ => ("queue", "Queues"),
    }
}

pub(super) async fn list(cx: &Context, section: Section) -> Result<Page, HttpError> {
    let (kind, title) = kind_of(section);
    let request = wire::ListDestinationsRequest {
        kind: kind.to_owned(),
        search: cx.here.get("search").to_owned(),
        sort: cx.here.get("sort").to_owned(),
        descending: cx.here.get("order") == "desc",
        offset: table::offset(&cx.here),
        limit: table::ROWS,
    };
    let found = cx.admin.list_destinations(request).await?;
    let content = List {
        cx,
        kind,
        title,
        rows: found.destinations,
        pager: Pager::numbered(&cx.here, found.total),
    };
    Ok(Page::live(section, title, &content))
}

#[derive(Template)]
#[template(path = "history/deleted.html")]
struct Deleted {
    message: String,
    history: Link,
}

pub(super) async fn detail(cx: &Context, kind: &str) -> Result<Page, HttpError> {
    let name = cx.here.get("name");
    let section = if kind == "topic" {
        Section::Topics
    } else {
        Section::Queues
    };
    let detail = match describe(cx, kind, name).await {
        Err(error) if error.status == StatusCode::NOT_FOUND => {
            let message = text::sentence(&error.message);
            let history = super::history::of_deleted(cx, kind).await.ok_or(error)?;
            let mut page = Page::new(Some(section), name, &Deleted { message, history });
            page.status = StatusCode::NOT_FOUND;
            return Ok(page);
        }
        detail => detail?,
    };
    let destination = detail.status.unwrap_or_default();
    let request = wire::ListConsumersRequest {
        kind: kind.to_owned(),
        name: name.to_owned(),
        limit: CONSUMERS_SHOWN,
        ..Default::default()
    };
    let content = Detail {
        cx,
        destination: &destination,
        stalls: detail.stalls,
        waiting: WaitingGroups::of(cx, &destination).await?,
        policy: PolicyCards::new(cx, detail.limits, detail.policy),
        consumers: cx.admin.list_consumers(request).await?,
        charts: charts(cx, kind, name).await,
    };
    Ok(Page::live(section, name, &content))
}

/// A destination, and the reasons why its messages are not moving.
pub(super) async fn find(
    cx: &Context,
    kind: &str,
    name: &str,
) -> Result<(wire::DestinationStatus, Vec<wire::Problem>), HttpError> {
    let detail = describe(cx, kind, name).await?;
    Ok((detail.status.unwrap_or_default(), detail.stalls))
}

async fn describe(
    cx: &Context,
    kind: &str,
    name: &str,
) -> Result<wire::DestinationDetail, HttpError> {
    let request = wire::DestinationRequest {
        kind: kind.to_owned(),
        name: name.to_owned(),
    };
    Ok(cx.admin.get_destination(request).await?)
}

impl Detail<'_> {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the cast saturates"
    )]
    fn average_wait(&self) -> String {
        format::duration(self.destination.enqueue_time_average_ms.round() as u64)
    }
}
