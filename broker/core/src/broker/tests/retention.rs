//! A topic stores and counts exactly the messages that its durable subscriptions need.

use bytes::Bytes;
use proptest::prelude::*;
use prost::Message as _;

use super::harness::*;
use crate::keyspace::{durable, topic};
use crate::state::entry::cost;
use crate::{Command, ConnectionId, DestinationKind, Limits};

const T: &str = "/topic/t";
/// The connection of each subscription, and the `kind` that it selects.
const SUBSCRIBERS: [(ConnectionId, Option<&str>); 3] =
    [(A, Some("alarm")), (B, None), (D, Some("note"))];

fn connect(harness: &mut Harness) {
    for (connection, _) in SUBSCRIBERS {
        harness.connect(connection, Some(&connection.0.to_string()));
    }
    harness.connect(C, None);
}

fn subscribe(harness: &mut Harness, (connection, kind): (ConnectionId, Option<&str>)) {
    harness.subscribe_with(connection, 1, T, |subscribe| {
        subscribe.durable = Some("s".to_owned());
        subscribe.selector = kind.map(|kind| format!("kind = '{kind}'"));
    });
}

fn delete(harness: &mut Harness, connection: ConnectionId) {
    let (name, receipt) = ("s".to_owned(), None);
    harness.step(connection, Command::DeleteDurable { name, receipt });
}

/// A broker with the first `count` subscriptions, all offline.
fn offline(limits: Limits, count: usize) -> Harness {
    let mut harness = Harness::with(limits);
    connect(&mut harness);
    for subscriber in &SUBSCRIBERS[..count] {
        subscribe(&mut harness, *subscriber);
        harness.unsubscribe(subscriber.0, 1);
    }
    harness.run();
    harness
}

fn publish(harness: &mut Harness, kind: &str, body: &str) -> crate::Receipt {
    harness.send_with(C, with_header(message(T, body), "kind", kind), |_| {})
}

fn depths(harness: &Harness) -> Vec<u64> {
    let durables = harness.broker.durables_after(None, usize::MAX);
    durables.iter().map(|one| one.depth).collect()
}

fn settle(harness: &mut Harness) {
    harness.run();
    for _ in 0..20 {
        harness.tick(harness.now_ms + 1_000);
        harness.run();
    }
}

/// Asserts that the store holds so many messages, and that the broker's counts agree with it.
fn assert_stored(harness: &Harness, messages: usize) {
    let stored = harness.store.iter().filter(|(key, _)| key[0] == b't');
    let bytes = stored.map(|(_, value)| cost(value.len()) as u64).sum();
    let status = harness.status(DestinationKind::Topic, "t");
    assert_eq!(harness.stored(b't'), messages);
    assert_eq!((status.depth, status.bytes), (messages as u64, bytes));
    assert_eq!(harness.broker.flow.stored_bytes, bytes);
}

#[test]
fn a_message_that_nobody_selects_takes_no_space() {
    let limits = Limits {
        store_bytes_max: 10_000,
        ..Limits::default()
    };
    let mut harness = offline(limits, 1);
    publish(&mut harness, "alarm", "first");
    for _ in 0..100 {
        let receipt = publish(&mut harness, "noise", &"x".repeat(1_000));
        harness.run();
        assert!(harness.has_receipt(receipt));
    }
    publish(&mut harness, "alarm", "second");
    harness.run();
    harness.fail_over(0);
    assert_stored(&harness, 2);
    assert_eq!(depths(&harness), [2]);
    connect(&mut harness);
    subscribe(&mut harness, SUBSCRIBERS[0]);
    harness.run();
    assert_eq!(harness.bodies(), ["first", "second"]);
}

/// Publishes and acknowledges 300 messages behind an unacknowledged one. Returns how many arrived.
fn consume_behind_one(harness: &mut Harness) -> usize {
    subscribe(harness, SUBSCRIBERS[1]);
    publish(harness, "alarm", "held");
    harness.run();
    harness.delivered();
    let mut arrived = 0;
    for _ in 0..300 {
        publish(harness, "noise", "x");
        harness.run();
        for delivery in harness.delivered() {
            harness.accept(&delivery);
            arrived += 1;
        }
    }
    harness.run();
    arrived
}

fn few_marks() -> Limits {
    Limits {
        durable_marks_max: 10,
        ..Limits::default()
    }
}

#[test]
fn an_unacknowledged_message_holds_back_neither_delivery_nor_deletion() {
    let mut harness = offline(few_marks(), 2);
    assert_eq!(consume_behind_one(&mut harness), 300);
    assert_eq!(harness.stored(b'a'), 1);
    harness.fail_over(0);
    assert_stored(&harness, 1);
    assert_eq!(depths(&harness), [1, 1]);
}

#[test]
fn a_live_message_does_not_hold_back_the_expiry_of_later_ones() {
    let mut harness = offline(dropping_expired(), 2);
    publish(&mut harness, "noise", "lasting");
    settle(&mut harness);
    for _ in 0..200 {
        let mut mortal = message(T, "mortal");
        mortal.expires_ms = harness.now_ms + 5_000;
        harness.send_with(C, mortal, |_| {});
    }
    settle(&mut harness);
    assert_stored(&harness, 1);
    assert_eq!(depths(&harness), [0, 1]);
}

