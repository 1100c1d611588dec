//! Plays the rest of the node: a log, a store that applies what is committed,
//! and answers to reads. Nothing happens unless a test says so.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use prost::Message as _;
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{Batch, Header, Message};

use crate::admin::{Failure, Request, Response};
use crate::keyspace::failure::{QUEUE_KIND, parse};
use crate::{
    Acknowledge, Boot, Broker, Command, ConnectionId, Decision, Delivery, DeliveryId,
    DestinationKind, DestinationStatus, Disposition, Effect, Limits, LoadRequest, Note, Operation,
    Policies, Progress, Receipt, Refusal, Send, Settings, Subscribe, SubscriptionId, TransactionId,
    WorkAudit, Xa, XaStep, Xid,
};

pub(super) const A: ConnectionId = ConnectionId(1);
pub(super) const B: ConnectionId = ConnectionId(2);
pub(super) const C: ConnectionId = ConnectionId(3);
pub(super) const D: ConnectionId = ConnectionId(4);

/// A message that fails a third time goes to the dead letters.
pub(super) fn failing_twice() -> Policies {
    Policies::for_all(&Settings {
        redeliveries_max: Some(2),
        ..Settings::default()
    })
}

/// What expires leaves nothing behind.
pub(super) fn dropping_expired() -> Limits {
    Limits {
        policies: Policies::for_all(&Settings {
            dead_letter_expired: Some(false),
            ..Settings::default()
        }),
        ..Limits::default()
    }
}

/// Settings for all destinations.
pub(super) fn limited(settings: &Settings) -> Limits {
    Limits {
        policies: Policies::for_all(settings),
        ..Limits::default()
    }
}

/// What a read found, and whether there is more.
pub(super) type Pairs = (Vec<(Bytes, Bytes)>, bool);

pub(super) struct Harness {
    pub(super) broker: Broker,
    pub(super) limits: Limits,
    pub(super) store: BTreeMap<Bytes, Bytes>,
    /// Sealed and not committed.
    pub(super) log: VecDeque<(u64, Bytes)>,
    /// Reads under way, with what some of them have read already.
    pub(super) loads: VecDeque<(LoadRequest, Option<Pairs>)>,
    pub(super) deliveries: VecDeque<Delivery>,
    pub(super) receipts: Vec<(ConnectionId, Receipt)>,
    pub(super) refusals: Vec<Refusal>,
    /// Whether a refusal ends the session, as that of a STOMP client. Else tests go on.
    pub(super) ends_refused: bool,
    /// Whether deferred work is done after each event, and commands wait for it, as in a node.
    pub(super) continues: bool,
    pub(super) browse_ends: usize,
    pub(super) chunks: VecDeque<Option<Bytes>>,
    pub(super) read_only: Vec<Receipt>,
    /// The last answer.
    pub(super) recovered: Vec<Xid>,
    /// The tokens of the unanswered operations.
    operating: BTreeSet<u64>,
    /// The answers to operations, by token. Those to other requests are in `answered`.
    pub(super) operated: BTreeMap<u64, Result<Progress, Refusal>>,
    pub(super) answered: BTreeMap<u64, Result<Response, Failure>>,
    /// Connections that wait for room, and whether each is read no further.
    pub(super) waiting: BTreeMap<ConnectionId, bool>,
    /// Connections whose places others took.
    pub(super) replaced: Vec<ConnectionId>,
    pub(super) notes: Vec<Note>,
    pub(super) bridged: VecDeque<(ConnectionId, crate::network::BridgeEvent)>,
    pub(super) audits: Vec<crate::AuditEvent>,
    pub(super) opened: Option<crate::mqtt::Opened>,
    pub(super) batches: u64,
    pub(super) now_ms: u64,
    epoch: u64,
    sequence: u64,
    next_receipt: u64,
}

