//! What operators do with queues, on its way to the broker and back.

use futures::future::BoxFuture;
use replicamq_core::history::Operator;
use replicamq_core::{Action, Operation, Progress};
use replicamq_panics::{Scope, contain};
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::steps::Steps;

use super::handle::forwarded;
use super::{AdminError, AdminHandle, Asked, Role};

impl AdminHandle {
    pub(super) fn operator(&self, operation: u64) -> Operator {
        Operator {
            user: self.caller.principal.name.clone(),
            operation,
        }
    }

    /// Performs one step of an operation on a queue. The response says where the next step begins.
    pub async fn operate(
        &self,
        request: wire::OperateRequest,
    ) -> Result<wire::OperateResponse, AdminError> {
        if request.dry_run {
            self.require_role()?;
            return self.step(request).await;
        }
        let (role, action) = required(&request);
        let change = self.authorize(role, action, target(&request))?;
        let limit = request.messages_max;
        let answer = self.step(request).await;
        let step = answer.as_ref();
        let step = step.map(|step| (step.done, step.is_done || step.done >= limit));
        self.shared.steps.record(change, step);
        answer
    }

    /// Repeats [`Self::operate`] until the operation is complete, and adds up the counts. A `messages_max` of 0 means all.
    ///
    /// The operation continues if the future is dropped.
    pub async fn operate_to_end(
        &self,
        request: wire::OperateRequest,
    ) -> Result<wire::OperateResponse, AdminError> {
        let admin = self.clone();
        to_completion(async move { admin.all_steps(request).await }).await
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

    fn step(
        &self,
        mut request: wire::OperateRequest,
    ) -> BoxFuture<'_, Result<wire::OperateResponse, AdminError>> {
        Box::pin(async move {
            let operation = operation(&request)?;
            match self
                .ask(|answer| Asked::Operate {
                    operation,
                    operator: self.operator(request.operation),
                    answer,
                })
                .await
            {
                Err(AdminError::NotMaster(_)) if request.local => Err(AdminError::no_master()),
                Err(AdminError::NotMaster(master)) => {
                    request.local = true;
                    let (mut client, request) = self.to_master(&master, request).await?;
                    forwarded(client.operate(request).await)
                }
                progress => progress.map(response),
            }
        })
    }
}

/// Runs `work` to its end, even if the returned future is dropped.
pub(super) async fn to_completion<T: Send + 'static>(
    work: impl Future<Output = Result<T, AdminError>> + Send + 'static,
) -> Result<T, AdminError> {
    #[expect(
        clippy::disallowed_methods,
        reason = "the task outlives a request that times out"
    )]
    let task = tokio::spawn(contain(Scope::Admin, work));
    let stopped = |_| AdminError::Unavailable("this node is stopping".to_owned());
    let outcome = task.await.map_err(stopped)?;
    outcome.map_err(|panicked| AdminError::Unavailable(panicked.to_string()))?
}

/// The role that an operation needs, and its name in the audit log.
fn required(request: &wire::OperateRequest) -> (Role, &'static str) {
    match request.action() {
        wire::QueueAction::DeleteMessages => (Role::Operator, "delete messages"),
        wire::QueueAction::Move => (Role::Operator, "move messages"),
        wire::QueueAction::Copy => (Role::Operator, "copy messages"),
        wire::QueueAction::Retry => (Role::Operator, "retry messages"),
        wire::QueueAction::Pause => (Role::Operator, "pause queue"),
        wire::QueueAction::Resume => (Role::Operator, "resume queue"),
        wire::QueueAction::Delete => (Role::Admin, "delete destination"),
        wire::QueueAction::DeleteDurable => (Role::Admin, "delete durable subscription"),
        wire::QueueAction::Unspecified => (Role::Admin, "unknown operation"),
    }
}

fn target(request: &wire::OperateRequest) -> String {
    let mut target = request.queue.clone();
    let details = [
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

fn operation(request: &wire::OperateRequest) -> Result<Operation, AdminError> {
    let to = request.to.clone();
    let action = match request.action() {
        wire::QueueAction::DeleteMessages => Action::Delete,
        wire::QueueAction::Move => Action::Move { to },
        wire::QueueAction::Copy => Action::Copy { to },
        wire::QueueAction::Retry => Action::Retry,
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
        // Given by the node loop.
        token: 0,
        queue: request.queue.clone(),
        action,
        selector: request.selector.clone(),
        from: request.next,
        to: request.end,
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
    }
}
