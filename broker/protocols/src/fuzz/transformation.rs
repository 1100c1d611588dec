//! Any bytes as a body to transform, in both directions.

use bytes::Bytes;
use replicamq_core::{Content, MessageView};
use replicamq_proto::store::v1::{BodyType, Format, Header, Message};

use crate::local::Preview;
use crate::plain::InflateLimit;
use crate::transform::{self, HEADER, Transformation, Wanted, transform_sent};

const NAMES: [&str; 4] = [
    "jms-map-json",
    "jms-map-xml",
    "jms-object-json",
    "jms-object-xml",
];

/// A SEND is transformed into a readable message or keeps its body, and any stored body is rendered or
/// refused.
pub fn transformation(data: &[u8]) {
    preview(data);
    let body = Bytes::copy_from_slice(data);
    for name in NAMES {
        let mut message = Message {
            headers: vec![Header {
                name: HEADER.to_owned(),
                value: name.to_owned(),
            }],
            body: body.clone(),
            ..Message::default()
        };
        transform_sent(&mut message);
        let rendered = transform::body(
            &message,
            Wanted::Unspecified.conversion(&message),
            InflateLimit::DEFAULT,
        );
        let rendered = rendered.expect("what was accepted can be delivered");
        match MessageView::new(&message).content() {
            Content::Plain(_) => assert_eq!(*rendered, *data),
            Content::OpenWire { .. } | Content::Amqp(_) => {}
        }
    }
    let named = NAMES.into_iter().filter_map(Transformation::named);
    for wanted in named.map(Wanted::Transformed).chain([Wanted::Described]) {
        for body_type in [BodyType::Map, BodyType::Stream, BodyType::Object] {
            let message = Message {
                format: Format::Openwire.into(),
                body_type: body_type.into(),
                body: body.clone(),
                ..Message::default()
            };
            let conversion = wanted.conversion(&message);
            let name = conversion.and_then(transform::Conversion::name);
            let is_json = name.map_or(body_type != BodyType::Object, |name| name.ends_with("json"));
            if let Ok(text) = transform::body(&message, conversion, InflateLimit::DEFAULT)
                && is_json
                && !text.is_empty()
            {
                serde_json::from_slice::<serde::de::IgnoredAny>(&text).expect("it is JSON");
            }
        }
    }
}

/// The preview of any stored body stays within its limit.
fn preview(data: &[u8]) {
    let bytes_max = data.len() / 2;
    for body_type in [BodyType::Text, BodyType::Bytes, BodyType::Map] {
        for compressed in [false, true] {
            let message = Message {
                format: Format::Openwire.into(),
                body_type: body_type.into(),
                compressed,
                ..Message::default()
            };
            assert!(Preview::of(&message, data, bytes_max).content.len() <= bytes_max);
        }
    }
}
