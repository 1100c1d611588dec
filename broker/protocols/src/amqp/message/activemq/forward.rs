//! Gives an AMQP message the form that ActiveMQ's transformer `jms` would give it, for a bridge to ActiveMQ.
//!
//! ActiveMQ restores either form for its AMQP consumers, whichever transformer it has. Its other consumers can read only
//! the converted one, so a message is wrapped only if a conversion would change it.

use std::borrow::Cow;

use bytes::{BufMut, Bytes, BytesMut};
use replicamq_core::provenance::{identity, set_send_id};
use replicamq_core::{MessageView, Primitive, PrimitiveMap, PrimitiveWriter, StoredFormat, header};
use replicamq_proto::store::v1::{BodyType, Format, Header, Message};

use super::{
    FOOTER_PREFIX, HAS_HEADER, HAS_PROPERTIES, NATIVE, ORIGINAL_ENCODING, OriginalEncoding, PREFIX,
    has_amqp_properties, is_marker,
};
use crate::amqp::message::amend::delivered_id;
use crate::amqp::message::body::VALUES_MAX;
use crate::amqp::message::id::Id;
use crate::amqp::message::outgoing::encode_native;
use crate::amqp::message::sections::{DATA, SEQUENCE, Sections, VALUE, body_sections, entries};
use crate::amqp::message::value::{Budget, is_name, put_entries};
use crate::amqp::message::{ANNOTATION_PREFIX, CONTENT_TYPE, MESSAGE_TYPE, SCHEDULING};
use crate::amqp::types::{Items, Reader, Value};
use crate::openwire::{is_generated_id, joined, put_utf8_property, without};

/// Entries in a footer that become properties.
const FOOTER_ENTRIES_MAX: u32 = 100;

/// A message as a bridge sends it to ActiveMQ.
#[derive(Debug)]
pub(crate) struct Forwarded<'a> {
    pub(crate) message: Cow<'a, Message>,
    /// Whether its id is that of an AMQP producer. ActiveMQ keeps such an id as a text beside the send id.
    pub(crate) has_amqp_id: bool,
}

impl<'a> Forwarded<'a> {
    pub(crate) fn unchanged(message: &'a Message) -> Self {
        Self {
            message: Cow::Borrowed(message),
            has_amqp_id: false,
        }
    }

    /// The body must be in memory if the message [needs wrapping](needs_wrapping).
    pub(crate) fn to_activemq(message: &'a Message, unix_ms: u64) -> Self {
        let Some(sections) = sections_of(message) else {
            return Self::without_conversion(message);
        };
        let mut copy = message.clone();
        let encoding = exact_encoding(message, &sections);
        let is_wrapped = encoding.is_none() && message.external_body.is_none();
        if is_wrapped {
            let mut encoded = BytesMut::new();
            encode_native(message, &sections, unix_ms, &mut encoded);
            (copy.body, copy.encoded_body) = (encoded.freeze(), false);
            copy.set_format(Format::Openwire);
            copy.set_body_type(BodyType::Bytes);
        } else if encoding == Some(OriginalEncoding::Data) && is_changed_as_text(message) {
            copy.set_body_type(BodyType::Bytes);
        }
        copy.properties = joined(
            &as_standard_utf8(&without(&message.properties, |it| is_marker(&it.read()))),
            &markers(message, &sections, encoding, is_wrapped),
        );
        copy.headers.retain(|it| it.name != header::CONTENT_TYPE);
        let mut fields = sections.properties;
        if let Some(Ok(Value::Binary(name @ [_, ..]))) = fields.nth(1) {
            copy.headers.push(Header {
                name: header::USER_ID.to_owned(),
                value: String::from_utf8_lossy(name).into_owned(),
            });
        }
        let id = delivered_id(message, &sections);
        if let Some(id) = &id {
            set_send_id(&mut copy, identity(message));
            copy.id = id.to_correlation_id();
            copy.headers.retain(|it| it.name != header::ORIGINAL_ID);
        }
        Self {
            message: Cow::Owned(copy),
            has_amqp_id: id.is_some(),
        }
    }

