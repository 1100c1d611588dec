//! Deletes, moves, copies and retries messages: those that the parameters `at` name, or all that match `selector`.
//!
//! A long operation is split over several requests. The form carries its progress, and the script resubmits it.

use std::time::Duration;

use replicamq::host::AdminError;
use replicamq_core::trim_address;
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::steps::{Steps, new_operation_number};
use replicamq_transport::clock;

use super::confirmed::Confirmed;
use super::history::undo;
use super::link::Params;
use super::outcome::Outcome;
use super::{Context, destinations, format, messages, table};
use crate::error::HttpError;

/// How long one request works before it reports progress.
const ROUND_TIME: Duration = Duration::from_secs(2);

/// How long a confirmation counts the matching messages.
const COUNT_TIME: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Progress {
    pub(super) sums: wire::OperateResponse,
    /// Selected messages that had left the queue.
    missing: u64,
    /// The number under which history records a deletion.
    operation: u64,
}

impl Progress {
    /// Only a submitted form can supply these numbers, never a link.
    pub(super) fn of(form: &Params) -> Self {
        let sums = wire::OperateResponse {
            done: form.number("done"),
            in_flight: form.number("in_flight"),
            homeless: form.number("homeless"),
            next: form.number("next"),
            end: form.number("end"),
            queue_id: form.number("queue_id"),
            is_done: false,
        };
        Self {
            sums,
            missing: 0,
            operation: Some(form.number("operation"))
                .filter(|it| *it > 0)
                .unwrap_or_else(new_operation_number),
        }
    }

    pub(super) fn fields(&self) -> [(&'static str, u64); 7] {
        [
            ("done", self.sums.done),
            ("in_flight", self.sums.in_flight),
            ("homeless", self.sums.homeless),
            ("next", self.sums.next),
            ("end", self.sums.end),
            ("queue_id", self.sums.queue_id),
            ("operation", self.operation),
        ]
    }

    /// Works until the operation is complete or the time is up. After an error, the counts are those confirmed so far.
    pub(super) async fn advance(&mut self, cx: &Context, form: &Params) -> Result<(), HttpError> {
        let request = wire::OperateRequest {
            operation: self.operation,
            ..request(cx, form.get("to"))
        };
        let selected = selected(cx)?;
        if selected.is_empty() {
            return Ok(self.run(cx, request, ROUND_TIME).await?);
        }
        for reference in selected {
            let Some(message) = messages::find(cx, reference, 0).await? else {
                self.missing += 1;
                continue;
            };
            let one = wire::OperateRequest {
                selector: String::new(),
                ..request.clone().at(message.position)
            };
            self.sums.add_step(cx.admin.operate_to_end(one).await?);
        }
        self.sums.is_done = true;
        Ok(())
    }

    async fn run(
        &mut self,
        cx: &Context,
        mut request: wire::OperateRequest,
        time: Duration,
    ) -> Result<(), AdminError> {
        let deadline = clock::now() + time;
        request.continue_after(&self.sums);
        let mut steps = Steps::new(request);
        steps.total = self.sums;
        let outcome = steps.run(|step| cx.admin.operate(step), |_| clock::now() < deadline);
        let outcome = outcome.await;
        self.sums = steps.total;
        outcome
    }

    /// The outcome when the master was lost. Its last step may have been committed without an answer.
    pub(super) async fn interrupted(&self, cx: &Context, form: &Params) -> Outcome {
        let advice = match cx.here.get("do") {
            "copy" => {
                "Check the target first: repeating the copy starts again with the first message."
            }
            "move" => "Repeat the move for the remaining messages.",
            _ => "Repeat the action for the remaining messages.",
        };
        let reason = "The master changed or stopped answering, so the last batch may be missing from this count.";
        self.outcome(cx, form)
            .await
            .cut_short(reason)
            .cut_short(advice)
    }

    pub(super) async fn outcome(&self, cx: &Context, form: &Params) -> Outcome {
        let (done, to) = (
            format::counted(self.sums.done, "message"),
            trim_address(form.get("to")),
        );
        let mut lines = vec![match cx.here.get("do") {
            "move" => format!("Moved {done} to {to}."),
            "copy" => format!("Copied {done} to {to}."),
            "retry" => format!("Retried {done}."),
            _ => format!("Deleted {done}."),
        }];
        let skipped = [
            (self.sums.in_flight, "held by consumers"),
            (
                self.sums.homeless,
                if cx.is_team() {
                    "without a recipient, or without an origin in your team"
                } else {
                    "without a recorded origin, or whose recipient is gone"
                },
            ),
            (self.missing, "that had already left the queue"),
        ];
        for (count, reason) in skipped.into_iter().filter(|(count, _)| *count > 0) {
            let count = format::counted(count, "message");
            lines.push(format!("Skipped {count} {reason}."));
        }
        let outcome = Outcome {
            is_complete: lines.len() == 1,
            undo: None,
            lines,
        };
        match cx.here.get("do") {
            "purge" | "delete" => undo::offer(cx, outcome, self.operation, self.sums.done).await,
            _ => outcome,
        }
    }
}

/// The number of messages that the request would affect: as text, and as a number if it is a known part of the queue.
pub(super) async fn estimate(
    cx: &Context,
    confirmed: &mut Confirmed,
) -> Result<(String, Option<u64>), HttpError> {
    let selected = selected(cx)?;
    if !selected.is_empty() {
        return Ok((
            format!("{} selected", selected.len()),
            Some(selected.len() as u64),
        ));
    }
    let mut request = request(cx, "");
    // The range comes first, so that it has no message that the count lacks.
    let range = cx.admin.operate(request.range_query()).await;
    let (queue, _) = destinations::find(cx, "queue", cx.here.get("name")).await?;
    let range = range?;
    (confirmed.queue_id, confirmed.end) = (Some(range.queue_id), Some(range.end));
    if cx.here.get("selector").trim().is_empty() {
        return Ok((format!("All {}", format::count(queue.depth)), None));
    }
    request.set_action(wire::QueueAction::DeleteMessages);
    request.dry_run = true;
    let mut counted = Progress {
        sums: range,
        ..Progress::default()
    };
    counted.run(cx, request, COUNT_TIME).await?;
    let prefix = if counted.sums.is_done {
        ""
    } else {
        "At least "
    };
    let count = format::count(counted.sums.done);
    let known = counted.sums.is_done.then_some(counted.sums.done);
    Ok((format!("{prefix}{count} matching"), known))
}

/// An empty selection must not be mistaken for the whole queue, so that needs the parameter `all` or a selector.
fn selected(cx: &Context) -> Result<Vec<&str>, HttpError> {
    let selected = cx.here.query.all("at");
    let is_all = cx.here.get("do") == "purge" || !cx.here.get("all").is_empty();
    if selected.is_empty() && cx.here.get("selector").trim().is_empty() && !is_all {
        return Err(HttpError::bad_request("no message is selected"));
    }
    if selected.len() > table::ROWS as usize {
        let reason = "too many messages are selected: use a selector";
        return Err(HttpError::bad_request(reason));
    }
    Ok(selected)
}

fn request(cx: &Context, to: &str) -> wire::OperateRequest {
    let action = match cx.here.get("do") {
        "move" => wire::QueueAction::Move,
        "copy" => wire::QueueAction::Copy,
        "retry" => wire::QueueAction::Retry,
        _ => wire::QueueAction::DeleteMessages,
    };
    wire::OperateRequest {
        queue: messages::address(cx),
        action: action.into(),
        to: trim_address(to).into_owned(),
        selector: cx.here.get("selector").to_owned(),
        messages_max: u64::MAX,
        ..Default::default()
    }
}
