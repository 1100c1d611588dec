//! Makes an administrative call on another node, with the security token and the identity of the caller.

use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use prost::Message;
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::admin::v1::admin_client::AdminClient;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use super::dispatch::Call;
use super::grpc::{CALLER, TOKEN};
use super::{AdminError, AdminHandle, Role, budget, tls};

/// For the TCP connection, and again for the TLS handshake, which tonic's `connect_timeout` does not cover.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The largest answer: tens of thousands of destinations.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// How long a node waits for another node's answer.
#[derive(Debug, Clone, Copy)]
pub(super) enum Timeout {
    Quick,
    /// For each of the two steps of a reload.
    Reload,
    /// For calls that read messages or wait for a commit. It grows with the size of the transfer.
    Slow,
    /// Longer than the 20 s within which a site answers a request.
    Site,
    /// For calls that may hash thousands of passwords, or wait for consumers to finish.
    Long,
}

impl Timeout {
    fn duration(self) -> Duration {
        match self {
            Self::Quick => Duration::from_secs(2),
            Self::Reload => Duration::from_secs(5),
            Self::Slow => Duration::from_secs(10) + budget::transfer_time(),
            Self::Site => Duration::from_secs(25),
            Self::Long => Duration::from_mins(10),
        }
    }
}

/// Makes one call on the node with this admin address.
pub(super) async fn forward<C: Call>(
    admin: &AdminHandle,
    address: &str,
    request: C::Request,
) -> Result<C::Response, AdminError> {
    let link = Link::open(admin, address, C::TIMEOUT).await?;
    link.call::<C>(request).await
}

/// A connection to another node, for one caller.
pub(super) struct Link {
    client: AdminClient<Channel>,
    metadata: MetadataMap,
}

impl Link {
    pub(super) fn open<'a>(
        admin: &'a AdminHandle,
        address: &'a str,
        timeout: Timeout,
    ) -> BoxFuture<'a, Result<Self, AdminError>> {
        Box::pin(async move {
            let endpoint = admin.shared.trust.endpoint(address).await;
            let channel = endpoint
                .map_err(|error| no_answer(address, &error))?
                .connect_timeout(CONNECT_TIMEOUT)
                .timeout(timeout.duration())
                .connect()
                .await
                .map_err(|error| no_answer(address, &tls::explain(&error)))?;
            let mut metadata = MetadataMap::new();
            if let Some(token) = admin.shared.guard.token() {
                let value = token.reveal().parse();
                metadata.insert(TOKEN, value.map_err(|error| no_answer(address, &error))?);
            }
            let caller = wire::ForwardedCaller {
                login: admin.login_kind().await.to_owned(),
                groups: admin.external_groups().await,
                user: admin.caller.principal.name.clone(),
                role: admin.caller.role.map_or("", Role::name).to_owned(),
                address: admin.caller.origin(),
                node: admin.config().node.clone(),
                process: admin.incarnation().to_owned(),
            };
            metadata.insert_bin(CALLER, MetadataValue::from_bytes(&caller.encode_to_vec()));
            let client = AdminClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
            Ok(Self { client, metadata })
        })
    }

    pub(super) async fn call<C: Call>(
        &self,
        request: C::Request,
    ) -> Result<C::Response, AdminError> {
        let mut request = Request::new(request);
        request.metadata_mut().clone_from(&self.metadata);
        Ok(C::send(self.client.clone(), request).await?)
    }
}

/// Converts the answer of tonic's client to the response type of a call.
pub(super) trait Received<T> {
    fn received(self) -> T;
}

impl<T> Received<T> for T {
    fn received(self) -> T {
        self
    }
}

impl<T: 'static> Received<BoxStream<'static, Result<T, Status>>> for Streaming<T> {
    fn received(self) -> BoxStream<'static, Result<T, Status>> {
        self.boxed()
    }
}

pub(super) fn no_answer(address: &str, error: &dyn std::fmt::Display) -> AdminError {
    AdminError::Unavailable(format!("the master at {address} did not answer: {error}"))
}
