//! Limits for request bodies, which are checked before a body is parsed.

use axum::http::StatusCode;
use replicamq::host::budget::UploadError;

use crate::error::HttpError;

/// The limit for the parameters of a form, including repeated ones. ActiveMQ's is 1,000.
pub(crate) const PARAMETERS_MAX: usize = 10_000;

impl From<UploadError> for HttpError {
    fn from(error: UploadError) -> Self {
        let status = match error {
            UploadError::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            UploadError::Stalled => StatusCode::REQUEST_TIMEOUT,
            _ => StatusCode::BAD_REQUEST,
        };
        Self::new(status, error.to_string())
    }
}

/// Refuses a form or a query with too many parameters.
pub(crate) fn check_form(encoded: &[u8]) -> Result<(), HttpError> {
    match memchr::memchr_iter(b'&', encoded).nth(PARAMETERS_MAX - 1) {
        Some(_) => Err(too_many_parameters()),
        None => Ok(()),
    }
}

pub(crate) fn too_many_parameters() -> HttpError {
    HttpError::bad_request(format!(
        "the request has more than {PARAMETERS_MAX} parameters: split it, or set another Content-Type if it is not a form"
    ))
}

/// Refuses JSON with more than `limit` objects and arrays. An empty one takes two bytes, and far more once it is parsed.
pub(crate) fn check_json(json: &[u8], limit: usize) -> Result<(), HttpError> {
    let (mut rest, mut count) = (json, 0);
    while let Some(at) = memchr::memchr3(b'{', b'[', b'"', rest) {
        let is_string = rest[at] == b'"';
        rest = &rest[at + 1..];
        if is_string {
            rest = after_string(rest);
        } else if count < limit {
            count += 1;
        } else {
            let message =
                format!("the request has more than {limit} JSON objects and arrays: split it");
            return Err(HttpError::bad_request(message));
        }
    }
    Ok(())
}

/// `rest` begins after the opening quote.
fn after_string(mut rest: &[u8]) -> &[u8] {
    while let Some(at) = memchr::memchr2(b'"', b'\\', rest) {
        if rest[at] == b'"' {
            return &rest[at + 1..];
        }
        rest = rest.get(at + 2..).unwrap_or_default();
    }
    &[]
}
