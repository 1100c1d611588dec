//! Carries the requests that nodes make of each other outside replication. Their content is opaque here.

use std::fmt::Debug;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use replicamq_proto::replication::v1::PeerMessage;
use replicamq_proto::replication::v1::peering_client::PeeringClient;
use replicamq_proto::replication::v1::peering_server::{self, PeeringServer};
use replicamq_quorum::NodeId;
use tokio::time::Instant;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::limits::{FOLLOW_WINDOW_BYTES, REQUEST_BYTES_MAX};
use crate::state::Shared;
use crate::token::{Token, TokenCheck, sign};
use crate::{peer, service};

const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(3);

pub trait Responder: Debug + Send + Sync {
    /// Answers a member of the cluster. `None` rejects the request as malformed.
    fn respond(&self, request: &[u8]) -> Option<Bytes>;
}

#[derive(Debug, Clone)]
pub struct Peering(pub(crate) Arc<Shared>);

/// A connection of its own, so that it never delays an election.
#[derive(Debug)]
pub struct PeerConnection {
    shared: Arc<Shared>,
    node: NodeId,
    client: PeeringClient<Channel>,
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

    pub async fn connect(&self, node: &NodeId) -> Result<PeerConnection, Status> {
        let channel = peer::connect(&self.0, node, FOLLOW_WINDOW_BYTES).await?;
        Ok(PeerConnection {
            shared: Arc::clone(&self.0),
            node: node.clone(),
            client: PeeringClient::new(channel),
        })
    }

    pub(crate) fn service(
        self,
        secondary: Token,
    ) -> InterceptedService<PeeringServer<Self>, TokenCheck> {
        let check = TokenCheck::replication(self.0.token.clone())
            .with_secondary(secondary)
            .requiring_tls(self.is_confidential());
        InterceptedService::new(
            PeeringServer::new(self).max_decoding_message_size(REQUEST_BYTES_MAX),
            check,
        )
    }
}

impl PeerConnection {
    pub async fn exchange(&mut self, json: Bytes) -> Result<Bytes, Status> {
        let sender = Some(self.shared.config.sender());
        let request = sign(
            &self.shared.token,
            Request::new(PeerMessage { sender, json }),
        );
        let response = peer::within(EXCHANGE_TIMEOUT, self.client.exchange(request))
            .await?
            .into_inner();
        self.shared
            .check_answerer(&self.node, response.sender.as_ref())?;
        Ok(response.json)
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
