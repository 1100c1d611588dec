//! A stored message for who knows nothing but texts and octets: STOMP has no types.
//!
//! A JMS message's properties become headers, as in ActiveMQ (`LegacyFrameTranslator`). ActiveMQ drops the body
//! of a map, stream or object. Here the first two become JSON, and an object stays serialized.

use std::borrow::Cow;
use std::fmt::{Debug, LowerExp};

use miniz_oxide::inflate::{TINFLStatus, decompress_to_vec_zlib_with_limit};
use replicamq_core::{BodyKind, Content, MESSAGE_BYTES_MAX, MessageView, Primitive, Text};
use replicamq_proto::store::v1::{BodyType, Message};
use thiserror::Error;

use crate::amqp;
use crate::transform::{self, Conversion};

/// What stands before the octets of a text, and before those of deflated octets: how many they are.
const LENGTH_BYTES: usize = 4;

/// A deflated body of this length is inflated at once: it comes to 1 MiB at most.
const AT_ONCE_BYTES_MAX: usize = 1024;

/// The largest size to which a compressed body is inflated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InflateLimit(pub usize);

impl InflateLimit {
    /// The default of ActiveMQ's `maxInflatedDataSize`.
    pub const DEFAULT: Self = Self(100 << 20);

    /// The largest JSON or XML text. A low limit does not restrict bodies that were never compressed.
    pub(crate) fn converted_bytes_max(self) -> usize {
        self.0.max(MESSAGE_BYTES_MAX)
    }

    /// The largest stored body that is loaded for a conversion. Compression makes random data slightly larger.
    pub fn stored_bytes_max(self) -> u64 {
        self.converted_bytes_max() as u64 + (1 << 20)
    }
}

/// The body of a message, made beforehand.
#[derive(Debug)]
pub struct Body(pub(crate) Result<Vec<u8>, Unreadable>);

impl Body {
    /// May take a tenth of a second.
    #[cfg(test)]
    pub(crate) fn of(message: &Message) -> Self {
        Self::converted(message, None)
    }

    /// The same, with the conversion that a subscription asks for.
    #[cfg(test)]
    pub(crate) fn converted(message: &Message, conversion: Option<Conversion>) -> Self {
        Self::within(message, conversion, InflateLimit::DEFAULT)
    }

    /// The same, with a configured limit.
    pub fn within(message: &Message, conversion: Option<Conversion>, limit: InflateLimit) -> Self {
        Self(transform::body(message, conversion, limit).map(Cow::into_owned))
    }

    /// The memory that it takes.
    pub fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, Vec::len)
    }
}

/// Whether [`body`] may take long.
pub(crate) fn is_laborious(message: &Message) -> bool {
    if message.encoded_body {
        return message.external_body.is_some()
            || message.body.len() > transform::AT_ONCE_BYTES_MAX;
    }
    is_slow_to_inflate(message) || amqp::message::activemq::is_slow_to_unwrap(message)
}

pub(crate) fn is_slow_to_inflate(message: &Message) -> bool {
    MessageView::new(message).is_compressed()
        && (message.body.len() > AT_ONCE_BYTES_MAX || message.external_body.is_some())
}

/// What its producer wrote cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(crate) enum Unreadable {
    #[error("the body does not match its declared message type")]
    Malformed,
    #[error("the body cannot be decompressed")]
    Compressed,
    #[error(
        "the body is a serialized Java object other than a string, which the broker does not deserialize"
    )]
    Opaque,
    #[error(
        "the body is larger than {0} bytes when decompressed or converted: raise inflated_bytes_max"
    )]
    TooLarge(usize),
}

/// What its application added to the message of a JMS client, as texts. Octets, maps and lists are left out.
pub(crate) fn properties(message: &Message) -> impl Iterator<Item = (Cow<'_, str>, Cow<'_, str>)> {
    let properties = MessageView::new(message).typed_properties();
    properties.filter_map(|(name, value)| Some((name.read(), text(&value)?)))
}

/// The body, inflated if it has to be.
pub(crate) fn body(message: &Message, limit: InflateLimit) -> Result<Cow<'_, [u8]>, Unreadable> {
    let view = MessageView::new(message);
    let (bytes, is_compressed) = match view.content() {
        Content::Plain(bytes) => return Ok(Cow::Borrowed(bytes)),
        Content::Amqp(_) if matches!(view.body_type(), BodyType::Map | BodyType::Stream) => {
            return transform::body(message, Some(Conversion::DESCRIBED), limit);
        }
        Content::Amqp(sections) => {
            return Ok(amqp::message::decode_body(sections, view.body_type()));
        }
        Content::OpenWire {
            bytes,
            is_compressed,
        } => (bytes, is_compressed),
    };
    match view.body_type() {
        BodyType::Bytes | BodyType::Text if message.external_body.is_some() => {
            Err(Unreadable::TooLarge(limit.0))
        }
        BodyType::Bytes if is_compressed => octets(bytes, limit),
        BodyType::Bytes => Ok(Cow::Borrowed(bytes)),
        BodyType::Text if is_compressed => {
            let mut content = inflated_behind(LENGTH_BYTES, bytes, limit)?;
            let length = match characters(&content)? {
                Cow::Borrowed(text) => text.len(),
                Cow::Owned(text) => return Ok(Cow::Owned(text)),
            };
            // A copy would double the memory that a large text takes.
            content.drain(..LENGTH_BYTES.min(content.len()));
            content.truncate(length);
            Ok(Cow::Owned(content))
        }
        BodyType::Text => characters(bytes),
        BodyType::Map | BodyType::Stream => {
            transform::body(message, Some(Conversion::DESCRIBED), limit)
        }
        BodyType::Object => transform::content(message, limit),
        BodyType::Unspecified | BodyType::Blob | BodyType::Empty => Ok(Cow::Borrowed(&[])),
    }
}

