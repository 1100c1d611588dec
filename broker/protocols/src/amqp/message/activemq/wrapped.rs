//! Turns ActiveMQ's wrapper into the stored form of the AMQP message inside it.
//!
//! `migrate` and bridges do that before a message is stored. A delivery does it for the wrappers that are in the store:
//! large ones from a bridge, those that a JMS client has passed on, and those of earlier releases.

use std::borrow::Cow;
use std::collections::BTreeSet;

use bytes::{BufMut, Bytes, BytesMut};
use replicamq_core::{
    Compatibility, MessageView, Primitive, PrimitiveMap, StoredFormat, Text, header,
};
use replicamq_proto::store::v1::{BodyType, Header, Message};
use thiserror::Error;

use super::{HAS_HEADER, HAS_PROPERTIES, MESSAGE_FORMAT, NATIVE, PREFIX, property};
use crate::amqp::message::sections::{APPLICATION_PROPERTIES, PROPERTIES, Sections};
use crate::amqp::message::{Invalid, project};
use crate::amqp::types::{Reader, Value, Writer};
use crate::openwire::{joined, without};
use crate::plain::{self, InflateLimit};
use crate::session::WHOLE_FRAME_BYTES_MAX;

/// Properties that ActiveMQ adds to a wrapper. An AMQP consumer sees them only as headers.
const ADDED_BY_BROKER: [&str; 3] = [DEAD_LETTER_CAUSE, "originalExpiration", "scheduledJobId"];
const DEAD_LETTER_CAUSE: &str = "dlqDeliveryFailureCause";

/// The position of `user-id` in the properties section.
const USER_FIELD: u32 = 1;

/// Why the AMQP message that ActiveMQ holds cannot be restored.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("it is marked as an AMQP message, but {0}")]
pub struct NotUnderstood(String);

/// Whether the body is an encoded AMQP message, by ActiveMQ's test in `AutoOutboundTransformer`.
pub fn is_wrapped(message: &Message) -> bool {
    let view = MessageView::new(message);
    view.format() == StoredFormat::OpenWire
        && view.body_type() == BodyType::Bytes
        && property(message, NATIVE)
            .is_some_and(|it| plain::text(&it).is_some_and(|it| it == "true"))
}

/// Whether a message is a wrapper whose body must first be read or inflated off the connection's thread.
pub(crate) fn is_slow_to_unwrap(message: &Message) -> bool {
    (message.external_body.is_some() || plain::is_slow_to_inflate(message)) && is_wrapped(message)
}

/// The memory that the body of a wrapper takes when it is unwrapped, or `usize::MAX` if that is not known yet.
pub fn unwrapped_bytes(wrapper: &Message) -> usize {
    let declared = wrapper.body.first_chunk().copied().map(u32::from_be_bytes);
    let bytes = match &wrapper.external_body {
        _ if wrapper.compressed => declared.map_or(u64::MAX, u64::from),
        Some(body) => body.length,
        None => wrapper.body.len() as u64,
    };
    bytes.try_into().unwrap_or(usize::MAX)
}

/// The AMQP message in a wrapper whose body is in memory, or `None` for a message that is no wrapper.
pub(crate) fn unwrap(
    wrapper: &Message,
    limit: InflateLimit,
) -> Result<Option<Message>, NotUnderstood> {
    let format = property(wrapper, MESSAGE_FORMAT).and_then(|it| plain::text(&it));
    if let Some(format) = format.filter(|format| format != "0") {
        let reason = format!("it has the unknown message format {format}");
        return Err(NotUnderstood(reason));
    }
    if !is_wrapped(wrapper) {
        return Ok(None);
    }
    let encoded = match plain::body(wrapper, limit) {
        Ok(Cow::Borrowed(bytes)) => wrapper.body.slice_ref(bytes),
        Ok(Cow::Owned(bytes)) => bytes.into(),
        Err(unreadable) => return Err(NotUnderstood(unreadable.to_string())),
    };
    let inner = parse(&encoded, wrapper).map_err(|invalid| NotUnderstood(invalid.to_string()))?;
    Ok(Some(merge(wrapper, inner)))
}

/// The message for a consumer, or `None` if it gets the stored one. A producer can build a wrapper, so the result
/// names no other user than the wrapper does.
pub fn unwrap_for_delivery(wrapper: &Message, limit: InflateLimit) -> Option<Message> {
    let mut message = unwrap(wrapper, limit).ok()??;
    message.envelope = without_other_users(&message)?;
    Some(message)
}

/// Like [`unwrap_for_delivery`], but `None` also for a wrapper that needs much time or memory.
pub fn unwrap_cheaply(wrapper: &Message) -> Option<Message> {
    let is_cheap = is_wrapped(wrapper) && !is_slow_to_unwrap(wrapper);
    is_cheap.then(|| unwrap_for_delivery(wrapper, InflateLimit::DEFAULT))?
}

