//! Carries the requests that nodes make of each other outside replication. Their content is opaque here.

use std::fmt::Debug;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use replicamq_proto::replication::v1::peering_client::PeeringClient;
use replicamq_proto::replication::v1::peering_server::{self, PeeringServer};
use replicamq_proto::replication::v1::{PeerMessage, Sender};
use replicamq_quorum::NodeId;
use tokio::time::Instant;
use tonic::metadata::MetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::incoming::Admission;
use crate::limits::{FOLLOW_WINDOW_BYTES, REQUEST_BYTES_MAX};
use crate::state::Shared;
use crate::token::{Token, TokenCheck, sign};
use crate::{peer, service};

const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(3);

/// The header with the caller's name. The body of a request with a wrong token is never read.
const CALLER: &str = "replicamq-node";

pub trait Responder: Debug + Send + Sync {
    /// Answers a member of the cluster. `None` rejects the request as malformed.
    fn respond(&self, request: &[u8]) -> Option<Bytes>;

    /// The member `node` has called.
    fn on_member_call(&self, _node: &NodeId) {}

    /// A process at the IP address `from` has called as the member `node`. It has the token, but is not registered, so
    /// it may be that member after a restart.
    fn on_unregistered_call(&self, _node: &NodeId, _from: &str, _process: &str) {}

    /// A process at the IP address `from` has called as the member `node`, which it cannot be for the given reason.
    fn on_foreign_call(&self, _node: &NodeId, _from: &str, _reason: &str) {}
}

/// What is known about a process that calls under a member's name.
#[derive(Debug, Clone, Copy)]
enum Caller<'a> {
    Member,
    Unregistered(&'a str),
    Foreign(&'static str),
}

#[derive(Debug, Clone)]
pub struct Peering(pub(crate) Arc<Shared>);

/// A connection of its own, so that it never delays an election.
#[derive(Debug)]
pub struct PeerConnection {
    shared: Arc<Shared>,
    node: NodeId,
    client: PeeringClient<Channel>,
    process: String,
}

impl Peering {
    /// Answers other nodes, and runs `polling`, until the links stop.
    pub fn start(
        &self,
        responder: Arc<dyn Responder>,
        polling: impl Future<Output = ()> + Send + 'static,
    ) {
        let polling = self.0.spawn(polling);
        self.0.state().peering = Some((responder, polling));
    }

    /// Whether every exchange is encrypted, with certificates on both sides.
    #[must_use]
    pub fn is_confidential(&self) -> bool {
        self.0.config.requires_tls()
    }

    #[must_use]
    pub fn nodes(&self) -> Vec<NodeId> {
        self.0.state().peers.keys().cloned().collect()
    }

    /// The `host:port` at which this node dials `node`.
    #[must_use]
    pub fn address(&self, node: &NodeId) -> Option<String> {
        Some(self.0.address(node).ok()?.0)
    }

    pub async fn connect(&self, node: &NodeId) -> Result<PeerConnection, Status> {
        let channel = peer::connect(&self.0, node, FOLLOW_WINDOW_BYTES).await?;
        Ok(PeerConnection {
            shared: Arc::clone(&self.0),
            node: node.clone(),
            client: PeeringClient::new(channel),
            process: String::new(),
        })
    }

    pub(crate) fn service(
        self,
        secondary: Token,
    ) -> InterceptedService<PeeringServer<Self>, impl Interceptor + Clone> {
        let mut check = TokenCheck::replication(self.0.token.clone())
            .with_secondary(secondary)
            .optional(self.0.config.is_token_optional)
            .requiring_tls(self.is_confidential());
        let peering = self.clone();
        let guard = move |request: Request<()>| {
            let (name, from) = (request.metadata().get(CALLER).cloned(), origin(&request));
            check.call(request).inspect_err(|_| {
                if let Some(name) = name.as_ref().and_then(|it| it.to_str().ok()) {
                    let reason = "it lacks this cluster's security_token or TLS";
                    peering.report_call(name, &from, Caller::Foreign(reason));
                }
            })
        };
        InterceptedService::new(
            PeeringServer::new(self).max_decoding_message_size(REQUEST_BYTES_MAX),
            guard,
        )
    }

    fn identify<'a>(&self, sender: &'a Sender) -> Caller<'a> {
        let own = &self.0.config;
        let node = NodeId::new(&sender.node);
        if sender.cluster != own.cluster {
            Caller::Foreign("it belongs to another cluster")
        } else if node == own.node && sender.incarnation != own.incarnation {
            Caller::Foreign("that member is this node")
        } else if self.0.processes.borrow().admits(&node, &sender.incarnation) {
            Caller::Member
        } else {
            Caller::Unregistered(&sender.incarnation)
        }
    }

    /// Ignores other names than those of members, because anyone can send them.
    fn report_call(&self, name: &str, from: &str, caller: Caller<'_>) {
        let state = self.0.state();
        let node = state
            .peers
            .keys()
            .chain([&self.0.config.node])
            .find(|node| node.as_str() == name)
            .cloned();
        let started = state.peering.clone();
        drop(state);
        if let Some((node, (responder, _))) = node.zip(started) {
            match caller {
                Caller::Member => responder.on_member_call(&node),
                Caller::Unregistered(process) => {
                    responder.on_unregistered_call(&node, from, process);
                }
                Caller::Foreign(reason) => responder.on_foreign_call(&node, from, reason),
            }
        }
    }
}