impl Harness {
    pub(super) fn with(limits: Limits) -> Self {
        Self {
            broker: Boot::new(limits.clone()).finish(1).unwrap(),
            limits,
            store: BTreeMap::new(),
            log: VecDeque::new(),
            loads: VecDeque::new(),
            deliveries: VecDeque::new(),
            receipts: Vec::new(),
            refusals: Vec::new(),
            ends_refused: false,
            continues: true,
            browse_ends: 0,
            chunks: VecDeque::new(),
            read_only: Vec::new(),
            recovered: Vec::new(),
            operating: BTreeSet::new(),
            operated: BTreeMap::new(),
            answered: BTreeMap::new(),
            waiting: BTreeMap::new(),
            replaced: Vec::new(),
            notes: Vec::new(),
            bridged: VecDeque::new(),
            audits: Vec::new(),
            opened: None,
            batches: 0,
            now_ms: 1_000,
            epoch: 1,
            sequence: 0,
            next_receipt: 0,
        }
    }

    /// A harness with connections A, B and C.
    pub(super) fn connected(limits: Limits) -> Self {
        let mut harness = Self::with(limits);
        harness.connect_all();
        harness
    }

    pub(super) fn connect_all(&mut self) {
        for connection in [A, B, C] {
            self.connect(connection, None);
        }
    }

    // What clients do.

    pub(super) fn step(&mut self, connection: ConnectionId, command: Command) {
        let next = (connection, &command);
        // The end of a waiting connection may be postponed until a commit, which only the test can cause.
        while self.continues
            && self.audit(|it, now_ms, out| it.postpones(next, now_ms, out))
            && !self.waiting.contains_key(&connection)
        {}
        self.audit(|it, now_ms, out| it.step(connection, command, now_ms, out));
    }

    pub(super) fn receipt(&mut self) -> Receipt {
        self.next_receipt += 1;
        Receipt(self.next_receipt)
    }

    /// D comes, with a durable subscription to a topic.
    pub(super) fn connect_durable(&mut self, topic: &str) {
        self.connect(D, Some("d"));
        self.subscribe_with(D, 1, topic, |subscribe| {
            subscribe.durable = Some("d".to_owned());
        });
    }

    pub(super) fn connect(&mut self, connection: ConnectionId, client_id: Option<&str>) {
        let receipt = self.receipt();
        let connect = Command::Connect {
            client_id: client_id.map(str::to_owned),
            name: None,
            peer: crate::Peer::default(),
            receipt,
        };
        self.step(connection, connect);
    }

    pub(super) fn send_with(
        &mut self,
        connection: ConnectionId,
        message: Message,
        change: impl FnOnce(&mut Send),
    ) -> Receipt {
        let receipt = self.receipt();
        let mut send = Send {
            message,
            duplicate_key: None,
            id_kind: crate::IdKind::Assigned,
            schedule: None,
            transaction: None,
            receipt: Some(receipt),
        };
        change(&mut send);
        self.step(connection, Command::Send(Box::new(send)));
        receipt
    }

    pub(super) fn send(&mut self, connection: ConnectionId, to: &str, body: &str) -> Receipt {
        self.send_with(connection, message(to, body), |_| {})
    }

    pub(super) fn subscribe_with(
        &mut self,
        connection: ConnectionId,
        number: u64,
        destination: &str,
        change: impl FnOnce(&mut Subscribe),
    ) -> Receipt {
        let receipt = self.receipt();
        let mut subscribe = Subscribe {
            credit: 10,
            receipt: Some(receipt),
            ..Subscribe::plain(SubscriptionId(number), destination)
        };
        change(&mut subscribe);
        self.step(connection, Command::Subscribe(Box::new(subscribe)));
        receipt
    }

    pub(super) fn subscribe(&mut self, connection: ConnectionId, number: u64, to: &str) {
        self.subscribe_with(connection, number, to, |_| {});
    }

    pub(super) fn unsubscribe(&mut self, connection: ConnectionId, number: u64) {
        let command = Command::Unsubscribe {
            subscription: SubscriptionId(number),
            seen: None,
            receipt: None,
        };
        self.step(connection, command);
    }

