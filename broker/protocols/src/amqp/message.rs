//! Converts between AMQP messages and stored messages. docs/message-formats.md has the mapping tables.
//!
//! An AMQP message is stored as its `envelope` and its `body`. If the body is one string or binary, `body` has its
//! bytes and the envelope has the body section with a length of zero. Otherwise `body` has the body sections
//! (`encoded_body`) and the envelope has none. Either way the envelope is a valid message.

pub(crate) mod activemq;
mod address;
mod amend;
mod body;
pub(crate) mod id;
mod incoming;
mod outgoing;
mod project;
mod sections;
#[cfg(test)]
pub(crate) mod tests;
mod value;

use std::borrow::Cow;

use replicamq_core::{MessageView, header};
use replicamq_proto::store::v1::{BodyType, Message};
use thiserror::Error;

use super::types::DecodeError;
use crate::openwire::Unfit;
use crate::plain;
use crate::session::WHOLE_FRAME_BYTES_MAX;
use sections::Sections;

pub(crate) use address::{address, amqp_address};
pub(crate) use body::decode_body;
pub(crate) use incoming::Incoming;
pub(crate) use outgoing::{Options, body_section, encode, is_laborious};

/// The content type of a JMS `ObjectMessage`.
pub(crate) const SERIALIZED_OBJECT: &str = "application/x-java-serialized-object";

/// Message annotations of the AMQP JMS mapping.
const MESSAGE_TYPE: &str = "x-opt-jms-msg-type";
const DESTINATION_TYPE: &str = "x-opt-jms-dest";
const REPLY_TO_TYPE: &str = "x-opt-jms-reply-to";

/// The prefix under which a header of the broker becomes an annotation.
const OPTIONAL: &str = "x-opt-";

/// ActiveMQ's properties for the fields that JMS lacks.
const CONTENT_TYPE: &str = "JMS_AMQP_ContentType";
const CONTENT_ENCODING: &str = "JMS_AMQP_ContentEncoding";
const REPLY_TO_GROUP: &str = "JMS_AMQP_ReplyToGroupID";
const ANNOTATION_PREFIX: &str = "JMS_AMQP_MA_";

/// Annotations that schedule a message, and the properties with the same meaning.
const SCHEDULING: [(&str, &str); 5] = [
    (DELIVERY_TIME, "_AMQ_SCHED_DELIVERY"),
    ("x-opt-delivery-delay", "AMQ_SCHEDULED_DELAY"),
    ("x-opt-delivery-period", "AMQ_SCHEDULED_PERIOD"),
    ("x-opt-delivery-repeat", "AMQ_SCHEDULED_REPEAT"),
    ("x-opt-delivery-cron", "AMQ_SCHEDULED_CRON"),
];
pub(super) const DELIVERY_TIME: &str = "x-opt-delivery-time";

const PRIORITY_DEFAULT: u8 = 4;
const PRIORITY_MAX: u8 = 9;

/// Why a transfer is not accepted as a message.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum Invalid {
    #[error("the message cannot be decoded: {0}")]
    Decode(#[from] DecodeError),
    #[error("the link has no target address and the message has no `to` field: set one of them")]
    NoDestination,
    #[error(
        "the message is larger than {WHOLE_FRAME_BYTES_MAX} bytes: a larger body must be one string or binary, and a connection can send one such message at a time"
    )]
    TooLarge,
    #[error(transparent)]
    Unfit(#[from] Unfit),
}

impl Invalid {
    /// The error condition.
    pub(crate) fn condition(&self) -> &'static str {
        match self {
            Self::Decode(_) => "amqp:decode-error",
            Self::TooLarge => "amqp:link:message-size-exceeded",
            Self::Unfit(Unfit::TooManyProperties) => "amqp:resource-limit-exceeded",
            Self::NoDestination | Self::Unfit(_) => "amqp:invalid-field",
        }
    }
}

/// The media type of a body: a header, or the property that a JMS producer sets.
pub(crate) fn content_type(view: MessageView<'_>) -> Option<Cow<'_, str>> {
    let property = || {
        let mut all = view.typed_properties();
        let (_, value) =
            all.find(|(name, _)| name == header::CONTENT_TYPE || name == CONTENT_TYPE)?;
        plain::text(&value)
    };
    view.header(header::CONTENT_TYPE)
        .map(Cow::Borrowed)
        .or_else(property)
}

/// Whether a message from another broker can be delivered.
pub(crate) fn is_valid(message: &Message) -> bool {
    let Ok(envelope) = Sections::parse(&message.envelope) else {
        return false;
    };
    let is_body_valid = if message.encoded_body {
        let body = Sections::parse(&message.body);
        envelope.body.is_empty()
            && message.external_body.is_none()
            && body.is_ok_and(|sections| sections.body.len() == message.body.len())
    } else if envelope.body.is_empty() {
        message.body.is_empty() && message.external_body.is_none()
    } else {
        let is_plain = [BodyType::Text, BodyType::Bytes, BodyType::Object];
        envelope.payload().is_some() && is_plain.contains(&message.body_type())
    };
    is_body_valid && envelope.validate().is_ok()
}
