//! What a stored message answers to a selector's identifiers.
//!
//! STOMP has other names for some of JMS's headers, and all its values are texts. Names are mapped
//! as ActiveMQ maps them; a header that bears JMS's own name counts where STOMP's is not there.
//!
//! Messages of JMS clients have their properties, which have types, apart from their headers.

use std::collections::BTreeMap;

use replicamq_proto::store::v1::Message;

use crate::message::primitive::Primitive;
use crate::message::view::{MessageView, Property};

use super::identifier::{Identifier, JmsHeader};
use super::value::Value;

/// What a selector may ask of a delivery, and the stored message does not say.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Redelivery {
    /// Whether the message may have been delivered before.
    pub redelivered: bool,
    /// How often it was given back.
    pub redeliveries: u32,
}

/// The value of an identifier: NULL if the message has no such header. What has to be copied to be read is
/// [`Value::Other`] here: addresses, and some texts of Java.
pub(crate) fn message_value<'v>(
    message: &'v Message,
    redelivery: Redelivery,
    identifier: &Identifier,
) -> Value<'v> {
    match identifier {
        Identifier::Property(name) => property(message, name),
        Identifier::Header(header) => header_value(message, redelivery, *header),
    }
}

/// What an application added, or the broker where it moved a message.
pub(crate) fn property<'v>(message: &'v Message, name: &str) -> Value<'v> {
    match MessageView::new(message).property(name) {
        Some(Property::Header(text)) => Value::Str(text),
        Some(Property::Typed(value)) => value.into(),
        None => Value::Null,
    }
}

/// The values that selectors see for `JMSDestination` and for the property `cause`, if that is a string.
pub fn dead_letter_keys(message: &Message, cause: &str) -> (String, Option<String>) {
    let mut copies = Copies::of(message);
    let cause = if let Value::Str(text) = property(message, cause) {
        Some(text.to_owned())
    } else {
        copies.properties.remove(cause)
    };
    (copies.destination, cause)
}

/// What has to be copied to be read.
pub(super) struct Copies {
    properties: BTreeMap<String, String>,
    destination: String,
    reply_to: Option<String>,
}

impl Copies {
    pub(super) fn of(message: &Message) -> Self {
        let view = MessageView::new(message);
        let destination = view.original_destination().unwrap_or(&message.destination);
        Self {
            properties: foreign_texts(view),
            destination: in_activemq(destination),
            reply_to: view.reply_to().map(in_activemq),
        }
    }

    pub(super) fn get(&self, identifier: &Identifier) -> Option<&str> {
        match identifier {
            Identifier::Property(name) => self.properties.get(&**name).map(String::as_str),
            Identifier::Header(JmsHeader::Destination) => Some(&self.destination),
            Identifier::Header(JmsHeader::ReplyTo) => self.reply_to.as_deref(),
            Identifier::Header(_) => None,
        }
    }
}

/// How clients of STOMP write addresses, and ActiveMQ.
const SCHEMES: [(&str, &str); 6] = [
    ("/queue/", "queue://"),
    ("/topic/", "topic://"),
    ("/temp-queue/", "temp-queue://"),
    ("/temp-topic/", "temp-topic://"),
    ("/remote-temp-queue/", "temp-queue://"),
    ("/remote-temp-topic/", "temp-topic://"),
];

/// In a list only what is not of the first one's kind says what it is.
fn in_activemq(address: &str) -> String {
    let mut first = None;
    let parts = address.split(',').map(|part| {
        let part = part.trim();
        let mut known = SCHEMES.iter().filter_map(|(prefix, scheme)| {
            let name = part.strip_prefix(prefix).or(part.strip_prefix(scheme))?;
            Some((*scheme, name))
        });
        let usual = first.unwrap_or("queue://");
        let (scheme, name) = known.next().unwrap_or((usual, part));
        let is_like_first = first == Some(scheme);
        first.get_or_insert(scheme);
        if is_like_first {
            name.to_owned()
        } else {
            format!("{scheme}{name}")
        }
    });
    parts.collect::<Vec<String>>().join(",")
}

/// Properties whose texts are not UTF-8 as they are, by their names.
fn foreign_texts(view: MessageView<'_>) -> BTreeMap<String, String> {
    let mut texts = BTreeMap::new();
    for (name, value) in view.typed_properties() {
        if let Primitive::Text(text) = value
            && text.as_str().is_none()
        {
            texts.insert(name.read().into_owned(), text.read().into_owned());
        }
    }
    texts
}

impl<'v> From<Primitive<'v>> for Value<'v> {
    fn from(value: Primitive<'v>) -> Self {
        match value {
            Primitive::Null => Self::Null,
            Primitive::Bool(truth) => Self::Bool(truth),
            Primitive::Byte(number) => Self::Long(number.into()),
            Primitive::Short(number) => Self::Long(number.into()),
            Primitive::Int(number) => Self::Long(number.into()),
            Primitive::Long(number) => Self::Long(number),
            Primitive::Float(number) => Self::Double(number.into()),
            Primitive::Double(number) => Self::Double(number),
            Primitive::Text(text) => text.as_str().map_or(Self::Other, Self::Str),
            Primitive::Char(_) | Primitive::Bytes(_) | Primitive::Map(_) | Primitive::List(_) => {
                Self::Other
            }
        }
    }
}

fn header_value(message: &Message, redelivery: Redelivery, header: JmsHeader) -> Value<'_> {
    let view = MessageView::new(message);
    match header {
        JmsHeader::Destination => Value::Other,
        JmsHeader::ReplyTo => view.reply_to().map_or(Value::Null, |_| Value::Other),
        JmsHeader::DeliveryMode if MessageView::new(message).is_declared_persistent() => {
            Value::Str("PERSISTENT")
        }
        JmsHeader::DeliveryMode => Value::Str("NON_PERSISTENT"),
        JmsHeader::Priority => Value::Long(message.priority.into()),
        JmsHeader::MessageId => text(Some(&*message.id).filter(|id| !id.is_empty())),
        JmsHeader::Timestamp => time(message.timestamp_ms),
        JmsHeader::CorrelationId => text(view.correlation_id()),
        JmsHeader::Type => text(view.jms_type()),
        JmsHeader::Expiration => time(message.expires_ms),
        JmsHeader::Redelivered => Value::Bool(redelivery.redelivered),
        JmsHeader::DeliveryCount => Value::Long(i64::from(redelivery.redeliveries) + 1),
        JmsHeader::GroupId => text(view.group_id()),
        JmsHeader::GroupSeq => view.group_sequence().map_or(Value::Null, Value::Long),
    }
}

fn text(value: Option<&str>) -> Value<'_> {
    value.map_or(Value::Null, Value::Str)
}

/// A time past Java's range is its last one.
fn time(milliseconds: u64) -> Value<'static> {
    Value::Long(i64::try_from(milliseconds).unwrap_or(i64::MAX))
}
