//! Encodes a stored message of any format for an AMQP consumer.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use replicamq_core::{
    BodyKind, Content, Delivery, MessageView, Primitive, PrimitiveList, PrimitiveMap, StoredFormat,
    header,
};
use replicamq_proto::store::v1::{BodyType, Message};

use super::activemq::{FOOTER_PREFIX, OriginalEncoding, is_marker};
use super::address::{amqp_address, type_code};
use super::amend::put_bare_properties;
use super::body::JMS_TYPES;
use super::id::Id;
use super::project::PROJECTED;
use super::sections::{
    ANNOTATIONS, APPLICATION_PROPERTIES, DATA, FOOTER, HEADER, PROPERTIES, SEQUENCE, Sections,
    VALUE, put_length,
};
use super::value::put_value;
use super::{
    ANNOTATION_PREFIX, CONTENT_ENCODING, CONTENT_TYPE, DELIVERY_TIME, DESTINATION_TYPE,
    MESSAGE_TYPE, OPTIONAL, PRIORITY_DEFAULT, PRIORITY_MAX, REPLY_TO_GROUP, REPLY_TO_TYPE,
    SCHEDULING, SERIALIZED_OBJECT, content_type,
};
use crate::amqp::types::{Items, Reader, Value, Writer, code};
use crate::duplicate_key::{DUPLICATE_KEY, RECEIVED_KEY};
use crate::plain::{self, Body, InflateLimit, Unreadable};
use crate::session::{Gap, Rendition, for_amqp, for_bytes};
use crate::transform;

/// Whether the body should be prepared off the node's thread, with [`Conversion::AMQP`].
pub(crate) fn is_laborious(message: &Message) -> bool {
    !is_native(message) && for_bytes(message).is_none() && transform::is_laborious(message)
}

fn is_native(message: &Message) -> bool {
    match MessageView::new(message).format() {
        StoredFormat::Amqp => true,
        StoredFormat::Stomp
        | StoredFormat::OpenWire
        | StoredFormat::Mqtt
        | StoredFormat::Unspecified
        | StoredFormat::Unknown => false,
    }
}

/// The settings of a delivery that depend on its link.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Options {
    pub(crate) limit: InflateLimit,
    /// A browser consumes nothing, so it gets an error property in place of a body that cannot be converted.
    pub(crate) is_browser: bool,
}

/// Appends the sections of a delivery. If its body is stored in chunks, the result says where they belong.
pub(crate) fn encode(
    delivery: &Delivery,
    prepared: Option<Body>,
    unix_ms: u64,
    options: Options,
    out: &mut BytesMut,
) -> Result<Option<Gap>, Unreadable> {
    let message = &*delivery.message;
    let rendition = for_amqp(message).filter(|_| prepared.is_none());
    let count = delivery.redeliveries.max(delivery.redelivered.into());
    let tail_bytes = if is_native(message) {
        let sections = Sections::parse(&message.envelope).unwrap_or_else(|_| Sections::empty());
        put_header(message, sections.header, count, unix_ms, out);
        put_native(message, &sections, rendition, out);
        sections.footer.len()
    } else {
        let body = match (prepared, rendition) {
            (Some(Body(made)), _) => made.map(Converted::Section),
            (None, Some(_)) => Ok(Converted::Payload(Cow::default())),
            (None, None) => convert(message, options.limit),
        };
        if let Err(reason) = body
            && !options.is_browser
        {
            return Err(reason);
        }
        put_header(message, Items::EMPTY, count, unix_ms, out);
        put_converted(message, body, rendition, out)
    };
    Ok(rendition.map(|(conversion, bytes)| Gap {
        message: Arc::clone(&delivery.message),
        conversion,
        bytes,
        tail_bytes,
    }))
}

/// Appends the first delivery of an AMQP message whose body is in memory.
pub(super) fn encode_native(
    message: &Message,
    sections: &Sections<'_>,
    unix_ms: u64,
    out: &mut BytesMut,
) {
    put_header(message, sections.header, 0, unix_ms, out);
    put_native(message, sections, None, out);
}

