//! Full queues, and the bounds on filters and wills.

use super::*;
use crate::broker::tests::space::{budget, small_store};

/// The queue of B's session holds one message, and is full.
fn full() -> Harness {
    let mut harness = started(limited(&Settings {
        queue_messages_max: Some(1),
        ..Settings::default()
    }));
    harness.open(B, "b", persistent());
    harness.listen(B, "t", at(2));
    harness.publish(A, publication("t", "first", 1));
    harness
}

#[test]
fn a_release_does_not_overtake_a_blocked_repetition_of_its_message() {
    let mut harness = full();
    harness.open(C, "c", persistent());
    for id in [7, 8, 7] {
        let mut message = publication("t", &id.to_string(), 2);
        message.mqtt.as_mut().unwrap().packet_id = id;
        harness.publish(C, message);
    }
    let first = harness.delivered().remove(0);
    harness.accept(&first);
    harness.run();
    let release = harness.mqtt(C, Step::Release(7));
    assert_eq!(harness.texts(), ["7", "8"]);
    assert!(harness.has_receipt(release));
}

#[test]
fn a_publisher_is_refused_rather_than_blocked_by_its_own_queue() {
    let mut harness = full();
    harness.publish(B, publication("t", "own", 1));
    assert!(matches!(harness.refusals[..], [Refusal::Full { .. }]));
    assert!(harness.waiting.is_empty());
}

#[test]
fn filters_and_wills_are_bounded() {
    let mut harness = Harness::with(Limits {
        retained_bytes_max: 1,
        ..Limits::default()
    });
    harness.open(A, "a", with_will(CLEAN, 0));
    for levels in [200, 201] {
        harness.listen(A, &vec!["a"; levels].join("."), at(0));
    }
    harness.fail_over(0);
    assert_eq!(harness.open_as(B, ("b", None), with_will(CLEAN, 0)), None);
    assert!(matches!(
        harness.refusals[..],
        [Refusal::WrongKind { .. }, Refusal::LimitReached { .. }]
    ));
}

#[test]
fn the_levels_and_bytes_of_all_filters_are_bounded() {
    for (count, tail, limit) in [
        (501, ".a".repeat(199), "levels"),
        (2_049, "a".repeat(32_764), "long topic names"),
    ] {
        let mut harness = started(Limits {
            compatibility: crate::Compatibility::ActiveMq,
            ..Limits::default()
        });
        harness.open(B, "b", CLEAN);
        for number in 0..count {
            harness.listen(B, &format!("{number:04}{tail}"), at(1));
        }
        harness.assert_reached(limit);
    }
}

#[test]
fn more_wills_than_one_tick_handles_are_all_published() {
    let mut harness = started(Limits::default());
    for number in 10..2_011 {
        harness.open(
            ConnectionId(number),
            &number.to_string(),
            with_will(persistent(), 5),
        );
        harness.leave(ConnectionId(number));
    }
    harness.open(B, "b", CLEAN);
    harness.listen(B, "wills", at(1));
    harness.idle(4);
    assert!(harness.deliveries.is_empty());
    harness.idle(5);
    assert_eq!(harness.texts().len(), 2_001);
}

#[test]
fn client_ids_that_differ_only_beyond_the_label_get_separate_queues() {
    let mut harness = started(Limits::default());
    for (connection, topic) in [(B, "b"), (C, "c")] {
        harness.open(
            connection,
            &format!("{}{topic}", "ü".repeat(100)),
            persistent(),
        );
        harness.listen(connection, topic, at(1));
        harness.publish(A, publication(topic, topic, 1));
    }
    assert_eq!([B, C].map(|it| harness.bodies_of(it)), [["b"], ["c"]]);
}

#[test]
fn evicting_topics_with_long_names_loses_no_message() {
    let mut harness = started(Limits {
        compatibility: crate::Compatibility::ActiveMq,
        ..Limits::default()
    });
    harness.open(B, "b", persistent());
    harness.listen(B, "*", at(1));
    for number in 0..260 {
        harness.publish(A, publication(&format!("{number:01025}"), "x", 1));
    }
    harness.idle(2);
    let all = harness.broker.destinations();
    assert_eq!(all.iter().filter(|it| it.name.len() > 1_024).count(), 256);
    assert_eq!(harness.texts().len(), 260);
}

fn reading(topic: &str, qos: u32) -> Message {
    publication(topic, &"x".repeat(10_000), qos)
}

#[test]
fn abandoned_sessions_block_only_the_publishers_of_their_topics() {
    let mut harness = started(small_store());
    for topic in ["a", "b", "c", "d", "e", "f"] {
        harness.open(B, topic, persistent());
        harness.listen(B, topic, at(1));
        harness.leave(B);
        let (_, limit) = harness.fill(&reading(topic, 1), None);
        assert!(limit.contains(&format!("Session.{topic}")), "{limit}");
    }
    assert!(harness.accepts("q"));
}

#[test]
fn the_copies_of_a_clean_session_stop_at_the_limit_for_non_persistent_messages() {
    let mut harness = started(Limits {
        compatibility: crate::Compatibility::ActiveMq,
        temp_bytes_max: 100_000,
        volatile_queue_bytes_max: 50_000,
        ..small_store()
    });
    harness.open(B, "b", CLEAN);
    harness.listen(B, "t", at(1));
    let (_, limit) = harness.fill(&reading("t", 1), None);
    assert!(limit.contains("temp_bytes_max"), "{limit}");
    assert!(harness.broker.stored_bytes() < 120_000 && harness.accepts("q"));
    let limits = harness.broker.totals().filled_limits;
    assert!(
        limits[0].key == "temp_bytes_max" && limits[0].largest[0].destination.contains("Session.b")
    );
}

#[test]
fn a_session_s_copies_count_towards_the_budget_of_their_topic() {
    let mut harness = started(Limits {
        policies: budget(100_000, &Settings::default()),
        ..Limits::default()
    });
    harness.open(B, "b", persistent());
    harness.listen(B, "team.>", at(1));
    harness.leave(B);
    harness.publish(A, reading("team.a", 1));
    let (_, limit) = harness.fill(&reading("team.b", 1), None);
    assert!(limit.contains("total_bytes_max"), "{limit}");
    harness.fail_over(0);
    assert_eq!(harness.budget_used(), harness.broker.stored_bytes());
    harness.open(B, "b", persistent());
    assert_eq!((harness.take_all().len(), harness.budget_used()), (10, 0));
}
