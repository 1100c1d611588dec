//! Lists, replays and erases the history of a destination.

mod copy;
mod filter;
mod find;

use std::time::Duration;

use replicamq_core::admin::{Request, Response};
use replicamq_core::history::{self, Change, Located, Outline, Page, Replay};
use replicamq_core::{Address, DestinationKind};
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;

pub(super) use self::copy::queued;
use self::filter::{Filter, parse_destination};
use super::{STORED_PAGE_MAX, mismatched, page_size};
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

/// Waits briefly for entries that are still being written.
async fn outline(admin: &AdminHandle, filter: &Filter) -> Result<Outline, AdminError> {
    let deadline = clock::now() + STEP_TIME;
    loop {
        let own = filter.destination.clone();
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

impl AdminHandle {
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
        let outline = outline(self, &filter).await?;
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
                if filter.matches(found) {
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
        change_step(self, request, filter, Change::Replay(replay)).await
    }

    pub(in crate::admin) async fn own_erase_history(
        &self,
        request: &wire::ChangeHistoryRequest,
    ) -> Result<wire::ChangeHistoryResponse, AdminError> {
        change_step(
            self,
            request,
            Filter::new(self, request.filter.as_ref())?,
            Change::Erase,
        )
        .await
    }
}

async fn change_step(
    admin: &AdminHandle,
    request: &wire::ChangeHistoryRequest,
    mut filter: Filter,
    change: Change,
) -> Result<wire::ChangeHistoryResponse, AdminError> {
    let outline = outline(admin, &filter).await?;
    let (mut response, mut next) = (wire::ChangeHistoryResponse::default(), request.clone());
    if outline.retention_ms == 0 && outline.segments.is_empty() && request.run == 0 {
        let name = &filter.destination;
        return Err(AdminError::NotFound(format!(
            "{name} has no history: set the policy history"
        )));
    }
    if outline.is_incomplete {
        response.next = Some(next);
        return Ok(response);
    }
    // Otherwise a replay would reach the entries of its own messages.
    filter.given.to_position = filter.end().min(outline.end);
    let deadline = clock::now() + STEP_TIME;
    while request.run != 0 && clock::now() < deadline {
        let Some(range) = filter.ranges(&outline).into_iter().next() else {
            return Ok(response);
        };
        let read = ask(admin, history::Request::Read(range.clone())).await?;
        let (mut chosen, mut skipped) = (Vec::new(), Vec::new());
        for found in read.entries.iter().filter(|it| filter.matches(it)) {
            match (&change, &found.entry.ending) {
                (Change::Replay(replay), ending) if !ending.has_body || replay.skips(ending) => {
                    skipped.push(found);
                }
                _ => chosen.push(found.position),
            }
        }
        let changed = if request.dry_run || chosen.is_empty() {
            Page {
                positions: chosen,
                ..Page::default()
            }
        } else {
            ask(admin, history::Request::Change(chosen, change.clone())).await?
        };
        filter.given.from_position = changed.next.or(read.next).unwrap_or(range.end);
        response.count += changed.positions.len() as u64;
        for found in skipped
            .iter()
            .filter(|it| it.position < filter.given.from_position)
        {
            response.replayed_before += u64::from(found.entry.ending.has_body);
            response.without_body += u64::from(!found.entry.ending.has_body);
        }
        match changed.refusal {
            Some(reason) if response.count == 0 => return Err(AdminError::Refused(reason)),
            // The next call reports it.
            Some(_) => break,
            None => {}
        }
    }
    if next.run == 0 {
        // JavaScript keeps 53 bits.
        next.run = rand::random_range(1..1 << 53);
    }
    next.filter = Some(filter.given);
    response.next = Some(next);
    Ok(response)
}

/// The object of the audit line.
pub(in crate::admin) fn history_target(request: &wire::ChangeHistoryRequest) -> String {
    let filter = request.filter.clone().unwrap_or_default();
    let details = [
        ("", &filter.destination),
        (" of ", &filter.subscription),
        (" ", &filter.outcome),
        (" to ", &request.to),
        (" where ", &filter.selector),
    ];
    details
        .into_iter()
        .filter(|(_, text)| !text.is_empty())
        .flat_map(|(word, text)| [word, text])
        .collect()
}
