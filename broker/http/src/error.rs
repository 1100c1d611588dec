//! Failed requests, as a status and a JSON body.

use std::time::Duration;

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use replicamq::host::{AdminError, LoginError};
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Debug)]
pub(crate) struct HttpError {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
    retry_after: Option<Duration>,
}

/// The body of every error response.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct ErrorBody {
    /// The cause, and the remedy if there is one.
    error: String,
}

impl HttpError {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self {
            status,
            message: message.into(),
            retry_after: (status == StatusCode::SERVICE_UNAVAILABLE).then_some(Duration::ZERO),
        }
    }

    /// `denial` replaces the message about a wrong password.
    pub(crate) fn of_login(error: LoginError, denial: Option<&str>) -> Self {
        match (error, denial) {
            (LoginError::Denied, Some(denial)) => Self::new(StatusCode::UNAUTHORIZED, denial),
            (error, _) => error.into(),
        }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn forbidden(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, message)
    }
}

impl From<AdminError> for HttpError {
    fn from(error: AdminError) -> Self {
        let status = match &error {
            AdminError::Invalid(_) => StatusCode::BAD_REQUEST,
            AdminError::Unauthenticated(_) => StatusCode::UNAUTHORIZED,
            AdminError::Denied(_) => StatusCode::FORBIDDEN,
            AdminError::NotFound(_) => StatusCode::NOT_FOUND,
            AdminError::Refused(_) | AdminError::Conflict(_) => StatusCode::CONFLICT,
            AdminError::Unavailable(_) | AdminError::NotMaster(_) | AdminError::Forwarding(_) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
        };
        Self::new(status, error.to_string())
    }
}

impl From<LoginError> for HttpError {
    fn from(error: LoginError) -> Self {
        let message = error.to_string();
        match error {
            LoginError::Denied => Self::new(StatusCode::UNAUTHORIZED, message),
            LoginError::NoRole => Self::forbidden(message),
            LoginError::Throttled(wait) => Self {
                retry_after: Some(wait),
                ..Self::new(StatusCode::TOO_MANY_REQUESTS, message)
            },
            LoginError::Unavailable(_) => Self::new(StatusCode::SERVICE_UNAVAILABLE, message),
        }
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let body = Json(ErrorBody {
            error: self.message,
        });
        let mut response = (self.status, body).into_response();
        if let Some(wait) = self.retry_after {
            let seconds = HeaderValue::from(wait.as_secs() + 1);
            response.headers_mut().insert(header::RETRY_AFTER, seconds);
        }
        response
    }
}
