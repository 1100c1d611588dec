//! How destinations share the store: default limits, charges for dead letters and schedules, and budgets.

use prost::Message as _;
use replicamq_proto::store::v1::Message;

use super::harness::*;
use super::operate::operation;
use crate::admin::Destination;
use crate::keyspace::{account, queue};
use crate::quota::TotalLimit;
use crate::{
    Action, Address, Command, ConnectionId, DestinationKind, Disposition, Limits, Operation,
    Pattern, Policies, Repeat, Rule, Schedule, Settings, TransactionId,
};

const STORE: u64 = 1 << 20;
const LETTERS: &str = "ActiveMQ.DLQ";

pub(super) fn small_store() -> Limits {
    Limits {
        store_bytes_max: STORE,
        ..Limits::default()
    }
}

/// A budget for the queues and topics under `team.`.
pub(super) fn budget(bytes_max: u64, settings: &Settings) -> Policies {
    let scope = "team".to_owned();
    let rule = |kind| Rule {
        kind,
        pattern: Pattern::parse("team.>").unwrap(),
        settings: Settings {
            total_bytes_max: Some(TotalLimit {
                bytes_max,
                scope: scope.clone(),
            }),
            ..settings.clone()
        },
    };
    Policies::new(
        [DestinationKind::Queue, DestinationKind::Topic]
            .map(rule)
            .to_vec(),
    )
}

fn team(settings: &Settings) -> Harness {
    Harness::connected(Limits {
        policies: budget(100_000, settings),
        ..Limits::default()
    })
}

fn sized(to: &str, bytes: usize) -> Message {
    message(to, &"x".repeat(bytes))
}

/// It becomes a dead letter when it arrives.
fn expired(to: &str) -> Message {
    Message {
        expires_ms: 1,
        ..sized(to, 10_000)
    }
}

fn after(delay_ms: u64) -> Schedule {
    Schedule {
        delay_ms,
        ..Schedule::default()
    }
}

impl Harness {
    /// Sends on a new connection until it blocks. Returns the connection and the limit's description.
    pub(super) fn fill(
        &mut self,
        message: &Message,
        schedule: Option<&Schedule>,
    ) -> (ConnectionId, String) {
        let connection = ConnectionId(100 + self.receipt().0);
        self.connect(connection, None);
        for _ in 0..2_000 {
            self.send_with(connection, message.clone(), |send| {
                send.schedule = schedule.cloned();
            });
            self.run();
            if let Some(waiting) = self
                .broker
                .waiting()
                .iter()
                .find(|it| it.connection == connection)
            {
                return (connection, waiting.reason.to_string());
            }
        }
        panic!("nothing limits sends to {}", message.destination)
    }

    pub(super) fn accepts(&mut self, to: &str) -> bool {
        let connection = ConnectionId(100 + self.receipt().0);
        self.connect(connection, None);
        let receipt = self.send(connection, to, "x");
        self.run();
        self.step(connection, Command::Disconnect);
        self.has_receipt(receipt)
    }

    fn advance(&mut self, ms: u64) {
        self.tick(self.now_ms + ms);
        self.run();
    }

    fn charged(&self, kind: DestinationKind, name: &str) -> u64 {
        self.broker.flow.ledger.charged(Address { kind, name })
    }

    pub(super) fn budget_used(&self) -> u64 {
        let budgets = &self.broker.flow.ledger.budgets;
        budgets.get(budgets.ids().next().unwrap()).unwrap().used()
    }

    fn apply_to(&mut self, queue: &str, action: Action) {
        self.operate(&Operation {
            queue: queue.to_owned(),
            ..operation(action)
        });
        self.run();
    }

    fn consume_all(&mut self) -> usize {
        let mut count = 0;
        self.run();
        while let Some(delivery) = self.deliveries.pop_front() {
            self.accept(&delivery);
            self.run();
            count += 1;
        }
        count
    }
}