#[test]
fn records_of_the_first_release_are_recounted() {
    let mut harness = offline(Limits::default(), 2);
    for kind in ["alarm", "noise", "noise", "alarm", "noise"] {
        publish(&mut harness, kind, kind);
    }
    harness.run();
    // That release stored every message, and knew neither count.
    harness.store.remove(&durable::key(1)[..]);
    for (key, value) in &mut harness.store {
        if let Ok((_, mut record)) = topic::parse(key, value.clone()) {
            record.messages = None;
            *value = Bytes::from(record.encode_to_vec());
        } else if let Ok((_, mut record)) = durable::parse(key, value.clone()) {
            record.pending = None;
            *value = Bytes::from(record.encode_to_vec());
        }
    }
    harness.fail_over(0);
    assert_eq!(depths(&harness), [5]);
    settle(&mut harness);
    assert_stored(&harness, 2);
    assert_eq!(depths(&harness), [2]);
}

#[test]
fn a_message_whose_only_subscription_is_deleted_before_its_commit_is_not_kept() {
    let mut harness = offline(Limits::default(), 2);
    publish(&mut harness, "noise", "for the second subscription");
    delete(&mut harness, B);
    harness.tick(harness.now_ms + 10);
    settle(&mut harness);
    assert_stored(&harness, 0);
}

/// The bodies that each subscription has yet to acknowledge, and whether it is connected.
type Model = [(Vec<String>, bool); 3];

fn play(harness: &mut Harness, model: &mut Model, number: usize, (step, choice): (u8, usize)) {
    let index = choice % 3;
    let (connection, _) = SUBSCRIBERS[index];
    match step {
        0..=4 => {
            let kind = ["alarm", "note", "noise"][index];
            publish(harness, kind, &number.to_string());
            for ((_, selected), (pending, _)) in SUBSCRIBERS.iter().zip(model) {
                if selected.is_none_or(|selected| selected == kind) {
                    pending.push(number.to_string());
                }
            }
        }
        5..=9 => {
            let at = choice % harness.deliveries.len().max(1);
            if let Some(delivery) = harness.deliveries.remove(at) {
                harness.accept(&delivery);
                let owner = SUBSCRIBERS
                    .iter()
                    .position(|one| one.0 == delivery.connection);
                let (pending, _) = &mut model[owner.unwrap()];
                let found = pending.iter().position(|one| *one == body(&delivery));
                pending.remove(found.expect("an acknowledged message came again"));
            }
        }
        10 | 11 if !model[index].1 => {
            subscribe(harness, SUBSCRIBERS[index]);
            model[index].1 = true;
        }
        12 if model[index].1 => {
            harness.unsubscribe(connection, 1);
            harness
                .deliveries
                .retain(|one| one.connection != connection);
            model[index].1 = false;
        }
        12 => {
            delete(harness, connection);
            subscribe(harness, SUBSCRIBERS[index]);
            model[index] = (Vec::new(), true);
        }
        13 if choice < 30 => {
            harness.seal();
            harness.fail_over(harness.log.len());
            connect(harness);
            for (_, is_connected) in model {
                *is_connected = false;
            }
        }
        14 => harness.tick(harness.now_ms + 10),
        15 | 16 => {
            harness.load_one();
        }
        _ => {
            harness.seal();
            harness.commit_one();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn counts_stay_exact_in_any_interleaving(
        steps in prop::collection::vec((0..21_u8, 0..90_usize), 0..300),
    ) {
        let limits = Limits { sweep_page_messages: 2, window_messages_max: 6, ..few_marks() };
        let mut harness = offline(limits, 3);
        let mut model = Model::default();
        for (number, step) in steps.into_iter().enumerate() {
            play(&mut harness, &mut model, number, step);
        }
        settle(&mut harness);
        let needed = model.iter().flat_map(|(pending, _)| pending);
        assert_stored(&harness, needed.collect::<std::collections::BTreeSet<_>>().len());
        let pending: Vec<u64> = model.iter().map(|one| one.0.len() as u64).collect();
        prop_assert_eq!(depths(&harness), pending);
        prop_assert_eq!(harness.refusals, []);
    }
}

#[test]
fn the_counts_of_many_selective_subscriptions_fill_no_batch() {
    const SUBSCRIPTIONS: usize = 6_000;
    let mut harness = offline(Limits::default(), 0);
    for number in 0..SUBSCRIPTIONS {
        harness.subscribe_with(A, 1, T, |subscribe| {
            subscribe.durable = Some(format!("{number:01000}"));
            subscribe.selector = Some("kind = 'alarm'".to_owned());
        });
        harness.unsubscribe(A, 1);
    }
    harness.run();
    publish(&mut harness, "alarm", "fire");
    for _ in 0..2 {
        harness.tick(harness.now_ms + 1_000);
        while harness.seal() || harness.commit_one() || harness.load_one() {
            assert!(harness.log.iter().all(|(_, batch)| batch.len() < 5 << 20));
        }
        let counted = depths(&harness).into_iter().filter(|depth| *depth == 1);
        assert_eq!(counted.count(), SUBSCRIPTIONS);
        assert_stored(&harness, 1);
        harness.fail_over(0);
    }
}
