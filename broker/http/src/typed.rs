//! Reads the names of destinations that a form or a route may create.

use replicamq::host::AdminHandle;
use replicamq_core::{DestinationKind, typed_name};
use replicamq_proto::admin::v1::{CreateDurableRequest, DestinationRequest};

use crate::error::HttpError;

/// `kind` is `queue` or `topic`.
pub(crate) fn destination(kind: &str, text: &str) -> Result<DestinationRequest, HttpError> {
    let kind = if kind == "topic" {
        DestinationKind::Topic
    } else {
        DestinationKind::Queue
    };
    let name = typed_name(kind, text).map_err(|it| HttpError::bad_request(it.to_string()))?;
    Ok(DestinationRequest {
        kind: kind.as_str().to_owned(),
        name: name.to_owned(),
    })
}

/// The destination whose name is exactly `text`, if there is one although nobody would type its name like that.
pub(crate) async fn unusual(
    admin: &AdminHandle,
    kind: &str,
    text: &str,
) -> Option<DestinationRequest> {
    if destination(kind, text).is_ok_and(|it| it.name == text) {
        return None;
    }
    let exact = DestinationRequest {
        kind: kind.to_owned(),
        name: text.to_owned(),
    };
    let is_visible = admin.caller().sees_address(&format!("/{kind}/{text}"));
    let found = if is_visible {
        admin.get_destination(exact.clone()).await.ok()
    } else {
        None
    };
    found?
        .status
        .is_some_and(|it| it.name == text)
        .then_some(exact)
}

pub(crate) fn subscription(
    request: CreateDurableRequest,
) -> Result<CreateDurableRequest, HttpError> {
    Ok(CreateDurableRequest {
        client_id: request.client_id.trim().to_owned(),
        name: request.name.trim().to_owned(),
        topic: destination("topic", &request.topic)?.name,
        ..request
    })
}
