//! A client that takes messages: it acknowledges them with or without a receipt, one by one or
//! together, in transactions or not; it gives some back, and sometimes just goes.

use replicamq_core::{
    Acknowledge, AcknowledgeMode, BranchFault, ClientKind, Command, Delivery, Disposition, Effect,
    Peer, Receipt, Refusal, Subscribe, SubscriptionId, TransactionId,
};

use super::Work;
use super::branches::Branches;
use crate::checkers::ledger::{Feed, Promise, is_odd, number};
use crate::plan::ClientPlan;
use crate::random::Random;
use crate::world::{Phase, World};

const SUBSCRIPTION: SubscriptionId = SubscriptionId(1);

/// Consumers of a queue that select, where there are several.
const SELECTING_PPM: u32 = 400_000;

/// When a consumer is connected.
#[derive(Debug, Clone, Copy)]
pub struct Attendance {
    /// The rounds in a million after which it takes a break, while faults come.
    pub break_ppm: u32,
    /// The length of a break.
    pub break_us: (u64, u64),
    /// It goes on consuming when the faults have stopped.
    pub stays: bool,
}

impl Attendance {
    /// It reconnects at once whenever it loses its connection.
    pub const STEADY: Self = Self {
        break_ppm: 0,
        break_us: (0, 0),
        stays: true,
    };
}

/// See the head of this file.
#[derive(Debug)]
pub struct Consumer {
    pub(super) feed: Feed,
    mode: AcknowledgeMode,
    credit: u32,
    /// Of a queue: only messages with an odd number, or only those with an even one.
    pub(super) odd: Option<bool>,
    pub(super) attendance: Attendance,
    /// It does as JMS's clients do: its connection has a name of its own, it acknowledges several deliveries at
    /// once, and delivers again by itself what it rolled back.
    is_jms: bool,
    /// Asks for a receipt of its acknowledgements.
    is_careful: bool,
    /// Delivered and not settled, in order.
    held: Vec<Delivery>,
    pub(super) branches: Branches,
}

impl Consumer {
    /// Those of a plan: some for each queue, one for each durable subscription, and one for
    /// the dead letters.
    pub(super) fn all(plan: &ClientPlan, random: &mut Random) -> Vec<Self> {
        let mut all = Vec::new();
        for queue in 0..plan.queues {
            let count = random.between((1, plan.consumers_max));
            // The first one takes what the others do not select.
            all.extend((0..count).map(|index| {
                let consumer = Self::new(Feed::Queue(queue), random);
                let odd =
                    (index > 0 && random.chance(SELECTING_PPM)).then(|| random.chance(500_000));
                Self { odd, ..consumer }
            }));
        }
        all.extend((0..plan.durables).map(|one| Self::new(Feed::Durable(one), random)));
        let has_letters = plan.reject_ppm > 0 || plan.transaction_ppm > 0 || plan.mortal_ppm > 0;
        if has_letters && plan.queues > 0 {
            all.push(Self::new(Feed::Letters, random));
        }
        all
    }

    pub(super) fn new(feed: Feed, random: &mut Random) -> Self {
        let mode = match random.below(8) {
            0 => AcknowledgeMode::Auto,
            1 | 2 => AcknowledgeMode::Cumulative,
            _ => AcknowledgeMode::Individual,
        };
        let credit = random.pick(&[1, 3, 10, 100]);
        Self {
            feed,
            mode,
            credit,
            odd: None,
            attendance: Attendance::STEADY,
            is_jms: credit == 10 && mode != AcknowledgeMode::Auto,
            is_careful: random.chance(800_000),
            held: Vec::new(),
            branches: Branches::new(),
        }
    }

    pub(super) fn is_auto(&self) -> bool {
        self.mode == AcknowledgeMode::Auto
    }

    pub(super) fn is_done(&self) -> bool {
        self.held.is_empty()
    }
}

impl World {
    pub(super) fn consumer(&mut self, client: usize) -> &mut Consumer {
        match &mut self.clients.list[client].work {
            Work::Consume(consumer) => consumer,
            Work::Produce(_) => panic!("client {client} is a consumer"),
        }
    }