    pub(super) fn settle_delivery(
        &mut self,
        delivery: &Delivery,
        disposition: Disposition,
        transaction: Option<u64>,
    ) -> Receipt {
        let receipt = self.receipt();
        let command = Command::Acknowledge(Acknowledge {
            transaction: transaction.map(TransactionId),
            receipt: Some(receipt),
            ..Acknowledge::plain(delivery.subscription, delivery.delivery, disposition)
        });
        self.step(delivery.connection, command);
        receipt
    }

    pub(super) fn accept(&mut self, delivery: &Delivery) -> Receipt {
        self.settle_delivery(delivery, Disposition::Accepted, None)
    }

    pub(super) fn reject(&mut self, delivery: &Delivery) -> Receipt {
        self.settle_delivery(delivery, Disposition::Rejected, None)
    }

    pub(super) fn written(&mut self, delivery: &Delivery) {
        let command = Command::Written {
            subscription: delivery.subscription,
            last: delivery.delivery,
        };
        self.step(delivery.connection, command);
    }

    pub(super) fn begin(&mut self, connection: ConnectionId, number: u64) {
        let command = Command::Begin {
            transaction: TransactionId(number),
            receipt: None,
        };
        self.step(connection, command);
    }

    pub(super) fn commit_transaction(&mut self, connection: ConnectionId, number: u64) -> Receipt {
        let receipt = self.receipt();
        let command = Command::Commit {
            transaction: TransactionId(number),
            receipt: Some(receipt),
        };
        self.step(connection, command);
        receipt
    }

    pub(super) fn abort(&mut self, connection: ConnectionId, number: u64) {
        let command = Command::Abort {
            transaction: TransactionId(number),
            receipt: None,
        };
        self.step(connection, command);
    }

    pub(super) fn xa_step(&mut self, connection: ConnectionId, xid: Xid, step: XaStep) -> Receipt {
        let receipt = self.receipt();
        self.step(connection, Command::Xa(Box::new(Xa { xid, step, receipt })));
        receipt
    }

    /// Which branches are prepared.
    pub(super) fn recover(&mut self, connection: ConnectionId) -> Vec<Xid> {
        let receipt = self.receipt();
        self.step(connection, Command::Recover { receipt });
        std::mem::take(&mut self.recovered)
    }

    // What operators do.

    /// Returns the token of the request. A refusal also goes to `refusals`.
    pub(super) fn decide_about(&mut self, xid: &Xid, decision: Decision) -> u64 {
        let token = super::inspect::begin(self, Request::Decide(xid.clone(), decision));
        if let Some(Err(Failure::Refused(refusal))) = self.answered.get(&token) {
            self.refusals.push(refusal.clone());
        }
        token
    }

    /// One step of an operation; the answer comes under the token.
    pub(super) fn operate(&mut self, operation: &Operation) -> u64 {
        let token = self.receipt().0;
        self.operating.insert(token);
        let request = Request::Operate(operation.clone().into());
        self.audit(|it, now_ms, out| it.request(token, request, now_ms, out));
        token
    }

    // What the node does.

    /// Runs one event, which must do a bounded amount of work.
    fn audit<T>(&mut self, event: impl FnOnce(&mut Broker, u64, &mut Vec<Effect>) -> T) -> T {
        let (audit, mut effects) = (WorkAudit::begin(), Vec::new());
        let result = event(&mut self.broker, self.now_ms, &mut effects);
        audit.end();
        self.take(effects);
        result
    }