/// `sent` is the producer's header, whose priority may exceed the range of JMS. `count` is that of earlier deliveries.
fn put_header(
    message: &Message,
    mut sent: Items<'_>,
    count: u32,
    unix_ms: u64,
    out: &mut BytesMut,
) {
    let sent_priority: Option<u8> = sent.nth(1).and_then(|field| field.ok()?.integer());
    let stored = u8::try_from(message.priority).unwrap_or(PRIORITY_MAX);
    let priority = sent_priority.filter(|sent| stored == PRIORITY_MAX && *sent > stored);
    let priority = Some(priority.unwrap_or(stored)).filter(|it| *it != PRIORITY_DEFAULT);
    let ttl_ms =
        (message.expires_ms > 0).then(|| message.expires_ms.saturating_sub(unix_ms).max(1));
    let is_durable = MessageView::new(message).is_declared_persistent();
    Writer::new(out).composite(HEADER, |fields| {
        fields
            .optional(is_durable.then_some(true), Writer::bool)
            .optional(priority, Writer::ubyte)
            .optional(ttl_ms.and_then(|ms| ms.try_into().ok()), Writer::uint)
            .null()
            .optional((count > 0).then_some(count), Writer::uint);
    });
}

fn put_native(
    message: &Message,
    sections: &Sections<'_>,
    rendition: Option<Rendition>,
    out: &mut BytesMut,
) {
    out.reserve(message.envelope.len() + message.body.len());
    put_annotations(message, sections, out);
    put_bare_properties(message, sections, out);
    if let Some(payload) = sections.payload() {
        let length = rendition.map_or(message.body.len() as u64, |(_, length)| length);
        payload.put_head(length, out);
    }
    out.put_slice(&message.body);
    out.put_slice(sections.footer);
}

/// Whether a producer's annotation is withheld from consumers: a forged user name, or a schedule that would
/// apply again if the message were sent on. A delivery time has passed, and is `JMSDeliveryTime` to Qpid JMS.
fn is_withheld(name: &str) -> bool {
    name.strip_prefix(OPTIONAL) == Some(header::USER_ID)
        || name != DELIVERY_TIME && SCHEDULING.iter().any(|(annotation, _)| *annotation == name)
}

/// The producer's annotations, and the headers that the broker has added.
fn put_annotations(message: &Message, sections: &Sections<'_>, out: &mut BytesMut) {
    let headers = message.headers.iter();
    let added = headers.filter(|header| !PROJECTED.contains(&&*header.name));
    let mut entries = sections.annotations;
    if entries.remaining() == 0 && added.clone().next().is_none() {
        return;
    }
    Writer::new(out).described(ANNOTATIONS).map(|map| {
        while entries.remaining() > 0
            && let (Ok(key), Ok(value)) = (entries.raw_field(), entries.raw_field())
        {
            let name = Reader::new(key).value().ok().and_then(Value::text);
            let is_replaced = |name: &str| {
                let name = name.strip_prefix(OPTIONAL);
                added.clone().any(|header| name == Some(&header.name))
            };
            if !name.is_some_and(|name| is_withheld(name) || is_replaced(name)) {
                map.raw(key).raw(value);
            }
        }
        let mut seen = BTreeSet::new();
        for header in added.clone().filter(|header| seen.insert(&header.name)) {
            map.symbol(&[OPTIONAL, &header.name].concat());
            match numeric_header(message, &header.name) {
                Some(number) => put_simple(number, map),
                None => _ = map.string(&header.value),
            }
        }
    });
}

/// The value of a header that the broker stores as text, and that has a numeric type in ActiveMQ.
fn numeric_header<'a>(message: &'a Message, name: &str) -> Option<Primitive<'a>> {
    let text = || MessageView::new(message).header(name);
    let is_advisory = || message.destination.starts_with("/topic/ActiveMQ.Advisory.");
    match name {
        "originalExpiration" => text()?.parse().ok().map(Primitive::Long),
        "consumerCount" | "producerCount" | "discardedCount" if is_advisory() => {
            text()?.parse().ok().map(Primitive::Int)
        }
        _ => None,
    }
}

/// OpenWire encodes a null text as no content, or as the length -1.
fn is_null_text(message: &Message) -> bool {
    let Content::OpenWire { bytes, .. } = MessageView::new(message).content() else {
        return false;
    };
    message.external_body.is_none() && matches!(bytes, [] | [0xff, 0xff, 0xff, 0xff])
}

/// A body that is ready to be written.
enum Converted<'a> {
    /// A text or bytes.
    Payload(Cow<'a, [u8]>),
    /// A complete section.
    Section(Vec<u8>),
}

