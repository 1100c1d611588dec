//! Building and reading messages, and what the other protocols make of them.

use miniz_oxide::deflate::compress_to_vec_zlib;
use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use replicamq_core::Repeat;
use replicamq_proto::store::v1::ExternalBody;

use super::*;

/// Includes the characters that modified UTF-8 encodes differently.
const TEXT: &str = "[a-z\0ü中😀]{0,8}";

pub(crate) fn build(parts: Parts) -> Result<(Message, Option<Schedule>), BuildError> {
    build_in(parts, Compatibility::Native)
}

pub(crate) fn read(message: &Message, chunks: Option<Bytes>) -> Result<Parts, ReadError> {
    read_within(message, chunks, InflateLimit::DEFAULT)
}

fn map<const N: usize>(entries: [(&str, Value); N]) -> BTreeMap<String, Value> {
    entries.map(|(name, value)| (name.to_owned(), value)).into()
}

fn with_body(body: impl Into<Body>) -> Parts {
    Parts {
        destination: "/queue/a".to_owned(),
        body: body.into(),
        ..Parts::default()
    }
}

fn with_properties<const N: usize>(entries: [(&str, Value); N]) -> Parts {
    Parts {
        properties: map(entries),
        ..with_body(Body::Empty)
    }
}

fn built(parts: Parts) -> Message {
    build(parts).unwrap().0
}

fn stored(format: Format, body_type: BodyType, body: &[u8]) -> Message {
    Message {
        format: format.into(),
        body_type: body_type.into(),
        body: Bytes::copy_from_slice(body),
        ..Message::default()
    }
}

fn body_of(message: &Message) -> Body {
    read(message, None).unwrap().body
}

/// The message as a Java client with `useCompression` sends it.
fn compressed(mut message: Message) -> Message {
    let mut body = compress_to_vec_zlib(&message.body, 1);
    if message.body_type() == BodyType::Bytes {
        let length = u32::try_from(message.body.len()).unwrap();
        body.splice(..0, length.to_be_bytes());
    }
    message.body = body.into();
    message.compressed = true;
    message
}

/// The message with its body in chunks, and the concatenation of those.
fn chunked(mut message: Message) -> (Message, Bytes) {
    let body = std::mem::take(&mut message.body);
    message.external_body = Some(Box::new(ExternalBody {
        length: body.len() as u64,
        ..ExternalBody::default()
    }));
    (message, body)
}

fn any_value() -> impl Strategy<Value = Value> {
    let scalar = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i8>().prop_map(Value::from),
        any::<i16>().prop_map(Value::from),
        any::<i32>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f32>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        proptest::char::range('\0', '\u{ffff}').prop_map(Value::from),
        TEXT.prop_map(Value::from),
        (8_180..8_200_usize).prop_map(|length| "x".repeat(length).into()),
        any::<Vec<u8>>().prop_map(Value::from),
    ];
    scalar.prop_recursive(3, 12, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(Value::from),
            btree_map(TEXT, inner, 0..4).prop_map(Value::from),
        ]
    })
}

