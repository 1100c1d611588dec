//! Any bytes as what an OpenWire client sends: cut anywhere they read the same, what was read can be written
//! and reads the same again, and a message gets to every consumer.

use std::sync::Arc;

use bytes::BytesMut;
use replicamq_core::{ConnectionId, Delivery, DeliveryId, SubscriptionId};
use replicamq_fuzzing::Input;
use replicamq_proto::store::v1 as store;

use super::cut;
use crate::openwire::{
    ConsumerId, Decoder, Dispatch, Encoder, Message, Structure, Terms, VERSION, Violation,
};
use crate::plain;

/// What is written of a text or a stack trace is no longer than this allows.
const TEXT_BYTES_MAX: usize = 30_000;

/// The first bytes choose the terms and the size of the pieces; the rest is the stream.
pub fn openwire(data: &[u8]) {
    let mut input = Input::new(data);
    let terms = terms(&mut input);
    let sizes = input.bytes();
    let stream = input.rest();
    let whole = read(&terms, std::iter::once(stream));
    let pieces = read(&terms, cut(stream, &mut Input::new(sizes)));
    assert_eq!(whole, pieces, "the network's cuts show");
    if stream.len() < TEXT_BYTES_MAX {
        is_read_as_written(&terms, &whole.structures);
    }
    for structure in whole.structures {
        match structure {
            Structure::Message(message) => reaches_everybody(&terms, message),
            Structure::WireFormatInfo(info) => {
                if let Ok(theirs) = Terms::of(&info) {
                    assert_eq!(terms.agree(theirs), theirs.agree(terms));
                }
            }
            _ => {}
        }
    }
}

fn terms(input: &mut Input<'_>) -> Terms {
    let options = input.byte();
    let is = |bit: u8| options >> bit & 1 == 1;
    let version = 1 + input.byte() % VERSION;
    Terms {
        version,
        tight: is(0),
        stack_traces: is(1),
        // Small enough that a fuzzer fills it.
        cache: is(2).then(|| 100 + u16::from(options >> 3)),
        frame_bytes_max: 1 << 20,
        silence_ms: 0,
        silence_after_ms: 0,
    }
}

/// What a stream was read as.
#[derive(Debug, PartialEq, Eq)]
struct Read {
    structures: Vec<Structure>,
    violation: Option<Violation>,
}

fn read<'a>(terms: &Terms, pieces: impl Iterator<Item = &'a [u8]>) -> Read {
    let mut decoder = Decoder::default();
    decoder.agree(terms);
    let mut input = BytesMut::new();
    let mut structures = Vec::new();
    for piece in pieces {
        input.extend_from_slice(piece);
        loop {
            match decoder.decode(&mut input) {
                Ok(Some(structure)) => structures.push(structure),
                Ok(None) => break,
                Err(violation) => {
                    return Read {
                        structures,
                        violation: Some(violation),
                    };
                }
            }
        }
        assert!(decoder.wanted() == 0 || decoder.wanted() > input.len());
    }
    Read {
        structures,
        violation: None,
    }
}

fn is_read_as_written(terms: &Terms, structures: &[Structure]) {
    let terms = Terms {
        frame_bytes_max: usize::MAX,
        ..*terms
    };
    let mut encoder = Encoder::default();
    encoder.agree(&terms);
    let mut decoder = Decoder::default();
    decoder.agree(&terms);
    let mut written = BytesMut::new();
    for structure in structures {
        encoder
            .encode(structure, &mut written)
            .expect("there is no limit");
        let again = decoder.decode(&mut written);
        let again = again.expect("it is a frame").expect("and a whole one");
        assert_eq!(again, *structure);
        assert!(written.is_empty(), "more than a frame was written");
    }
}

/// A message that is taken can be delivered in OpenWire and in STOMP.
fn reaches_everybody(terms: &Terms, message: Message) {
    let Ok((stored, _)) = message.into_stored() else {
        return;
    };
    assert!(plain::properties(&stored).count() <= stored.properties.len());
    drop(plain::body(&stored, plain::InflateLimit::DEFAULT));
    let mut encoder = Encoder::default();
    encoder.agree(terms);
    let mut decoder = Decoder::default();
    decoder.agree(terms);
    let mut written = BytesMut::new();
    let id = stored.id.clone();
    let dispatch = Dispatch {
        sent_ms: 0,
        consumer_id: &ConsumerId::default(),
        delivery: &delivery(stored),
    };
    if encoder.encode(&dispatch, &mut written).is_err() {
        return;
    }
    let read = decoder.decode(&mut written).expect("it is a frame");
    let Some(Structure::MessageDispatch(dispatch)) = read else {
        panic!("it is a dispatch");
    };
    let message = dispatch.message.expect("it has a message");
    let same = message.message_id.map(|read| read.is(&id));
    assert_eq!(same, Some(true));
}

fn delivery(message: store::Message) -> Delivery {
    Delivery {
        connection: ConnectionId(0),
        subscription: SubscriptionId(0),
        delivery: DeliveryId(0),
        message: Arc::new(message),
        redelivered: false,
        redeliveries: 0,
        begins_group: false,
        is_doubtful: false,
    }
}
