//! Messages in the shapes of ActiveMQ's browse operations, and the message of `sendTextMessage`.

use std::time::{Duration, SystemTime};

use prost::Message;
use replicamq::host::{AdminError, AdminHandle, budget};
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;
use serde_json::{Map, Value, json};

use super::Answer;
use super::failure::Failure;
use super::operations::Arguments;
use super::request::text_of;
use crate::legacy::{form, uri_of};

/// ActiveMQ's default `maxBrowsePageSize`. Consoles such as hawtio browse queues of any depth, and rely on this limit.
const MESSAGES_DEFAULT: usize = 400;

/// The most to which a policy raises that. The JSON value of an empty message takes about 4 KiB.
const MESSAGES_MAX: usize = 10_000;

/// Longer bodies are cut.
const BODY_BYTES_MAX: u32 = 1 << 20;

/// Once the messages have the first size, further bodies are cut to the second. At twice the first, browsing fails.
const BROWSED_BYTES_MAX: usize = 16 << 20;
const SHORT_BODY_BYTES: u32 = 1 << 10;

/// The bytes that all bodies of `browseMessages` may have as arrays of numbers, which take 32 times the memory.
const CONTENT_BYTES_MAX: usize = 2 << 20;

/// The length of `BodyPreview`.
const PREVIEW_BYTES: usize = 255;

/// The last second that has a year of four digits.
const TIME_MAX: Duration = Duration::from_secs(253_402_300_799);

/// The field for each type of property.
const TYPED_PROPERTIES: [(&str, &str); 8] = [
    ("string", "StringProperties"),
    ("boolean", "BooleanProperties"),
    ("byte", "ByteProperties"),
    ("short", "ShortProperties"),
    ("int", "IntProperties"),
    ("long", "LongProperties"),
    ("float", "FloatProperties"),
    ("double", "DoubleProperties"),
];

#[derive(Debug, Clone, Copy)]
pub(super) enum Shape {
    /// A list of JMX composites.
    Composites,
    /// The same by message id, without bodies.
    Table,
    /// The first composite, or null.
    Single,
    /// A list of Java message objects.
    Objects,
}

/// The kind of object that is browsed.
#[derive(Debug, Clone, Copy)]
pub(super) enum Holder<'a> {
    /// With the most messages to list.
    Queue(usize),
    Topic,
    /// With its client id.
    Durable(&'a str),
}

impl Holder<'_> {
    /// As in ActiveMQ, the policy for a queue's browsers can raise the limit.
    pub(super) fn queue(status: Option<&wire::DestinationStatus>) -> Self {
        let statistics = status.and_then(|one| one.statistics.as_ref());
        let policy = statistics.map_or(0, |own| own.browse_max);
        let limit = usize::try_from(policy).unwrap_or(MESSAGES_MAX);
        Self::Queue(limit.clamp(MESSAGES_DEFAULT, MESSAGES_MAX))
    }
}

/// The state of a walk through the messages of a [`Holder`].
struct Pages<'a> {
    holder: Holder<'a>,
    request: wire::BrowseRequest,
    /// Replaces the position in `request` for a durable subscription.
    durable_from: String,
    is_done: bool,
}

impl Pages<'_> {
    async fn next(&mut self, admin: &AdminHandle) -> Result<Vec<wire::MessageDetail>, AdminError> {
        let request = self.request.clone();
        let page = match self.holder {
            Holder::Queue(_) => admin.browse(request).await?,
            Holder::Topic => {
                let (page, client_id) = (Some(request), None);
                let request = wire::BrowseTopicRequest { page, client_id };
                admin.browse_topic(request).await?
            }
            Holder::Durable(client_id) => {
                let request = wire::BrowseDurableRequest {
                    client_id: client_id.to_owned(),
                    name: request.queue,
                    selector: request.selector,
                    from: std::mem::take(&mut self.durable_from),
                    limit: request.limit,
                    body_bytes_max: request.body_bytes_max,
                };
                let page = admin.browse_durable(request).await?;
                (self.is_done, self.durable_from) = (page.next.is_empty(), page.next);
                let messages = page.messages.into_iter();
                return Ok(messages.filter_map(|one| one.message).collect());
            }
        };
        (self.is_done, self.request.from) = (page.is_done, page.next);
        Ok(page.messages)
    }

    /// Reads until it has `count` messages, or all.
    async fn take(
        mut self,
        admin: &AdminHandle,
        count: usize,
    ) -> Result<Vec<wire::MessageDetail>, Failure> {
        let (mut messages, mut bytes) = (Vec::new(), 0);
        while !self.is_done && messages.len() < count {
            if bytes >= 2 * BROWSED_BYTES_MAX {
                return Err(Failure::invalid(
                    "the headers of these messages are too large for one response: browse with a selector",
                ));
            }
            if bytes >= BROWSED_BYTES_MAX {
                self.request.body_bytes_max = self.request.body_bytes_max.min(SHORT_BODY_BYTES);
            }
            if messages.len() > MESSAGES_DEFAULT {
                budget::reserve_response(usize::MAX).await;
            }
            self.request.limit = (count - messages.len()).try_into().unwrap_or(u32::MAX);
            let page = self.next(admin).await?;
            bytes += page.iter().map(Message::encoded_len).sum::<usize>();
            messages.extend(page);
        }
        Ok(messages)
    }
}

