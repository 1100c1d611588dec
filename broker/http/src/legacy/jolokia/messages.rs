//! Messages in the shapes of ActiveMQ's browse operations, and the message of `sendTextMessage`.

use std::time::{Duration, SystemTime};

use prost::Message;
use replicamq::host::AdminHandle;
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;
use serde_json::{Map, Value, json};

use super::failure::Failure;
use super::operations::Arguments;
use super::request::text_of;
use crate::legacy::{form, uri_of};

/// ActiveMQ's `maxBrowsePageSize`.
const MESSAGES_MAX: u32 = 400;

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
    Queue,
    /// With the client id of a durable subscription.
    Topic(Option<&'a String>),
}

pub(super) async fn browse(
    admin: &AdminHandle,
    holder: Holder<'_>,
    name: String,
    selector: String,
    shape: Shape,
) -> Result<Value, Failure> {
    let is_table = matches!(shape, Shape::Table);
    let mut request = wire::BrowseRequest {
        queue: name,
        selector,
        from: 0,
        limit: if matches!(shape, Shape::Single) {
            1
        } else {
            MESSAGES_MAX
        },
        body_bytes_max: if is_table { 0 } else { BODY_BYTES_MAX },
    };
    let (mut messages, mut bytes) = (Vec::new(), 0);
    while request.limit > 0 {
        if bytes >= 2 * BROWSED_BYTES_MAX {
            return Err(Failure::invalid(
                "the headers of these messages are too large for one response: browse with a selector",
            ));
        }
        if bytes >= BROWSED_BYTES_MAX {
            request.body_bytes_max = request.body_bytes_max.min(SHORT_BODY_BYTES);
        }
        let page = match holder {
            Holder::Queue => admin.browse(request.clone()).await?,
            Holder::Topic(client_id) => {
                let (page, client_id) = (Some(request.clone()), client_id.cloned());
                admin
                    .browse_topic(wire::BrowseTopicRequest { page, client_id })
                    .await?
            }
        };
        bytes += page.encoded_len();
        let count = u32::try_from(page.messages.len()).unwrap_or(u32::MAX);
        request.limit = if page.is_done {
            0
        } else {
            request.limit.saturating_sub(count)
        };
        request.from = page.next;
        messages.extend(page.messages);
    }
    for message in messages.iter_mut().filter(|_| is_table) {
        message.body = None;
    }
    let mut free = CONTENT_BYTES_MAX;
    Ok(match shape {
        Shape::Composites => messages.iter().map(composite).collect(),
        Shape::Table => messages
            .iter()
            .map(|one| (&one.id, composite(one)))
            .collect(),
        Shape::Single => messages.first().map(composite).unwrap_or_default(),
        Shape::Objects => messages.iter().map(|one| object(one, &mut free)).collect(),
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
        "JMSDeliveryMode": if message.persistent { "PERSISTENT" } else { "NON-PERSISTENT" },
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
        "persistent": message.persistent,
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

/// The text of a Java map.
fn java_text(entries: &[wire::Property]) -> String {
    let entries: Vec<_> = entries
        .iter()
        .map(|one| format!("{}={}", one.name, one.value))
        .collect();
    format!("{{{}}}", entries.join(", "))
}

/// As in ActiveMQ, the message is not persistent unless its headers say so. It is sent as the user of the request,
/// whatever the arguments `user` and `password` are.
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
        persistent: Some(false),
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
                send.persistent = Some(form::is_persistent(&text) || text == "true");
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
