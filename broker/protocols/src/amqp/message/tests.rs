//! Storing AMQP messages, and converting them to and from the other formats.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use replicamq_core::{
    BodyStep, CHUNK_BYTES, Command, Compatibility, ConnectionId, Delivery, DeliveryId, IdKind,
    Redelivery, Selector, Send, StringNumbers, SubscriptionId,
};
use replicamq_proto::store::v1::{ExternalBody, Header};

use super::id::Id;
use super::sections::{
    ANNOTATIONS, APPLICATION_PROPERTIES, DATA, FOOTER, HEADER, PROPERTIES, SEQUENCE, VALUE, entries,
};
use super::*;
use crate::amqp::types::{Value, Writer};
use crate::local::{Body, Parts, tests as local};

pub(super) const NOW_MS: u64 = 1_000_000;

pub(super) fn encoded(write: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
    let mut out = BytesMut::new();
    write(&mut Writer::new(&mut out));
    out.to_vec()
}

/// A map with symbols as keys if it holds annotations, and otherwise with strings.
pub(super) fn texts(section: u64, pairs: &[(&str, &str)]) -> Vec<u8> {
    encoded(|out| {
        out.described(section).map(|map| {
            for (name, value) in pairs {
                match section {
                    APPLICATION_PROPERTIES => map.string(name).string(value),
                    _ => map.symbol(name).string(value),
                };
            }
        });
    })
}

pub(super) fn value(write: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
    encoded(|out| write(out.described(VALUE)))
}

pub(super) fn data(bytes: &[u8]) -> Vec<u8> {
    encoded(|out| _ = out.described(DATA).binary(bytes))
}

fn try_send(bytes: &[u8], target: Option<&str>) -> Result<Send, Invalid> {
    let mut incoming = Incoming::default();
    incoming.push(Bytes::copy_from_slice(bytes), false, &mut Vec::new())?;
    incoming.finish(target, NOW_MS, Compatibility::Native)
}

pub(super) fn stored(bytes: &[u8]) -> Message {
    try_send(bytes, Some("/queue/q")).unwrap().message
}

fn delivery(message: &Message) -> Delivery {
    Delivery {
        connection: ConnectionId(1),
        subscription: SubscriptionId(1),
        delivery: DeliveryId(1),
        message: Arc::new(message.clone()),
        redelivered: false,
        redeliveries: 0,
        is_doubtful: false,
        begins_group: false,
    }
}

const OPTIONS: Options = Options {
    limit: plain::InflateLimit::DEFAULT,
    is_browser: false,
};

pub(super) fn delivered(message: &Message) -> BytesMut {
    let mut out = BytesMut::new();
    assert!(
        encode(&delivery(message), None, NOW_MS, OPTIONS, &mut out)
            .unwrap()
            .is_none()
    );
    out
}

/// Everything after the annotations.
pub(super) fn bare(bytes: &[u8]) -> Vec<u8> {
    let sections = Sections::parse(bytes).unwrap();
    let [_, _, properties, application] = sections.leading;
    [properties, application, sections.body, sections.footer].concat()
}

pub(super) fn full_properties() -> Vec<u8> {
    encoded(|out| {
        out.composite(PROPERTIES, |fields| {
            fields.ulong(7).null().string("prices").string("kind");
            fields.string("temp-queue://r").uuid([0xab; 16]);
            fields.symbol("text/plain").null().null().timestamp(5);
            fields.string("group").uint(u32::MAX);
        });
    })
}