prop_compose! {
    fn any_parts()(
        (persistent, expires_ms, timestamp_ms, group_sequence) in any::<(bool, u64, u64, i32)>(),
        priority in 0..=PRIORITY_MAX,
        id in option::of("[a-z:]{1,8}"),
        fields in proptest::array::uniform5(option::of(TEXT)),
        properties in btree_map(TEXT, any_value(), 0..5),
        body in prop_oneof![
            Just(Body::Empty),
            TEXT.prop_map(Body::from),
            any::<Vec<u8>>().prop_map(Body::from),
            btree_map(TEXT, any_value(), 0..5).prop_map(Body::from),
        ],
    ) -> Parts {
        let [correlation_id, reply_to, jms_type, group_id, original_destination] = fields;
        Parts {
            implicitly_persistent: false,
            destination: "/topic/a".to_owned(),
            persistent, priority, expires_ms, timestamp_ms, id, correlation_id, reply_to, jms_type,
            group_id, group_sequence, original_destination, properties, body,
        }
    }
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(25), ..Config::default() })]

    #[test]
    fn a_built_message_reads_back_however_it_is_stored(parts in any_parts()) {
        let (message, schedule) = build(parts.clone()).unwrap();
        prop_assert_eq!(schedule, None);
        for message in [message.clone(), compressed(message)] {
            prop_assert_eq!(&read(&message, None).unwrap(), &parts);
            let (message, chunks) = chunked(message);
            prop_assert_eq!(&read(&message, Some(chunks)).unwrap(), &parts);
        }
    }

    #[test]
    fn reading_any_stored_bytes_does_not_panic(
        (format, body_type) in (-1..4, -1..9),
        compressed: bool,
        body in vec(0..14_u8, 0..24),
    ) {
        let body = Bytes::from(body);
        let properties = body.clone();
        let message = Message { format, body_type, compressed, properties, body, ..Message::default() };
        let is_openwire = format == i32::from(Format::Openwire);
        let is_map = body_type == i32::from(BodyType::Map);
        prop_assert!(read(&message, None).is_ok() || is_openwire || is_map);
    }
}

#[test]
fn a_stomp_consumer_gets_text_headers_and_a_utf8_body() {
    let message = built(Parts {
        body: "a😀".into(),
        ..with_properties([
            ("count", 7.into()),
            ("face", '😀'.into()),
            ("ratio", 0.5.into()),
            ("raw", vec![1_u8].into()),
        ])
    });
    let headers = plain::properties(&message).map(|(name, value)| format!("{name}:{value}"));
    let headers: Vec<String> = headers.collect();
    assert_eq!(headers, ["count:7", "face:😀", "ratio:0.5"]);
    assert_eq!(
        *plain::body(&message, InflateLimit::DEFAULT).unwrap(),
        *"a😀".as_bytes()
    );
}

#[test]
fn the_custom_headers_of_a_stomp_message_are_string_properties() {
    let mut message = stored(Format::Stomp, BodyType::Text, "ü".as_bytes());
    for (name, value) in [("reply-to", "/queue/r"), ("type", "t"), ("count", "7")] {
        let (name, value) = (name.to_owned(), value.to_owned());
        message.headers.push(Header { name, value });
    }
    let parts = read(&message, None).unwrap();
    assert_eq!(parts.reply_to.as_deref(), Some("/queue/r"));
    assert_eq!(parts.jms_type.as_deref(), Some("t"));
    assert_eq!(parts.properties, map([("count", "7".into())]));
    assert_eq!(parts.body, "ü".into());
}

#[test]
fn a_stomp_body_is_text_only_if_it_is_utf8() {
    for (body_type, bytes, expected) in [
        (BodyType::Text, &b"\xff"[..], Body::from(vec![0xff])),
        (BodyType::Bytes, b"a", Body::from(vec![b'a'])),
        (BodyType::Unspecified, b"a", Body::from("a")),
        (BodyType::Unspecified, b"", Body::Empty),
    ] {
        assert_eq!(body_of(&stored(Format::Stomp, body_type, bytes)), expected);
    }
}

#[test]
fn the_body_of_an_unknown_format_is_bytes() {
    let mut message = built(with_body("a"));
    message.format = 99;
    assert_eq!(body_of(&message), Body::Bytes(message.body.clone()));
}

#[test]
fn stream_object_and_blob_bodies_are_received_but_not_sent() {
    let mut blob = stored(Format::Openwire, BodyType::Blob, b"");
    blob.headers.push(Header {
        name: header::BLOB_URL.to_owned(),
        value: "data".to_owned(),
    });
    let stream = stored(Format::Openwire, BodyType::Stream, b"data");
    let object = compressed(stored(Format::Openwire, BodyType::Object, b"data"));
    for (message, kind) in [
        (stream, OpaqueKind::Stream),
        (object, OpaqueKind::Object),
        (blob, OpaqueKind::Blob),
    ] {
        let content = "data".into();
        let body = Body::Opaque { kind, content };
        assert_eq!(body_of(&message), body);
        assert_eq!(build(with_body(body)), Err(BuildError::OpaqueBody));
    }
}

