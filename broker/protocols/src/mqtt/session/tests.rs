//! Packet-level tests. The numbers in comments are the conformance statements of MQTT 5.

mod connect;
mod deliver;
mod publish;
mod subscribe;

use std::sync::Arc;

use bytes::BytesMut;
use replicamq_core::mqtt::{Opened, SESSION_QUEUE, Step};
use replicamq_core::{
    ClientAction, Command, ConnectionId, Delivery, DeliveryId, Denial, Effect, Receipt, Refusal,
};
use replicamq_proto::store::v1::{Format, Message, MqttFields};

use crate::mqtt::wire::{put_variable, variable};
use crate::session::{Flow, Outputs, Session, SessionConfig};

const CONNECTION: ConnectionId = ConnectionId(1);
const UNIX_MS: u64 = 1_700_000_000_000;

fn packet(first: u8, parts: &[&[u8]]) -> Vec<u8> {
    let contents = parts.concat();
    let mut bytes = BytesMut::from(&[first][..]);
    put_variable(&mut bytes, contents.len());
    [&bytes[..], &contents].concat()
}

fn string(text: &str) -> Vec<u8> {
    let length = u16::try_from(text.len()).unwrap().to_be_bytes();
    [&length, text.as_bytes()].concat()
}

fn block(properties: &[u8]) -> Vec<u8> {
    packet(0, &[properties]).split_off(1)
}

/// A CONNECT with a keep-alive of 10 s. `properties` are for level 5.
fn connect(level: u8, flags: u8, properties: &[u8], payload: &[u8]) -> Vec<u8> {
    let name = string(if level == 3 { "MQIsdp" } else { "MQTT" });
    let properties = if level == 5 {
        block(properties)
    } else {
        Vec::new()
    };
    packet(0x10, &[&name, &[level, flags, 0, 10], &properties, payload])
}

fn denied() -> Refusal {
    Refusal::Denied(Box::new(Denial {
        user: "shop".to_owned(),
        action: ClientAction::Write,
        target: "topic://a".to_owned(),
    }))
}

fn delivery(id: u64, qos: u32, packet_id: u32) -> Delivery {
    Delivery {
        connection: CONNECTION,
        subscription: SESSION_QUEUE,
        delivery: DeliveryId(id),
        message: Arc::new(Message {
            destination: "/topic/a.b".to_owned(),
            format: Format::Mqtt.into(),
            body: "x".into(),
            mqtt: Some(
                MqttFields {
                    qos,
                    packet_id,
                    ..MqttFields::default()
                }
                .into(),
            ),
            ..Message::default()
        }),
        redelivered: false,
        redeliveries: 0,
        is_doubtful: false,
        begins_group: false,
    }
}

/// Drives a session as the runtime does. The test plays the client and the core.
struct Wire {
    session: Session,
    input: BytesMut,
    out: Outputs,
    commands: Vec<Command>,
    flow: Flow,
    now_ms: u64,
}

impl Wire {
    fn new() -> Self {
        Self::with(SessionConfig::default())
    }

    fn with(config: SessionConfig) -> Self {
        Self {
            session: Session::new(Arc::new(config), "1".to_owned(), 0),
            input: BytesMut::new(),
            out: Outputs::default(),
            commands: Vec::new(),
            flow: Flow::Read,
            now_ms: 0,
        }
    }

    fn connected(level: u8, properties: &[u8]) -> Self {
        Self::new().open(level, properties)
    }

    fn open(mut self, level: u8, properties: &[u8]) -> Self {
        self.send(&connect(level, 2, properties, &string("c")));
        self.accept(false, &[]);
        assert_eq!(self.packets().len(), 1);
        self.commands.clear();
        self
    }

    fn accept(&mut self, is_present: bool, released: &[u16]) {
        let released = released.to_vec();
        let opened = Opened {
            is_present,
            released,
            queued: u64::from(is_present),
        };
        self.effect(&Effect::MqttOpened {
            connection: CONNECTION,
            opened: Box::new(opened),
        });
        self.confirm_all();
    }

