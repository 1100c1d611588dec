//! ActiveMQ's two properties of retained messages.

use replicamq_proto::store::v1::{Header, Message};

use super::primitive::{Primitive, PrimitiveMap, PrimitiveWriter};
use super::view::{MessageView, Property, StoredFormat};

/// A producer's request to retain the message.
const RETAIN: &str = "ActiveMQ.Retain";
/// Marks the retained message that a new subscription gets.
const RETAINED: &str = "ActiveMQ.Retained";

fn is_true(message: &Message, name: &str) -> bool {
    match MessageView::new(message).property(name) {
        Some(Property::Header(text)) => text == "true",
        Some(Property::Typed(Primitive::Text(text))) => text.0 == b"true",
        Some(Property::Typed(value)) => value == Primitive::Bool(true),
        None => false,
    }
}

pub(crate) fn has_request(message: &Message) -> bool {
    is_true(message, RETAIN)
}

/// Whether another broker has sent the message from among its retained ones.
pub(crate) fn is_recovered(message: &Message) -> bool {
    !message.broker_path.is_empty() && is_true(message, RETAINED)
}

/// Removes both properties, for the subscribers that get the message when it is published.
pub(crate) fn clear(message: &mut Message) {
    replace(message, false);
}

/// Replaces the request with the mark.
pub(crate) fn mark(message: &mut Message) {
    // An AMQP consumer gets the sender's own properties and the headers that the broker added.
    let format = MessageView::new(message).format();
    let is_typed = matches!(format, StoredFormat::OpenWire | StoredFormat::Mqtt);
    replace(message, is_typed);
    if !is_typed {
        let (name, value) = (RETAINED.to_owned(), "true".to_owned());
        message.headers.push(Header { name, value });
    }
}

fn replace(message: &mut Message, adds_mark: bool) {
    message
        .headers
        .retain(|header| header.name != RETAIN && header.name != RETAINED);
    if message.properties.is_empty() && !adds_mark {
        return;
    }
    let (mut entries, mut kept) = (PrimitiveMap::new(&message.properties), Vec::new());
    while let (from, Some(Ok((name, _)))) = (entries.rest(), entries.next()) {
        if name != *RETAIN && name != *RETAINED {
            kept.push(&from[..from.len() - entries.rest().len()]);
        }
    }
    let mut head = PrimitiveWriter::new(kept.len() + usize::from(adds_mark));
    if adds_mark {
        head.name(RETAINED).expect("it is short").bool(true);
    }
    message.properties = [&head.finish()[..], &kept.concat()].concat().into();
}
