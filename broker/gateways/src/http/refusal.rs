//! The error responses.

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::StatusCode;
use hyper::ext::ReasonPhrase;
use hyper::header::{self, HeaderValue};

use super::Response;
use super::malformed::Malformed;

pub(super) const METHODS: &str = "GET, HEAD, POST, OPTIONS";

#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error("this port serves ActiveMQ's HTTP transport, which needs the header clientID")]
    NoId,
    #[error("the header clientID must have 1 to {0} ASCII characters")]
    InvalidId(usize),
    #[error("a tunnel with this clientID is already open")]
    Taken,
    #[error("browsers cannot use this port")]
    Browser,
    #[error("the request lacks the certificate or the cookie of this tunnel's client")]
    Foreign,
    #[error("the method is not one of {METHODS}")]
    Method,
    #[error("a newer GET has replaced this one")]
    Replaced,
    #[error("the tunnel is closed or unknown; connect again")]
    Gone,
    #[error(
        "a response was lost, or a proxy removes cookies; the tunnel is closed, and its messages are redelivered"
    )]
    Lost,
    #[error("the body of the request did not arrive completely or in time")]
    Incomplete,
    #[error("the command has more than {0} bytes of XML; raise frame_bytes_max")]
    TooLarge(usize),
    #[error("the command has more than {0} bytes of XML, the limit without a login; log in first")]
    TooLargeBeforeLogin(usize),
    #[error("{0}")]
    Full(String),
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

impl Refusal {
    pub(super) fn response(&self) -> Response {
        // None is 408, after which the Java client would repeat its GET instead of failing over.
        let status = match self {
            Self::NoId
            | Self::InvalidId(_)
            | Self::Taken
            | Self::Incomplete
            | Self::Malformed(_) => StatusCode::BAD_REQUEST,
            Self::Browser | Self::Foreign => StatusCode::FORBIDDEN,
            Self::Method => StatusCode::METHOD_NOT_ALLOWED,
            Self::Replaced => StatusCode::CONFLICT,
            Self::Gone | Self::Lost => StatusCode::GONE,
            Self::TooLarge(_) | Self::TooLargeBeforeLogin(_) => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Full(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        let text = self.to_string();
        let mut response = respond(status, format!("{text}\n").into());
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        headers.insert(header::ALLOW, HeaderValue::from_static(METHODS));
        // The Java client reports the status line and ignores the body.
        if let Ok(reason) = ReasonPhrase::try_from(text) {
            response.extensions_mut().insert(reason);
        }
        response
    }
}

/// A response that no proxy may store.
pub(super) fn respond(status: StatusCode, body: Bytes) -> Response {
    let mut response = Response::new(Full::new(body).boxed_unsync());
    *response.status_mut() = status;
    let no_store = HeaderValue::from_static("no-store");
    response
        .headers_mut()
        .insert(header::CACHE_CONTROL, no_store);
    response
}

pub(super) fn set_cookie(response: &mut Response, cookie: String) {
    let value = HeaderValue::try_from(cookie).expect("our cookies are ASCII");
    response.headers_mut().insert(header::SET_COOKIE, value);
}