/// Any schedule in the message has run already, or belongs to the wrapper's job.
fn parse(encoded: &Bytes, wrapper: &Message) -> Result<Message, Invalid> {
    let (target, sent_ms) = (Some(&*wrapper.destination), wrapper.timestamp_ms);
    let inner = project::send(encoded, false, target, sent_ms, Compatibility::ActiveMq)?.message;
    if inner.encoded_body && inner.body.len() > WHOLE_FRAME_BYTES_MAX {
        return Err(Invalid::TooLarge);
    }
    Ok(inner)
}

/// The wrapper decides what ActiveMQ may have changed, such as the expiration of a dead letter. It also keeps the id
/// and the timestamp, by which both brokers recognize the message.
fn merge(wrapper: &Message, inner: Message) -> Message {
    let view = MessageView::new(wrapper);
    let mut headers = wrapper.headers.clone();
    let is_missing = |it: &Header| it.name != header::USER_ID && view.header(&it.name).is_none();
    headers.extend(inner.headers.into_iter().filter(is_missing));
    for name in ADDED_BY_BROKER {
        let value = property(wrapper, name).and_then(|it| plain::text(&it));
        let value = value.filter(|_| view.header(name).is_none());
        headers.extend(value.map(|value| Header {
            name: name.to_owned(),
            value: value.into_owned(),
        }));
    }
    let own = PrimitiveMap::new(&inner.properties).map_while(Result::ok);
    let own: BTreeSet<_> = own.map(|(Text(name), _)| name).collect();
    let added = without(&wrapper.properties, |name| {
        own.contains(name.0)
            || name.0.starts_with(PREFIX.as_bytes())
            || ADDED_BY_BROKER.iter().any(|it| name == **it)
    });
    // The transformer `raw` reads nothing, so its wrapper has default values.
    let is_read = |marker| property(wrapper, marker) == Some(Primitive::Bool(true));
    let is_raw = !is_read(HAS_HEADER) && !is_read(HAS_PROPERTIES);
    let is_dead_letter = headers.iter().any(|it| it.name == DEAD_LETTER_CAUSE);
    let may_expire = is_raw && wrapper.expires_ms == 0 && !is_dead_letter;
    Message {
        priority: if is_raw {
            inner.priority
        } else {
            wrapper.priority
        },
        expires_ms: if may_expire {
            inner.expires_ms
        } else {
            wrapper.expires_ms
        },
        properties: joined(&added, &inner.properties),
        headers,
        format: inner.format,
        envelope: inner.envelope,
        body: inner.body,
        body_type: inner.body_type,
        encoded_body: inner.encoded_body,
        compressed: false,
        ..wrapper.clone()
    }
}

/// The envelope without a `user-id` or `JMSXUserID` that differs from the message's header.
fn without_other_users(message: &Message) -> Option<Bytes> {
    let user = MessageView::new(message).user_id();
    let is_other = |encoded: &[u8]| match Reader::new(encoded).value() {
        Ok(Value::Null) => false,
        Ok(Value::Binary(name)) => user.map(str::as_bytes) != Some(name),
        Ok(value) => user.is_none() || value.text() != user,
        Err(_) => true,
    };
    let sections = Sections::parse(&message.envelope).ok()?;
    let [transport, annotations, properties, application] = sections.leading;
    let mut out = BytesMut::from(transport);
    out.put_slice(annotations);
    let fields = || (0..).zip(sections.properties.raw_fields());
    let is_false_field = |(index, field): (u32, &[u8])| index == USER_FIELD && is_other(field);
    if fields().any(is_false_field) {
        Writer::new(&mut out).composite(PROPERTIES, |list| {
            for field in fields() {
                list.optional((!is_false_field(field)).then_some(field.1), Writer::raw);
            }
        });
    } else {
        out.put_slice(properties);
    }
    let encoded: Vec<_> = sections.application.raw_fields().collect();
    let (entries, _) = encoded.as_chunks();
    let is_false_entry = |[key, value]: &[&[u8]; 2]| {
        let name = Reader::new(key).value().ok().and_then(Value::text);
        name == Some(header::USER_ID) && is_other(value)
    };
    if entries.iter().any(is_false_entry) {
        let kept = entries.iter().filter(|entry| !is_false_entry(entry));
        let mut writer = Writer::new(&mut out);
        (writer.described(APPLICATION_PROPERTIES))
            .map(|map| kept.flatten().for_each(|it| _ = map.raw(it)));
    } else {
        out.put_slice(application);
    }
    out.put_slice(sections.body);
    out.put_slice(sections.footer);
    Some(out.freeze())
}
