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
use super::calls::master_calls;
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
    ($($name:ident, $own:ident, $request:ident, $response:ident
        $(, $role:ident $action:literal |$one:ident| $target:expr, |$done:pat_param| $count:expr)?;)+) => {
        service! {
            @plain $($name $request $response)+
            status StatusRequest StatusResponse
            transfer TransferRequest TransferResponse
            change_site ChangeSiteRequest ChangeSiteResponse
            yield_site ChangeSiteRequest ChangeSiteResponse
            force_switchover ChangeSiteRequest ChangeSiteResponse
            operate OperateRequest OperateResponse
            transactions TransactionsRequest TransactionsResponse
            health HealthRequest HealthResponse
            history HistoryRequest HistoryResponse
            copy_history CopyHistoryRequest CopyHistoryResponse
            reload ReloadRequest ReloadResponse
            follow_definitions FollowDefinitionsRequest FollowDefinitionsResponse
        }
    };
    (@plain $($name:ident $request:ident $response:ident)+) => {
        service! {
            @typed $($name wire::$request, wire::$response;)+
            import archive::ImportRequest, archive::ImportResponse;
            import_body archive::ImportBodyRequest, archive::ImportBodyResponse;
            list_targets archive::ListTargetsRequest, archive::ListTargetsResponse;
            export archive::ExportRequest, archive::ExportResponse;
            export_body archive::ExportBodyRequest, archive::ExportBodyResponse;
        }
    };
    (@typed $($name:ident $request:ty, $response:ty;)+) => {
        #[tonic::async_trait]
        impl Admin for Service {
            $(async fn $name(&self, request: Request<$request>) -> Answer<$response> {
                let (admin, request) = open(request);
                Ok(Response::new(admin.$name(request).await?))
            })+

            type ReadBodyStream = super::inspect::BodyStream;

            async fn read_body(&self, request: Request<wire::MessageLocator>) -> Answer<Self::ReadBodyStream> {
                let (admin, request) = open(request);
                Ok(Response::new(admin.stream_body(request).await?))
            }

            type BackupStream = super::backup::BackupStream;

            async fn backup(&self, request: Request<wire::BackupRequest>) -> Answer<Self::BackupStream> {
                let (admin, request) = open(request);
                Ok(Response::new(admin.backup(request).await?))
            }

            async fn destinations(&self, request: Request<wire::DestinationsRequest>) -> Answer<wire::DestinationsResponse> {
                let (admin, request) = open(request);
                let destinations = admin.destinations(request).await?;
                Ok(Response::new(wire::DestinationsResponse { destinations }))
            }

            async fn durables(&self, request: Request<wire::DurablesRequest>) -> Answer<wire::DurablesResponse> {
                let (admin, request) = open(request);
                let durables = admin.durables(request).await?;
                Ok(Response::new(wire::DurablesResponse { durables }))
            }
        }
    };
}
master_calls!(service);

impl From<AdminError> for Status {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Invalid(reason) => Self::invalid_argument(reason),
            AdminError::Refused(reason) => Self::failed_precondition(reason),
            AdminError::Unavailable(reason) => Self::unavailable(reason),
            AdminError::NotFound(reason) => Self::not_found(reason),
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
