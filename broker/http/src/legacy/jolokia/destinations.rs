//! Fetches destinations with their statistics.

use replicamq::host::{AdminError, AdminHandle};
use replicamq_proto::admin::v1 as wire;

use super::beans::Class;
use super::name::encode;
use crate::legacy::lists;

/// Each kind of destination, with its `destinationType` and class.
pub(super) const KINDS: [(&str, &str, Class); 4] = [
    ("queue", "Queue", Class::Queue),
    ("topic", "Topic", Class::Topic),
    ("temp-queue", "TempQueue", Class::Queue),
    ("temp-topic", "TempTopic", Class::Topic),
];

pub(super) fn is_temporary(kind: &str) -> bool {
    kind.starts_with("temp-")
}

pub(super) fn request(one: &wire::DestinationStatus) -> wire::DestinationRequest {
    wire::DestinationRequest {
        kind: one.kind.clone(),
        name: one.name.clone(),
    }
}

/// The text by which the `Browse` and `Operate` calls find a queue.
pub(super) fn address(queue: wire::DestinationRequest) -> String {
    if is_temporary(&queue.kind) {
        format!("{}://{}", queue.kind, queue.name)
    } else {
        queue.name
    }
}

/// The destinations whose names contain `search`, without the queues of MQTT sessions.
pub(super) async fn list(
    admin: &AdminHandle,
    kind: &str,
    search: &str,
) -> Result<Vec<wire::DestinationStatus>, AdminError> {
    let mut all = lists::managed(admin, kind, search).await?;
    all.retain(|one| one.statistics.as_ref().is_none_or(|own| !own.is_mqtt));
    Ok(all)
}

/// The destinations whose encoded name may be `name`. The broker counts this as their use.
pub(super) async fn named(
    admin: &AdminHandle,
    kind: &str,
    name: String,
) -> Result<Vec<wire::DestinationStatus>, AdminError> {
    let exact = wire::DestinationRequest {
        kind: kind.to_owned(),
        name: name.clone(),
    };
    let mut found = Vec::from_iter(get(admin, exact).await?);
    let ambiguous = ['_', '?', '=', '*'];
    if found.is_empty() && name.contains(ambiguous) {
        let certain = name.split(ambiguous).max_by_key(|part| part.len());
        for one in lists::managed(admin, kind, certain.unwrap_or("")).await? {
            if encode(&one.name) == encode(&name) {
                found.extend(get(admin, request(&one)).await?);
            }
        }
    }
    Ok(found)
}

async fn get(
    admin: &AdminHandle,
    request: wire::DestinationRequest,
) -> Result<Option<wire::DestinationStatus>, AdminError> {
    match admin.get_managed(request).await {
        Err(AdminError::NotFound(_) | AdminError::Invalid(_)) => Ok(None),
        found => found.map(Some),
    }
}
