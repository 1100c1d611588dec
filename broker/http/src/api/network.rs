//! The network of brokers.

use axum::Json;
use replicamq_proto::admin::v1::{Affected, NetworkRequest, NetworkStatus, ReleasePeerRequest};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::Answer;
use super::extract::{Nothing, Payload, Segments};
use crate::App;
use crate::guard::Auth;

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(get_network))
        .routes(routes!(release_peer))
}

/// The bridges to other brokers, and the addresses that the network connectors dial.
#[utoipa::path(get, path = "/network", tag = "network", responses((status = OK, description = "The network as this broker sees it", body = NetworkStatus)))]
async fn get_network(Auth(admin): Auth) -> Answer<NetworkStatus> {
    Ok(Json(admin.network(NetworkRequest {}).await?))
}

/// Take back the messages of a peer that is disconnected or refuses them (role admin).
///
/// Queue messages return to their queues, and topic messages are discarded. A message that the peer did receive then exists twice.
/// A disconnected peer also loses its durable subscriptions on this broker.
#[utoipa::path(
    post, path = "/network/peers/{broker}/release", tag = "network",
    params(("broker" = String, Path, description = "The peer's id, or a name that only one peer has")),
    responses((status = OK, description = "The number of released messages", body = Affected)),
)]
async fn release_peer(
    Auth(admin): Auth,
    Segments(broker): Segments<String>,
    _: Payload<Nothing>,
) -> Answer<Affected> {
    let request = ReleasePeerRequest { broker };
    Ok(Json(admin.release_peer(request).await?))
}
