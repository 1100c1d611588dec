//! STOMP's `transformation` header: maps, string objects and advisories as JSON or XML, in the layout of
//! ActiveMQ (XStream and Jettison).
//!
//! Serialized Java objects are never deserialized. Only the encoding of a single string is recognized.

mod advisory;
mod element;
mod object;
mod parse;
mod render;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use replicamq_core::{Content, MessageView, Primitive, PrimitiveList, PrimitiveMap, StoredFormat};
use replicamq_proto::store::v1::{BodyType, Message};

use crate::plain::{self, InflateLimit, Unreadable};
use crate::{amqp, mqtt};

pub(crate) use parse::transform_sent;

pub(crate) const HEADER: &str = "transformation";

/// Says why a body was not transformed.
pub(crate) const ERROR_HEADER: &str = "transformation-error";

/// A SUBSCRIBE header of `replicamq receive` and `browse`. It asks for maps and streams as ordinary JSON,
/// for string objects as their text, and for [`BODY_TYPE_HEADER`] on every message.
pub const DESCRIBE_HEADER: &str = "replicamq.describe-body";

/// `text`, `bytes`, `map`, `stream`, `object` or `empty` if the frame has the whole content, and otherwise
/// `opaque-object`, `blob` or `unreadable`.
pub const BODY_TYPE_HEADER: &str = "replicamq.body-type";

/// Converting a larger body can take more than a millisecond.
pub(crate) const AT_ONCE_BYTES_MAX: usize = 4 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Syntax {
    Json,
    Xml,
}

/// What the name of a transformation says about the message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Subject {
    Any,
    Map,
    Object,
    Advisory,
}

const NAMES: [(&str, Subject, Syntax); 8] = [
    ("jms-json", Subject::Any, Syntax::Json),
    ("jms-xml", Subject::Any, Syntax::Xml),
    ("jms-map-json", Subject::Map, Syntax::Json),
    ("jms-map-xml", Subject::Map, Syntax::Xml),
    ("jms-object-json", Subject::Object, Syntax::Json),
    ("jms-object-xml", Subject::Object, Syntax::Xml),
    ("jms-advisory-json", Subject::Advisory, Syntax::Json),
    ("jms-advisory-xml", Subject::Advisory, Syntax::Xml),
];

/// A known value of the `transformation` header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Transformation {
    subject: Subject,
    syntax: Syntax,
}

impl Transformation {
    /// `None` for `jms-byte` and unknown names, which leave a message as it is.
    pub(crate) fn named(name: &str) -> Option<Self> {
        let found = NAMES.into_iter().find(|(known, ..)| *known == name);
        found.map(|(_, subject, syntax)| Self { subject, syntax })
    }

    fn name(self) -> Option<&'static str> {
        let is_own =
            |(_, subject, syntax): &(_, _, _)| (*subject, *syntax) == (self.subject, self.syntax);
        NAMES.into_iter().find(is_own).map(|(name, ..)| name)
    }
}

/// What a subscription asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wanted {
    Unspecified,
    Transformed(Transformation),
    /// See [`DESCRIBE_HEADER`].
    Described,
}

/// How the body of one delivery is converted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Conversion(Style);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Style {
    ActiveMq(Transformation),
    Described,
    Amqp,
    Mqtt,
}

impl Conversion {
    /// Maps and streams become ordinary JSON, and a string object its text.
    pub(crate) const DESCRIBED: Self = Self(Style::Described);
    /// The result is the body section of an AMQP message.
    pub(crate) const AMQP: Self = Self(Style::Amqp);
    /// The result is an MQTT payload.
    pub(crate) const MQTT: Self = Self(Style::Mqtt);

    /// The value of the delivery's `transformation` header, which replaces the producer's.
    pub(crate) fn name(self) -> Option<&'static str> {
        match self.0 {
            Style::ActiveMq(transformation) => transformation.name(),
            Style::Described | Style::Amqp | Style::Mqtt => None,
        }
    }
}

impl Wanted {
    /// `None` if the message is delivered as it is.
    pub(crate) fn conversion(self, message: &Message) -> Option<Conversion> {
        let subject = subject(message);
        let mut chosen = match (self, subject) {
            (Self::Described, Subject::Advisory) | (Self::Unspecified, _) => {
                default(message, subject)?
            }
            (Self::Described, _) => return Some(Conversion(Style::Described)),
            (Self::Transformed(_), _)
                if MessageView::new(message).body_type() == BodyType::Bytes =>
            {
                return None;
            }
            (Self::Transformed(transformation), _) => transformation,
        };
        if chosen.subject == Subject::Any {
            chosen.subject = subject;
        }
        Some(Conversion(Style::ActiveMq(chosen)))
    }
}

/// A message that a STOMP producer had transformed keeps its syntax. Advisories and replies to statistics
/// queries have ActiveMQ's defaults.
fn default(message: &Message, subject: Subject) -> Option<Transformation> {
    let syntax = match subject {
        Subject::Any => return None,
        Subject::Advisory => Syntax::Json,
        Subject::Map if is_typed_advisory(message) && header(message, HEADER).is_none() => {
            Syntax::Xml
        }
        Subject::Map | Subject::Object => return Transformation::named(header(message, HEADER)?),
    };
    Some(Transformation { subject, syntax })
}

