//! Bytes of a client in, what it said out.

use super::*;

const MASK: [u8; 4] = [0x12, 0x34, 0x56, 0x78];

/// A frame as a client sends it.
fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
    let mut bytes = vec![first];
    match payload.len() {
        length @ ..=125 => bytes.push(0x80 | u8::try_from(length).unwrap()),
        length @ ..=0xffff => {
            bytes.push(0xfe);
            bytes.extend(u16::try_from(length).unwrap().to_be_bytes());
        }
        length => {
            bytes.push(0xff);
            bytes.extend((length as u64).to_be_bytes());
        }
    }
    bytes.extend(MASK);
    let masked = payload.iter().zip(MASK.iter().cycle());
    bytes.extend(masked.map(|(byte, mask)| byte ^ mask));
    bytes
}

/// What a client said with these bytes, read in pieces of a size, and what it was answered.
fn heard(bytes: &[u8], size: usize) -> (Option<Violation>, Vec<u8>, Vec<u8>) {
    let mut websocket = WebSocket::default();
    let (mut input, mut write) = (BytesMut::new(), BytesMut::new());
    for piece in bytes.chunks(size) {
        let from = input.len();
        websocket.resume(&mut input);
        input.extend_from_slice(piece);
        websocket.receive(&mut input, from, &mut write);
        assert!(websocket.rest.len() <= 14 + CONTROL_BYTES_MAX);
    }
    (websocket.violation(), input.to_vec(), write.to_vec())
}

#[test]
fn binary_protocols_send_binary_messages_and_refuse_text() {
    let mut websocket = WebSocket::default();
    websocket.require_binary();
    let mut write = BytesMut::from("valid UTF-8");
    websocket.send(&mut write, 0);
    assert_eq!(write.first(), Some(&0x82));
    let mut input = BytesMut::from(&[frame(0x82, b"one"), frame(0x81, b"two")].concat()[..]);
    websocket.receive(&mut input, 0, &mut write);
    assert_eq!(input, "one");
    assert_eq!(websocket.violation(), Some(Violation::NotBinary));

    let mut detected_later = WebSocket::default();
    let mut input = BytesMut::from(&frame(0x81, b"AMQP")[..]);
    detected_later.receive(&mut input, 0, &mut write);
    detected_later.require_binary();
    assert_eq!(detected_later.violation(), Some(Violation::NotBinary));
}

#[test]
fn messages_are_one_stream_however_they_are_cut() {
    let long = "长".repeat(30_000);
    let (short, _) = long.as_bytes().split_at(300);
    let bytes = [
        frame(0x81, b"CONNECT\n\n\0"),
        frame(0x01, "SEND\n\n发".as_bytes().split_at(7).0),
        frame(0x89, b"are you there?"),
        frame(0x00, b""),
        frame(0x80, "SEND\n\n发\0".as_bytes().split_at(7).1),
        frame(0x8a, b"yes"),
        frame(0x82, b"\xff\xfe"),
        frame(0x81, b""),
        frame(0x81, short),
        frame(0x81, long.as_bytes()),
    ]
    .concat();
    let mut said = b"CONNECT\n\n\0".to_vec();
    said.extend("SEND\n\n发\0".as_bytes());
    said.extend(b"\xff\xfe");
    said.extend(short);
    said.extend(long.as_bytes());
    for size in [1, 2, 3, 7, 64, 4_096, bytes.len()] {
        let (violation, heard, answered) = heard(&bytes, size);
        assert_eq!(violation, None);
        assert!(heard == said, "in pieces of {size}");
        assert_eq!(answered, b"\x8a\x0eare you there?", "in pieces of {size}");
    }
}

#[test]
fn a_goodbye_is_answered_and_ends_it() {
    let bytes = [
        frame(0x81, b"a"),
        frame(0x88, b"\x03\xe8bye"),
        frame(0x81, b"b"),
    ]
    .concat();
    for size in [1, 5, bytes.len()] {
        let (violation, said, answered) = heard(&bytes, size);
        assert_eq!((violation, said.as_slice()), (None, b"a".as_slice()));
        assert_eq!(answered, b"\x88\x02\x03\xe8");
    }
    assert_eq!(heard(&frame(0x88, b""), 1).2, b"\x88\x00");
    assert_eq!(sent(0x88, b"MESSAGE"), b"\x88\x00");
}

