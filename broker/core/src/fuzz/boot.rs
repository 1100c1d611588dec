//! A broker from whatever lies in the store: it begins, or says what is damaged. One that began
//! works, and what it then wrote another one begins with.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use replicamq_fuzzing::Input;
use replicamq_proto::store::v1::op::Kind;
use replicamq_proto::store::v1::{Batch, Message};

use crate::keyspace::{
    branch, collection, duplicate, durable, failure, mark, number_key, queue, schedule, topic,
};
use crate::{
    Acknowledge, Boot, BootError, Broker, Command, ConnectionId, Credit, DeliveryId, Disposition,
    Effect, Limits, LoadRequest, Policies, Receipt, Seen, Send, Settings, Subscribe,
    SubscriptionId, TransactionId, Xid,
};

const PAIRS_MAX: usize = 24;
const STEPS_MAX: usize = 60;
const EPOCH: u64 = 7;
const CLIENT: ConnectionId = ConnectionId(1);
const TRANSACTION: TransactionId = TransactionId(1);

type Store = BTreeMap<Bytes, Bytes>;

/// First the pairs in the store, then what a client asks.
pub fn boot(data: &[u8]) {
    let mut input = Input::new(data);
    let limits = Limits {
        duplicate_window: input.pick(&[3, 1, 2_000]),
        duplicate_window_volatile: 2,
        window_messages_max: 2,
        dispatched_step: 2,
        topic_trim_messages: 2,
        policies: Policies::for_all(&Settings {
            forget_after_ms: Some(1_000),
            ..Settings::default()
        }),
        ..Limits::default()
    };
    let mut store = Store::new();
    for _ in 0..input.below(PAIRS_MAX) {
        let (key, value) = pair(&mut input);
        store.insert(key, value);
    }
    let Ok(broker) = begin(EPOCH, &limits, &store) else {
        return;
    };
    search(&limits, &store, &data[..data.len() % 8]);
    let mut world = World {
        broker,
        store,
        sequence: 0,
        now_ms: 1_000,
        delivered: Vec::new(),
    };
    world.step(Command::Connect {
        client_id: Some("c".to_owned()),
        // It goes on when something is refused.
        name: Some("c".to_owned()),
        peer: crate::Peer::default().with_kind(crate::ClientKind::InProcess),
        receipt: Receipt(0),
    });
    for _ in 0..STEPS_MAX {
        if input.is_empty() {
            break;
        }
        world.happen(&mut input);
    }
    world.commit();
    let after = begin(EPOCH + 1, &limits, &world.store);
    assert!(after.is_ok(), "it does not read what it wrote: {after:?}");
}

/// The search of `site export` may refuse a record, but never panics.
fn search(limits: &Limits, store: &Store, fork_point: &[u8]) {
    let broker = begin(EPOCH, limits, store).expect("it began before");
    let mut search = crate::unreplicated::Unreplicated::new(broker, fork_point);
    while let Some((from, to)) = search.next_range() {
        for (key, value) in store.range(from..to) {
            drop(search.visit(key, value));
        }
    }
}

fn begin(epoch: u64, limits: &Limits, store: &Store) -> Result<Broker, BootError> {
    let mut boot = Boot::new(limits.clone());
    boot.add(pairs(store))?;
    boot.finish(epoch)
}

/// All that a broker reads when it begins, and nothing else.
fn pairs(store: &Store) -> Vec<(Bytes, Bytes)> {
    let within = |key: &Bytes| {
        let mut ranges = Broker::boot_ranges().into_iter();
        ranges.any(|(from, to)| *key >= from && *key < to)
    };
    let owned = |(key, value): (&Bytes, &Bytes)| (key.clone(), value.clone());
    store
        .iter()
        .map(owned)
        .filter(|(key, _)| within(key))
        .collect()
}