/// Returns the length of the footer.
fn put_converted(
    message: &Message,
    body: Result<Converted<'_>, Unreadable>,
    rendition: Option<Rendition>,
    out: &mut BytesMut,
) -> usize {
    let view = MessageView::new(message);
    let was_amqp = OriginalEncoding::of(message).is_some();
    // The first of several properties with one name counts, because an AMQP map must not repeat a key.
    let mut seen = BTreeSet::new();
    let is_simple =
        |value: &Primitive<'_>| !matches!(value, Primitive::Map(_) | Primitive::List(_));
    let mut properties: Vec<_> = view.properties().collect();
    properties.retain(|(name, value)| is_simple(value) && seen.insert(name.clone()));
    put_jms_annotations(message, &properties, was_amqp, out);
    put_properties(message, &properties, was_amqp, out);
    let footer = footer(&properties);
    let failure = body.as_ref().err().map(ToString::to_string);
    let added = [
        (header::ORIGINAL_DESTINATION, view.original_destination()),
        (transform::ERROR_HEADER, failure.as_deref()),
    ];
    properties.retain(|(name, _)| {
        let is_field = [CONTENT_TYPE, CONTENT_ENCODING, REPLY_TO_GROUP].contains(&&**name)
            || name == header::CONTENT_TYPE && !was_amqp;
        let is_replaced = name == RECEIVED_KEY
            || added
                .iter()
                .any(|(own, value)| own == name && value.is_some());
        !is_field && !is_marker(name) && !name.starts_with(ANNOTATION_PREFIX) && !is_replaced
    });
    if !properties.is_empty() || added.iter().any(|(_, value)| value.is_some()) {
        Writer::new(out)
            .described(APPLICATION_PROPERTIES)
            .map(|map| {
                for (name, value) in properties {
                    let value = numeric_header(message, &name).unwrap_or(value);
                    if name == DUPLICATE_KEY {
                        put_simple(value.clone(), map.string(RECEIVED_KEY));
                    }
                    put_simple(value, map.string(&name));
                }
                for (name, value) in added {
                    value.map(|value| map.string(name).string(value));
                }
            });
    }
    match body {
        Ok(Converted::Payload(bytes)) => {
            let length = rendition.map_or(bytes.len() as u64, |(_, length)| length);
            put_payload_head(message, length, out);
            out.put_slice(&bytes);
        }
        Ok(Converted::Section(section)) => out.put_slice(&section),
        Err(_) => drop(Writer::new(out).described(VALUE).null()),
    }
    out.put_slice(&footer);
    footer.len()
}

/// The footer that ActiveMQ has turned into properties, or nothing.
fn footer(properties: &Properties<'_>) -> BytesMut {
    let entries = properties.iter().filter_map(|(name, value)| {
        Some((
            name.strip_prefix(FOOTER_PREFIX)
                .filter(|it| it.is_ascii())?,
            value,
        ))
    });
    let mut out = BytesMut::new();
    if entries.clone().next().is_some() {
        Writer::new(&mut out).described(FOOTER).map(|map| {
            entries.for_each(|(name, value)| put_simple(value.clone(), map.symbol(name)));
        });
    }
    out
}

fn put_simple(value: Primitive<'_>, out: &mut Writer<'_>) {
    put_value(value, out).expect("only maps and lists can be malformed");
}

type Properties<'a> = [(Cow<'a, str>, Primitive<'a>)];

/// `was_amqp`: ActiveMQ has converted the message from AMQP, so only its producer can declare a type.
fn put_jms_annotations(
    message: &Message,
    properties: &Properties<'_>,
    was_amqp: bool,
    out: &mut BytesMut,
) {
    let view = MessageView::new(message);
    let body_type = match view.body_kind() {
        BodyKind::Empty => BodyType::Empty,
        BodyKind::Text if plain::is_utf8_text(message) => BodyType::Text,
        BodyKind::Text | BodyKind::Bytes => BodyType::Bytes,
        BodyKind::Map => BodyType::Map,
        BodyKind::Stream => BodyType::Stream,
        BodyKind::Object => BodyType::Object,
        BodyKind::Blob => BodyType::Text,
    };
    let message_type = (0..)
        .zip(JMS_TYPES)
        .find(|(_, it)| *it == body_type && !was_amqp);
    let own = [
        (MESSAGE_TYPE, message_type.map(|(code, _)| code)),
        (DESTINATION_TYPE, Some(type_code(&message.destination))),
        (REPLY_TO_TYPE, view.reply_to().map(type_code)),
    ];
    Writer::new(out).described(ANNOTATIONS).map(|map| {
        for (name, code) in own {
            code.map(|code: u8| map.symbol(name).byte(code.cast_signed()));
        }
        for (name, value) in properties {
            if let Some(name) = name.strip_prefix(ANNOTATION_PREFIX)
                && name.is_ascii()
                && !is_withheld(name)
                && (own.iter().all(|(own, _)| *own != name) || was_amqp && name == MESSAGE_TYPE)
            {
                put_simple(value.clone(), map.symbol(name));
            }
        }
    });
}

