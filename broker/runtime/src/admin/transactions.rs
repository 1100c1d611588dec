//! Prepared transactions, as operators ask for them and decide about them.

use replicamq_core::admin::Request;
use replicamq_core::{BranchStatus, Decision, Xid};
use replicamq_proto::admin::v1 as wire;

use super::audit::{Audit, once, view};
use super::inspect::unconfirmed;
use super::{AdminError, AdminHandle};

impl AdminHandle {
    pub(super) async fn own_transactions(
        &self,
        request: &wire::TransactionsRequest,
    ) -> Result<wire::TransactionsResponse, AdminError> {
        let list = self.query(|broker| {
            let transactions = broker.branches().iter().map(status).collect();
            Ok(wire::TransactionsResponse { transactions })
        });
        let Some((xid, decision)) = decision(request)? else {
            return list.await;
        };
        self.request_without_timeout(Request::Decide(xid, decision))
            .await?;
        // A node that has stepped down meanwhile must not forward the decision.
        list.await.map_err(|_| unconfirmed())
    }
}

pub(super) fn audit(request: &wire::TransactionsRequest) -> Audit<wire::TransactionsResponse> {
    if request.xid.is_empty() {
        return view();
    }
    let object = format!("{} {}", request.decision, request.xid);
    once("complete transaction", object, |_| 1)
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
fn decision(request: &wire::TransactionsRequest) -> Result<Option<(Xid, Decision)>, AdminError> {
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