    pub(super) fn take(&mut self, mut effects: Vec<Effect>) {
        while self.continues && self.broker.has_deferred() {
            let audit = WorkAudit::begin();
            self.broker.continue_deferred(self.now_ms, &mut effects);
            audit.end();
        }
        for effect in effects {
            match effect {
                Effect::Receipt {
                    connection,
                    receipt,
                } => self.receipts.push((connection, receipt)),
                Effect::Refused {
                    connection,
                    refusal,
                    ..
                } => {
                    self.refusals.push(refusal);
                    let clients = &mut self.broker.clients;
                    if let Some(key) = clients.by_id.get(&connection) {
                        clients.connections[*key].is_over &= self.ends_refused;
                    }
                }
                Effect::Deliver(delivery) => self.deliveries.push_back(delivery),
                Effect::Chunk { data, .. } => self.chunks.push_back(data),
                Effect::BrowseEnd { .. } => self.browse_ends += 1,
                Effect::ReadOnly { receipt, .. } => self.read_only.push(receipt),
                Effect::Branches { xids, .. } => self.recovered = xids,
                Effect::Answered { token, outcome } if self.operating.remove(&token) => {
                    let outcome = match *outcome {
                        Ok(Response::Progress(progress)) => Ok(progress),
                        Err(Failure::Refused(refusal)) => Err(refusal),
                        other => panic!("an operation was answered with {other:?}"),
                    };
                    self.operated.insert(token, outcome);
                }
                Effect::Answered { token, outcome } => {
                    assert!(!self.operated.contains_key(&token), "answered once");
                    assert!(self.answered.insert(token, *outcome).is_none());
                }
                Effect::Waits { connection, .. } => {
                    self.waiting.entry(connection).or_default();
                }
                Effect::Hold { connection } => {
                    let is_held = self.waiting.get_mut(&connection).expect("it waits");
                    assert!(!std::mem::replace(is_held, true), "held twice");
                }
                Effect::Resume { connection } => {
                    assert!(self.waiting.remove(&connection).is_some(), "it waited");
                }
                Effect::Replaced { connection } => self.replaced.push(connection),
                Effect::Note(Note::Audit(event)) => self.audits.push(*event),
                Effect::Note(note) => self.notes.push(note),
                Effect::MqttOpened { opened, .. } => self.opened = Some(*opened),
                Effect::Durable { .. } => {}
                Effect::Bridge { connection, event } => {
                    self.bridged.push_back((connection, *event));
                }
                Effect::Load(request) => {
                    // Every other one is quick, and its answer slow.
                    let is_quick = request.token % 2 == 0;
                    let read = is_quick.then(|| self.read(&request));
                    self.loads.push_back((request, read));
                }
            }
        }
    }

    /// Ends a turn: what is to be stored goes to the log. False if nothing is.
    pub(super) fn seal(&mut self) -> bool {
        let Some(batch) = self.broker.take_batch() else {
            return false;
        };
        self.sequence += 1;
        self.batches += 1;
        self.broker.sealed(self.sequence);
        self.log.push_back((self.sequence, batch));
        true
    }

    /// Commits the oldest entry of the log, and applies it.
    pub(super) fn commit_one(&mut self) -> bool {
        let Some((sequence, batch)) = self.log.pop_front() else {
            return false;
        };
        self.apply(batch);
        self.audit(|it, now_ms, out| it.committed(sequence, now_ms, out));
        true
    }

    pub(super) fn apply(&mut self, batch: Bytes) {
        for op in Batch::decode(batch).unwrap().ops {
            match op.kind.unwrap() {
                Kind::Put(put) => {
                    let old = self.store.insert(put.key, put.value);
                    assert!(!put.is_new || old.is_none(), "the store was told otherwise");
                }
                Kind::Delete(key) => {
                    self.store.remove(&key);
                }
                Kind::DeleteRange(range) => {
                    let doomed: Vec<Bytes> = self
                        .store
                        .range(range.from..range.to)
                        .map(|(key, _)| key.clone())
                        .collect();
                    for key in doomed {
                        self.store.remove(&key);
                    }
                }
            }
        }
    }

    /// What is applied.
    pub(super) fn read(&self, request: &LoadRequest) -> Pairs {
        let mut pairs = Vec::new();
        let mut bytes = 0;
        let range = request.from.clone()..request.to.clone();
        for (key, value) in self.store.range(range) {
            if pairs.len() >= request.pairs_max || bytes >= request.bytes_max {
                return (pairs, true);
            }
            bytes += key.len() + value.len();
            pairs.push((key.clone(), value.clone()));
        }
        (pairs, false)
    }

