//! The properties and payload of a stored message of any format, for an MQTT consumer.

use std::borrow::Cow;

use bytes::{BufMut, BytesMut};
use replicamq_core::{BodyKind, MessageView, StoredFormat, header};
use replicamq_proto::store::v1::Message;

use super::block::{self, Property};
use super::{QOS, RETAIN, RETAINED, printable};
use crate::amqp::message::id::Id;
use crate::amqp::message::{SERIALIZED_OBJECT, content_type};
use crate::mqtt::topic;
use crate::plain::{self, Body, InflateLimit, Unreadable};
use crate::session::for_bytes;
use crate::transform::{self, Conversion};

/// The headers that repeat a part of an MQTT message's property block. The broker added any other.
const PROJECTED: [&str; 5] = [
    header::CONTENT_TYPE,
    header::REPLY_TO,
    header::CORRELATION_ID,
    header::GROUP_ID,
    header::GROUP_SEQUENCE,
];

/// The payload of a delivery.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Payload<'a> {
    Inline(Cow<'a, [u8]>),
    /// It is stored in chunks: their conversion, and the length after it.
    External(replicamq_core::Conversion, u64),
}

/// Whether the payload should be prepared off the node's thread, with [`Conversion::MQTT`].
pub(crate) fn is_laborious(message: &Message) -> bool {
    for_bytes(message).is_none() && transform::is_laborious(message)
}

/// Fails if the body cannot be decompressed or converted.
pub(crate) fn payload(
    message: &Message,
    prepared: Option<Body>,
    limit: InflateLimit,
) -> Result<Payload<'_>, Unreadable> {
    Ok(match (prepared, for_bytes(message)) {
        (Some(Body(made)), _) => Payload::Inline(made?.into()),
        (None, Some((conversion, length))) => Payload::External(conversion, length),
        (None, None) => Payload::Inline(inline_payload(message, limit)?),
    })
}

/// The payload of a message whose body is in memory.
pub(crate) fn inline_payload(
    message: &Message,
    limit: InflateLimit,
) -> Result<Cow<'_, [u8]>, Unreadable> {
    let view = MessageView::new(message);
    match view.body_kind() {
        BodyKind::Empty => Ok(Cow::default()),
        BodyKind::Text | BodyKind::Bytes => plain::body(message, limit),
        BodyKind::Map | BodyKind::Stream => {
            transform::body(message, Some(Conversion::DESCRIBED), limit)
        }
        BodyKind::Object => transform::content(message, limit),
        BodyKind::Blob => Ok(view
            .header(header::BLOB_URL)
            .unwrap_or_default()
            .as_bytes()
            .into()),
    }
}

/// Appends the MQTT 5 properties, except for a topic alias and subscription identifiers.
pub(crate) fn put_properties(message: &Message, unix_ms: u64, out: &mut BytesMut) {
    if message.expires_ms > 0 {
        let seconds = message.expires_ms.saturating_sub(unix_ms).div_ceil(1000);
        out.put_u8(block::EXPIRY);
        out.put_u32(seconds.max(1).try_into().unwrap_or(u32::MAX));
    }
    match MessageView::new(message).format() {
        StoredFormat::Mqtt => put_native(message, out),
        StoredFormat::Stomp
        | StoredFormat::OpenWire
        | StoredFormat::Amqp
        | StoredFormat::Unspecified
        | StoredFormat::Unknown => put_converted(message, out),
    }
}

fn put_native(message: &Message, out: &mut BytesMut) {
    let headers = message.headers.iter();
    let added = headers.filter(|header| !PROJECTED.contains(&&*header.name));
    for (property, encoded) in block::parse(&message.envelope).map_while(Result::ok) {
        let is_forwarded = match property {
            Property::Expiry(_) | Property::WillDelay(_) | Property::TopicAlias => false,
            Property::User(name, _) => {
                name != header::USER_ID && added.clone().all(|header| header.name != name)
            }
            Property::IsText(_)
            | Property::ContentType(_)
            | Property::ResponseTopic(_)
            | Property::CorrelationData(_) => true,
        };
        if is_forwarded {
            out.put_slice(encoded);
        }
    }
    for header in added {
        put_user(&header.name, &header.value, out);
    }
}

fn put_converted(message: &Message, out: &mut BytesMut) {
    let view = MessageView::new(message);
    let is_json = matches!(view.body_kind(), BodyKind::Map | BodyKind::Stream);
    if is_json || plain::is_utf8_text(message) {
        out.put_slice(&[block::PAYLOAD_FORMAT, 1]);
    }
    let media_type = if is_json {
        Some("application/json".into())
    } else if view.body_kind() == BodyKind::Object {
        Some(SERIALIZED_OBJECT.into())
    } else {
        content_type(view)
    };
    if let Some(name) = media_type {
        put(block::CONTENT_TYPE, &[clean(&name).as_bytes()], out);
    }
    if let Some(name) = view.reply_to().map(topic::name).filter(|it| !it.is_empty()) {
        put(block::RESPONSE_TOPIC, &[clean(&name).as_bytes()], out);
    }
    if let Some(id) = view.correlation_id() {
        put(block::CORRELATION_DATA, &[&correlation_data(id)], out);
    }
    for (name, value) in view.properties() {
        match (&*name, plain::text(&value)) {
            (header::CONTENT_TYPE | QOS | RETAIN | RETAINED, _) | (_, None) => {}
            (name, Some(value)) => put_user(name, &value, out),
        }
    }
    for (name, value) in [
        ("JMSType", view.jms_type()),
        (header::GROUP_ID, view.group_id()),
        (header::GROUP_SEQUENCE, view.header(header::GROUP_SEQUENCE)),
        (header::USER_ID, view.user_id()),
        (header::ORIGINAL_DESTINATION, view.original_destination()),
    ] {
        if let Some(value) = value {
            put_user(name, value, out);
        }
    }
}

/// The inverse of [`super::correlation_id`], so that a responder's copy of the data yields the same id again.
fn correlation_data(id: &str) -> Cow<'_, [u8]> {
    match Id::parse(id) {
        Id::Binary(data) if printable(&data).is_none() => data,
        _ => id.as_bytes().into(),
    }
}

fn put_user(name: &str, value: &str, out: &mut BytesMut) {
    put(
        block::USER,
        &[clean(name).as_bytes(), clean(value).as_bytes()],
        out,
    );
}

/// Appends a property of strings or binaries, unless one is too long for MQTT.
fn put(id: u8, values: &[&[u8]], out: &mut BytesMut) {
    if values.iter().all(|it| u16::try_from(it.len()).is_ok()) {
        out.put_u8(id);
        for value in values {
            out.put_uint(value.len() as u64, 2);
            out.put_slice(value);
        }
    }
}

/// Replaces control characters and non-characters, for which a client may close its connection (section 1.5.4).
fn clean(text: &str) -> Cow<'_, str> {
    let is_forbidden = |it: char| {
        it.is_control() || matches!(it, '\u{fdd0}'..='\u{fdef}') || u32::from(it) & 0xfffe == 0xfffe
    };
    if text.contains(is_forbidden) {
        text.replace(is_forbidden, " ").into()
    } else {
        text.into()
    }
}
