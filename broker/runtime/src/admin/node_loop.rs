//! The interface through which administrative jobs use the node loop, on the node's thread.

use std::collections::BTreeMap;

use replicamq_core::ConnectionId;
use replicamq_core::admin::{Request, Response};
use replicamq_node::{Drained, Node};
use replicamq_proto::admin::v1::TransferResponse;
use replicamq_quorum::NodeId;
use replicamq_site::{Outcome, Refusal};
use replicamq_storage::Storage;
use tokio::sync::{oneshot, watch};

use super::AdminError;
use crate::base::rates::Rates;
use crate::network::board::DialStatus;

/// No method blocks, because clients wait while a job runs.
pub(crate) trait NodeLoop {
    fn node(&self) -> &Node;

    fn storage(&self) -> &dyn Storage;

    /// The state of each address that a network connector dials.
    fn dial_status(&self) -> Vec<DialStatus>;

    /// Fails unless this node serves clients.
    fn require_master(&self) -> Result<(), AdminError>;

    /// Like [`Self::require_master`], but also passes on the master of a site that serves no clients.
    fn require_leader(&self) -> Result<(), AdminError>;

    /// `None` unless this node is the master of a site.
    fn site_status(&self) -> Option<replicamq_site::Status>;

    /// Begins a request to the site. The answer is dropped if this node steps down first.
    fn site_request(
        &mut self,
        request: replicamq_site::Request,
    ) -> oneshot::Receiver<Result<Outcome, Refusal>>;

    /// Why there is no link to the other site.
    fn site_link_error(&self) -> Option<String>;

    /// The digest of users, rules and definitions that the master advertises, if another node is master.
    fn master_access(&self) -> Option<&replicamq_cluster::AccessDigest>;

    /// Whether `process` is the registered process of the member `node`.
    fn is_member(&self, node: &NodeId, process: &str) -> bool;

    /// Begins a request to the broker. The answer is dropped if this node steps down first.
    fn request(&mut self, request: Request) -> oneshot::Receiver<Result<Response, AdminError>>;

    /// The other nodes of the cluster, with the admin address of each that is present. `None` if they are unknown.
    fn peers(&self) -> Option<Vec<(String, Option<String>)>>;

    /// Applies the configuration and the access digest that were published since the last call.
    fn reload(&mut self);

    /// Passes all committed entries to the store at the end of this turn. Fails without the master's lease.
    fn apply_committed(&mut self) -> Result<(), AdminError>;

    /// Begins a transfer after a drain of up to `drain_ms`. With `None`, it only checks that one is possible.
    fn hand_over(
        &mut self,
        to: Option<NodeId>,
        drain_ms: Option<u64>,
        force: bool,
    ) -> Result<TransferResponse, AdminError>;

    /// Changes at the end of each drain.
    fn drained(&self) -> watch::Receiver<Drained>;

    fn rates(&self) -> &Rates;

    /// The connections whose output waits, with the number of its batches.
    fn unwritten(&self) -> BTreeMap<ConnectionId, usize>;
}