#[test]
fn a_missing_malformed_or_oversized_body_is_an_error() {
    let (message, chunks) = chunked(built(with_body(vec![1, 2, 3])));
    for chunks in [None, Some(chunks.slice(1..))] {
        let missing = ReadError::BodyMissing { length: 3 };
        assert_eq!(read(&message, chunks), Err(missing));
    }
    for body_type in [BodyType::Text, BodyType::Map] {
        let message = stored(Format::Openwire, body_type, b"\0\0\0\x02a");
        assert_eq!(read(&message, None), Err(Unreadable::Malformed.into()));
    }
    let mut nulls = b"\0\0\0\x01\0\x01n\x0c".to_vec();
    nulls.extend(u32::try_from(MAP_VALUES_MAX).unwrap().to_be_bytes());
    nulls.resize(nulls.len() + MAP_VALUES_MAX, 0);
    let error = read(&stored(Format::Openwire, BodyType::Map, &nulls), None).unwrap_err();
    assert!(error.to_string().contains("more than 1000000 values"));
}

#[test]
fn scheduling_properties_become_the_schedule() {
    let (message, schedule) = build(with_properties([
        ("AMQ_SCHEDULED_DELAY", 500_i64.into()),
        ("AMQ_SCHEDULED_PERIOD", "100".into()),
        ("AMQ_SCHEDULED_REPEAT", 2.into()),
        ("kept", true.into()),
    ]))
    .unwrap();
    let schedule = schedule.unwrap();
    assert_eq!((schedule.delay_ms, schedule.period_ms), (500, 100));
    assert_eq!(schedule.repeat, Repeat::Times(2));
    let properties = read(&message, None).unwrap().properties;
    assert_eq!(properties, map([("kept", true.into())]));

    for name in ["AMQ_SCHEDULED_DELAY", "AMQ_SCHEDULED_DELAI"] {
        let error = build(with_properties([(name, "soon".into())])).unwrap_err();
        assert!(error.to_string().contains(name), "{error}");
    }
}

#[test]
fn jmsx_properties_set_the_group_but_not_the_user() {
    let message = built(with_properties([
        ("JMSXGroupID", "g".into()),
        ("JMSXGroupSeq", (-1).into()),
        ("JMSXUserID", "admin".into()),
    ]));
    let parts = read(&message, None).unwrap();
    assert_eq!(parts.group_id.as_deref(), Some("g"));
    assert_eq!(parts.group_sequence, -1);
    assert_eq!(parts.properties, map([]));
    assert_eq!(MessageView::new(&message).user_id(), None);
}

#[test]
fn parts_that_openwire_cannot_carry_are_refused() {
    let nested = |depth| (0..depth).fold(Value::Null, |inner, _| vec![inner].into());
    let correlated = |length| Parts {
        correlation_id: Some("x".repeat(length)),
        ..with_body(Body::Empty)
    };
    let named = |length| with_properties([(&"x".repeat(length), Value::Null)]);
    let deep = |depth| with_body(map([("n", nested(depth))]));
    for (largest, too_large) in [
        (deep(32), deep(33)),
        (correlated(TEXT_BYTES_MAX), correlated(TEXT_BYTES_MAX + 1)),
        (named(65_535), named(65_536)),
    ] {
        assert_eq!(read(&built(largest.clone()), None), Ok(largest));
        assert!(matches!(build(too_large), Err(BuildError::Limit { .. })));
    }
    let many = with_properties([("n", vec![Value::Null; 1_000].into())]);
    assert_eq!(build(many), Err(Unfit::TooManyProperties.into()));
    assert_eq!(build(Parts::default()), Err(Unfit::NoDestination.into()));
}
