//! Consumers who say how much they want, and ask whether there is more.

use super::harness::*;
use super::operate::operation;
use crate::{
    Action, Command, ConnectionId, Credit, Delivery, Limits, Operation, Policies, Receipt, Refusal,
    Settings, SubscriptionId,
};

mod random;

impl Harness {
    fn credit(&mut self, connection: ConnectionId, number: u64, credit: u32) {
        let command = Command::Credit {
            subscription: SubscriptionId(number),
            credit: Credit::Outstanding(credit),
            drained: None,
        };
        self.step(connection, command);
    }

    /// It wants so many more, and is told when there is nothing.
    fn drain(&mut self, connection: ConnectionId, number: u64, credit: u32) -> Receipt {
        let receipt = self.receipt();
        let command = Command::Credit {
            subscription: SubscriptionId(number),
            credit: Credit::Deliveries(credit),
            drained: Some(receipt),
        };
        self.step(connection, command);
        receipt
    }

    /// Its application has the deliveries up to this one.
    pub(super) fn hand_over(&mut self, last: &Delivery, credit: u32) {
        let command = Command::Credit {
            subscription: last.subscription,
            credit: Credit::Ahead(last.delivery, credit),
            drained: None,
        };
        self.step(last.connection, command);
    }

    /// A consumer that gets nothing unless it asks.
    fn pull_from(
        &mut self,
        connection: ConnectionId,
        number: u64,
        to: &str,
        selector: Option<&str>,
    ) {
        self.subscribe_with(connection, number, to, |subscribe| {
            subscribe.credit = 0;
            subscribe.selector = selector.map(str::to_owned);
        });
    }
}

/// So few in memory that most have to be read.
fn short_of_memory() -> Limits {
    Limits {
        window_messages_max: 4,
        dispatched_step: 2,
        ..Limits::default()
    }
}

#[test]
fn a_consumer_gets_as_much_as_it_says() {
    let mut harness = Harness::connected(Limits::default());
    harness.pull_from(B, 1, "q", None);
    for number in 0..6 {
        harness.send(A, "q", &number.to_string());
    }
    harness.run();
    assert_eq!(harness.bodies(), [""; 0]);
    harness.credit(B, 1, 2);
    harness.run();
    let first = harness.delivered();
    assert_eq!(first.len(), 2);
    harness.credit(B, 1, 3);
    assert_eq!(harness.bodies(), ["2"]);
    // It has three, and wants one.
    harness.credit(B, 1, 1);
    harness.accept(&first[0]);
    harness.accept(&first[1]);
    assert_eq!(harness.bodies(), [""; 0]);
    harness.credit(B, 7, 1);
    assert_eq!(harness.refusals, [Refusal::SubscriptionUnknown]);
}

#[test]
fn who_asks_is_told_that_there_is_nothing() {
    let mut harness = Harness::connected(Limits::default());
    for (number, to) in ["q", "/topic/t", "a,b", "/temp-queue/x"]
        .into_iter()
        .enumerate()
    {
        let number = number as u64;
        harness.pull_from(B, number, to, None);
        harness.run();
        let receipt = harness.drain(B, number, 1);
        assert!(harness.has_receipt(receipt), "{to}");
    }
    // What comes later is not for who was told so.
    harness.send(A, "q", "x");
    harness.send(A, "/topic/t", "x");
    harness.run();
    assert_eq!(harness.bodies(), [""; 0]);
    harness.drain(B, 0, 1);
    harness.drain(B, 1, 1);
    assert_eq!(harness.bodies(), ["x", "x"]);
}

#[test]
fn who_pulls_gets_no_more_for_what_it_acknowledges() {
    let mut harness = Harness::connected(Limits::default());
    harness.pull_from(B, 1, "q", None);
    for number in 0..4 {
        harness.send(A, "q", &number.to_string());
    }
    harness.run();
    harness.drain(B, 1, 1);
    harness.drain(B, 1, 2);
    let taken = harness.delivered();
    assert_eq!(taken.len(), 3);
    for delivery in &taken {
        harness.accept(delivery);
    }
    assert_eq!(harness.bodies(), [""; 0]);
    harness.credit(B, 1, 1);
    assert_eq!(harness.bodies(), ["3"]);
}