    /// Answers the oldest read.
    pub(super) fn load_one(&mut self) -> bool {
        let Some((request, read)) = self.loads.pop_front() else {
            return false;
        };
        let (pairs, more) = read.unwrap_or_else(|| self.read(&request));
        self.audit(|it, now_ms, out| it.loaded(request.token, pairs, more, now_ms, out));
        true
    }

    /// Everything that can happen without clients happens.
    pub(super) fn run(&mut self) {
        while self.seal() || self.commit_one() || self.load_one() {}
    }

    pub(super) fn tick(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        self.audit(Broker::tick);
    }

    /// The master dies; of what is not committed, `survivors` entries are
    /// committed by the next one. Clients have to connect again.
    pub(super) fn fail_over(&mut self, survivors: usize) {
        self.seal();
        for _ in 0..survivors {
            if let Some((_, batch)) = self.log.pop_front() {
                self.apply(batch);
            }
        }
        self.log.clear();
        self.loads.clear();
        self.deliveries.clear();
        self.waiting.clear();
        self.epoch += 1;
        let mut boot = Boot::new(self.limits.clone());
        for (from, to) in Broker::boot_ranges() {
            for (key, value) in self.store.range(from..to) {
                boot.add(vec![(key.clone(), value.clone())]).unwrap();
            }
        }
        self.broker = boot.finish(self.epoch).unwrap();
    }

    // What tests look at.

    pub(super) fn has_receipt(&self, receipt: Receipt) -> bool {
        self.receipts.iter().any(|(_, known)| *known == receipt)
    }

    pub(super) fn delivered(&mut self) -> Vec<Delivery> {
        self.deliveries.drain(..).collect()
    }

    /// What was delivered to one of them, and stays to be seen.
    pub(super) fn bodies_of(&self, connection: ConnectionId) -> Vec<String> {
        let own = self.deliveries.iter();
        let own = own.filter(|delivery| delivery.connection == connection);
        own.map(body).collect()
    }

    pub(super) fn bodies(&mut self) -> Vec<String> {
        self.delivered().iter().map(body).collect()
    }

    pub(super) fn status(&self, kind: DestinationKind, name: &str) -> DestinationStatus {
        let mut all = self.broker.destinations().into_iter();
        all.find(|one| one.kind == kind && one.name == name)
            .unwrap()
    }

    pub(super) fn depth(&self, queue: &str) -> u64 {
        self.status(DestinationKind::Queue, queue).depth
    }

    /// Stored keys of a kind.
    pub(super) fn stored(&self, kind: u8) -> usize {
        self.store.keys().filter(|key| key[0] == kind).count()
    }

    /// How often messages of queues were given back on purpose, as the store has it.
    pub(super) fn failures(&self) -> u32 {
        let records = self.store.iter().filter(|(key, _)| key[0] == QUEUE_KIND);
        let parsed = records.map(|(key, value)| parse(key, value.clone()).unwrap());
        parsed.map(|(.., record)| record.failures).sum()
    }
}

pub(super) fn message(destination: &str, body: &str) -> Message {
    Message {
        destination: destination.to_owned(),
        persistent: true,
        body: Bytes::copy_from_slice(body.as_bytes()),
        ..Message::default()
    }
}

pub(super) fn with_header(mut message: Message, name: &str, value: &str) -> Message {
    message.headers.push(Header {
        name: name.to_owned(),
        value: value.to_owned(),
    });
    message
}

pub(super) fn volatile(destination: &str, body: &str) -> Message {
    Message {
        persistent: false,
        ..message(destination, body)
    }
}

pub(super) fn body(delivery: &Delivery) -> String {
    String::from_utf8(delivery.message.body.to_vec()).unwrap()
}

pub(super) fn delivery_id(number: u64) -> DeliveryId {
    DeliveryId(number)
}
