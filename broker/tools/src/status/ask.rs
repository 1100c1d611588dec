//! Makes one admin call over gRPC, and explains its failure.

use std::net::UdpSocket;
use std::path::Path;
use std::time::Duration;

use futures::future::BoxFuture;
use replicamq_proto::admin::v1::StatusRequest;
use replicamq_proto::admin::v1::admin_client::AdminClient;
use replicamq_proto::is_not_http2;
use replicamq_transport::tls::{self, Trust};
use thiserror::Error;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint};
use tonic::{Code, Request, Response, Status};

use crate::terminal::escape;
use replicamq_config::{self as config, Address, Secret};

/// For the connection, and for the answer; a replica asks the master meanwhile.
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// An answer names every destination.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Asks a node for its own view of the members and the master.
pub(super) const MEMBERSHIP: StatusRequest = StatusRequest {
    local: true,
    with_durables: false,
    without_destinations: true,
};

/// Where a node answers, and what it wants to be shown.
#[derive(Debug, Clone)]
pub struct Access {
    pub address: Address,
    pub token: Option<Secret>,
    /// `None`: the port speaks clear text.
    pub tls: Option<Trust>,
    /// A user's Basic credentials, which take precedence over the token.
    pub authorization: Option<Secret>,
}

/// Why a configuration file does not lead to a node.
#[derive(Debug, Error)]
#[error("{path} disables the admin connector (admin = \"none\"), so this node cannot be queried")]
struct Off {
    path: String,
}

impl Access {
    /// For health checks, which need no login.
    #[must_use]
    pub(crate) fn anonymous(&self) -> Self {
        Self {
            authorization: None,
            token: None,
            ..self.clone()
        }
    }

    /// From a node's own configuration file.
    pub fn from_config(path: &Path) -> anyhow::Result<Self> {
        let config = config::load_file(path)?;
        let admin = config.admin.ok_or_else(|| Off {
            path: path.display().to_string(),
        })?;
        let everywhere = admin.bind.is_unspecified();
        // Without a token, only a call from loopback needs no login. The certificate names the advertised host.
        let prefers_loopback = everywhere && config.security_token.is_none() && !config.admin_tls;
        let address = if prefers_loopback && is_this_machine(&admin.advertised) {
            let is_ipv6 = admin.bind.host.contains(':');
            Address::new(if is_ipv6 { "::1" } else { "127.0.0.1" }, admin.bind.port)
        } else if everywhere || config.admin_tls {
            admin.advertised
        } else {
            admin.bind
        };
        Ok(Self {
            address,
            token: config.security_token,
            tls: config.admin_tls.then_some(Trust {
                ca: config.admin_tls_ca,
                identity: None,
            }),
            authorization: None,
        })
    }
}

/// Only the addresses of this machine can be bound.
fn is_this_machine(address: &Address) -> bool {
    UdpSocket::bind((&*address.host, 0)).is_ok()
}

/// Its methods are the calls that [`call`] makes.
pub type Client = AdminClient<Channel>;

/// Why there is no answer.
#[derive(Debug, Error)]
pub enum AskError {
    #[error(
        "cannot connect to {address} ({reason}): is the node running, and is this its `admin` address?"
    )]
    Unreachable { address: String, reason: String },
    #[error(
        "{address} requires the cluster's security token: pass --security-token-file, or --config with the node's configuration file, or log in with --user or --access-token-file"
    )]
    TokenWanted { address: String },
    #[error(
        "{address} does not accept this security token: every node and tool of a cluster needs the same one"
    )]
    TokenRefused { address: String },
    #[error(
        "{address} refused the login, which is set with --user and --password-file, or --access-token-file: {}",
        escape(reason)
    )]
    Login { address: String, reason: String },
    #[error(
        "cannot use TLS with {address} ({reason}): check that its `admin` address begins with https://, that its certificate names this host, and that --tls-ca names the CA that signed it"
    )]
    Tls { address: String, reason: String },
    #[error("{}", escape(reason))]
    Refused { reason: String },
    #[error(
        "{address} is not a node's `admin` address ({reason}): use the admin port (port 8161 by default), not `openwire` (61616), `stomp` (61613) or `bind` (61619); if the admin port uses TLS, write https://{address}"
    )]
    OtherPort { address: String, reason: String },
    #[error("{address} did not answer: {reason}")]
    Failed { address: String, reason: String },
}

impl AskError {
    /// Whether the call could succeed later, after a restart or a failover.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::Failed { .. })
    }
}

/// Calls `method` on a node. A change may wait for its commit, so the timeout exceeds that of a forwarded call.
pub async fn call<Q, A>(
    access: &Access,
    request: Q,
    method: impl AsyncFnOnce(&mut Client, Request<Q>) -> Result<Response<A>, Status>,
) -> Result<A, AskError> {
    call_within(access, request, QUERY_TIMEOUT * 3, method).await
}

