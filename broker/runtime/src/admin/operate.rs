//! The `Operate` call, which changes a queue or its messages one step at a time.

use futures::future::BoxFuture;
use replicamq_core::admin::{Request, Response};
use replicamq_core::history::Operator;
use replicamq_core::{Action, ConnectionId, Operation, Progress, Unblocking};
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::steps::{Steps, new_operation_number};

use super::audit::{Audit, custom, view};
use super::dispatch::to_completion;
use super::inspect::mismatched;
use super::{AdminError, AdminHandle, Role};

impl AdminHandle {
    /// An `operation` of 0 gets a number, without which it could not be undone.
    pub(super) fn operator(&self, operation: u64) -> Operator {
        Operator {
            user: self.caller.principal.name.clone(),
            operation: match operation {
                0 => new_operation_number(),
                given => given,
            },
            team: self.caller.team().cloned(),
        }
    }

    /// Repeats [`Self::operate`] until the operation is complete, and adds up the counts. A `messages_max` of 0 means all.
    ///
    /// The operation continues if the future is dropped.
    pub async fn operate_to_end(
        &self,
        request: wire::OperateRequest,
    ) -> Result<wire::OperateResponse, AdminError> {
        let admin = self.clone();
        to_completion(Box::pin(async move { admin.all_steps(request).await })).await
    }

    /// Like [`Self::operate_to_end`], but it stops if the future is dropped.
    pub(super) fn all_steps(
        &self,
        mut request: wire::OperateRequest,
    ) -> BoxFuture<'_, Result<wire::OperateResponse, AdminError>> {
        Box::pin(async move {
            if request.messages_max == 0 {
                request.messages_max = u64::MAX;
            }
            let mut steps = Steps::new(request);
            steps.run(|step| self.operate(step), |_| true).await?;
            Ok(steps.total)
        })
    }

    pub(super) async fn own_operate(
        &self,
        request: &wire::OperateRequest,
    ) -> Result<wire::OperateResponse, AdminError> {
        let operation = operation(request, self.operator(request.operation))?;
        match self
            .request_without_timeout(Request::Operate(operation.into()))
            .await
        {
            Ok(Response::Progress(progress)) => Ok(response(progress)),
            Ok(_) => Err(mismatched()),
            // This call has one status for all refusals of the broker.
            Err(AdminError::Invalid(reason)) => Err(AdminError::Refused(reason)),
            Err(error) => Err(error),
        }
    }
}

pub(super) fn role(request: &wire::OperateRequest) -> Role {
    if request.dry_run {
        Role::Monitor
    } else {
        required(request).0
    }
}

/// All steps of an operation share one line. A dry run is not logged.
pub(super) fn audit(request: &wire::OperateRequest) -> Audit<wire::OperateResponse> {
    if request.dry_run {
        return view();
    }
    let limit = request.messages_max;
    let step = move |step: &wire::OperateResponse| (step.done, step.is_done || step.done >= limit);
    custom(
        required(request).1,
        target(request),
        move |steps, change, answer| {
            steps.record(change, answer.map(step));
        },
    )
}

/// The role that an operation needs, and its name in the audit log.
fn required(request: &wire::OperateRequest) -> (Role, &'static str) {
    match request.action() {
        wire::QueueAction::DeleteMessages => (Role::Operator, "delete messages"),
        wire::QueueAction::Move => (Role::Operator, "move messages"),
        wire::QueueAction::Copy => (Role::Operator, "copy messages"),
        wire::QueueAction::Retry => (Role::Operator, "retry messages"),
        wire::QueueAction::RetryNow => (Role::Operator, "retry message now"),
        wire::QueueAction::DeadLetter => (Role::Operator, "dead-letter message"),
        wire::QueueAction::Pause => (Role::Operator, "pause queue"),
        wire::QueueAction::Resume => (Role::Operator, "resume queue"),
        wire::QueueAction::Delete => (Role::Admin, "delete destination"),
        wire::QueueAction::DeleteDurable => (Role::Admin, "delete durable subscription"),
        wire::QueueAction::Unspecified => (Role::Admin, "unknown operation"),
    }
}

fn target(request: &wire::OperateRequest) -> String {
    let mut target = request.queue.clone();
    let text = |number: Option<u64>| number.map(|it| it.to_string()).unwrap_or_default();
    let is_unblocking = matches!(
        request.action(),
        wire::QueueAction::RetryNow | wire::QueueAction::DeadLetter
    );
    let details = [
        (
            " at position ",
            &text(position(request).filter(|_| is_unblocking)),
        ),
        (" closing connection ", &text(request.close_connection)),
        (" with id ", &request.message_id),
        (" of ", &request.client_id),
        (" to ", &request.to),
        (" where ", &request.selector),
    ];
    for (word, detail) in details {
        if !detail.is_empty() {
            target.extend([word, detail]);
        }
    }
    target
}

/// The position of a request for a single message.
fn position(request: &wire::OperateRequest) -> Option<u64> {
    (request.next.checked_add(1) == Some(request.end)).then_some(request.next)
}

/// The request must name its message, so that repeating it cannot affect the next one.
fn unblock(request: &wire::OperateRequest, by: Unblocking) -> Result<Action, AdminError> {
    let id = request.message_id.clone();
    if (id.is_empty() && position(request).is_none()) || !request.selector.is_empty() {
        let reason = "name one message by its position, its id or both";
        return Err(AdminError::Invalid(reason.to_owned()));
    }
    Ok(Action::Unblock { id, by })
}

fn operation(request: &wire::OperateRequest, operator: Operator) -> Result<Operation, AdminError> {
    let to = request.to.clone();
    let action = match request.action() {
        wire::QueueAction::DeleteMessages => Action::Delete,
        wire::QueueAction::Move => Action::Move { to },
        wire::QueueAction::Copy => Action::Copy { to },
        wire::QueueAction::Retry => Action::Retry,
        wire::QueueAction::RetryNow => unblock(request, Unblocking::RetryNow)?,
        wire::QueueAction::DeadLetter => {
            let close = request.close_connection.map(ConnectionId);
            unblock(request, Unblocking::DeadLetter { close })?
        }
        wire::QueueAction::Pause => Action::Pause,
        wire::QueueAction::Resume => Action::Resume,
        wire::QueueAction::Delete => Action::Forget,
        wire::QueueAction::DeleteDurable => Action::EndDurable {
            client_id: request.client_id.clone(),
        },
        wire::QueueAction::Unspecified => {
            let reason = "unknown operation: the command-line tool may be newer than this node";
            return Err(AdminError::Invalid(reason.to_owned()));
        }
    };
    Ok(Operation {
        operator,
        queue: request.queue.clone(),
        action,
        selector: request.selector.clone(),
        from: request.next,
        to: request.end,
        queue_id: request.queue_id,
        messages_max: request.messages_max,
        dry_run: request.dry_run,
    })
}

fn response(progress: Progress) -> wire::OperateResponse {
    wire::OperateResponse {
        done: progress.done,
        in_flight: progress.in_flight,
        homeless: progress.homeless,
        is_done: progress.is_done,
        next: progress.from,
        end: progress.to,
        queue_id: progress.queue_id,
    }
}
