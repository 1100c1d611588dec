//! A transaction manager that keeps its word, and masters that die at any step: each branch happens
//! as a whole or not at all, as it was told.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

const MESSAGES: usize = 20;

#[derive(Debug, Clone)]
enum Action {
    /// Takes a message, and sends one.
    Work(u8),
    Prepare(u8),
    Commit(u8),
    Rollback(u8),
    /// Another consumer comes, or goes.
    Watch {
        odd: bool,
    },
    Browse,
    Seal,
    CommitEntry,
    Load,
    FailOver {
        survivors: usize,
    },
}

fn action() -> impl Strategy<Value = Action> {
    let branch = || 0..4_u8;
    prop_oneof![
        8 => branch().prop_map(Action::Work),
        4 => branch().prop_map(Action::Prepare),
        2 => branch().prop_map(Action::Commit),
        1 => branch().prop_map(Action::Rollback),
        1 => any::<bool>().prop_map(|odd| Action::Watch { odd }),
        1 => Just(Action::Browse),
        4 => Just(Action::Seal),
        4 => Just(Action::CommitEntry),
        4 => Just(Action::Load),
        1 => (0..3_usize).prop_map(|survivors| Action::FailOver { survivors }),
    ]
}

/// What the transaction manager knows of a branch.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Told {
    Nothing,
    Prepare(Receipt),
    Commit(Receipt),
    Rollback(Receipt),
}

#[derive(Debug)]
struct Work {
    told: Told,
    taken: BTreeSet<String>,
    sent: BTreeSet<String>,
    /// What comes back to the consumer if the branch is rolled back, as long as this master lives.
    kept: Vec<Delivery>,
}

struct World {
    harness: Harness,
    /// Whether its consumer is one of JMS's, who delivers again by itself.
    keeps_aborted: bool,
    /// By number. A new one gets a number that no other had.
    work: BTreeMap<u8, Work>,
    /// Which branch a number of an action means now.
    names: [u8; 4],
    next: u8,
    outstanding: Vec<Delivery>,
    sent: usize,
    gone: BTreeSet<String>,
    there: BTreeSet<String>,
}

impl World {
    fn new(keeps_aborted: bool) -> Self {
        let mut harness = Harness::connected(Limits {
            window_messages_max: 6,
            dispatched_step: 5,
            browse_page_messages: 3,
            // A branch with two sends stages them.
            staging_bytes: 500,
            ..Limits::default()
        });
        for number in 0..MESSAGES {
            let odd = (number % 2 == 1).to_string();
            let message = with_header(message("in", &number.to_string()), "odd", &odd);
            harness.send_with(A, message, |_| {});
        }
        harness.run();
        let mut world = Self {
            harness,
            keeps_aborted,
            work: BTreeMap::new(),
            names: [0, 1, 2, 3],
            next: 4,
            outstanding: Vec::new(),
            sent: 0,
            gone: BTreeSet::new(),
            there: BTreeSet::new(),
        };
        world.subscribe();
        world
    }

    fn subscribe(&mut self) {
        let keeps_aborted = self.keeps_aborted;
        self.harness.subscribe_with(B, 1, "in", |subscribe| {
            (subscribe.credit, subscribe.keeps_aborted) = (4, keeps_aborted);
        });
    }

    /// The branch, as long as it was told nothing.
    fn open(&mut self, name: u8) -> Option<u8> {
        let number = self.names[usize::from(name)];
        let is_new = !self.work.contains_key(&number);
        if is_new {
            self.harness.start(B, number);
        }
        let work = self.work.entry(number).or_insert(Work {
            told: Told::Nothing,
            taken: BTreeSet::new(),
            sent: BTreeSet::new(),
            kept: Vec::new(),
        });
        (work.told == Told::Nothing).then_some(number)
    }

    fn work(&mut self, name: u8) {
        let Some(number) = self.open(name) else {
            return;
        };
        self.sent += 1;
        let sent = format!("sent {}", self.sent);
        self.harness.send_in(B, number, "out", &sent);
        let work = self.work.get_mut(&number).unwrap();
        work.sent.insert(sent);
        if let Some(delivery) = self.outstanding.pop() {
            work.taken.insert(body(&delivery));
            self.harness.accept_in(number, &delivery);
            work.kept
                .extend(Some(delivery).filter(|_| self.keeps_aborted));
        }
    }

    fn prepare(&mut self, name: u8) {
        let number = self.names[usize::from(name)];
        let work = self.work.get_mut(&number);
        if let Some(work) = work.filter(|work| work.told == Told::Nothing) {
            work.told = Told::Prepare(self.harness.xa(B, number, XaStep::Prepare));
        }
        if self.harness.waiting.contains_key(&B) {
            // It waits for the release of a staged commit, which a new master resumes on a tick.
            self.harness.tick(self.harness.now_ms);
            self.harness.run();
        }
    }

    /// Only what is known to be prepared is committed.
    fn decide(&mut self, name: u8, is_commit: bool) {
        let number = self.names[usize::from(name)];
        let Some(work) = self.work.get_mut(&number) else {
            return;
        };
        let is_prepared = match work.told {
            Told::Prepare(receipt) => self.harness.has_receipt(receipt),
            Told::Nothing => false,
            Told::Commit(_) | Told::Rollback(_) => return,
        };
        if is_commit && is_prepared {
            work.told = Told::Commit(self.harness.xa(C, number, COMMIT));
        } else if !is_commit {
            work.told = Told::Rollback(self.harness.xa(C, number, XaStep::Rollback));
            self.outstanding.append(&mut work.kept);
        }
        if matches!(work.told, Told::Commit(_) | Told::Rollback(_)) {
            self.names[usize::from(name)] = self.next;
            self.next += 1;
        }
    }