#[test]
fn nobody_is_told_so_while_a_message_is_on_its_way() {
    let mut harness = Harness::connected(short_of_memory());
    for number in 0..9 {
        harness.send(A, "q", &number.to_string());
    }
    harness.run();
    harness.fail_over(0);
    harness.connect_all();
    harness.pull_from(B, 1, "q", None);
    for number in 0..9 {
        let receipt = harness.drain(B, 1, 1);
        while harness.deliveries.is_empty() {
            assert!(!harness.has_receipt(receipt), "{number} is to come");
            assert!(harness.seal() || harness.load_one() || harness.commit_one());
        }
        assert!(harness.has_receipt(receipt), "its credit is used");
        let delivery = harness.delivered().remove(0);
        assert_eq!(body(&delivery), number.to_string());
        harness.accept(&delivery);
    }
    let receipt = harness.drain(B, 1, 1);
    harness.run();
    assert!(harness.has_receipt(receipt));
    assert_eq!(harness.bodies(), [""; 0]);
}

#[test]
fn a_selector_is_asked_about_all_that_is_stored() {
    let mut harness = Harness::connected(short_of_memory());
    for number in 0..20 {
        let is_rare = [3, 17].contains(&number);
        let kind = if is_rare { "rare" } else { "usual" };
        let sent = with_header(message("q", &number.to_string()), "kind", kind);
        harness.send_with(A, sent, |_| {});
    }
    harness.run();
    harness.pull_from(B, 1, "q", Some("kind = 'rare'"));
    let receipt = harness.drain(B, 1, 3);
    while !harness.has_receipt(receipt) {
        assert!(harness.seal() || harness.load_one() || harness.commit_one());
    }
    assert_eq!(harness.bodies(), ["3", "17"]);
}

#[test]
fn who_reads_several_queues_is_told_of_all() {
    let mut harness = Harness::connected(short_of_memory());
    for number in 0..9 {
        for queue in ["a", "b", "c"] {
            harness.send(A, queue, &format!("{queue}{number}"));
        }
    }
    harness.run();
    harness.fail_over(0);
    harness.connect_all();
    harness.pull_from(B, 1, "/queue/*", None);
    let receipt = harness.drain(B, 1, 100);
    while !harness.has_receipt(receipt) {
        assert!(harness.seal() || harness.load_one() || harness.commit_one());
    }
    assert_eq!(harness.bodies().len(), 27);
    assert!(
        harness
            .broker
            .feeds
            .iter()
            .all(|(_, feed)| feed.drains.is_empty())
    );
}

#[test]
fn who_may_have_nothing_need_not_wait() {
    let mut harness = Harness::connected(Limits::default());
    harness.send(A, "q", "x");
    harness.send(A, "p", "x");
    harness.run();
    let pause = Operation {
        queue: "p".to_owned(),
        ..operation(Action::Pause)
    };
    harness.operate(&pause);
    harness.run();
    harness.subscribe_with(C, 1, "q", |subscribe| {
        (subscribe.exclusive, subscribe.credit) = (true, 0);
    });
    for (number, queue) in [(1, "q"), (2, "p")] {
        harness.pull_from(B, number, queue, None);
        let receipt = harness.drain(B, number, 1);
        assert!(harness.has_receipt(receipt), "{queue}");
    }
}

#[test]
fn each_question_has_an_answer() {
    let mut harness = Harness::connected(short_of_memory());
    harness.send(A, "q", "x");
    harness.run();
    harness.fail_over(0);
    harness.connect_all();
    harness.pull_from(B, 1, "q", None);
    let first = harness.drain(B, 1, 1);
    assert!(!harness.has_receipt(first));
    let second = harness.drain(B, 1, 1);
    assert!(harness.has_receipt(first) && !harness.has_receipt(second));
    harness.unsubscribe(B, 1);
    assert!(harness.has_receipt(second));
    harness.run();
    let answers = harness.receipts.iter();
    assert_eq!(answers.filter(|(_, one)| *one == second).count(), 1);
}

