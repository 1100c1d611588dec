//! Converts between MQTT publications and stored messages. docs/message-formats.md has the mapping tables.

mod block;
mod outgoing;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use bytes::Bytes;
use replicamq_core::mqtt::Will;
use replicamq_core::{PrimitiveWriter, header};
use replicamq_proto::store::v1::{BodyType, Format, Header, Message, MqttFields};
use thiserror::Error;

use super::topic::{self, InvalidTopic};
use crate::amqp::message::id::Id;
use crate::openwire::{TEXT_BYTES_MAX, text};
use crate::schedule;
use crate::session::marker;
use block::Property;

pub(crate) use outgoing::{Payload, inline_payload, is_laborious, payload, put_properties};

/// ActiveMQ's property for the publisher's QoS.
const QOS: &str = "ActiveMQ.MQTT.QoS";
/// ActiveMQ's property for the publisher's retain flag.
const RETAIN: &str = "ActiveMQ.Retain";
/// ActiveMQ's property for the retain flag of a delivery.
const RETAINED: &str = "ActiveMQ.Retained";

/// With the QoS and the retain flag, as many properties as a JMS message may have.
pub(super) const USER_PROPERTIES_MAX: usize = 998;

const PRIORITY_DEFAULT: u32 = 4;

/// The parts of a PUBLISH packet or a will.
#[derive(Debug, Clone, Default)]
pub(crate) struct Publication<'a> {
    /// The topic name, with any alias resolved.
    pub(crate) topic: &'a str,
    pub(crate) qos: u8,
    pub(crate) retain: bool,
    pub(crate) packet_id: u16,
    /// The MQTT 5 property block without its length.
    pub(crate) properties: &'a [u8],
    /// The payload, or the part of it that follows the chunks.
    pub(crate) payload: Bytes,
    /// The bytes of the payload that went to the core in chunks.
    pub(crate) chunked_bytes: usize,
}

/// Why a publication is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub(crate) enum Invalid {
    #[error(transparent)]
    Topic(#[from] InvalidTopic),
    #[error("{0}")]
    Malformed(&'static str),
    #[error("{0}")]
    Protocol(&'static str),
    #[error("the payload format indicator is 1, but the payload is not valid UTF-8")]
    PayloadFormat,
    #[error(
        "the message has more than {USER_PROPERTIES_MAX} user properties: put the data into the payload"
    )]
    TooManyProperties,
}

impl Invalid {
    /// The MQTT 5 reason code.
    pub(crate) fn reason_code(self) -> u8 {
        match self {
            Self::Malformed(_) => 0x81,
            Self::Protocol(_) => 0x82,
            Self::Topic(_) => 0x90,
            Self::TooManyProperties => 0x97,
            Self::PayloadFormat => 0x99,
        }
    }
}

/// The properties that are counted from the time of publication, in seconds.
#[derive(Debug, Default)]
struct Intervals {
    expiry_s: Option<u32>,
    will_delay_s: Option<u32>,
}

/// The message of a PUBLISH packet that arrives at `unix_ms`.
pub(crate) fn store(publication: Publication<'_>, unix_ms: u64) -> Result<Message, Invalid> {
    let (mut message, intervals) = project(publication)?;
    if intervals.will_delay_s.is_some() {
        return Err(Invalid::Malformed("only a will has a will delay interval"));
    }
    if let Some(seconds) = intervals.expiry_s {
        message.expires_ms = unix_ms.saturating_add(u64::from(seconds) * 1000);
    }
    Ok(message)
}

/// The will of a CONNECT packet.
pub(crate) fn will(publication: Publication<'_>) -> Result<Will, Invalid> {
    let (message, intervals) = project(publication)?;
    Ok(Will {
        message,
        delay_s: intervals.will_delay_s.unwrap_or(0),
        expiry_s: intervals.expiry_s,
    })
}

/// Moves a publication and its response topic below the prefix of virtual topics.
pub(crate) fn make_virtual(message: &mut Message) {
    topic::make_virtual(&mut message.destination);
    for reply_to in message
        .headers
        .iter_mut()
        .filter(|it| it.name == header::REPLY_TO)
    {
        topic::make_virtual(&mut reply_to.value);
    }
}

/// Whether a message from another broker can be delivered.
pub(crate) fn is_valid(message: &Message) -> bool {
    matches!(message.body_type(), BodyType::Text | BodyType::Bytes)
        && !message.encoded_body
        && block::parse(&message.envelope).all(|property| property.is_ok())
}

