//! Confirms and performs a replay or an erasure. The form carries the next step, and the script resubmits it.

use askama::Template;
use axum::http::StatusCode;
use replicamq_core::trim_address;
use replicamq_proto::admin::v1::{
    ChangeHistoryRequest, ChangeHistoryResponse, DiscardCount, HistoryFilter,
};

use crate::console::link::{Link, Params};
use crate::console::outcome::Outcome;
use crate::console::page::{Page, Reply};
use crate::console::{Context, format, text};
use crate::error::HttpError;

/// Between two attempts while no master answers.
const RETRY_INTERVAL: std::time::Duration = std::time::Duration::from_millis(500);

#[derive(Template)]
#[template(path = "history/change.html")]
struct Dialog<'a> {
    cx: &'a Context,
    is_erasure: bool,
    /// The result of the dry run, or of the steps so far.
    sums: ChangeHistoryResponse,
    /// With absolute times, and the end that the dry run has fixed.
    filter: HistoryFilter,
    /// The entries that the dry run has selected.
    planned: u64,
    is_running: bool,
    error: String,
    /// The values of the fields.
    form: Params,
}

impl<'a> Dialog<'a> {
    fn new(cx: &'a Context, mut request: ChangeHistoryRequest) -> Result<Self, HttpError> {
        let filter = request
            .filter
            .take()
            .map_or_else(|| super::filter(cx), Ok)?;
        let next = Some(ChangeHistoryRequest {
            filter: Some(filter.clone()),
            ..request
        });
        Ok(Self {
            cx,
            filter,
            planned: 0,
            is_erasure: cx.here.get("do") == "erase",
            sums: ChangeHistoryResponse {
                next,
                ..Default::default()
            },
            is_running: false,
            error: String::new(),
            form: Link::default().with("to", cx.here.get("to")).query,
        })
    }

    /// Counts with a dry run, for which the target does not matter.
    async fn estimate(cx: &'a Context) -> Result<Self, HttpError> {
        let mut dialog = Self::new(
            cx,
            ChangeHistoryRequest {
                dry_run: true,
                to: "any".to_owned(),
                ..Default::default()
            },
        )?;
        dialog.advance().await?;
        dialog.planned = dialog.sums.selected();
        Ok(dialog)
    }

    /// Takes two steps, because the first only fixes the range.
    async fn advance(&mut self) -> Result<(), HttpError> {
        for _ in 0..2 {
            let (Some(request), admin) = (self.sums.next.clone(), &self.cx.admin) else {
                break;
            };
            let step = if self.is_erasure {
                admin.erase_history(request).await?
            } else {
                admin.replay_history(request).await?
            };
            if let Some(fixed) = step.next.as_ref().and_then(|it| it.filter.as_ref()) {
                self.filter.to_position = fixed.to_position;
            }
            self.sums.add_step(step);
        }
        Ok(())
    }

