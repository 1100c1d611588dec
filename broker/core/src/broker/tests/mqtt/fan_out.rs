//! Messages with more copies than one batch holds.

use super::*;
use crate::broker::tests::forward::{forward, with_rules};
use crate::keyspace::staged;
use crate::{Schedule, SubscriptionId};

const TOPIC: &str = "VirtualTopic.t";
const QUEUE: &str = "Consumer.a.VirtualTopic.t";

fn with_sessions(limits: Limits, sessions: usize) -> Harness {
    let mut harness = started(limits);
    for number in 0..sessions {
        harness.open(B, &number.to_string(), persistent());
        harness.listen(B, TOPIC, at(2));
        harness.leave(B);
    }
    harness
}

/// Sixty copies take several batches, because a header is not shared.
fn bulky(text: &str) -> Message {
    with_header(publication(TOPIC, text, 2), "padding", &"x".repeat(300_000))
}

fn send_in_transaction(harness: &mut Harness, message: Message) {
    harness.send_with(A, message, |send| send.transaction = Some(TransactionId(1)));
}

fn assert_all_receive(harness: &mut Harness, sessions: usize, expected: &[&str]) {
    harness.elapse(1);
    assert_eq!(harness.refusals, []);
    assert_eq!(
        [staged::KIND, staged::SEND_KIND].map(|it| harness.stored(it)),
        [0, 0]
    );
    assert_eq!(harness.broker.staging.bytes, 0);
    for number in 0..sessions {
        harness.open(B, &number.to_string(), persistent());
        assert_eq!(harness.texts(), expected, "session {number}");
        harness.leave(B);
    }
}

#[test]
fn no_batch_grows_with_the_copies_and_later_messages_stay_behind() {
    let mut harness = with_sessions(Limits::default(), 200);
    let receipt = harness.send_with(A, bulky("1"), |_| {});
    assert!(!harness.has_receipt(receipt));
    harness.send_with(A, publication(TOPIC, "2", 1), |_| {});
    while harness.seal() || harness.commit_one() || harness.load_one() {
        assert!(harness.log.iter().all(|(_, batch)| batch.len() < 9 << 20));
    }
    assert!(harness.has_receipt(receipt));
    assert_all_receive(&mut harness, 200, &["1", "2"]);
}

#[test]
fn a_failover_after_any_batch_leaves_one_copy_each_in_order() {
    for batches in 0..7 {
        let mut harness = with_sessions(Limits::default(), 60);
        harness.begin(A, 1);
        send_in_transaction(&mut harness, publication(TOPIC, "1", 1));
        send_in_transaction(&mut harness, bulky("2"));
        send_in_transaction(&mut harness, publication(TOPIC, "3", 1));
        harness.commit_transaction(A, 1);
        for _ in 0..batches {
            harness.seal();
            harness.commit_one();
            harness.load_one();
        }
        harness.fail_over(0);
        let expected: &[&str] = if batches == 0 { &[] } else { &["1", "2", "3"] };
        assert_all_receive(&mut harness, 60, expected);
    }
}

#[test]
fn a_repeated_send_and_a_rollback_add_no_copies() {
    let mut harness = with_sessions(listing(), 60);
    for _ in 0..2 {
        harness.send_with(A, bulky("once"), |send| {
            send.duplicate_key = Some("k".to_owned());
        });
    }
    harness.begin(A, 1);
    send_in_transaction(&mut harness, bulky("never"));
    harness.abort(A, 1);
    assert_all_receive(&mut harness, 60, &["once"]);
}

#[test]
fn a_will_follows_the_last_publication_and_a_scheduled_message_fans_out() {
    let mut harness = with_sessions(Limits::default(), 60);
    let schedule = Schedule {
        delay_ms: 5_000,
        ..Schedule::default()
    };
    harness.send_with(A, bulky("due"), |send| send.schedule = Some(schedule));
    let mut open = with_will(CLEAN, 0);
    open.will.as_mut().unwrap().message = publication(TOPIC, "will", 1);
    harness.open(C, "c", open);
    harness.send_with(C, bulky("last"), |_| {});
    harness.leave(C);
    (0..3).for_each(|_| harness.elapse(5_000));
    assert_all_receive(&mut harness, 60, &["last", "will", "due"]);
}

#[test]
fn staged_copies_equal_those_of_a_single_batch() {
    let deliveries = |(fan_out_bytes, fan_out_subscriptions): (usize, usize), topic: &str| {
        let rules = [forward("/topic/in", &["q", "/topic/VirtualTopic.t"])];
        let mut harness = with_sessions(
            Limits {
                fan_out_bytes,
                fan_out_subscriptions,
                ..with_rules(rules)
            },
            3,
        );
        harness.subscribe(A, 1, QUEUE);
        harness.subscribe(A, 2, "/topic/VirtualTopic.t");
        harness.open(B, "0", persistent());
        harness.open(C, "c", CLEAN);
        harness.listen(C, "share/VirtualTopic.*", at(1));
        harness.listen(
            C,
            "VirtualTopic.*",
            Options {
                identifier: 7,
                ..at(0)
            },
        );
        let mut sent = with_header(publication(topic, "x", 2), "color", "red");
        sent.expires_ms = 99_000;
        harness.publish(A, sent);
        let all = harness.delivered().into_iter();
        let mut all: Vec<((ConnectionId, SubscriptionId), _)> = all
            .map(|it| ((it.connection, it.subscription), it.message))
            .collect();
        all.sort_by_key(|(consumer, _)| *consumer);
        assert_eq!(all.len(), 5);
        all
    };
    for topic in [TOPIC, "in"] {
        let direct = deliveries((usize::MAX, usize::MAX), topic);
        assert_eq!(deliveries((0, usize::MAX), topic), direct);
        assert_eq!(deliveries((0, 0), topic), direct);
    }
}