    /// Says hello, and subscribes.
    pub(super) fn begin_consuming(&mut self, client: usize) {
        let hello = self.checkers.ledger.promise(Promise::Nothing);
        let consumer = self.consumer(client);
        consumer.held.clear();
        let feed = consumer.feed;
        let (mode, credit, is_jms) = (consumer.mode, consumer.credit, consumer.is_jms);
        let selector = consumer.odd.map(|odd| format!("odd = '{odd}'"));
        let (client_id, durable) = match feed {
            Feed::Durable(number) => (Some(format!("c{number}")), Some("d".to_owned())),
            Feed::Queue(_) | Feed::Letters => (None, None),
        };
        let receipt = self.checkers.ledger.promise(Promise::Subscribed(feed));
        let commands = vec![
            Command::Connect {
                client_id,
                name: is_jms.then(|| format!("client {client}")),
                peer: Peer::default().with_kind(if is_jms {
                    ClientKind::InProcess
                } else {
                    ClientKind::Stomp
                }),
                receipt: hello,
            },
            Command::Subscribe(Box::new(Subscribe {
                mode,
                credit,
                durable,
                selector,
                keeps_aborted: is_jms,
                receipt: Some(receipt),
                ..Subscribe::plain(SUBSCRIPTION, &feed.address())
            })),
        ];
        self.ask(client, commands, &[hello, receipt]);
    }

    /// A round: what was held is settled.
    pub(super) fn consume(&mut self, client: usize) {
        if self.phase == Phase::Faulty && self.random.chance(self.plan.clients.leave_ppm) {
            self.hang_up(client);
            return;
        }
        let attendance = self.consumer(client).attendance;
        let takes_breaks = self.phase == Phase::Faulty && attendance.break_ppm > 0;
        if takes_breaks && self.random.chance(attendance.break_ppm) {
            self.hang_up(client);
            let away_us = self.random.between(attendance.break_us);
            self.set_alarm(client, away_us);
            return;
        }
        self.recover_branches(client);
        self.settle(client);
    }

    /// Deliveries and answers come.
    pub(super) fn consumer_hears(&mut self, client: usize, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Deliver(delivery) => {
                    let odd = is_odd(number(&delivery.message));
                    if self
                        .consumer(client)
                        .odd
                        .is_some_and(|wanted| wanted != odd)
                    {
                        let text = format!("client {client} gets m{}", number(&delivery.message));
                        self.checkers.fail("selected", &text);
                    }
                    if !self.consumer(client).is_auto() {
                        self.consumer(client).held.push(delivery);
                    }
                }
                Effect::Receipt { receipt, .. } => {
                    let consumed = self.checkers.ledger.settled(receipt);
                    if consumed > 0 {
                        self.figures.consumes += consumed;
                        self.consumed_us = self.now_us;
                    }
                }
                Effect::Branches { xids, .. } => self.decide_branches(client, &xids),
                // The server has yet to learn that the last connection is gone, or heard of it after the next.
                Effect::Replaced { .. }
                | Effect::Refused {
                    refusal:
                        Refusal::ClientIdInUse { .. }
                        | Refusal::DurableInUse { .. }
                        | Refusal::Branch {
                            fault: BranchFault::Unknown,
                            ..
                        },
                    ..
                } => {
                    self.hang_up(client);
                    return;
                }
                Effect::Refused { refusal, .. } => {
                    let text = format!("consumer {client}: {refusal}");
                    self.checkers.fail("refused", &text);
                }
                Effect::BrowseEnd { .. }
                | Effect::ReadOnly { .. }
                | Effect::Load(_)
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
        let patient = self.phase == Phase::Faulty && self.random.chance(self.plan.clients.hold_ppm);
        if !patient {
            self.settle(client);
        }
    }

