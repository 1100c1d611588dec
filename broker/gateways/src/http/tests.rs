//! Tests of the translation: against ActiveMQ's frames, against XML as XStream writes it, and with generated commands.

use std::fs;

use bytes::BytesMut;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use replicamq_protocols::openwire::{Decoder, Structure};

use super::document::{ELEMENTS_MAX, LEVELS_MAX};
use super::exceptions::Exceptions;
use super::from_xml::{self, REFERENCES_MAX};
use super::schema::{self, CLASSES, Class, Codes, DEPTH_MAX, Kind, PACKAGE, TRANSIENT};
use super::tunnel::TERMS;
use super::{fuzz, gzip, text, to_xml};

/// The start of a `DataResponse`, which can hold any structure.
const WRAPPER: [u8; 11] = [32, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];

/// `@` stands for the package of the commands.
fn parse(xml: &str) -> Result<Structure, String> {
    let xml = xml.replace('@', PACKAGE);
    let frame = from_xml::translate(xml.as_bytes()).map_err(|error| error.to_string())?;
    Ok(decoder()
        .decode(&mut frame.bytes[..].into())
        .unwrap()
        .unwrap())
}

fn decoder() -> Decoder {
    let mut decoder = Decoder::default();
    decoder.agree(&TERMS);
    decoder
}

fn xml_of(frame: &[u8], exceptions: Exceptions) -> String {
    let body = to_xml::translate(frame, exceptions).unwrap();
    assert_eq!(
        body[..4],
        u32::try_from(body.len() - 4).unwrap().to_be_bytes()
    );
    String::from_utf8(body[4..].to_vec()).unwrap()
}

fn round_trip(frame: &[u8]) -> Vec<u8> {
    let xml = xml_of(frame, Exceptions::Generic);
    from_xml::translate(xml.as_bytes()).expect(&xml).bytes
}

fn message(fields: &str) -> String {
    format!("<@ActiveMQTextMessage>{fields}</@ActiveMQTextMessage>")
}

fn put_text(text: &str, out: &mut Vec<u8>) {
    let mut bytes = Vec::new();
    text::unescape(&text.replace('&', "&amp;"), &mut bytes).unwrap();
    out.push(1);
    out.extend(u16::try_from(bytes.len()).unwrap().to_be_bytes());
    out.extend(bytes);
}

#[test]
fn the_table_matches_the_frames_of_activemq() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../protocols/src/openwire");
    let vectors = fs::read_to_string(format!("{folder}/tests/vectors/structures.txt")).unwrap();
    let mut missing: Vec<u8> = CLASSES.iter().map(|class| class.code).collect();
    assert!(missing.is_sorted());
    let mut meaning = "";
    for line in vectors.lines() {
        meaning = line.strip_prefix("= ").unwrap_or(meaning);
        let Some(hex) = line.strip_prefix("12 loose ") else {
            continue;
        };
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let frame: Vec<u8> = (8..hex.len()).step_by(2).map(byte).collect();
        missing.retain(|code| *code != frame[0]);
        let wrapped = [&WRAPPER[..], &frame].concat();
        let again = round_trip(&wrapped);
        let lossy = ["Throwable", "network_sub", "network_consumer", "df_bridge"];
        if !lossy.iter().any(|field| meaning.contains(field)) {
            assert_eq!(again[4..], wrapped, "{meaning}");
        }
    }
    assert_eq!(missing, [0_u8; 0]);
}

fn generate_object(codes: &Codes, depth: usize, random: &mut StdRng, out: &mut Vec<u8>) {
    let classes: Vec<&Class> = CLASSES
        .iter()
        .filter(|it| codes.contains(&it.code))
        .collect();
    let class = classes.choose(random).unwrap();
    out.push(class.code);
    for (name, kind) in class.fields() {
        let is_null = *name == TRANSIENT || depth > 3 || random.random_ratio(1, 4);
        let mut bytes = |count: usize| -> Vec<u8> { (0..count).map(|_| random.random()).collect() };
        match kind {
            Kind::Byte => out.extend(bytes(1)),
            Kind::Int => out.extend(bytes(4)),
            Kind::Long | Kind::Magic => out.extend(bytes(8)),
            Kind::Throwable => out.push(0),
            _ if is_null => out.push(0),
            Kind::Bool => out.push(1),
            Kind::Text | Kind::Servers => {
                let parts = [
                    "a", " ", ",", "<b>", "&lt;", "]]>", "\0", "\r\n", "\u{85}", "中", "😀",
                ];
                let count = random.random_range(0..4);
                let text: String = (0..count).map(|_| *parts.choose(random).unwrap()).collect();
                put_text(&text, out);
            }
            Kind::ByteArray | Kind::ByteSequence => {
                let count = bytes(1)[0] % 8;
                out.extend([1, 0, 0, 0, count]);
                out.extend(bytes(count.into()));
            }
            Kind::Object(codes) | Kind::Interface(codes) => {
                out.push(1);
                generate_object(codes, depth + 1, random, out);
            }
            Kind::Array(codes) => {
                out.extend([1, 0, 2, 0, 1]);
                generate_object(codes, depth + 1, random, out);
            }
        }
    }
}

