//! The calls with which a node that belongs to no cluster yet tests its credentials on the live members.
//!
//! They are made before the node's own replication port opens, and change nothing on the member.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use replicamq_proto::replication::v1 as wire;
use replicamq_proto::replication::v1::peering_client::PeeringClient;
use replicamq_proto::replication::v1::replication_client::ReplicationClient;
use tokio::runtime::Handle;
use tonic::{Code, Request, Status};

use crate::host::Host;
use crate::links::{self, LinkError};
use crate::peer;
use crate::quiet::NOT_A_MEMBER;
use crate::tls::LinkTls;
use crate::token::{Token, sign};

/// The limit for one call, including its connection.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The header from which a member learns the name of a caller whose token it refuses.
const CALLER: &str = "replicamq-node";

/// How a node of any release begins its refusal of a caller with its own name.
const SAME_NAME: &str = "another process ";

/// What a node needs for the check that its directory passes before it first registers.
#[derive(Debug, Clone)]
pub struct Screening {
    token: Token,
    tls: Option<LinkTls>,
    /// The address of a running namesake that this directory met at an earlier start.
    pub(crate) recorded: Option<String>,
}

impl Screening {
    /// With a `recorded` namesake, the node only makes itself known to the members, and is then refused.
    pub fn new(
        token: Option<&str>,
        tls: Option<LinkTls>,
        recorded: Option<String>,
    ) -> Result<Self, LinkError> {
        Ok(Self {
            token: links::token(token)?,
            tls,
            recorded,
        })
    }
}

/// The result of calling a member's address.
#[derive(Debug)]
pub(crate) enum Answer {
    /// A node of the cluster has accepted the caller's token and certificate.
    Accepted,
    /// A node of the cluster runs there under the caller's name.
    Namesake,
    /// A node runs there, and refuses the caller's token or its lack of TLS.
    Unauthenticated(String),
    /// A node of another cluster runs there.
    OtherCluster(String),
    /// Nothing answered, or not yet as a node.
    Failed(String),
}

impl From<Status> for Answer {
    fn from(status: Status) -> Self {
        let text = status.message();
        match status.code() {
            Code::AlreadyExists if text.starts_with(SAME_NAME) => Self::Namesake,
            // A member makes these checks after those of the token and the cluster's id.
            Code::AlreadyExists | Code::OutOfRange => Self::Accepted,
            Code::PermissionDenied if text.contains(NOT_A_MEMBER) => Self::Accepted,
            Code::PermissionDenied => Self::OtherCluster(text.to_owned()),
            Code::Unauthenticated => Self::Unauthenticated(text.to_owned()),
            _ => Self::Failed(text.to_owned()),
        }
    }
}

/// Calls members in the name of one node.
pub(crate) struct Caller {
    screening: Screening,
    /// Kept between calls, because a host name is looked up in the background.
    hosts: BTreeMap<String, Host>,
}

impl Caller {
    pub(crate) fn new(screening: Screening) -> Self {
        Self {
            screening,
            hosts: BTreeMap::new(),
        }
    }

    /// Stops looking up the addresses that are not `in_use`.
    pub(crate) fn retain(&mut self, in_use: impl Fn(&str) -> bool) {
        self.hosts.retain(|address, _| in_use(address));
    }

    pub(crate) fn call(
        &mut self,
        address: &str,
        sender: wire::Sender,
    ) -> BoxFuture<'static, Answer> {
        let host = self.hosts.entry(address.to_owned());
        let host = host.or_insert_with(|| Host::new(address, &Handle::current()));
        let call = exchange(self.screening.clone(), host.clone(), sender);
        peer::within(CALL_TIMEOUT, call)
            .map(|result| result.map_or_else(Answer::from, |()| Answer::Accepted))
            .boxed()
    }
}

async fn exchange(screening: Screening, host: Host, sender: wire::Sender) -> Result<(), Status> {
    let Screening { token, tls, .. } = screening;
    let channel = peer::endpoint(&host.authority, tls.is_some())
        .map_err(|error| Status::unavailable(error.to_string()))?
        .connect_with_connector_lazy(peer::connector(host, tls));
    let mut request = Request::new(wire::PeerMessage {
        sender: Some(sender.clone()),
        json: Bytes::from_static(b"{}"),
    });
    if let Ok(name) = sender.node.parse() {
        request.metadata_mut().insert(CALLER, name);
    }
    let mut client = PeeringClient::new(channel.clone());
    let Err(status) = client.exchange(sign(&token, request)).await else {
        return Ok(());
    };
    if !matches!(Answer::from(status.clone()), Answer::OtherCluster(_)) {
        return Err(status);
    }
    // A node of another cluster logs its refusal only for a pre-vote request.
    let request = wire::AskRequest {
        sender: Some(sender),
    };
    let mut client = ReplicationClient::new(channel);
    let asked = client.ask(sign(&token, Request::new(request))).await;
    asked.map(drop)
}
