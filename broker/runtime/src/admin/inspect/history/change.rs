//! One step of a replay or an erasure. The caller keeps the position, so that both survive a failover.

use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

use replicamq_core::history::{Change, Located, Outline, Page, Request};
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::steps::new_operation_number;
use replicamq_transport::clock;

use super::filter::Filter;
use super::{STEP_TIME, ask, outline};
use crate::admin::audit::{Audit, custom, dry_run};
use crate::admin::{AdminError, AdminHandle};

/// The last time that RFC 3339 can express.
const TIME_MS_MAX: u64 = 253_402_300_799_000;

pub(super) async fn step(
    admin: &AdminHandle,
    request: &wire::ChangeHistoryRequest,
    mut filter: Filter,
    change: Change,
) -> Result<wire::ChangeHistoryResponse, AdminError> {
    let outline = outline(admin, &filter.destination, STEP_TIME).await?;
    let (mut response, mut next) = (wire::ChangeHistoryResponse::default(), request.clone());
    let is_replay = change != Change::Erase;
    if outline.is_incomplete {
        response.next = Some(next);
        return Ok(response);
    }
    // Otherwise a replay would reach the entries of its own messages.
    filter.given.to_position = filter.end().min(outline.end);
    if request.run == 0 {
        require_entries(&filter, &outline, is_replay)?;
        if is_replay {
            response.trimmed = filter.trimmed(&outline);
            response.is_shortened = filter.may_miss_entries(&outline);
        }
        (next.run, next.filter) = (new_operation_number(), Some(filter.given));
        response.next = Some(next);
        return Ok(response);
    }
    let (start, pins) = (filter.given.from_position, is_replay && !request.dry_run);
    if pins {
        pin(admin, &filter, &outline, start).await?;
    }
    let deadline = clock::now() + STEP_TIME;
    while let Some(range) = filter.ranges(&outline).into_iter().next()
        && clock::now() < deadline
    {
        let work = (&change, request.dry_run);
        match change_page(admin, &mut filter, range, work, &mut response).await? {
            Some(reason) if response.count == 0 => return Err(AdminError::Refused(reason)),
            // The next call reports it.
            Some(_) => break,
            None => {}
        }
    }
    if pins {
        pin(admin, &filter, &outline, start).await?;
    }
    if !filter.ranges(&outline).is_empty() {
        next.filter = Some(filter.given);
        response.next = Some(next);
    }
    Ok(response)
}

fn require_entries(filter: &Filter, outline: &Outline, is_replay: bool) -> Result<(), AdminError> {
    let (name, operation) = (&filter.destination, filter.given.operation);
    let mut segments = outline.segments.iter();
    let missing = if operation != 0 && !segments.any(|(_, it)| it.share(operation).is_some()) {
        format!(
            "the history of {name} has nothing of operation {operation}: its entries have expired or were trimmed, or belong to another destination"
        )
    } else if !outline.segments.is_empty() {
        return Ok(());
    } else if is_replay && outline.exists && outline.is_shortened {
        format!("{name} has no history: its entries may have been deleted early for lack of space")
    } else if outline.retention_ms == 0 {
        format!(
            "{name} has no history: unless a policy sets history, only purges and deletions are kept, for a day and as far as there is space"
        )
    } else if is_replay && !outline.exists {
        format!("{name} does not exist and has no history: see `replicamq history list`")
    } else {
        return Ok(());
    };
    Err(AdminError::NotFound(missing))
}

/// Protects what the replay has yet to read, and releases what it has passed since the position `start`.
async fn pin(
    admin: &AdminHandle,
    filter: &Filter,
    outline: &Outline,
    start: u64,
) -> Result<(), AdminError> {
    let ranges = filter.ranges(outline);
    let ends = ranges.first().zip(ranges.last());
    let ahead = ends.map_or(0..0, |(first, last)| first.start..last.end);
    let request = Request::Pin {
        destination: filter.destination.to_string(),
        passed: start..ends.map_or(filter.end(), |_| ahead.start),
        ahead,
    };
    ask(admin, request).await.map(drop)
}

/// Changes the first page of `range`, and advances the filter. Returns the reason if a replay was refused.
async fn change_page(
    admin: &AdminHandle,
    filter: &mut Filter,
    range: Range<u64>,
    (change, dry_run): (&Change, bool),
    response: &mut wire::ChangeHistoryResponse,
) -> Result<Option<String>, AdminError> {
    let read = ask(admin, Request::Read(range.clone())).await?;
    let is_skipped = |found: &&Located| match (change, &found.entry.ending) {
        (Change::Replay(replay), ending) => {
            !replay.has_sent(ending) && (!ending.has_body || replay.skips(ending))
        }
        (Change::Erase, _) => false,
    };
    let mut matching = Vec::new();
    for found in &read.entries {
        if filter.matches(found).await {
            matching.push(found);
        }
    }
    let (skipped, chosen): (Vec<_>, Vec<_>) = matching.into_iter().partition(is_skipped);
    let positions: Vec<u64> = chosen.iter().map(|it| it.position).collect();
    let changed = if dry_run || positions.is_empty() {
        Page {
            positions,
            ..Page::default()
        }
    } else {
        ask(admin, Request::Change(positions, change.clone())).await?
    };
    let end = changed.next.or(read.next).unwrap_or(range.end);
    filter.given.from_position = end;
    for found in chosen {
        if changed.positions.binary_search(&found.position).is_ok() {
            response.record(&found.entry.ending.outcome, 1);
        }
    }
    for found in skipped.into_iter().filter(|it| it.position < end) {
        match (change, &found.entry.ending) {
            (Change::Replay(replay), ending) if replay.skips(ending) => {
                response.replayed_before += 1;
            }
            _ => response.without_body += 1,
        }
    }
    Ok(changed.refusal)
}

/// A step that has changed nothing gets no audit line, unless it is the last.
pub(in crate::admin) fn history_audit(
    action: &'static str,
    request: &wire::ChangeHistoryRequest,
) -> Audit<wire::ChangeHistoryResponse> {
    let object = dry_run(request.dry_run, &history_target(request));
    custom(
        action,
        object,
        |_, change, step: Result<&wire::ChangeHistoryResponse, _>| {
            if !step.is_ok_and(|step| step.count == 0 && step.next.is_some()) {
                change.record(step.map(|step| step.count));
            }
        },
    )
}

fn history_target(request: &wire::ChangeHistoryRequest) -> String {
    let filter = request.filter.clone().unwrap_or_default();
    let number = |it: u64| {
        if it == 0 {
            String::new()
        } else {
            it.to_string()
        }
    };
    let time = |ms: u64| match ms.min(TIME_MS_MAX) {
        0 => String::new(),
        ms => humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(ms)).to_string(),
    };
    let details = [
        ("", &filter.destination),
        (" of ", &filter.subscription),
        (" ", &filter.outcome),
        (" by operation ", &number(filter.operation)),
        (" since ", &time(filter.since_ms)),
        (" until ", &time(filter.until_ms)),
        (" from position ", &number(filter.from_position)),
        (" before position ", &number(filter.to_position)),
        (" to ", &request.to),
        (" where ", &filter.selector),
    ];
    details
        .into_iter()
        .filter(|(_, text)| !text.is_empty())
        .flat_map(|(word, text)| [word, text])
        .collect()
}
