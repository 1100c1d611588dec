//! Users, permission rules, policies and settings: as a whole, as single entries, and their effect on one user.

use axum::{Extension, Json};
use replicamq::host::AdminHandle;
use replicamq::host::budget::Upload;
use replicamq_config::DEFINITIONS_BYTES_MAX;
use replicamq_proto::admin::v1::{
    AdoptDefinitionsRequest, ApplyDefinitionsRequest, DefinitionsUpdate, EditDefinitionRequest,
    ExplainRequest, Explanation, GetDefinitionsRequest, GetDefinitionsResponse,
    ListDefinitionsRequest, ListDefinitionsResponse, RestoreDefinitionsRequest,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::Answer;
use super::extract::{Params, Payload, Segments};
use crate::App;
use crate::error::HttpError;
use crate::guard::Auth;

/// JSON escapes the quotes and line ends of a file.
const APPLY_BYTES_MAX: usize = 2 * DEFINITIONS_BYTES_MAX;

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(export_definitions, apply_definitions))
        .layer(Extension(Upload::up_to(APPLY_BYTES_MAX)))
        .routes(routes!(restore_definitions))
        .routes(routes!(adopt_definitions))
        .routes(routes!(list_definitions, add_definition))
        .routes(routes!(
            get_definition,
            replace_definition,
            delete_definition
        ))
        .routes(routes!(explain))
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Export {
    /// An earlier version instead of the current one.
    version: u64,
    /// Include the password hashes. This is audited.
    with_hashes: bool,
    /// Leave toml empty.
    history_only: bool,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Listing {
    /// Only entries whose name or settings contain this text, ignoring case.
    search: String,
    /// The number of entries to skip.
    offset: u64,
    /// The page size, at most 1000. The default is 100.
    limit: u32,
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Removal {
    /// Fail with 409 unless this is the current version of the definitions.
    expected_version: Option<u64>,
    /// Check and compare, but store nothing.
    dry_run: bool,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct DefinitionEdit {
    /// All keys of the entry, as in a definitions file. A user without a password or hash keeps the stored hash.
    #[schema(value_type = Object)]
    settings: Map<String, Value>,
    /// The position of a policy, from 1. By default it keeps its position, or is appended.
    #[serde(default)]
    position: u32,
    /// Fail with 409 unless this is the current version of the definitions.
    expected_version: Option<u64>,
    /// Check and compare, but store nothing.
    #[serde(default)]
    dry_run: bool,
}

/// It never contains a password or a hash.
#[derive(Debug, Serialize, ToSchema)]
struct Definition {
    /// Unique within the kind: a user's name, or a rule's target such as "queue:orders.>".
    name: String,
    #[schema(value_type = Object)]
    settings: Map<String, Value>,
    has_password: bool,
    /// Among the entries of its kind, from 1.
    position: u32,
    /// The current version of the definitions.
    version: u64,
}

#[derive(Debug, Serialize, ToSchema)]
struct DefinitionPage {
    entries: Vec<Definition>,
    /// The number of matches on all pages.
    total: u64,
    /// 0 while the store has no definitions.
    version: u64,
    /// "store", "definitions_file" or "files".
    source: String,
}

impl From<ListDefinitionsResponse> for DefinitionPage {
    fn from(found: ListDefinitionsResponse) -> Self {
        let entries = found.entries.into_iter().map(|entry| Definition {
            name: entry.name,
            settings: serde_json::from_str(&entry.json).unwrap_or_default(),
            has_password: entry.has_password,
            position: entry.position,
            version: found.version,
        });
        Self {
            entries: entries.collect(),
            total: found.total,
            version: found.version,
            source: found.source,
        }
    }
}

/// The definitions as TOML, and the versions that can be restored (role admin).
#[utoipa::path(
    get, path = "/definitions", tag = "definitions", params(Export),
    responses((status = OK, description = "The definitions", body = GetDefinitionsResponse)),
)]
async fn export_definitions(
    Auth(admin): Auth,
    Params(export): Params<Export>,
) -> Answer<GetDefinitionsResponse> {
    let request = GetDefinitionsRequest {
        version: export.version,
        with_hashes: export.with_hashes,
        history_only: export.history_only,
    };
    Ok(Json(admin.get_definitions(request).await?))
}

/// Apply a definitions file in one commit (role admin).
#[utoipa::path(
    post, path = "/definitions", tag = "definitions", request_body = ApplyDefinitionsRequest,
    responses((status = OK, description = "The changes", body = DefinitionsUpdate)),
)]
async fn apply_definitions(
    Auth(admin): Auth,
    Payload(request): Payload<ApplyDefinitionsRequest>,
) -> Answer<DefinitionsUpdate> {
    Ok(Json(admin.apply_definitions(request).await?))
}

/// Store an earlier version again, as a new one (role admin).
#[utoipa::path(
    post, path = "/definitions/restore", tag = "definitions", request_body = RestoreDefinitionsRequest,
    responses((status = OK, description = "The changes", body = DefinitionsUpdate)),
)]
async fn restore_definitions(
    Auth(admin): Auth,
    Payload(request): Payload<RestoreDefinitionsRequest>,
) -> Answer<DefinitionsUpdate> {
    Ok(Json(admin.restore_definitions(request).await?))
}

