//! Frames that are larger than they may be.

use bytes::{Bytes, BytesMut};

use super::messages::{full, terms};
use crate::openwire::{
    ConnectionInfo, Decoder, Encoder, Message, MessageType, Missing, Structure, VERSION, Violation,
};

const FRAME_BYTES_MAX: usize = 20_000;

/// What both sides agreed upon, and a decoder that takes less than the encoder writes.
fn pair(version: u8, tight: bool, cache: Option<u16>) -> (Encoder, Decoder) {
    let (mut encoder, mut decoder) = (Encoder::default(), Decoder::default());
    let mut terms = terms(version, tight, cache);
    encoder.agree(&terms);
    terms.frame_bytes_max = FRAME_BYTES_MAX;
    decoder.agree(&terms);
    (encoder, decoder)
}

fn with(content: usize, properties: usize) -> Message {
    let body = |bytes| Some(Bytes::from(vec![7; bytes]));
    Message {
        content: body(content),
        marshalled_properties: body(properties),
        ..full(MessageType::Bytes)
    }
}

/// The frames in pieces of this length.
fn read(
    decoder: &mut Decoder,
    frames: &[u8],
    length: usize,
) -> Result<Vec<(Structure, Option<Missing>)>, Violation> {
    let mut input = BytesMut::new();
    let mut all = Vec::new();
    for piece in frames.chunks(length) {
        input.extend_from_slice(piece);
        while let Some(read) = decoder.decode(&mut input)? {
            all.push((read, decoder.missing()));
        }
    }
    Ok(all)
}

#[test]
fn a_message_is_read_without_its_bodies_however_it_comes() {
    let sizes = [
        (30_000, 10),
        (10, 30_000),
        (30_000, 30_000),
        (8_192, 20_000),
        (19_000, 8_000),
    ];
    for version in 1..=VERSION {
        for (tight, cache) in [(true, Some(1_024)), (false, Some(1_024)), (true, None)] {
            for (content, properties) in sizes {
                for length in [1 << 20, 8_192, 1_000, 7] {
                    let pair = pair(version, tight, cache);
                    is_shortened(pair, with(content, properties), length);
                }
            }
        }
    }
}

fn is_shortened((mut encoder, mut decoder): (Encoder, Decoder), large: Message, length: usize) {
    let mut frames = BytesMut::new();
    encoder.encode(&large, &mut frames).unwrap();
    let frame_bytes = frames.len() - 4;
    // What it put into the cache is known from then on.
    let small = with(1, 2);
    encoder.encode(&small, &mut frames).unwrap();
    let read = read(&mut decoder, &frames, length).unwrap();
    let [(Structure::Message(shortened), Some(missing)), next] = &read[..] else {
        panic!("{read:?}");
    };
    assert_eq!(*next, (small.into(), None));
    let bodies = |message: &Message| {
        let bodies = [&message.content, &message.marshalled_properties];
        bodies.into_iter().flatten().map(Bytes::len).sum::<usize>()
    };
    assert!(bodies(shortened) <= 8_192, "that is kept");
    let bytes = bodies(&large) - bodies(shortened);
    assert_eq!(*missing, Missing { bytes, frame_bytes });
    let same = Message {
        content: shortened.content.clone(),
        marshalled_properties: shortened.marshalled_properties.clone(),
        ..large
    };
    assert_eq!(*shortened, same);
}

/// Nobody could know what it was, or it could never end.
#[test]
fn other_frames_that_are_too_large_end_the_connection() {
    let (mut encoder, mut decoder) = pair(VERSION, true, None);
    let long = || Some("x".repeat(30_000));
    let names = ConnectionInfo {
        client_id: long(),
        ..ConnectionInfo::default()
    };
    let named = Message {
        correlation_id: long(),
        ..with(30_000, 10)
    };
    let mut frames = [BytesMut::new(), BytesMut::new()];
    encoder.encode(&names, &mut frames[0]).unwrap();
    encoder.encode(&named, &mut frames[1]).unwrap();
    let [names, named] = frames;
    let endless = BytesMut::from(&[0x7f, 0xff, 0xff, 0xff, 24][..]);
    for frame in [names, named, endless] {
        let violation = read(&mut decoder, &frame, 1_000).unwrap_err().to_string();
        assert!(violation.contains("the limit is 20000"), "{violation}");
    }
    let early = read(&mut Decoder::default(), &[0, 1, 0, 0, 24], 5);
    assert!(early.unwrap_err().to_string().contains("the limit is 8192"));
}
