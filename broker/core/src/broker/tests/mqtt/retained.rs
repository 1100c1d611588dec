//! Retained messages.

use super::*;
use crate::mqtt::RetainHandling;

pub(super) fn retained(topic: &str, text: &str) -> Message {
    let mut message = publication(topic, text, 1);
    message.mqtt.as_mut().unwrap().retain = true;
    message
}

#[test]
fn the_last_retained_message_of_each_topic_survives_a_failover() {
    let mut harness = started(Limits::default());
    let receipt = harness.send_with(A, retained("a.1", "old"), |_| {});
    assert!(!harness.has_receipt(receipt), "confirmed before its commit");
    for (topic, text) in [
        ("a.1", "new"),
        ("a.2", "x"),
        ("a.2", ""),
        ("a-3", "y"),
        ("$a.1", "z"),
        ("ActiveMQ.Advisory.Queue", "not retained"),
    ] {
        harness.publish(A, retained(topic, text));
    }
    harness.publish(
        A,
        with_header(message("/topic/a.4", "jms"), "ActiveMQ.Retain", "true"),
    );
    assert_eq!(harness.stored(b'R'), 4);
    harness.fail_over(0);
    harness.open(B, "b", CLEAN);
    harness.listen(B, "*.*", at(2));
    let all = harness.take_all();
    let seen: Vec<_> = all
        .iter()
        .map(|one| (body(one), fields(one).qos, fields(one).retain))
        .collect();
    assert_eq!(
        seen,
        [("new".to_owned(), 1, true), ("jms".to_owned(), 2, true)]
    );
}

#[test]
fn retain_handling_and_retain_as_published_apply() {
    let mut harness = started(Limits::default());
    harness.publish(A, retained("t", "kept"));
    harness.publish(A, retained("t.below", "other"));
    harness.open(B, "b", CLEAN);
    for (retain_handling, expected) in [
        (RetainHandling::IfNew, 1),
        (RetainHandling::IfNew, 0),
        (RetainHandling::Always, 1),
        (RetainHandling::Never, 0),
    ] {
        harness.listen(
            B,
            "t",
            Options {
                retain_handling,
                ..at(1)
            },
        );
        assert_eq!(harness.texts().len(), expected, "{retain_handling:?}");
    }
    for retain_as_published in [false, true] {
        let retain_handling = RetainHandling::Never;
        harness.listen(
            B,
            "t",
            Options {
                retain_as_published,
                retain_handling,
                ..at(1)
            },
        );
        harness.publish(A, retained("t", "live"));
        assert_eq!(fields(&harness.take_all()[0]).retain, retain_as_published);
    }
}

#[test]
fn many_retained_messages_are_queued_in_pages_and_once_across_a_failover() {
    let mut harness = started(Limits::default());
    let names: Vec<String> = (0..5_000).map(|number| format!("{number:04}")).collect();
    for name in &names {
        harness.send_with(A, retained(&format!("d.{name}"), name), |_| {});
    }
    harness.open(B, "b", persistent());
    harness.listen(B, "d.>", at(1));
    harness.elapse(1_000);
    assert!(harness.stored(b'm') <= 2_000, "{}", harness.stored(b'm'));
    harness.fail_over(0);
    harness.open(B, "b", persistent());
    assert_eq!(harness.texts(), names);
}

#[test]
fn retained_messages_are_limited_and_expire() {
    let mut harness = started(Limits {
        retained_bytes_max: 1,
        ..Limits::default()
    });
    harness.publish(
        A,
        Message {
            expires_ms: 9_000,
            ..retained("a", "large")
        },
    );
    harness.publish(A, retained("b", "refused"));
    assert!(matches!(
        harness.refusals[..],
        [Refusal::LimitReached { .. }]
    ));
    harness.elapse(8_000);
    assert_eq!(
        (
            harness.stored(b'R'),
            harness.broker.mqtt_totals().retained_bytes
        ),
        (0, 0)
    );
    harness.publish(A, retained("b", "fits"));
    harness.publish(A, retained("b", "same"));
    assert_eq!(harness.refusals.len(), 1);
    let deleted = harness.administer(Request::DeleteRetained("b".to_owned()));
    assert_eq!((deleted, harness.stored(b'R')), (Ok(Response::Count(1)), 0));
}

#[test]
fn a_retained_message_keeps_its_shared_body_until_it_is_replaced() {
    let mut harness = started(Limits::default());
    harness.open(B, "b", persistent());
    harness.listen(B, "t", at(1));
    let large = Message {
        body_type: 1,
        ..retained("t", &"x".repeat(3 << 20))
    };
    harness.publish(A, large);
    assert!(harness.take_all()[0].message.external_body.is_some());
    harness.fail_over(0);
    harness.connect(A, None);
    for (chunks, text) in [(3, "small"), (0, "")] {
        (0..3).for_each(|_| harness.elapse(1_000));
        assert_eq!(harness.stored(b'b').min(3), chunks);
        harness.publish(A, retained("t", text));
    }
}

#[test]
fn retained_messages_outlive_their_unused_topics() {
    let mut harness = started(Limits::default());
    harness.subscribe(A, 1, "/topic/t.1");
    for number in 0..12_000 {
        harness.send_with(A, retained(&format!("t.{number}"), "on"), |_| {});
    }
    harness.run();
    assert_eq!(harness.broker.topics.len(), 10_001);
    assert_eq!(harness.broker.numbers.topic, 10_002, "numbers are reused");
    harness.open(B, "b", CLEAN);
    harness.listen(B, "t.0", at(1));
    harness.publish(A, retained("t.1", "off"));
    assert_eq!(harness.bodies_of(A), ["on", "off"]);
    assert_eq!(harness.bodies_of(B), ["on"]);
}

#[test]
fn a_store_above_the_limit_keeps_every_retained_message() {
    let mut harness = started(Limits::default());
    for topic in ["a", "b", "c"] {
        harness.publish(A, retained(topic, topic));
    }
    let totals = harness.broker.mqtt_totals();
    harness.limits.retained_bytes_max = 1;
    harness.fail_over(0);
    assert_eq!(harness.broker.mqtt_totals(), totals);
    harness.connect(A, None);
    harness.publish(A, retained("b", "B"));
    harness.publish(A, retained("d", "refused"));
    harness.open(B, "b", CLEAN);
    harness.listen(B, ">", at(1));
    assert_eq!(harness.texts(), ["a", "B", "c"]);
}

#[test]
fn matching_and_expiry_continue_beyond_one_page_of_topics() {
    let mut harness = started(Limits::default());
    for number in 0..20_001 {
        harness.publish(
            A,
            Message {
                expires_ms: 10_000,
                ..retained(&format!("{number}.other"), "x")
            },
        );
    }
    harness.publish(A, retained("z.wanted", "last"));
    harness.open(B, "b", CLEAN);
    harness.listen(B, "*.wanted", at(1));
    harness.idle(20);
    assert_eq!(harness.texts(), ["last"]);
    assert_eq!(harness.stored(b'R'), 1);
}