#[test]
fn fields_and_properties_are_visible_to_jms_and_selectors() {
    let bytes = encoded(|out| {
        out.composite(HEADER, |fields| _ = fields.bool(true).ubyte(200).uint(500));
        out.described(ANNOTATIONS)
            .map(|map| _ = map.symbol(DESTINATION_TYPE).byte(1));
    });
    let application = encoded(|out| {
        out.described(APPLICATION_PROPERTIES).map(|map| {
            map.string("small").uint(5).string("large").uint(u32::MAX);
            map.string("type").symbol("😀").string("when").timestamp(9);
        });
    });
    let bytes = [bytes, full_properties(), application, data(b"text")].concat();
    let send = try_send(&bytes, None).unwrap();
    let expected = Parts {
        destination: "/topic/prices".to_owned(),
        priority: 9,
        expires_ms: NOW_MS + 500,
        timestamp_ms: 5,
        id: Some("ID:AMQP_ULONG:7".to_owned()),
        correlation_id: Some("AMQP_UUID:abababab-abab-abab-abab-abababababab".to_owned()),
        reply_to: Some("/remote-temp-queue/r".to_owned()),
        jms_type: Some("kind".to_owned()),
        group_id: Some("group".to_owned()),
        group_sequence: -1,
        properties: BTreeMap::from([
            ("small".to_owned(), 5_i32.into()),
            ("large".to_owned(), i64::from(u32::MAX).into()),
            ("type".to_owned(), "😀".into()),
            ("when".to_owned(), 9_i64.into()),
            ("content-type".to_owned(), "text/plain".into()),
        ]),
        body: "text".into(),
        ..Parts::default()
    };
    assert_eq!(local::read(&send.message, None).unwrap(), expected);
    assert_eq!((send.id_kind, send.duplicate_key), (IdKind::Label, None));
    let selector = Selector::parse(
        "small = 5 AND type = '😀' AND JMSType = 'kind'",
        StringNumbers::Keep,
    )
    .unwrap()
    .unwrap();
    assert!(selector.matches_message(&send.message, Redelivery::default()));
}

