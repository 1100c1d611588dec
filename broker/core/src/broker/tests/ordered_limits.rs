//! Ordered groups that are larger than memory: what they cost, and what happens at the limit.

use super::bounds::drain;
use super::harness::*;
use super::operate::operation;
use crate::{Action, ConnectionId, GroupDispatch, Limits, Settings};

const QUEUE: &str = "/queue/q";

/// Memory holds 20 messages of a queue.
fn harness(ordered_messages_max: usize) -> Harness {
    let settings = Settings {
        group_dispatch: Some(GroupDispatch::Ordered),
        ..Settings::default()
    };
    Harness::connected(Limits {
        window_messages_max: 20,
        ordered_messages_max,
        ..limited(&settings)
    })
}

/// Sends messages whose bodies are the group's name and a number.
fn send(harness: &mut Harness, (to, group): (&str, &str), count: usize, expires_ms: u64) {
    for number in 0..count {
        let body = format!("{group}{number}");
        let mut message = with_header(message(to, &body), "JMSXGroupID", group);
        message.expires_ms = expires_ms;
        harness.send_with(A, message, |_| {});
    }
    harness.run();
}

fn subscribe(harness: &mut Harness, connection: ConnectionId, to: &str) {
    harness.subscribe_with(connection, 1, to, |subscribe| subscribe.credit = 10);
    harness.run();
}

fn numbered(group: &str, count: usize) -> Vec<String> {
    (0..count).map(|it| format!("{group}{it}")).collect()
}

#[test]
fn a_blocked_group_keeps_only_positions_and_other_groups_need_no_read() {
    let mut harness = harness(10_000);
    subscribe(&mut harness, B, QUEUE);
    send(&mut harness, (QUEUE, "a"), 2_000, 0);
    assert!(harness.broker.memory.windows < 20 * 500);

    let other = with_header(message(QUEUE, "b0"), "JMSXGroupID", "b");
    harness.send_with(A, other, |_| {});
    while harness.seal() || harness.commit_one() {}
    assert_eq!(harness.bodies_of(B), ["a0", "b0"]);

    let mut bodies = drain(&mut harness);
    bodies.retain(|it| it != "b0");
    assert_eq!(bodies, numbered("a", 2_000));
    let memory = &harness.broker.memory;
    assert_eq!((memory.windows, memory.ordered), (0, 0));
}

#[test]
fn a_queue_at_the_limit_waits_until_another_frees_positions() {
    let mut harness = harness(1_500);
    subscribe(&mut harness, B, "/queue/full");
    send(&mut harness, ("/queue/full", "a"), 1_400, 0);
    let blocked = harness.delivered();

    subscribe(&mut harness, C, QUEUE);
    send(&mut harness, (QUEUE, "b"), 1_200, 0);
    send(&mut harness, (QUEUE, "c"), 1, 0);
    assert_eq!(harness.bodies(), ["b0"]);
    assert!(harness.broker.memory.ordered < 1_400 + 1_050);
    let reached = harness.broker.reached.list();
    assert!(reached.iter().any(|it| it.limit.contains("ordered groups")));

    harness.deliveries.extend(blocked);
    assert_eq!(drain(&mut harness), numbered("a", 1_400));
    harness.tick(2_000);
    harness.run();
    assert_eq!(harness.bodies(), ["c0"]);
}

#[test]
fn messages_expire_behind_a_blocked_head() {
    let mut harness = harness(10_000);
    subscribe(&mut harness, B, QUEUE);
    send(&mut harness, (QUEUE, "a"), 1, 0);
    send(&mut harness, (QUEUE, "a"), 300, 5_000);
    send(&mut harness, (QUEUE, "a"), 2, 0);
    harness.tick(6_000);
    harness.run();
    assert_eq!(
        (harness.depth("q"), harness.depth("ActiveMQ.DLQ")),
        (3, 300)
    );
    assert_eq!(drain(&mut harness), ["a0", "a0", "a1"]);
}

#[test]
fn a_purge_removes_the_waiting_messages_and_the_group_stays_blocked() {
    let mut harness = harness(10_000);
    subscribe(&mut harness, B, QUEUE);
    send(&mut harness, (QUEUE, "a"), 100, 0);
    harness.operate(&operation(Action::Delete));
    harness.run();
    assert_eq!(harness.depth("q"), 1);
    send(&mut harness, (QUEUE, "a"), 2, 0);
    assert_eq!(harness.bodies_of(B), ["a0"]);
    assert_eq!(drain(&mut harness), ["a0", "a0", "a1"]);
    assert_eq!(harness.broker.memory.ordered, 0);
}

#[test]
fn a_backlog_is_not_read_far_ahead_of_busy_consumers_unless_they_stop() {
    let mut harness = harness(10_000);
    for _ in 0..200 {
        for group in ["a", "b", "c", "d", "e"] {
            send(&mut harness, (QUEUE, group), 1, 0);
        }
    }
    send(&mut harness, (QUEUE, "last"), 1, 0);
    harness.subscribe_with(B, 1, QUEUE, |subscribe| subscribe.credit = 10);
    for _ in 0..100 {
        harness.load_one();
        for delivery in harness.delivered() {
            harness.accept(&delivery);
        }
        while harness.seal() || harness.commit_one() {}
        assert!(harness.broker.memory.ordered < 100);
    }
    assert!(harness.depth("q") < 700);
    harness.run();
    harness.tick(1_200);
    harness.run();
    assert!(harness.bodies().contains(&"last0".to_owned()));
}
