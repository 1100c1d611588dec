//! What clients did and were told, beside the broker that told them.

use std::collections::{BTreeMap, BTreeSet};

use replicamq_proto::store::v1::Header;

use super::{Action, Order, Time};
use crate::broker::tests::forget::assert_holders;
use crate::broker::tests::harness::*;
use crate::broker::tests::operate::operation;
use crate::{
    Acknowledge, AcknowledgeMode, Command, ConnectionId, Delivery, Disposition, Limits, Operation,
    Policies, Receipt, Refusal, Schedule, Settings, SubscriptionId, TransactionId,
};

mod end;

const PLACES: [&str; 4] = ["/queue/a", "/queue/b", "/topic/t", "/queue/ActiveMQ.DLQ"];
const SHARED: usize = 1;
const TOPIC: usize = 2;
const LETTERS: usize = 3;
/// A subscription to the first two places, by a wildcard.
const SEVERAL: usize = 4;
const TRANSACTION: u64 = 1;
/// Subscriptions from here on only look.
const BROWSER: u64 = 10;

/// What one message may expect.
#[derive(Debug)]
struct Sent {
    place: usize,
    persistent: bool,
    /// Its place among the sends that took effect; known when they did.
    order: Option<u64>,
    in_transaction: bool,
    /// 0: never.
    expires_ms: u64,
    time: Time,
    /// Not to be delivered before.
    due_ms: u64,
    receipt: Option<Receipt>,
    /// A consumer accepted it; perhaps nobody knows.
    accepted: bool,
    operated: Operated,
}

/// What operators did at most with messages like it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Operated {
    Nothing,
    /// Where a master dies of it, it comes behind what consumers had meanwhile.
    Moved,
    Deleted,
}

impl Sent {
    /// All that operators move goes to the same queue.
    fn may_be_in(&self, place: usize) -> bool {
        self.place == place || (place == SHARED && self.place != TOPIC)
    }
}

/// Acknowledgements that wait for their receipt.
#[derive(Debug)]
struct Promise {
    receipt: Receipt,
    messages: Vec<(usize, u64)>,
}

struct Subscribed {
    mode: AcknowledgeMode,
    odd: Option<bool>,
    outstanding: Vec<Delivery>,
}

/// What an open transaction did.
#[derive(Debug, Default)]
struct Open {
    sends: Vec<u64>,
    accepted: Vec<(usize, u64)>,
}

/// The broker, its surroundings, and the promises it made.
pub(super) struct World {
    is_prioritized: bool,
    harness: Harness,
    sent: BTreeMap<u64, Sent>,
    next_id: u64,
    next_order: u64,
    /// By connection and place.
    subscribed: BTreeMap<(ConnectionId, usize), Subscribed>,
    /// Where somebody selects: what the owner of a group leaves goes to anybody else.
    selective: BTreeSet<usize>,
    open: BTreeMap<ConnectionId, Open>,
    promises: Vec<Promise>,
    done: BTreeSet<(usize, u64)>,
    delivered: BTreeSet<(usize, u64)>,
    /// By place, group, whether the number is odd, and priority, where that counts.
    last_first: BTreeMap<(usize, Option<String>, bool, u32), u64>,
    /// Deliveries to whoever drains everything at the end.
    drained: BTreeSet<(usize, u64)>,
}

fn limits(is_prioritized: bool, abort_slow_after_ms: u64) -> Limits {
    Limits {
        window_messages_max: 6,
        window_bytes_max: 10_000,
        windows_bytes_max: 4_000,
        dispatched_step: 5,
        topic_trim_messages: 3,
        durable_marks_max: 4,
        connection_outstanding_bytes_max: 2_000,
        outstanding_bytes_max: 3_000,
        browse_page_messages: 4,
        expiry_interval_ms: 100,
        sweep_page_messages: 3,
        failed_max: 3,
        policies: Policies::for_all(&Settings {
            redeliveries_max: Some(2),
            redelivery_delay_ms: Some(150),
            redelivery_backoff_percent: Some(200),
            queue_messages_max: Some(20),
            topic_bytes_max: Some(2_000),
            forget_after_ms: Some(200),
            prioritized: Some(is_prioritized),
            abort_slow_after_ms: Some(abort_slow_after_ms),
            ..Settings::default()
        }),
        ..Limits::default()
    }
}

