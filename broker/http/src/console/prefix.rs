//! Serves the console below a path that a proxy removes and names in `X-Forwarded-Prefix`.

use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE, LOCATION, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

const BYTES_MAX: usize = 200;

/// Empty, or like `/mq`. A value that could name another host or end an attribute is ignored.
pub(super) fn of(headers: &HeaderMap) -> &str {
    let given = headers
        .get("x-forwarded-prefix")
        .and_then(|it| it.to_str().ok());
    let prefix = given.unwrap_or_default().trim_end_matches('/');
    let is_plain = prefix
        .bytes()
        .all(|it| it.is_ascii_alphanumeric() || b"/-_.~:".contains(&it));
    if is_plain && prefix.len() <= BYTES_MAX && prefix.starts_with('/') && !prefix.contains("//") {
        prefix
    } else {
        ""
    }
}

/// Adds the prefix to redirects, cookie paths and the links of pages.
pub(super) async fn apply(request: Request, next: Next) -> Response {
    let prefix = of(request.headers()).to_owned();
    let response = next.run(request).await;
    if prefix.is_empty() {
        return response;
    }
    let (mut head, mut body) = response.into_parts();
    for (name, value) in &mut head.headers {
        let changed = match value.to_str() {
            Ok(text) if name == LOCATION && text.starts_with('/') => format!("{prefix}{text}"),
            Ok(text) if name == SET_COOKIE => {
                text.replace("; Path=/", &format!("; Path={prefix}/"))
            }
            _ => continue,
        };
        *value = HeaderValue::try_from(changed).expect("both parts come from headers");
    }
    let is_html = head
        .headers
        .get(CONTENT_TYPE)
        .is_some_and(|it| it.as_bytes().starts_with(b"text/html"));
    if is_html && !head.headers.contains_key(CONTENT_DISPOSITION) {
        let Ok(bytes) = to_bytes(body, usize::MAX).await else {
            return StatusCode::INTERNAL_SERVER_ERROR.into_response();
        };
        // The templates escape quotes, so users' text never matches.
        let mut page = String::from_utf8_lossy(&bytes).into_owned();
        for attribute in ["href", "src", "action"] {
            page = page.replace(
                &format!("{attribute}=\"/"),
                &format!("{attribute}=\"{prefix}/"),
            );
        }
        head.headers.remove(CONTENT_LENGTH);
        body = page.into();
    }
    Response::from_parts(head, body)
}
