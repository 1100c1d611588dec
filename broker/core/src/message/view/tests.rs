//! The view of a message in each stored format.

use replicamq_proto::store::v1::Header;

use super::*;
use crate::message::primitive::PrimitiveWriter;

const UNKNOWN: i32 = 99;

/// A compressed text with the typed properties `count` and `colour`, if its format has those.
fn message(format: impl Into<i32>, headers: &[(&str, &str)]) -> Message {
    let mut properties = PrimitiveWriter::new(2);
    properties.name("count").unwrap().int(7);
    properties.name("colour").unwrap().text("red");
    let header = |(name, value): &(&str, &str)| Header {
        name: (*name).to_owned(),
        value: (*value).to_owned(),
    };
    Message {
        format: format.into(),
        headers: headers.iter().map(header).collect(),
        properties: properties.finish(),
        body_type: BodyType::Text.into(),
        body: "body".into(),
        compressed: true,
        ..Message::default()
    }
}

fn text(text: &str) -> Primitive<'_> {
    Primitive::Text(Text(text.as_bytes()))
}

fn properties(message: &Message) -> Vec<(Cow<'_, str>, Primitive<'_>)> {
    MessageView::new(message).properties().collect()
}

#[test]
fn header_fields_are_not_properties_in_any_format() {
    let headers = [
        ("JMSType", "ignored"),
        ("type", "order"),
        ("JMSCorrelationID", "c"),
        ("reply-to", "/queue/replies"),
        ("JMSXGroupID", "g"),
        ("JMSXGroupSeq", " -1"),
        ("JMSXUserID", "u"),
        ("original-destination", "/queue/a"),
    ];
    for format in [0, 1, 2, UNKNOWN] {
        let message = message(format, &headers);
        let view = MessageView::new(&message);
        assert_eq!(view.jms_type(), Some("order"));
        assert_eq!(view.correlation_id(), Some("c"));
        assert_eq!(view.reply_to(), Some("/queue/replies"));
        assert_eq!(view.group_id(), Some("g"));
        assert_eq!(view.group_sequence(), Some(-1));
        assert_eq!(view.user_id(), Some("u"));
        assert_eq!(view.original_destination(), Some("/queue/a"));
        assert_eq!(view.properties().count(), view.typed_properties().count());
    }
}

#[test]
fn custom_headers_are_string_properties_and_the_first_counts() {
    let headers = [("colour", "blue"), ("mimeType", "x"), ("colour", "green")];
    let strings = [
        ("colour".into(), text("blue")),
        ("mimeType".into(), text("x")),
    ];
    assert_eq!(properties(&message(Format::Stomp, &headers)), strings);

    let mut openwire = message(Format::Openwire, &headers);
    let count = ("count".into(), Primitive::Int(7));
    let [colour, mime_type] = strings;
    assert_eq!(
        properties(&openwire),
        [count.clone(), colour.clone(), mime_type]
    );
    openwire.set_body_type(BodyType::Blob);
    assert_eq!(properties(&openwire), [count, colour]);
}

#[test]
fn only_an_openwire_body_is_encoded_or_compressed() {
    let openwire = message(Format::Openwire, &[]);
    let view = MessageView::new(&openwire);
    let content = Content::OpenWire {
        bytes: b"body",
        is_compressed: true,
    };
    assert_eq!(view.content(), content);
    assert_eq!(view.chunk_encoding(), Encoding::JavaText);

    for (number, format, kind) in [
        (0, StoredFormat::Unspecified, BodyKind::Text),
        (1, StoredFormat::Stomp, BodyKind::Text),
        (UNKNOWN, StoredFormat::Unknown, BodyKind::Bytes),
    ] {
        let message = message(number, &[]);
        let view = MessageView::new(&message);
        assert_eq!((view.format(), view.body_kind()), (format, kind));
        assert_eq!(view.content(), Content::Plain(b"body"));
        assert_eq!(view.chunk_encoding(), Encoding::Plain);
        assert!(!view.is_compressed());
        assert_eq!(view.property("count"), None);
    }
}

#[test]
fn reading_allocates_nothing() {
    for format in [Format::Stomp, Format::Openwire] {
        let message = message(format, &[("a", "1"), ("type", "t")]);
        let measured = allocation_counter::measure(|| {
            let view = MessageView::new(&message);
            assert!(view.properties().count() > 0);
            assert_eq!(view.property("a"), Some(Property::Header("1")));
            assert_eq!(view.jms_type(), Some("t"));
            assert_eq!(view.body_kind(), BodyKind::Text);
        });
        assert_eq!(measured.count_total, 0);
    }
}
