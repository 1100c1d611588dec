//! A consumer's XA transaction manager. It prepares one branch for each delivery, and decides the branches that
//! its periodic recovery scan lists, so they stay prepared across lost connections and failovers.

use std::collections::BTreeMap;

use replicamq_core::{
    Acknowledge, Command, ConnectionId, Delivery, Disposition, Receipt, TransactionId, Xa, XaStep,
    Xid,
};

use crate::checkers::ledger::{Feed, Promise, number};
use crate::world::{Phase, World};

const COMMIT_PPM: u32 = 700_000;

/// The log of a transaction manager. A branch stays in it, because a prepare may arrive late.
pub(super) type Branches = BTreeMap<Xid, Branch>;

#[derive(Debug, Clone, Copy)]
pub(super) struct Branch {
    /// The acknowledgement in the ledger if the branch is to commit, and `None` if it is to roll back.
    settle: Option<usize>,
    /// The group that the branch blocks for as long as other groups have messages.
    blocks: Option<usize>,
    prepared_on: Option<ConnectionId>,
    decided_on: Option<ConnectionId>,
}

fn xa(xid: &Xid, step: XaStep, receipt: Receipt) -> Command {
    let xid = xid.clone();
    Command::Xa(Box::new(Xa { xid, step, receipt }))
}

impl World {
    /// Acknowledges a delivery of a queue in a new branch, and prepares that.
    pub(super) fn prepare_branch(&mut self, client: usize, feed: Feed, delivery: &Delivery) {
        let transaction = TransactionId(self.name());
        let xid = Xid::new(1, &transaction.0.to_be_bytes(), b"branch").expect("a valid id");
        let (ledger, message) = (&mut self.checkers.ledger, number(&delivery.message));
        let settle = if self.random.chance(COMMIT_PPM) {
            Some(ledger.settle_numbers(Some(feed), [message].into_iter(), true))
        } else {
            ledger.reject(feed, message);
            None
        };
        let blocked = self.plan.clients.groups.and_then(|it| it.blocked);
        let branch = Branch {
            settle,
            blocks: blocked.filter(|group| ledger.is_in_group(message, *group)),
            prepared_on: self.clients.list[client].link,
            decided_on: None,
        };
        let receipts = [(); 3].map(|()| ledger.promise(Promise::Nothing));
        let (subscription, delivery) = (delivery.subscription, delivery.delivery);
        let commands = vec![
            xa(&xid, XaStep::Start(transaction), receipts[0]),
            Command::Acknowledge(Acknowledge {
                transaction: Some(transaction),
                ..Acknowledge::plain(subscription, delivery, Disposition::Accepted)
            }),
            xa(&xid, XaStep::End(transaction), receipts[1]),
            xa(&xid, XaStep::Prepare, receipts[2]),
        ];
        self.consumer(client).branches.insert(xid, branch);
        self.ask(client, commands, &receipts);
    }

    /// Asks for the prepared branches, if the consumer has ever begun one.
    pub(super) fn recover_branches(&mut self, client: usize) {
        if !self.consumer(client).branches.is_empty() {
            let receipt = self.checkers.ledger.promise(Promise::Nothing);
            self.ask(client, vec![Command::Recover { receipt }], &[]);
        }
    }

    /// Decides those of the prepared branches that are the consumer's own.
    pub(super) fn decide_branches(&mut self, client: usize, xids: &[Xid]) {
        let link = self.clients.list[client].link;
        let is_faulty = self.phase == Phase::Faulty;
        for xid in xids {
            let known = self.consumer(client).branches.get(xid).copied();
            let Some(mut branch) = known.filter(|it| it.decided_on != link) else {
                continue;
            };
            let waits = match branch.blocks {
                Some(group) => is_faulty || !self.checkers.ledger.has_only_group(group),
                None => is_faulty && self.random.chance(self.plan.clients.hold_ppm),
            };
            if waits {
                continue;
            }
            if let Some(groups) = &mut self.checkers.groups {
                groups.figures.recovered_branches += u64::from(branch.prepared_on != link);
                groups.figures.blocking_branches += u64::from(branch.blocks.is_some());
            }
            branch.decided_on = link;
            self.consumer(client).branches.insert(xid.clone(), branch);
            let (step, promise) = match branch.settle {
                Some(settle) => (XaStep::Commit { one_phase: false }, Promise::Settle(settle)),
                None => (XaStep::Rollback, Promise::Nothing),
            };
            let receipt = self.checkers.ledger.promise(promise);
            self.ask(client, vec![xa(xid, step, receipt)], &[receipt]);
        }
    }
}
