//! Turns message properties into response headers that cannot change how the response is handled.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, utf8_percent_encode};
use replicamq::{Delivery, Value};
use serde_json::json;

use super::uri_of;

/// The policy for responses that hold a client's content.
pub(super) const SANDBOX: &str = "sandbox; default-src 'none'; frame-ancestors 'none'";

/// The limit for the properties of one response. ActiveMQ's is 8 KiB.
const PROPERTY_BYTES_MAX: usize = 60 << 10;

/// HTTP/2 counts this much for each header besides its name and value.
const HEADER_OVERHEAD_BYTES: usize = 32;

/// Precedes the name of a property that cannot be a header as it is. Its name and value are then percent-encoded.
const ENCODED: &str = "property-";

/// Headers that HTTP clients, browsers, caches or proxies act on, and those that this module sets. An entry also covers
/// the names that continue it after a hyphen.
const RESERVED: &str = "accept access-control ack-id activate-storage-access age allow alt-svc alt-used \
    attribution-reporting authentication-info authorization cache-control cache-status cdn clear-site-data \
    close connection content cookie critical-ch cross-origin date destination digest document-isolation-policy \
    document-policy edge-control etag expect expires feature-policy grpc host http2-settings id integrity-policy \
    jmscorrelationid jmsredelivered jmsreplyto jmstype keep-alive last-modified link location nel no-vary-search \
    observe-browsing-topics origin p3p permissions-policy pragma properties-omitted property proxy public-key-pins \
    referrer-policy refresh report-to reporting-endpoints repr-digest retry-after sec server service-worker \
    set-cookie set-cookie2 set-login sourcemap speculation-rules status strict-transport-security \
    supports-loading-mode surrogate te timing-allow-origin trailer transfer-encoding upgrade use-as-dictionary \
    vary via warning www-authenticate x-accel x-content x-dns-prefetch-control x-download-options x-envoy \
    x-frame-options x-lighttpd x-litespeed x-permitted-cross-domain-policies x-reproxy x-sendfile x-sendfile2 \
    x-sourcemap x-ua-compatible x-webkit-csp x-xss-protection";

const IN_NAMES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
const IN_VALUES: &AsciiSet = &CONTROLS.add(b'%').add(b' ');

/// The headers of a REST response that describe its message.
pub(super) fn of(delivery: &Delivery) -> HeaderMap {
    let destination = uri_of(delivery.destination());
    let reply_to = delivery.reply_to().map(uri_of);
    let fields = [
        ("id", delivery.id()),
        ("destination", Some(&destination)),
        ("jmscorrelationid", delivery.correlation_id()),
        ("jmsreplyto", reply_to.as_deref()),
        ("jmstype", delivery.jms_type()),
        (
            "jmsredelivered",
            delivery.is_redelivered().then_some("true"),
        ),
    ];
    let mut headers = HeaderMap::new();
    for (name, value) in fields {
        if let Some(value) = value {
            headers.insert(name, plain(value).unwrap_or_else(|| encoded(value)));
        }
    }
    let group = delivery.group().map(|id| ("JMSXGroupID", id.to_owned()));
    let properties = delivery.properties().iter();
    let properties = properties.map(|(name, value)| (name.as_str(), text_of(value)));
    let (mut free, mut omitted) = (PROPERTY_BYTES_MAX, 0_usize);
    for (name, value) in group.into_iter().chain(properties) {
        let size = |(name, value): &(HeaderName, HeaderValue)| {
            name.as_str().len() + value.len() + HEADER_OVERHEAD_BYTES
        };
        match property(name, &value).filter(|header| size(header) <= free) {
            Some(header) => {
                free -= size(&header);
                headers.append(header.0, header.1);
            }
            None => omitted += 1,
        }
    }
    if omitted > 0 {
        headers.insert("properties-omitted", omitted.into());
    }
    headers
}

/// `None` if the name is too long for a header.
pub(super) fn property(name: &str, value: &str) -> Option<(HeaderName, HeaderValue)> {
    let unchanged = HeaderName::try_from(name).ok();
    let unchanged = unchanged.filter(|name| !is_reserved(name.as_str()));
    unchanged.zip(plain(value)).or_else(|| {
        let name = format!("{ENCODED}{}", utf8_percent_encode(name, IN_NAMES));
        Some((HeaderName::try_from(name).ok()?, encoded(value)))
    })
}

fn is_reserved(name: &str) -> bool {
    RESERVED.split_ascii_whitespace().any(|reserved| {
        let rest = name.strip_prefix(reserved);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
    })
}

/// HTTP drops or rejects blanks at the ends of a value.
fn plain(value: &str) -> Option<HeaderValue> {
    let is_plain = !value.contains(char::is_control) && value.trim_matches(' ') == value;
    HeaderValue::from_bytes(value.as_bytes())
        .ok()
        .filter(|_| is_plain)
}

fn encoded(value: &str) -> HeaderValue {
    let value = utf8_percent_encode(value, IN_VALUES).to_string();
    HeaderValue::try_from(value).expect("it is visible ASCII")
}

fn text_of(value: &Value) -> String {
    match json_of(value) {
        serde_json::Value::String(text) => text,
        other => other.to_string(),
    }
}

/// Bytes become Base64.
pub(super) fn json_of(value: &Value) -> serde_json::Value {
    let float = |text: String| serde_json::from_str(&text).unwrap_or(text.into());
    match value {
        Value::Bool(value) => json!(value),
        Value::Byte(value) => json!(value),
        Value::Short(value) => json!(value),
        Value::Int(value) => json!(value),
        Value::Long(value) => json!(value),
        Value::Float(value) => float(format!("{value:?}")),
        Value::Double(value) => float(format!("{value:?}")),
        Value::Char(value) => json!(value),
        Value::String(value) => json!(value),
        Value::Bytes(bytes) => BASE64_STANDARD.encode(bytes).into(),
        Value::List(values) => values.iter().map(json_of).collect(),
        Value::Map(entries) => entries
            .iter()
            .map(|(name, value)| (name, json_of(value)))
            .collect(),
        _ => serde_json::Value::Null,
    }
}