fn subject(message: &Message) -> Subject {
    let view = MessageView::new(message);
    match (view.format(), view.body_type()) {
        (StoredFormat::OpenWire | StoredFormat::Amqp, BodyType::Map) => Subject::Map,
        (StoredFormat::OpenWire | StoredFormat::Amqp, BodyType::Object) => Subject::Object,
        // Clients always give their messages a body type.
        (StoredFormat::Stomp, BodyType::Unspecified)
            if message.body.is_empty() && is_typed_advisory(message) =>
        {
            Subject::Advisory
        }
        (
            StoredFormat::OpenWire
            | StoredFormat::Stomp
            | StoredFormat::Amqp
            | StoredFormat::Mqtt
            | StoredFormat::Unspecified
            | StoredFormat::Unknown,
            _,
        ) => Subject::Any,
    }
}

fn is_typed_advisory(message: &Message) -> bool {
    header(message, "type") == Some("Advisory")
}

fn header<'a>(message: &'a Message, name: &str) -> Option<&'a str> {
    MessageView::new(message).header(name)
}

/// Whether [`body`] may take long.
pub(crate) fn is_laborious(message: &Message) -> bool {
    let view = MessageView::new(message);
    let is_structured = matches!(
        view.body_type(),
        BodyType::Map | BodyType::Stream | BodyType::Object
    );
    let is_large = view.is_compressed()
        || message.external_body.is_some()
        || message.body.len() > AT_ONCE_BYTES_MAX;
    plain::is_laborious(message) || is_structured && is_large
}

/// The body of a MESSAGE frame.
pub(crate) fn body(
    message: &Message,
    conversion: Option<Conversion>,
    limit: InflateLimit,
) -> Result<Cow<'_, [u8]>, Unreadable> {
    let style = match conversion {
        None => return plain::body(message, limit),
        Some(Conversion::AMQP) => {
            return amqp::message::body_section(message, limit).map(Cow::Owned);
        }
        Some(Conversion::MQTT) => return mqtt::message::inline_payload(message, limit),
        Some(Conversion(style)) => style,
    };
    let view = MessageView::new(message);
    let is_stream = match view.content() {
        Content::OpenWire { .. } | Content::Amqp(_) => view.body_type() == BodyType::Stream,
        Content::Plain(_) => false,
    };
    let text = match (subject(message), style) {
        (Subject::Advisory, Style::ActiveMq(Transformation { syntax, .. })) => {
            advisory::element(message).render(syntax)
        }
        (Subject::Map, _) => {
            let content = content(message, limit)?;
            render::value(&Primitive::Map(PrimitiveMap::new(&content)), style, limit)?
        }
        (Subject::Object, _) => {
            let content = content(message, limit)?;
            match (object::string(&content)?, style) {
                (text, Style::Described | Style::Amqp | Style::Mqtt) => text
                    .map(|text| text.read().into_owned())
                    .unwrap_or_default(),
                (text, Style::ActiveMq(_)) => {
                    render::value(&text.map_or(Primitive::Null, Primitive::Text), style, limit)?
                }
            }
        }
        (Subject::Any, Style::Described) if is_stream => {
            let content = content(message, limit)?;
            render::value(
                &Primitive::List(PrimitiveList::stream(&content)),
                style,
                limit,
            )?
        }
        (Subject::Any | Subject::Advisory, _) => return plain::body(message, limit),
    };
    Ok(Cow::Owned(text.into_bytes()))
}

/// The decompressed body of a map, stream or object message.
pub(crate) fn content(message: &Message, limit: InflateLimit) -> Result<Cow<'_, [u8]>, Unreadable> {
    if message.external_body.is_some() {
        // The connection loads every body that is small enough to convert.
        return Err(Unreadable::TooLarge(limit.converted_bytes_max()));
    }
    let view = MessageView::new(message);
    match view.content() {
        Content::Amqp(sections) => Ok(amqp::message::decode_body(sections, view.body_type())),
        Content::OpenWire {
            bytes,
            is_compressed: true,
        } => plain::inflated(bytes, limit).map(Cow::Owned),
        Content::OpenWire { bytes, .. } | Content::Plain(bytes) => Ok(Cow::Borrowed(bytes)),
    }
}

/// The value of [`BODY_TYPE_HEADER`].
pub(crate) fn description(message: &Message, failure: Option<Unreadable>) -> &'static str {
    match (failure, MessageView::new(message).body_type()) {
        (Some(Unreadable::Opaque), _) => "opaque-object",
        (Some(_), _) => "unreadable",
        (None, BodyType::Text) => "text",
        (None, BodyType::Bytes | BodyType::Unspecified) => "bytes",
        (None, BodyType::Map) => "map",
        (None, BodyType::Stream) => "stream",
        (None, BodyType::Object) => "object",
        (None, BodyType::Blob) => "blob",
        (None, BodyType::Empty) => "empty",
    }
}