    fn title(&self) -> &'static str {
        if self.is_erasure {
            "Erase entries"
        } else {
            "Replay messages"
        }
    }

    fn state(&self) -> String {
        serde_json::json!(self.sums).to_string()
    }

    fn fixed_filter(&self) -> String {
        serde_json::json!(self.filter).to_string()
    }

    fn criteria(&self) -> Vec<(&'static str, String)> {
        let filter = &self.filter;
        let unless_zero = |value: u64, text: String| if value == 0 { String::new() } else { text };
        let is_any = self.selects_any_outcome() && self.cx.here.get("at").is_empty();
        let mut all = vec![
            (
                "Outcome",
                if is_any { "Any" } else { &filter.outcome }.to_owned(),
            ),
            (
                "Operation",
                unless_zero(filter.operation, filter.operation.to_string()),
            ),
            ("Subscription", filter.subscription.clone()),
            ("Selector", filter.selector.clone()),
            (
                "Since",
                unless_zero(filter.since_ms, format::instant(filter.since_ms)),
            ),
            (
                "Until",
                unless_zero(filter.until_ms, format::instant(filter.until_ms)),
            ),
        ];
        all.retain(|(_, text)| !text.is_empty());
        all
    }

    fn selects_any_outcome(&self) -> bool {
        self.filter.outcome.is_empty() && self.filter.operation == 0
    }

    /// Whether a replay may repeat messages that reached a consumer or another queue, although the filter does not
    /// name their outcome.
    fn repeats_work(&self) -> bool {
        let is_finished = |it: &str| {
            it != self.filter.outcome.replace('-', "_")
                && matches!(it, "acknowledged" | "moved" | "forwarded" | "dead_lettered")
        };
        let is_unknown = self.sums.next.is_some() && self.selects_any_outcome();
        is_unknown || self.sums.outcomes.iter().any(|it| is_finished(&it.reason))
    }

    fn final_outcome(&self) -> Outcome {
        let vanished = self.planned.saturating_sub(self.sums.selected());
        match self.sums.trimmed.max(vanished) {
            missing @ 1.. if !self.is_erasure => {
                let missing = format::counted(missing, "message");
                self.outcome()
                    .cut_short(&format!("History no longer has {missing}."))
            }
            _ if self.sums.is_too_late() => self
                .outcome()
                .cut_short("History has deleted entries early for lack of space."),
            _ => self.outcome(),
        }
    }

    /// The outcome of a change that has stopped early. A replay gets the link that sends the rest.
    fn unfinished(&self, reason: &str) -> Outcome {
        let mut outcome = self.outcome().cut_short(reason);
        let rest = self.sums.next.as_ref().filter(|_| !self.is_erasure);
        outcome.undo = rest.map(|it| self.cx.here.with("to", &it.to).to_string());
        outcome
    }

    /// As in `3 purged` and `5: 3 purged, 2 expired`.
    fn counts(&self) -> String {
        let part = |it: &DiscardCount| {
            format!(
                "{} {}",
                format::count(it.count),
                it.reason.replace('_', " ")
            )
        };
        let parts: Vec<_> = self.sums.outcomes.iter().map(part).collect();
        match &self.sums.outcomes[..] {
            [] => format::count(self.sums.count),
            [only] if only.count == self.sums.count => part(only),
            _ => format!("{}: {}", format::count(self.sums.count), parts.join(", ")),
        }
    }

    fn outcome(&self) -> Outcome {
        let verb = if self.is_erasure {
            "Erased"
        } else {
            "Replayed"
        };
        let mut outcome = Outcome::new(
            true,
            format!("{verb} {}.", format::counted(self.sums.count, "message")),
        );
        for (count, reason) in [
            (self.sums.replayed_before, "replayed before"),
            (self.sums.without_body, "recorded without a body"),
        ] {
            if count > 0 {
                outcome =
                    outcome.cut_short(&format!("Skipped {}: {reason}.", format::count(count)));
            }
        }
        outcome
    }

    fn page(&self) -> Page {
        Page::new(None, self.title(), self)
    }
}

pub(in crate::console) async fn show(cx: &Context) -> Result<Page, HttpError> {
    Ok(Dialog::estimate(cx).await?.page())
}

pub(in crate::console) async fn submit(cx: &Context, form: &Params) -> Result<Reply, HttpError> {
    let request = ChangeHistoryRequest {
        to: trim_address(form.get("to")).into_owned(),
        again: form.has("again", "1"),
        filter: serde_json::from_str(form.get("filter")).ok(),
        ..Default::default()
    };
    let mut dialog = Dialog::new(cx, request)?;
    dialog.planned = form.number("planned");
    if !form.get("state").is_empty() {
        dialog.sums = serde_json::from_str(form.get("state"))
            .map_err(|_| HttpError::bad_request("the form is invalid"))?;
    }
    let done = |outcome| Ok(Reply::Done(outcome, Link::local(cx.here.get("back"))));
    if form.has("stop", "1") {
        return done(dialog.unfinished("You stopped the operation."));
    }
    match dialog.advance().await {
        Ok(()) if dialog.sums.next.is_none() => return done(dialog.final_outcome()),
        Ok(()) => {}
        Err(error) if error.status == StatusCode::SERVICE_UNAVAILABLE => {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        Err(error) if dialog.sums.count > 0 => {
            return done(dialog.unfinished(&text::sentence(&error.message)));
        }
        Err(error) => {
            let mut page = Dialog {
                error: text::sentence(&error.message),
                form: form.clone(),
                ..Dialog::estimate(cx).await?
            }
            .page();
            page.status = error.status;
            return Ok(Reply::Page(page));
        }
    }
    dialog.is_running = true;
    Ok(Reply::Page(dialog.page()))
}
