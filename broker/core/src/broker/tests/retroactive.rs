//! Consumers who come late and get what was kept for them.

use super::harness::*;
use crate::{ConnectionId, Limits, Policies, Settings};

const T: &str = "/topic/t";

fn harness(settings: &Settings) -> Harness {
    Harness::connected(Limits {
        policies: Policies::for_all(settings),
        ..Limits::default()
    })
}

fn last(messages: u32) -> Settings {
    Settings {
        recovery_messages: Some(messages),
        ..Settings::default()
    }
}

fn come(harness: &mut Harness, connection: ConnectionId) {
    harness.subscribe_with(connection, 1, T, |subscribe| subscribe.retroactive = true);
}

fn send_numbers(harness: &mut Harness, numbers: std::ops::Range<u64>) {
    for number in numbers {
        let message = message(T, &number.to_string());
        let message = with_header(message, "n", &number.to_string());
        harness.send_with(C, message, |_| {});
    }
}

#[test]
fn the_last_few_come_first_and_then_what_is_new() {
    for (kept, expected) in [(0, vec![]), (1, vec!["9"]), (3, vec!["7", "8", "9"])] {
        let mut harness = harness(&last(kept));
        send_numbers(&mut harness, 0..10);
        come(&mut harness, A);
        harness.subscribe(B, 1, T);
        assert_eq!(harness.bodies(), expected, "{kept} are kept");
        send_numbers(&mut harness, 10..11);
        assert_eq!(harness.bodies(), ["10", "10"]);
    }
}

#[test]
fn what_waits_for_its_commit_comes_once_and_in_order() {
    let mut harness = harness(&last(5));
    harness.connect_durable(T);
    harness.run();
    send_numbers(&mut harness, 0..2);
    harness.run();
    send_numbers(&mut harness, 2..4);
    come(&mut harness, A);
    assert_eq!(harness.bodies_of(A), ["0", "1"]);
    harness.run();
    assert_eq!(harness.bodies_of(A), ["0", "1", "2", "3"]);
}

#[test]
fn it_selects_among_them_and_leaves_out_its_own() {
    let mut harness = harness(&last(10));
    harness.send_with(A, with_header(message(T, "own"), "n", "5"), |_| {});
    send_numbers(&mut harness, 0..8);
    harness.subscribe_with(A, 1, T, |subscribe| {
        subscribe.retroactive = true;
        subscribe.no_local = true;
        subscribe.selector = Some("convert_string_expressions:n >= 5".to_owned());
    });
    assert_eq!(harness.bodies(), ["5", "6", "7"]);
}

#[test]
fn old_ones_are_forgotten_and_the_topic_with_them() {
    let settings = Settings {
        recovery_ms: Some(5_000),
        forget_after_ms: Some(3_000),
        ..Settings::default()
    };
    let mut harness = harness(&settings);
    send_numbers(&mut harness, 0..1);
    harness.now_ms += 3_000;
    send_numbers(&mut harness, 1..2);
    harness.now_ms += 2_000;
    come(&mut harness, A);
    assert_eq!(harness.bodies(), ["1"]);
    harness.unsubscribe(A, 1);
    for _ in 0..3 {
        harness.tick(harness.now_ms + 30_000);
    }
    assert_eq!(harness.broker.memory.recovery, 0);
    assert_eq!(harness.broker.destinations(), []);
}

#[test]
fn what_is_kept_takes_bounded_memory() {
    let mut harness = Harness::connected(Limits {
        topic_recovery_bytes_max: 3_000,
        recovery_bytes_max: 5_000,
        policies: Policies::for_all(&last(1_000)),
        ..Limits::default()
    });
    for _ in 0..10 {
        send_numbers(&mut harness, 0..10);
        assert!(harness.broker.memory.recovery <= 3_000);
    }
    for number in 0..10 {
        harness.send(C, &format!("/topic/{number}"), "x");
        assert!(harness.broker.memory.recovery <= 5_000);
    }
    come(&mut harness, A);
    assert_eq!(harness.bodies().last().unwrap(), "9");
}

#[test]
fn the_first_consumer_of_a_shared_subscription_brings_them() {
    let mut harness = harness(&last(2));
    send_numbers(&mut harness, 0..4);
    for connection in [A, B] {
        harness.subscribe_with(connection, 1, T, |subscribe| {
            subscribe.retroactive = true;
            subscribe.shared = Some("s".to_owned());
        });
    }
    assert_eq!(harness.bodies_of(A), ["2", "3"]);
    assert_eq!(harness.bodies_of(B), [""; 0]);
    harness.subscribe_with(C, 1, T, |subscribe| {
        subscribe.retroactive = true;
        subscribe.durable = Some("d".to_owned());
        subscribe.client_id = Some("c".to_owned());
    });
    assert!(harness.refusals.is_empty());
    assert_eq!(harness.bodies_of(C), [""; 0]);
}

#[test]
fn a_later_consumer_brings_nothing_old_into_a_shared_subscription() {
    let mut harness = harness(&last(2));
    send_numbers(&mut harness, 0..4);
    for (consumer, retroactive) in [(A, false), (B, true)] {
        harness.subscribe_with(consumer, 1, T, |subscribe| {
            subscribe.shared = Some("s".to_owned());
            subscribe.retroactive = retroactive;
        });
    }
    assert_eq!(harness.bodies(), [""; 0]);
}
