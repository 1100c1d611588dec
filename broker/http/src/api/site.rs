//! The primary and its standby site.

use axum::Json;
use replicamq::host::AdminHandle;
use replicamq_proto::admin::v1::{ChangeSiteRequest, ChangeSiteResponse, SiteAction, SiteStatus};
use serde::Deserialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::Answer;
use super::extract::{Nothing, Payload};
use crate::App;
use crate::error::HttpError;
use crate::guard::Auth;

pub(super) fn routes() -> OpenApiRouter<App> {
    OpenApiRouter::new()
        .routes(routes!(get_site))
        .routes(routes!(switch_sites))
        .routes(routes!(promote_site))
        .routes(routes!(resume_site))
        .routes(routes!(rejoin_site))
        .routes(routes!(detach_site))
}

#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
struct SwitchoverOptions {
    /// The site that becomes the primary, which makes the request safe to repeat. Without it, the roles are swapped.
    to: String,
    /// Cancel an unfinished switchover instead.
    undo: bool,
    /// Switch over although the sites differ.
    force: bool,
}

#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
struct PromotionOptions {
    /// Must be true: accepts the loss of the changes that this site lacks.
    force: bool,
}

#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
struct RejoinOptions {
    /// Rejoin without an export, and lose the messages that only this site has.
    discard: bool,
}

async fn change(admin: &AdminHandle, action: SiteAction, to: String) -> Answer<ChangeSiteResponse> {
    let request = ChangeSiteRequest {
        action: action.into(),
        to,
        expected_generation: None,
    };
    Ok(Json(admin.change_site(request).await?))
}

/// The role of this site, its link to the other site, and the lag. The status is 404 without a second site.
#[utoipa::path(get, path = "/site", tag = "site", responses((status = OK, description = "The site", body = SiteStatus)))]
async fn get_site(Auth(admin): Auth) -> Answer<SiteStatus> {
    Ok(Json(admin.site().await?))
}

/// Swap the roles of the two sites without losing messages (role admin).
///
/// After status 503, the switchover may still finish.
#[utoipa::path(
    post, path = "/site/switchover", tag = "site", request_body = SwitchoverOptions,
    responses((status = OK, description = "The site in its new role", body = ChangeSiteResponse)),
)]
async fn switch_sites(
    Auth(admin): Auth,
    Payload(options): Payload<SwitchoverOptions>,
) -> Answer<ChangeSiteResponse> {
    if options.force && !options.undo {
        let request = ChangeSiteRequest {
            to: options.to,
            ..ChangeSiteRequest::default()
        };
        return Ok(Json(admin.force_switchover(request).await?));
    }
    let action = if options.undo {
        SiteAction::UndoSwitchover
    } else {
        SiteAction::Switchover
    };
    change(&admin, action, options.to).await
}

/// Make this site the primary after the loss of the other site (role admin).
///
/// It cannot stop a primary that it cannot reach.
#[utoipa::path(
    post, path = "/site/promote", tag = "site", request_body = PromotionOptions,
    responses((status = OK, description = "The site in its new role", body = ChangeSiteResponse)),
)]
async fn promote_site(
    Auth(admin): Auth,
    Payload(options): Payload<PromotionOptions>,
) -> Answer<ChangeSiteResponse> {
    if !options.force {
        return Err(HttpError::bad_request(
            "a promotion loses the changes after `state_time_ms` of GET /api/v1/site: set `force` to true to accept that",
        ));
    }
    change(&admin, SiteAction::ForcePromotion, String::new()).await
}

/// Let a restarted primary serve clients without having heard from its standby site (role admin).
#[utoipa::path(post, path = "/site/resume", tag = "site", responses((status = OK, description = "The site", body = ChangeSiteResponse)))]
async fn resume_site(Auth(admin): Auth, _: Payload<Nothing>) -> Answer<ChangeSiteResponse> {
    change(&admin, SiteAction::Resume, String::new()).await
}

/// Make this site the standby site, and replace its data with the primary's (role admin).
#[utoipa::path(
    post, path = "/site/rejoin", tag = "site", request_body = RejoinOptions,
    responses((status = OK, description = "The site in its new role", body = ChangeSiteResponse)),
)]
async fn rejoin_site(
    Auth(admin): Auth,
    Payload(options): Payload<RejoinOptions>,
) -> Answer<ChangeSiteResponse> {
    let action = if options.discard {
        SiteAction::DiscardAndRejoin
    } else {
        SiteAction::Rejoin
    };
    change(&admin, action, String::new()).await
}

/// Make the primary forget a standby site that is gone for good (role admin).
#[utoipa::path(post, path = "/site/detach", tag = "site", responses((status = OK, description = "The site", body = ChangeSiteResponse)))]
async fn detach_site(Auth(admin): Auth, _: Payload<Nothing>) -> Answer<ChangeSiteResponse> {
    change(&admin, SiteAction::Detach, String::new()).await
}
