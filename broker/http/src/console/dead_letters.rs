//! Lists the dead-letter queues, and groups the messages of one by origin and cause.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use askama::Template;
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;

use super::link::Link;
use super::page::{Page, Section};
use super::table::{self, Pager};
use super::{Context, destinations, format, messages, text};
use crate::error::HttpError;

/// Reading stops at this many groups.
const GROUPS_MAX: usize = 500;

#[derive(Template)]
#[template(path = "dead_letter_queues.html")]
struct Queues {
    rows: Vec<wire::DestinationStatus>,
    pager: Pager,
}

#[derive(Template)]
#[template(path = "dead_letters.html")]
struct ByCause<'a> {
    cx: &'a Context,
    destination: &'a wire::DestinationStatus,
    groups: Vec<wire::DeadLetterGroup>,
    /// The number of messages in the groups, if the queue has more.
    partial: Option<u64>,
}

pub(super) async fn show(cx: &Context) -> Result<Page, HttpError> {
    match cx.here.get("name") {
        "" => queues(cx).await,
        name => groups(cx, name).await,
    }
}

async fn queues(cx: &Context) -> Result<Page, HttpError> {
    let request = wire::ListDestinationsRequest {
        kind: "dead_letter_queue".to_owned(),
        sort: "depth".to_owned(),
        descending: true,
        offset: table::offset(&cx.here),
        limit: table::ROWS,
        ..Default::default()
    };
    let found = cx.admin.list_destinations(request).await?;
    let content = Queues {
        rows: found.destinations,
        pager: Pager::numbered(&cx.here, found.total),
    };
    Ok(Page::live(Section::DeadLetters, "Dead letters", &content))
}

async fn groups(cx: &Context, name: &str) -> Result<Page, HttpError> {
    let (destination, _) = destinations::find(cx, "queue", name).await?;
    let deadline = messages::scan_deadline(cx);
    let mut groups = BTreeMap::<String, wire::DeadLetterGroup>::new();
    let mut from = 0;
    let is_done = loop {
        let queue = messages::address(cx);
        let request = wire::DeadLettersRequest { queue, from };
        let part = cx.admin.dead_letters(request).await?;
        from = part.next;
        for group in part.groups {
            if let Some(known) = groups.get_mut(&group.selector) {
                known.count += group.count;
                known.oldest_ms = known.oldest_ms.min(group.oldest_ms);
                known.newest_ms = known.newest_ms.max(group.newest_ms);
            } else {
                groups.insert(group.selector.clone(), group);
            }
        }
        if part.is_done || groups.len() >= GROUPS_MAX || clock::now() >= deadline {
            break part.is_done;
        }
    };
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|group| Reverse(group.count));
    let content = ByCause {
        cx,
        destination: &destination,
        partial: (!is_done).then(|| groups.iter().map(|group| group.count).sum()),
        groups,
    };
    let title = format!("Dead letters in {name}");
    Ok(Page::new(Some(Section::DeadLetters), &title, &content))
}
