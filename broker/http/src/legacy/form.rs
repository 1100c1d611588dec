//! The parameters and the body of a REST or Ajax request, and the message that they describe.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::str::FromStr;
use std::time::Duration;

use axum::extract::Request;
use axum::http::{HeaderMap, Method, header};
use bytes::Bytes;
use percent_encoding::{percent_decode, percent_decode_str};
use replicamq::host::AdminHandle;
use replicamq::host::budget::Upload;
use replicamq::http::AckMode;
use replicamq::{Body, Message};
use replicamq_config::{Charset, utf8_or_latin1};

use super::feed::Outcome;
use crate::body::{PARAMETERS_MAX, check_form, too_many_parameters};
use crate::error::HttpError;

/// The limit for a request body. ActiveMQ's is 100,000 bytes.
const BODY_BYTES_MAX: usize = 16 << 20;

/// ActiveMQ's default for messages that are sent over HTTP.
const PRIORITY: u8 = 5;

/// A form without one of these, or a `JMS` header field, is a message body that `curl -d` has mislabeled.
const CONTROLS: [&str; 7] = [
    "body",
    "destination",
    "type",
    "action",
    "clientId",
    "poll",
    "ackId",
];

#[derive(Debug)]
pub(super) struct Form {
    pub(super) method: Method,
    pub(super) headers: HeaderMap,
    /// The first value of each parameter in the query and in a form.
    pub(super) parameters: BTreeMap<String, String>,
    /// The request body, unless it is a form.
    pub(super) content: Bytes,
    /// The part of the path that names a destination.
    name_in_path: String,
}

