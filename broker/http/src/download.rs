//! Sends a message body as an attachment of an inert type, so that a browser never renders it.

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use futures::TryStreamExt;
use replicamq::host::{AdminError, AdminHandle};
use replicamq_proto::admin::v1::MessageLocator;

/// A failure in the middle aborts the response, so a partial body never looks complete.
pub(crate) async fn stream(
    admin: &AdminHandle,
    message: MessageLocator,
) -> Result<Body, AdminError> {
    let parts = admin.read_body(message).await?;
    Ok(Body::from_stream(parts.map_ok(|part| part.data)))
}

pub(crate) fn attachment(file_name: &str, content: Body) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (
            header::CONTENT_DISPOSITION,
            format!("attachment; filename=\"{file_name}\""),
        ),
    ];
    (headers, content).into_response()
}