#[test]
fn a_browser_is_drained_when_it_has_seen_all() {
    let mut harness = Harness::connected(Limits {
        browse_page_messages: 2,
        ..Limits::default()
    });
    for _ in 0..5 {
        harness.send(A, "q", "x");
    }
    harness.run();
    harness.subscribe_with(B, 1, "q", |subscribe| {
        (subscribe.browse, subscribe.credit) = (true, 0);
    });
    let receipt = harness.drain(B, 1, 9);
    assert!(!harness.has_receipt(receipt));
    harness.run();
    assert!(harness.has_receipt(receipt));
    assert_eq!((harness.bodies().len(), harness.browse_ends), (5, 1));
}

#[test]
fn credit_comes_past_a_send_that_waits() {
    let mut harness = Harness::connected(Limits {
        policies: Policies::for_all(&Settings {
            queue_messages_max: Some(1),
            ..Settings::default()
        }),
        ..Limits::default()
    });
    harness.pull_from(A, 1, "q", None);
    harness.send(A, "q", "first");
    harness.run();
    let second = harness.send(A, "q", "second");
    harness.run();
    assert!(!harness.has_receipt(second), "the queue is full");
    harness.credit(A, 1, 1);
    harness.run();
    let first = harness.delivered().remove(0);
    harness.accept(&first);
    harness.run();
    assert!(harness.has_receipt(second));
}

#[test]
fn what_the_application_has_takes_no_credit() {
    let mut harness = Harness::connected(Limits::default());
    harness.pull_from(B, 1, "q", None);
    for number in 0..9 {
        harness.send(A, "q", &number.to_string());
    }
    harness.credit(B, 1, 3);
    harness.run();
    let first = harness.delivered();
    assert_eq!(first.len(), 3);
    harness.hand_over(&first[1], 3);
    assert_eq!(harness.bodies(), ["3", "4"]);
    harness.accept(&first[0]);
    assert_eq!(harness.bodies(), [""; 0], "it took none");
    harness.accept(&first[2]);
    let next = harness.delivered();
    assert_eq!(next.len(), 1);
    harness.hand_over(&next[0], 1);
    assert_eq!(harness.bodies(), ["6"]);
    // All count again: it has five.
    harness.credit(B, 1, 6);
    assert_eq!(harness.bodies(), ["7"]);
}

/// Else a client that takes it back again and again has all of them counted each time.
#[test]
fn what_an_application_has_it_keeps() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe_with(B, 1, "q", |subscribe| subscribe.credit = 3);
    for number in 0..9 {
        harness.send(A, "q", &number.to_string());
    }
    harness.run();
    let first = harness.delivered();
    harness.hand_over(&first[2], 1);
    assert_eq!(harness.bodies(), ["3"]);
    harness.credit(B, 1, 1);
    harness.hand_over(&first[0], 2);
    assert_eq!(harness.bodies(), ["4"]);
}

/// A client could take all that there is, and leave nothing to others.
#[test]
fn nobody_has_what_was_not_delivered() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe_with(A, 1, "q", |subscribe| subscribe.credit = 2);
    let credit = Credit::Ahead(crate::DeliveryId(u64::MAX), 2);
    harness.step(
        A,
        Command::Credit {
            subscription: SubscriptionId(1),
            credit,
            drained: None,
        },
    );
    for number in 0..5 {
        harness.send(B, "q", &number.to_string());
    }
    harness.run();
    assert_eq!(harness.bodies(), ["0", "1"]);
}

#[test]
fn a_browser_that_waits_for_memory_is_not_told_that_the_queue_has_ended() {
    let mut harness = Harness::connected(Limits {
        outstanding_bytes_max: 1_000,
        ..Limits::default()
    });
    harness.send(A, "q", "listed");
    harness.send(A, "other", &"x".repeat(5_000));
    harness.subscribe(B, 1, "other");
    harness.run();
    let large = harness.delivered().remove(0);
    harness.subscribe_with(B, 2, "q", |subscribe| {
        subscribe.browse = true;
        subscribe.credit = 0;
    });
    let drained = harness.drain(B, 2, 5);
    harness.run();
    assert!(harness.deliveries.is_empty() && !harness.has_receipt(drained));
    harness.accept(&large);
    harness.run();
    assert_eq!(harness.bodies(), ["listed"]);
    assert!(harness.has_receipt(drained));
}