impl World {
    /// `is_prioritized`: its queues deliver by priority. 0: consumers may be as slow as they like.
    pub(super) fn new(is_prioritized: bool, abort_slow_after_ms: u64) -> Self {
        let mut world = Self {
            is_prioritized,
            harness: Harness::with(limits(is_prioritized, abort_slow_after_ms)),
            sent: BTreeMap::new(),
            next_id: 0,
            next_order: 0,
            subscribed: BTreeMap::new(),
            selective: BTreeSet::new(),
            open: BTreeMap::new(),
            promises: Vec::new(),
            done: BTreeSet::new(),
            delivered: BTreeSet::new(),
            last_first: BTreeMap::new(),
            drained: BTreeSet::new(),
        };
        world.connect();
        world.subscribe((B, TOPIC), AcknowledgeMode::Individual, 1, None);
        world.harness.run();
        world.harness.unsubscribe(B, TOPIC as u64);
        world.subscribed.clear();
        world
    }

    pub(super) fn play(mut self, actions: &[Action]) {
        for action in actions {
            self.act(action);
        }
        self.drain();
        self.judge();
    }

    fn connect(&mut self) {
        self.harness.connect_all();
    }

    fn subscribe(
        &mut self,
        (connection, place): (ConnectionId, usize),
        mode: AcknowledgeMode,
        credit: u32,
        odd: Option<bool>,
    ) {
        if self.subscribed.contains_key(&(connection, place)) {
            return;
        }
        let odd = odd.filter(|_| place != TOPIC);
        if odd.is_some() {
            self.selective.insert(place);
        }
        let to = if place == SEVERAL {
            "/queue/*"
        } else {
            PLACES[place]
        };
        self.harness
            .subscribe_with(connection, place as u64, to, |subscribe| {
                subscribe.mode = mode;
                subscribe.credit = credit;
                subscribe.durable = (place == TOPIC).then(|| "s".to_owned());
                subscribe.shared.clone_from(&subscribe.durable);
                subscribe.selector = odd.map(|odd| format!("odd = '{odd}'"));
            });
        let subscribed = Subscribed {
            mode,
            odd,
            outstanding: Vec::new(),
        };
        self.subscribed.insert((connection, place), subscribed);
    }

    fn begin(&mut self, connection: ConnectionId) {
        if !self.open.contains_key(&connection) {
            self.harness.begin(connection, TRANSACTION);
            self.open.insert(connection, Open::default());
        }
    }

    fn send(&mut self, place: usize, persistent: bool, in_transaction: bool, time: Time) {
        let id = self.next_id;
        self.next_id += 1;
        let mut order = None;
        if in_transaction {
            self.begin(A);
            self.open.get_mut(&A).unwrap().sends.push(id);
        } else {
            order = Some(self.next_order);
            self.next_order += 1;
        }
        self.sent.insert(
            id,
            Sent {
                place,
                persistent,
                order,
                in_transaction,
                expires_ms: match time {
                    Time::Soon => self.harness.now_ms + 400,
                    Time::Always | Time::Later(_) => 0,
                },
                time,
                due_ms: self.harness.now_ms + delay_ms(time),
                receipt: None,
                accepted: false,
                operated: Operated::Nothing,
            },
        );
        let receipt = self.send_again(id);
        if !in_transaction {
            self.sent.get_mut(&id).unwrap().receipt = Some(receipt);
        }
    }

