//! The JSON API at `/api/v1`, and its OpenAPI document.
#![expect(
    clippy::doc_markdown,
    reason = "these comments are the text of the OpenAPI document"
)]
#![expect(unused_qualifications, reason = "utoipa's macros generate them")]

mod clients;
mod cluster;
mod definitions;
mod destinations;
mod extract;
mod history;
mod messages;
mod mqtt;
mod network;
mod pending;
mod site;
mod waiting;

use axum::http::{StatusCode, header};
use axum::routing::get;
use axum::{Json, Router};
use bytes::Bytes;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
use utoipa::openapi::{Content, Ref, ResponseBuilder};
use utoipa::{Modify, OpenApi};
use utoipa_axum::router::OpenApiRouter;

use crate::App;
use crate::error::{ErrorBody, HttpError};

const PREFIX: &str = "/api/v1";

type Answer<T> = Result<Json<T>, HttpError>;

#[derive(OpenApi)]
#[openapi(
    info(
        title = "ReplicaMQ",
        description = "Administers a ReplicaMQ broker or cluster. Every node answers; a replica forwards to the master."
    ),
    components(schemas(ErrorBody)),
    security(("basic" = []), ("token" = [])),
)]
struct Document;

/// Adds the parts that all operations have in common.
struct Common;

impl Modify for Common {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        let components = document.components.get_or_insert_default();
        for (name, scheme) in [
            ("basic", HttpAuthScheme::Basic),
            ("token", HttpAuthScheme::Bearer),
        ] {
            components.add_security_scheme(name, SecurityScheme::Http(Http::new(scheme)));
        }
        let failure = ResponseBuilder::new()
            .description(
                "400: invalid request. 401: no valid login. 403: the role does not allow it. 404: no such object. \
                 409: not possible in the present state. 429: too many failed logins. 503: no master; try again.",
            )
            .content("application/json", Content::new(Some(Ref::from_schema_name("ErrorBody"))))
            .build();
        for path in document.paths.paths.values_mut() {
            let operations = [
                &mut path.get,
                &mut path.put,
                &mut path.post,
                &mut path.delete,
            ];
            for operation in operations.into_iter().flatten() {
                let responses = &mut operation.responses.responses;
                responses.insert("default".to_owned(), failure.clone().into());
            }
        }
    }
}

pub(crate) fn routes() -> Router<App> {
    let operations = OpenApiRouter::new()
        .merge(cluster::routes())
        .merge(definitions::routes())
        .merge(destinations::queues::routes())
        .merge(destinations::topics::routes())
        .merge(messages::routes())
        .merge(waiting::routes())
        .merge(clients::routes())
        .merge(mqtt::routes())
        .merge(history::routes())
        .merge(network::routes())
        .merge(site::routes())
        .merge(pending::routes());
    let api = OpenApiRouter::with_openapi(Document::openapi()).nest(PREFIX, operations);
    let (router, mut document) = api.split_for_parts();
    Common.modify(&mut document);
    let document = Bytes::from(document.to_json().expect("the document is plain data"));
    let serve = get(async move || ([(header::CONTENT_TYPE, "application/json")], document));
    router
        .route(&format!("{PREFIX}/openapi.json"), serve)
        .method_not_allowed_fallback(async || {
            let message = "this path does not take this method: see /api/v1/openapi.json";
            HttpError::new(StatusCode::METHOD_NOT_ALLOWED, message)
        })
}
