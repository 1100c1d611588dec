//! Transformation in both directions. The expected texts have the layout that ActiveMQ 5.17.2 writes.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use replicamq_proto::store::v1::{Format, Header};

use super::*;

fn sent(name: &str, body: &str) -> Message {
    let mut message = Message {
        format: Format::Stomp.into(),
        body_type: BodyType::Text.into(),
        headers: vec![Header {
            name: HEADER.to_owned(),
            value: name.to_owned(),
        }],
        body: Bytes::copy_from_slice(body.as_bytes()),
        ..Message::default()
    };
    transform_sent(&mut message);
    message
}

fn stored(body_type: BodyType, body: &[u8]) -> Message {
    Message {
        format: Format::Openwire.into(),
        body_type: body_type.into(),
        body: Bytes::copy_from_slice(body),
        ..Message::default()
    }
}

fn wanting(name: &str) -> Wanted {
    Wanted::Transformed(Transformation::named(name).unwrap())
}

fn shown(message: &Message, wanted: Wanted) -> Result<String, Unreadable> {
    let body = body(message, wanted.conversion(message), InflateLimit::DEFAULT)?;
    Ok(String::from_utf8(body.into_owned()).unwrap())
}

const ALL_TYPES: &str = r#"{"map":{"entry":[{"string":["s","12"]},{"string":"b","boolean":true},{"string":"c","char":"x"},{"string":"y","byte":-1},{"string":"h","short":2},{"string":"l","long":9223372036854775807},{"string":"f","float":1.5},{"string":"d","double":1.5E20},{"string":"nan","double":"NaN"},{"string":"z","null":""},{"string":"bs","byte-array":"AQID"},{"string":"m","map":{"entry":{"string":"k","int":1}}},{"string":"e","map":""},{"string":"li","list":{"int":[1,2],"string":"x"}}]}}"#;

#[test]
fn every_type_survives_json_and_xml() {
    let message = sent("jms-map-json", ALL_TYPES);
    assert_eq!(message.body_type(), BodyType::Map, "{:?}", message.headers);
    assert_eq!(shown(&message, Wanted::Unspecified).unwrap(), ALL_TYPES);
    let xml = shown(&message, wanting("jms-xml")).unwrap();
    assert!(xml.starts_with(
        "<map>\n  <entry>\n    <string>s</string>\n    <string>12</string>\n  </entry>\n"
    ));
    assert_eq!(sent("jms-map-xml", &xml).body, message.body);
    let expected = r#"{"s":"12","b":true,"c":"x","y":-1,"h":2,"l":9223372036854775807,"f":1.5,"d":1.5E20,"nan":"NaN","z":null,"bs":"AQID","m":{"k":1},"e":{},"li":[1,2,"x"]}"#;
    assert_eq!(shown(&message, Wanted::Described).unwrap(), expected);
}

