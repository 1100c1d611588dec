//! The clients and the operator of a run. A sends, and C decides the prepared branches.

use std::collections::BTreeMap;

use super::checks::{Checks, number};
use super::{Action, CONSUMERS, Draft, Order, Scope, Setup, Terms};
use crate::broker::tests::harness::*;
use crate::broker::tests::operate::operation;
use crate::{
    AcknowledgeMode, Command, ConnectionId, Credit, Delivery, Disposition, GroupDispatch, Limits,
    Operation, Permissions, Policies, Receipt, Settings, SubscriptionId, TransactionId, XaStep,
    Xid,
};

pub(super) const QUEUE: &str = "/queue/orders.new";
/// The operator moves messages here. Only wildcard consumers read it.
pub(super) const TARGET: &str = "/queue/orders.moved";
const WILDCARD: &str = "/queue/orders.*";
const LETTERS: &str = "/queue/ActiveMQ.DLQ";

const LOCAL: u64 = 1;
const BRANCH: u64 = 2;

/// More than it takes to empty the queues.
const ROUNDS_MAX: usize = 2_000;

#[derive(Debug)]
pub(super) struct Consumer {
    pub(super) connection: ConnectionId,
    pub(super) terms: Terms,
    pub(super) outstanding: Vec<Delivery>,
    /// The deliveries in its open local transaction.
    pub(super) transacted: Vec<Delivery>,
    pub(super) is_pulling: bool,
}

#[derive(Debug)]
pub(super) struct Branch {
    pub(super) deliveries: Vec<Delivery>,
    pub(super) is_open: bool,
    /// The receipt of its prepare, or `None` after a new master has listed it.
    prepare: Option<Receipt>,
}

pub(super) struct World {
    pub(super) harness: Harness,
    pub(super) setup: Setup,
    pub(super) consumers: [Option<Consumer>; CONSUMERS],
    pub(super) branches: BTreeMap<Xid, Branch>,
    pub(super) checks: Checks,
    pub(super) is_ordered: bool,
    /// The last number that was given to a message, a connection or a branch.
    serial: u64,
}

fn policies(setup: Setup, is_ordered: bool) -> Policies {
    Policies::for_all(&Settings {
        group_dispatch: is_ordered.then_some(GroupDispatch::Ordered),
        prioritized: Some(setup.is_prioritized),
        redeliveries_max: Some(2),
        redelivery_delay_ms: Some(setup.delay_ms),
        ..Settings::default()
    })
}

fn selector(odd: bool) -> String {
    format!("odd = '{odd}'")
}

impl World {
    pub(super) fn new(setup: Setup) -> Self {
        let usual = Limits::default();
        let mut limits = Limits {
            window_messages_max: setup.window,
            failed_max: setup.failed_max,
            ordered_messages_max: setup.ordered_max,
            dispatched_step: 5,
            sweep_page_messages: 4,
            expiry_interval_ms: 100,
            policies: policies(setup, true),
            ..usual
        };
        if setup.is_memory_short {
            limits.windows_bytes_max = 2_000;
        }
        if setup.spills {
            limits.volatile_queue_bytes_max = 2_000;
        }
        if setup.stages {
            limits.staging_bytes = 500;
        }
        Self {
            harness: Harness::connected(limits),
            setup,
            consumers: Default::default(),
            branches: BTreeMap::new(),
            checks: Checks::default(),
            is_ordered: true,
            serial: 10,
        }
    }

    pub(super) fn play(mut self, actions: &[Action]) {
        for action in actions {
            self.act(action);
        }
        self.drain();
        self.check_end();
    }