pub(super) async fn browse(
    admin: &AdminHandle,
    holder: Holder<'_>,
    name: String,
    selector: String,
    shape: Shape,
) -> Result<Answer, Failure> {
    let is_table = matches!(shape, Shape::Table);
    let pages = Pages {
        holder,
        request: wire::BrowseRequest {
            queue: name,
            selector,
            body_bytes_max: if is_table { 0 } else { BODY_BYTES_MAX },
            ..Default::default()
        },
        durable_from: String::new(),
        is_done: false,
    };
    let limit = match holder {
        Holder::Queue(limit) => limit,
        Holder::Topic | Holder::Durable(_) => MESSAGES_DEFAULT,
    };
    // One message beyond the limit proves that the list is truncated.
    let count = match shape {
        Shape::Single => 1,
        Shape::Composites | Shape::Table | Shape::Objects => limit + 1,
    };
    let mut messages = pages.take(admin, count).await?;
    let is_truncated = messages.len() > limit;
    messages.truncate(limit);
    for message in messages.iter_mut().filter(|_| is_table) {
        message.body = None;
    }
    let mut free = CONTENT_BYTES_MAX;
    let value = match shape {
        Shape::Composites => messages.iter().map(composite).collect(),
        Shape::Table => messages
            .iter()
            .map(|one| (&one.id, composite(one)))
            .collect(),
        Shape::Single => messages.first().map(composite).unwrap_or_default(),
        Shape::Objects => messages.iter().map(|one| object(one, &mut free)).collect(),
    };
    Ok(Answer {
        value,
        is_truncated,
    })
}

pub(super) fn or_null(text: &str) -> Value {
    Some(text).filter(|text| !text.is_empty()).into()
}

pub(super) fn iso_time(ms: u64) -> String {
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(ms).min(TIME_MAX);
    humantime::format_rfc3339_seconds(time).to_string()
}

fn composite(message: &wire::MessageDetail) -> Value {
    let mut fields = json!({
        "JMSMessageID": message.id,
        "JMSDestination": uri_of(&message.destination),
        "JMSDeliveryMode": if is_declared_persistent(message) { "PERSISTENT" } else { "NON-PERSISTENT" },
        "JMSPriority": message.priority,
        "JMSTimestamp": iso_time(message.timestamp_ms),
        "JMSExpiration": message.expires_ms,
        "JMSRedelivered": message.redeliveries > 0,
        "JMSCorrelationID": or_null(&message.correlation_id),
        "JMSReplyTo": or_null(&uri_of(&message.reply_to)),
        "JMSType": or_null(&message.jms_type),
        "JMSXGroupID": or_null(&message.group_id),
        "JMSXGroupSeq": message.group_sequence,
        "JMSXUserID": or_null(&message.user_id),
        "OriginalDestination": or_null(&uri_of(&message.original_destination)),
        "BrokerPath": "null",
        "PropertiesText": java_text(&message.properties),
    });
    for (kind, field) in TYPED_PROPERTIES {
        fields[field] = typed(message.properties.iter().filter(|one| type_of(one) == kind));
    }
    let Some(body) = &message.body else {
        return fields;
    };
    match &*body.kind {
        "text" => fields["Text"] = text(body),
        "map" => fields["ContentMap"] = java_text(&body.entries).into(),
        "bytes" => {
            fields["BodyLength"] = body.length.into();
            fields["BodyPreview"] = signed(&body.data[..body.data.len().min(PREVIEW_BYTES)]);
        }
        _ => {}
    }
    if body.is_truncated {
        fields["BodyTruncated"] = true.into();
    }
    fields
}

/// `free` is the remaining allowance for bodies of bytes.
fn object(message: &wire::MessageDetail, free: &mut usize) -> Value {
    let mut fields = json!({
        "jMSMessageID": message.id,
        "persistent": is_declared_persistent(message),
        "priority": message.priority,
        "timestamp": message.timestamp_ms,
        "expiration": message.expires_ms,
        "redeliveryCounter": message.redeliveries,
        "correlationId": or_null(&message.correlation_id),
        "type": or_null(&message.jms_type),
        "groupID": or_null(&message.group_id),
        "userID": or_null(&message.user_id),
        "properties": typed(message.properties.iter()),
    });
    let Some(body) = &message.body else {
        return fields;
    };
    let data = &body.data[..body.data.len().min(*free)];
    *free -= data.len();
    match &*body.kind {
        "text" => fields["text"] = text(body),
        "map" => fields["contentMap"] = typed(body.entries.iter()),
        _ => fields["content"] = json!({"offset": 0, "length": data.len(), "data": signed(data)}),
    }
    if body.is_truncated || data.len() < body.data.len() {
        fields["bodyTruncated"] = true.into();
    }
    fields
}

