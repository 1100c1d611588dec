//! Subscriptions to a topic that several consumers share.

use super::harness::*;
use crate::{
    Command, ConnectionId, DestinationKind, Disposition, Limits, Policies, Receipt, Settings,
};

const T: &str = "/topic/t";

fn share(harness: &mut Harness, connection: ConnectionId, number: u64) -> Receipt {
    harness.subscribe_with(connection, number, T, |subscribe| {
        subscribe.shared = Some("s".to_owned());
        subscribe.credit = 2;
    })
}

fn share_durable(harness: &mut Harness, connection: ConnectionId, selector: Option<&str>) {
    harness.subscribe_with(connection, 1, T, |subscribe| {
        subscribe.durable = Some("s".to_owned());
        subscribe.shared = Some("s".to_owned());
        subscribe.selector = selector.map(str::to_owned);
    });
    harness.run();
}

fn send_numbers(harness: &mut Harness, numbers: std::ops::Range<u64>) {
    for number in numbers {
        harness.send(C, T, &number.to_string());
    }
    harness.run();
}

#[test]
fn its_consumers_compete_and_others_are_served_as_ever() {
    let mut harness = Harness::connected(Limits::default());
    harness.run();
    share(&mut harness, A, 1);
    share(&mut harness, B, 1);
    harness.subscribe(C, 1, T);
    send_numbers(&mut harness, 0..3);
    assert_eq!(harness.bodies_of(A), ["0", "2"]);
    assert_eq!(harness.bodies_of(B), ["1"]);
    assert_eq!(harness.bodies_of(C), ["0", "1", "2"]);
    assert_eq!(harness.batches, 1, "only the format is stored");
    // What one gives back goes to another.
    harness.delivered();
    harness.unsubscribe(A, 1);
    let again = harness.delivered();
    let seen: Vec<_> = again
        .iter()
        .map(|one| (one.connection, body(one)))
        .collect();
    assert_eq!(seen, [(B, "0".to_owned())]);
    assert!(again[0].redelivered);
    assert_eq!(harness.status(DestinationKind::Topic, "t").consumers, 2);
}

#[test]
fn it_ends_with_its_last_consumer() {
    let mut harness = Harness::connected(Limits::default());
    share(&mut harness, A, 1);
    send_numbers(&mut harness, 0..5);
    let first = harness.delivered().remove(0);
    harness.begin(A, 1);
    harness.settle_delivery(&first, Disposition::Accepted, Some(1));
    harness.unsubscribe(A, 1);
    send_numbers(&mut harness, 5..6);
    share(&mut harness, B, 1);
    send_numbers(&mut harness, 6..7);
    // Of 3 and 4, which waited for A, and of 5 nobody hears.
    assert_eq!(harness.bodies(), ["2", "6"]);
    assert_eq!(harness.broker.feeds.len(), 2);
    harness.abort(A, 1);
    assert_eq!(harness.broker.feeds.len(), 1);
}

#[test]
fn what_waits_for_its_consumers_is_bounded() {
    let mut harness = Harness::connected(Limits {
        policies: Policies::for_all(&Settings {
            pending_messages_max: Some(3),
            ..Settings::default()
        }),
        ..Limits::default()
    });
    share(&mut harness, A, 1);
    send_numbers(&mut harness, 0..10);
    let mut seen = Vec::new();
    while let Some(delivery) = harness.deliveries.pop_front() {
        seen.push(body(&delivery));
        harness.accept(&delivery);
    }
    assert_eq!(seen, ["0", "1", "7", "8", "9"]);
}