    fn act(&mut self, action: &Action) {
        match *action {
            Action::Send(ref drafts, scope) => self.send(drafts, scope),
            Action::Subscribe(slot, terms) => self.subscribe(slot, terms),
            Action::Unsubscribe(slot) => self.leave(slot, Command::Disconnect),
            Action::Crash(slot) => self.leave(slot, Command::Lost),
            Action::Pull(slot) => self.pull(slot),
            Action::Settle(slot, index, disposition, scope) => {
                self.settle(slot, index, disposition, scope);
            }
            Action::End(slot, commits) => self.end_local(slot, commits),
            Action::Decide(index, commits) => self.decide(index, commits),
            Action::Operate(ref order, odd) => self.operate(order, odd),
            Action::SetOrdered(is_ordered) => self.set_ordered(is_ordered),
            Action::Tick(ms) => self.harness.tick(self.harness.now_ms + ms),
            Action::Seal => drop(self.harness.seal()),
            Action::CommitEntry => drop(self.harness.commit_one()),
            Action::Load => drop(self.harness.load_one()),
            Action::Run => self.run(),
            Action::Rest => {
                self.rest();
                self.check_progress();
            }
            Action::FailOver(survivors) => self.fail_over(survivors),
        }
        self.check_deliveries();
    }

    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    fn run(&mut self) {
        self.check_deliveries();
        while self.harness.seal() || self.harness.commit_one() || self.harness.load_one() {
            self.check_deliveries();
        }
    }

    /// Lets all delays end. Each tick reads only one page of those that are parked in the store.
    fn rest(&mut self) {
        for _ in 0..4 {
            self.run();
            self.harness.tick(self.harness.now_ms + 101);
        }
        self.run();
    }

    /// Runs `work` with the number of its transaction. A branch is prepared afterwards, and a local one stays open.
    fn within(
        &mut self,
        (connection, scope): (ConnectionId, Scope),
        deliveries: Vec<Delivery>,
        work: impl FnOnce(&mut Self, Option<u64>),
    ) {
        if scope != Scope::Branch {
            return work(self, (scope == Scope::Local).then_some(LOCAL));
        }
        let xid = Xid::new(1, &self.next_serial().to_be_bytes(), b"").unwrap();
        let id = TransactionId(BRANCH);
        self.harness
            .xa_step(connection, xid.clone(), XaStep::Start(id));
        work(self, Some(BRANCH));
        self.harness
            .xa_step(connection, xid.clone(), XaStep::End(id));
        let receipt = self
            .harness
            .xa_step(connection, xid.clone(), XaStep::Prepare);
        let branch = Branch {
            deliveries,
            is_open: true,
            prepare: Some(receipt),
        };
        self.branches.insert(xid, branch);
    }

    fn send(&mut self, drafts: &[Draft], scope: Scope) {
        if scope == Scope::Local {
            self.harness.begin(A, LOCAL);
        }
        self.within((A, scope), Vec::new(), |world, transaction| {
            for draft in drafts {
                world.send_one(*draft, transaction);
            }
        });
        if scope == Scope::Local {
            self.harness.commit_transaction(A, LOCAL);
        }
    }

    fn send_one(&mut self, draft: Draft, transaction: Option<u64>) {
        let number = self.next_serial();
        let odd = (number % 2 == 1).to_string();
        let mut message = with_header(message(QUEUE, &number.to_string()), "odd", &odd);
        if let Some(group) = draft.group {
            let name = format!("g{}", group % self.setup.groups);
            message = with_header(message, "JMSXGroupID", &name);
        }
        message.persistent = !(draft.is_volatile && self.setup.has_volatile);
        message.priority = draft.priority;
        if draft.expires {
            message.expires_ms = self.harness.now_ms + 250;
        }
        let receipt = self.harness.send_with(A, message.clone(), |send| {
            send.transaction = transaction.map(TransactionId);
        });
        self.checks
            .sent(&message, transaction.is_none().then_some(receipt));
        self.check_deliveries();
    }

