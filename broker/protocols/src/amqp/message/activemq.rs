//! The two forms in which ActiveMQ holds an AMQP message as a JMS message.
//!
//! Its transformers `native`, the default, and `raw` *wrap* the encoded message in a bytes message. The transformer
//! `jms` converts the body, records its former section in a property, and wraps a message that it cannot convert.

mod forward;
#[cfg(test)]
mod tests;
mod wrapped;

use replicamq_core::{MessageView, Primitive, PrimitiveMap, StoredFormat};
use replicamq_proto::store::v1::Message;

use super::id::Id;

pub(crate) use forward::{Forwarded, needs_wrapping};
pub use wrapped::{
    NotUnderstood, is_wrapped, unwrap_cheaply, unwrap_for_delivery, unwrapped_bytes,
};
pub(crate) use wrapped::{is_slow_to_unwrap, unwrap};

/// Begins the name of every property that a transformer adds.
const PREFIX: &str = "JMS_AMQP_";
/// True on a wrapper.
pub(crate) const NATIVE: &str = "JMS_AMQP_NATIVE";
/// The transfer's message format, unless that is the standard one.
const MESSAGE_FORMAT: &str = "JMS_AMQP_MESSAGE_FORMAT";
const ORIGINAL_ENCODING: &str = "JMS_AMQP_ORIGINAL_ENCODING";
/// True if the message had that section and the transformer has read it.
const HAS_HEADER: &str = "JMS_AMQP_HEADER";
const HAS_PROPERTIES: &str = "JMS_AMQP_PROPERTIES";
pub(super) const FOOTER_PREFIX: &str = "JMS_AMQP_FT_";

/// Whether a property describes the AMQP encoding of its message, and so is no application property.
pub(super) fn is_marker(name: &str) -> bool {
    let first_acquirer = "JMS_AMQP_FirstAcquirer";
    let delivery_annotation_prefix = "JMS_AMQP_DA_";
    name.starts_with(PREFIX)
        && ([NATIVE, MESSAGE_FORMAT, ORIGINAL_ENCODING].contains(&name)
            || [HAS_HEADER, HAS_PROPERTIES, first_acquirer].contains(&name)
            || name.starts_with(FOOTER_PREFIX)
            || name.starts_with(delivery_annotation_prefix))
}

/// The body section of a converted message, with the codes of ActiveMQ's `AmqpMessageSupport`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OriginalEncoding {
    Absent = 1,
    Data,
    Sequence,
    Null,
    String,
    Binary,
    Map,
    List,
}

impl OriginalEncoding {
    /// `None` unless the transformer `jms` has converted the message.
    pub(super) fn of(message: &Message) -> Option<Self> {
        let Primitive::Short(code) = property(message, ORIGINAL_ENCODING)? else {
            return None;
        };
        let all = [
            Self::Absent,
            Self::Data,
            Self::Sequence,
            Self::Null,
            Self::String,
            Self::Binary,
            Self::Map,
            Self::List,
        ];
        all.into_iter().find(|it| *it as i16 == code)
    }
}

/// ActiveMQ keeps the text of an AMQP id without the `ID:` that its consumers see. This gives a message that arrives from
/// there the id that it would have if its producer had sent it to this broker.
pub(crate) fn complete_id(message: &mut Message) {
    if !message.id.starts_with("ID:") && has_amqp_properties(message) {
        message.id = Id::parse(&message.id).to_message_id();
    }
}

/// Whether a transformer has read the properties section, which holds the id.
fn has_amqp_properties(message: &Message) -> bool {
    MessageView::new(message).format() == StoredFormat::OpenWire
        && property(message, HAS_PROPERTIES).is_some()
}

fn property<'a>(message: &'a Message, name: &str) -> Option<Primitive<'a>> {
    PrimitiveMap::new(MessageView::new(message).openwire_properties()).get(name)
}