#[test]
fn unread_queues_block_only_their_own_producers() {
    for (count, bytes) in [
        (2, 5_000),
        (10, 5_000),
        (100, 2_000),
        (10, 100_000),
        (100, 30_000),
    ] {
        let mut harness = Harness::connected(small_store());
        for number in 0..count {
            let (_, limit) = harness.fill(&sized(&format!("unread.{number}"), bytes), None);
            assert!(
                limit.contains(&format!("/queue/unread.{number}")),
                "{limit}"
            );
        }
        let first = harness.status(DestinationKind::Queue, "unread.0").bytes;
        assert!(first >= STORE / 4 * 3, "{first}");
        harness.subscribe(C, 1, "read");
        for _ in 0..3 {
            assert!(
                harness.accepts("read"),
                "{count} queues with messages of {bytes} bytes"
            );
            assert_eq!(harness.consume_all(), 1);
        }
    }
}

#[test]
fn a_producer_continues_when_another_queue_frees_space() {
    let mut harness = Harness::connected(small_store());
    harness.fill(&sized("a", 20_000), None);
    let (second, _) = harness.fill(&sized("b", 20_000), None);
    assert_eq!(harness.status(DestinationKind::Queue, "b").waiting, 1);
    harness.apply_to("a", Action::Delete);
    harness.advance(1_000);
    assert!(!harness.waiting.contains_key(&second));
}

#[test]
fn a_large_send_waits_until_its_queue_has_a_consumer() {
    let mut harness = Harness::connected(small_store());
    harness.fill(&sized("a", 20_000), None);
    let receipt = harness.send_with(B, sized("b", 300_000), |_| {});
    harness.advance(1_000);
    assert!(!harness.has_receipt(receipt) && harness.accepts("c"));
    harness.subscribe(C, 1, "b");
    harness.advance(1_000);
    assert!(harness.has_receipt(receipt));
}

#[test]
fn the_limit_follows_the_free_space_of_a_smaller_disk() {
    let mut harness = Harness::connected(small_store());
    harness.broker.set_disk_headroom(100_000);
    harness.fill(&sized("a", 5_000), None);
    assert!((75_000..81_000).contains(&harness.broker.stored_bytes()));
    harness.broker.set_disk_headroom(STORE);
    harness.advance(1_000);
    assert!(harness.waiting.is_empty());
}

#[test]
fn dead_letters_block_only_their_origin_until_they_are_removed() {
    for action in [
        None,
        Some(Action::Delete),
        Some(Action::Forget),
        Some(Action::Move { to: "r".to_owned() }),
    ] {
        let mut harness = Harness::connected(small_store());
        let (_, limit) = harness.fill(&expired("q"), None);
        assert!(
            limit.contains("dead letters and scheduled messages of /queue/q"),
            "{limit}"
        );
        harness.apply_to("q", Action::Forget);
        harness.restart();
        assert!(!harness.accepts("q") && harness.accepts("other"));
        if let Some(action) = action {
            harness.apply_to(LETTERS, action);
        } else {
            harness.subscribe(C, 1, LETTERS);
            harness.consume_all();
        }
        assert!(harness.accepts("q"));
        assert_eq!(harness.stored(account::KIND), 0);
    }
}

#[test]
fn dead_letters_do_not_count_towards_an_explicit_limit() {
    let mut harness = Harness::connected(Limits {
        store_bytes_max: STORE,
        ..limited(&Settings {
            queue_bytes_max: Some(1_000),
            ..Settings::default()
        })
    });
    harness.fill(&expired("q"), None);
    assert!((STORE / 4 * 3..STORE).contains(&harness.charged(DestinationKind::Queue, "q")));
}

#[test]
fn the_rejections_of_a_durable_subscription_are_charged_to_its_topic() {
    let mut harness = Harness::connected(small_store());
    harness.connect_durable("/topic/t");
    harness.send(B, "/topic/t", "x");
    harness.run();
    let delivery = harness.delivered().remove(0);
    harness.settle_delivery(&delivery, Disposition::Poisoned, None);
    harness.run();
    let letters = harness.status(DestinationKind::Queue, LETTERS).bytes;
    assert!(letters > 0 && harness.charged(DestinationKind::Topic, "t") == letters);
}

