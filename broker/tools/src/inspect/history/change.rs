//! Replays or erases entries: counts them, asks, makes the change, and checks that the counts add up.

use anyhow::{Context, ensure};
use clap::Args;
use replicamq_proto::admin::v1::{ChangeHistoryRequest, ChangeHistoryResponse, HistoryFilter};

use super::Selection;
use crate::confirm::Confirm;
use crate::inspect::{Client, Common, counted, fields, time};
use crate::status::{AskError, RetryingClient};
use crate::terminal;

#[derive(Debug, Args)]
pub(super) struct Change {
    /// A queue, or /topic/NAME for the durable subscriptions of a topic
    destination: String,
    #[command(flatten)]
    selection: Selection,
    /// Only count the entries
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    common: Common,
}

struct Run {
    client: RetryingClient,
    request: ChangeHistoryRequest,
    is_replay: bool,
}

impl Change {
    /// `replay` has the target and the flag `--again`. Without it, the entries are erased.
    pub(super) async fn run(self, replay: Option<(String, bool)>) -> anyhow::Result<()> {
        let is_replay = replay.is_some();
        let (to, again) = replay.unwrap_or_default();
        let filter = HistoryFilter {
            destination: self.destination,
            ..self.selection.into()
        };
        let mut run = Run {
            client: RetryingClient::new(self.common.node.access()?),
            request: ChangeHistoryRequest {
                filter: Some(filter.clone()),
                dry_run: true,
                to,
                again,
                run: 0,
            },
            is_replay,
        };
        let planned = run.all_steps().await?;
        ensure!(
            !planned.is_too_late(),
            "nothing to replay: no entry matches, and history has deleted entries early for lack of space"
        );
        if self.dry_run {
            return self.common.print(&planned, |it| run.lines(it));
        }
        if self.confirm.asks() {
            for line in criteria(&filter).into_iter().chain(run.lines(&planned)) {
                terminal::remark(&line);
            }
        }
        let verb = if is_replay { "Replay" } else { "Erase" };
        let question = format!("{verb} {}", counted(planned.count, "message"));
        self.confirm.action(&question, run.client.access())?;
        run.request.dry_run = false;
        let done = run.all_steps().await?;
        self.common.print(&done, |it| run.lines(it))?;
        let vanished = planned.selected().saturating_sub(done.selected());
        let missing = done.trimmed.max(planned.trimmed + vanished);
        ensure!(
            !is_replay || missing == 0,
            "the replay is incomplete: history no longer has {}",
            counted(missing, "message")
        );
        Ok(())
    }
}

fn criteria(filter: &HistoryFilter) -> Vec<String> {
    let number = |it: u64| {
        if it == 0 {
            String::new()
        } else {
            it.to_string()
        }
    };
    let is_any = filter.outcome.is_empty() && filter.operation == 0;
    fields(&[
        (
            "Outcome",
            if is_any { "any" } else { &filter.outcome }.to_owned(),
        ),
        ("Operation", number(filter.operation)),
        ("Subscription", filter.subscription.clone()),
        ("Selector", filter.selector.clone()),
        ("Since", time(filter.since_ms)),
        ("Until", time(filter.until_ms)),
        ("From position", number(filter.from_position)),
        ("Before position", number(filter.to_position)),
    ])
}

impl Run {
    /// The first call fixes the end of the range, so that a later one changes only what was counted.
    async fn all_steps(&mut self) -> anyhow::Result<ChangeHistoryResponse> {
        let mut sums = ChangeHistoryResponse {
            next: Some(self.request.clone()),
            ..Default::default()
        };
        while let Some(request) = sums.next.take() {
            if sums.count > 0 && !request.dry_run && terminal::watched() {
                terminal::remark(&format!("{} so far", self.summary(sums.count)));
            }
            let step = match self.step(&request).await {
                step if request.run == 0 || request.dry_run => step?,
                step => {
                    step.with_context(|| format!("{} before the error", self.summary(sums.count)))?
                }
            };
            if let Some(next) = step.next.as_ref().filter(|_| request.run == 0) {
                self.request.filter.clone_from(&next.filter);
            }
            sums.add_step(step);
        }
        Ok(sums)
    }

    async fn step(
        &self,
        request: &ChangeHistoryRequest,
    ) -> Result<ChangeHistoryResponse, AskError> {
        if self.is_replay {
            self.client.call(request, Client::replay_history).await
        } else {
            self.client.call(request, Client::erase_history).await
        }
    }

    fn summary(&self, count: u64) -> String {
        let verb = match (self.is_replay, self.request.dry_run) {
            (true, true) => "Would replay",
            (true, false) => "Replayed",
            (false, true) => "Would erase",
            (false, false) => "Erased",
        };
        let name = self
            .request
            .filter
            .as_ref()
            .map_or("", |it| &it.destination);
        format!(
            "{verb} {} from the history of {name}",
            counted(count, "message")
        )
    }

    fn lines(&self, sums: &ChangeHistoryResponse) -> Vec<String> {
        let mut lines = vec![self.summary(sums.count) + "."];
        let outcomes = sums.outcomes.iter().filter(|_| self.request.dry_run);
        lines.extend(outcomes.map(|it| format!("  {} {}", it.count, it.reason.replace('_', " "))));
        let left_out = [
            (
                "Skipped",
                sums.replayed_before,
                "replayed before; --again includes them",
            ),
            ("Skipped", sums.without_body, "recorded without a body"),
            ("Missing", sums.trimmed, "trimmed from history"),
        ];
        let left_out = left_out.into_iter().filter(|(_, count, _)| *count > 0);
        lines.extend(left_out.map(|(word, count, reason)| format!("{word} {count}: {reason}.")));
        lines
    }
}
