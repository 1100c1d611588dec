//! Extractors that authenticate a request: by Basic credentials, a bearer token or a session cookie.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use replicamq::host::{AdminHandle, Role, parse_authorization};

use super::Visit;
use crate::App;
use crate::error::HttpError;

/// The handle of a user who has a role. The rejection is 401 without valid credentials.
#[derive(Debug, Clone)]
pub(crate) struct Auth(pub(crate) AdminHandle);

/// The handle of a user who may send and receive over HTTP, in a request that is not forged.
#[derive(Debug, Clone)]
pub(crate) struct Messaging(pub(crate) AdminHandle);

impl FromRequestParts<App> for Auth {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, HttpError> {
        let admin = authenticate(parts, app).await?;
        admin.require_role()?;
        Ok(Self(admin))
    }
}

impl FromRequestParts<App> for Messaging {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, HttpError> {
        let admin = authenticate(parts, app).await?;
        let (action, target) = ("send or receive", parts.uri.path());
        admin.require_genuine(action, target)?;
        // Users without a role are messaging clients, as on the other connectors.
        if admin.caller().role.is_some() {
            admin.require(Role::Operator, action, target)?;
        }
        // Without permission rules, nothing would confine a team's operator here.
        if admin.current_config().permissions.is_empty() {
            admin.require_whole_broker(action, target)?;
        }
        Ok(Self(admin))
    }
}

async fn authenticate(parts: &mut Parts, app: &App) -> Result<AdminHandle, HttpError> {
    let Ok(visit) = Visit::from_request_parts(parts, app).await;
    let authorization = parts.headers.get(header::AUTHORIZATION);
    let credentials = authorization.and_then(|value| parse_authorization(value.as_bytes()));
    let bearer = authorization.and_then(|it| {
        app.system
            .login_as_token_bearer(it.as_bytes(), visit.source)
    });
    let mut caller = if let Some(caller) = bearer {
        caller?
    } else if let Some((user, password)) = &credentials {
        let caller = app.system.login(user, password, visit.source).await;
        caller.map_err(|error| HttpError::of_login(error, app.system.token_denial(password)))?
    } else {
        let resumed = app.sessions.resume(&parts.headers, &visit).await;
        let message = "a login is required: send a user name and password, or a bearer token";
        resumed.ok_or_else(|| HttpError::new(StatusCode::UNAUTHORIZED, message))?
    };
    caller.read_only = visit.read_only(credentials.is_none());
    visit.peer.admit();
    Ok(app.system.acting_for(caller))
}
