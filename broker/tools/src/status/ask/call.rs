//! Makes the calls that release 0.1.0 does not have.

use std::time::Duration;

use replicamq_proto::admin::v1::admin_client::AdminClient;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use super::{Access, AskError, TIMEOUT, answer, ask, connect_within};

/// Calls `method` on a node. A change may wait for its commit, so the timeout exceeds that of a forwarded call.
pub(crate) async fn call<Q, A>(
    access: &Access,
    request: Q,
    method: impl AsyncFnOnce(&mut AdminClient<Channel>, Request<Q>) -> Result<Response<A>, Status>,
) -> Result<A, AskError> {
    call_within(access, request, TIMEOUT * 3, method).await
}

pub(crate) async fn call_within<Q, A>(
    access: &Access,
    request: Q,
    timeout: Duration,
    method: impl AsyncFnOnce(&mut AdminClient<Channel>, Request<Q>) -> Result<Response<A>, Status>,
) -> Result<A, AskError> {
    let (mut client, request) = connect_within(access, request, timeout).await?;
    let response = method(&mut client, request).await;
    let reason = match response.as_ref().map_err(|one| (one.code(), one.message())) {
        Err((Code::InvalidArgument | Code::NotFound | Code::Aborted, reason)) => reason.to_owned(),
        Err((Code::Unimplemented, _)) if ask(access, true).await.is_ok() => {
            "this node or its master runs a release without this command: upgrade it".to_owned()
        }
        _ => return answer(access, response),
    };
    Err(AskError::Refused { reason })
}