#[test]
fn generated_commands_survive_both_directions_and_damaged_ones_cause_no_panic() {
    let mut random = StdRng::seed_from_u64(33);
    for _ in 0..1000 {
        let mut frame = WRAPPER.to_vec();
        generate_object(&(1..=u8::MAX), 0, &mut random, &mut frame);
        assert_eq!(round_trip(&frame)[4..], frame);
        let xml = xml_of(&frame, Exceptions::Generic).into_bytes();
        for mut data in [gzip::compress(&xml), xml, frame] {
            let at = random.random_range(0..data.len());
            fuzz::http_tunnel(&data[..at]);
            data[at] = *b"\0\x01\xff<>&/\"a1".choose(&mut random).unwrap();
            fuzz::http_tunnel(&data);
        }
    }
}

#[test]
fn the_corpus_passes() {
    replicamq_fuzzing::replay("http_tunnel", fuzz::http_tunnel);
}

#[test]
fn references_offsets_and_unknown_fields_are_read_as_xstream_means_them() {
    let xml = message(
        r#"
  <messageId><producerId><connectionId>c</connectionId><value>7</value></producerId></messageId>
  <producerId reference="../messageId/producerId"/>
  <destination class="@ActiveMQQueue"><string>q</string><map><entry/></map></destination>
  <deliveryTime>5</deliveryTime>
  <correlationId>&#x0;&#xd83d;&#xde00;😀&lt;&#13;</correlationId>
  <replyTo class="@ActiveMQQueue" reference="../destination"/>
  <content><data>YWJj
ZGVm</data><offset>1</offset><length>3</length></content>
  <marshalledProperties><data reference="../../content/data"/><length>2</length></marshalledProperties>
  <properties><entry><string>k</string><java.io.File>x</java.io.File></entry></properties>
  <brokerPath><null/><@BrokerId/><@BrokerId><value>b</value></@BrokerId></brokerPath>
  <cluster><@BrokerId reference="../../brokerPath/@BrokerId[2]"/></cluster>
"#,
    );
    let Ok(Structure::Message(read)) = parse(&xml) else {
        panic!("{:?}", parse(&xml));
    };
    assert_eq!(read.producer_id.as_ref().unwrap().value, 7);
    assert!(read.destination.is_some() && read.reply_to == read.destination);
    assert_eq!(read.correlation_id.as_deref(), Some("\0😀😀<\r"));
    assert_eq!(read.content.as_deref(), Some(&b"bcd"[..]));
    assert_eq!(read.marshalled_properties.as_deref(), Some(&b"ab"[..]));
    assert_eq!(read.cluster.unwrap(), read.broker_path.unwrap()[2..]);
}

