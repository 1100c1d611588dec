//! Lists, replays and erases the history of a destination.

mod change;
mod copy;
mod filter;
mod find;
mod forms;

use std::time::Duration;

use replicamq_core::admin::{Destination, Request, Response};
use replicamq_core::history::{self, Change, Located, Outline, Page, Replay, Restorable, Summary};
use replicamq_core::{Address, DestinationKind};
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;

pub(in crate::admin) use self::change::history_audit;
pub(super) use self::copy::queued;
use self::filter::{Filter, parse_destination};
use super::stalls::counted;
use super::{STORED_PAGE_MAX, TURN_ENTRIES_MAX, mismatched, page_size, parse_cursor, searcher};
use crate::admin::query::paging::{self, visit_pages};
use crate::admin::{AdminError, AdminHandle, budget};

/// A call starts no further read after this time.
const STEP_TIME: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A response ends after this size.
const RESPONSE_BYTES: usize = budget::SMALL_RESPONSE_BYTES;

async fn ask(admin: &AdminHandle, request: history::Request) -> Result<Page, AdminError> {
    match admin.request(Request::History(request)).await? {
        Response::History(page) => Ok(page),
        _ => Err(mismatched()),
    }
}

pub(super) async fn entry_at(
    admin: &AdminHandle,
    position: u64,
) -> Result<Option<Located>, AdminError> {
    let Some(end) = position.checked_add(1) else {
        return Ok(None);
    };
    Ok(ask(admin, history::Request::Read(position..end))
        .await?
        .entries
        .pop())
}

