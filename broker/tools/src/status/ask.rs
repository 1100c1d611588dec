//! The question, over gRPC.

pub(super) mod call;

use std::path::Path;
use std::time::Duration;

use futures::future::BoxFuture;
use replicamq_proto::admin::v1::admin_client::AdminClient;
use replicamq_proto::admin::v1::{
    HandOverRequest, HandOverResponse, HealthRequest, HealthResponse, OperateRequest,
    OperateResponse, StatusRequest, StatusResponse, TransactionsRequest, TransactionsResponse,
    TransferRequest, TransferResponse,
};
use replicamq_transport::tls::{self, Trust};
use thiserror::Error;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::{Channel, ClientTlsConfig, Endpoint};
use tonic::{Code, Request, Response, Status};

use crate::terminal::escape;
use replicamq_config::{self as config, Address, Secret};

/// For the connection, and for the answer; a replica asks the master meanwhile.
const TIMEOUT: Duration = Duration::from_secs(5);
/// An answer names every destination.
const ANSWER_BYTES_MAX: usize = 64 << 20;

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
    /// From a node's own configuration file.
    pub fn from_config(path: &Path) -> anyhow::Result<Self> {
        let config = config::load_file(path)?;
        let admin = config.admin.ok_or_else(|| Off {
            path: path.display().to_string(),
        })?;
        let everywhere = admin.bind.is_unspecified();
        // The certificate names the advertised host.
        let address = if everywhere || config.admin_tls {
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

/// A connection to a node, and the request to send on it.
type Call<T> = (AdminClient<Channel>, Request<T>);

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

/// Asks a node. `local`: it answers from its own knowledge alone.
pub async fn ask(access: &Access, local: bool) -> Result<StatusResponse, AskError> {
    let request = StatusRequest {
        local,
        ..StatusRequest::default()
    };
    let (mut client, request) = connect(access, request).await?;
    answer(access, client.status(request).await)
}

/// Asks a node for its own view of the members and the master.
pub(crate) async fn membership(access: &Access) -> Result<StatusResponse, AskError> {
    let request = StatusRequest {
        local: true,
        without_destinations: true,
        ..StatusRequest::default()
    };
    let (mut client, request) = connect(access, request).await?;
    answer(access, client.status(request).await)
}

/// Asks a node for its health. With `local`, it does not find out whether it can be stopped.
pub async fn health(access: &Access, local: bool) -> Result<HealthResponse, AskError> {
    let (mut client, request) = connect(access, HealthRequest { local }).await?;
    match client.health(request).await {
        Err(status) if status.code() == Code::Unimplemented && ask(access, true).await.is_ok() => {
            let reason =
                "this node's release has no health checks: upgrade it, or use `replicamq status`";
            Err(AskError::Refused {
                reason: reason.to_owned(),
            })
        }
        answered => answer(access, answered),
    }
}

/// Asks for the durable subscriptions, and why they are not known.
pub async fn durables(access: &Access) -> Result<StatusResponse, AskError> {
    let request = StatusRequest {
        local: false,
        with_durables: true,
        without_destinations: true,
    };
    let (mut client, request) = connect(access, request).await?;
    answer(access, client.status(request).await)
}

/// Asks a node to have the mastership handed over; answered when that has begun.
pub async fn transfer(
    access: &Access,
    request: TransferRequest,
) -> Result<TransferResponse, AskError> {
    let (mut client, request) = connect(access, request).await?;
    answer(access, client.transfer(request).await)
}

/// Waits for the master's drain. `None` if the node or its master runs a release without this call.
pub async fn hand_over(
    access: &Access,
    request: HandOverRequest,
) -> Result<Option<HandOverResponse>, AskError> {
    let timeout = TIMEOUT * 2 + Duration::from_millis(request.drain_ms());
    let (mut client, request) = connect_within(access, request, timeout).await?;
    match client.hand_over(request).await {
        Err(status) if status.code() == Code::Unimplemented => Ok(None),
        Err(status) if status.code() == Code::InvalidArgument => Err(AskError::Refused {
            reason: status.message().to_owned(),
        }),
        response => answer(access, response).map(Some),
    }
}

/// Asks for one step of what an operator does with a queue.
pub async fn operate(
    access: &Access,
    request: OperateRequest,
) -> Result<OperateResponse, AskError> {
    let (mut client, request) = connect(access, request).await?;
    answer(access, client.operate(request).await)
}

/// Asks for the prepared transactions, after one was decided about if the request says so.
pub async fn transactions(
    access: &Access,
    request: TransactionsRequest,
) -> Result<TransactionsResponse, AskError> {
    let (mut client, request) = connect(access, request).await?;
    answer(access, client.transactions(request).await)
}

/// The node asks every other node twice, and may wait for each.
pub(crate) async fn reload(
    access: &Access,
    request: replicamq_proto::admin::v1::ReloadRequest,
) -> Result<replicamq_proto::admin::v1::ReloadResponse, AskError> {
    let (mut client, request) = connect_within(access, request, TIMEOUT * 6).await?;
    match client.reload(request).await {
        Err(status) if status.code() == Code::Unimplemented => Err(AskError::Refused {
            reason: "this node's version cannot reload: restart it".to_owned(),
        }),
        response => answer(access, response),
    }
}

async fn connect<T>(access: &Access, request: T) -> Result<Call<T>, AskError> {
    connect_within(access, request, TIMEOUT).await
}

async fn connect_within<T>(
    access: &Access,
    request: T,
    timeout: Duration,
) -> Result<Call<T>, AskError> {
    let (client, empty) = connect_and_log_in(access, timeout).await?;
    Ok((client, empty.map(|()| request)))
}

/// The request has the credentials, and no message.
fn connect_and_log_in(
    access: &Access,
    timeout: Duration,
) -> BoxFuture<'_, Result<Call<()>, AskError>> {
    Box::pin(async move {
        let address = access.address.authority();
        let endpoint = endpoint(access)?.connect_timeout(TIMEOUT).timeout(timeout);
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
        .domain_name(&access.address.host);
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

fn answer<T>(access: &Access, answer: Result<Response<T>, Status>) -> Result<T, AskError> {
    answer.map(Response::into_inner).map_err(|status| {
        let address = access.address.authority();
        match status.code() {
            Code::Unauthenticated if !status.message().contains("security_token") => {
                AskError::Login {
                    address,
                    reason: status.message().to_owned(),
                }
            }
            Code::Unauthenticated if access.token.is_none() => AskError::TokenWanted { address },
            Code::Unauthenticated => AskError::TokenRefused { address },
            Code::PermissionDenied | Code::ResourceExhausted | Code::FailedPrecondition => {
                AskError::Refused {
                    reason: status.message().to_owned(),
                }
            }
            Code::Unimplemented => AskError::OtherPort {
                address,
                reason: "it does not implement the status call".to_owned(),
            },
            _ if speaks_otherwise(&status) => AskError::OtherPort {
                address,
                reason: "it does not speak gRPC".to_owned(),
            },
            _ => AskError::Failed {
                address,
                reason: status.message().to_owned(),
            },
        }
    })
}

/// What came back was no HTTP/2, as far as tonic tells: it gives the failures of its
/// transport no type of their own.
fn speaks_otherwise(status: &Status) -> bool {
    let mut error: Option<&dyn std::error::Error> = Some(status);
    while let Some(inner) = error {
        if inner.to_string().contains("frame with invalid size") {
            return true;
        }
        error = inner.source();
    }
    false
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
        let (asked, _open) = tokio::join!(ask(&access, false), server);
        let error = asked.unwrap_err();
        assert!(matches!(error, AskError::OtherPort { .. }), "{error:?}");
        assert!(
            error.to_string().contains("port 8161 by default"),
            "{error}"
        );
    }
}
