//! A client that sends persistent messages, some of them in transactions, and sends again
//! under the same ids what it got no receipt for.

use std::collections::VecDeque;

use bytes::Bytes;
use replicamq_core::{Command, Effect, IdKind, Peer, Receipt, Send, TransactionId};
use replicamq_proto::store::v1::{Format, Header, Message};

use super::Work;
use crate::calendar;
use crate::checkers::ledger::{Ends, Place, Promise, is_odd};
use crate::plan::ClientPlan;
use crate::random::Random;
use crate::world::{FAULTS_FROM_US, Phase, World};

/// Messages that may be sent before their time.
const AHEAD_MAX: u64 = 10;
/// Messages of a transaction.
const TRANSACTION_MAX: u64 = 4;

/// The number of ids that different messages share.
const SHARED_IDS: usize = 3;

/// How a producer names a message, and so how the broker recognizes its retry.
#[derive(Debug, Clone, Copy)]
enum Naming {
    /// A unique id, which is also the duplicate key.
    Unique,
    /// A shared id as the key, so only the content tells a retry from another message.
    Reused,
    /// The id and timestamp of a received message, as a worker copies them, with a key of its own.
    Copied,
}

impl Naming {
    /// Consecutive messages are named alike, so that equal ids meet in one batch or prefetch buffer.
    fn of(message: usize) -> Self {
        [Self::Unique, Self::Reused, Self::Copied][message / 8 % 3]
    }

    /// The broker replaces 0 by the time of arrival.
    fn timestamp_ms(self) -> u64 {
        match self {
            Self::Copied => calendar::unix_ms(0, 0),
            Self::Unique | Self::Reused => 0,
        }
    }

    fn id(self, message: usize) -> String {
        match self {
            Self::Unique => format!("m{message}"),
            Self::Reused => format!("reused{}", message % SHARED_IDS),
            Self::Copied => format!("copied{}", message % SHARED_IDS),
        }
    }
}

/// Messages that are stored or not together: one, or a transaction.
#[derive(Debug)]
struct Unit {
    number: usize,
    receipt: Receipt,
    messages: Vec<(usize, Message)>,
    ends: Ends,
    /// Its end was asked for on this connection.
    is_ended: bool,
    at_us: u64,
}

/// See the head of this file.
#[derive(Debug)]
pub struct Producer {
    places: Vec<Place>,
    /// Not receipted, in order.
    units: VecDeque<Unit>,
    /// It sent something after the faults, and had its receipt.
    bade_farewell: bool,
}

impl Producer {
    pub(super) fn new(plan: &ClientPlan, random: &mut Random) -> Self {
        let mut places: Vec<Place> = (0..plan.queues).map(Place::Queue).collect();
        if plan.durables > 0 {
            places.push(Place::Topic);
        }
        if random.chance(400_000) {
            places = vec![random.pick(&places)];
        }
        Self::to(places)
    }

    pub(super) fn to(places: Vec<Place>) -> Self {
        Self {
            places,
            units: VecDeque::new(),
            bade_farewell: false,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.units.is_empty() && self.bade_farewell
    }
}

impl World {
    fn producer(&mut self, client: usize) -> &mut Producer {
        match &mut self.clients.list[client].work {
            Work::Produce(producer) => producer,
            Work::Consume(_) => panic!("client {client} is a producer"),
        }
    }

    /// Says hello, and repeats whatever has no receipt.
    pub(super) fn begin_producing(&mut self, client: usize) {
        let hello = self.checkers.ledger.promise(Promise::Nothing);
        let mut commands = vec![Command::Connect {
            client_id: None,
            name: None,
            peer: Peer::default(),
            receipt: hello,
        }];
        let mut awaits = vec![hello];
        let producer = self.producer(client);
        // What was to be aborted is gone with its connection.
        producer.units.retain(|unit| unit.ends != Ends::Abort);
        let mut units = std::mem::take(&mut producer.units);
        for unit in &mut units {
            unit.is_ended = true;
            self.checkers.ledger.sends(unit.number);
            unit.begin(&mut commands);
            unit.end(&mut commands, &mut awaits);
        }
        self.producer(client).units = units;
        self.ask(client, commands, &awaits);
    }