    fn subscribe(&mut self, slot: usize, terms: Terms) {
        if self.consumers[slot].is_some() {
            return;
        }
        let connection = ConnectionId(self.next_serial());
        self.consumers[slot] = Some(Consumer {
            connection,
            terms,
            outstanding: Vec::new(),
            transacted: Vec::new(),
            is_pulling: false,
        });
        if terms.is_exclusive {
            self.checks.release_all_groups();
        }
        let destination = if terms.is_wildcard { WILDCARD } else { QUEUE };
        self.harness.connect(connection, None);
        self.harness
            .subscribe_with(connection, 1, destination, |it| {
                (it.mode, it.credit, it.priority) = (terms.mode, terms.credit, terms.priority);
                (it.exclusive, it.keeps_aborted) = (terms.is_exclusive, terms.keeps_aborted);
                it.selector = terms.odd.map(selector);
            });
    }

    fn leave(&mut self, slot: usize, how: Command) {
        if let Some(consumer) = self.consumers[slot].take() {
            self.checks.has_crash |= how == Command::Lost;
            self.checks.release_groups(consumer.connection);
            self.harness.step(consumer.connection, how);
            self.check_deliveries();
        }
    }

    fn leave_all(&mut self) {
        for slot in 0..CONSUMERS {
            self.leave(slot, Command::Disconnect);
        }
    }

    fn pull(&mut self, slot: usize) {
        if let Some(consumer) = self.consumers[slot]
            .as_mut()
            .filter(|it| it.terms.credit == 0)
        {
            consumer.is_pulling = true;
            let pull = Command::Credit {
                subscription: SubscriptionId(1),
                credit: Credit::Deliveries(1),
                drained: None,
            };
            self.harness.step(consumer.connection, pull);
        }
    }

    /// The first consumer from this slot on that has a delivery settles one.
    fn settle(&mut self, slot: usize, index: usize, disposition: Disposition, scope: Scope) {
        let is_busy = |it: &Consumer| !it.outstanding.is_empty();
        let mut slots = (slot..slot + CONSUMERS).map(|it| it % CONSUMERS);
        let slot = slots.find(|it| self.consumers[*it].as_ref().is_some_and(is_busy));
        let Some(consumer) = slot.and_then(|it| self.consumers[it].as_mut()) else {
            return;
        };
        let (connection, mode) = (consumer.connection, consumer.terms.mode);
        let index = index % consumer.outstanding.len();
        let first = if mode == AcknowledgeMode::Individual {
            index
        } else {
            0
        };
        let taken: Vec<Delivery> = consumer.outstanding.drain(first..=index).collect();
        let last = taken[index - first].clone();
        self.checks.settled(
            &taken,
            disposition == Disposition::Accepted && scope == Scope::Plain,
        );
        if mode == AcknowledgeMode::Auto {
            for delivery in &taken {
                self.checks.keep_group(delivery);
            }
            return self.harness.written(&last);
        }
        self.checks.release_groups(connection);
        if scope == Scope::Plain && disposition == Disposition::Accepted {
            self.checks.keep_group(&last);
        }
        if scope == Scope::Local {
            if consumer.transacted.is_empty() {
                self.harness.begin(connection, LOCAL);
            }
            consumer.transacted.extend(taken.clone());
        }
        self.within((connection, scope), taken, |world, transaction| {
            world
                .harness
                .settle_delivery(&last, disposition, transaction);
            world.check_deliveries();
        });
    }

    fn end_local(&mut self, slot: usize, commits: bool) {
        let consumer = self.consumers[slot].as_mut();
        let Some(consumer) = consumer.filter(|it| !it.transacted.is_empty()) else {
            return;
        };
        let (connection, taken) = (
            consumer.connection,
            std::mem::take(&mut consumer.transacted),
        );
        self.end_transaction(taken, commits);
        if commits {
            self.harness.commit_transaction(connection, LOCAL);
        } else {
            self.harness.abort(connection, LOCAL);
        }
    }

    fn decide(&mut self, index: usize, commits: bool) {
        let harness = &self.harness;
        let mut prepared: Vec<_> = self.branches.iter_mut().collect();
        prepared
            .retain(|(_, it)| it.is_open && it.prepare.is_none_or(|it| harness.has_receipt(it)));
        if prepared.is_empty() {
            return;
        }
        let (xid, branch) = prepared.swap_remove(index % prepared.len());
        branch.is_open = false;
        let (xid, taken) = (xid.clone(), branch.deliveries.clone());
        self.end_transaction(taken, commits);
        let commit = XaStep::Commit { one_phase: false };
        let step = if commits { commit } else { XaStep::Rollback };
        self.harness.xa_step(C, xid, step);
    }

