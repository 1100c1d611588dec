//! Format-independent access to a stored message.
//!
//! [`StoredFormat::of`] is the only code that reads `Message::format`. It has no wildcard arm, and neither
//! has any match on [`StoredFormat`] or [`Content`], so the compiler lists the work that a new format needs.

use std::borrow::Cow;

use replicamq_proto::store::v1::{BodyType, Format, Message};

use super::header::{self, header};
use super::primitive::{Primitive, PrimitiveMap, Text};
use super::survey::Encoding;

#[cfg(test)]
mod tests;

/// The format of a stored message's properties and body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoredFormat {
    /// String headers, and the body as the application wrote it.
    Stomp,
    /// Typed properties in a primitive map, and an OpenWire `content` as the body.
    OpenWire,
    /// An AMQP message in `envelope` and `body`. Its fields are repeated as in [`Self::OpenWire`].
    Amqp,
    /// An MQTT payload, with its property block in `envelope`. The properties are repeated as in
    /// [`Self::OpenWire`].
    Mqtt,
    /// No session created the message. Its headers and body are read like those of [`Self::Stomp`].
    Unspecified,
    /// An unrecognized format number. A new format also raises the keyspace format, so only a
    /// corrupt record has one. Its body is delivered as uninterpreted bytes, and its headers as usual.
    Unknown,
}

impl StoredFormat {
    #[inline]
    fn of(message: &Message) -> Self {
        match Format::try_from(message.format) {
            Ok(Format::Stomp) => Self::Stomp,
            Ok(Format::Openwire) => Self::OpenWire,
            Ok(Format::Amqp) => Self::Amqp,
            Ok(Format::Mqtt) => Self::Mqtt,
            Ok(Format::Unspecified) => Self::Unspecified,
            Err(prost::UnknownEnumValue(_)) => Self::Unknown,
        }
    }
}

/// The JMS message type that a consumer sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BodyKind {
    /// A `Message` without a body.
    Empty,
    /// A `TextMessage`.
    Text,
    /// A `BytesMessage`.
    Bytes,
    /// A `MapMessage`.
    Map,
    /// A `StreamMessage`.
    Stream,
    /// An `ObjectMessage`.
    Object,
    /// ActiveMQ's `BlobMessage`, whose headers hold the URL of its data.
    Blob,
}