/// Null if the caller may not see it.
fn text(body: &wire::Body) -> Value {
    if body.is_truncated {
        or_null(&body.text)
    } else {
        json!(body.text)
    }
}

fn signed(bytes: &[u8]) -> Value {
    bytes.iter().map(|byte| byte.cast_signed()).collect()
}

fn type_of(property: &wire::Property) -> &str {
    if property.r#type.is_empty() {
        "string"
    } else {
        &property.r#type
    }
}

fn typed<'a>(properties: impl Iterator<Item = &'a wire::Property>) -> Value {
    let entry = |one: &'a wire::Property| {
        let is_text = matches!(type_of(one), "string" | "char" | "bytes");
        let parsed = serde_json::from_str(&one.value).ok().filter(|_| !is_text);
        (&one.name, parsed.unwrap_or_else(|| json!(one.value)))
    };
    properties.map(entry).collect()
}

fn is_declared_persistent(message: &wire::MessageDetail) -> bool {
    message.persistent && !message.implicitly_persistent
}

/// The text of a Java map.
fn java_text(entries: &[wire::Property]) -> String {
    let entries: Vec<_> = entries
        .iter()
        .map(|one| format!("{}={}", one.name, one.value))
        .collect();
    format!("{{{}}}", entries.join(", "))
}

/// Without a delivery mode, the message is stored, but consumers see it as non-persistent, as in ActiveMQ.
/// It is sent as the user of the request, whatever the arguments `user` and `password` are.
pub(super) fn to_send(
    to: wire::DestinationRequest,
    arguments: &Arguments,
) -> Result<wire::SendRequest, Failure> {
    let (headers, text) = content(arguments);
    let body = wire::Body {
        kind: "text".to_owned(),
        text,
        ..Default::default()
    };
    let mut send = wire::SendRequest {
        kind: to.kind,
        name: to.name,
        body: Some(body),
        implicitly_persistent: true,
        ..Default::default()
    };
    for (name, value) in &headers {
        let text = text_of(value);
        let number = || {
            text.parse::<u64>()
                .map_err(|_| Failure::not_a_number(&text))
        };
        match &**name {
            "JMSDeliveryMode" => {
                send.persistent = form::persistence(&text);
                send.implicitly_persistent = send.persistent.is_none();
            }
            "JMSPriority" => send.priority = Some(u32::try_from(number()?).unwrap_or(u32::MAX)),
            "JMSExpiration" if number()? > 0 => {
                send.time_to_live_ms = number()?.saturating_sub(clock::unix_ms()).max(1);
            }
            "JMSExpiration" => {}
            "JMSCorrelationID" => send.correlation_id = text,
            "JMSReplyTo" => send.reply_to = form::address(&text, false),
            "JMSType" => send.jms_type = text,
            "JMSXGroupID" => send.group_id = text,
            _ => send.properties.push(wire::Property {
                name: name.clone(),
                r#type: java_type(value).to_owned(),
                value: text,
            }),
        }
    }
    Ok(send)
}

/// The headers and body, which `sendTextMessageWithProperties` takes as one list of `name=value` pairs.
fn content(arguments: &Arguments) -> (Map<String, Value>, String) {
    let Some(pairs) = arguments.get("properties").and_then(Value::as_str) else {
        let headers = arguments.get("headers").and_then(Value::as_object);
        return (headers.cloned().unwrap_or_default(), arguments.text("body"));
    };
    // ActiveMQ takes a regular expression, so scripts escape a delimiter such as `|`.
    let delimiter = arguments.text("delimiter").replace('\\', "");
    let mut headers: Map<_, _> = pairs
        .split(if delimiter.is_empty() {
            ","
        } else {
            &delimiter
        })
        .filter_map(|pair| pair.split_once('='))
        .filter(|(name, value)| !value.is_empty() && !matches!(*name, "username" | "password"))
        .map(|(name, value)| (name.to_owned(), value.into()))
        .collect();
    let body = headers.remove("body");
    (headers, body.as_ref().map(text_of).unwrap_or_default())
}

fn java_type(value: &Value) -> &'static str {
    match value {
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_i64() => "long",
        Value::Number(_) => "double",
        _ => "string",
    }
}