/// Store the users, rules and policies of the master's own files (role admin).
#[utoipa::path(
    post, path = "/definitions/adopt", tag = "definitions", request_body = AdoptDefinitionsRequest,
    responses((status = OK, description = "The changes", body = DefinitionsUpdate)),
)]
async fn adopt_definitions(
    Auth(admin): Auth,
    Payload(request): Payload<AdoptDefinitionsRequest>,
) -> Answer<DefinitionsUpdate> {
    Ok(Json(admin.adopt_definitions(request).await?))
}

/// Search and list the entries of one kind (role admin; any role for policies).
///
/// The kind is "settings" or the name of a table of a definitions file, such as "user", "permission" or "policy".
#[utoipa::path(
    get, path = "/definitions/{kind}", tag = "definitions", params(("kind" = String, Path), Listing),
    responses((status = OK, description = "One page", body = DefinitionPage)),
)]
async fn list_definitions(
    Auth(admin): Auth,
    Segments(kind): Segments<String>,
    Params(listing): Params<Listing>,
) -> Answer<DefinitionPage> {
    let Listing {
        search,
        offset,
        limit,
    } = listing;
    let request = ListDefinitionsRequest {
        kind,
        search,
        offset,
        limit,
        ..Default::default()
    };
    Ok(Json(admin.list_definitions(request).await?.into()))
}

/// One entry (role admin; any role for a policy).
#[utoipa::path(
    get, path = "/definitions/{kind}/{name}", tag = "definitions", params(("kind" = String, Path), ("name" = String, Path)),
    responses((status = OK, description = "The entry", body = Definition)),
)]
async fn get_definition(
    Auth(admin): Auth,
    Segments((kind, name)): Segments<(String, String)>,
) -> Answer<Definition> {
    let missing = HttpError::not_found(format!("there is no {kind} {name:?}"));
    let request = ListDefinitionsRequest {
        kind,
        name,
        ..Default::default()
    };
    let mut page = DefinitionPage::from(admin.list_definitions(request).await?);
    page.entries.pop().map(Json).ok_or(missing)
}

/// Add an entry (role admin).
#[utoipa::path(
    post, path = "/definitions/{kind}", tag = "definitions", params(("kind" = String, Path)), request_body = DefinitionEdit,
    responses((status = OK, description = "The changes", body = DefinitionsUpdate)),
)]
async fn add_definition(
    Auth(admin): Auth,
    Segments(kind): Segments<String>,
    Payload(edit): Payload<DefinitionEdit>,
) -> Answer<DefinitionsUpdate> {
    store(&admin, kind, String::new(), edit).await
}

/// Replace an entry (role admin).
#[utoipa::path(
    put, path = "/definitions/{kind}/{name}", tag = "definitions", params(("kind" = String, Path), ("name" = String, Path)),
    request_body = DefinitionEdit,
    responses((status = OK, description = "The changes", body = DefinitionsUpdate)),
)]
async fn replace_definition(
    Auth(admin): Auth,
    Segments((kind, name)): Segments<(String, String)>,
    Payload(edit): Payload<DefinitionEdit>,
) -> Answer<DefinitionsUpdate> {
    store(&admin, kind, name, edit).await
}

async fn store(
    admin: &AdminHandle,
    kind: String,
    name: String,
    edit: DefinitionEdit,
) -> Answer<DefinitionsUpdate> {
    let request = EditDefinitionRequest {
        kind,
        name,
        json: Value::Object(edit.settings).to_string(),
        position: edit.position,
        dry_run: edit.dry_run,
        expected_version: edit.expected_version,
        ..Default::default()
    };
    Ok(Json(admin.edit_definition(request).await?))
}

/// Delete an entry (role admin).
#[utoipa::path(
    delete, path = "/definitions/{kind}/{name}", tag = "definitions",
    params(("kind" = String, Path), ("name" = String, Path), Removal),
    responses((status = OK, description = "The changes", body = DefinitionsUpdate)),
)]
async fn delete_definition(
    Auth(admin): Auth,
    Segments((kind, name)): Segments<(String, String)>,
    Params(removal): Params<Removal>,
) -> Answer<DefinitionsUpdate> {
    let request = EditDefinitionRequest {
        kind,
        name,
        delete: true,
        dry_run: removal.dry_run,
        expected_version: removal.expected_version,
        ..Default::default()
    };
    Ok(Json(admin.edit_definition(request).await?))
}

/// Whether a user may use a destination, and by which rules (role admin). This changes nothing.
#[utoipa::path(
    post, path = "/explain", tag = "definitions", request_body = ExplainRequest,
    responses((status = OK, description = "The decision", body = Explanation)),
)]
async fn explain(
    Auth(admin): Auth,
    Payload(request): Payload<ExplainRequest>,
) -> Answer<Explanation> {
    Ok(Json(admin.explain(request).await?))
}
