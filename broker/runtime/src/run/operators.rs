//! What operators ask of the node loop.

use replicamq_core::Operation;
use replicamq_quorum::NodeId;
use tokio::sync::oneshot;

use crate::admin::{self, Asked, Handover, Outcome, Told};
use crate::run::engine::{Engine, now};

impl Engine {
    /// An asker that went away needs no answer.
    pub(super) fn on_asked(&mut self, asked: Asked) {
        match asked {
            Asked::Status(answer) => {
                let sizes = self.store.sizes();
                drop(answer.send(self.board.status(&self.node, &self.network, sizes)));
            }
            Asked::Destinations { last, answer } => {
                let page = self
                    .node
                    .destinations(last.as_ref(), admin::DESTINATIONS_PAGE);
                drop(answer.send(page));
            }
            Asked::Durables { last, answer } => {
                let page = self.node.durables(last.as_ref(), admin::DESTINATIONS_PAGE);
                drop(answer.send(page));
            }
            Asked::Transfer {
                to,
                dry_run,
                answer,
            } => drop(answer.send(self.hand_over(to.as_ref(), dry_run))),
            Asked::Operate { operation, answer } => self.operate(operation, answer),
            Asked::Transactions { decided, answer } => {
                if let Some(master) = self.board.master() {
                    return drop(answer.send(Told::Elsewhere(master)));
                }
                let effects = &mut self.effects;
                self.decisions
                    .begin(&mut self.node, decided, answer, effects);
            }
        }
    }

    fn operate(&mut self, mut operation: Operation, answer: oneshot::Sender<Outcome>) {
        if let Some(master) = self.board.master() {
            return drop(answer.send(Outcome::Elsewhere(master)));
        }
        self.last_operator += 1;
        operation.token = self.last_operator;
        if self.node.operate(operation, now(), &mut self.effects) {
            self.operators.insert(self.last_operator, answer);
        } else {
            drop(answer.send(Outcome::NoMaster));
        }
    }

    fn hand_over(&mut self, to: Option<&NodeId>, dry_run: bool) -> Handover {
        if let Some(master) = self.board.master() {
            return Handover::Elsewhere(master);
        }
        let begun = if dry_run {
            self.node.quorum().successor(to)
        } else {
            self.node.transfer(to, now(), &mut self.effects)
        };
        match begun {
            Ok(to) => Handover::Begun(self.board.handover(&self.node, &to)),
            Err(refused) => Handover::Refused(refused.to_string()),
        }
    }
}
