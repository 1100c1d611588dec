//! The operations that queues and topics have in common.

use axum::{Extension, Json};
use replicamq::host::budget::Upload;
use replicamq_proto::admin::v1::{
    Affected, DestinationDetail, DestinationRequest, HistoryRequest, HistoryResponse,
    ListDestinationsRequest, ListDestinationsResponse, SendRequest, SendResponse,
};
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::Answer;
use super::extract::{Nothing, Params, Payload, Segments, page_size};
use crate::error::HttpError;
use crate::guard::Auth;
use crate::{App, typed};

/// The largest request that sends a message.
const SEND_BYTES_MAX: usize = 24 << 20;

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Listing {
    /// Only names that contain this text, ignoring case.
    search: String,
    /// name (the default), depth, consumers, producers, enqueued, dequeued, enqueue_rate, dequeue_rate, in_flight, bytes or oldest_age_ms.
    sort: String,
    descending: bool,
    /// The number of entries to skip.
    offset: u64,
    /// The page size, at most 10000. The default is 100.
    limit: u32,
}

/// Defines a module with the routes of one kind of destination.
macro_rules! kind {
    ($module:ident, $kind:literal, $all:literal, $one:literal, $history:literal, $messages:literal,
     $list:ident, $get:ident, $create:ident, $delete:ident, $samples:ident, $send:ident) => {
        pub(super) mod $module {
            use super::*;

            pub(in crate::api) fn routes() -> OpenApiRouter<App> {
                OpenApiRouter::new()
                    .routes(routes!($send))
                    .layer(Extension(Upload::up_to(SEND_BYTES_MAX)))
                    .routes(routes!($list))
                    .routes(routes!($get, $create, $delete))
                    .routes(routes!($samples))
            }

            fn named(name: String) -> DestinationRequest {
                let kind = $kind.to_owned();
                DestinationRequest { kind, name }
            }

            /// Search, sort and list.
            #[utoipa::path(
                get, path = $all, tag = $kind, params(Listing),
                responses((status = OK, description = "One page", body = ListDestinationsResponse)),
            )]
            async fn $list(Auth(admin): Auth, Params(listing): Params<Listing>) -> Answer<ListDestinationsResponse> {
                let request = ListDestinationsRequest {
                    kind: $kind.to_owned(),
                    search: listing.search,
                    sort: listing.sort,
                    descending: listing.descending,
                    offset: listing.offset,
                    limit: page_size(listing.limit),
                };
                Ok(Json(admin.list_destinations(request).await?))
            }

            /// The counters, the effective policy and limits, and the reasons why messages are not moving.
            #[utoipa::path(
                get, path = $one, tag = $kind, params(("name" = String, Path)),
                responses((status = OK, description = "The destination", body = DestinationDetail)),
            )]
            async fn $get(Auth(admin): Auth, Segments(name): Segments<String>) -> Answer<DestinationDetail> {
                Ok(Json(admin.get_destination(named(name)).await?))
            }

            /// Create it, unless it exists (role operator).
            #[utoipa::path(
                put, path = $one, tag = $kind, params(("name" = String, Path)),
                responses((status = OK, description = "It exists", body = Affected)),
            )]
            async fn $create(Auth(admin): Auth, Segments(name): Segments<String>, _: Payload<Nothing>) -> Answer<Affected> {
                Ok(Json(admin.create_destination(typed::destination($kind, &name)?).await?))
            }

            /// Delete it with its messages (role admin).
            #[utoipa::path(
                delete, path = $one, tag = $kind, params(("name" = String, Path)),
                responses((status = OK, description = "The number of deleted messages", body = Affected)),
            )]
            async fn $delete(Auth(admin): Auth, Segments(name): Segments<String>, _: Payload<Nothing>) -> Answer<Affected> {
                Ok(Json(admin.delete_destination(named(name)).await?))
            }

            /// Recent samples of its rates and depth.
            #[utoipa::path(
                get, path = $history, tag = $kind, params(("name" = String, Path)),
                responses((status = OK, description = "The samples", body = HistoryResponse)),
            )]
            async fn $samples(Auth(admin): Auth, Segments(name): Segments<String>) -> Answer<HistoryResponse> {
                let DestinationRequest { kind, name } = named(name);
                Ok(Json(admin.history(HistoryRequest { kind, name }).await?))
            }

            /// Send a message (role operator).
            ///
            /// The path names the destination, so the body needs no kind and no name.
            #[utoipa::path(
                post, path = $messages, tag = $kind, params(("name" = String, Path)), request_body = SendRequest,
                responses((status = OK, description = "The message is committed", body = SendResponse)),
            )]
            async fn $send(
                Auth(admin): Auth,
                Segments(name): Segments<String>,
                Payload(request): Payload<SendRequest>,
            ) -> Answer<SendResponse> {
                let mut request = addressed(request, named(name))?;
                if typed::unusual(&admin, $kind, &request.name).await.is_none() {
                    request.name = typed::destination($kind, &request.name)?.name;
                }
                Ok(Json(admin.send(request).await?))
            }
        }
    };
}

kind!(
    queues,
    "queue",
    "/queues",
    "/queues/{name}",
    "/queues/{name}/history",
    "/queues/{name}/messages",
    list_queues,
    get_queue,
    create_queue,
    delete_queue,
    get_queue_history,
    send_to_queue
);
kind!(
    topics,
    "topic",
    "/topics",
    "/topics/{name}",
    "/topics/{name}/history",
    "/topics/{name}/messages",
    list_topics,
    get_topic,
    create_topic,
    delete_topic,
    get_topic_history,
    send_to_topic
);

fn addressed(request: SendRequest, to: DestinationRequest) -> Result<SendRequest, HttpError> {
    let DestinationRequest { kind, name } = to;
    let differs = |given: &String, path: &String| !given.is_empty() && given != path;
    if differs(&request.kind, &kind) || differs(&request.name, &name) {
        let message = "the body names another destination than the path: leave kind and name out";
        return Err(HttpError::bad_request(message));
    }
    Ok(SendRequest {
        kind,
        name,
        ..request
    })
}
