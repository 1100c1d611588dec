//! Collects from all nodes the logins on their admin ports that have used a user's previous password.

use futures::future::join_all;
use replicamq_proto::admin::v1::{
    ListPreviousLoginsRequest, ListPreviousLoginsResponse, PreviousLogin,
};

use super::addresses::LOOP_TIMEOUT;
use super::calls::rpc;
use super::forward::forward;
use super::{AdminError, AdminHandle};

impl AdminHandle {
    pub(super) async fn own_list_previous_logins(
        &self,
        request: &ListPreviousLoginsRequest,
    ) -> Result<ListPreviousLoginsResponse, AdminError> {
        let authenticator = self.authenticator();
        let own = authenticator.previous_operator_logins(&request.user, request.is_console);
        let own = own.into_iter().map(|(address, time_ms)| PreviousLogin {
            node: self.config().node.clone(),
            address: address.to_string(),
            time_ms,
        });
        let mut all = ListPreviousLoginsResponse {
            logins: own.collect(),
            unknown_nodes: Vec::new(),
        };
        if request.local || self.is_alone() {
            return Ok(all);
        }
        let peers = self.known_peers(LOOP_TIMEOUT).await.unwrap_or_else(|| {
            all.unknown_nodes.push("the other nodes".to_owned());
            Vec::new()
        });
        let addresses = peers.iter().map(|(_, address)| address.as_deref());
        let answers = join_all(addresses.map(|it| self.previous_logins_at(it, request))).await;
        for ((node, _), answer) in peers.into_iter().zip(answers) {
            match answer {
                Some(logins) => all.logins.extend(logins),
                None => all.unknown_nodes.push(node),
            }
        }
        Ok(all)
    }

    /// `None` if the node is absent or does not answer. An empty address means that it has no admin port.
    async fn previous_logins_at(
        &self,
        address: Option<&str>,
        request: &ListPreviousLoginsRequest,
    ) -> Option<Vec<PreviousLogin>> {
        if address?.is_empty() {
            return Some(Vec::new());
        }
        let request = ListPreviousLoginsRequest {
            local: true,
            ..request.clone()
        };
        let answer = forward::<rpc::ListPreviousLogins>(self, address?, request).await;
        Some(answer.ok()?.logins)
    }
}
