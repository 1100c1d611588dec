//! The checks that every request passes, and the headers that every response gets.

mod auth;
mod session;
mod visit;

use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use replicamq::host::budget;

pub(crate) use self::auth::{Auth, Messaging};
pub(crate) use self::session::{Sessions, cookie_mac, cookie_value, header_value};
use self::visit::Site;
pub(crate) use self::visit::Visit;
use crate::App;
use crate::error::HttpError;

/// The time to read a request and to begin the response. It exceeds the longest poll of REST and Ajax.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);

const SECURITY_HEADERS: [(HeaderName, &str); 5] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::REFERRER_POLICY, "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
];

/// A handler may set one of the security headers itself, and its value is kept.
pub(crate) async fn protect(State(app): State<App>, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    let visit = Visit::of(&parts, &app.system.config().admin_access);
    let mut response = match check(&visit, &parts.method, parts.uri.path()) {
        Err(error) => error.into_response(),
        Ok(()) if parts.method == Method::OPTIONS && matches!(visit.site, Site::Listed(_)) => {
            preflight(&parts.headers)
        }
        Ok(()) => {
            parts.extensions.insert(visit.clone());
            let handled = next.run(Request::from_parts(parts, body));
            let handled = budget::timeout(REQUEST_TIMEOUT, handled).await;
            handled.unwrap_or_else(|| {
                let message =
                    "the request took longer than 60 s; an operation that has begun continues";
                HttpError::new(StatusCode::REQUEST_TIMEOUT, message).into_response()
            })
        }
    };
    // A browser that is never challenged holds no Basic credentials that another site could make it send.
    let is_challenged = response.status() == StatusCode::UNAUTHORIZED && !visit.is_browser;
    let headers = response.headers_mut();
    if is_challenged {
        let challenge = HeaderValue::from_static(r#"Basic realm="ReplicaMQ", charset="UTF-8""#);
        headers.insert(header::WWW_AUTHENTICATE, challenge);
    }
    for (name, value) in SECURITY_HEADERS {
        headers
            .entry(name)
            .or_insert(HeaderValue::from_static(value));
    }
    if let Site::Listed(origin) = visit.site {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        let yes = HeaderValue::from_static("true");
        headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, yes);
        headers.append(header::VARY, HeaderValue::from_static("Origin"));
    }
    response
}

fn check(visit: &Visit, method: &Method, path: &str) -> Result<(), HttpError> {
    // Load balancers send whatever name they are configured with.
    if !visit.is_host_accepted && !path.starts_with("/health") {
        let message = "this host name is not accepted: add it to admin_hosts";
        return Err(HttpError::forbidden(message));
    }
    // Jolokia's clients read with POST, and send any Origin because ActiveMQ demands one.
    let may_only_read = method.is_safe() || path.starts_with("/api/jolokia") && !visit.is_browser;
    if visit.site == Site::Foreign && !may_only_read {
        return Err(HttpError::forbidden(visit::FOREIGN));
    }
    Ok(())
}

fn preflight(request: &HeaderMap) -> Response {
    let methods = [(
        header::ACCESS_CONTROL_ALLOW_METHODS,
        "GET, POST, PUT, DELETE",
    )];
    let mut response = (StatusCode::NO_CONTENT, methods).into_response();
    if let Some(wanted) = request.get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
        let headers = response.headers_mut();
        headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, wanted.clone());
    }
    response
}