#[test]
fn each_body_has_its_jms_type() {
    let sequence = |item| encoded(|out| _ = out.described(SEQUENCE).list(|it| _ = it.int(item)));
    let number_keys = value(|out| _ = out.map(|map| _ = map.int(1).int(2)));
    let map = value(|out| _ = out.map(|map| _ = map.symbol("k").string("v")));
    let many_nulls = value(|out| {
        out.list(|list| (0..20).for_each(|_| _ = list.raw(b"\xf0\0\0\0\x05\0\x01\0\0\x40")));
    });
    for (bytes, body_type, content) in [
        (Vec::new(), BodyType::Empty, &b""[..]),
        (value(|out| _ = out.null()), BodyType::Text, b""),
        (
            value(|out| _ = out.string("é")),
            BodyType::Text,
            "é".as_bytes(),
        ),
        (value(|out| _ = out.long(42)), BodyType::Text, b"42"),
        (
            value(|out| _ = out.binary(b"\xff")),
            BodyType::Bytes,
            b"\xff",
        ),
        ([data(b"a"), data(b"b")].concat(), BodyType::Bytes, b"ab"),
        (
            [full_properties(), data(b"\xff")].concat(),
            BodyType::Bytes,
            b"\xff",
        ),
        (map, BodyType::Map, br#"{"k":"v"}"#),
        (
            [sequence(1), sequence(2)].concat(),
            BodyType::Stream,
            b"[1,2]",
        ),
        (number_keys.clone(), BodyType::Bytes, &number_keys),
        (many_nulls.clone(), BodyType::Bytes, &many_nulls),
    ] {
        let message = stored(&bytes);
        assert_eq!(message.body_type(), body_type, "{bytes:x?}");
        assert_eq!(*plain::body(&message, OPTIONS.limit).unwrap(), *content);
        assert_eq!(bare(&delivered(&message)), bytes);
    }
}

#[test]
fn the_broker_changes_only_the_header_and_the_annotations() {
    // A symbolic descriptor and a length that is longer than it need be.
    let body = b"\x00\xa3\x10amqp:data:binary\xb0\0\0\0\x02hi".to_vec();
    let original = [full_properties(), body, texts(FOOTER, &[("hash", "1")])].concat();
    let annotations = [
        ("x-opt-JMSXUserID", "admin"),
        ("x-opt-delivery-delay", "5"),
        ("x-opt-original-destination", "old"),
        ("x-own", "kept"),
    ];
    let header = encoded(|out| _ = out.composite(HEADER, |it| _ = it.null().ubyte(200).uint(500)));
    let hop = texts(0x71, &[("x-hop", "1")]);
    let bytes = [
        header,
        hop,
        texts(ANNOTATIONS, &annotations),
        original.clone(),
    ]
    .concat();
    let send = try_send(&bytes, Some("q")).unwrap();
    assert_eq!(send.schedule.unwrap().delay_ms, 5);
    let mut message = send.message;
    message.headers.push(Header {
        name: header::ORIGINAL_DESTINATION.to_owned(),
        value: "/queue/q".to_owned(),
    });
    let again = Delivery {
        redeliveries: 2,
        ..delivery(&message)
    };
    let mut out = BytesMut::new();
    encode(&again, None, NOW_MS + 100, OPTIONS, &mut out).unwrap();
    let header = encoded(|out| {
        out.composite(HEADER, |it| {
            it.null().ubyte(200).uint(400).null().uint(2);
        });
    });
    let annotations = [
        ("x-own", "kept"),
        ("x-opt-original-destination", "/queue/q"),
    ];
    assert_eq!(
        out,
        [header, texts(ANNOTATIONS, &annotations), original].concat()
    );
}

#[test]
fn a_user_name_is_passed_to_the_core_as_a_claim() {
    let properties = encoded(|out| _ = out.composite(PROPERTIES, |it| _ = it.null().binary(b"a")));
    let message = stored(
        &[
            properties,
            texts(APPLICATION_PROPERTIES, &[("JMSXUserID", "b")]),
        ]
        .concat(),
    );
    let claims: Vec<_> = message
        .headers
        .iter()
        .map(|it| (&*it.name, &*it.value))
        .collect();
    assert_eq!(claims, [("JMSXUserID", "a"), ("JMSXUserID", "b")]);
    assert!(message.properties.is_empty());
}

#[test]
fn a_duplicate_key_does_not_apply_to_a_returned_dead_letter() {
    let key = texts(APPLICATION_PROPERTIES, &[("_AMQ_DUPL_ID", "k")]);
    assert_eq!(
        try_send(&key, Some("q")).unwrap().duplicate_key.unwrap(),
        "k"
    );
    let letter = [
        texts(ANNOTATIONS, &[("x-opt-original-destination", "q")]),
        key,
    ]
    .concat();
    assert_eq!(try_send(&letter, Some("q")).unwrap().duplicate_key, None);
}

#[test]
fn invalid_messages_get_their_condition() {
    let names: Vec<String> = (0..1001).map(|number| number.to_string()).collect();
    let many: Vec<_> = names.iter().map(|name| (&**name, "")).collect();
    let text = value(|out| _ = out.string("a"));
    let deep = (0..70).fold(vec![0x40], |inner, _| {
        encoded(|out| _ = out.list(|it| _ = it.raw(&inner)))
    });
    let deep = encoded(|out| {
        _ = out
            .described(ANNOTATIONS)
            .map(|it| _ = it.symbol("k").raw(&deep));
    });
    for (bytes, condition) in [
        (b"hello".to_vec(), "amqp:decode-error"),
        (b"\0\x53\x75\xa0\x03c".to_vec(), "amqp:decode-error"),
        ([text.clone(), text.clone()].concat(), "amqp:decode-error"),
        ([data(b""), text.clone()].concat(), "amqp:decode-error"),
        (
            [text.clone(), full_properties()].concat(),
            "amqp:decode-error",
        ),
        (deep, "amqp:decode-error"),
        (
            texts(APPLICATION_PROPERTIES, &many),
            "amqp:resource-limit-exceeded",
        ),
        (
            texts(ANNOTATIONS, &[("x-opt-delivery-delay", "soon")]),
            "amqp:invalid-field",
        ),
    ] {
        assert_eq!(
            try_send(&bytes, Some("q")).unwrap_err().condition(),
            condition,
            "{bytes:x?}"
        );
    }
    assert_eq!(try_send(&text, None).unwrap_err(), Invalid::NoDestination);
}

/// The message as the core stores it after an upload, and its body.
fn uploaded(bytes: &[u8], frame_bytes: usize) -> (Message, Vec<u8>) {
    let (mut incoming, mut commands) = (Incoming::default(), Vec::new());
    for frame in bytes.chunks(frame_bytes) {
        incoming
            .push(Bytes::copy_from_slice(frame), true, &mut commands)
            .unwrap();
        assert!(incoming.held_bytes() < CHUNK_BYTES + 1000);
    }
    let mut message = incoming
        .finish(Some("q"), NOW_MS, Compatibility::Native)
        .unwrap()
        .message;
    assert!(matches!(
        commands.remove(0),
        Command::Body(BodyStep::Begin(_))
    ));
    let mut body = Vec::new();
    for command in commands {
        let Command::Body(BodyStep::Append(chunk)) = command else {
            panic!("{command:?}");
        };
        assert_eq!(chunk.len(), CHUNK_BYTES);
        body.extend(chunk);
    }
    body.extend(std::mem::take(&mut message.body));
    **message.external_body.as_mut().unwrap() = ExternalBody {
        length: body.len() as u64,
        ..ExternalBody::default()
    };
    (message, body)
}

#[test]
fn a_large_payload_passes_in_chunks() {
    let text = "€".repeat(CHUNK_BYTES);
    let footer = texts(FOOTER, &[("hash", "1")]);
    let bytes = [
        full_properties(),
        value(|out| _ = out.string(&text)),
        footer,
    ]
    .concat();
    for frame_bytes in [1000, CHUNK_BYTES, bytes.len()] {
        let (message, body) = uploaded(&bytes, frame_bytes);
        assert!(message.body_type() == BodyType::Text && body == text.as_bytes());
        let mut out = BytesMut::new();
        let gap = encode(&delivery(&message), None, NOW_MS, OPTIONS, &mut out)
            .unwrap()
            .unwrap();
        let (head, tail) = out.split_at(out.len() - gap.tail_bytes);
        assert!(bare(&[head, &body, tail].concat()) == bytes);
    }
    let (_, body) = uploaded(&[data(text.as_bytes()), data(b"!")].concat(), 60_000);
    assert!(body == (text + "!").as_bytes());
}

#[test]
fn a_message_that_cannot_be_streamed_has_a_limit() {
    let mut incoming = Incoming::default();
    let bytes = data(&vec![0; WHOLE_FRAME_BYTES_MAX]).into();
    assert_eq!(
        incoming.push(bytes, false, &mut Vec::new()),
        Err(Invalid::TooLarge)
    );
}

#[test]
fn a_jms_message_names_its_types_for_qpid_jms() {
    let parts = Parts {
        destination: "/topic/t".to_owned(),
        reply_to: Some("/remote-temp-queue/r".to_owned()),
        properties: [("JMS_AMQP_MA_x-opt-JMSXUserID".to_owned(), "admin".into())].into(),
        body: Body::Map(BTreeMap::new()),
        ..Parts::default()
    };
    let out = delivered(&local::build(parts).unwrap().0);
    let sections = Sections::parse(&out).unwrap();
    let expected = [(MESSAGE_TYPE, 2), (DESTINATION_TYPE, 1), (REPLY_TO_TYPE, 2)];
    let found: Vec<_> = entries(sections.annotations).collect();
    assert_eq!(
        found,
        expected.map(|(name, code)| (name, Value::Byte(code)))
    );
}

#[test]
fn a_body_that_cannot_be_converted_is_reported() {
    let (mut message, _) = local::build(Parts {
        destination: "q".to_owned(),
        body: "text".into(),
        ..Parts::default()
    })
    .unwrap();
    message.compressed = true;
    let (delivery, mut out) = (delivery(&message), BytesMut::new());
    assert!(encode(&delivery, None, NOW_MS, OPTIONS, &mut out).is_err());
    let browser = Options {
        is_browser: true,
        ..OPTIONS
    };
    encode(&delivery, None, NOW_MS, browser, &mut out).unwrap();
    let parts = local::read(&stored(&out), None).unwrap();
    assert!(parts.properties.contains_key("transformation-error"));
}

fn ids() -> impl Strategy<Value = Id<'static>> {
    let text = "(ID:|AMQP_ULONG:|AMQP_STRING:|AMQP_NO_PREFIX:|AMQP_BINARY:|[1a:]){0,4}";
    prop_oneof![
        text.prop_map(|text| Id::String(text.leak())),
        any::<u64>().prop_map(Id::ULong),
        any::<[u8; 16]>().prop_map(Id::Uuid),
        any::<Vec<u8>>().prop_map(|bytes| Id::Binary(bytes.into())),
    ]
}

