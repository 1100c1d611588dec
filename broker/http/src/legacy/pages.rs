//! The pages under `/admin/xml/`, which Telegraf reads.

use std::collections::BTreeMap;

use axum::http::Uri;
use axum::response::Response;
use replicamq::host::{AdminError, AdminHandle};
use replicamq_core::mqtt::{SESSION_QUEUES, SHARED_QUEUES};
use replicamq_proto::admin::v1 as wire;

use super::jolokia::subscribers::mqtt_durables;
use super::lists;
use super::xml::Document;
use crate::error::HttpError;
use crate::guard::Auth;

pub(super) async fn handle(Auth(admin): Auth, uri: Uri) -> Result<Response, HttpError> {
    let document = match uri.path().rsplit('/').next() {
        Some("queues.jsp") => destinations(&admin, "queues", "queue").await?,
        Some("topics.jsp") => destinations(&admin, "topics", "topic").await?,
        _ => subscribers(&admin).await?,
    };
    Ok(document.into_response())
}

async fn destinations(
    admin: &AdminHandle,
    root: &'static str,
    kind: &'static str,
) -> Result<Document, AdminError> {
    let mut document = Document::new(root);
    for one in lists::destinations(admin, kind, "").await? {
        if kind == "queue"
            && [SESSION_QUEUES, SHARED_QUEUES]
                .iter()
                .any(|it| one.name.starts_with(it))
        {
            continue;
        }
        document.open(kind, &[("name", &one.name)]);
        document.counters(&[
            ("size", lists::queue_size(&one)),
            ("consumerCount", one.consumers.into()),
            ("enqueueCount", one.enqueued),
            ("dequeueCount", one.dequeued + purged(&one)),
        ]);
        document.close(kind);
    }
    Ok(document)
}

async fn subscribers(admin: &AdminHandle) -> Result<Document, AdminError> {
    let mut durables = lists::durables(admin, "").await?;
    durables.extend(mqtt_durables(admin).await?);
    let mut connections = BTreeMap::new();
    if durables.iter().any(|one| one.consumers > 0) {
        let all = lists::connections(admin).await?;
        connections.extend(all.into_iter().map(|one| (one.id, one)));
    }
    let mut document = Document::new("subscribers");
    for one in durables {
        let connection = lists::connection_id(connections.get(&one.connection));
        let attributes = [
            ("clientId", &*one.client_id),
            ("subscriptionName", &one.name),
            ("connectionId", &connection),
            ("destinationName", &lists::topic_names(&one)),
            ("selector", &one.selector),
            ("active", if one.consumers > 0 { "yes" } else { "no" }),
        ];
        document.open("subscriber", &attributes);
        document.counters(&[
            ("pendingQueueSize", one.depth.saturating_sub(one.in_flight)),
            ("dispatchedQueueSize", one.in_flight),
            ("dispatchedCounter", one.dequeued + one.in_flight),
            ("enqueueCounter", one.enqueued),
            ("dequeueCounter", one.dequeued),
        ]);
        document.close("subscriber");
    }
    Ok(document)
}

/// ActiveMQ counts these as dequeued.
fn purged(destination: &wire::DestinationStatus) -> u64 {
    destination
        .removed
        .iter()
        .find(|it| it.reason == "purged")
        .map_or(0, |it| it.count)
}
