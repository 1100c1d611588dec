//! Passes administrative requests to the node loop, or to the master if another node has that role.

use std::time::Duration;

use replicamq_config::{Config, Secret};
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::admin::v1::admin_client::AdminClient;
use replicamq_quorum::NodeId;
use tokio::sync::{mpsc, oneshot};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Response, Status};

use super::{Asked, Reply, transactions};

/// How long a replica waits for the master's answer.
const MASTER_TIMEOUT: Duration = Duration::from_secs(2);

/// The largest answer: tens of thousands of destinations.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Why an administrative request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AdminError {
    /// The request is malformed.
    #[error("{0}")]
    Invalid(String),
    /// The request cannot be carried out in the broker's present state.
    #[error("{0}")]
    Refused(String),
    /// The request may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// Holds the master's admin address. Only a request that forbids forwarding fails with this.
    #[error("this node is not master")]
    NotMaster(String),
    /// Any other failure of a forwarded request.
    #[error("{}", .0.message())]
    Forwarding(Box<Status>),
}

impl AdminError {
    pub(crate) fn no_master() -> Self {
        Self::Unavailable("no master is serving clients: try again".to_owned())
    }

    /// Whether the master runs a release that lacks the call.
    pub(super) fn is_unimplemented(&self) -> bool {
        matches!(self, Self::Forwarding(status) if status.code() == Code::Unimplemented)
    }
}

impl From<Status> for AdminError {
    fn from(status: Status) -> Self {
        let message = status.message().to_owned();
        match status.code() {
            Code::InvalidArgument => Self::Invalid(message),
            Code::FailedPrecondition => Self::Refused(message),
            Code::Unavailable => Self::Unavailable(message),
            _ => Self::Forwarding(Box::new(status)),
        }
    }
}

/// The queries and operations of a node. It works on every node, and must be used on the node's runtime.
///
/// A request with `local` set is never forwarded. Forwarded requests have it set, so they cannot loop.
#[derive(Debug, Clone)]
pub(crate) struct AdminHandle {
    asked: mpsc::Sender<Asked>,
    pub(super) token: Option<Secret>,
    #[cfg(feature = "rocksdb")]
    pub(super) directory: Option<super::directory::DataDirectory>,
}

impl AdminHandle {
    pub(crate) fn new(asked: mpsc::Sender<Asked>, config: &Config) -> Self {
        Self {
            asked,
            token: config.security_token.clone(),
            #[cfg(feature = "rocksdb")]
            directory: super::directory::DataDirectory::of(config),
        }
    }

    /// Begins to hand the master role over.
    pub(crate) async fn transfer(
        &self,
        mut request: wire::TransferRequest,
    ) -> Result<wire::TransferResponse, AdminError> {
        let asked = |answer| Asked::Transfer {
            to: (!request.to.is_empty()).then(|| NodeId::new(&request.to)),
            dry_run: request.dry_run,
            answer,
        };
        match self.ask(asked).await {
            Err(AdminError::NotMaster(master)) if !request.local => {
                request.local = true;
                let (mut client, request) = self.to_master(&master, request).await?;
                forwarded(client.transfer(request).await)
            }
            answer => answer,
        }
    }

    /// Lists the prepared transactions, after completing one of them if the request says so.
    pub(crate) async fn transactions(
        &self,
        mut request: wire::TransactionsRequest,
    ) -> Result<wire::TransactionsResponse, AdminError> {
        let decided = transactions::decision(&request)?;
        match self
            .ask(|answer| Asked::Transactions { decided, answer })
            .await
        {
            Err(AdminError::NotMaster(master)) if !request.local => {
                request.local = true;
                let (mut client, request) = self.to_master(&master, request).await?;
                forwarded(client.transactions(request).await)
            }
            answer => answer,
        }
    }

    /// Asks the node loop.
    pub(super) async fn ask<T>(
        &self,
        asked: impl FnOnce(Reply<T>) -> Asked,
    ) -> Result<T, AdminError> {
        let stopping =
            || AdminError::Unavailable("this node is starting or stopping: try again".to_owned());
        let (answer, answered) = oneshot::channel();
        let sent = self.asked.send(asked(answer)).await;
        sent.map_err(|_| stopping())?;
        answered.await.map_err(|_| stopping())?
    }

    /// Connects to the master, and adds the security token to the request.
    pub(super) async fn to_master<T>(
        &self,
        address: &str,
        request: T,
    ) -> Result<(AdminClient<Channel>, Request<T>), AdminError> {
        let channel = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|error| no_answer(address, &error))?
            .connect_timeout(MASTER_TIMEOUT)
            .timeout(MASTER_TIMEOUT)
            .connect()
            .await
            .map_err(|error| no_answer(address, &error))?;
        let mut request = Request::new(request);
        if let Some(token) = &self.token {
            let value = token.reveal().parse();
            let value = value.map_err(|error| no_answer(address, &error))?;
            request.metadata_mut().insert("replicamq-token", value);
        }
        let client = AdminClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX);
        Ok((client, request))
    }
}

pub(super) fn forwarded<T>(answer: Result<Response<T>, Status>) -> Result<T, AdminError> {
    Ok(answer?.into_inner())
}

pub(super) fn no_answer(address: &str, error: &dyn std::fmt::Display) -> AdminError {
    AdminError::Unavailable(format!("the master at {address} did not answer: {error}"))
}