#[test]
fn a_transaction_may_return_dead_letters_to_an_origin_that_they_block() {
    let mut harness = Harness::connected(small_store());
    harness.fill(&expired("q"), None);
    harness.subscribe_with(C, 1, LETTERS, |it| it.credit = 1);
    harness.run();
    let (letter, transaction) = (harness.delivered().remove(0), Some(TransactionId(1)));
    harness.begin(C, 1);
    harness.settle_delivery(&letter, Disposition::Accepted, Some(1));
    harness.send_with(C, sized("q", 9_000), |it| it.transaction = transaction);
    let commit = harness.commit_transaction(C, 1);
    harness.run();
    assert!(harness.has_receipt(commit));
}

#[test]
fn charges_are_dropped_after_an_earlier_release_rewrote_their_queue() {
    let mut harness = Harness::connected(small_store());
    harness.fill(&expired("q"), None);
    for (_, value) in harness
        .store
        .iter_mut()
        .filter(|(key, _)| key[0] == queue::KIND)
    {
        let mut record = queue::Record::decode(value.clone()).unwrap();
        record.charged_bytes = 0;
        *value = record.encode_to_vec().into();
    }
    harness.restart();
    assert!(harness.accepts("q"));
    assert_eq!(harness.stored(account::KIND), 0);
    harness.send_with(A, expired("q"), |_| {});
    let charged = harness.charged(DestinationKind::Queue, "q");
    harness.subscribe_with(C, 1, LETTERS, |it| it.credit = 1);
    harness.run();
    let old = harness.delivered().remove(0);
    harness.accept(&old);
    assert!(charged > 0 && harness.charged(DestinationKind::Queue, "q") == charged);
}

#[test]
fn scheduled_messages_block_only_their_target_and_are_delivered_when_due() {
    let mut harness = Harness::connected(small_store());
    let (_, limit) = harness.fill(&sized("q", 10_000), Some(&after(5_000)));
    assert!(limit.contains("scheduled messages of /queue/q"), "{limit}");
    harness.restart();
    assert!(!harness.accepts("q"));
    harness.begin(B, 1);
    harness.send_with(B, message("q", "x"), |it| {
        (it.transaction, it.schedule) = (Some(TransactionId(1)), Some(after(5_000)));
    });
    let commit = harness.commit_transaction(B, 1);
    harness.fill(&sized("other", 10_000), None);
    assert!(!harness.has_receipt(commit) && harness.accepts("third"));
    harness.step(B, Command::Disconnect);
    let scheduled = harness.stored(b's') as u64;
    harness.advance(6_000);
    assert_eq!(
        (harness.depth("q"), harness.stored(account::KIND)),
        (scheduled, 0)
    );
}

#[test]
fn a_repeating_job_stops_at_the_limit_of_an_unread_queue() {
    let mut harness = team(&Settings::default());
    let schedule = Schedule {
        period_ms: 1_000,
        repeat: Repeat::Forever,
        ..Schedule::default()
    };
    harness.send_with(A, sized("team.q", 10_000), |it| {
        it.schedule = Some(schedule);
    });
    for _ in 0..30 {
        harness.advance(1_000);
    }
    assert_eq!(harness.depth("team.q"), 9);
    assert_eq!(harness.budget_used(), harness.broker.stored_bytes());
}