#[test]
fn the_members_of_an_entry_may_come_in_any_order() {
    let message = sent(
        "jms-map-json",
        r#"{"map":[{"entry":[{"int":7,"string":"n"}]}]}"#,
    );
    assert_eq!(shown(&message, Wanted::Described).unwrap(), r#"{"n":7}"#);
}

#[test]
fn a_body_that_cannot_be_transformed_is_kept() {
    let entry = |value: &str| format!("<map><entry><string>a</string>{value}</entry></map>");
    for (name, body, reason) in [
        ("jms-map-json", "{".to_owned(), "EOF"),
        (
            "jms-map-json",
            r#"{"city":"Oslo"}"#.to_owned(),
            "expected a map",
        ),
        ("jms-map-json", r#"{"a":"#.repeat(50_000), "nested"),
        ("jms-map-json", "[".repeat(100_000), "recursion"),
        ("jms-map-xml", "<a>".repeat(100_000), "nested"),
        ("jms-map-xml", "<map>".to_owned(), "closed"),
        (
            "jms-map-xml",
            "<map>text</map>".to_owned(),
            "invalid content",
        ),
        ("jms-map-xml", "<map/><map/>".to_owned(), "one root"),
        ("jms-map-xml", entry("<int>3000000000</int>"), "type int"),
        ("jms-map-xml", entry("<date>1</date>"), "type date"),
        ("jms-map-xml", entry(""), "one value"),
        (
            "jms-object-xml",
            "<!DOCTYPE a [<!ENTITY e 'x'>]><string>&e;</string>".to_owned(),
            "DOCTYPE",
        ),
        (
            "jms-object-xml",
            "<shop.Order/>".to_owned(),
            "only a string",
        ),
        ("jms-object-xml", " ".repeat((1 << 20) + 1), "larger"),
        ("jms-json", "{}".to_owned(), "only"),
    ] {
        let message = sent(name, &body);
        assert_eq!(message.body_type(), BodyType::Text);
        assert!(shown(&message, Wanted::Unspecified) == Ok(body));
        let error = header(&message, ERROR_HEADER).unwrap();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn only_a_string_object_is_read() {
    let object = |body| shown(&stored(BodyType::Object, body), wanting("jms-object-json"));
    assert_eq!(
        object(b"\xac\xed\0\x05t\0\x02hiy").unwrap(),
        r#"{"string":"hi"}"#
    );
    assert_eq!(object(b"").unwrap(), r#"{"null":""}"#);
    for other in [
        &b"\xac\xed\0\x05sr\0\x01A"[..],
        b"\xac\xed\0\x05t\0\x09hi",
        b"\xac\xed\0\x05t\0\x01at\0\x01b",
    ] {
        assert_eq!(object(other), Err(Unreadable::Opaque));
    }
    let long = "é".repeat(40_000);
    let message = sent("jms-object-xml", &format!("<string>{long}</string>"));
    assert!(shown(&message, Wanted::Described) == Ok(long));
}

#[test]
fn large_and_compressed_maps_are_converted_off_the_event_loop() {
    let small = sent("jms-map-json", ALL_TYPES);
    let conversion = Wanted::Unspecified.conversion(&small);
    assert!(!is_laborious(&small));
    let compressed = Message {
        compressed: true,
        body: miniz_oxide::deflate::compress_to_vec_zlib(&small.body, 6).into(),
        ..small
    };
    assert!(is_laborious(&compressed));
    assert_eq!(
        plain::Body::converted(&compressed, conversion).0.unwrap(),
        ALL_TYPES.as_bytes()
    );
    let large = stored(BodyType::Map, &[0; 5_000]);
    assert!(is_laborious(&large));
}

proptest! {
    #![proptest_config(Config { cases: 64, rng_seed: RngSeed::Fixed(24), ..Config::default() })]

    #[test]
    fn text_stays_text(key in "\\PC{0,8}", text in "[^\0]{0,20}|[<>&\"'\\\\\r\n\t 0-9]{0,12}", number: f64) {
        let [key, text] = [key, text].map(|text| serde_json::to_string(&text).unwrap());
        let json = format!(r#"{{"map":{{"entry":[{{"string":[{key},{text}]}},{{"string":"\n","double":{number:?}}}]}}}}"#);
        prop_assume!(number.is_finite());
        let message = sent("jms-map-json", &json);
        prop_assert_eq!(PrimitiveMap::new(&message.body).get("\n"), Some(Primitive::Double(number)));
        for name in ["jms-map-json", "jms-map-xml"] {
            prop_assert_eq!(&sent(name, &shown(&message, wanting(name)).unwrap()).body, &message.body);
        }
    }

    #[test]
    fn damaged_bodies_are_refused_or_read(at: prop::sample::Index, byte: u8) {
        let message = sent("jms-map-json", ALL_TYPES);
        let xml = shown(&message, wanting("jms-xml")).unwrap();
        for mut body in [ALL_TYPES.into(), xml.into_bytes(), message.body.to_vec()] {
            *at.get_mut(&mut body) = byte;
            crate::fuzz::transformation(&body);
        }
    }
}