    fn send_again(&mut self, id: u64) -> Receipt {
        let sent = &self.sent[&id];
        let mut message = message(PLACES[sent.place], &id.to_string());
        message.persistent = sent.persistent;
        message.priority = priority(id);
        message.expires_ms = sent.expires_ms;
        message.headers.push(Header {
            name: "odd".to_owned(),
            value: is_odd(id).to_string(),
        });
        message.headers.extend(group(id).map(|value| Header {
            name: "JMSXGroupID".to_owned(),
            value,
        }));
        let (persistent, in_transaction) = (sent.persistent, sent.in_transaction);
        let delay_ms = delay_ms(sent.time);
        self.harness.send_with(A, message, |send| {
            send.duplicate_key = persistent.then(|| id.to_string());
            send.transaction = in_transaction.then_some(TransactionId(TRANSACTION));
            send.schedule = (delay_ms > 0).then(|| Schedule {
                delay_ms,
                ..Schedule::default()
            });
        })
    }

    fn settle(
        &mut self,
        (connection, place): (ConnectionId, usize),
        index: usize,
        disposition: Disposition,
        in_transaction: bool,
    ) {
        let Some(subscribed) = self.subscribed.get_mut(&(connection, place)) else {
            return;
        };
        if subscribed.outstanding.is_empty() {
            return;
        }
        let index = index % subscribed.outstanding.len();
        let delivery = subscribed.outstanding[index].clone();
        let covered: Vec<Delivery> = match subscribed.mode {
            AcknowledgeMode::Individual => vec![subscribed.outstanding.remove(index)],
            AcknowledgeMode::Auto | AcknowledgeMode::Cumulative => {
                subscribed.outstanding.drain(..=index).collect()
            }
        };
        let messages: Vec<(usize, u64)> = covered.iter().map(place_and_id).collect();
        if subscribed.mode == AcknowledgeMode::Auto {
            self.harness.written(&delivery);
            for (_, id) in &messages {
                self.sent.get_mut(id).unwrap().accepted = true;
            }
            return;
        }
        let transaction = in_transaction.then_some(TRANSACTION);
        if in_transaction {
            self.begin(connection);
            if disposition == Disposition::Accepted {
                let open = self.open.get_mut(&connection).unwrap();
                open.accepted.extend(&messages);
            }
        } else if disposition == Disposition::Accepted {
            for (_, id) in &messages {
                self.sent.get_mut(id).unwrap().accepted = true;
            }
        }
        let receipt = self.harness.receipt();
        if !in_transaction && disposition == Disposition::Accepted {
            self.promises.push(Promise { receipt, messages });
        }
        self.harness.step(
            connection,
            Command::Acknowledge(Acknowledge {
                transaction: transaction.map(TransactionId),
                receipt: Some(receipt),
                ..Acknowledge::plain(SubscriptionId(place as u64), delivery.delivery, disposition)
            }),
        );
    }

    fn commit(&mut self, connection: ConnectionId) {
        let Some(open) = self.open.remove(&connection) else {
            return;
        };
        let Open {
            sends,
            accepted: messages,
        } = open;
        for id in &sends {
            self.sent.get_mut(id).unwrap().order = Some(self.next_order);
            self.next_order += 1;
        }
        for (_, id) in &messages {
            self.sent.get_mut(id).unwrap().accepted = true;
        }
        let receipt = self.harness.commit_transaction(connection, TRANSACTION);
        for id in &sends {
            self.sent.get_mut(id).unwrap().receipt = Some(receipt);
        }
        self.promises.push(Promise { receipt, messages });
    }

    fn browse(&mut self, connection: ConnectionId, place: usize) {
        let number = BROWSER + place as u64;
        let known = &self.harness.broker.clients;
        let browsers = &known.connections[known.by_id[&connection]].subscriptions;
        if browsers.contains_key(&SubscriptionId(number)) {
            self.harness.unsubscribe(connection, number);
        }
        self.harness
            .subscribe_with(connection, number, PLACES[place], |subscribe| {
                subscribe.browse = true;
                subscribe.mode = AcknowledgeMode::Auto;
                subscribe.credit = 2;
            });
    }