/// Waits up to `timeout` for entries that are still being written.
pub(super) async fn outline(
    admin: &AdminHandle,
    destination: &Destination,
    timeout: Duration,
) -> Result<Outline, AdminError> {
    let deadline = clock::now() + timeout;
    loop {
        let own = destination.clone();
        let outline = admin
            .query(move |it| {
                Ok(it.history_outline(Address {
                    kind: own.kind,
                    name: &own.name,
                }))
            })
            .await?;
        if !outline.is_incomplete || clock::now() >= deadline {
            return Ok(outline);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Describes the undo prediction, for the confirmations of the console and the commands.
fn promise(plan: &Restorable) -> String {
    let (all, limit) = (counted(plan.messages, "message"), plan.limit);
    let time = humantime::format_duration(Duration::from_millis(plan.retention_ms));
    let condition = "unless new messages need the space first";
    match plan.restorable {
        _ if plan.retention_ms == 0 => format!("This cannot be undone, because of {limit}."),
        some if some == plan.messages => {
            format!("History can restore {all} for up to {time}, {condition}.")
        }
        0 => format!(
            "History may keep none of the {all}, because of {limit}. It keeps the newest, as far as they fit."
        ),
        some => format!(
            "History can restore at least {some} of {all}, because of {limit}. It keeps the newest for up to {time}, {condition}."
        ),
    }
}

impl AdminHandle {
    /// The address of the entry at this position, if there is one.
    pub(in crate::admin) async fn history_destination(
        &self,
        position: &str,
    ) -> Result<Option<String>, AdminError> {
        let [position] = parse_cursor(position)?;
        Ok(entry_at(self, position).await?.map(|it| it.destination))
    }

    pub(in crate::admin) async fn own_find_message(
        &self,
        request: &wire::FindMessageRequest,
    ) -> Result<wire::FindMessageResponse, AdminError> {
        find::step(self, request).await
    }

    pub(in crate::admin) async fn own_list_history(
        &self,
        request: &wire::ListHistoryRequest,
    ) -> Result<wire::ListHistoryResponse, AdminError> {
        let mut filter = Filter::new(self, request.filter.as_ref())?;
        let outline = outline(self, &filter.destination, STEP_TIME).await?;
        let segments = || outline.segments.iter().map(|(_, segment)| segment);
        let mut response = wire::ListHistoryResponse {
            end: outline.end,
            total: segments().map(|it| u64::from(it.entries)).sum(),
            bytes: segments().map(|it| it.bytes).sum(),
            oldest_ms: segments().map(|it| it.first_ms).min().unwrap_or(0),
            retention_ms: outline.retention_ms,
            has_bodies: outline.has_bodies,
            ..Default::default()
        };
        let (limit, deadline) = (
            page_size(request.limit, STORED_PAGE_MAX),
            clock::now() + STEP_TIME,
        );
        let (mut window, mut bytes) = (limit as u64, 0);
        'scan: while let Some(range) = filter
            .ranges(&outline)
            .pop()
            .filter(|_| clock::now() < deadline)
        {
            // The store reads forwards, so a window has to fit into one page.
            let start = range.start.max(range.end.saturating_sub(window));
            let page = ask(self, history::Request::Read(start..range.end)).await?;
            if let Some(next) = page.next.filter(|next| *next < range.end) {
                window = next - start;
                continue;
            }
            for found in page.entries.iter().rev() {
                if filter.matches(found).await {
                    let entry = copy::finished(found);
                    bytes += prost::Message::encoded_len(&entry);
                    response.entries.push(entry);
                }
                filter.given.to_position = found.position;
                if response.entries.len() == limit || bytes >= RESPONSE_BYTES {
                    break 'scan;
                }
            }
            (filter.given.to_position, window) = (start, window + window / 4 + 1);
        }
        response.next = filter.ranges(&outline).pop().map_or(0, |range| range.end);
        Ok(response)
    }

    pub(in crate::admin) async fn own_list_histories(
        &self,
        request: &wire::ListHistoriesRequest,
    ) -> Result<wire::ListHistoriesResponse, AdminError> {
        let after = |last: Option<Summary>| {
            let last = last.map(|it| it.destination).unwrap_or_default();
            self.query(move |it| Ok(it.history_summaries(&last, TURN_ENTRIES_MAX)))
        };
        let is_found = searcher(&request.search);
        let mut page = paging::Page::new(request.offset, request.limit);
        let visit = |it: Summary| {
            if it.entries > 0
                && is_found(&[&it.destination])
                && self.caller.sees_address(&it.destination)
            {
                page.add(|| wire::DestinationHistory {
                    destination: it.destination,
                    entries: it.entries,
                    bytes: it.bytes,
                    oldest_ms: it.oldest_ms,
                });
            }
        };
        visit_pages(after, visit).await?;
        Ok(wire::ListHistoriesResponse {
            destinations: page.entries,
            total: page.total,
        })
    }

    pub(in crate::admin) async fn own_restorable(
        &self,
        request: &wire::RestorableRequest,
    ) -> Result<wire::RestorableResponse, AdminError> {
        let asked = request.clone();
        let found = self.query(move |broker| {
            if asked.operation != 0 {
                return Ok(broker.restorable_of(asked.operation));
            }
            let subject = (asked.is_durable.then_some(asked.client_id), asked.name);
            let predicted = broker.predict_restorable(subject, asked.messages);
            predicted.map_err(|refusal| AdminError::Refused(refusal.to_string()))
        });
        let found = found.await?;
        if !(found.destinations.iter()).all(|it| self.caller.sees_address(it)) {
            return Ok(wire::RestorableResponse::default());
        }
        Ok(wire::RestorableResponse {
            promise: if request.operation == 0 {
                promise(&found)
            } else {
                String::new()
            },
            messages: found.messages,
            restorable: found.restorable,
            is_estimate: false,
            limit: found.limit.to_owned(),
            retention_ms: found.retention_ms,
            destinations: found.destinations,
            is_incomplete: found.is_incomplete,
        })
    }

    pub(in crate::admin) async fn own_replay_history(
        &self,
        request: &wire::ChangeHistoryRequest,
    ) -> Result<wire::ChangeHistoryResponse, AdminError> {
        let filter = Filter::new(self, request.filter.as_ref())?;
        let target = if request.to.is_empty() {
            filter.destination.clone()
        } else {
            parse_destination(&request.to)?
        };
        if target.kind == DestinationKind::Topic {
            let reason = "a replay to a topic would reach every subscriber: name a target queue";
            return Err(AdminError::Invalid(reason.to_owned()));
        }
        let replay = Replay {
            queue: target.name,
            user: self.caller.principal.name.clone(),
            run: request.run,
            again: request.again,
        };
        change::step(self, request, filter, Change::Replay(replay)).await
    }

    pub(in crate::admin) async fn own_erase_history(
        &self,
        request: &wire::ChangeHistoryRequest,
    ) -> Result<wire::ChangeHistoryResponse, AdminError> {
        change::step(
            self,
            request,
            Filter::new(self, request.filter.as_ref())?,
            Change::Erase,
        )
        .await
    }
}
