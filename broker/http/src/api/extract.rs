//! Extractors whose rejections have the API's error body.

use axum::extract::{FromRequest, FromRequestParts, Path, Query, Request};
use axum::http::header;
use axum::http::request::Parts;
use replicamq::host::budget::Upload;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use utoipa::IntoParams;

use crate::body::check_json;
use crate::error::HttpError;
use crate::{App, BODY_BYTES_MAX};

/// The largest page of a list.
const PAGE_MAX: u32 = 10_000;

/// The objects and arrays of a body. Each property and map entry of a message is one.
const CONTAINERS_MAX: usize = 250_000;

/// The variable segments of the path.
pub(super) struct Segments<T>(pub(super) T);

/// The query string. The request must have no body.
pub(super) struct Params<T>(pub(super) T);

/// A JSON body, whatever its content type. An empty body is an empty object. The request must have no query string.
/// An [`Upload`] in the extensions replaces the default size limit.
pub(super) struct Payload<T>(pub(super) T);

/// The payload of a change that takes no options, so that one such as `dry_run` is refused instead of ignored.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Nothing {}

impl<T: DeserializeOwned + Send> FromRequestParts<App> for Segments<T> {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, HttpError> {
        let path = Path::from_request_parts(parts, app).await;
        let Path(segments) = path.map_err(|error| HttpError::bad_request(error.body_text()))?;
        Ok(Self(segments))
    }
}

impl<T: DeserializeOwned> FromRequestParts<App> for Params<T> {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &App) -> Result<Self, HttpError> {
        let length = parts.headers.get(header::CONTENT_LENGTH);
        if length.is_some_and(|length| length != "0")
            || parts.headers.contains_key(header::TRANSFER_ENCODING)
        {
            return Err(HttpError::bad_request(
                "this request takes no body: its options go in the query string",
            ));
        }
        let query = Query::try_from_uri(&parts.uri);
        let Query(params) = query.map_err(|error| HttpError::bad_request(error.body_text()))?;
        Ok(Self(params))
    }
}

impl<T: DeserializeOwned> FromRequest<App> for Payload<T> {
    type Rejection = HttpError;

    async fn from_request(request: Request, _: &App) -> Result<Self, HttpError> {
        if request.uri().query().is_some_and(|query| !query.is_empty()) {
            return Err(HttpError::bad_request(
                "this request takes no query string: its options, if any, go in a JSON body",
            ));
        }
        let (parts, body) = request.into_parts();
        let upload = parts
            .extensions
            .get()
            .copied()
            .unwrap_or(Upload::up_to(BODY_BYTES_MAX));
        let body = upload.read(&parts.headers, body).await?;
        check_json(&body, CONTAINERS_MAX)?;
        // PowerShell and Windows editors write a byte order mark.
        let json = match body
            .strip_prefix(b"\xef\xbb\xbf")
            .unwrap_or(&body)
            .trim_ascii()
        {
            b"" => b"{}",
            json => json,
        };
        let parsed = serde_json::from_slice(json);
        let invalid = |error| HttpError::bad_request(format!("invalid JSON body: {error}"));
        parsed.map(Self).map_err(invalid)
    }
}

/// One page of a list that can be searched.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Page {
    /// Only entries that contain this text, ignoring case.
    pub(super) search: String,
    /// The number of entries to skip.
    pub(super) offset: u64,
    /// The page size, at most 10000. The default is 100.
    pub(super) limit: u32,
}

pub(super) fn page_size(limit: u32) -> u32 {
    match limit {
        0 => 100,
        limit => limit.min(PAGE_MAX),
    }
}