    fn operate(&mut self, place: usize, order: Order, odd: Option<bool>) {
        let sent = self.sent.iter_mut();
        let meant = sent.filter(|(id, _)| odd.is_none_or(|odd| odd == is_odd(**id)));
        for (_, sent) in meant.filter(|(_, sent)| sent.may_be_in(place)) {
            let done = match order {
                Order::Delete => Operated::Deleted,
                Order::Move { .. } => Operated::Moved,
                Order::Copy { .. }
                | Order::Retry
                | Order::Unblock { .. }
                | Order::Pause
                | Order::Resume
                | Order::Forget
                | Order::EndDurable { .. } => Operated::Nothing,
            };
            if done > sent.operated {
                sent.operated = done;
            }
        }
        self.harness.operate(&Operation {
            queue: PLACES[place].to_owned(),
            selector: odd.map_or_else(String::new, |odd| format!("odd = '{odd}'")),
            ..operation(order)
        });
    }

    fn leave(&mut self, connection: ConnectionId) {
        self.subscribed.retain(|(who, _), _| *who != connection);
        self.open.remove(&connection);
    }

    fn fail_over(&mut self, survivors: usize) {
        self.look();
        self.harness.fail_over(survivors);
        self.subscribed.clear();
        self.selective.clear();
        self.open.clear();
        self.promises.clear();
        self.connect();
        // What a client's failover transport does.
        let unanswered: Vec<u64> = self
            .sent
            .iter()
            .filter(|(_, sent)| {
                let safe = |receipt| self.harness.has_receipt(receipt);
                sent.persistent && !sent.in_transaction && !sent.receipt.is_some_and(safe)
            })
            .map(|(id, _)| *id)
            .collect();
        for id in unanswered {
            let receipt = self.send_again(id);
            self.sent.get_mut(&id).unwrap().receipt = Some(receipt);
        }
    }

    /// Consumers may be gone that kept what they had.
    fn look_for_slow(&mut self) {
        let refusals = std::mem::take(&mut self.harness.refusals);
        let is_slow = |refusal: &Refusal| matches!(refusal, Refusal::KeptTooLong { .. });
        assert!(refusals.iter().all(is_slow), "{refusals:?}");
        let clients = &self.harness.broker.clients;
        let before = self.subscribed.len();
        self.subscribed.retain(|(connection, place), _| {
            let connection = &clients.connections[clients.by_id[connection]];
            let number = SubscriptionId(*place as u64);
            connection.subscriptions.contains_key(&number)
        });
        assert_eq!(before - self.subscribed.len(), refusals.len());
    }

    /// Takes note of what the broker said.
    fn look(&mut self) {
        self.look_for_slow();
        let harness = &self.harness;
        let kept: BTreeSet<Receipt> = harness
            .receipts
            .iter()
            .map(|(_, receipt)| *receipt)
            .collect();
        // A receipt precedes whatever is delivered after its commit.
        let (kept_promises, waiting): (Vec<_>, Vec<_>) = std::mem::take(&mut self.promises)
            .into_iter()
            .partition(|promise| kept.contains(&promise.receipt));
        self.promises = waiting;
        while let Some(delivery) = self.harness.deliveries.pop_front() {
            if delivery.subscription.0 >= BROWSER {
                assert!(!delivery.redelivered);
                self.harness.written(&delivery);
            } else {
                self.see(delivery);
            }
        }
        for promise in kept_promises {
            self.done.extend(promise.messages);
        }
        // Each read under way has 5,000 bytes set aside: of four feeds, six views, and for what failed.
        let windows = self.harness.broker.memory.windows;
        assert!(windows <= 14 * 5_000 + 10_000, "{windows} bytes");
        assert!(self.harness.broker.memory.outstanding <= 2 * 3_000 + 4 * 400);
    }

