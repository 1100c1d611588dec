//! The gRPC service on the admin port.

mod limits;
mod login;

use axum::{Router, middleware};
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::admin::v1::admin_server::{Admin, AdminServer};
use replicamq_proto::archive::v1 as archive;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

pub(super) use self::login::{CALLER, TOKEN};
use super::calls::calls;
use super::{AdminError, AdminHandle};

/// The largest request, which is a message to send or import.
const REQUEST_BYTES_MAX: usize = 33 << 20;

type Answer<T> = Result<Response<T>, Status>;

struct Service;

/// Splits a request into the handle that acts for its caller, and its message.
fn open<T>(request: Request<T>) -> (AdminHandle, T) {
    let (_, mut extensions, message) = request.into_parts();
    let admin = extensions.remove().expect("the login layer adds a handle");
    (admin, message)
}

macro_rules! service {
    (|$admin:ident, $it:ident| $($call:ident $name:ident $own:ident($request:ty) -> $response:ty [$($column:tt)+])+) => {
        #[tonic::async_trait]
        impl Admin for Service {
            type ReadBodyStream = super::inspect::BodyStream;
            type BackupStream = super::backup::BackupStream;

            $(async fn $name(&self, request: Request<$request>) -> Answer<$response> {
                let (admin, request) = open(request);
                Ok(Response::new(admin.$name(request).await?))
            })+
        }
    };
}
calls!(service);

impl From<AdminError> for Status {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Invalid(reason) => Self::invalid_argument(reason),
            AdminError::Refused(reason) => Self::failed_precondition(reason),
            AdminError::Unavailable(reason) => Self::unavailable(reason),
            AdminError::NotFound(reason) => Self::not_found(reason),
            AdminError::Conflict(reason) => Self::aborted(reason),
            AdminError::Unauthenticated(reason) => Self::unauthenticated(reason),
            AdminError::Denied(reason) => Self::permission_denied(reason),
            AdminError::NotMaster(_) => Self::failed_precondition(error.to_string()),
            AdminError::Forwarding(status) => *status,
        }
    }
}

pub(super) fn routes(admin: AdminHandle) -> Router {
    let service = AdminServer::new(Service).max_decoding_message_size(REQUEST_BYTES_MAX);
    Routes::new(service)
        .into_axum_router()
        .layer(middleware::from_fn(limits::enforce))
        .layer(middleware::from_fn_with_state(admin, login::authenticate))
}