impl Form {
    /// `mount` is the last segment of the route's own path.
    pub(super) async fn read(
        admin: &AdminHandle,
        request: Request,
        mount: &str,
    ) -> Result<Self, HttpError> {
        let (parts, body) = request.into_parts();
        let limit = BODY_BYTES_MAX.min(admin.config().limits.frame_bytes_max);
        let mut content = Upload::up_to(limit).read(&parts.headers, body).await?;
        let mut parameters = BTreeMap::new();
        add(
            &mut parameters,
            parts.uri.query().unwrap_or("").as_bytes(),
            None,
        )?;
        let media_type = parts.headers.get(header::CONTENT_TYPE);
        let media_type =
            media_type.map(|value| utf8_or_latin1(&value.as_bytes().to_ascii_lowercase()));
        if let Some(media_type) = media_type
            && media_type.starts_with("application/x-www-form-urlencoded")
            && (parameters.contains_key("body") || is_form(&content)?)
        {
            let charset = charset(&media_type)?;
            add(&mut parameters, &std::mem::take(&mut content), charset)?;
        }
        let (_, rest) = parts.uri.path().split_once(mount).unwrap_or_default();
        let name = percent_decode_str(rest.strip_prefix('/').unwrap_or(rest));
        Ok(Self {
            name_in_path: name.decode_utf8_lossy().replace('/', "."),
            method: parts.method,
            headers: parts.headers,
            parameters,
            content,
        })
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str)
    }

    pub(super) fn is_true(&self, name: &str) -> bool {
        self.get(name)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Browsers and Java send header values in ISO 8859-1, and curl sends UTF-8.
    pub(super) fn header(&self, name: &str) -> Option<String> {
        Some(utf8_or_latin1(self.headers.get(name)?.as_bytes()))
    }

    fn number<T: FromStr>(&self, name: &str, expected: &str) -> Result<Option<T>, HttpError> {
        let number = self.get(name).map(|text| text.trim().parse()).transpose();
        number.map_err(|_| HttpError::bad_request(format!("{name} must be {expected}")))
    }

    /// How long to wait for a message. A missing or negative value means `longest`.
    pub(super) fn timeout(&self, name: &str, longest: Duration) -> Result<Duration, HttpError> {
        let ms = self.number::<f64>(name, "a number of milliseconds")?;
        let timeout = ms.and_then(|ms| Duration::try_from_secs_f64(ms / 1e3).ok());
        Ok(timeout.unwrap_or(longest).min(longest))
    }

    /// The address from the parameter `destination`, or else from the path.
    pub(super) fn destination(&self) -> Result<String, HttpError> {
        self.address(self.written_destination())
    }

    fn written_destination(&self) -> &str {
        let written = self.get("destination").filter(|name| !name.is_empty());
        written.unwrap_or(&self.name_in_path)
    }

    /// Like [`Self::destination`], but refuses to publish to a new topic under the name of a queue unless the request says so.
    pub(super) async fn destination_to_send(
        &self,
        admin: &AdminHandle,
    ) -> Result<String, HttpError> {
        let destination = self.destination()?;
        let as_queue = address(self.written_destination(), false);
        if self.get("type").is_none()
            && as_queue != destination
            && let Some(name) = admin.queue_without_topic(&as_queue).await?
        {
            return Err(HttpError::bad_request(format!(
                "{name:?} is a queue, but a name without a type is a topic: add type=queue, or type=topic to publish to a new topic"
            )));
        }
        Ok(destination)
    }

    /// As in ActiveMQ, a name without a scheme is a topic unless the parameter `type` has another value than `topic`.
    pub(super) fn address(&self, written: &str) -> Result<String, HttpError> {
        if written.is_empty() {
            let message = "no destination is given: add ?destination=queue://NAME or ?destination=topic://NAME";
            return Err(HttpError::bad_request(message));
        }
        let kind = self.get("type").unwrap_or("topic");
        Ok(address(written, kind.eq_ignore_ascii_case("topic")))
    }

    /// Removes the parameters that choose how a response is acknowledged.
    pub(super) fn take_ack_mode(&mut self) -> Result<AckMode, HttpError> {
        let [mode, timeout] = ["ack", "ackTimeout"].map(|name| self.parameters.remove(name));
        Ok(AckMode::parse(mode.as_deref(), timeout.as_deref())?)
    }

    /// The id that the request acknowledges or rejects. In a request with a body, `action` and `ackId` are properties.
    pub(super) fn acknowledgement(&self) -> Result<Option<(&str, Outcome)>, HttpError> {
        let has_body =
            !self.content.is_empty() || self.get("body").or(self.get("message")).is_some();
        let Some(id) = self
            .get("ackId")
            .filter(|_| self.method == Method::POST && !has_body)
        else {
            return Ok(None);
        };
        Ok(match self.get("action") {
            Some("ack") => Some((id, Outcome::Ack)),
            Some("nack") => {
                let delay_ms =
                    self.number::<i64>("AMQ_SCHEDULED_DELAY", "a number of milliseconds")?;
                let delay = delay_ms.map(|ms| Duration::from_millis(ms.try_into().unwrap_or(0)));
                Some((id, Outcome::Nack(delay)))
            }
            _ => None,
        })
    }

    /// Removes the parameter `body`, or else the request body.
    pub(super) fn take_body(&mut self) -> Body {
        let content = std::mem::take(&mut self.content);
        let text = self.parameters.remove("body");
        match text.map_or_else(|| String::from_utf8(content.into()), Ok) {
            Ok(text) => Body::Text(text),
            Err(error) => Body::Bytes(error.into_bytes().into()),
        }
    }

    /// A message with a new id. Parameters become its properties, except for those that `is_control` accepts.
    pub(super) fn message(
        &self,
        body: Body,
        is_control: fn(&str) -> bool,
    ) -> Result<Message, HttpError> {
        let priority = self.number("JMSPriority", "a number from 0 to 9")?;
        if priority.is_some_and(|priority| priority > 9) {
            return Err(HttpError::bad_request(
                "JMSPriority must be a number from 0 to 9",
            ));
        }
        let lifetime = self.number("JMSTimeToLive", "a number of milliseconds")?;
        let mut message = Message::new(body)
            .with_id(format!("ID:http-{:032x}:1:1:1:1", rand::random::<u128>()))
            .with_priority(priority.unwrap_or(PRIORITY))
            .with_time_to_live(Duration::from_millis(lifetime.unwrap_or(0)));
        for (name, value) in &self.parameters {
            message = match name.as_str() {
                "JMSCorrelationID" => message.with_correlation_id(value),
                "JMSReplyTo" => message.with_reply_to(address(value, false)),
                "JMSType" => message.with_jms_type(value),
                "JMSDeliveryMode" => message.with_persistence(persistence(value).unwrap_or(true)),
                "JMSPriority" | "JMSTimeToLive" | "JMSExpiration" | "destination" | "type"
                | "body" | "" => message,
                name if is_control(name) => message,
                name => message.with_property(name, value.as_str()),
            };
        }
        Ok(message)
    }
}

