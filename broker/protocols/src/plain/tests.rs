//! Bodies and properties as JMS clients write them, and what a consumer without types gets.

use miniz_oxide::deflate::compress_to_vec_zlib;
use replicamq_proto::store::v1::Format;

use super::*;

const LIMIT: usize = 100_000;

fn body(message: &Message) -> Result<Cow<'_, [u8]>, Unreadable> {
    super::body(message, InflateLimit(LIMIT))
}

fn message(kind: BodyType, body: &[u8]) -> Message {
    Message {
        format: Format::Openwire.into(),
        body_type: kind.into(),
        body: body.to_vec().into(),
        ..Message::default()
    }
}

fn compressed(kind: BodyType, body: &[u8]) -> Message {
    Message {
        compressed: true,
        ..message(kind, body)
    }
}

#[test]
fn a_text_is_what_follows_its_length() {
    let text = b"\0\0\0\x08a\xed\xa0\xbd\xed\xb8\x80b";
    assert_eq!(
        *body(&message(BodyType::Text, text)).unwrap(),
        *"a😀b".as_bytes()
    );
    let deflated = compress_to_vec_zlib(text, 6);
    let deflated = compressed(BodyType::Text, &deflated);
    assert_eq!(*body(&deflated).unwrap(), *"a😀b".as_bytes());
    for none in [&b""[..], &[0xff; 4], &[0; 4]] {
        assert!(body(&message(BodyType::Text, none)).unwrap().is_empty());
    }
    for wrong in [&b"\0\0"[..], b"\0\0\0\x02a", b"\x80\0\0\0a"] {
        let message = message(BodyType::Text, wrong);
        assert_eq!(body(&message), Err(Unreadable::Malformed), "{wrong:?}");
    }
}

/// Bodies that ActiveMQ 5.17's client deflated.
#[test]
fn what_the_reference_deflates_is_inflated() {
    let texts = [
        (&b"x\x9cc```\0\0\0\x04\0\x01"[..], ""),
        (b"x\x9cc```\xcdH\xcd\xc9\xc9\x07\0\x06N\x02\x1a", "hello"),
        (
            b"x\x9cc``\x10KNL;\xbcR\xe1\xc9\x8e\xb5\xcf\xa6\xb5+\x1chPx\xbb`\xef\xdb\x1d\x0d\0\x8f8\x0d\x08",
            "café 中文 \0 😀",
        ),
    ];
    for (deflated, expected) in texts {
        let message = compressed(BodyType::Text, deflated);
        assert_eq!(*body(&message).unwrap(), *expected.as_bytes());
    }
    let octets =
        b"\0\0\0(x\x9cc\xfc\xf7\xef\x8a\x9f\xee\xff\x7f\xef&0*\xbb\xa6w\xae>\xfb\xde\xfe\0\x03\
        \xc3\x01&\x06\x08`MNL;\xbc\x92\x93\x83\x9da\x14\x8c\x82Q0,\x01\0U\xd7\x0e\xfc";
    let message = compressed(BodyType::Bytes, octets);
    let octets = body(&message).unwrap();
    assert_eq!(octets.len(), 40);
    assert!(
        octets.starts_with(b"\x01\xfe\xfe\xd4") && octets.ends_with(b"caf\xc3\xa9\x09\x08\x07")
    );
}

/// Clients deflate their whole buffer, of which only the beginning was written.
#[test]
fn only_so_many_octets_count_as_were_written() {
    let octets = compress_to_vec_zlib(b"abc\0\0\0\0", 6);
    let with_length = |length: i32| [&length.to_be_bytes(), &*octets].concat();
    let read = |deflated: &[u8]| {
        let message = compressed(BodyType::Bytes, deflated);
        body(&message).map(Cow::into_owned)
    };
    assert_eq!(read(&with_length(3)).unwrap(), b"abc");
    assert_eq!(read(&with_length(8)), Err(Unreadable::Malformed));
    assert_eq!(read(&with_length(-1)), Err(Unreadable::Malformed));
    assert_eq!(read(b"").unwrap(), b"");
    assert_eq!(read(b"\0\0\0\x01junk"), Err(Unreadable::Compressed));
    assert_eq!(*body(&message(BodyType::Bytes, b"abc")).unwrap(), *b"abc");
}

#[test]
fn a_small_body_cannot_become_a_huge_one() {
    let bomb = compress_to_vec_zlib(&vec![0; MESSAGE_BYTES_MAX + 1], 6);
    assert!(bomb.len() < 100_000);
    let message = compressed(BodyType::Text, &bomb);
    assert_eq!(body(&message), Err(Unreadable::TooLarge(LIMIT)));
}

#[test]
fn the_limit_counts_neither_the_length_nor_the_padding() {
    for (length, expected) in [
        (LIMIT, Ok(LIMIT)),
        (LIMIT + 1, Err(Unreadable::TooLarge(LIMIT))),
    ] {
        let prefix = u32::try_from(length).unwrap().to_be_bytes().to_vec();
        let text = compress_to_vec_zlib(&[prefix.clone(), vec![b'x'; length]].concat(), 1);
        let padded = [prefix, compress_to_vec_zlib(&vec![1; 2 * length], 1)].concat();
        for message in [
            compressed(BodyType::Text, &text),
            compressed(BodyType::Bytes, &padded),
        ] {
            assert_eq!(body(&message).map(|it| it.len()), expected);
        }
    }
}

#[test]
fn maps_streams_and_objects_keep_their_content() {
    for (kind, expected) in [
        (BodyType::Map, "{}"),
        (BodyType::Stream, "[null,null,null,null]"),
        (BodyType::Object, "\0\0\0\0"),
        (BodyType::Empty, ""),
    ] {
        let message = message(kind, b"\0\0\0\0");
        assert_eq!(body(&message).unwrap(), expected.as_bytes());
    }
    let stomp = Message {
        body: "as it is".into(),
        ..Message::default()
    };
    assert_eq!(*body(&stomp).unwrap(), *b"as it is");
}

#[test]
fn values_are_written_as_java_does() {
    for (value, expected) in [
        (Primitive::Bool(true), "true"),
        (Primitive::Byte(-1), "-1"),
        (Primitive::Char(0xfc), "ü"),
        (Primitive::Long(i64::MIN), "-9223372036854775808"),
        (Primitive::Double(0.0), "0.0"),
        (Primitive::Double(1.0), "1.0"),
        (Primitive::Double(-0.001), "-0.001"),
        (Primitive::Double(0.000_123), "1.23E-4"),
        (Primitive::Double(9_999_999.0), "9999999.0"),
        (Primitive::Double(1e7), "1.0E7"),
        (Primitive::Double(1.5e300), "1.5E300"),
        (Primitive::Double(f64::NAN), "NaN"),
        (Primitive::Double(f64::NEG_INFINITY), "-Infinity"),
        (Primitive::Float(0.1), "0.1"),
        (Primitive::Float(f32::MAX), "3.4028235E38"),
        (Primitive::Text(Text(b"a\xc0\x80")), "a\0"),
    ] {
        assert_eq!(text(&value).as_deref(), Some(expected));
    }
    for value in [Primitive::Null, Primitive::Bytes(b"x")] {
        assert_eq!(text(&value), None);
    }
}
