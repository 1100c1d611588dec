//! What operators ask of the node loop.

use replicamq_core::admin::{Request, Response};
use replicamq_core::{Operation, Progress};
use replicamq_proto::admin::v1::TransferResponse;
use replicamq_quorum::NodeId;
use tokio::sync::oneshot;

use crate::admin::{AdminError, Asked, Reply};
use crate::run::engine::{Engine, now};

impl Engine {
    /// An asker that went away needs no answer.
    pub(super) fn on_asked(&mut self, asked: Asked) {
        if !matches!(asked, Asked::Status(_) | Asked::Run(_))
            && let Some(master) = self.board.master()
        {
            return asked.fail(AdminError::NotMaster(master));
        }
        match asked {
            Asked::Run(job) => job.0(Ok(self)),
            Asked::Status(answer) => {
                let usage = self.storage.usage();
                drop(answer.send(Ok(self.board.status(&self.node, &self.network, usage))));
            }
            Asked::Transfer {
                to,
                dry_run,
                answer,
            } => drop(answer.send(self.hand_over(to.as_ref(), dry_run))),
            Asked::Operate { operation, answer } => self.operate(operation, answer),
            Asked::Transactions { decided, answer } => {
                let (node, effects) = (&mut self.node, &mut self.effects);
                self.decisions
                    .begin(node, now(), (decided, answer), effects);
            }
        }
    }

    fn is_serving(&self) -> bool {
        self.node.writable_format() > 0
    }

    /// Fails unless this node serves clients.
    pub(crate) fn require_master(&self) -> Result<(), AdminError> {
        match self.board.master() {
            Some(master) => Err(AdminError::NotMaster(master)),
            None if self.is_serving() => Ok(()),
            None => Err(AdminError::no_master()),
        }
    }

    pub(crate) fn is_member(&self, node: &NodeId, process: &str) -> bool {
        match &self.seat {
            Some(seat) => seat.is_member(node, process),
            None => self.network.is_member(node, process),
        }
    }

    /// Begins a request to the broker. The answer is dropped if this node steps down first.
    pub(crate) fn request(
        &mut self,
        request: Request,
    ) -> oneshot::Receiver<Result<Response, AdminError>> {
        let (answer, pending) = oneshot::channel();
        self.last_operator += 1;
        let token = self.last_operator;
        if self.node.request(token, request, now(), &mut self.effects) {
            self.requests.insert(token, answer);
        } else {
            drop(answer.send(Err(AdminError::no_master())));
        }
        pending
    }

    fn operate(&mut self, mut operation: Operation, answer: Reply<Progress>) {
        self.last_operator += 1;
        operation.token = self.last_operator;
        if self.node.operate(operation, now(), &mut self.effects) {
            self.operators.insert(self.last_operator, answer);
        } else {
            drop(answer.send(Err(AdminError::no_master())));
        }
    }

    fn hand_over(
        &mut self,
        to: Option<&NodeId>,
        dry_run: bool,
    ) -> Result<TransferResponse, AdminError> {
        if self.seat.is_some() {
            let refusal = "the master of a shared directory or a SQL database cannot choose its successor: if there is a standby, stop the master, and the standby takes over at once";
            return Err(AdminError::Refused(refusal.to_owned()));
        }
        let begun = if dry_run {
            self.node.quorum().successor(to)
        } else {
            self.node.transfer(to, now(), &mut self.effects)
        };
        let to = begun.map_err(|refused| AdminError::Refused(refused.to_string()))?;
        Ok(self.board.handover(&self.node, &to))
    }
}
