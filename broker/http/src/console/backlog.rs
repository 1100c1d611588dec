//! Lists and purges the pending messages of a durable subscription.

use askama::Template;
use replicamq_proto::admin::v1 as wire;

use super::confirmed::Confirmed;
use super::history::undo;
use super::link::Link;
use super::messages::{PREVIEW_BYTES, or_refusal};
use super::outcome::Outcome;
use super::page::{Page, Section};
use super::table::{self, Pager};
use super::{Context, body, format};
use crate::error::HttpError;

#[derive(Template)]
#[template(path = "subscription.html")]
struct Backlog<'a> {
    cx: &'a Context,
    rows: Vec<wire::DurableMessage>,
    /// Why the selector was refused.
    error: String,
    pager: Pager,
}

pub(super) async fn list(cx: &Context) -> Result<Page, HttpError> {
    let get = |key| cx.here.get(key).to_owned();
    let request = wire::BrowseDurableRequest {
        client_id: get("client_id"),
        name: get("name"),
        selector: get("selector"),
        from: get("from"),
        limit: table::ROWS,
        body_bytes_max: PREVIEW_BYTES,
    };
    let (found, error) = or_refusal(cx.admin.browse_durable(request).await)?;
    let summary = match found.messages.len() as u64 {
        0 => String::new(),
        shown => format!("{} on this page", format::counted(shown, "message")),
    };
    let next = Some(found.next).filter(|next| !next.is_empty());
    let content = Backlog {
        cx,
        rows: found.messages,
        error,
        pager: Pager::by_cursor(&cx.here, summary, next),
    };
    let title = format!("Messages of {}", get("name"));
    Ok(Page::new(Some(Section::Subscriptions), &title, &content))
}

/// The number of messages that the purge would delete, as text, and as a number if it is known.
pub(super) async fn estimate(
    cx: &Context,
    confirmed: &mut Confirmed,
) -> Result<(String, Option<u64>), HttpError> {
    let counted = cx.admin.purge_durable(purge_request(cx, true)).await?;
    confirmed.arrived_by_ms = Some(counted.began_ms);
    let prefix = if counted.next.is_empty() {
        ""
    } else {
        "At least "
    };
    let known = counted.next.is_empty().then_some(counted.count);
    Ok((format!("{prefix}{}", format::count(counted.count)), known))
}

pub(super) async fn purge(
    cx: &Context,
    confirmed: Confirmed,
    operation: u64,
) -> Result<Outcome, HttpError> {
    let request = wire::PurgeDurableRequest {
        operation,
        arrived_by_ms: confirmed.arrived_by_ms.unwrap_or(0),
        ..purge_request(cx, false)
    };
    let total = crate::purge::durable(&cx.admin, request).await?;
    let [deleted, skipped] =
        [total.count, total.in_flight].map(|count| format::counted(count, "message"));
    let mut outcome = Outcome::new(true, format!("Deleted {deleted}."));
    if total.in_flight > 0 {
        outcome = outcome.cut_short(&format!("Skipped {skipped} held by consumers."));
    }
    if !total.next.is_empty() {
        outcome = outcome
            .cut_short("The time ran out. Repeat the purge, or run `replicamq durable purge`.");
    }
    Ok(undo::offer(cx, outcome, operation, total.count).await)
}

fn purge_request(cx: &Context, dry_run: bool) -> wire::PurgeDurableRequest {
    let get = |key| cx.here.get(key).to_owned();
    wire::PurgeDurableRequest {
        client_id: get("client_id"),
        name: get("name"),
        selector: get("selector"),
        dry_run,
        ..Default::default()
    }
}
