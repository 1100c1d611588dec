//! The order of a subscription's retained messages and the live ones that follow its SUBSCRIBE.

use super::retained::retained;
use super::*;

const TOPICS: usize = 2_500;

/// B has subscribed to `marker` and then to all retained messages, and has acknowledged nothing.
fn replaying(open: Open) -> Harness {
    let mut harness = started(Limits::default());
    for number in 0..TOPICS {
        harness.send_with(A, retained(&format!("d.{number:04}"), "old"), |_| {});
    }
    harness.open(B, "b", open);
    harness.listen(B, "marker", at(1));
    harness.listen(B, "d.>", at(1));
    harness
}

/// The messages that precede `text`, and whether each is retained.
fn before(all: &[Delivery], text: &str) -> usize {
    let position = all.iter().position(|one| body(one) == text).unwrap();
    assert!(all[..position].iter().all(|one| fields(one).retain));
    position
}

#[test]
fn live_messages_follow_all_retained_ones_without_blocking_their_publisher() {
    for (open, unsubscribes) in [(CLEAN, false), (persistent(), false), (CLEAN, true)] {
        let mut harness = replaying(open);
        if unsubscribes {
            harness.mqtt(B, Step::Unsubscribe(filter("d.>")));
        }
        let receipt = harness.send_with(A, publication("marker", "first", 1), |_| {});
        harness.publish(A, publication("marker", "second", 0));
        assert!(harness.has_receipt(receipt));
        let all = harness.take_all();
        assert_eq!(before(&all, "first"), TOPICS);
        assert_eq!(
            all[TOPICS + 1..].iter().map(body).collect::<Vec<_>>(),
            ["second"]
        );
        assert!(all.iter().all(|one| !one.redelivered));
        assert!(harness.broker.mqtt.replays.is_empty());
    }
}

#[test]
fn a_topic_that_changes_during_the_replay_delivers_its_values_in_order() {
    let mut harness = replaying(CLEAN);
    for message in [
        publication("d.2400", "live", 1),
        retained("d.2400", "new"),
        retained("d.2400", "newest"),
        retained("d.9999", "added"),
    ] {
        harness.publish(A, message);
    }
    let all = harness.take_all();
    assert_eq!(before(&all, "live"), TOPICS);
    assert!(all[..TOPICS].iter().all(|one| body(one) == "old"));
    let live: Vec<_> = all[TOPICS..].iter().map(body).collect();
    assert_eq!(live, ["live", "new", "newest", "added"]);
}

#[test]
fn held_messages_survive_a_reconnect_and_a_failover() {
    for fails_over in [false, true] {
        let mut harness = replaying(persistent());
        harness.publish(A, publication("marker", "live", 1));
        while harness
            .broker
            .mqtt
            .replays
            .held_bytes(harness.broker.mqtt.by_client_id["b"])
            == 0
        {
            let delivery = harness.deliveries.pop_front().unwrap();
            harness.accept(&delivery);
            harness.run();
        }
        harness.deliveries.clear();
        if fails_over {
            harness.fail_over(0);
        }
        harness.open(C, "b", persistent());
        assert_eq!(harness.texts().iter().filter(|it| *it == "live").count(), 1);
        assert_eq!(harness.stored(b'm'), 0);
    }
}

#[test]
fn live_messages_overtake_when_too_many_are_held() {
    let mut harness = replaying(CLEAN);
    let large = "x".repeat(100_000);
    for _ in 0..100 {
        harness.publish(A, publication("marker", &large, 1));
    }
    let all = harness.take_all();
    assert!(before(&all, &large) < TOPICS);
    assert_eq!(all.len(), TOPICS + 100);
}

#[test]
fn a_search_that_finds_nothing_holds_live_messages_for_a_limited_time() {
    let mut harness = replaying(CLEAN);
    harness.leave(B);
    harness.open(B, "b", CLEAN);
    harness.listen(B, "marker", at(1));
    for number in 0..300 {
        harness.listen(B, &format!("*.absent{number}"), at(1));
    }
    harness.deliveries.clear();
    harness.publish(A, publication("marker", "live", 1));
    harness.elapse(4_999);
    assert!(harness.deliveries.is_empty());
    harness.elapse(1);
    assert_eq!(harness.bodies(), ["live"]);
    assert!(!harness.broker.mqtt.replays.is_empty());
}