    /// A JMS message that a transformer has made has the right form already, apart from the notation of its id.
    fn without_conversion(message: &'a Message) -> Self {
        if !has_amqp_properties(message) || is_generated_id(&message.id) {
            return Self::unchanged(message);
        }
        let mut copy = message.clone();
        set_send_id(&mut copy, identity(message));
        copy.id = Id::parse(&message.id).to_correlation_id();
        Self {
            message: Cow::Owned(copy),
            has_amqp_id: true,
        }
    }
}

/// Whether this is an AMQP message that a conversion to a JMS message would change.
pub(crate) fn needs_wrapping(message: &Message) -> bool {
    sections_of(message).is_some_and(|sections| exact_encoding(message, &sections).is_none())
}

fn sections_of(message: &Message) -> Option<Sections<'_>> {
    let is_amqp = MessageView::new(message).format() == StoredFormat::Amqp;
    is_amqp.then(|| Sections::parse(&message.envelope).ok())?
}

/// `None` if ActiveMQ could not restore the message from a JMS message.
fn exact_encoding(message: &Message, sections: &Sections<'_>) -> Option<OriginalEncoding> {
    let is_schedule = |name: &str| SCHEDULING.iter().any(|(it, _)| *it == name);
    let is_application = |name: &str, value| !name.starts_with(PREFIX) && is_property(value);
    let footer = sections.footer_entries();
    let fits = all_entries(sections.application, is_application)
        && all_entries(sections.annotations, |name, it| {
            is_schedule(name) || is_property(it)
        })
        && footer.remaining() <= 2 * FOOTER_ENTRIES_MAX
        && all_entries(footer, |_, value| is_property(value));
    if !fits {
        return None;
    }
    match sections.payload() {
        Some(payload) if payload.section == DATA => Some(OriginalEncoding::Data),
        Some(payload) if !payload.is_string() => Some(OriginalEncoding::Binary),
        Some(_) => (message.body_type() == BodyType::Text).then_some(OriginalEncoding::String),
        None => encoded_body_encoding(message),
    }
}

fn encoded_body_encoding(message: &Message) -> Option<OriginalEncoding> {
    let mut all = body_sections(&message.body);
    let Some((section, encoded)) = all.next() else {
        return Some(OriginalEncoding::Absent);
    };
    let is_stream = |mut items: Items<'_>| all_values(&mut items) && all.clone().next().is_none();
    match (
        section,
        message.body_type(),
        Reader::new(encoded).value().ok()?,
    ) {
        (DATA, ..) => Some(OriginalEncoding::Data),
        (VALUE, _, Value::Null) => Some(OriginalEncoding::Null),
        (VALUE, BodyType::Map, Value::Map(map)) if is_exact_map(map, true) => {
            Some(OriginalEncoding::Map)
        }
        (VALUE, BodyType::Stream, Value::List(items)) if is_stream(items) => {
            Some(OriginalEncoding::List)
        }
        (SEQUENCE, BodyType::Stream, Value::List(items)) if is_stream(items) => {
            Some(OriginalEncoding::Sequence)
        }
        _ => None,
    }
}

/// Whether JMS has the type of this value.
fn is_simple(value: Value<'_>) -> bool {
    match value {
        Value::Char(character) => character <= '\u{ffff}',
        _ => matches!(
            value,
            Value::Null
                | Value::Bool(_)
                | Value::Byte(_)
                | Value::Short(_)
                | Value::Int(_)
                | Value::Long(_)
                | Value::Float(_)
                | Value::Double(_)
                | Value::String(_)
        ),
    }
}

fn all_values(items: &mut Items<'_>) -> bool {
    items.all(|item| item.is_ok_and(is_simple))
}

/// ActiveMQ also converts a symbol and an unsigned number, which keep their value.
fn is_property(value: Value<'_>) -> bool {
    is_simple(value) || value.text().is_some() || value.integer::<i64>().is_some()
}

