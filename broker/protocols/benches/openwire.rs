//! What a message costs in the codec of OpenWire: from a client's frame to what is stored, and from there
//! into the frame for a consumer.
#![expect(
    clippy::print_stdout,
    clippy::disallowed_methods,
    reason = "it measures times, and tells them"
)]

use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};

use allocation_counter::measure;
use bytes::{Bytes, BytesMut};
use replicamq_core::{ConnectionId, Delivery, DeliveryId, SubscriptionId};
use replicamq_proto::store::v1::Message as Stored;
use replicamq_protocols::openwire::{
    ConsumerId, Decoder, Destination, Dispatch, Encoder, Message, MessageId, MessageType,
    Structure, Terms, VERSION,
};

const MESSAGES: usize = 1_000;
/// More than the head of a frame takes.
const ROOM_BYTES: usize = 1_000;
/// The median of so many rounds: other work on the machine spoils the mean.
const ROUNDS: usize = 200;

/// What ActiveMQ's clients agree upon.
const TERMS: Terms = Terms {
    version: VERSION,
    tight: true,
    stack_traces: false,
    cache: Some(1024),
    frame_bytes_max: usize::MAX,
    silence_ms: 0,
    silence_after_ms: 0,
};

fn main() {
    println!("{:<40}{:>12}{:>14}", "a text", "ns", "allocations");
    for bytes in [100, 1_000, 10_000] {
        let frames = frames(bytes);
        print(&format!("of {bytes} bytes from a client"), || {
            let mut decoder = Decoder::default();
            decoder.agree(&TERMS);
            let mut input = frames.clone();
            move || {
                while let Some(Structure::Message(message)) =
                    decoder.decode(&mut input).expect("it is written so")
                {
                    black_box(message.into_stored().expect("it has a destination"));
                }
            }
        });
        let deliveries = deliveries(frames);
        print(&format!("of {bytes} bytes to a consumer"), || {
            let mut encoder = Encoder::default();
            encoder.agree(&TERMS);
            let consumer_id = ConsumerId::from("ID:host-41234-1700000000000-1:1:1:1");
            let mut out = BytesMut::with_capacity(bytes + ROOM_BYTES);
            let deliveries = &deliveries;
            move || {
                for delivery in deliveries {
                    let consumer_id = &consumer_id;
                    let dispatch = Dispatch {
                        sent_ms: 0,
                        consumer_id,
                        delivery,
                    };
                    encoder
                        .encode(&dispatch, &mut out)
                        .expect("there is no limit");
                    black_box(&out);
                    out.clear();
                }
            }
        });
    }
}

/// As a client writes them one after the other.
fn frames(bytes: usize) -> BytesMut {
    let mut encoder = Encoder::default();
    encoder.agree(&TERMS);
    let mut out = BytesMut::new();
    for number in 0..MESSAGES {
        let id = format!("ID:host-41234-1700000000000-1:1:1:1:{number}");
        let id = MessageId::from(&*id);
        let length = u32::try_from(bytes).expect("it is short").to_be_bytes();
        let message = Message {
            kind: MessageType::Text,
            producer_id: id.producer_id.clone(),
            message_id: Some(id),
            destination: Some(Destination {
                physical_name: "orders".into(),
                ..Destination::default()
            }),
            persistent: true,
            priority: 4,
            timestamp: 1_700_000_000_000,
            content: Some([&length[..], &vec![b'x'; bytes]].concat().into()),
            marshalled_properties: Some(Bytes::from_static(
                b"\0\0\0\x02\0\x06region\x09\0\x05north\0\x06number\x05\0\0\0\x07",
            )),
            ..Message::default()
        };
        encoder
            .encode(&message, &mut out)
            .expect("there is no limit");
    }
    out
}

fn deliveries(mut frames: BytesMut) -> Vec<Delivery> {
    let mut decoder = Decoder::default();
    decoder.agree(&TERMS);
    let messages = std::iter::from_fn(|| match decoder.decode(&mut frames) {
        Ok(Some(Structure::Message(message))) => message.into_stored().ok(),
        _ => None,
    });
    let delivery = |(number, (message, _)): (u64, (Stored, _))| Delivery {
        connection: ConnectionId(1),
        subscription: SubscriptionId(1),
        delivery: DeliveryId(number),
        message: Arc::new(message),
        redelivered: false,
        redeliveries: 0,
        begins_group: false,
        is_doubtful: false,
    };
    (0..).zip(messages).map(delivery).collect()
}

/// `prepare` is not measured, what it makes is: a thousand messages.
fn print<W: FnOnce()>(what: &str, prepare: impl Fn() -> W) {
    let mut allocations = 0;
    let mut times: Vec<Duration> = Vec::new();
    for _ in 0..ROUNDS {
        let work = prepare();
        let info = measure(|| {
            let begun = Instant::now();
            work();
            times.push(begun.elapsed());
        });
        allocations = info.count_total;
    }
    times.sort_unstable();
    let median = times.get(ROUNDS / 2).map_or(0, Duration::as_nanos);
    let things = MESSAGES as u64;
    let tenths = allocations * 10 / things;
    println!(
        "{what:>40}{:>12}{:>12}.{}",
        median / u128::from(things),
        tenths / 10,
        tenths % 10
    );
}