fn project(publication: Publication<'_>) -> Result<(Message, Intervals), Invalid> {
    let Publication { qos, retain, .. } = publication;
    let (mut intervals, mut headers, mut users) = (Intervals::default(), Vec::new(), Vec::new());
    let mut body_type = BodyType::Bytes;
    let mut add = |name: &str, value: String| {
        let name = name.to_owned();
        headers.push(Header { name, value });
    };
    for property in block::parse(publication.properties) {
        match property?.0 {
            Property::IsText(true) => body_type = BodyType::Text,
            // Like Mosquitto, the broker takes 0 for no expiry.
            Property::Expiry(seconds) => intervals.expiry_s = Some(seconds).filter(|it| *it > 0),
            Property::WillDelay(seconds) => intervals.will_delay_s = Some(seconds),
            Property::ContentType(name) => add(header::CONTENT_TYPE, name.to_owned()),
            Property::ResponseTopic(name) => {
                let invalid = Invalid::Protocol("the response topic is empty or has a wildcard");
                add(header::REPLY_TO, topic::destination(name).or(Err(invalid))?);
            }
            Property::CorrelationData(data) => add(header::CORRELATION_ID, correlation_id(data)),
            Property::User(..) if users.len() == USER_PROPERTIES_MAX => {
                return Err(Invalid::TooManyProperties);
            }
            Property::User(name, value) => users.push((name, value)),
            Property::IsText(false) | Property::TopicAlias => {}
        }
    }
    // A name may repeat, but JMS and selectors know one value. As in STOMP, the first counts.
    let mut seen = BTreeSet::new();
    users.retain(|(name, value)| match *name {
        _ if !seen.insert(*name) => false,
        header::GROUP_ID | header::GROUP_SEQUENCE => {
            add(name, (*value).to_owned());
            false
        }
        header::USER_ID | QOS | RETAIN | RETAINED => false,
        _ => !name.starts_with(schedule::PREFIX) && text::fits(name, TEXT_BYTES_MAX),
    });
    let is_checked = body_type == BodyType::Text && publication.chunked_bytes == 0;
    if is_checked && str::from_utf8(&publication.payload).is_err() {
        return Err(Invalid::PayloadFormat);
    }
    let fields = MqttFields {
        qos: qos.into(),
        retain,
        packet_id: publication.packet_id.into(),
        ..MqttFields::default()
    };
    let message = Message {
        destination: topic::destination(publication.topic)?,
        priority: PRIORITY_DEFAULT,
        persistent: qos > 0,
        format: Format::Mqtt.into(),
        headers,
        properties: typed_properties(qos, retain, &users),
        body_type: body_type.into(),
        body: publication.payload,
        external_body: marker(publication.chunked_bytes),
        envelope: Bytes::copy_from_slice(publication.properties),
        mqtt: Some(fields.into()),
        ..Message::default()
    };
    Ok((message, intervals))
}

fn typed_properties(qos: u8, retain: bool, users: &[(&str, &str)]) -> Bytes {
    // Most publications have only the QoS, and need no allocation.
    const QOS_ONLY: [&[u8]; 3] = [
        b"\0\0\0\x01\0\x11ActiveMQ.MQTT.QoS\x05\0\0\0\0",
        b"\0\0\0\x01\0\x11ActiveMQ.MQTT.QoS\x05\0\0\0\x01",
        b"\0\0\0\x01\0\x11ActiveMQ.MQTT.QoS\x05\0\0\0\x02",
    ];
    if let (Some(map), false, []) = (QOS_ONLY.get(usize::from(qos)), retain, users) {
        return Bytes::from_static(map);
    }
    let mut map = PrimitiveWriter::new(1 + usize::from(retain) + users.len());
    map.name(QOS).expect("it is short").int(qos.into());
    if retain {
        map.name(RETAIN).expect("it is short").bool(true);
    }
    for (name, value) in users {
        map.name(name).expect("its length was checked").text(value);
    }
    map.finish()
}

/// Correlation data that other protocols can carry as it is.
fn printable(data: &[u8]) -> Option<&str> {
    let text = str::from_utf8(data).ok()?;
    (!text.contains(char::is_control)).then_some(text)
}

fn correlation_id(data: &[u8]) -> String {
    let binary = || Id::Binary(data.into()).to_correlation_id();
    printable(data).map_or_else(binary, str::to_owned)
}