    /// A round: ends what was begun, and begins more.
    pub(super) fn produce(&mut self, client: usize) {
        let plan = &self.plan.clients;
        if self.phase == Phase::Faulty && self.random.chance(plan.leave_ppm) {
            self.hang_up(client);
            return;
        }
        let mut commands = Vec::new();
        let mut awaits = Vec::new();
        let mut units = std::mem::take(&mut self.producer(client).units);
        for unit in units.iter_mut().filter(|unit| !unit.is_ended) {
            unit.is_ended = true;
            self.checkers.ledger.sends(unit.number);
            unit.end(&mut commands, &mut awaits);
        }
        let may_send = match self.phase {
            Phase::Faulty => self.may_send(),
            Phase::Healing { .. } => units.is_empty(),
            Phase::Joining { .. } if self.has_traffic() => self.may_send(),
            Phase::Joining { .. } => !self.producer(client).bade_farewell && units.is_empty(),
            Phase::Done => false,
        };
        let burst = self.random.between((1, self.plan.clients.burst_max));
        for _ in 0..burst {
            if !may_send || units.len() >= self.plan.clients.window {
                break;
            }
            let Some(mut unit) = self.next_unit(client) else {
                break;
            };
            unit.begin(&mut commands);
            // The rest of a transaction may come later, or never.
            if unit.ends == Ends::Single || self.random.chance(700_000) {
                unit.is_ended = true;
                self.checkers.ledger.sends(unit.number);
                unit.end(&mut commands, &mut awaits);
            }
            let is_ended = unit.is_ended;
            units.push_back(unit);
            if !is_ended {
                break;
            }
        }
        self.producer(client).units = units;
        if !commands.is_empty() {
            self.ask(client, commands, &awaits);
        }
    }

    /// Whether so much was not sent yet by now.
    fn may_send(&self) -> bool {
        let passed_us = self.now_us.saturating_sub(FAULTS_FROM_US);
        let share = self.plan.clients.messages_max * passed_us / self.plan.faults_us;
        self.checkers.ledger.sent() < share + AHEAD_MAX
    }

    fn next_unit(&mut self, client: usize) -> Option<Unit> {
        let count = self.producer(client).places.len();
        let index = self.random.index(count);
        let place = self.producer(client).places[index];
        if place == Place::Topic && !self.checkers.ledger.has_durables() {
            return None;
        }
        let plan = self.plan.clients.clone();
        let is_last = self.phase != Phase::Faulty;
        let (mut ends, mut count) = (Ends::Single, 1);
        if !is_last && self.random.chance(plan.transaction_ppm) {
            ends = if self.random.chance(750_000) {
                Ends::Commit
            } else {
                Ends::Abort
            };
            count = self.random.between((1, TRANSACTION_MAX));
        }
        let mortal = !is_last && self.random.chance(plan.mortal_ppm);
        let ledger = &mut self.checkers.ledger;
        let number = ledger.unit(client, place, ends, count);
        if mortal {
            ledger.expires(number);
        }
        let numbers = ledger.messages(number);
        let receipt = self.checkers.ledger.promise(Promise::Unit(number));
        let expires_ms = if mortal {
            // Some must expire on their way to a Java client.
            let lifetime_ms = if plan.is_jms { (5, 80) } else { (50, 5_000) };
            calendar::unix_ms(self.now_us, 0) + self.random.between(lifetime_ms)
        } else {
            0
        };
        let mut messages = Vec::new();
        for message in numbers {
            let padding = self.random.below(plan.message_bytes_max);
            let padding = ".".repeat(usize::try_from(padding).expect("a small number"));
            let naming = Naming::of(message);
            let (prefix, priority) = if plan.is_jms {
                ("ID:", self.random.pick(&[4, 4, 4, 4, 0, 9]))
            } else {
                ("", 4)
            };
            messages.push((
                message,
                Message {
                    id: format!("{prefix}{}", naming.id(message)),
                    timestamp_ms: naming.timestamp_ms(),
                    destination: place.address(),
                    persistent: true,
                    expires_ms,
                    priority,
                    format: Format::Stomp.into(),
                    headers: self.draw_headers(message),
                    body: Bytes::from(format!("{padding}m{message}")),
                    ..Message::default()
                },
            ));
        }
        Some(Unit {
            number,
            receipt,
            messages,
            ends,
            is_ended: false,
            at_us: self.now_us,
        })
    }