#[test]
fn more_fan_outs_than_are_tracked_stay_in_order_and_delay_other_sends() {
    let mut harness = with_sessions(
        Limits {
            fan_out_bytes: 0,
            ..Limits::default()
        },
        5,
    );
    let texts = ["1", "2", "3", "4", "5", "6", "7", "8", "9"];
    let clients = || (10..).map(ConnectionId).zip(texts);
    for (id, text) in clients() {
        let mut open = with_will(CLEAN, 0);
        open.will.as_mut().unwrap().message = publication(TOPIC, text, 1);
        harness.open(id, &format!("will{text}"), open);
    }
    for (id, _) in clients() {
        harness.step(id, Command::Disconnect);
    }
    let receipt = harness.send(A, "unrelated", "x");
    assert!(harness.waiting.contains_key(&A));
    assert_all_receive(&mut harness, 5, &texts);
    assert!(harness.has_receipt(receipt));
}

fn listing() -> Limits {
    Limits {
        fan_out_subscriptions: 3,
        ..Limits::default()
    }
}

#[test]
fn a_publication_to_very_many_sessions_takes_bounded_steps() {
    let mut harness = with_sessions(Limits::default(), 6_000);
    // The harness audits the work of each step.
    let receipt = harness.send_with(A, publication(TOPIC, "1", 1), |_| {});
    harness.publish(A, publication(TOPIC, "2", 1));
    assert!(harness.has_receipt(receipt));
    assert_eq!(harness.stored(b'm'), 12_000);
    assert_all_receive(&mut harness, 20, &["1", "2"]);
}

#[test]
fn a_listed_publication_waits_for_a_full_session_and_skips_one_that_ended() {
    let mut harness = with_sessions(
        Limits {
            policies: crate::Policies::for_all(&Settings {
                queue_messages_max: Some(1),
                ..Settings::default()
            }),
            ..listing()
        },
        5,
    );
    harness.publish(A, publication(TOPIC, "1", 1));
    let receipt = harness.send_with(A, publication(TOPIC, "2", 1), |_| {});
    harness.open(C, "4", CLEAN);
    for number in 0..4 {
        assert!(!harness.has_receipt(receipt));
        harness.open(B, &number.to_string(), persistent());
        assert_eq!(harness.texts()[0], "1");
        harness.leave(B);
    }
    assert!(harness.has_receipt(receipt));
    assert_all_receive(&mut harness, 3, &["2"]);
}

#[test]
fn a_listed_publication_reaches_all_sessions_or_none() {
    for batches in 0..4 {
        let mut harness = with_sessions(listing(), 5);
        harness.send_with(A, publication(TOPIC, "1", 1), |_| {});
        let mut effects = Vec::new();
        harness
            .broker
            .continue_deferred(harness.now_ms, &mut effects);
        harness.take(effects);
        for _ in 0..batches {
            harness.seal();
            harness.commit_one();
            harness.load_one();
        }
        harness.fail_over(0);
        assert_all_receive(&mut harness, 5, if batches == 0 { &[] } else { &["1"] });
    }
}

#[test]
fn copies_beyond_the_size_of_a_transaction_are_refused_together() {
    let limits = Limits {
        transaction_sent_bytes_max: 50 << 20,
        ..Limits::default()
    };
    let mut harness = with_sessions(limits, 200);
    harness.publish(A, bulky("1"));
    assert!(
        matches!(harness.refusals.pop(), Some(Refusal::LimitReached { limit, .. }) if limit == 50 << 20)
    );
    assert_all_receive(&mut harness, 200, &[]);
}

#[test]
fn a_new_master_finishes_the_records_of_format_7() {
    let template = b"\x0a\x12\x0a\x01i\x12\x08/topic/t\x30\x01\x4a\x01x";
    let copy = b"\x12\x0c\x12\x08/queue/q\x30\x01";
    let records = [
        (b"V".to_vec(), vec![0, 0, 0, 7]),
        (
            [&b"U"[..], &[0; 8]].concat(),
            b"\x08\x01\x10\x01\x18\x22\x20\x01".to_vec(),
        ),
        (
            [&b"u"[..], &[0; 16]].concat(),
            [&template[..], copy].concat(),
        ),
    ];
    let mut harness = Harness::with(Limits::default());
    harness
        .store
        .extend(records.map(|(key, value)| (key.into(), value.into())));
    harness.fail_over(0);
    harness.connect(A, None);
    harness.subscribe(A, 1, "q");
    harness.elapse(1);
    assert_eq!(harness.bodies(), ["x"]);
}