#[test]
fn what_breaks_the_rules_is_known_and_what_came_before_counts() {
    let unmasked = b"\x81\x01a".to_vec();
    for (broken, why) in [
        (unmasked, Violation::Unmasked),
        (frame(0xc1, b"a"), Violation::Extension),
        (frame(0x83, b"a"), Violation::UnknownFrame),
        (frame(0x8b, b"a"), Violation::UnknownFrame),
        (frame(0x80, b"a"), Violation::NothingToContinue),
        (
            [frame(0x01, b"a"), frame(0x81, b"b")].concat(),
            Violation::MessageUnfinished,
        ),
        (frame(0x89, &[0; 126]), Violation::ControlTooLong),
        (frame(0x09, b"a"), Violation::ControlTooLong),
        (frame(0x81, b"\xff"), Violation::NotText),
        (frame(0x81, b"\xe5\x8f"), Violation::NotText),
        (frame(0x88, b"\x03"), Violation::InvalidClose),
        (frame(0x88, b"\x03\xed"), Violation::InvalidClose),
    ] {
        let bytes = [frame(0x82, b"before"), broken, frame(0x82, b"after")].concat();
        for size in [1, bytes.len()] {
            let (violation, said, _) = heard(&bytes, size);
            assert_eq!(violation, Some(why));
            assert!(said.starts_with(b"before"), "{said:?}");
            assert!(!said.ends_with(b"after"), "{said:?}");
        }
    }
}

/// What the broker sends when it writes this to a client that began with this kind of message.
fn sent(first: u8, written: &[u8]) -> Vec<u8> {
    let mut websocket = WebSocket::default();
    let payload: &[u8] = if first == 0x88 { b"" } else { b"a" };
    let mut input = BytesMut::from(frame(first, payload).as_slice());
    let mut write = BytesMut::from("before".as_bytes());
    websocket.receive(&mut input, 0, &mut write);
    let from = write.len();
    write.extend_from_slice(written);
    websocket.send(&mut write, from);
    assert!(write.starts_with(b"before"));
    write.split_off(6).to_vec()
}

#[test]
fn each_frame_is_a_message_of_the_kind_that_the_client_speaks() {
    assert_eq!(sent(0x81, b"MESSAGE"), b"\x81\x07MESSAGE");
    assert_eq!(sent(0x82, b"MESSAGE"), b"\x82\x07MESSAGE");
    assert_eq!(sent(0x81, b"\xff\0"), b"\x82\x02\xff\0");
    assert_eq!(sent(0x81, b""), b"");
    let long = vec![b'x'; 70_000];
    let bytes = sent(0x81, &long);
    assert!(bytes.starts_with(b"\x81\x7f\0\0\0\0\0\x01\x11\x70"));
    assert!(bytes.len() == 10 + long.len() && bytes.ends_with(&long));
}

#[test]
fn the_broker_says_goodbye_once_and_why() {
    let mut websocket = WebSocket::default();
    let (mut input, mut write) = (BytesMut::new(), BytesMut::new());
    input.extend_from_slice(&frame(0x81, b"\xff"));
    websocket.receive(&mut input, 0, &mut write);
    assert!(websocket.is_over() && write.is_empty());
    websocket.close(Farewell::Refused, &mut write);
    assert_eq!(write.get(2..4).unwrap(), 1007_u16.to_be_bytes());
    assert!(write.ends_with(b"in binary messages"));
    let length = write.len();
    websocket.close(Farewell::Done, &mut write);
    assert_eq!(write.len(), length);
    for (farewell, code) in [(Farewell::Done, 1000_u16), (Farewell::Refused, 1008)] {
        let mut write = BytesMut::new();
        WebSocket::default().close(farewell, &mut write);
        assert_eq!(write.get(2..).unwrap(), code.to_be_bytes());
    }
}
