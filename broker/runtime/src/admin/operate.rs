//! What operators do with queues, on its way to the broker and back.

use replicamq_core::{Action, Operation, Progress};
use replicamq_proto::admin::v1 as wire;

use super::handle::forwarded;
use super::{AdminError, AdminHandle, Asked};

impl AdminHandle {
    /// Performs one step of an operation on a queue. The response says where the next step begins.
    pub(crate) async fn operate(
        &self,
        mut request: wire::OperateRequest,
    ) -> Result<wire::OperateResponse, AdminError> {
        let operation = operation(&request)?;
        match self
            .ask(|answer| Asked::Operate { operation, answer })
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
    }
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
