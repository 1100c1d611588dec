//! Carries AMQP and MQTT messages unchanged over a bridge between two ReplicaMQ brokers.
//!
//! Such a message travels as a bytes message with the flag `recievedByDFBridge`, which the broker never stores, so
//! no producer can imitate it. Its properties are replaced by a map of the stored fields that OpenWire lacks.

use bytes::Bytes;
use replicamq_core::header::USER_ID;
use replicamq_core::{
    Compatibility, Malformed, MessageView, Primitive, PrimitiveMap, PrimitiveWriter, StoredFormat,
};
use replicamq_proto::store::v1::{Header, Message, MqttFields};

use super::take_schedule;
use crate::{amqp, mqtt};

const FORMAT: &str = "format";
const BODY_TYPE: &str = "bodyType";
const ENVELOPE: &str = "envelope";
const PROPERTIES: &str = "properties";
/// A list of alternating names and values.
const HEADERS: &str = "headers";
/// AMQP body sections. In the content field the receiver might cut them into chunks.
const ENCODED_BODY: &str = "encodedBody";
const QOS: &str = "qos";
const RETAIN: &str = "retain";

/// Whether a conversion to OpenWire would lose a part of the message.
pub(super) fn is_needed(message: &Message) -> bool {
    match MessageView::new(message).format() {
        StoredFormat::Amqp | StoredFormat::Mqtt => true,
        StoredFormat::Stomp
        | StoredFormat::OpenWire
        | StoredFormat::Unspecified
        | StoredFormat::Unknown => false,
    }
}

pub(super) fn pack(message: &Message) -> Bytes {
    fn entry<'a>(map: &'a mut PrimitiveWriter, name: &str) -> &'a mut PrimitiveWriter {
        map.name(name).expect("the names are short")
    }
    let mut map = PrimitiveWriter::new(7 + usize::from(message.encoded_body));
    let fields = message.mqtt.as_ref();
    entry(&mut map, FORMAT).int(message.format);
    entry(&mut map, BODY_TYPE).int(message.body_type);
    entry(&mut map, QOS).int(fields.map_or(0, |fields| fields.qos.cast_signed()));
    entry(&mut map, RETAIN).bool(fields.is_some_and(|fields| fields.retain));
    entry(&mut map, ENVELOPE).bytes(&message.envelope);
    entry(&mut map, PROPERTIES).bytes(&message.properties);
    if message.encoded_body {
        entry(&mut map, ENCODED_BODY).bytes(&message.body);
    }
    entry(&mut map, HEADERS).list(2 * message.headers.len());
    for header in &message.headers {
        map.text(&header.name);
        map.text(&header.value);
    }
    map.finish()
}

/// Restores a message that was read as an OpenWire message. The peer is trusted no more than a producer.
pub(super) fn unpack(message: &mut Message) -> Result<(), Malformed> {
    let packed = std::mem::take(&mut message.properties);
    let mut fields = MqttFields::default();
    message.headers.clear();
    message.compressed = false;
    for entry in PrimitiveMap::new(&packed) {
        let (name, value) = entry?;
        match (&*name.read(), value) {
            (FORMAT, Primitive::Int(format)) => message.format = format,
            (BODY_TYPE, Primitive::Int(body_type)) => message.body_type = body_type,
            (QOS, Primitive::Int(qos @ 0..=2)) => fields.qos = qos.unsigned_abs(),
            (RETAIN, Primitive::Bool(retain)) => fields.retain = retain,
            (ENVELOPE, Primitive::Bytes(bytes)) => message.envelope = packed.slice_ref(bytes),
            (PROPERTIES, Primitive::Bytes(bytes)) => {
                // The peer may have accepted the message under the compatibility key.
                let checked = take_schedule(packed.slice_ref(bytes), Compatibility::ActiveMq);
                (_, message.properties) = checked.map_err(|_| Malformed)?;
            }
            (ENCODED_BODY, Primitive::Bytes(bytes)) => {
                (message.body, message.encoded_body) = (packed.slice_ref(bytes), true);
            }
            (HEADERS, Primitive::List(mut texts)) => {
                while let Some(Ok(Primitive::Text(name))) = texts.next()
                    && let Some(Ok(Primitive::Text(value))) = texts.next()
                {
                    let (name, value) = (name.read().into_owned(), value.read().into_owned());
                    message.headers.push(Header { name, value });
                }
            }
            _ => {}
        }
    }
    message.headers.retain(|header| header.name != USER_ID);
    let is_valid = match MessageView::new(message).format() {
        StoredFormat::Amqp => amqp::message::is_valid(message),
        StoredFormat::Mqtt => {
            message.mqtt = Some(fields.into());
            mqtt::message::is_valid(message)
        }
        StoredFormat::Stomp
        | StoredFormat::OpenWire
        | StoredFormat::Unspecified
        | StoredFormat::Unknown => false,
    };
    is_valid.then_some(()).ok_or(Malformed)
}

#[cfg(test)]
mod tests {
    use replicamq_proto::store::v1::{BodyType, Format};

    use super::*;
    use crate::mqtt::message::{Publication, store};

    fn unpacked(message: &Message) -> Result<Message, Malformed> {
        let mut received = Message {
            destination: message.destination.clone(),
            priority: message.priority,
            persistent: message.persistent,
            format: Format::Openwire.into(),
            body_type: BodyType::Bytes.into(),
            properties: pack(message),
            ..Message::default()
        };
        unpack(&mut received).map(|()| received)
    }

    #[test]
    fn a_publication_loses_only_its_packet_id_and_user_name() {
        let publication = Publication {
            topic: "a/b",
            qos: 2,
            retain: true,
            properties: b"\x01\x01\x03\0\x01t\x26\0\x01k\0\x01v",
            ..Publication::default()
        };
        let expected = store(publication.clone(), 0).unwrap();
        let mut sent = store(
            Publication {
                packet_id: 7,
                ..publication
            },
            0,
        )
        .unwrap();
        let (name, value) = (USER_ID.to_owned(), "root".to_owned());
        sent.headers.push(Header { name, value });
        assert_eq!(unpacked(&sent), Ok(expected));
    }

    #[test]
    fn a_message_that_would_break_consumers_is_refused() {
        let message = |format: Format, envelope| Message {
            format: format.into(),
            body_type: BodyType::Bytes.into(),
            envelope: Bytes::from_static(envelope),
            ..Message::default()
        };
        let valid = message(Format::Amqp, b"\0\x53\x75\xa0\0");
        assert_eq!(unpacked(&valid).as_ref(), Ok(&valid));
        for invalid in [
            message(Format::Amqp, b"\0\x53\x75\xa0\x05"),
            message(Format::Mqtt, b"\x26\0\x05"),
            message(Format::Stomp, b""),
            Message {
                encoded_body: true,
                ..valid.clone()
            },
            Message {
                properties: Bytes::from_static(b"\0\0\0\x01"),
                ..valid
            },
        ] {
            assert_eq!(unpacked(&invalid), Err(Malformed));
        }
    }
}