#[test]
fn anything_outside_the_table_or_the_limits_is_refused() {
    let nested =
        |open: &str, close: &str, count| message(&(open.repeat(count) + &close.repeat(count)));
    let repeated = |value: &str, count| {
        let items = r#"<@BrokerId reference="../@BrokerId"/>"#.repeat(count);
        message(&format!(
            "<cluster><@BrokerId><value>{value}</value></@BrokerId>{items}</cluster>"
        ))
    };
    let inner = r#"<dataStructure class="@ActiveMQMessage">"#;
    for (xml, expected) in [
        ("<java.lang.ProcessBuilder/>".to_owned(), "class"),
        ("<@ConnectionId/>".to_owned(), "class"),
        ("<@BrokerInfo/>".to_owned(), "bridges"),
        ("<!DOCTYPE a [<!ENTITY e 'x'>]><a/>".to_owned(), "DTD"),
        (
            "<@KeepAliveInfo/><@KeepAliveInfo/>".to_owned(),
            "second root",
        ),
        ("<@KeepAliveInfo/>x".to_owned(), "outside the root"),
        ("<@KeepAliveInfo>".to_owned(), "well-formed"),
        ("<a>\n</b\n>".to_owned(), "well-formed"),
        (message("<unknown>&e;</unknown>"), "entity"),
        (message("<type><![CDATA[a]]></type>"), "CDATA"),
        (message("<type><a/></type>"), "invalid value"),
        (message("<priority>128</priority>"), "invalid value"),
        (message("<destination/>"), "invalid value"),
        (
            message("<content><data>YQ==</data><length>2</length></content>"),
            "invalid value",
        ),
        (
            message("<content><data>!</data></content>"),
            "invalid value",
        ),
        (message(r#"<destination class="@BrokerId"/>"#), "class"),
        (message(r#"<dataStructure class="java.io.File"/>"#), "class"),
        (
            message(r#"<dataStructure class="@ActiveMQMessage" reference=".."/>"#),
            "earlier",
        ),
        (
            message(r#"<replyTo class="@ActiveMQQueue" reference="../b"/><b/>"#),
            "earlier",
        ),
        (message("<text>body</text>"), "not marshalled"),
        (
            message(&format!("<type>{}</type>", "a".repeat(1 << 16))),
            "bytes in a string",
        ),
        (message(&"<a/>".repeat(ELEMENTS_MAX)), "1024 elements"),
        (
            nested("<cause>", "</cause>", LEVELS_MAX),
            "levels of elements",
        ),
        (
            nested(inner, "</dataStructure>", DEPTH_MAX),
            "levels of objects",
        ),
        (repeated("b", REFERENCES_MAX + 1), "64 references"),
        (repeated(&"b".repeat(60_000), 6), "repeated by references"),
    ] {
        let error = parse(&xml).unwrap_err();
        assert!(error.contains(expected), "{expected}: {error}");
        assert!(error.bytes().all(|byte| matches!(byte, b' '..=b'~')));
    }
}

#[test]
fn a_poison_cause_keeps_its_message_however_long_its_stack_trace_is() {
    let trace = "<trace>a.B.c(B.java:1)</trace>".repeat(5 * ELEMENTS_MAX);
    let cause = format!("<detailMessage>why</detailMessage><stackTrace>{trace}</stackTrace>");
    let read = parse(&format!(
        "<@MessageAck><poisonCause>{cause}</poisonCause></@MessageAck>"
    ));
    let Ok(Structure::MessageAck(ack)) = read else {
        panic!("{read:?}");
    };
    assert_eq!(ack.poison_cause.unwrap().message.as_deref(), Some("why"));
}

#[test]
fn a_client_cannot_get_a_confirmation_before_its_login() {
    let xml = "<@ConnectionControl><responseRequired>true</responseRequired></@ConnectionControl>";
    assert!(!parse(xml).unwrap().base().unwrap().response_required);
}

#[test]
fn exception_classes_come_from_a_fixed_list() {
    let (selector, xa) = (
        "javax.jms.InvalidSelectorException",
        "javax.transaction.xa.XAException",
    );
    let (security, generic) = ("java.lang.SecurityException", "java.lang.Exception");
    for (path, reported, class, prefix) in [
        ("/", selector, generic, "InvalidSelectorException: "),
        ("/", xa, generic, "XAException: "),
        ("/", security, security, ""),
        ("/javax", selector, selector, ""),
        (
            "/mq/jakarta/",
            selector,
            "jakarta.jms.InvalidSelectorException",
            "",
        ),
        ("/jakarta", xa, xa, ""),
        ("/javax", "javax.jms.<Other", generic, "&lt;Other: "),
    ] {
        let mut frame = vec![31, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1];
        put_text(reported, &mut frame);
        put_text("a<b", &mut frame);
        let xml = xml_of(&frame, Exceptions::of_path(path));
        let expected = format!("<exception class=\"{class}\"><detailMessage>{prefix}a&lt;b<");
        assert!(xml.contains(&expected), "{xml}");
    }
}

#[test]
fn the_server_list_keeps_the_choice_of_exceptions() {
    let mut frame = vec![schema::CONNECTION_CONTROL, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    put_text("http://a:1,http://b:1", &mut frame);
    frame.extend([0, 0, 0]);
    assert!(xml_of(&frame, Exceptions::Javax).contains(">http://a:1/javax,http://b:1/javax<"));
}

#[test]
fn an_oversized_message_keeps_its_header() {
    let start =
        format!("<{PACKAGE}ActiveMQBytesMessage><commandId>9</commandId><content><data>AAA");
    let frame = from_xml::translate_oversized(start.as_bytes(), 4000).unwrap();
    let filler = frame.filler.unwrap();
    let (before, after) = frame.bytes.split_at(filler.at);
    let mut input = BytesMut::from(&[before, &vec![0; filler.bytes], after].concat()[..]);
    let Ok(Some(Structure::Message(read))) = decoder().decode(&mut input) else {
        panic!("no message");
    };
    assert_eq!(
        (read.base.command_id, read.content.unwrap().len()),
        (9, 3000)
    );
    let other = start.replace("ActiveMQBytesMessage", "SessionInfo");
    assert_eq!(from_xml::translate_oversized(other.as_bytes(), 4000), None);
}

#[test]
fn compressed_data_cannot_exceed_its_declared_size() {
    let mut compressed = gzip::compress(&vec![b'a'; 100_000]);
    assert_eq!(gzip::decompress(&compressed).unwrap().len(), 100_000);
    assert!(gzip::decompress(&compressed.repeat(2)).is_err());
    assert_eq!(gzip::decompress_start(&compressed, 3), b"aaa");
    for size in [10_u32, 100_001, u32::MAX] {
        *compressed.last_chunk_mut().unwrap() = size.to_le_bytes();
        assert!(gzip::decompress(&compressed).is_err());
    }
    assert!(gzip::declared_bytes(&compressed).is_err());
}
