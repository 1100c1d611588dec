//! Messages that cross from and to ActiveMQ, without that broker. `tests/migration_py/test_crossings.py` has it.

use bytes::Bytes;
use miniz_oxide::deflate::compress_to_vec_zlib;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use replicamq_core::provenance::identity;
use replicamq_core::{PrimitiveWriter, header};
use replicamq_proto::store::v1::{BodyType, ExternalBody, Format, Header};

use super::*;
use crate::amqp::message::sections::{
    ANNOTATIONS, APPLICATION_PROPERTIES, FOOTER, HEADER, PROPERTIES, SEQUENCE, Sections,
};
use crate::amqp::message::tests::{
    NOW_MS, bare, data, delivered, encoded, full_properties, stored, texts, value,
};
use crate::amqp::message::value::put_entries;
use crate::amqp::message::{is_laborious, is_valid};
use crate::amqp::types::{Value, Writer};
use crate::local::{Body, read_within};
use crate::openwire;
use crate::plain::InflateLimit;

const TRUE: Value<'_> = Value::Bool(true);

fn jms(body_type: BodyType, body: &[u8], properties: &[(&str, Value<'_>)]) -> Message {
    let mut map = PrimitiveWriter::new(properties.len());
    put_entries(properties.iter().copied(), &mut map);
    Message {
        id: "ID:activemq:1:1:1:1".to_owned(),
        destination: "/queue/q".to_owned(),
        priority: 4,
        format: Format::Openwire.into(),
        body_type: body_type.into(),
        body: Bytes::copy_from_slice(body),
        properties: map.finish(),
        ..Message::default()
    }
}

/// As the transformer `raw` builds it.
fn wrapper(sent: &[u8]) -> Message {
    jms(BodyType::Bytes, sent, &[(NATIVE, TRUE)])
}

fn with_header(mut message: Message, name: &str, value: &str) -> Message {
    let (name, value) = (name.to_owned(), value.to_owned());
    message.headers.push(Header { name, value });
    message
}

fn unwrapped(wrapper: &Message) -> Message {
    unwrap_for_delivery(wrapper, InflateLimit::DEFAULT).unwrap()
}

fn with_user(name: &str) -> Vec<u8> {
    let fields = encoded(|out| {
        out.composite(PROPERTIES, |it| _ = it.ulong(7).binary(name.as_bytes()));
    });
    let claims = texts(
        APPLICATION_PROPERTIES,
        &[("a", "b"), (header::USER_ID, name)],
    );
    [fields, claims, data(b"x")].concat()
}

#[test]
fn a_wrapper_gives_every_consumer_the_message_inside_it() {
    let sent = [full_properties(), value(|out| _ = out.string("text"))].concat();
    let length = u32::try_from(sent.len()).unwrap().to_be_bytes();
    let compressed = Message {
        compressed: true,
        ..wrapper(&[&length[..], &compress_to_vec_zlib(&sent, 6)].concat())
    };
    for wrapper in [wrapper(&sent), compressed] {
        assert_eq!(unwrapped_bytes(&wrapper), sent.len());
        assert_eq!(bare(&delivered(&unwrapped(&wrapper))), sent);
        let read = read_within(&wrapper, None, InflateLimit::DEFAULT).unwrap();
        assert_eq!(read.body, Body::Text("text".to_owned()));
        assert_eq!(read.id, Some(wrapper.id));
        assert_eq!(read.jms_type.as_deref(), Some("kind"));
        let direct = read_within(&stored(&sent), None, InflateLimit::DEFAULT).unwrap();
        assert_eq!(read.properties, direct.properties);
    }
}

#[test]
fn a_large_wrapper_is_never_streamed_as_a_data_section() {
    let large = Message {
        external_body: Some(Box::new(ExternalBody::default())),
        ..wrapper(b"")
    };
    assert!(is_laborious(&large));
    assert_eq!(unwrap_cheaply(&large), None);
}

#[test]
fn a_dead_letter_keeps_what_activemq_has_changed() {
    let sent = encoded(|out| {
        out.composite(HEADER, |it| _ = it.bool(true).ubyte(7).uint(5));
    });
    let raw = unwrapped(&wrapper(&sent));
    assert_eq!((raw.priority, raw.expires_ms), (7, 5));
    let cause = ("dlqDeliveryFailureCause", Value::String("expired"));
    let properties = [(NATIVE, TRUE), cause, ("attempt", Value::Int(2))];
    let letter = jms(BodyType::Bytes, &sent, &properties);
    let letter = unwrapped(&with_header(
        letter,
        header::ORIGINAL_DESTINATION,
        "/queue/a",
    ));
    assert_eq!(letter.expires_ms, 0);
    assert_eq!(property(&letter, "attempt"), Some(Primitive::Int(2)));
    let out = delivered(&letter);
    let annotation = Sections::parse(&out)
        .unwrap()
        .annotation("x-opt-dlqDeliveryFailureCause");
    assert_eq!(annotation.and_then(Value::text), Some("expired"));
}

#[test]
fn a_wrapper_cannot_name_another_user() {
    let own = with_header(wrapper(&with_user("ann")), header::USER_ID, "ann");
    assert_eq!(bare(&delivered(&unwrapped(&own))), with_user("ann"));
    let anonymous = wrapper(&with_user("root"));
    for forged in [
        with_header(anonymous.clone(), header::USER_ID, "ann"),
        anonymous,
    ] {
        let message = unwrapped(&forged);
        assert_eq!(
            MessageView::new(&message).user_id(),
            MessageView::new(&forged).user_id()
        );
        let fields = encoded(|out| _ = out.composite(PROPERTIES, |it| _ = it.ulong(7)));
        let rest = [
            fields,
            texts(APPLICATION_PROPERTIES, &[("a", "b")]),
            data(b"x"),
        ];
        assert_eq!(bare(&delivered(&message)), rest.concat());
    }
}

#[test]
fn a_migration_refuses_what_it_cannot_restore() {
    let queue = openwire::Destination {
        physical_name: "q".into(),
        ..openwire::Destination::default()
    };
    let migrated = |message: Message| {
        let dispatched = openwire::Message {
            kind: openwire::MessageType::Bytes,
            content: Some(message.body),
            marshalled_properties: Some(message.properties),
            ..openwire::Message::default()
        };
        openwire::client::stored(dispatched, &queue).map(|it| it.body)
    };
    assert_eq!(migrated(wrapper(&data(b"x"))), Ok(Bytes::from_static(b"x")));
    let other_format = [(NATIVE, TRUE), (MESSAGE_FORMAT, Value::Long(1))];
    for unknown in [
        wrapper(b"plain"),
        jms(BodyType::Bytes, &data(b"x"), &other_format),
    ] {
        assert_eq!(unwrap_cheaply(&unknown), None);
        assert!(matches!(migrated(unknown), Err(openwire::Unfit::Amqp(_))));
    }
}

#[test]
fn a_converted_message_gets_its_sections_back() {
    let sequence = encoded(|out| _ = out.described(SEQUENCE).list(|it| _ = it.bool(true)));
    for (body_type, content, encoding, expected) in [
        (
            BodyType::Text,
            &b"\0\0\0\x02{}"[..],
            OriginalEncoding::Data,
            data(b"{}"),
        ),
        (
            BodyType::Bytes,
            b"x",
            OriginalEncoding::Binary,
            value(|it| _ = it.binary(b"x")),
        ),
        (BodyType::Bytes, b"", OriginalEncoding::Absent, Vec::new()),
        (BodyType::Bytes, b"x", OriginalEncoding::Absent, data(b"x")),
        (
            BodyType::Stream,
            b"\x01\x01",
            OriginalEncoding::Sequence,
            sequence,
        ),
    ] {
        let properties = [
            (ORIGINAL_ENCODING, Value::Short(encoding as i16)),
            (HAS_HEADER, TRUE),
            (HAS_PROPERTIES, TRUE),
            ("JMS_AMQP_FT_sum", Value::String("1")),
        ];
        let out = delivered(&jms(body_type, content, &properties));
        let sections = Sections::parse(&out).unwrap();
        assert_eq!(sections.body, expected);
        assert_eq!(sections.footer, texts(FOOTER, &[("sum", "1")]));
        assert_eq!(sections.application.remaining(), 0);
        assert!(sections.annotation("x-opt-jms-msg-type").is_none());
    }
}

#[test]
fn activemq_gets_a_jms_message_unless_that_would_change_it() {
    let map = |put: fn(&mut Writer<'_>)| value(|out| _ = out.map(|map| put(map.string("n"))));
    let marked = texts(APPLICATION_PROPERTIES, &[(NATIVE, "true")]);
    let declared = encoded(|out| {
        (out.described(ANNOTATIONS)).map(|it| _ = it.symbol("x-opt-jms-msg-type").byte(5));
    });
    let text = |text: &str| [declared.clone(), data(text.as_bytes())].concat();
    for (sent, body_type, encoding) in [
        (text("{}"), BodyType::Text, Some(OriginalEncoding::Data)),
        (
            text("\u{1f600}"),
            BodyType::Bytes,
            Some(OriginalEncoding::Data),
        ),
        (Vec::new(), BodyType::Empty, Some(OriginalEncoding::Absent)),
        (
            map(|it| _ = it.int(1)),
            BodyType::Map,
            Some(OriginalEncoding::Map),
        ),
        (map(|it| _ = it.uuid([1; 16])), BodyType::Bytes, None),
        (value(|out| _ = out.long(1)), BodyType::Bytes, None),
        ([marked, data(b"x")].concat(), BodyType::Bytes, None),
    ] {
        let message = stored(&sent);
        let forwarded = Forwarded::to_activemq(&message, NOW_MS).message;
        assert_eq!(
            (forwarded.body_type(), OriginalEncoding::of(&forwarded)),
            (body_type, encoding)
        );
        assert_eq!(is_wrapped(&forwarded), encoding.is_none());
        assert_eq!(needs_wrapping(&message), encoding.is_none());
    }
}

#[test]
fn activemq_gets_the_id_in_its_own_notation_beside_the_identity() {
    let message = stored(&full_properties());
    let forwarded = Forwarded::to_activemq(&message, NOW_MS);
    assert!(forwarded.has_amqp_id);
    assert_eq!(forwarded.message.id, "AMQP_ULONG:7");
    assert_eq!(identity(&forwarded.message), identity(&message));
    assert!(!Forwarded::to_activemq(&stored(&data(b"x")), NOW_MS).has_amqp_id);
}

#[test]
fn the_id_of_a_converted_message_changes_its_notation_and_returns() {
    for (there, here) in [
        ("order-7", "ID:AMQP_NO_PREFIX:order-7"),
        ("AMQP_ULONG:7", "ID:AMQP_ULONG:7"),
        ("ID:order-7", "ID:order-7"),
    ] {
        let mut message = jms(BodyType::Bytes, b"x", &[(HAS_PROPERTIES, TRUE)]);
        there.clone_into(&mut message.id);
        complete_id(&mut message);
        assert_eq!(message.id, here);
        let forwarded = Forwarded::to_activemq(&message, NOW_MS);
        assert_eq!(
            (&*forwarded.message.id, forwarded.has_amqp_id),
            (there, true)
        );
    }
}

fn any_message() -> impl Strategy<Value = Vec<u8>> {
    let body = prop_oneof![
        any::<Vec<u8>>().prop_map(|bytes| data(&bytes)),
        any::<String>().prop_map(|text| value(|out| _ = out.string(&text))),
        any::<u64>().prop_map(|number| value(|out| _ = out.list(|it| _ = it.ulong(number)))),
        Just(Vec::new()),
    ];
    (
        any::<[bool; 3]>(),
        "(JMS_AMQP_)?[a-z]{1,3}",
        any::<String>(),
        body,
    )
        .prop_map(
            |([has_fields, has_properties, has_footer], name, text, body)| {
                let sections = [
                    has_fields.then(full_properties),
                    has_properties.then(|| texts(APPLICATION_PROPERTIES, &[(&name, &text)])),
                    Some(body),
                    has_footer.then(|| texts(FOOTER, &[(&name, &text)])),
                ];
                sections.into_iter().flatten().flatten().collect()
            },
        )
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), ..Config::default() })]

    #[test]
    fn the_bare_message_survives_a_wrapper_in_both_directions(sent in any_message()) {
        let arrived = unwrapped(&wrapper(&sent));
        prop_assert_eq!(&bare(&delivered(&arrived)), &sent);
        let forwarded = Forwarded::to_activemq(&arrived, NOW_MS).message;
        prop_assert!(PrimitiveMap::new(&forwarded.properties).all(|entry| entry.is_ok()));
        if is_wrapped(&forwarded) {
            prop_assert_eq!(bare(&delivered(&unwrapped(&forwarded))), sent);
        }
    }

    #[test]
    fn a_damaged_wrapper_is_refused_or_gives_a_valid_message(
        mut sent in any_message(), at: prop::sample::Index, byte: u8, cut in 0..3_usize,
    ) {
        sent.insert(at.index(sent.len() + 1), byte);
        sent.truncate(sent.len().saturating_sub(cut));
        if let Some(message) = unwrap_cheaply(&wrapper(&sent)) {
            prop_assert!(is_valid(&message));
            prop_assert!(Sections::parse(&delivered(&message)).is_ok());
            Forwarded::to_activemq(&message, NOW_MS);
        }
    }
}
