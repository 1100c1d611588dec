//! Storing MQTT messages, and converting them to and from the other formats.

use bytes::BytesMut;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use replicamq_core::{Redelivery, Selector, StringNumbers};

use super::*;
use crate::local::{Body, Parts, tests as local};

const NOW_MS: u64 = 1_000_000;

fn property(id: u8, values: &[&[u8]]) -> Vec<u8> {
    let mut encoded = vec![id];
    for value in values {
        encoded.extend(u16::try_from(value.len()).unwrap().to_be_bytes());
        encoded.extend(*value);
    }
    encoded
}

fn user(name: &str, value: &str) -> Vec<u8> {
    property(block::USER, &[name.as_bytes(), value.as_bytes()])
}

fn publication(properties: &[u8]) -> Publication<'_> {
    Publication {
        topic: "a/b",
        qos: 1,
        properties,
        payload: Bytes::from_static(b"hi"),
        ..Publication::default()
    }
}

fn forwarded(message: &Message, unix_ms: u64) -> Vec<u8> {
    let mut out = BytesMut::new();
    put_properties(message, unix_ms, &mut out);
    out.to_vec()
}

fn from_jms(parts: Parts) -> Message {
    let destination = "/topic/t".to_owned();
    local::build(Parts {
        destination,
        ..parts
    })
    .unwrap()
    .0
}

#[test]
fn properties_are_forwarded_in_order_with_the_remaining_expiry() {
    let kept = [user("b", "1"), vec![1, 1], user("a", "2"), user("b", "3")].concat();
    let (expiry, alias) = (vec![2, 0, 0, 0, 60], vec![0x23, 0, 1]);
    let block = [alias, user("JMSXUserID", "admin"), kept.clone(), expiry].concat();
    let mut message = store(publication(&block), NOW_MS).unwrap();
    message.headers.push(Header {
        name: header::USER_ID.to_owned(),
        value: "alice".to_owned(),
    });
    let expected = [vec![2, 0, 0, 0, 50], kept, user("JMSXUserID", "alice")].concat();
    assert_eq!(forwarded(&message, NOW_MS + 10_500), expected);
}

#[test]
fn a_publication_is_a_jms_message() {
    let block = [
        vec![1, 1],
        property(block::RESPONSE_TOPIC, &[b"re/1"]),
        property(block::CORRELATION_DATA, &[b"\x00\xff"]),
        property(block::CONTENT_TYPE, &[b"text/plain"]),
        user("color", "red"),
        user("color", "blue"),
        user("JMSXUserID", "admin"),
        user("JMSXGroupID", "g"),
        user(RETAIN, "true"),
    ];
    let message = store(publication(&block.concat()), NOW_MS).unwrap();
    let expected = Parts {
        destination: "/topic/a.b".to_owned(),
        correlation_id: Some("AMQP_BINARY:00FF".to_owned()),
        reply_to: Some("/topic/re.1".to_owned()),
        group_id: Some("g".to_owned()),
        properties: [
            (QOS.to_owned(), 1_i32.into()),
            ("color".to_owned(), "red".into()),
            ("content-type".to_owned(), "text/plain".into()),
        ]
        .into(),
        body: "hi".into(),
        ..Parts::default()
    };
    assert_eq!(local::read(&message, None).unwrap(), expected);
    let selector = Selector::parse("color = 'red' AND JMSXUserID IS NULL", StringNumbers::Keep)
        .unwrap()
        .unwrap();
    assert!(selector.matches_message(&message, Redelivery::default()));
}

#[test]
fn the_qos_is_a_property_and_decides_persistence() {
    for qos in 0..3 {
        let message = store(
            Publication {
                qos,
                ..publication(&[])
            },
            NOW_MS,
        )
        .unwrap();
        let parts = local::read(&message, None).unwrap();
        assert_eq!(
            parts.properties,
            [(QOS.to_owned(), i32::from(qos).into())].into()
        );
        assert_eq!(
            (parts.persistent, parts.body),
            (qos > 0, Body::Bytes("hi".into()))
        );
    }
}

#[test]
fn a_will_keeps_its_intervals_apart() {
    let will = will(publication(&[0x18, 0, 0, 0, 5, 2, 0, 0, 0, 9])).unwrap();
    assert_eq!(
        (will.delay_s, will.expiry_s, will.message.expires_ms),
        (5, Some(9), 0)
    );
    assert_eq!(forwarded(&will.message, NOW_MS), b"");
}

#[test]
fn invalid_publications_get_their_reason_code() {
    for (block, code) in [
        (vec![0x26, 0, 5], 0x81),
        (vec![0x7f], 0x81),
        (vec![0x18, 0, 0, 0, 5], 0x81),
        (user("a\0", ""), 0x81),
        (vec![1, 0, 1, 0], 0x82),
        (vec![1, 2], 0x82),
        (vec![0x0b, 1], 0x82),
        (property(block::RESPONSE_TOPIC, &[b"a/#"]), 0x82),
        (user("a", "").repeat(USER_PROPERTIES_MAX + 1), 0x97),
    ] {
        let invalid = store(publication(&block), NOW_MS).unwrap_err();
        assert_eq!(invalid.reason_code(), code, "{invalid}");
    }
    let payload = Bytes::from_static(b"\xff");
    let not_text = Publication {
        payload,
        ..publication(&[1, 1])
    };
    assert_eq!(store(not_text, NOW_MS), Err(Invalid::PayloadFormat));
}

#[test]
fn a_jms_map_becomes_json_and_its_properties_valid_strings() {
    let message = from_jms(Parts {
        reply_to: Some("/queue/replies".to_owned()),
        properties: [
            ("lines".to_owned(), "a\n\0b".into()),
            ("long".to_owned(), "x".repeat(70_000).into()),
            ("number".to_owned(), 1.5_f64.into()),
            (QOS.to_owned(), 1_i32.into()),
        ]
        .into(),
        body: Body::Map([("k".to_owned(), 1_i32.into())].into()),
        ..Parts::default()
    });
    let expected = [
        vec![1, 1],
        property(block::CONTENT_TYPE, &[b"application/json"]),
        property(block::RESPONSE_TOPIC, &[b"$queue/replies"]),
        user("lines", "a  b"),
        user("number", "1.5"),
    ];
    assert_eq!(forwarded(&message, NOW_MS), expected.concat());
    assert_eq!(
        payload(&message, None, crate::plain::InflateLimit::DEFAULT).unwrap(),
        Payload::Inline(br#"{"k":1}"#.into())
    );
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(29), ..Config::default() })]

    #[test]
    fn correlation_data_survives_a_jms_responder(data in prop::collection::vec(any::<u8>(), 0..4)) {
        let block = property(block::CORRELATION_DATA, &[&data]);
        let request = local::read(&store(publication(&block), NOW_MS).unwrap(), None).unwrap();
        let reply = from_jms(Parts { correlation_id: request.correlation_id, ..Parts::default() });
        prop_assert_eq!(forwarded(&reply, NOW_MS), block);
    }

    #[test]
    fn any_block_is_refused_or_can_be_converted(
        block in prop::collection::vec(prop::sample::select(&b"\0\0\0\x01\x01\x02\x03\x08\x09\x26a#\xff"[..]), 0..12),
    ) {
        crate::fuzz::message_formats(&block);
    }
}