    fn see(&mut self, delivery: Delivery) {
        let (place, id) = place_and_id(&delivery);
        assert!(
            !self.done.contains(&(place, id)),
            "{id} came again after its end"
        );
        let Sent {
            expires_ms, due_ms, ..
        } = self.sent[&id];
        assert!(due_ms <= self.harness.now_ms, "{id} came before its time");
        assert!(place == LETTERS || expires_ms == 0 || expires_ms > self.harness.now_ms);
        if self.delivered.insert((place, id)) {
            let order = self.sent[&id].order;
            assert!(order.is_some(), "{id} was never committed");
            let is_in_order = self.sent[&id].operated == Operated::Nothing;
            if delay_ms(self.sent[&id].time) == 0 && is_in_order {
                let priority = if self.is_prioritized { priority(id) } else { 0 };
                let class = (place, group(id), is_odd(id), priority);
                let last = self.last_first.insert(class, order.unwrap());
                assert!(place == LETTERS || order > last, "{id} came too late");
            }
        } else {
            assert!(delivery.redelivered, "{id} came again without a mark");
        }
        let number = usize::try_from(delivery.subscription.0).unwrap();
        let key = (delivery.connection, number);
        let others = self.subscribed.iter().filter(|(other, _)| **other != key);
        let theirs = others.flat_map(|(_, other)| &other.outstanding);
        let mut theirs = theirs.filter(|other| place_and_id(other).0 == place);
        let is_apart = group(id).is_none()
            || self.selective.contains(&place)
            || self.selective.contains(&SEVERAL);
        assert!(
            is_apart || theirs.all(|other| group(self::id(other)) != group(id)),
            "the group of {id} is with two"
        );
        let Some(subscribed) = self.subscribed.get_mut(&key) else {
            // It was cut off just after that.
            return;
        };
        let wants = subscribed.odd.is_none_or(|odd| odd == is_odd(id));
        assert!(wants, "{id} was not selected");
        subscribed.outstanding.push(delivery);
    }

    fn act(&mut self, action: &Action) {
        let consumer = |index: usize| [B, C][index];
        match action.clone() {
            Action::Send {
                place,
                persistent,
                in_transaction,
                time,
            } => self.send(place, persistent, in_transaction, time),
            Action::Browse { connection, place } => self.browse(consumer(connection), place),
            Action::Tick { milliseconds } => self.harness.tick(self.harness.now_ms + milliseconds),
            Action::Subscribe {
                connection,
                place,
                mode,
                credit,
                odd,
            } => {
                self.subscribe((consumer(connection), place), mode, credit, odd);
            }
            Action::Unsubscribe { connection, place } => {
                let key = (consumer(connection), place);
                if self.subscribed.remove(&key).is_some() {
                    self.harness.unsubscribe(key.0, place as u64);
                }
            }
            Action::Disconnect { connection } => {
                let connection = consumer(connection);
                self.leave(connection);
                self.harness.step(connection, Command::Disconnect);
                self.harness.connect(connection, None);
            }
            Action::Settle {
                connection,
                place,
                index,
                disposition,
                in_transaction,
            } => {
                self.settle(
                    (consumer(connection), place),
                    index,
                    disposition,
                    in_transaction,
                );
            }
            Action::Operate { place, order, odd } => self.operate(place, order, odd),
            Action::Commit { connection } => self.commit([A, B, C][connection]),
            Action::Abort { connection } => {
                let connection = [A, B, C][connection];
                if self.open.remove(&connection).is_some() {
                    self.harness.abort(connection, TRANSACTION);
                }
            }
            Action::Seal => {
                self.harness.seal();
            }
            Action::CommitEntry => {
                self.harness.commit_one();
            }
            Action::Load => {
                self.harness.load_one();
            }
            Action::FailOver { survivors } => self.fail_over(survivors),
        }
        self.look();
        assert_holders(&self.harness.broker);
    }
}

fn delay_ms(time: Time) -> u64 {
    match time {
        Time::Later(delay_ms) => delay_ms,
        Time::Always | Time::Soon => 0,
    }
}

fn group(id: u64) -> Option<String> {
    id.is_multiple_of(3).then(|| (id / 2 % 4).to_string())
}

fn priority(id: u64) -> u32 {
    [4, 4, 9, 0][usize::try_from(id / 3 % 4).unwrap()]
}

fn is_odd(id: u64) -> bool {
    id % 2 == 1
}

fn place_and_id(delivery: &Delivery) -> (usize, u64) {
    let mut places = PLACES.iter();
    let place = places.position(|place| *place == delivery.message.destination);
    (place.unwrap(), id(delivery))
}

fn id(delivery: &Delivery) -> u64 {
    body(delivery).parse().unwrap()
}