fn durable_record(input: &mut Input<'_>) -> durable::Record {
    durable::Record {
        owner: String::new(),
        client_id: "c".to_owned(),
        name: name(input),
        topic: input.number_u32(),
        acknowledged: input.number(),
        dispatched: input.number(),
        selector: selector(input),
        no_local: input.bool(),
        shared: input.bool(),
        left_ms: input.number(),
        collection: input.bool().then(|| input.number_u32()),
        activemq_selector: false,
        is_provisioned: false,
        is_proxy: false,
        pending: None,
    }
}

fn collection_record(input: &mut Input<'_>) -> collection::Record {
    collection::Record {
        owner: String::new(),
        client_id: "c".to_owned(),
        name: name(input),
        topics: input
            .pick(&["/topic/a,/topic/b", "/topic/>", "/queue/a", ""])
            .to_owned(),
        selector: selector(input),
        no_local: input.bool(),
        shared: input.bool(),
        left_ms: input.number(),
        activemq_selector: false,
    }
}

/// Mostly one that parses.
fn pair(input: &mut Input<'_>) -> (Bytes, Bytes) {
    let number = input.number_u32();
    let (key, value): (Vec<u8>, Vec<u8>) = match input.below(8) {
        0 | 1 => {
            let record = queue::Record {
                name: name(input),
                next_sequence: input.number(),
                head: input.number(),
                depth: input.number(),
                dispatched: input.number(),
                ..queue::Record::default()
            };
            (queue::key(number).into(), record.encode_to_vec())
        }
        2 => {
            let record = topic::Record {
                name: name(input),
                next_sequence: input.number(),
                trimmed: input.number(),
                ..topic::Record::default()
            };
            (topic::key(number).into(), record.encode_to_vec())
        }
        3 if input.bool() => {
            let record = collection_record(input);
            (collection::key(number).into(), record.encode_to_vec())
        }
        3 => {
            let record = durable_record(input);
            (durable::key(number).into(), record.encode_to_vec())
        }
        4 => settled(number, input.number()),
        5 => {
            let slot = duplicate::Slot {
                counter: input.number(),
                digest: input.number().into(),
            };
            (slot.key().into(), slot.value().into())
        }
        6 => {
            let digests: Vec<u128> = input.bytes().iter().map(|&byte| byte.into()).collect();
            let page = duplicate::Page::new(input.number(), digests.into_iter());
            (duplicate::Page::key(page.first).into(), page.value().into())
        }
        _ => match input.pick(b"qTdawWSxX") {
            schedule::TOTALS_KIND => {
                let totals = schedule::Totals {
                    charged_bytes: 0,
                    repeated_ms: 0,
                    next_job: input.number(),
                    messages: input.number(),
                    bytes: input.number(),
                };
                (vec![schedule::TOTALS_KIND], totals.encode_to_vec())
            }
            branch::KIND => {
                let xid = Xid::new(1, &[1], &[]).expect("it is short");
                let decided = input.bool().then(|| input.bool());
                let record = branch::Record::new(&xid, input.number(), decided);
                (branch::key(number.into()).into(), record.encode_to_vec())
            }
            branch::PART_KIND => {
                let key = branch::part_key(number.into(), input.number());
                (key.into(), part(input).encode_to_vec())
            }
            kind if input.bool() => (number_key(kind, number).into(), input.bytes().into()),
            _ => (input.bytes().into(), input.bytes().into()),
        },
    };
    (key.into(), value.into())
}

/// What became of a message: it was acknowledged, or failed.
fn settled(number: u32, sequence: u64) -> (Vec<u8>, Vec<u8>) {
    let record = failure::Record {
        deliveries: 1,
        failures: 1,
        due_ms: sequence & 0xfff,
    };
    let of = match number % 3 {
        0 => return (mark::key(number, sequence).into(), Vec::new()),
        1 => failure::Of::Queue(number),
        _ => failure::Of::Durable(number),
    };
    (of.key(sequence).into(), record.encode_to_vec())
}