fn put_properties(
    message: &Message,
    properties: &Properties<'_>,
    was_amqp: bool,
    out: &mut BytesMut,
) {
    let view = MessageView::new(message);
    let property = |name: &str| plain::text(&properties.iter().find(|(key, _)| key == name)?.1);
    let time = |unix_ms: u64| (unix_ms > 0).then(|| unix_ms.try_into().unwrap_or(i64::MAX));
    let media_type = match view.body_kind() {
        BodyKind::Object => Some(SERIALIZED_OBJECT.into()),
        _ if was_amqp => property(CONTENT_TYPE),
        _ => content_type(view),
    };
    let (encoding, reply_group) = (property(CONTENT_ENCODING), property(REPLY_TO_GROUP));
    let sequence = view.group_sequence().and_then(|it| i32::try_from(it).ok());
    let put_id = |id: Option<&str>, fields: &mut Writer<'_>| match id {
        Some(id) => Id::parse(id).write(fields),
        None => drop(fields.null()),
    };
    Writer::new(out).composite(PROPERTIES, |fields| {
        put_id(Some(&*message.id).filter(|id| !id.is_empty()), fields);
        fields
            .optional(view.user_id().map(str::as_bytes), Writer::binary)
            .string(&amqp_address(&message.destination))
            .optional(view.jms_type(), Writer::string)
            .optional(view.reply_to().map(amqp_address).as_deref(), Writer::string);
        put_id(view.correlation_id(), fields);
        // A symbol is ASCII.
        fields
            .optional(
                media_type.as_deref().filter(|it| it.is_ascii()),
                Writer::symbol,
            )
            .optional(
                encoding.as_deref().filter(|it| it.is_ascii()),
                Writer::symbol,
            )
            .optional(time(message.expires_ms), Writer::timestamp)
            .optional(time(message.timestamp_ms), Writer::timestamp)
            .optional(view.group_id(), Writer::string)
            .optional(sequence.map(i32::cast_unsigned), Writer::uint)
            .optional(reply_group.as_deref(), Writer::string);
    });
}

/// A text is a string in an amqp-value section, and anything else a data section, unless ActiveMQ has recorded another.
fn put_payload_head(message: &Message, length: u64, out: &mut BytesMut) {
    let (section, format) = match OriginalEncoding::of(message) {
        Some(OriginalEncoding::Data) => (DATA, code::BINARY8),
        _ if plain::is_utf8_text(message) => (VALUE, code::STRING8),
        Some(OriginalEncoding::Binary) => (VALUE, code::BINARY8),
        _ => (DATA, code::BINARY8),
    };
    Writer::new(out).described(section);
    put_length(format, length, out);
}

fn convert(message: &Message, limit: InflateLimit) -> Result<Converted<'_>, Unreadable> {
    let view = MessageView::new(message);
    let original = OriginalEncoding::of(message);
    let section = |value: Primitive<'_>| {
        let is_list = matches!(value, Primitive::List(_));
        let is_sequence = is_list && original == Some(OriginalEncoding::Sequence);
        let (code, mut out) = (if is_sequence { SEQUENCE } else { VALUE }, BytesMut::new());
        put_value(value, Writer::new(&mut out).described(code))?;
        Ok(Converted::Section(out.into()))
    };
    let is_empty = message.external_body.is_none() && message.body.is_empty();
    match view.body_kind() {
        _ if is_empty && original == Some(OriginalEncoding::Absent) => {
            Ok(Converted::Section(Vec::new()))
        }
        BodyKind::Empty => section(Primitive::Null),
        BodyKind::Text if is_null_text(message) => section(Primitive::Null),
        BodyKind::Text | BodyKind::Bytes => plain::body(message, limit).map(Converted::Payload),
        BodyKind::Object => transform::content(message, limit).map(Converted::Payload),
        BodyKind::Map => section(Primitive::Map(PrimitiveMap::new(&transform::content(
            message, limit,
        )?))),
        BodyKind::Stream => section(Primitive::List(PrimitiveList::stream(&transform::content(
            message, limit,
        )?))),
        BodyKind::Blob => {
            let url = view.header(header::BLOB_URL).unwrap_or_default();
            section(Primitive::Text(replicamq_core::Text(url.as_bytes())))
        }
    }
}

/// The body section for a message of another format, whose body is in memory.
pub(crate) fn body_section(message: &Message, limit: InflateLimit) -> Result<Vec<u8>, Unreadable> {
    match convert(message, limit)? {
        Converted::Section(section) => Ok(section),
        Converted::Payload(bytes) => {
            let mut head = BytesMut::new();
            put_payload_head(message, bytes.len() as u64, &mut head);
            let mut section = bytes.into_owned();
            section.reserve_exact(head.len());
            section.splice(..0, head);
            Ok(section)
        }
    }
}
