//! A broker and just enough around it: every batch is committed at once, every delivery
//! acknowledged as soon as it comes. What is stored is kept only where somebody asks for it.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use replicamq_core::{
    Acknowledge, Boot, Broker, Command, ConnectionId, Delivery, Disposition, Effect, Limits, Peer,
    Receipt, Send, Subscribe, SubscriptionId,
};
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{Batch, Header, Message};

/// The connection of whoever sends.
const PRODUCER: ConnectionId = ConnectionId(0);
/// Sends that share a batch, as they do where several producers wait for a disk.
const BATCH_SENDS: usize = 16;
/// Consumers on one connection.
const CONNECTION_SUBSCRIPTIONS: u64 = 100;
const NOW_MS: u64 = 1_000;

/// See the head of this file.
pub(crate) struct World {
    broker: Broker,
    sequence: u64,
    effects: Vec<Effect>,
    subscriptions: u64,
    connections: u64,
    /// Only some need what would be read back.
    pub(crate) store: Option<BTreeMap<Bytes, Bytes>>,
    pub(crate) acknowledges: bool,
    pub(crate) delivered: usize,
}

impl World {
    pub(crate) fn new() -> Self {
        let mut world = Self {
            broker: Boot::new(limits()).finish(1).expect("nothing is stored"),
            sequence: 0,
            effects: Vec::new(),
            subscriptions: 0,
            connections: 0,
            store: None,
            acknowledges: true,
            delivered: 0,
        };
        world.connect(PRODUCER);
        world
    }

    fn connect(&mut self, connection: ConnectionId) {
        let connect = Command::Connect {
            client_id: None,
            name: None,
            peer: Peer::default(),
            receipt: Receipt(0),
        };
        self.step(connection, connect);
    }

    /// One more connection, which does nothing.
    pub(crate) fn add_connection(&mut self) -> ConnectionId {
        self.connections += 1;
        let connection = ConnectionId(self.connections);
        self.connect(connection);
        connection
    }

    /// One more consumer. Gives what ends it.
    pub(crate) fn subscribe(
        &mut self,
        destination: &str,
        selector: Option<String>,
    ) -> (ConnectionId, Command) {
        self.subscribe_with(destination, |subscribe| subscribe.selector = selector)
    }

    /// Like [`Self::subscribe`], with any options.
    pub(crate) fn subscribe_with(
        &mut self,
        destination: &str,
        change: impl FnOnce(&mut Subscribe),
    ) -> (ConnectionId, Command) {
        if self.subscriptions.is_multiple_of(CONNECTION_SUBSCRIPTIONS) {
            self.add_connection();
        }
        self.subscriptions += 1;
        let subscription = SubscriptionId(self.subscriptions);
        let connection = ConnectionId(self.connections);
        let mut subscribe = Subscribe {
            credit: 10,
            ..Subscribe::plain(subscription, destination)
        };
        change(&mut subscribe);
        self.step(connection, Command::Subscribe(Box::new(subscribe)));
        let end = Command::Unsubscribe {
            subscription,
            seen: None,
            receipt: None,
        };
        (connection, end)
    }

    /// Sends, and sees to it that all of it is delivered and acknowledged.
    pub(crate) fn send_all(&mut self, sends: Vec<Command>) {
        let mut sends = sends.into_iter().peekable();
        while sends.peek().is_some() {
            for send in sends.by_ref().take(BATCH_SENDS) {
                self.step(PRODUCER, send);
            }
            self.commit();
        }
    }

    pub(crate) fn step(&mut self, connection: ConnectionId, command: Command) {
        self.broker
            .step(connection, command, NOW_MS, &mut self.effects);
        self.acknowledge();
    }

    pub(crate) fn tick(&mut self, now_ms: u64) {
        self.broker.tick(now_ms, &mut self.effects);
        self.acknowledge();
    }

    pub(crate) fn commit(&mut self) {
        let Some(batch) = self.broker.take_batch() else {
            return;
        };
        self.sequence += 1;
        self.broker.sealed(self.sequence);
        if let Some(store) = &mut self.store {
            apply(store, batch);
        }
        self.broker
            .committed(self.sequence, NOW_MS, &mut self.effects);
        self.acknowledge();
    }

    fn acknowledge(&mut self) {
        while let Some(effect) = self.effects.pop() {
            match effect {
                Effect::Deliver(delivery) => {
                    self.delivered += 1;
                    if self.acknowledges {
                        let (connection, accept) = (delivery.connection, accept(&delivery));
                        self.broker
                            .step(connection, accept, NOW_MS, &mut self.effects);
                    }
                }
                Effect::Receipt { .. } => {}
                Effect::Refused { refusal, .. } => panic!("{refusal}"),
                other => panic!("nobody asked for {other:?}"),
            }
        }
    }
}

/// Room for all that is measured.
pub(crate) fn limits() -> Limits {
    Limits {
        connections_max: 1_000_000,
        destinations_max: 1_000_000,
        window_messages_max: 1_000_000,
        window_bytes_max: 1 << 30,
        windows_bytes_max: 1 << 30,
        ..Limits::default()
    }
}

/// A persistent message of 256 bytes, with a few headers. `number` is one of them.
pub(crate) fn send(destination: String, number: usize) -> Command {
    let header = |name: &str, value: String| Header {
        name: name.to_owned(),
        value,
    };
    let message = Message {
        destination,
        persistent: true,
        id: format!("ID:producer-1:{number}"),
        timestamp_ms: NOW_MS,
        headers: vec![
            header("content-type", "text/plain".to_owned()),
            header("correlation-id", "8d3c4a0e".to_owned()),
            header("number", number.to_string()),
        ],
        body: Bytes::from_static(&[b'x'; 256]),
        ..Message::default()
    };
    Command::Send(Box::new(Send {
        message,
        duplicate_key: None,
        id_kind: replicamq_core::IdKind::Assigned,
        transaction: None,
        schedule: None,
        receipt: Some(Receipt(1)),
    }))
}

fn accept(delivery: &Delivery) -> Command {
    Command::Acknowledge(Acknowledge::plain(
        delivery.subscription,
        delivery.delivery,
        Disposition::Accepted,
    ))
}

fn apply(store: &mut BTreeMap<Bytes, Bytes>, batch: Bytes) {
    for op in Batch::decode(batch).expect("the core encodes batches").ops {
        match op.kind.expect("an op is of some kind") {
            Kind::Put(put) => drop(store.insert(put.key, put.value)),
            Kind::Delete(key) => drop(store.remove(&key)),
            Kind::DeleteRange(range) => {
                store.retain(|key, _| *key < range.from || *key >= range.to);
            }
        }
    }
}
