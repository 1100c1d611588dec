//! Prepared transactions, as operators ask for them and decide about them.

use std::collections::BTreeMap;

use replicamq_core::{BranchStatus, Decision, Effect, Receipt, Xid};
use replicamq_node::{Effect as NodeEffect, Node, Now};
use replicamq_proto::admin::v1 as wire;

use super::{ASKED_MAX, AdminError, Reply};

type Answer = Reply<wire::TransactionsResponse>;

/// Decisions that are not committed yet, by their receipts. Who went away needs no answer.
#[derive(Debug, Default)]
pub(crate) struct Decisions {
    waiting: BTreeMap<Receipt, Answer>,
    last: u64,
}

impl Decisions {
    /// Answers at once, or when the decision is committed.
    pub(crate) fn begin(
        &mut self,
        node: &mut Node,
        now: Now,
        (decided, answer): (Option<(Xid, Decision)>, Answer),
        effects: &mut Vec<NodeEffect>,
    ) {
        if !node.accepts_commands(now) {
            let reason = "no master is serving clients: see replicamq status";
            return drop(answer.send(Err(AdminError::Refused(reason.to_owned()))));
        }
        let Some((xid, decision)) = decided else {
            return drop(answer.send(Ok(known(node))));
        };
        if self.waiting.len() >= ASKED_MAX {
            let reason = "too many heuristic decisions are pending: try again";
            return drop(answer.send(Err(AdminError::Refused(reason.to_owned()))));
        }
        self.last += 1;
        let receipt = Receipt(self.last);
        self.waiting.insert(receipt, answer);
        node.decide((&xid, decision, receipt), now, effects);
    }

    /// An answer to an operator comes.
    pub(crate) fn hear(&mut self, node: &Node, effect: &Effect) {
        let (receipt, told) = match effect {
            Effect::Receipt { receipt, .. } => (*receipt, Ok(known(node))),
            Effect::Refused {
                receipt: Some(receipt),
                refusal,
                ..
            } => (*receipt, Err(AdminError::Refused(refusal.to_string()))),
            _ => return,
        };
        if let Some(answer) = self.waiting.remove(&receipt) {
            drop(answer.send(told));
        }
    }

    /// This node is master no more: whether a decision is committed, the next one knows.
    pub(crate) fn forget(&mut self) {
        self.waiting.clear();
    }
}

fn known(node: &Node) -> wire::TransactionsResponse {
    let transactions = node.branches();
    wire::TransactionsResponse {
        transactions: transactions.iter().map(status).collect(),
    }
}

fn status(branch: &BranchStatus) -> wire::TransactionStatus {
    wire::TransactionStatus {
        xid: branch.xid.to_string(),
        prepared_ms: branch.prepared_ms,
        sends: branch.sends as u64,
        acknowledgements: branch.acknowledgements as u64,
        state: match branch.decided {
            None => "prepared",
            Some(true) => "committed",
            Some(false) => "rolled back",
        }
        .to_owned(),
    }
}

/// What a request wants decided.
pub(super) fn decision(
    request: &wire::TransactionsRequest,
) -> Result<Option<(Xid, Decision)>, AdminError> {
    if request.xid.is_empty() {
        return Ok(None);
    }
    let xid = request.xid.parse();
    let xid = xid.map_err(|error: replicamq_core::InvalidXid| {
        AdminError::Refused(format!("{:?} is {error}", request.xid))
    })?;
    let decision = match request.decision.as_str() {
        "commit" => Decision::Commit,
        "rollback" => Decision::Rollback,
        "forget" => Decision::Forget,
        other => {
            let reason = format!("unknown decision {other:?}: use commit, rollback or forget");
            return Err(AdminError::Refused(reason));
        }
    };
    Ok(Some((xid, decision)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decision_names_its_transaction() {
        let request = |xid: &str, decision: &str| wire::TransactionsRequest {
            local: false,
            xid: xid.to_owned(),
            decision: decision.to_owned(),
        };
        let name = "XID:[7,globalId=0a,branchId=]";
        let xid = name.parse().unwrap();
        let decided = decision(&request(name, "commit")).unwrap();
        assert_eq!(decided, Some((xid, Decision::Commit)));
        assert!(decision(&request("", "")).unwrap().is_none());
        let refused = |xid, word| decision(&request(xid, word)).unwrap_err().to_string();
        assert!(refused("7", "commit").contains("globalId=HEX"));
        assert!(refused(name, "keep").contains("commit, rollback or forget"));
    }
}
