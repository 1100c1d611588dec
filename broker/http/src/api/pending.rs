//! Scheduled messages and prepared transactions.

use axum::Json;
use replicamq_core::Xid;
use replicamq_proto::admin::v1::{
    Affected, DeleteScheduledRequest, GetMessageRequest, ListScheduledRequest,
    ListScheduledResponse, MessageDetail, MessageLocator, TransactionStatus, TransactionsRequest,
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::Answer;
use super::extract::{Nothing, Page, Params, Payload, Segments, page_size};
use super::messages::BODY_BYTES_MAX;
use crate::App;
use crate::error::HttpError;
use crate::guard::Auth;

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(list_scheduled))
        .routes(routes!(get_scheduled, delete_scheduled))
        .routes(routes!(purge_scheduled))
        .routes(routes!(list_transactions))
        .routes(routes!(complete_transaction))
}

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Schedule {
    /// `next` of the previous page.
    from: String,
    /// The page size, at most 1000. The default is 100.
    limit: u32,
    /// Only messages whose id or destination contains this text, ignoring case.
    search: String,
    /// A JMS selector.
    selector: String,
}

/// List the scheduled messages in the order in which they are due.
#[utoipa::path(
    get, path = "/scheduled", tag = "scheduled", params(Schedule),
    responses((status = OK, description = "One page", body = ListScheduledResponse)),
)]
async fn list_scheduled(
    Auth(admin): Auth,
    Params(page): Params<Schedule>,
) -> Answer<ListScheduledResponse> {
    let request = ListScheduledRequest {
        from: page.from,
        limit: page.limit,
        search: page.search,
        selector: page.selector,
    };
    Ok(Json(admin.list_scheduled(request).await?))
}

/// Read a scheduled message, with up to 16 MiB of its body.
#[utoipa::path(
    get, path = "/scheduled/{id}", tag = "scheduled", params(("id" = String, Path)),
    responses((status = OK, description = "The message", body = MessageDetail)),
)]
async fn get_scheduled(
    Auth(admin): Auth,
    Segments(name): Segments<String>,
) -> Answer<MessageDetail> {
    let message = MessageLocator {
        kind: "scheduled".to_owned(),
        name,
        ..Default::default()
    };
    let request = GetMessageRequest {
        message: Some(message),
        body_bytes_max: BODY_BYTES_MAX,
    };
    Ok(Json(admin.get_message(request).await?))
}

/// Delete a scheduled message (role operator).
#[utoipa::path(
    delete, path = "/scheduled/{id}", tag = "scheduled", params(("id" = String, Path)),
    responses((status = OK, description = "The message is deleted", body = Affected)),
)]
async fn delete_scheduled(
    Auth(admin): Auth,
    Segments(id): Segments<String>,
    _: Payload<Nothing>,
) -> Answer<Affected> {
    let request = DeleteScheduledRequest { id, all: false };
    Ok(Json(admin.delete_scheduled(request).await?))
}

/// Delete all scheduled messages (role operator).
#[utoipa::path(
    post, path = "/purge-scheduled", tag = "scheduled",
    responses((status = OK, description = "The number of deleted messages", body = Affected)),
)]
async fn purge_scheduled(Auth(admin): Auth, _: Payload<Nothing>) -> Answer<Affected> {
    let request = DeleteScheduledRequest {
        id: String::new(),
        all: true,
    };
    Ok(Json(admin.delete_scheduled(request).await?))
}

#[derive(Debug, Serialize, ToSchema)]
struct TransactionPage {
    transactions: Vec<TransactionStatus>,
    /// The number of matches on all pages.
    total: usize,
}

/// List the prepared (XA) transactions.
#[utoipa::path(
    get, path = "/transactions", tag = "transactions", params(Page),
    responses((status = OK, description = "One page", body = TransactionPage)),
)]
async fn list_transactions(
    Auth(admin): Auth,
    Params(page): Params<Page>,
) -> Answer<TransactionPage> {
    let mut all = admin
        .transactions(TransactionsRequest::default())
        .await?
        .transactions;
    let search = page.search.to_lowercase();
    all.retain(|one| one.xid.to_lowercase().contains(&search));
    let total = all.len();
    let rest = all
        .into_iter()
        .skip(page.offset.try_into().unwrap_or(usize::MAX));
    let transactions = rest.take(page_size(page.limit) as usize).collect();
    Ok(Json(TransactionPage {
        transactions,
        total,
    }))
}

/// Complete a prepared transaction heuristically, or forget one that was (role admin).
#[utoipa::path(
    post, path = "/transactions/{xid}/{decision}", tag = "transactions",
    params(("xid" = String, Path), ("decision" = String, Path, description = "commit, rollback or forget")),
    responses((status = OK, description = "The decision is committed", body = Affected)),
)]
async fn complete_transaction(
    Auth(admin): Auth,
    Segments((xid, decision)): Segments<(String, String)>,
    _: Payload<Nothing>,
) -> Answer<Affected> {
    if let Err(error) = xid.parse::<Xid>() {
        return Err(HttpError::bad_request(format!("{xid:?} is {error}")));
    }
    let request = TransactionsRequest {
        local: false,
        xid,
        decision,
    };
    admin.transactions(request).await?;
    Ok(Json(Affected { count: 1 }))
}