    /// A consumer that keeps aborted deliveries has them again after a rollback.
    fn end_transaction(&mut self, taken: Vec<Delivery>, commits: bool) {
        for delivery in taken {
            self.checks.release_groups(delivery.connection);
            self.checks.release_group_of(&delivery);
            let mut consumers = self.consumers.iter_mut().flatten();
            let consumer = consumers.find(|it| it.connection == delivery.connection);
            if let Some(consumer) = consumer.filter(|it| it.terms.keeps_aborted && !commits) {
                consumer.outstanding.push(delivery);
                consumer.outstanding.sort_by_key(|it| it.delivery);
            }
        }
    }

    fn operate(&mut self, order: &Order, odd: Option<bool>) {
        if *order == Order::Forget {
            self.leave_all();
        }
        if matches!(order, Order::Delete | Order::Forget) {
            self.checks
                .may_be_deleted(odd.filter(|_| *order == Order::Delete));
        }
        let queue = if *order == Order::Retry {
            LETTERS
        } else {
            QUEUE
        };
        self.harness.operate(&Operation {
            queue: queue.to_owned(),
            selector: odd.map(selector).unwrap_or_default(),
            ..operation(order.clone())
        });
    }

    fn set_ordered(&mut self, is_ordered: bool) {
        if std::mem::replace(&mut self.is_ordered, is_ordered) == is_ordered {
            return;
        }
        self.checks.restart_order();
        let (policies, harness) = (policies(self.setup, is_ordered), &mut self.harness);
        harness.limits.policies = policies.clone();
        let mut effects = Vec::new();
        let broker = &mut harness.broker;
        broker.reconfigure(
            policies,
            Permissions::default(),
            harness.now_ms,
            &mut effects,
        );
        harness.take(effects);
    }

    fn fail_over(&mut self, survivors: usize) {
        self.harness.fail_over(survivors);
        self.harness.connect_all();
        self.consumers = Default::default();
        self.checks.fail_over();
        let recovered = self.harness.recover(C);
        self.branches.retain(|xid, _| recovered.contains(xid));
        for branch in self.branches.values_mut() {
            (branch.is_open, branch.prepare) = (true, None);
        }
    }

    /// The consumers of the run are replaced by two that select, or by one that does not. They empty the queues.
    fn drain(&mut self) {
        self.leave_all();
        self.rest();
        self.operate(&Order::Resume, None);
        let selectors = match self.serial % 2 {
            0 => vec![None],
            _ => vec![Some(true), Some(false)],
        };
        for (slot, odd) in selectors.into_iter().enumerate() {
            let terms = Terms {
                odd,
                is_wildcard: true,
                ..Terms::PLAIN
            };
            self.subscribe(slot, terms);
        }
        for _ in 0..ROUNDS_MAX {
            self.run();
            let mut consumers = self.consumers.iter().flatten();
            if consumers.any(|it| !it.outstanding.is_empty()) {
                self.settle(0, 0, Disposition::Accepted, Scope::Plain);
            } else if self.branches.values().any(|it| it.is_open) {
                self.act(&Action::Decide(0, true));
                self.rest();
            } else if self.is_drained() {
                self.leave_all();
                self.harness.operate(&Operation {
                    queue: LETTERS.to_owned(),
                    ..operation(Order::Forget)
                });
                return;
            } else {
                self.rest();
            }
        }
        let left: Vec<u64> = self.stored().map(|(_, it)| number(&it)).collect();
        panic!("the queues do not drain, and the store has {left:?}");
    }

    fn is_drained(&self) -> bool {
        let mut all = self.harness.broker.destinations().into_iter();
        self.harness.waiting.is_empty()
            && all.all(|it| it.depth == 0 || LETTERS.ends_with(&*it.name))
    }
}
