//! Any bytes as an AMQP message, in ActiveMQ's wrapper, as MQTT properties and as a JMS body, converted for every kind of consumer.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use replicamq_core::{
    Compatibility, ConnectionId, Delivery, DeliveryId, PrimitiveMap, PrimitiveWriter,
    SubscriptionId,
};
use replicamq_proto::store::v1::{BodyType, Format, Message};

use crate::amqp::message::activemq::{self, Forwarded};
use crate::amqp::message::{self as amqp, Incoming};
use crate::local::{self, Preview};
use crate::mqtt::message::{self as mqtt, Publication};
use crate::mqtt::topic;
use crate::plain::{self, InflateLimit};

/// A message that is accepted can be read by everyone, and an AMQP consumer gets the same bare message.
pub fn message_formats(data: &[u8]) {
    if let Some(message) = from_amqp(data) {
        assert!(amqp::is_valid(&message));
        local::read_within(&message, None, InflateLimit::DEFAULT)
            .expect("the body has the type that was determined");
        let again = from_amqp(&to_amqp(&message)).expect("the broker's own encoding is valid");
        assert_eq!((&again.id, &again.body), (&message.id, &message.body));
        assert_eq!(again.headers, message.headers);
        convert(&message);
    }
    through_activemq(data);
    if let Some(message) = from_mqtt(data) {
        assert!(mqtt::is_valid(&message));
        assert!(from_amqp(&to_amqp(&message)).is_some());
        convert(&message);
    }
    if let Ok(text) = str::from_utf8(data)
        && let Ok(address) = topic::destination(text)
    {
        assert_eq!(topic::name(&address), text);
    }
    // A bridge can bring any body under any type.
    for format in [Format::Openwire, Format::Amqp] {
        for body_type in [
            BodyType::Text,
            BodyType::Map,
            BodyType::Stream,
            BodyType::Object,
        ] {
            convert(&Message {
                format: format.into(),
                body_type: body_type.into(),
                encoded_body: format == Format::Amqp,
                body: Bytes::copy_from_slice(data),
                ..Message::default()
            });
        }
    }
}

/// A wrapper is understood if an AMQP producer could have sent its content, and every such message can go to ActiveMQ.
fn through_activemq(data: &[u8]) {
    let mut properties = PrimitiveWriter::new(1);
    properties
        .name(activemq::NATIVE)
        .expect("it is short")
        .bool(true);
    let wrapper = Message {
        destination: "/queue/q".to_owned(),
        format: Format::Openwire.into(),
        body_type: BodyType::Bytes.into(),
        properties: properties.finish(),
        body: Bytes::copy_from_slice(data),
        ..Message::default()
    };
    let Some(inner) = activemq::unwrap_cheaply(&wrapper) else {
        return assert!(from_amqp(data).is_none());
    };
    assert!(amqp::is_valid(&inner));
    convert(&inner);
    let forwarded = Forwarded::to_activemq(&inner, 1).message;
    assert!(PrimitiveMap::new(&forwarded.properties).all(|entry| entry.is_ok()));
    if activemq::is_wrapped(&forwarded) {
        let returned = activemq::unwrap_cheaply(&forwarded).expect("the broker has wrapped it");
        assert_eq!(returned.body, inner.body);
    }
}

fn from_amqp(data: &[u8]) -> Option<Message> {
    let mut incoming = Incoming::default();
    let payload = Bytes::copy_from_slice(data);
    incoming.push(payload, false, &mut Vec::new()).ok()?;
    Some(
        incoming
            .finish(Some("/queue/q"), 1, Compatibility::Native)
            .ok()?
            .message,
    )
}

fn from_mqtt(properties: &[u8]) -> Option<Message> {
    let publication = Publication {
        topic: "t",
        properties,
        ..Publication::default()
    };
    mqtt::store(publication, 1).ok()
}

fn to_amqp(message: &Message) -> BytesMut {
    let delivery = Delivery {
        connection: ConnectionId(1),
        subscription: SubscriptionId(1),
        delivery: DeliveryId(1),
        message: Arc::new(message.clone()),
        redelivered: false,
        redeliveries: 0,
        is_doubtful: false,
        begins_group: false,
    };
    let mut out = BytesMut::new();
    let options = amqp::Options {
        limit: InflateLimit::DEFAULT,
        is_browser: true,
    };
    amqp::encode(&delivery, None, 1, options, &mut out).expect("a browser gets every message");
    out
}

fn convert(message: &Message) {
    to_amqp(message);
    let limit = InflateLimit::DEFAULT;
    drop(plain::body(message, limit));
    drop(mqtt::payload(message, None, limit));
    assert!(Preview::of(message, &message.body, 8).content.len() <= 8);
    let mut properties = BytesMut::new();
    mqtt::put_properties(message, 1, &mut properties);
    let forwarded = Message {
        envelope: properties.freeze(),
        body_type: BodyType::Bytes.into(),
        ..Message::default()
    };
    assert!(mqtt::is_valid(&forwarded));
}