    fn draw_headers(&mut self, message: usize) -> Vec<Header> {
        let header = |name: &str, value| Header {
            name: name.to_owned(),
            value,
        };
        let mut headers = vec![header("odd", is_odd(message).to_string())];
        let groups = self.plan.clients.groups;
        if let Some(group) = groups.and_then(|it| it.draw_group(&mut self.random)) {
            self.checkers.ledger.set_group(message, group);
            headers.push(header("JMSXGroupID", format!("g{group}")));
        }
        headers
    }

    /// Receipts come.
    pub(super) fn producer_hears(&mut self, client: usize, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Receipt { receipt, .. } => self.unit_done(client, receipt),
                Effect::Refused { refusal, .. } => {
                    let text = format!("producer {client}: {refusal}");
                    self.checkers.fail("refused", &text);
                }
                Effect::Deliver(_)
                | Effect::BrowseEnd { .. }
                | Effect::ReadOnly { .. }
                | Effect::Branches { .. }
                | Effect::Load(_)
                | Effect::Replaced { .. }
                | Effect::Waits { .. }
                | Effect::Chunk { .. }
                | Effect::Bridge { .. }
                | Effect::Durable { .. }
                | Effect::MqttOpened { .. }
                | Effect::Hold { .. }
                | Effect::Resume { .. }
                | Effect::Answered { .. }
                | Effect::Note(_) => {}
            }
        }
    }

    fn unit_done(&mut self, client: usize, receipt: Receipt) {
        let units = &mut self.producer(client).units;
        let Some(index) = units.iter().position(|unit| unit.receipt == receipt) else {
            return;
        };
        let unit = units.remove(index).expect("it was found");
        if unit.ends == Ends::Abort {
            return;
        }
        self.figures.sends += unit.messages.len() as u64;
        let healed_us = match self.phase {
            Phase::Healing { since_us } | Phase::Joining { since_us } => since_us,
            Phase::Faulty | Phase::Done => return,
        };
        if unit.at_us > healed_us {
            self.producer(client).bade_farewell = true;
            if let Phase::Healing { since_us } = self.phase {
                self.phase = Phase::Joining { since_us };
                self.figures.served_us = self.now_us - since_us;
            }
        }
    }
}

impl Unit {
    fn transaction(&self) -> TransactionId {
        TransactionId(u64::try_from(self.number).expect("64 bits"))
    }

    /// Everything but what makes it happen; a single message is that itself.
    fn begin(&self, commands: &mut Vec<Command>) {
        if self.ends == Ends::Single {
            return;
        }
        let transaction = self.transaction();
        commands.push(Command::Begin {
            transaction,
            receipt: None,
        });
        for message in &self.messages {
            commands.push(send(message, Some(transaction), None));
        }
    }

    fn end(&self, commands: &mut Vec<Command>, awaits: &mut Vec<Receipt>) {
        let (transaction, receipt) = (self.transaction(), Some(self.receipt));
        awaits.push(self.receipt);
        match self.ends {
            Ends::Single => {
                let messages = self.messages.iter();
                commands.extend(messages.map(|message| send(message, None, receipt)));
            }
            Ends::Commit => commands.push(Command::Commit {
                transaction,
                receipt,
            }),
            Ends::Abort => commands.push(Command::Abort {
                transaction,
                receipt,
            }),
        }
    }
}

fn send(
    (number, message): &(usize, Message),
    transaction: Option<TransactionId>,
    receipt: Option<Receipt>,
) -> Command {
    let (key, id_kind) = match Naming::of(*number) {
        Naming::Unique => (message.id.clone(), IdKind::Assigned),
        Naming::Reused => (message.id.clone(), IdKind::Key),
        Naming::Copied => (format!("key{number}"), IdKind::Assigned),
    };
    Command::Send(Box::new(Send {
        duplicate_key: Some(key),
        id_kind,
        message: message.clone(),
        schedule: None,
        transaction,
        receipt,
    }))
}