/// What was sent or acknowledged in a prepared branch.
fn part(input: &mut Input<'_>) -> branch::Part {
    let acknowledged = branch::Acknowledged {
        number: input.number_u32(),
        is_durable: input.bool(),
        sequence: input.number(),
        ..branch::Acknowledged::default()
    };
    branch::Part {
        chosen_id: Bytes::new(),
        message: Message {
            destination: name(input),
            ..Message::default()
        },
        acknowledged: input.bool().then_some(acknowledged),
        ..branch::Part::default()
    }
}

fn name(input: &mut Input<'_>) -> String {
    match input.below(4) {
        0 => "a".to_owned(),
        1 => "b".to_owned(),
        2 => "s".to_owned(),
        _ => input.text(),
    }
}

/// A broker of its own, a store that works at once, and one client.
struct World {
    broker: Broker,
    store: Store,
    sequence: u64,
    now_ms: u64,
    /// All that its client ever got.
    delivered: Vec<(SubscriptionId, DeliveryId)>,
}

impl World {
    fn happen(&mut self, input: &mut Input<'_>) {
        let subscription = SubscriptionId(input.below(3) as u64);
        match input.below(12) {
            0 | 1 => self.send(input),
            2 => self.subscribe(subscription, input),
            3 => {
                let (_, last) = self.delivery(input);
                let seen = input.pick(&[
                    None,
                    Some(Seen::Nothing),
                    Some(Seen::UpTo(last)),
                    Some(Seen::UpToOfSeveral(last)),
                ]);
                self.step(Command::Unsubscribe {
                    subscription,
                    seen,
                    receipt: None,
                });
            }
            4 | 5 => self.acknowledge(input),
            6 => self.credit(subscription, input),
            7 => self.transact(input),
            8 => self.name_destination(input),
            9 => self.step(Command::DeleteDurable {
                name: name(input),
                receipt: None,
            }),
            10 => self.commit(),
            _ => {
                self.now_ms += input.number() & 0xfff;
                let mut effects = Vec::new();
                self.broker.tick(self.now_ms, &mut effects);
                self.load(effects);
                drop(self.broker.destinations());
            }
        }
    }

    fn delivery(&self, input: &mut Input<'_>) -> (SubscriptionId, DeliveryId) {
        let index = input.below(self.delivered.len().clamp(1, 256));
        let known = self.delivered.get(index).copied();
        known.unwrap_or((SubscriptionId(0), DeliveryId(0)))
    }

    fn acknowledge(&mut self, input: &mut Input<'_>) {
        let (subscription, delivery) = self.delivery(input);
        let disposition = input.pick(&[
            Disposition::Accepted,
            Disposition::Rejected,
            Disposition::Poisoned,
            Disposition::Expired,
        ]);
        self.step(Command::Acknowledge(Acknowledge {
            first: input
                .pick(&[None, Some(3)])
                .map(|before| DeliveryId(delivery.0.saturating_sub(before))),
            transaction: input.bool().then_some(TRANSACTION),
            ..Acknowledge::plain(subscription, delivery, disposition)
        }));
    }

    fn credit(&mut self, subscription: SubscriptionId, input: &mut Input<'_>) {
        let (_, last) = self.delivery(input);
        let count = input.number_u32();
        let credit = input.pick(&[
            Credit::Outstanding(count),
            Credit::Ahead(last, count),
            Credit::Deliveries(count),
        ]);
        self.step(Command::Credit {
            subscription,
            credit,
            drained: input.bool().then_some(Receipt(1)),
        });
    }

    fn transact(&mut self, input: &mut Input<'_>) {
        let (transaction, receipt) = (TRANSACTION, None);
        self.step(match input.below(3) {
            0 => Command::Begin {
                transaction,
                receipt,
            },
            1 => Command::Commit {
                transaction,
                receipt,
            },
            _ => Command::Abort {
                transaction,
                receipt,
            },
        });
    }