    fn fail_over(&mut self, survivors: usize) {
        self.look();
        self.harness.fail_over(survivors);
        self.harness.connect_all();
        self.outstanding.clear();
        for work in self.work.values_mut() {
            work.kept.clear();
        }
        let recovered = self.harness.recover(C);
        for (number, work) in &mut self.work {
            let is_there = recovered.contains(&xid(*number));
            let is_done = |receipt| self.harness.has_receipt(receipt);
            match work.told {
                Told::Prepare(receipt) if is_done(receipt) => assert!(is_there, "{number} is lost"),
                Told::Nothing => assert!(!is_there),
                Told::Commit(receipt) if is_there => {
                    assert!(!is_done(receipt), "{number} is back");
                    work.told = Told::Commit(self.harness.xa(C, *number, COMMIT));
                }
                // Who did not hear that it is prepared gives it up.
                Told::Prepare(receipt) | Told::Rollback(receipt) if is_there => {
                    assert!(!is_done(receipt), "{number} is back");
                    work.told = Told::Rollback(self.harness.xa(C, *number, XaStep::Rollback));
                }
                Told::Prepare(_) | Told::Commit(_) | Told::Rollback(_) => {}
            }
        }
        // Nothing is left of these.
        self.work.retain(|number, work| match work.told {
            Told::Nothing => false,
            Told::Prepare(_) => recovered.contains(&xid(*number)),
            Told::Commit(_) | Told::Rollback(_) => true,
        });
        for name in &mut self.names {
            if !self.work.contains_key(name) {
                *name = self.next;
                self.next += 1;
            }
        }
        self.subscribe();
    }

    /// Nobody sees what a prepared branch has.
    fn look(&mut self) {
        assert_eq!(self.harness.refusals, []);
        for delivery in self.harness.delivered() {
            let body = body(&delivery);
            let has = |work: &Work| {
                let is_prepared = matches!(work.told, Told::Prepare(_) | Told::Commit(_));
                is_prepared && work.taken.contains(&body)
            };
            // A browser may have read it before.
            let is_browser = delivery.subscription.0 == 3;
            assert!(
                is_browser || !self.work.values().any(has),
                "{body} was taken"
            );
            match delivery.subscription.0 {
                1 => self.outstanding.push(delivery),
                _ if is_browser => self.harness.written(&delivery),
                _ => {}
            }
        }
    }

    fn act(&mut self, action: &Action) {
        match *action {
            Action::Work(name) => self.work(name),
            Action::Prepare(name) => self.prepare(name),
            Action::Commit(name) => self.decide(name, true),
            Action::Rollback(name) => self.decide(name, false),
            Action::Watch { odd } => {
                self.harness.step(A, Command::Disconnect);
                self.harness.connect(A, None);
                self.harness.subscribe_with(A, 2, "in", |subscribe| {
                    subscribe.credit = 2;
                    subscribe.selector = Some(format!("odd = '{odd}'"));
                });
            }
            Action::Browse => {
                self.harness.step(A, Command::Disconnect);
                self.harness.connect(A, None);
                self.harness.subscribe_with(A, 3, "in", |subscribe| {
                    subscribe.browse = true;
                    subscribe.mode = crate::AcknowledgeMode::Auto;
                });
            }
            Action::Seal => drop(self.harness.seal()),
            Action::CommitEntry => drop(self.harness.commit_one()),
            Action::Load => drop(self.harness.load_one()),
            Action::FailOver { survivors } => self.fail_over(survivors),
        }
        self.look();
    }

    /// Everything ends as it was told; what was told nothing is given up.
    fn judge(&mut self) {
        self.harness.run();
        self.look();
        for (number, work) in std::mem::take(&mut self.work) {
            let is_commit = match work.told {
                Told::Prepare(_) => number % 2 == 0,
                Told::Commit(_) => true,
                Told::Nothing | Told::Rollback(_) => false,
            };
            if matches!(work.told, Told::Nothing | Told::Prepare(_)) {
                let step = if is_commit { COMMIT } else { XaStep::Rollback };
                self.harness.xa(C, number, step);
            }
            if is_commit {
                self.gone.extend(work.taken);
                self.there.extend(work.sent);
            }
        }
        self.harness.run();
        self.harness.fail_over(0);
        self.harness.connect_all();
        assert_eq!(self.harness.recover(A), []);
        assert_eq!(self.harness.refusals, []);
        assert_eq!(
            (self.harness.stored(b'x'), self.harness.stored(b'X')),
            (0, 0)
        );
        let mut left = Vec::new();
        for queue in ["in", "out", "ActiveMQ.DLQ"] {
            self.harness
                .subscribe_with(A, 1, queue, |subscribe| subscribe.credit = 1_000);
            self.harness.run();
            left.extend(self.harness.bodies());
            self.harness.unsubscribe(A, 1);
        }
        let mut expected: Vec<String> = (0..MESSAGES).map(|number| number.to_string()).collect();
        expected.retain(|body| !self.gone.contains(body));
        expected.extend(self.there.iter().cloned());
        left.sort_unstable();
        expected.sort_unstable();
        assert_eq!(left, expected);
        assert_eq!(self.harness.broker.memory.transactions, 0);
    }
}

proptest! {
    #[test]
    fn a_branch_happens_as_it_was_told(
        actions in prop::collection::vec(action(), 1..120),
        keeps_aborted: bool,
    ) {
        let mut world = World::new(keeps_aborted);
        for action in &actions {
            world.act(action);
        }
        world.judge();
    }
}
