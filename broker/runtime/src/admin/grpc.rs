//! The gRPC service on the admin port.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;
use replicamq_cluster::{TokenCheck, accept};
use replicamq_config::Secret;
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::admin::v1::admin_server::{Admin, AdminServer};
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use super::{AdminError, AdminHandle};

/// A tool that is connected and silent is asked so often whether it is still there.
const KEEPALIVE_EVERY: Duration = Duration::from_secs(30);

type Answer<T> = Result<Response<T>, Status>;

struct Service(AdminHandle);

#[tonic::async_trait]
impl Admin for Service {
    async fn status(&self, request: Request<wire::StatusRequest>) -> Answer<wire::StatusResponse> {
        Ok(Response::new(self.0.status(request.into_inner()).await?))
    }

    async fn transfer(
        &self,
        request: Request<wire::TransferRequest>,
    ) -> Answer<wire::TransferResponse> {
        Ok(Response::new(self.0.transfer(request.into_inner()).await?))
    }

    async fn operate(
        &self,
        request: Request<wire::OperateRequest>,
    ) -> Answer<wire::OperateResponse> {
        Ok(Response::new(self.0.operate(request.into_inner()).await?))
    }

    async fn transactions(
        &self,
        request: Request<wire::TransactionsRequest>,
    ) -> Answer<wire::TransactionsResponse> {
        Ok(Response::new(
            self.0.transactions(request.into_inner()).await?,
        ))
    }

    async fn destinations(
        &self,
        request: Request<wire::DestinationsRequest>,
    ) -> Answer<wire::DestinationsResponse> {
        let destinations = self.0.destinations(request.into_inner()).await?;
        Ok(Response::new(wire::DestinationsResponse { destinations }))
    }

    async fn durables(
        &self,
        request: Request<wire::DurablesRequest>,
    ) -> Answer<wire::DurablesResponse> {
        let durables = self.0.durables(request.into_inner()).await?;
        Ok(Response::new(wire::DurablesResponse { durables }))
    }
}

impl From<AdminError> for Status {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Invalid(reason) => Self::invalid_argument(reason),
            AdminError::Refused(reason) => Self::failed_precondition(reason),
            AdminError::Unavailable(reason) => Self::unavailable(reason),
            AdminError::NotMaster(_) => Self::failed_precondition(error.to_string()),
            AdminError::Forwarding(status) => *status,
        }
    }
}

/// Listens, and returns the serving to be run as a task.
pub(crate) fn listen(
    address: SocketAddr,
    admin: AdminHandle,
) -> anyhow::Result<impl Future<Output = ()> + Send> {
    let token = TokenCheck::admin(admin.token.as_ref().map(Secret::reveal))?;
    let listener = std::net::TcpListener::bind(address).with_context(|| {
        format!(
            "listen on {address} for admin requests; choose another address with the key `admin`"
        )
    })?;
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let server = Server::builder()
        .http2_keepalive_interval(Some(KEEPALIVE_EVERY))
        .add_service(AdminServer::with_interceptor(Service(admin), token))
        .serve_with_incoming(accept(listener, "admin"));
    Ok(async move {
        if let Err(error) = server.await {
            tracing::error!("the admin server stopped: {error}");
        }
    })
}
