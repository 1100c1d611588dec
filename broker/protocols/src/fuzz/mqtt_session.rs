//! An MQTT session under arbitrary input and arbitrary answers of the core. Its output must be well-formed
//! packets that start with CONNACK, and must respect the client's limits.

use std::sync::Arc;

use bytes::BytesMut;
use replicamq_core::mqtt::Opened;
use replicamq_core::{
    Command, ConnectionId, Delivery, DeliveryId, Effect, Receipt, Refusal, SubscriptionId,
};
use replicamq_fuzzing::Input;
use replicamq_proto::store::v1::{Message, MqttFields};

use crate::mqtt::Session;
use crate::session::{Flow, Outputs, SessionConfig, Speaker};

const CONNECTION: ConnectionId = ConnectionId(1);
const EVENTS_MAX: usize = 200;
const COMMANDS_MAX: usize = 4;
const PACKET_BYTES_MAX: usize = 512;

/// The maximum packet size in the last of [`CONNECTS`].
const CLIENT_PACKET_BYTES_MAX: usize = 64;

const CONNECTS: [&[u8]; 4] = [
    b"\x10\x0f\0\x06MQIsdp\x03\x02\0\x0a\0\x01c",
    b"\x10\x13\0\x04MQTT\x04\x0c\0\x0a\0\x01c\0\x01w\0\x01x",
    b"\x10\x0d\0\x04MQTT\x05\x02\0\0\0\0\0",
    b"\x10\x19\0\x04MQTT\x05\0\0\x0a\x0b\x21\0\x02\x22\0\x01\x27\0\0\0\x40\0\x01c",
];

const TOPICS: [&[u8]; 8] = [
    b"a",
    b"a/b",
    b"a.b/",
    b"$SYS/x",
    b"",
    b"a/#",
    b"+",
    b"$share/g/a",
];

const PROPERTIES: [&[u8]; 8] = [
    b"",
    b"\x23\0\x01",
    b"\x01\x01",
    b"\x02\0\0\0\x01",
    b"\x08\0\x01r\x09\0\x01\xff",
    b"\x26\0\x01k\0\x01v\x26\0\x01k\0\0",
    b"\x03\0\x01t",
    b"\x0b\x01",
];

struct Driver {
    session: Session,
    input: BytesMut,
    out: Outputs,
    now_ms: u64,
    is_v5: bool,
    receipts: Vec<Receipt>,
    /// The last publication, which later deliveries reuse.
    message: Message,
    deliveries: u64,
}

/// The first byte chooses the CONNECT. Each later event is a byte that chooses it, and its arguments.
pub fn mqtt_session(data: &[u8]) {
    let mut config = SessionConfig {
        subscriptions_max: 3,
        receipts_max: 8,
        commands_max: COMMANDS_MAX,
        large_frame_bytes: 48,
        ..SessionConfig::default()
    };
    config.mqtt.packet_bytes_max = PACKET_BYTES_MAX;
    let mut input = Input::new(data);
    let choice = input.below(CONNECTS.len() + 1);
    let mut driver = Driver {
        session: Session::new(Arc::new(config), 0),
        input: BytesMut::new(),
        out: Outputs::default(),
        now_ms: 0,
        is_v5: choice >= 2,
        receipts: Vec::new(),
        message: Message::default(),
        deliveries: 0,
    };
    if let Some(connect) = CONNECTS.get(choice) {
        driver.receive(connect);
    } else {
        driver.receive(&packet(0x10, &[b"\0\x04MQTT", input.many_bytes()].concat()));
    }
    driver.open(&mut input);
    for _ in 0..EVENTS_MAX {
        if input.is_empty() {
            break;
        }
        let (was_closing, written) = (driver.session.is_closing(), driver.out.write.len());
        driver.step(&mut input);
        let is_closing = driver.session.is_closing();
        assert!(!was_closing || (is_closing && driver.out.write.len() == written));
        assert!(driver.session.fault().is_none() || is_closing);
    }
    let limit = (choice == 3).then_some(CLIENT_PACKET_BYTES_MAX);
    check_output(&driver.out.write, limit.unwrap_or(usize::MAX));
}

