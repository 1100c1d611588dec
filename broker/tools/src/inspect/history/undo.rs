//! Says before and after a purge or a deletion how much of it history can restore, and with which command.

use std::time::Duration;

use anyhow::ensure;
use replicamq_proto::admin::v1::{RestorableRequest, RestorableResponse};
use replicamq_proto::steps::new_operation_number;
use replicamq_transport::clock;

use crate::confirm::Confirm;
use crate::inspect::{Client, counted, duration};
use crate::status::{Access, AskError, RetryingClient};
use crate::terminal;

/// How long the command waits for the messages of a deleted queue to reach history.
const RECORDING_TIME: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

const CONDITION: &str = ", unless new messages need the space first";

#[derive(Debug)]
pub(crate) struct Undo {
    /// The number for every step of the deletion.
    pub(crate) operation: u64,
    subject: RestorableRequest,
    /// `None` if the node refused to predict it.
    plan: Option<RestorableResponse>,
}

impl Undo {
    /// For the queue `name`, or with a client id for the durable subscription. `messages` is the size of a selection.
    pub(crate) async fn plan(
        client: &RetryingClient,
        (client_id, name): (Option<&str>, &str),
        messages: Option<u64>,
    ) -> Result<Self, AskError> {
        let subject = RestorableRequest {
            name: name.to_owned(),
            is_durable: client_id.is_some(),
            client_id: client_id.unwrap_or_default().to_owned(),
            messages,
            operation: 0,
        };
        let plan = match client.call(&subject, Client::restorable).await {
            // The deletion could succeed a moment later, without its warning and its undo command.
            Err(error) if error.is_transient() => return Err(error),
            answer => answer.ok(),
        };
        Ok(Self {
            operation: new_operation_number(),
            plan,
            subject,
        })
    }

    /// What history could restore, unless there is nothing to delete.
    pub(crate) fn prediction(&self) -> Option<String> {
        let plan = self.plan.as_ref().filter(|it| it.messages > 0)?;
        // A master of release 0.5.0 words no promise.
        let is_final = plan.promise.is_empty() && plan.retention_ms == 0;
        let old = is_final.then(|| format!("This cannot be undone, because of {}.", plan.limit));
        old.or_else(|| Some(plan.promise.clone()).filter(|it| !it.is_empty()))
    }

    /// Asks whether to delete `what`. A script gets only the warning that some messages will be lost.
    pub(crate) fn confirm(
        &self,
        confirm: Confirm,
        (what, is_selection): (&str, bool),
        access: &Access,
    ) -> anyhow::Result<()> {
        let Some(plan) = &self.plan else {
            return confirm.deletion(what, access);
        };
        // A script's selection is not counted beforehand, so the plan describes more than it deletes.
        let is_counted = !is_selection || self.subject.messages.is_some();
        let is_loss = plan.retention_ms == 0 || (is_counted && plan.restorable < plan.messages);
        if let Some(text) = self.prediction().filter(|_| confirm.asks() || is_loss) {
            terminal::remark(&text);
        }
        let count = counted(plan.messages, "message");
        confirm.deletion(&format!("{what} ({count})"), access)
    }

    /// Asks again if a queue or subscription that is to be deleted has grown while the question was open.
    pub(crate) async fn confirm_growth(
        &self,
        confirm: Confirm,
        what: &str,
        client: &RetryingClient,
    ) -> anyhow::Result<()> {
        let Some(shown) = self.plan.as_ref().filter(|_| confirm.asks()) else {
            return Ok(());
        };
        let plan = client.call(&self.subject, Client::restorable).await?;
        if plan.messages <= shown.messages {
            return Ok(());
        }
        let arrived = counted(plan.messages - shown.messages, "more message");
        terminal::remark(&format!("Meanwhile, {arrived} arrived. {}", plan.promise));
        let count = counted(plan.messages, "message");
        confirm.deletion(
            &format!("{what} ({count}, and any that still arrive)"),
            client.access(),
        )
    }

    fn is_recorded(&self) -> bool {
        self.plan.as_ref().is_some_and(|it| it.retention_ms > 0)
    }

    /// What history has of the deletion; `None` if that is unknown.
    pub(crate) async fn recorded(&self, client: &RetryingClient) -> Option<RestorableResponse> {
        let request = RestorableRequest {
            operation: self.operation,
            ..Default::default()
        };
        let deadline = clock::now() + RECORDING_TIME;
        while self.is_recorded() {
            let found = client.call(&request, Client::restorable).await.ok()?;
            if !found.is_incomplete || clock::now() >= deadline {
                return Some(found);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        None
    }

    fn command(&self, destination: &str) -> String {
        let (destination, operation) = (destination.replace('\'', r"'\''"), self.operation);
        let target = if self.subject.is_durable {
            " --to QUEUE"
        } else {
            ""
        };
        format!("replicamq history replay '{destination}' --operation {operation}{target}")
    }

    /// The advice after a deletion that failed part of the way, or whose result is unknown.
    pub(crate) fn after_failure(&self) -> Option<String> {
        let name = if self.subject.is_durable {
            "/topic/NAME"
        } else {
            &self.subject.name
        };
        let command = self.command(name);
        self.is_recorded()
            .then(|| format!("To restore what history has of it: {command}"))
    }

    /// The lines that follow the count of a complete deletion.
    pub(crate) fn report(
        &self,
        deleted: u64,
        recorded: Option<&RestorableResponse>,
    ) -> Vec<String> {
        let Some(found) = recorded.filter(|it| deleted > 0 && !it.is_incomplete) else {
            return self
                .after_failure()
                .filter(|_| deleted > 0)
                .into_iter()
                .collect();
        };
        let (kept, time) = (found.restorable, duration(found.retention_ms));
        let (promise, which) = match kept {
            0 => return vec!["History has no space for any of them.".to_owned()],
            _ if kept < deleted => (
                format!("History has only {kept} of them, for up to {time}{CONDITION}."),
                "those",
            ),
            _ => (
                format!("History keeps them for up to {time}{CONDITION}."),
                "them",
            ),
        };
        let place = if self.subject.is_durable {
            " to a queue"
        } else {
            ""
        };
        let commands = found.destinations.iter().map(|it| self.command(it));
        let commands = commands.map(|it| format!("To restore {which}{place}: {it}"));
        [promise].into_iter().chain(commands).collect()
    }

    /// Fails if history has less than the question promised.
    pub(crate) fn check(
        &self,
        deleted: u64,
        recorded: Option<&RestorableResponse>,
    ) -> anyhow::Result<()> {
        let plan = self.plan.as_ref();
        let promised = plan.filter(|it| !it.is_estimate && it.restorable == it.messages);
        if let Some((plan, found)) = promised.zip(recorded.filter(|it| !it.is_incomplete)) {
            ensure!(
                found.restorable >= deleted.min(plan.messages),
                "the messages were deleted, but history has kept fewer than predicted"
            );
        }
        Ok(())
    }
}