/// Whether every key of a map can be the end of a property's name, and every entry passes the test.
fn all_entries<'a>(mut map: Items<'a>, test: impl Fn(&str, Value<'a>) -> bool) -> bool {
    let passes = |(key, value): (Value<'a>, Value<'a>)| {
        let is_short = |name: &&str| is_name(&[ANNOTATION_PREFIX, name].concat());
        (key.text().filter(is_short)).is_some_and(|name| test(name, value))
    };
    std::iter::from_fn(|| map.entry().transpose()).all(|entry| entry.is_ok_and(passes))
}

/// ActiveMQ copies the strings of a map in Java's encoding, and restores binaries only at the top level.
fn is_exact_map(mut map: Items<'_>, is_top_level: bool) -> bool {
    fn is_exact(value: Value<'_>, is_top_level: bool) -> bool {
        match value {
            Value::String(text) => !differs_in_java(text.as_bytes()),
            Value::Binary(_) => is_top_level,
            Value::Map(map) => is_exact_map(map, false),
            Value::List(mut items) => items.all(|it| it.is_ok_and(|it| is_exact(it, false))),
            other => is_simple(other),
        }
    }
    // The budget limits the depth of the recursion.
    (!is_top_level || Budget(VALUES_MAX).admits(Value::Map(map)))
        && std::iter::from_fn(|| map.entry().transpose()).all(
            |entry| matches!(entry, Ok((Value::String(_), value)) if is_exact(value, is_top_level)),
        )
}

/// Whether UTF-8 has a NUL or a character above U+FFFF, which Java encodes differently.
fn differs_in_java(text: &[u8]) -> bool {
    text.iter().any(|byte| matches!(byte, 0 | 0xf0..))
}

/// ActiveMQ copies a text into a data section in Java's encoding.
fn is_changed_as_text(message: &Message) -> bool {
    message.body_type() == BodyType::Text
        && match &message.external_body {
            Some(body) => !body.is_utf8 || body.converted_length != body.length,
            None => differs_in_java(&message.body),
        }
}

/// ActiveMQ reads the value of a short string property as standard UTF-8, although it writes Java's.
fn as_standard_utf8(properties: &Bytes) -> Bytes {
    let (mut recoded, mut names) = (BytesMut::from(&[0; 4][..]), Vec::new());
    for (name, value) in PrimitiveMap::new(properties).map_while(Result::ok) {
        if let Primitive::Text(text) = value
            && let Cow::Owned(text) = text.read()
            && put_utf8_property(&name.read(), &text, &mut recoded)
        {
            names.push(name);
        }
    }
    (&mut recoded[..]).put_uint(names.len() as u64, 4);
    joined(&without(properties, |name| names.contains(&name)), &recoded)
}

/// The properties from which ActiveMQ restores the parts that JMS lacks.
fn markers(
    message: &Message,
    sections: &Sections<'_>,
    encoding: Option<OriginalEncoding>,
    is_wrapped: bool,
) -> Bytes {
    let content_type = MessageView::new(message).header(header::CONTENT_TYPE);
    let fixed = [
        (HAS_HEADER, Some(Value::Bool(true))),
        (HAS_PROPERTIES, Some(Value::Bool(true))),
        (NATIVE, is_wrapped.then_some(Value::Bool(true))),
        (
            ORIGINAL_ENCODING,
            encoding.map(|it| Value::Short(it as i16)),
        ),
        (CONTENT_TYPE, content_type.map(Value::String)),
    ];
    let fixed = (fixed.into_iter()).filter_map(|(name, value)| Some((name.to_owned(), value?)));
    let mut all: Vec<_> = fixed.collect();
    if encoding.is_some() {
        let declared = sections.annotation(MESSAGE_TYPE);
        all.extend(declared.map(|it| ([ANNOTATION_PREFIX, MESSAGE_TYPE].concat(), it)));
        let footer = entries(sections.footer_entries());
        all.extend(footer.map(|(name, value)| ([FOOTER_PREFIX, name].concat(), value)));
    }
    let mut map = PrimitiveWriter::new(all.len());
    put_entries(all.into_iter(), &mut map);
    map.finish()
}