fn packet(first: u8, contents: &[u8]) -> Vec<u8> {
    let [low, ..] = contents.len().to_le_bytes();
    let [high, ..] = (contents.len() >> 7).to_le_bytes();
    [&[first, low | 0x80, high & 0x7f], contents].concat()
}

/// One of the samples, or arbitrary bytes, after a one-byte length.
fn field(input: &mut Input<'_>, samples: &[&[u8]]) -> Vec<u8> {
    let sample = samples.get(input.below(samples.len() + 1)).copied();
    let bytes = sample.unwrap_or_else(|| input.bytes());
    [&[u8::try_from(bytes.len()).unwrap_or(0)], bytes].concat()
}

impl Driver {
    fn open(&mut self, input: &mut Input<'_>) {
        let opened = Opened {
            is_present: input.bool(),
            queued: 1,
            released: (1..=u16::from(input.byte() % 3)).collect(),
        };
        self.effect(&Effect::MqttOpened {
            connection: CONNECTION,
            opened: Box::new(opened),
        });
        for receipt in std::mem::take(&mut self.receipts) {
            self.answer(Some(receipt), None);
        }
    }

    fn step(&mut self, input: &mut Input<'_>) {
        let connection = CONNECTION;
        match input.below(16) {
            0..=2 => self.publish(input),
            3 | 4 => {
                let first = input.pick(&[0x40, 0x50, 0x62, 0x70]);
                self.receive(&[first, 2, 0, 1 + input.byte() % 4]);
            }
            5 => self.subscribe(input),
            6 => {
                let first = input.byte();
                self.receive(&packet(first, input.bytes()));
            }
            7 => self.receive(input.many_bytes()),
            8..=10 if !self.receipts.is_empty() => {
                let receipt = self.receipts.swap_remove(input.below(self.receipts.len()));
                self.answer(Some(receipt), refusal(input));
            }
            8 => self.answer(
                input.bool().then(|| Receipt(input.number())),
                refusal(input),
            ),
            9..=12 => self.deliver(input),
            13 if input.bool() => self.effect(&Effect::Hold { connection }),
            13 => self.effect(&Effect::Resume { connection }),
            14 => self.session.written(&mut Vec::new()),
            _ => {
                self.now_ms = self.now_ms.saturating_add(input.number());
                self.session.tick(self.now_ms, &mut self.out.write);
            }
        }
    }

    fn publish(&mut self, input: &mut Input<'_>) {
        let qos = input.byte() % 3;
        let mut contents = [vec![0], field(input, &TOPICS)].concat();
        if qos > 0 {
            contents.extend([0, 1 + input.byte() % 4]);
        }
        if self.is_v5 {
            contents.extend(field(input, &PROPERTIES));
        }
        contents.extend(input.bytes());
        self.receive(&packet(0x30 | qos << 1, &contents));
    }

    fn subscribe(&mut self, input: &mut Input<'_>) {
        let is_subscribe = input.bool();
        let mut contents = vec![0, 1];
        contents.extend(self.is_v5.then_some(0));
        for _ in 0..=input.below(4) {
            contents.push(0);
            contents.extend(field(input, &TOPICS));
            contents.extend(is_subscribe.then(|| input.byte() % 3));
        }
        self.receive(&packet(if is_subscribe { 0x82 } else { 0xa2 }, &contents));
    }