#[test]
fn a_name_is_for_one_topic_and_selector_and_client_id() {
    let mut harness = Harness::with(Limits::default());
    harness.connect(A, Some("a"));
    harness.connect(B, None);
    harness.connect(C, None);
    share(&mut harness, A, 1);
    share(&mut harness, B, 1);
    send_numbers(&mut harness, 0..1);
    assert_eq!(
        harness.bodies(),
        ["0", "0"],
        "the client id is part of the name"
    );
    harness.subscribe_with(C, 1, T, |subscribe| {
        subscribe.shared = Some("s".to_owned());
        subscribe.selector = Some("a = 1".to_owned());
    });
    harness.subscribe_with(C, 1, "/topic/u", |subscribe| {
        subscribe.shared = Some("s".to_owned());
    });
    harness.subscribe_with(C, 1, T, |subscribe| {
        subscribe.shared = Some("s".to_owned());
        subscribe.no_local = true;
    });
    let refusals: Vec<String> = harness.refusals.iter().map(ToString::to_string).collect();
    assert!(
        refusals[0].contains("another topic or selector"),
        "{refusals:?}"
    );
    assert_eq!(refusals[0], refusals[1]);
    assert!(
        refusals[2].contains("noLocal cannot be used"),
        "{refusals:?}"
    );
}

#[test]
fn a_durable_one_waits_for_all_of_them_and_needs_no_client_id() {
    let mut harness = Harness::connected(Limits::default());
    share_durable(&mut harness, A, None);
    share_durable(&mut harness, B, None);
    send_numbers(&mut harness, 0..4);
    assert_eq!(harness.bodies_of(A), ["0", "2"]);
    assert_eq!(harness.bodies_of(B), ["1", "3"]);
    let delivered = harness.delivered();
    harness.accept(&delivered[1]);
    harness.step(A, Command::Disconnect);
    harness.step(B, Command::Disconnect);
    send_numbers(&mut harness, 4..6);
    harness.fail_over(0);
    harness.connect_all();
    share_durable(&mut harness, B, None);
    assert_eq!(harness.bodies(), ["0", "2", "3", "4", "5"]);
}

#[test]
fn a_durable_one_is_shared_by_all_or_none_on_the_same_terms() {
    let mut harness = Harness::with(Limits::default());
    harness.connect(A, Some("a"));
    harness.connect(B, None);
    harness.connect(C, None);
    let alone = |harness: &mut Harness| {
        harness.subscribe_with(A, 1, T, |one| one.durable = Some("s".to_owned()));
        harness.run();
    };
    alone(&mut harness);
    harness.unsubscribe(A, 1);
    share_durable(&mut harness, A, None);
    share_durable(&mut harness, B, None);
    share_durable(&mut harness, C, Some("a = 1"));
    let words = |harness: &mut Harness| {
        let refusals = std::mem::take(&mut harness.refusals);
        refusals.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    let refusals = words(&mut harness);
    assert!(
        refusals[0].contains("exists and is not shared"),
        "{refusals:?}"
    );
    assert!(
        refusals[1].contains("another topic or selector"),
        "{refusals:?}"
    );
    // Nobody has it any more: on other terms it begins anew.
    harness.unsubscribe(B, 1);
    send_numbers(&mut harness, 0..1);
    share_durable(&mut harness, C, Some("a = 1"));
    harness.unsubscribe(C, 1);
    assert!(harness.deliveries.is_empty());
    let command = Command::DeleteDurable {
        name: "s".to_owned(),
        receipt: None,
    };
    harness.step(C, command);
    harness.run();
    assert_eq!(harness.stored(b'd'), 1, "that of A is another one");
    assert_eq!(words(&mut harness), [""; 0]);
}

#[test]
fn what_a_transaction_has_of_it_may_outlive_its_topic() {
    let mut harness = Harness::connected(Limits::default());
    share(&mut harness, A, 1);
    harness.send(C, T, "x");
    harness.begin(A, 1);
    let delivery = harness.delivered().remove(0);
    harness.settle_delivery(&delivery, Disposition::Poisoned, Some(1));
    harness.unsubscribe(A, 1);
    for _ in 0..100 {
        harness.tick(harness.now_ms + 20_000);
        harness.run();
    }
    harness.commit_transaction(A, 1);
    harness.run();
    assert_eq!(harness.depth("ActiveMQ.DLQ"), 1);
}