/// Whether the message is a text whose [`body`] is valid UTF-8. A STOMP text need not be.
pub(crate) fn is_utf8_text(message: &Message) -> bool {
    let view = MessageView::new(message);
    view.body_kind() == BodyKind::Text
        && match (view.content(), &message.external_body) {
            _ if view.is_compressed() => true,
            (_, Some(external)) => external.is_utf8,
            (Content::Plain(bytes), None) => str::from_utf8(bytes).is_ok(),
            (Content::OpenWire { .. } | Content::Amqp(_), None) => true,
        }
}

/// Deflated octets. Clients deflate what lies behind them in their memory, too.
fn octets(body: &[u8], limit: InflateLimit) -> Result<Cow<'_, [u8]>, Unreadable> {
    let Some((length, deflated)) = body.split_first_chunk() else {
        return empty(body);
    };
    let length = length_of(*length).ok_or(Unreadable::Malformed)?;
    if length > limit.0 {
        return Err(Unreadable::TooLarge(limit.0));
    }
    // One more byte lets the decoder reach the checksum of a body without padding.
    let mut octets = inflate_up_to(deflated, length + 1)?;
    if octets.len() < length {
        return Err(Unreadable::Malformed);
    }
    octets.truncate(length);
    Ok(Cow::Owned(octets))
}

/// A length, and so many octets of Java's UTF-8. Null has no octets, or a length of -1.
fn characters(content: &[u8]) -> Result<Cow<'_, [u8]>, Unreadable> {
    let Some((length, text)) = content.split_first_chunk() else {
        return empty(content);
    };
    if *length == [0xff; LENGTH_BYTES] {
        return Ok(Cow::Borrowed(&[]));
    }
    let text = length_of(*length).and_then(|length| text.get(..length));
    Ok(match Text(text.ok_or(Unreadable::Malformed)?).read() {
        Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
        Cow::Owned(text) => Cow::Owned(text.into_bytes()),
    })
}

fn empty(rest: &[u8]) -> Result<Cow<'_, [u8]>, Unreadable> {
    rest.is_empty()
        .then_some(Cow::Borrowed(rest))
        .ok_or(Unreadable::Malformed)
}

fn length_of(bytes: [u8; LENGTH_BYTES]) -> Option<usize> {
    usize::try_from(i32::from_be_bytes(bytes)).ok()
}

pub(crate) fn inflated(deflated: &[u8], limit: InflateLimit) -> Result<Vec<u8>, Unreadable> {
    inflated_behind(0, deflated, limit)
}

/// The first `prefix_bytes` of the result do not count towards the limit.
fn inflated_behind(
    prefix_bytes: usize,
    deflated: &[u8],
    limit: InflateLimit,
) -> Result<Vec<u8>, Unreadable> {
    let bytes_max = prefix_bytes + limit.0;
    let content = inflate_up_to(deflated, bytes_max + 1)?;
    if content.len() > bytes_max {
        return Err(Unreadable::TooLarge(limit.0));
    }
    Ok(content)
}

/// Ignores any content after the first `bytes_max` bytes.
fn inflate_up_to(deflated: &[u8], bytes_max: usize) -> Result<Vec<u8>, Unreadable> {
    if deflated.is_empty() {
        return Ok(Vec::new());
    }
    match decompress_to_vec_zlib_with_limit(deflated, bytes_max) {
        Ok(content) => Ok(content),
        Err(error) if error.status == TINFLStatus::HasMoreOutput => Ok(error.output),
        Err(_) => Err(Unreadable::Compressed),
    }
}

/// A value as Java writes it. Null is none, as are octets, maps and lists.
pub(crate) fn text<'a>(value: &Primitive<'a>) -> Option<Cow<'a, str>> {
    Some(match *value {
        Primitive::Text(text) => text.read(),
        Primitive::Bool(truth) => truth.to_string().into(),
        Primitive::Byte(number) => number.to_string().into(),
        Primitive::Short(number) => number.to_string().into(),
        Primitive::Int(number) => number.to_string().into(),
        Primitive::Long(number) => number.to_string().into(),
        Primitive::Double(number) => decimal(number).into(),
        Primitive::Float(number) => decimal(number).into(),
        Primitive::Char(unit) => {
            let character = char::from_u32(unit.into());
            let character = character.unwrap_or(char::REPLACEMENT_CHARACTER);
            character.to_string().into()
        }
        Primitive::Null | Primitive::Bytes(_) | Primitive::Map(_) | Primitive::List(_) => {
            return None;
        }
    })
}

/// As `Double.toString` has it: 0.001, 1.0, 1.0E7.
fn decimal<N: Copy + Debug + LowerExp + Into<f64>>(number: N) -> String {
    let size = number.into().abs();
    if size.is_infinite() {
        return format!("{number:?}").replace("inf", "Infinity");
    }
    if size == 0.0 || size.is_nan() || (1e-3..1e7).contains(&size) {
        return format!("{number:?}");
    }
    let exact = format!("{number:e}");
    let (digits, exponent) = exact.split_once('e').unwrap_or((&exact, "0"));
    let point = if digits.contains('.') { "" } else { ".0" };
    format!("{digits}{point}E{exponent}")
}

#[cfg(test)]
mod tests;
