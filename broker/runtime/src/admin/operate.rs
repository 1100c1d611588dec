//! What operators do with queues, on its way to the broker and back.

use replicamq_core::{Action, Operated, Operation, Progress};
use replicamq_proto::admin::v1 as wire;
use tonic::{Response, Status};

use super::{Asked, Service};

/// What came of one step.
#[derive(Debug)]
pub(crate) enum Outcome {
    Operated(Operated),
    /// Another node is master; its admin connector.
    Elsewhere(String),
    NoMaster,
}

impl Service {
    pub(super) async fn operate_on_queue(
        &self,
        request: wire::OperateRequest,
    ) -> Result<Response<wire::OperateResponse>, Status> {
        let operation = operation(&request)?;
        match self
            .ask(|answer| Asked::Operate { operation, answer })
            .await?
        {
            Outcome::Operated(Ok(progress)) => Ok(Response::new(response(progress))),
            Outcome::Operated(Err(refusal)) => {
                Err(Status::failed_precondition(refusal.to_string()))
            }
            Outcome::Elsewhere(address) if !request.local => {
                let request = wire::OperateRequest {
                    local: true,
                    ..request
                };
                let connected = self.to_master(&address, request).await;
                let (mut client, request) = connected.map_err(Status::unavailable)?;
                client.operate(request).await
            }
            Outcome::Elsewhere(_) | Outcome::NoMaster => Err(Status::unavailable(
                "no master is serving clients: try again",
            )),
        }
    }
}

fn operation(request: &wire::OperateRequest) -> Result<Operation, Status> {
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
            return Err(Status::invalid_argument(reason));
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