fn scalars() -> impl Strategy<Value = crate::local::Value> {
    prop_oneof![
        any::<bool>().prop_map(Into::into),
        any::<i8>().prop_map(Into::into),
        any::<i16>().prop_map(Into::into),
        any::<i32>().prop_map(Into::into),
        any::<i64>().prop_map(Into::into),
        (-1e9..1e9_f64).prop_map(Into::into),
        "[a\0é😀]{0,80}".prop_map(Into::into),
    ]
}

fn bodies() -> impl Strategy<Value = Body> {
    prop_oneof![
        Just(Body::Empty),
        "[a\0é😀]{0,200}".prop_map(Body::Text),
        prop::collection::vec(any::<u8>(), 0..300).prop_map(|it| Body::Bytes(it.into())),
        prop::collection::btree_map("[a😀]{1,3}", scalars(), 0..5).prop_map(Body::Map),
    ]
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(29), ..Config::default() })]

    #[test]
    fn an_id_survives_being_copied_into_a_reply(id in ids()) {
        let (message_id, correlation_id) = (id.to_message_id(), id.to_correlation_id());
        prop_assert!(message_id.starts_with("ID:"));
        prop_assert_eq!(Id::parse(&message_id), id.clone());
        prop_assert_eq!(Id::parse(&correlation_id), id);
    }

    #[test]
    fn a_jms_message_survives_a_trip_through_amqp(
        properties in prop::collection::btree_map("[a-z]{1,3}", scalars(), 0..5),
        body in bodies(), priority in 0..10_u8, persistent: bool, group_sequence: i32,
    ) {
        let parts = Parts {
            destination: "/topic/t".to_owned(),
            id: Some("ID:host-1:1:1:1".to_owned()),
            correlation_id: Some("c".to_owned()),
            reply_to: Some("/remote-temp-topic/ID:r".to_owned()),
            jms_type: Some("kind".to_owned()),
            group_id: Some("g".to_owned()),
            timestamp_ms: 5,
            expires_ms: NOW_MS + 9,
            properties, body, priority, persistent, group_sequence,
            ..Parts::default()
        };
        let out = delivered(&local::build(parts.clone()).unwrap().0);
        let back = try_send(&out, None).unwrap().message;
        prop_assert_eq!(local::read(&back, None).unwrap(), parts);
        prop_assert_eq!(bare(&delivered(&back)), bare(&out));
    }

    #[test]
    fn a_damaged_message_is_refused_or_can_be_converted(
        body in bodies(), changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..3),
    ) {
        let parts = Parts { destination: "q".to_owned(), body, ..Parts::default() };
        let mut bytes = delivered(&local::build(parts).unwrap().0);
        for (at, byte) in changes {
            *at.get_mut(&mut bytes) = byte;
        }
        crate::fuzz::message_formats(&bytes);
    }
}

#[test]
fn a_small_body_keeps_neither_its_frame_nor_dropped_sections() {
    let padding = "x".repeat(100_000);
    let annotations = texts(0x71, &[("padding", &padding)]);
    let frame = Bytes::from([annotations.as_slice(), &data(b"body")].concat());
    for payload in [frame.clone(), frame.slice(annotations.len()..)] {
        let mut incoming = Incoming::default();
        incoming.push(payload, false, &mut Vec::new()).unwrap();
        let send = incoming
            .finish(Some("/queue/q"), NOW_MS, Compatibility::Native)
            .unwrap();
        assert_eq!(send.message.body, "body");
        assert!(!frame.as_ptr_range().contains(&send.message.body.as_ptr()));
    }
}