#[test]
fn a_budget_counts_each_stored_byte_of_its_destinations_once() {
    for letters in [LETTERS, "team.DLQ"] {
        let mut harness = team(&Settings {
            dead_letter_queue: Some(crate::DeadLetterQueue::named(letters)),
            ..Settings::default()
        });
        harness.connect_durable("/topic/team.t");
        harness.send_with(B, sized("/topic/team.t", 20_000), |_| {});
        harness.send_with(B, sized("team.later", 15_000), |it| {
            it.schedule = Some(after(5_000));
        });
        harness.send_with(B, expired("team.a"), |_| {});
        let (_, limit) = harness.fill(&sized("team.b", 10_000), None);
        assert!(limit.contains("total_bytes_max"), "{limit}");
        let used = harness.broker.stored_bytes();
        assert_eq!(harness.budget_used(), used);
        harness.restart();
        assert_eq!(harness.budget_used(), used);
        assert!(!harness.accepts("team.c") && harness.accepts("other"));

        let (kind, name) = (DestinationKind::Queue, "team.b".to_owned());
        let limits = harness
            .broker
            .effective(&Destination { kind, name })
            .unwrap()
            .limits;
        let largest = limits[0]
            .largest
            .iter()
            .map(|it| (&*it.destination, it.is_charged));
        assert!(largest.eq([
            ("/queue/team.b", false),
            ("/topic/team.t", false),
            ("/queue/team.later", true)
        ]));
        assert_eq!(harness.broker.totals().filled_limits, limits);

        let blocked = harness.send(B, "team.c", "x");
        harness.apply_to("team.b", Action::Delete);
        assert!(harness.has_receipt(blocked));
        harness.apply_to(letters, Action::Delete);
        harness.apply_to("other", Action::Delete);
        assert_eq!(harness.budget_used(), harness.broker.stored_bytes());
    }
}

#[test]
fn a_reload_applies_a_budget_to_what_is_already_stored() {
    let mut harness = Harness::connected(Limits::default());
    harness.send_with(A, expired("team.a"), |_| {});
    harness.send_with(A, sized("team.b", 10_000), |_| {});
    let reload = |harness: &mut Harness, bytes_max| {
        let (policies, mut effects) = (budget(bytes_max, &Settings::default()), Vec::new());
        let permissions = harness.limits.permissions.clone();
        harness
            .broker
            .reconfigure(policies, permissions, harness.now_ms, &mut effects);
        harness.take(effects);
        harness.run();
    };
    reload(&mut harness, 20_000);
    let blocked = harness.send(B, "team.c", "x");
    harness.run();
    assert!(!harness.has_receipt(blocked));
    reload(&mut harness, 30_000);
    assert!(harness.has_receipt(blocked));
}

#[test]
fn a_worker_whose_input_fills_the_budget_can_send_its_results() {
    let mut harness = team(&Settings::default());
    harness.fill(&sized("team.jobs", 10_000), None);
    harness.subscribe(C, 1, "team.results");
    let results = [(); 2].map(|()| harness.send(B, "team.results", "x"));
    harness.run();
    assert_eq!(results.map(|it| harness.has_receipt(it)), [true, false]);
    assert_eq!(harness.consume_all(), 2);
    harness.fill(&expired("team.results"), None);
    assert!(harness.budget_used() < 130_000);
}

#[test]
fn the_destinations_of_a_full_budget_take_turns() {
    let mut harness = team(&Settings::default());
    let (busy, _) = harness.fill(&sized("team.busy", 10_000), None);
    for _ in 0..20 {
        harness.send_with(busy, sized("team.busy", 10_000), |_| {});
    }
    let other = harness.send(B, "/topic/team.t", "x");
    harness.subscribe_with(C, 1, "team.busy", |it| it.credit = 1);
    for _ in 0..2 {
        harness.run();
        let delivery = harness.delivered().remove(0);
        harness.accept(&delivery);
    }
    assert!(harness.has_receipt(other));
}

#[test]
fn a_full_queue_of_small_messages_does_not_fill_the_store_by_expiring() {
    let mut harness = Harness::connected(Limits {
        store_bytes_max: 100_000,
        ..Limits::default()
    });
    let mut mortal = message("q", "x");
    mortal.expires_ms = 1_800_000_000_000;
    let (producer, _) = harness.fill(&mortal, None);
    harness.step(producer, Command::Disconnect);
    let depth = harness.depth("q");
    harness.advance(mortal.expires_ms);
    harness.subscribe(C, 1, "q");
    harness.run();
    assert_eq!(harness.depth(LETTERS), depth);
    assert!(harness.accepts("other"));
}