    fn deliver(&mut self, input: &mut Input<'_>) {
        let fields = MqttFields {
            qos: u32::from(input.byte() % 3),
            retain: input.bool(),
            packet_id: u32::from(input.byte() % 5),
            subscription_ids: (1..=u32::from(input.byte() % 3)).collect(),
            ..MqttFields::default()
        };
        self.deliveries += 1;
        self.effect(&Effect::Deliver(Delivery {
            connection: CONNECTION,
            subscription: SubscriptionId(u64::from(input.bool())),
            delivery: DeliveryId(self.deliveries),
            message: Arc::new(Message {
                mqtt: Some(fields.into()),
                ..self.message.clone()
            }),
            redelivered: input.bool(),
            redeliveries: 0,
            is_doubtful: false,
            begins_group: false,
        }));
    }

    fn answer(&mut self, receipt: Option<Receipt>, refusal: Option<Refusal>) {
        let connection = CONNECTION;
        match (receipt, refusal) {
            (Some(receipt), None) => self.effect(&Effect::Receipt {
                connection,
                receipt,
            }),
            (_, Some(refusal)) => self.effect(&Effect::Refused {
                connection,
                receipt,
                refusal,
            }),
            (None, None) => {}
        }
    }

    fn effect(&mut self, effect: &Effect) {
        (self.session).effect(effect, self.now_ms, &mut self.out.write);
        self.receive(&[]);
    }

    fn receive(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
        loop {
            self.session.set_unix_ms(self.now_ms);
            let flow = (self.session).receive(&mut self.input, self.now_ms, &mut self.out);
            assert_eq!(flow == Flow::Close, self.session.is_closing());
            assert!(self.session.room().max(self.session.wanted()) <= PACKET_BYTES_MAX);
            for command in self.out.commands.drain(..) {
                match command {
                    Command::Connect { receipt, .. } => self.receipts.push(receipt),
                    Command::Mqtt(request) => self.receipts.extend(request.receipt),
                    Command::Send(send) => {
                        self.receipts.extend(send.receipt);
                        self.message = send.message;
                    }
                    _ => {}
                }
            }
            if let Some(effect) = self.session.take_deferred() {
                (self.session).effect(&effect, self.now_ms, &mut self.out.write);
            } else if flow != Flow::Full {
                return;
            }
        }
    }
}

fn refusal(input: &mut Input<'_>) -> Option<Refusal> {
    match input.below(8) {
        5 => Some(Refusal::SubscriptionUnknown),
        6 => Some(Refusal::DeliveryUnknown),
        7 => Some(Refusal::Unfit {
            reason: input.text(),
        }),
        _ => None,
    }
}

fn check_output(mut output: &[u8], packet_bytes_max: usize) {
    let mut previous = None;
    while let Some((&first, rest)) = output.split_first() {
        let digits = 1 + rest.iter().take_while(|byte| **byte >= 0x80).count();
        let digits = rest.get(..digits).expect("the length is complete");
        let length = (digits.iter().rev()).fold(0, |sum, it| sum << 7 | usize::from(it & 0x7f));
        let bytes = 1 + digits.len() + length;
        assert!(bytes <= packet_bytes_max, "the packet is too large");
        assert_eq!(first == 0x20, previous.is_none(), "CONNACK comes first");
        assert_ne!(previous, Some(0xe0), "DISCONNECT comes last");
        assert!(matches!(
            first,
            0x20 | 0x30..=0x35 | 0x3a..=0x3d | 0x40 | 0x50 | 0x62 | 0x70 | 0x90 | 0xb0 | 0xd0 | 0xe0
        ));
        output = output.get(bytes..).expect("the packet is complete");
        previous = Some(first);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    #[test]
    fn the_corpus_passes() {
        replicamq_fuzzing::replay("mqtt_session", super::mqtt_session);
    }

    proptest! {
        #![proptest_config(Config { cases: 2_000, rng_seed: RngSeed::Fixed(29), ..Config::default() })]

        #[test]
        fn random_sessions_pass(data in prop::collection::vec(prop_oneof![8 => 0..4_u8, 3 => 8..15_u8, 1 => any::<u8>()], 0..200)) {
            super::mqtt_session(&data);
        }
    }
}
