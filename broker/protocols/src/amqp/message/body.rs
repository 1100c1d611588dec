//! The JMS message type of an AMQP body, and its content for consumers of other protocols.

use std::borrow::Cow;

use replicamq_core::PrimitiveWriter;
use replicamq_proto::store::v1::BodyType;

use super::SERIALIZED_OBJECT;
use super::sections::{DATA, Payload, VALUE, body_sections, entries};
use super::value::{Budget, elements, put_entries, put_primitive, scalar_text};
use crate::amqp::types::{Reader, Value};

/// Values in a body that is converted to a map or a stream, including nested ones.
pub(super) const VALUES_MAX: usize = 1_000_000;

/// The JMS message types, in the order of their codes in `x-opt-jms-msg-type`.
pub(super) const JMS_TYPES: [BodyType; 6] = [
    BodyType::Empty,
    BodyType::Object,
    BodyType::Map,
    BodyType::Bytes,
    BodyType::Stream,
    BodyType::Text,
];

/// The type of a body of one string or binary. `declared` is the type in the JMS mapping's annotation.
pub(super) fn payload_type(
    payload: &Payload<'_>,
    content_type: Option<&str>,
    declared: Option<BodyType>,
) -> BodyType {
    let is_text = match declared {
        Some(declared) => declared == BodyType::Text,
        None => content_type.is_some_and(is_utf8_media_type),
    };
    if payload.is_string() || payload.section == DATA && is_text {
        BodyType::Text
    } else if content_type == Some(SERIALIZED_OBJECT) {
        BodyType::Object
    } else {
        BodyType::Bytes
    }
}

fn is_utf8_media_type(content_type: &str) -> bool {
    let content_type = content_type.to_ascii_lowercase();
    let mut parts = content_type.split(';').map(str::trim);
    let is_text = match parts.next().and_then(|name| name.split_once('/')) {
        Some(("text", _)) => true,
        Some(("application", subtype)) => {
            let suffix = subtype.rsplit('+').next().unwrap_or_default();
            matches!(
                suffix,
                "json" | "xml" | "xml-dtd" | "javascript" | "ecmascript"
            )
        }
        _ => false,
    };
    let mut charsets = parts.filter_map(|part| part.strip_prefix("charset="));
    is_text && charsets.all(|name| matches!(name.trim_matches('"'), "utf-8" | "utf8" | "us-ascii"))
}

/// The type of any other body. One that JMS cannot express counts as bytes, and keeps its AMQP encoding.
pub(super) fn encoded_type(body: &[u8], declared: Option<BodyType>) -> BodyType {
    let mut budget = Budget(VALUES_MAX);
    let mut admits = |encoded| {
        Reader::new(encoded)
            .value()
            .is_ok_and(|it| budget.admits(it))
    };
    match body_sections(body).next() {
        None => declared.unwrap_or(BodyType::Empty),
        Some((DATA, _)) => BodyType::Bytes,
        Some(_) if !body_sections(body).all(|(_, encoded)| admits(encoded)) => BodyType::Bytes,
        Some((VALUE, encoded)) => match value_of(encoded) {
            Value::Null => declared.unwrap_or(BodyType::Text),
            Value::Map(_) => BodyType::Map,
            Value::List(_) | Value::Array(_) => BodyType::Stream,
            other if scalar_text(other).is_some() => BodyType::Text,
            _ => BodyType::Bytes,
        },
        Some(_) => BodyType::Stream,
    }
}

/// The content of an `encoded_body`: a map or stream as OpenWire has it, or else the text or the bytes.
pub(crate) fn decode_body(body: &[u8], body_type: BodyType) -> Cow<'_, [u8]> {
    let Some((section, first)) = body_sections(body).next() else {
        return Cow::default();
    };
    if section == DATA {
        return joined_data(body).into();
    }
    let values = body_sections(body).map(|(_, encoded)| value_of(encoded));
    // A bridge passes on a body type that was determined elsewhere, so the limits are checked again.
    let is_admitted = || {
        let mut budget = Budget(VALUES_MAX);
        values.clone().all(|value| budget.admits(value))
    };
    match (body_type, value_of(first)) {
        (_, Value::Null) if section == VALUE && first.len() == 1 => Cow::default(),
        (BodyType::Map, Value::Map(map)) if is_admitted() => {
            let mut out = PrimitiveWriter::new(map.remaining() as usize / 2);
            put_entries(entries(map), &mut out);
            Vec::from(out.finish()).into()
        }
        (BodyType::Stream, _) if is_admitted() => {
            let mut out = PrimitiveWriter::new(0);
            let items = values.clone().flat_map(elements).flatten();
            items.for_each(|item| put_primitive(item, &mut out));
            // A stream has no count.
            Vec::from(out.finish().slice(size_of::<i32>()..)).into()
        }
        (BodyType::Text, value) => scalar_text(value)
            .unwrap_or_default()
            .as_bytes()
            .to_vec()
            .into(),
        (BodyType::Bytes, _) => body.into(),
        _ => Cow::default(),
    }
}

/// The concatenated contents of data sections.
pub(super) fn joined_data(body: &[u8]) -> Vec<u8> {
    let mut joined = Vec::with_capacity(body.len());
    for (_, encoded) in body_sections(body) {
        if let Value::Binary(bytes) = value_of(encoded) {
            joined.extend_from_slice(bytes);
        }
    }
    joined
}

/// The value without any descriptors of the application; null if it is malformed.
fn value_of(encoded: &[u8]) -> Value<'_> {
    let mut value = Reader::new(encoded).value();
    while let Ok(Value::Described(described)) = value {
        value = described.value();
    }
    value.unwrap_or(Value::Null)
}
