//! Full queues, and the bounds on filters and wills.

use super::*;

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
    harness.idle(3);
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
