//! Many durable subscriptions of one topic, and those that nobody uses any more.

use prost::Message as _;
use replicamq_proto::store::v1::Batch;

use super::harness::*;
use crate::{Command, Limits, Note, Policies, Settings};

const T: &str = "/topic/t";
const COUNT: u64 = 1_000;

fn durable(harness: &mut Harness, number: u64) {
    harness.subscribe_with(A, number, T, |subscribe| {
        subscribe.durable = Some(number.to_string());
    });
}

/// Store operations for one message.
fn operations(harness: &mut Harness) -> usize {
    harness.run();
    harness.send(C, T, "x");
    assert!(harness.seal());
    let (_, batch) = harness.log.back().unwrap();
    let operations = Batch::decode(batch.clone()).unwrap().ops.len();
    harness.run();
    operations
}

#[test]
fn a_message_for_a_thousand_is_stored_as_for_one() {
    let mut harness = Harness::with(Limits::default());
    harness.connect(A, Some("a"));
    harness.connect(C, None);
    durable(&mut harness, 0);
    let for_one = operations(&mut harness);
    for number in 1..COUNT {
        durable(&mut harness, number);
    }
    assert_eq!(operations(&mut harness), for_one, "while they listen");
    assert_eq!(harness.delivered().len() as u64, 1 + COUNT);
    harness.step(A, Command::Disconnect);
    assert_eq!(operations(&mut harness), for_one, "while they are away");
    assert_eq!((harness.stored(b't'), harness.stored(b'a')), (3, 0));
    let topic = harness.broker.topics.iter().next().unwrap().1;
    assert!(topic.awake.is_empty(), "nobody looks at what comes");
    harness.fail_over(0);
    harness.connect(A, Some("a"));
    for number in 0..COUNT {
        durable(&mut harness, number);
    }
    harness.run();
    assert_eq!(harness.delivered().len() as u64, 3 + 2 * (COUNT - 1));
}

#[test]
fn what_comes_after_its_master_died_is_not_marked_as_delivered() {
    let mut harness = Harness::with(Limits::default());
    harness.connect(A, Some("a"));
    harness.connect(C, None);
    durable(&mut harness, 0);
    assert_eq!(operations(&mut harness), 2);
    harness.fail_over(0);
    harness.connect(C, None);
    operations(&mut harness);
    harness.fail_over(0);
    harness.connect(A, Some("a"));
    durable(&mut harness, 0);
    harness.run();
    let marks: Vec<bool> = harness
        .delivered()
        .iter()
        .map(|one| one.redelivered)
        .collect();
    assert_eq!(marks, [true, false]);
}

#[test]
fn who_leaves_before_anything_comes_again_does_not_lose_the_marks() {
    let mut harness = Harness::with(Limits::default());
    harness.connect(A, Some("a"));
    harness.connect(C, None);
    durable(&mut harness, 0);
    operations(&mut harness);
    assert_eq!(harness.delivered().len(), 1);
    for _ in 0..2 {
        harness.fail_over(0);
        harness.connect(A, Some("a"));
        durable(&mut harness, 0);
        harness.unsubscribe(A, 0);
        while harness.seal() || harness.commit_one() {}
    }
    durable(&mut harness, 0);
    harness.run();
    assert!(harness.delivered()[0].redelivered);
}

#[test]
fn who_comes_back_soon_waits_for_a_watermark_of_its_own() {
    let mut harness = Harness::with(Limits::default());
    harness.connect(A, Some("a"));
    harness.connect(C, None);
    durable(&mut harness, 0);
    // Its first record is on its way when it leaves, and its last when it comes back.
    assert!(harness.seal());
    harness.unsubscribe(A, 0);
    harness.send(C, T, "x");
    assert!(harness.seal());
    durable(&mut harness, 0);
    while harness.commit_one() {}
    assert!(
        harness.deliveries.is_empty(),
        "after a failover it would have no mark"
    );
    harness.run();
    assert_eq!(harness.bodies(), ["x"]);
    harness.fail_over(0);
    harness.connect(A, Some("a"));
    durable(&mut harness, 0);
    harness.run();
    assert!(harness.delivered()[0].redelivered);
}

#[test]
fn one_that_nobody_uses_is_deleted_if_its_topic_says_so() {
    let settings = Settings {
        forget_durable_after_ms: Some(10_000),
        ..Settings::default()
    };
    let mut harness = Harness::with(Limits {
        policies: Policies::for_all(&settings),
        ..Limits::default()
    });
    harness.connect(A, Some("a"));
    durable(&mut harness, 0);
    durable(&mut harness, 1);
    harness.run();
    harness.now_ms = 5_000;
    harness.unsubscribe(A, 0);
    harness.run();
    // How long it has been away is known after a failover, too.
    harness.fail_over(0);
    harness.connect(A, Some("a"));
    durable(&mut harness, 1);
    harness.tick(14_000);
    assert_eq!(harness.notes, []);
    harness.tick(15_000);
    harness.run();
    let forgotten = Note::DurableForgotten {
        client_id: "a".to_owned(),
        name: "0".to_owned(),
    };
    assert_eq!(harness.notes, [forgotten]);
    assert_eq!(harness.stored(b'd'), 1);
    harness.tick(100_000);
    assert_eq!(harness.stored(b'd'), 1, "the other one has its consumer");
}

/// Each message was held against its selector, however much waited for it.
#[test]
fn one_that_selects_takes_no_notice_while_something_waits_for_it() {
    let mut harness = Harness::with(Limits::default());
    harness.connect(A, Some("a"));
    harness.connect(C, None);
    let subscribe = |harness: &mut Harness| {
        harness.subscribe_with(A, 0, T, |subscribe| {
            subscribe.durable = Some("s".to_owned());
            subscribe.selector = Some("colour = 'red'".to_owned());
        });
        harness.run();
    };
    let send = |harness: &mut Harness, colour: &str| {
        let message = with_header(message(T, colour), "colour", colour);
        harness.send_with(C, message, |_| {});
        harness.run();
    };
    let is_awake = |harness: &Harness| {
        let topic = harness.broker.topics.iter().next().unwrap().1;
        !topic.awake.is_empty()
    };
    subscribe(&mut harness);
    harness.unsubscribe(A, 0);
    // What nobody wants need not stay.
    for _ in 0..300 {
        send(&mut harness, "blue");
    }
    assert!(is_awake(&harness) && harness.stored(b't') < 300);
    for colour in ["red", "blue", "red"] {
        send(&mut harness, colour);
        assert!(!is_awake(&harness));
    }
    subscribe(&mut harness);
    assert!(is_awake(&harness));
    send(&mut harness, "red");
    assert_eq!(harness.bodies(), ["red", "red", "red"]);
    harness.unsubscribe(A, 0);
    assert!(!is_awake(&harness), "it gave them back");
}

#[test]
fn a_failover_does_not_restart_the_absence_of_one_that_was_connected() {
    for topics in ["/topic/t", "/topic/*"] {
        let mut harness = Harness::with(limited(&Settings {
            forget_durable_after_ms: Some(10_000),
            ..Settings::default()
        }));
        harness.connect_durable(topics);
        harness.run();
        for now_ms in [2_000, 6_000, 11_999, 12_000] {
            assert_eq!(harness.notes, []);
            harness.fail_over(0);
            harness.tick(now_ms);
            harness.run();
        }
        assert!(
            matches!(harness.notes[..], [Note::DurableForgotten { .. }]),
            "{topics}"
        );
    }
}