    /// Destinations and producers come and go.
    fn name_destination(&mut self, input: &mut Input<'_>) {
        let (address, receipt) = (Self::address(input), None);
        let producer = "p".to_owned();
        self.step(match input.below(4) {
            0 => Command::Create { address, receipt },
            1 => Command::Delete { address, receipt },
            2 => Command::Produce {
                producer,
                destination: Some(address),
                receipt,
            },
            _ => Command::Finish { producer, receipt },
        });
    }

    fn address(input: &mut Input<'_>) -> String {
        let kind = input.pick(&["/queue/", "/topic/", "temp-queue://", "/temp-topic/"]);
        format!("{kind}{}", name(input))
    }

    fn send(&mut self, input: &mut Input<'_>) {
        let message = Message {
            destination: Self::address(input),
            expires_ms: if input.bool() { 2_000 } else { 0 },
            persistent: !input.bool(),
            ..Message::default()
        };
        let key = input.number();
        self.step(Command::Send(Box::new(Send {
            message,
            duplicate_key: (key > 0).then(|| key.to_string()),
            id_kind: crate::IdKind::Assigned,
            schedule: None,
            transaction: input.bool().then_some(TRANSACTION),
            receipt: None,
        })));
    }

    fn subscribe(&mut self, subscription: SubscriptionId, input: &mut Input<'_>) {
        self.step(Command::Subscribe(Box::new(Subscribe {
            credit: input.pick(&[3, 0]),
            keeps_aborted: input.bool(),
            browse: input.below(4) == 3,
            durable: input.bool().then(|| name(input)),
            selector: Some(selector(input)),
            exclusive: input.bool(),
            retroactive: input.bool(),
            shared: input.bool().then(|| "s".to_owned()),
            no_local: input.bool(),
            ..Subscribe::plain(subscription, &Self::address(input))
        })));
    }

    fn step(&mut self, command: Command) {
        let mut effects = Vec::new();
        self.broker.step(CLIENT, command, self.now_ms, &mut effects);
        self.load(effects);
    }

    /// Batches are in the store before they are committed, and a read shows them.
    fn commit(&mut self) {
        while let Some(batch) = self.broker.take_batch() {
            self.sequence += 1;
            self.broker.sealed(self.sequence);
            self.apply(batch);
            let mut effects = Vec::new();
            self.broker
                .committed(self.sequence, self.now_ms, &mut effects);
            self.load(effects);
        }
    }

    fn apply(&mut self, batch: Bytes) {
        let batch = Batch::decode(batch).expect("a broker writes batches");
        for op in batch.ops {
            match op.kind.expect("of known kinds") {
                Kind::Put(put) => drop(self.store.insert(put.key, put.value)),
                Kind::Delete(key) => drop(self.store.remove(&key)),
                Kind::DeleteRange(range) => self
                    .store
                    .retain(|key, _| *key < range.from || *key >= range.to),
            }
        }
    }

    fn load(&mut self, mut effects: Vec<Effect>) {
        while let Some(effect) = effects.pop() {
            if let Effect::Deliver(delivery) = &effect {
                let known = (delivery.subscription, delivery.delivery);
                self.delivered.push(known);
            }
            if let Effect::Load(request) = effect {
                let (pairs, more) = self.read(&request);
                self.broker
                    .loaded(request.token, pairs, more, self.now_ms, &mut effects);
            }
        }
    }

    fn read(&self, request: &LoadRequest) -> (Vec<(Bytes, Bytes)>, bool) {
        if request.from >= request.to {
            return (Vec::new(), false);
        }
        let all = self.store.range(request.from.clone()..request.to.clone());
        let mut pairs: Vec<(Bytes, Bytes)> = all
            .take(request.pairs_max + 1)
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        let more = pairs.len() > request.pairs_max;
        pairs.truncate(request.pairs_max);
        (pairs, more)
    }
}

fn selector(input: &mut Input<'_>) -> String {
    ["", "JMSPriority > 4", "a = 'b'", "JMSPriority >"][input.below(4)].to_owned()
}