/// The stored bytes of a body, by encoding. They are empty if the body is stored in chunks; the variant
/// then describes the chunks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content<'a> {
    /// The application's bytes. A text is normally UTF-8.
    Plain(&'a [u8]),
    /// The `content` field of an OpenWire message, whose layout depends on the body type.
    OpenWire {
        /// The field as the producer sent it.
        bytes: &'a [u8],
        /// Whether the producer deflated it.
        is_compressed: bool,
    },
    /// AMQP body sections that hold anything but one string or binary. They are never stored in chunks.
    Amqp(&'a [u8]),
}

/// The result of a lookup by name. A header stays a `str`, so that a selector need not validate it again.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Property<'a> {
    Header(&'a str),
    Typed(Primitive<'a>),
}

/// A borrowed view of a stored message in any format. Creating one parses and allocates nothing.
///
/// If a header occurs more than once, the first occurrence counts. A STOMP client may set a JMS header
/// field by its JMS name, such as `JMSType`; the STOMP name takes precedence.
#[derive(Debug, Clone, Copy)]
pub struct MessageView<'a> {
    message: &'a Message,
    format: StoredFormat,
}

impl<'a> MessageView<'a> {
    /// Views a message.
    #[inline]
    pub fn new(message: &'a Message) -> Self {
        let format = StoredFormat::of(message);
        Self { message, format }
    }

    /// The stored format. Match on it without a wildcard.
    #[inline]
    pub fn format(self) -> StoredFormat {
        self.format
    }

    /// Whether the sender or a policy asked for persistence. This is the delivery mode that consumers see.
    #[inline]
    pub fn is_declared_persistent(self) -> bool {
        self.message.persistent && !self.message.implicitly_persistent
    }

    /// The value of any header, whether it holds a JMS header field or a property.
    #[inline]
    pub fn header(self, name: &str) -> Option<&'a str> {
        header(self.message, name)
    }

    #[inline]
    fn either(self, stomp: &str, jms: &str) -> Option<&'a str> {
        self.header(stomp).or_else(|| self.header(jms))
    }

    /// `JMSCorrelationID`.
    #[inline]
    pub fn correlation_id(self) -> Option<&'a str> {
        self.either(header::CORRELATION_ID, header::JMS_CORRELATION_ID)
    }

    /// `JMSReplyTo`, as an address such as `/queue/replies`. A STOMP producer may write any text.
    #[inline]
    pub fn reply_to(self) -> Option<&'a str> {
        self.either(header::REPLY_TO, header::JMS_REPLY_TO)
    }

    /// `JMSType`.
    #[inline]
    pub fn jms_type(self) -> Option<&'a str> {
        self.either(header::TYPE, header::JMS_TYPE)
    }

    /// `JMSXUserID`.
    #[inline]
    pub fn user_id(self) -> Option<&'a str> {
        self.header(header::USER_ID)
    }

    /// `JMSXGroupID`.
    #[inline]
    pub fn group_id(self) -> Option<&'a str> {
        self.header(header::GROUP_ID)
    }

    /// `JMSXGroupSeq`, if it is a number.
    #[inline]
    pub fn group_sequence(self) -> Option<i64> {
        self.header(header::GROUP_SEQUENCE)?.trim().parse().ok()
    }

    /// The address to which a moved message, such as a dead letter, was first sent.
    #[inline]
    pub fn original_destination(self) -> Option<&'a str> {
        self.header(header::ORIGINAL_DESTINATION)
    }

    /// Whether a header of this name holds a header field of this message rather than a property.
    #[inline]
    pub fn is_field(self, name: &str) -> bool {
        header::FIELDS.contains(&name)
            || self.body_type() == BodyType::Blob && header::BLOB_FIELDS.contains(&name)
    }

    /// The application properties: the typed ones, then as strings the headers that are not header fields.
    /// A header replaces a typed property of the same name, as it does for a JMS consumer.
    pub fn properties(self) -> impl Iterator<Item = (Cow<'a, str>, Primitive<'a>)> {
        let typed = self.typed_properties();
        let typed = typed
            .map(|(name, value)| (name.read(), value))
            .filter(move |(name, _)| self.header(name).is_none() || self.is_field(name));
        let all = &self.message.headers;
        let headers = all.iter().enumerate().filter_map(move |(index, header)| {
            let is_repeated = || all[..index].iter().any(|other| other.name == header.name);
            let value = Primitive::Text(Text(header.value.as_bytes()));
            (!self.is_field(&header.name) && !is_repeated())
                .then_some((Cow::Borrowed(&*header.name), value))
        });
        typed.chain(headers)
    }

    /// The properties that are stored apart from the headers, up to the first malformed one.
    #[inline]
    pub fn typed_properties(self) -> impl Iterator<Item = (Text<'a>, Primitive<'a>)> {
        PrimitiveMap::new(self.openwire_properties()).map_while(Result::ok)
    }

    /// The typed properties as an OpenWire primitive map; empty if there are none.
    #[inline]
    pub fn openwire_properties(self) -> &'a [u8] {
        match self.format {
            StoredFormat::OpenWire | StoredFormat::Amqp | StoredFormat::Mqtt => {
                &self.message.properties
            }
            StoredFormat::Stomp | StoredFormat::Unspecified | StoredFormat::Unknown => &[],
        }
    }

    /// The value of a name in a selector: a typed property, or else any header.
    #[inline]
    pub(crate) fn property(self, name: &str) -> Option<Property<'a>> {
        match self.format {
            StoredFormat::Stomp | StoredFormat::Unspecified | StoredFormat::Unknown => {
                self.header(name).map(Property::Header)
            }
            StoredFormat::OpenWire | StoredFormat::Amqp | StoredFormat::Mqtt => {
                match PrimitiveMap::new(&self.message.properties).get(name) {
                    Some(value) => Some(Property::Typed(value)),
                    // That header holds `JMSType`, and a JMS producer may have a property named `type` too.
                    None if name == header::TYPE => None,
                    None => self.header(name).map(Property::Header),
                }
            }
        }
    }

    /// Whether the producer follows the rules of JMS. A transformed STOMP message has the OpenWire format
    /// too, but no JMS client sets the `transformation` header.
    pub(crate) fn is_from_jms(self) -> bool {
        match self.format {
            StoredFormat::OpenWire => self.header("transformation").is_none(),
            StoredFormat::Stomp
            | StoredFormat::Amqp
            | StoredFormat::Mqtt
            | StoredFormat::Unspecified
            | StoredFormat::Unknown => false,
        }
    }

    /// The declared body type. Advisories and messages of early builds declare none.
    #[inline]
    pub fn body_type(self) -> BodyType {
        match self.format {
            StoredFormat::Stomp
            | StoredFormat::OpenWire
            | StoredFormat::Amqp
            | StoredFormat::Mqtt
            | StoredFormat::Unspecified => self.message.body_type(),
            StoredFormat::Unknown => BodyType::Bytes,
        }
    }

    /// The declared body type, or else the one that fits the bytes of the body.
    #[inline]
    pub fn body_kind(self) -> BodyKind {
        let body = &self.message.body;
        match self.body_type() {
            BodyType::Unspecified if body.is_empty() => BodyKind::Empty,
            BodyType::Unspecified if str::from_utf8(body).is_ok() => BodyKind::Text,
            BodyType::Unspecified | BodyType::Bytes => BodyKind::Bytes,
            BodyType::Text => BodyKind::Text,
            BodyType::Map => BodyKind::Map,
            BodyType::Stream => BodyKind::Stream,
            BodyType::Object => BodyKind::Object,
            BodyType::Blob => BodyKind::Blob,
            BodyType::Empty => BodyKind::Empty,
        }
    }

    /// The body as it is stored. The protocols crate decodes and decompresses it.
    #[inline]
    pub fn content(self) -> Content<'a> {
        let bytes = &*self.message.body;
        match self.format {
            StoredFormat::Amqp if self.message.encoded_body => Content::Amqp(bytes),
            StoredFormat::Stomp
            | StoredFormat::Amqp
            | StoredFormat::Mqtt
            | StoredFormat::Unspecified
            | StoredFormat::Unknown => Content::Plain(bytes),
            StoredFormat::OpenWire => Content::OpenWire {
                bytes,
                is_compressed: self.message.compressed,
            },
        }
    }

    /// Whether the body is deflated.
    #[inline]
    pub fn is_compressed(self) -> bool {
        match self.content() {
            Content::Plain(_) | Content::Amqp(_) => false,
            Content::OpenWire { is_compressed, .. } => is_compressed,
        }
    }

    /// The encoding to announce when the body is stored in chunks.
    pub fn chunk_encoding(self) -> Encoding {
        match self.content() {
            Content::OpenWire { .. } if self.body_type() == BodyType::Text => Encoding::JavaText,
            Content::OpenWire { .. } | Content::Plain(_) | Content::Amqp(_) => Encoding::Plain,
        }
    }
}