/// The caller's IP address.
fn origin<T>(request: &Request<T>) -> String {
    let admission = request.extensions().get::<Admission>();
    let from = admission.and_then(Admission::from);
    from.map_or_else(String::new, |from| from.ip().to_string())
}

/// Lets the receiver report who was refused.
pub(crate) fn name_caller<T>(node: &NodeId, mut request: Request<T>) -> Request<T> {
    if let Ok(name) = MetadataValue::try_from(node.as_str()) {
        request.metadata_mut().insert(CALLER, name);
    }
    request
}

impl PeerConnection {
    pub async fn exchange(&mut self, json: Bytes) -> Result<Bytes, Status> {
        let sender = Some(self.shared.config.sender());
        let request = sign(
            &self.shared.token,
            Request::new(PeerMessage { sender, json }),
        );
        let request = name_caller(&self.shared.config.node, request);
        let response = peer::within(EXCHANGE_TIMEOUT, self.client.exchange(request))
            .await?
            .into_inner();
        self.shared
            .check_answerer(&self.node, response.sender.as_ref())?;
        self.process = response.sender.unwrap_or_default().incarnation;
        Ok(response.json)
    }

    /// The id of the process that answered the last exchange.
    #[must_use]
    pub fn process(&self) -> &str {
        &self.process
    }

    /// Times a TCP handshake on a thread of its own. Unlike an exchange, it does not wait for a busy node's thread.
    pub async fn network_round_trip(&self) -> Option<Duration> {
        let addresses = self.shared.address(&self.node).ok()?.1.known().ok()?;
        let time = |address| {
            let began = Instant::now();
            TcpStream::connect_timeout(&address, EXCHANGE_TIMEOUT)
                .ok()
                .map(|_| began.elapsed())
        };
        tokio::task::spawn_blocking(move || addresses.into_iter().find_map(time))
            .await
            .ok()?
    }
}

#[tonic::async_trait]
impl peering_server::Peering for Peering {
    async fn exchange(
        &self,
        request: Request<PeerMessage>,
    ) -> Result<Response<PeerMessage>, Status> {
        if let Some(sender) = &request.get_ref().sender {
            self.report_call(&sender.node, &origin(&request), self.identify(sender));
        }
        let request = request.into_inner();
        service::check_sender(&self.0, request.sender)?;
        let started = self.0.state().peering.clone();
        let (responder, _) =
            started.ok_or_else(|| Status::unavailable("the node is starting or stopping"))?;
        let json = responder
            .respond(&request.json)
            .ok_or_else(|| Status::invalid_argument("malformed request"))?;
        Ok(Response::new(PeerMessage {
            sender: Some(self.0.config.sender()),
            json,
        }))
    }
}