/// The encoding that the media type of a form names, if any.
fn charset(media_type: &str) -> Result<Option<Charset>, HttpError> {
    let mut parameters = media_type.split(';').map(str::trim);
    let Some(label) = parameters.find_map(|it| it.strip_prefix("charset=")) else {
        return Ok(None);
    };
    let charset = Charset::for_label(label.trim_matches('"'));
    let charset = charset.filter(|it| it.is_ascii_compatible());
    charset.map(Some).ok_or_else(|| {
        HttpError::bad_request(format!(
            "the charset {label:.40} is not supported in a form: use UTF-8"
        ))
    })
}

/// Decodes a name or a value. Without a `charset`, it is UTF-8 or else ISO 8859-1.
fn decode(encoded: &[u8], charset: Option<Charset>) -> Result<String, HttpError> {
    let bytes = unescape(encoded);
    let Some(charset) = charset else {
        return Ok(
            String::from_utf8(bytes).unwrap_or_else(|error| utf8_or_latin1(error.as_bytes()))
        );
    };
    charset.decode(bytes).ok_or_else(|| {
        HttpError::bad_request("the form is not valid in the charset that its Content-Type names")
    })
}

/// Unlike `form_urlencoded::parse`, this keeps bytes that are not UTF-8.
fn unescape(encoded: &[u8]) -> Vec<u8> {
    let mut decoded = Vec::with_capacity(encoded.len());
    let mut rest = encoded;
    while let Some(at) = memchr::memchr(b'+', rest) {
        decoded.extend(percent_decode(&rest[..at]));
        decoded.push(b' ');
        rest = &rest[at + 1..];
    }
    decoded.extend(percent_decode(rest));
    decoded
}

/// The encoded names and values.
fn pairs(encoded: &[u8]) -> Result<impl Iterator<Item = (&[u8], &[u8])>, HttpError> {
    check_form(encoded)?;
    let pairs = encoded
        .split(|byte| *byte == b'&')
        .filter(|pair| !pair.is_empty());
    Ok(pairs.map(|pair| {
        let mut parts = pair.splitn(2, |byte| *byte == b'=');
        (
            parts.next().unwrap_or_default(),
            parts.next().unwrap_or_default(),
        )
    }))
}

/// JSON, XML or prose may contain a URL with a parameter such as `type`, but does not begin with a parameter's name.
fn is_form(content: &[u8]) -> Result<bool, HttpError> {
    let mut first_name = content.iter().take_while(|byte| !b"=&".contains(byte));
    Ok(
        first_name.all(|byte| byte.is_ascii_alphanumeric() || b"_-.$%+".contains(byte))
            && pairs(content)?
                .filter_map(|(name, _)| decode(name, None).ok())
                .any(|name| CONTROLS.contains(&name.as_str()) || name.starts_with("JMS")),
    )
}

fn add(
    parameters: &mut BTreeMap<String, String>,
    encoded: &[u8],
    charset: Option<Charset>,
) -> Result<(), HttpError> {
    for (name, value) in pairs(encoded)? {
        if let Entry::Vacant(entry) = parameters.entry(decode(name, charset)?) {
            entry.insert(decode(value, charset)?);
        }
    }
    if parameters.len() > PARAMETERS_MAX {
        return Err(too_many_parameters());
    }
    Ok(())
}

/// Whether the name or number of a JMS delivery mode asks for persistence. `None` if it is unknown.
pub(super) fn persistence(mode: &str) -> Option<bool> {
    match &*mode
        .trim()
        .to_ascii_lowercase()
        .replace(['_', '-', ' '], "")
    {
        "persistent" | "2" | "true" => Some(true),
        "nonpersistent" | "1" | "false" => Some(false),
        _ => None,
    }
}

/// An unknown scheme is left for the broker to refuse.
pub(super) fn address(written: &str, is_topic: bool) -> String {
    let written = &*replicamq_core::trim_address(written);
    match written.split_once("://") {
        Some(("queue" | "channel", name)) => format!("/queue/{name}"),
        Some(("topic", name)) => format!("/topic/{name}"),
        Some((kind @ ("temp-queue" | "temp-topic"), name)) => format!("/remote-{kind}/{name}"),
        Some((scheme, _)) if !scheme.contains(',') => written.to_owned(),
        _ if written.starts_with("/queue/") || written.starts_with("/topic/") => written.to_owned(),
        _ if is_topic => format!("/topic/{written}"),
        _ => format!("/queue/{written}"),
    }
}
