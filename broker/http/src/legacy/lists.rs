//! Complete lists from the paged administrative calls.

use replicamq::host::{AdminError, AdminHandle};
use replicamq_proto::admin::v1 as wire;

/// Most brokers need one call for a list, and the answer stays below the limit for forwarding.
const PAGE: u32 = 50_000;

/// A copy of more consumers or producers would take more memory than the whole broker.
const CLIENTS_MAX: u64 = 200_000;

/// Repeats a call with growing offsets until it has returned every item.
macro_rules! all_pages {
    ($admin:ident.$call:ident($request:expr).$items:ident $(, $most:expr)?) => {{
        let mut request = $request;
        request.limit = PAGE;
        let mut all = Vec::new();
        loop {
            let page = $admin.$call(request.clone()).await?;
            $(if page.total > $most {
                let (most, items) = ($most, stringify!($items));
                let reason = format!("there are more than {most} {items}: list them with /api/v1");
                break Err(AdminError::Invalid(reason));
            })?
            request.offset += page.$items.len() as u64;
            let is_last = page.$items.is_empty() || request.offset >= page.total;
            all.extend(page.$items);
            if is_last {
                break Ok(all);
            }
        }
    }};
}

/// An empty `kind` means queues and topics. `search` is a part of the name.
pub(super) async fn destinations(
    admin: &AdminHandle,
    kind: &str,
    search: &str,
) -> Result<Vec<wire::DestinationStatus>, AdminError> {
    let request = wire::ListDestinationsRequest {
        kind: kind.to_owned(),
        search: search.to_owned(),
        ..Default::default()
    };
    all_pages!(admin.list_destinations(request).destinations)
}

pub(super) async fn managed(
    admin: &AdminHandle,
    kind: &str,
    search: &str,
) -> Result<Vec<wire::DestinationStatus>, AdminError> {
    let request = wire::ListManagedRequest {
        kind: kind.to_owned(),
        search: search.to_owned(),
        ..Default::default()
    };
    all_pages!(admin.list_managed(request).destinations)
}

pub(super) async fn producers(
    admin: &AdminHandle,
) -> Result<Vec<wire::ProducerStatus>, AdminError> {
    let request = wire::ListProducersRequest::default();
    all_pages!(admin.list_producers(request).producers, CLIENTS_MAX)
}

pub(super) async fn mqtt_sessions(
    admin: &AdminHandle,
    search: &str,
) -> Result<Vec<wire::MqttSession>, AdminError> {
    let request = wire::ListMqttSessionsRequest {
        search: search.to_owned(),
        ..Default::default()
    };
    all_pages!(admin.list_mqtt_sessions(request).sessions)
}

pub(super) async fn consumers(
    admin: &AdminHandle,
    filter: wire::ListConsumersRequest,
) -> Result<Vec<wire::ConsumerStatus>, AdminError> {
    all_pages!(admin.list_consumers(filter).consumers, CLIENTS_MAX)
}

/// `search` is a part of the client id, the name or the topics.
pub(super) async fn durables(
    admin: &AdminHandle,
    search: &str,
) -> Result<Vec<wire::DurableStatus>, AdminError> {
    let request = wire::ListDurablesRequest {
        search: search.to_owned(),
        ..Default::default()
    };
    all_pages!(admin.list_durables(request).durables)
}

pub(super) async fn connections(
    admin: &AdminHandle,
) -> Result<Vec<wire::ConnectionStatus>, AdminError> {
    let request = wire::ListConnectionsRequest::default();
    all_pages!(admin.list_connections(request).connections)
}

/// ActiveMQ reports no size for a topic, whatever its subscriptions hold.
pub(super) fn queue_size(destination: &wire::DestinationStatus) -> u64 {
    if destination.kind.ends_with("queue") {
        destination.depth
    } else {
        0
    }
}

/// The topics of a durable subscription, as ActiveMQ names them.
pub(super) fn topic_names(durable: &wire::DurableStatus) -> String {
    let names = durable.topics.split(',');
    let names = names.map(|topic| topic.strip_prefix("/topic/").unwrap_or(topic));
    names.collect::<Vec<_>>().join(",")
}

/// ActiveMQ's id of a connection, and its placeholder for a subscription that has none.
pub(super) fn connection_id(connection: Option<&wire::ConnectionStatus>) -> String {
    match connection {
        Some(connection) if connection.name.is_empty() => connection.id.to_string(),
        Some(connection) => connection.name.clone(),
        None => "NOTSET".to_owned(),
    }
}