    fn send(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
        loop {
            self.session.set_unix_ms(UNIX_MS + self.now_ms);
            self.flow = (self.session).receive(&mut self.input, self.now_ms, &mut self.out);
            self.commands.append(&mut self.out.commands);
            if let Some(effect) = self.session.take_deferred() {
                (self.session).effect(&effect, self.now_ms, &mut self.out.write);
            } else if self.flow != Flow::Full {
                return;
            }
        }
    }

    fn effect(&mut self, effect: &Effect) {
        (self.session).effect(effect, self.now_ms, &mut self.out.write);
        self.send(&[]);
    }

    fn deliver(&mut self, delivery: Delivery) {
        self.effect(&Effect::Deliver(delivery));
    }

    /// Takes the commands, and returns their receipts.
    fn receipts(&mut self) -> Vec<Receipt> {
        let receipts = self.commands.drain(..).filter_map(|command| match command {
            Command::Connect { receipt, .. } => Some(receipt),
            Command::Send(send) => send.receipt,
            Command::Mqtt(request) => request.receipt,
            _ => None,
        });
        receipts.collect()
    }

    fn receipts_of<const N: usize>(&mut self) -> [Receipt; N] {
        self.receipts().try_into().unwrap()
    }

    fn confirm(&mut self, receipt: Receipt) {
        self.effect(&Effect::Receipt {
            connection: CONNECTION,
            receipt,
        });
    }

    fn confirm_all(&mut self) {
        for receipt in self.receipts() {
            self.confirm(receipt);
        }
    }

    fn refuse(&mut self, receipt: impl Into<Option<Receipt>>, refusal: Refusal) {
        self.effect(&Effect::Refused {
            connection: CONNECTION,
            receipt: receipt.into(),
            refusal,
        });
    }

    fn steps(&self) -> Vec<Step> {
        let steps = self.commands.iter().filter_map(|command| match command {
            Command::Mqtt(request) => Some(request.step.clone()),
            _ => None,
        });
        steps.collect()
    }

    fn messages(&self) -> Vec<&Message> {
        let messages = self.commands.iter().filter_map(|command| match command {
            Command::Send(send) => Some(&send.message),
            _ => None,
        });
        messages.collect()
    }

    /// Takes the acknowledgements among the commands, as ranges of delivery ids.
    fn acknowledged(&mut self) -> Vec<(u64, u64)> {
        let ranges = self.commands.drain(..).filter_map(|command| match command {
            Command::Acknowledge(ack) => Some((ack.first.unwrap().0, ack.delivery.0)),
            _ => None,
        });
        ranges.collect()
    }

    fn tick(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        self.session.tick(now_ms, &mut self.out.write);
    }

    /// Takes the output, as if the socket had accepted it.
    fn packets(&mut self) -> Vec<Vec<u8>> {
        let mut packets = Vec::new();
        while let Some((_, rest)) = self.out.write.split_first() {
            let (length, bytes) = variable(rest).unwrap().unwrap();
            let packet = self.out.write.split_to(1 + bytes + length as usize);
            packets.push(packet.to_vec());
        }
        self.session.written(&mut self.commands);
        packets
    }

    /// The only packet of the output: its first byte, and its contents.
    fn reply(&mut self) -> (u8, Vec<u8>) {
        let [mut packet] = self.packets().try_into().unwrap();
        let (first, rest) = packet.split_first().unwrap();
        let (first, (_, bytes)) = (*first, variable(rest).unwrap().unwrap());
        (first, packet.split_off(1 + bytes))
    }

    /// The reason code of the CONNACK or DISCONNECT with which the session closed.
    fn closed_with(&mut self) -> Option<u8> {
        assert!(self.session.is_closing());
        if self.out.write.is_empty() {
            return None;
        }
        let (first, contents) = self.reply();
        match (first, contents.as_slice()) {
            (0x20, [0, code, ..]) | (0xe0, [code, ..]) => Some(*code),
            other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    fn expect(&mut self, packets: &[&[u8]]) {
        assert_eq!(self.packets(), packets);
    }
}