    fn settle(&mut self, client: usize) {
        let consumer = self.consumer(client);
        if consumer.held.is_empty() {
            return;
        }
        let mut held = std::mem::take(&mut consumer.held);
        let (mode, is_jms) = (consumer.mode, consumer.is_jms);
        let is_last = self.phase != Phase::Faulty;
        // Some take longer than others: they are acknowledged out of order.
        if !is_last && mode == AcknowledgeMode::Individual && !is_jms {
            let slow_ppm = self.plan.clients.hold_ppm;
            let random = &mut self.random;
            let slow: Vec<Delivery> = held.extract_if(.., |_| random.chance(slow_ppm)).collect();
            self.consumer(client).held = slow;
            if held.is_empty() {
                return;
            }
        }
        if !is_last && self.random.chance(self.plan.clients.transaction_ppm) {
            self.settle_in_transaction(client, &held);
            return;
        }
        if let (Some(groups), feed @ Feed::Queue(_)) =
            (self.plan.clients.groups, self.consumer(client).feed)
            && !is_last
            && !is_jms
            && mode == AcknowledgeMode::Individual
            && self.random.chance(groups.branch_ppm)
        {
            for delivery in &held {
                self.prepare_branch(client, feed, delivery);
            }
            return;
        }
        let reject_ppm = match (is_last, self.consumer(client).feed) {
            (false, Feed::Queue(_)) => self.plan.clients.reject_ppm,
            _ => 0,
        };
        let consumer = self.consumer(client);
        let feed = consumer.feed;
        let is_careful = consumer.is_careful || is_last;
        let groups: Vec<&[Delivery]> = match mode {
            _ if is_jms => vec![&held],
            AcknowledgeMode::Cumulative => vec![&held],
            AcknowledgeMode::Individual | AcknowledgeMode::Auto => held.chunks(1).collect(),
        };
        let mut commands = Vec::new();
        let mut awaits = Vec::new();
        for group in groups {
            let messages = group.iter().map(|delivery| &*delivery.message);
            let ledger = &mut self.checkers.ledger;
            let (disposition, promise) = if self.random.chance(reject_ppm) {
                ledger.rejects(feed, messages);
                (Disposition::Rejected, Promise::Nothing)
            } else {
                let settle = ledger.settles(Some(feed), messages, false);
                (Disposition::Accepted, Promise::Settle(settle))
            };
            let receipt = is_careful.then(|| ledger.promise(promise));
            awaits.extend(receipt);
            if let (Some(checker), Some(receipt)) = (&mut self.checkers.groups, receipt)
                && disposition == Disposition::Rejected
            {
                checker.rejects(receipt, group, self.now_us);
            }
            let covers = Covers::of(group, is_jms);
            commands.push(acknowledge(covers, disposition, None, receipt));
        }
        self.ask(client, commands, &awaits);
    }

    fn settle_in_transaction(&mut self, client: usize, held: &[Delivery]) {
        let transaction = TransactionId(self.name());
        let commits = self.random.chance(750_000);
        let consumer = self.consumer(client);
        let (mode, feed, is_jms) = (consumer.mode, consumer.feed, consumer.is_jms);
        // What a durable subscription gives back too often is a letter among others.
        let commits = commits || matches!(feed, Feed::Durable(_));
        let mut commands = vec![Command::Begin {
            transaction,
            receipt: None,
        }];
        let groups = match mode {
            _ if is_jms => held.chunks(held.len()),
            AcknowledgeMode::Cumulative => held.chunks(held.len()),
            AcknowledgeMode::Individual | AcknowledgeMode::Auto => held.chunks(1),
        };
        commands.extend(groups.map(|group| {
            let covers = Covers::of(group, is_jms);
            acknowledge(covers, Disposition::Accepted, Some(transaction), None)
        }));
        let messages = held.iter().map(|delivery| &*delivery.message);
        let ledger = &mut self.checkers.ledger;
        let receipt = if commits {
            let settle = ledger.settles(Some(feed), messages, true);
            ledger.promise(Promise::Settle(settle))
        } else if is_jms {
            self.consumer(client).held = held.to_vec();
            self.checkers.ledger.promise(Promise::Nothing)
        } else {
            // A consumer that aborts again and again fails.
            ledger.rejects(feed, messages);
            ledger.promise(Promise::Nothing)
        };
        commands.push(if commits {
            Command::Commit {
                transaction,
                receipt: Some(receipt),
            }
        } else {
            Command::Abort {
                transaction,
                receipt: Some(receipt),
            }
        });
        self.ask(client, commands, &[receipt]);
    }
}

/// What an acknowledgement names: the last delivery, or the first one, too.
struct Covers<'a> {
    first: Option<&'a Delivery>,
    last: &'a Delivery,
}

impl<'a> Covers<'a> {
    fn of(group: &'a [Delivery], is_jms: bool) -> Self {
        Self {
            first: group.first().filter(|_| is_jms),
            last: group.last().expect("a group has a delivery"),
        }
    }
}

fn acknowledge(
    Covers { first, last }: Covers<'_>,
    disposition: Disposition,
    transaction: Option<TransactionId>,
    receipt: Option<Receipt>,
) -> Command {
    Command::Acknowledge(Acknowledge {
        first: first.map(|first| first.delivery),
        transaction,
        receipt,
        ..Acknowledge::plain(last.subscription, last.delivery, disposition)
    })
}