pub async fn call_within<Q, A>(
    access: &Access,
    request: Q,
    timeout: Duration,
    method: impl AsyncFnOnce(&mut Client, Request<Q>) -> Result<Response<A>, Status>,
) -> Result<A, AskError> {
    let (mut client, signed) = connect_and_log_in(access, timeout).await?;
    match method(&mut client, signed.map(|()| request)).await {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => Err(explain(access, status).await),
    }
}

/// The request has the credentials, and no message.
fn connect_and_log_in(
    access: &Access,
    timeout: Duration,
) -> BoxFuture<'_, Result<(Client, Request<()>), AskError>> {
    Box::pin(async move {
        let address = access.address.authority();
        let endpoint = endpoint(access)?
            .connect_timeout(QUERY_TIMEOUT)
            .timeout(timeout);
        let channel = endpoint
            .connect()
            .await
            .map_err(|error| unreachable(access, &error))?;
        let mut request = Request::new(());
        let credentials = [
            ("authorization", &access.authorization),
            ("replicamq-token", &access.token),
        ];
        if let Some((name, Some(token))) = credentials.iter().find(|(_, secret)| secret.is_some()) {
            let mut value = AsciiMetadataValue::try_from(token.reveal()).map_err(|_| {
                AskError::TokenRefused {
                    address: address.clone(),
                }
            })?;
            value.set_sensitive(true);
            request.metadata_mut().insert(*name, value);
        }
        let client = AdminClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
        Ok((client, request))
    })
}

fn endpoint(access: &Access) -> Result<Endpoint, AskError> {
    let address = access.address.authority();
    let scheme = if access.tls.is_some() {
        "https"
    } else {
        "http"
    };
    let endpoint = Endpoint::from_shared(format!("{scheme}://{address}"));
    let endpoint = endpoint.map_err(|error| unreachable(access, &error))?;
    let Some(trust) = &access.tls else {
        return Ok(endpoint);
    };
    let roots = trust.roots().map_err(|error| AskError::Refused {
        reason: error.to_string(),
    })?;
    let config = ClientTlsConfig::new()
        .trust_anchors(roots.roots)
        .domain_name(&access.address.host)
        // `connect_timeout` does not cover the handshake.
        .timeout(QUERY_TIMEOUT);
    endpoint
        .tls_config(config)
        .map_err(|error| unreachable(access, &error))
}

fn unreachable(access: &Access, error: &tonic::transport::Error) -> AskError {
    let (address, reason) = (access.address.authority(), innermost(error));
    match tls::refusal_behind(error) {
        Some(_) => AskError::Tls { address, reason },
        None => AskError::Unreachable { address, reason },
    }
}

fn explain(access: &Access, status: Status) -> BoxFuture<'_, AskError> {
    Box::pin(async move {
        let (address, reason) = (access.address.authority(), status.message().to_owned());
        match status.code() {
            Code::Unauthenticated if !reason.contains("security_token") => {
                AskError::Login { address, reason }
            }
            Code::Unauthenticated if access.token.is_none() => AskError::TokenWanted { address },
            Code::Unauthenticated => AskError::TokenRefused { address },
            Code::InvalidArgument
            | Code::NotFound
            | Code::Aborted
            | Code::PermissionDenied
            | Code::ResourceExhausted
            | Code::FailedPrecondition => AskError::Refused { reason },
            Code::Unimplemented if is_admin_port(access).await => AskError::Refused {
                reason: "this node or its master runs a release without this command: upgrade it"
                    .to_owned(),
            },
            Code::Unimplemented => AskError::OtherPort {
                address,
                reason: "it does not implement the status call".to_owned(),
            },
            _ if is_not_http2(&status) => AskError::OtherPort {
                address,
                reason: "it does not speak gRPC".to_owned(),
            },
            _ => AskError::Failed { address, reason },
        }
    })
}

/// The replication port also speaks gRPC, but has no status call.
async fn is_admin_port(access: &Access) -> bool {
    let Ok((mut client, signed)) = connect_and_log_in(access, QUERY_TIMEOUT).await else {
        return false;
    };
    client.status(signed.map(|()| MEMBERSHIP)).await.is_ok()
}

/// tonic wraps what happened in several layers of "transport error".
fn innermost(error: &dyn std::error::Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_stomp_port_is_told_apart() {
        let stomp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let access = Access {
            address: stomp.local_addr().unwrap().to_string().parse().unwrap(),
            token: None,
            tls: None,
            authorization: None,
        };
        let server = async {
            let (mut stream, _) = stomp.accept().await.unwrap();
            stream.readable().await.unwrap();
            stream
                .write_all(b"ERROR\nmessage:this is a STOMP port\n\n\0")
                .await
                .unwrap();
            stream
        };
        let (asked, _open) = tokio::join!(call(&access, MEMBERSHIP, Client::status), server);
        let error = asked.unwrap_err();
        assert!(matches!(error, AskError::OtherPort { .. }), "{error:?}");
        assert!(
            error.to_string().contains("port 8161 by default"),
            "{error}"
        );
    }
}
