//! Topics that feed queues, queues that are mirrored, and names that clients may not make.

use super::harness::*;
use crate::{DestinationKind, Limits, Pattern, Policies, Refusal, Rule, Settings, TransactionId};

const T: &str = "/topic/VirtualTopic.t";

fn ruled(kind: DestinationKind, pattern: &str, settings: Settings) -> Limits {
    let rule = Rule {
        kind,
        pattern: Pattern::parse(pattern).unwrap(),
        settings,
    };
    Limits {
        policies: Policies::new(vec![rule]),
        ..Limits::default()
    }
}

fn depths(harness: &Harness, queues: [&str; 2]) -> [u64; 2] {
    queues.map(|queue| harness.depth(queue))
}

#[test]
fn each_queue_of_its_consumers_gets_a_copy() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(A, 1, "Consumer.a.VirtualTopic.t");
    harness.subscribe(B, 1, "Consumer.a.VirtualTopic.t");
    harness.subscribe(C, 1, "Consumer.b.VirtualTopic.t");
    harness.subscribe(C, 2, T);
    harness.subscribe(C, 3, "Consumer.b.VirtualTopic.other");
    harness.run();
    for body in ["1", "2"] {
        let receipt = harness.send(A, T, body);
        assert!(!harness.has_receipt(receipt));
        harness.run();
        assert!(harness.has_receipt(receipt));
    }
    harness.send_with(A, volatile(T, "3"), |_| {});
    let each = [A, B, C].map(|connection| harness.bodies_of(connection).len());
    assert_eq!(each, [2, 1, 6]);
    for delivery in harness.delivered() {
        let origin = crate::message::header::header(&delivery.message, "original-destination");
        let is_copy = delivery.message.destination != T;
        assert_eq!(origin, is_copy.then_some(T));
    }
}

#[test]
fn a_queue_without_messages_outlives_its_master_and_a_long_rest() {
    let mut harness = Harness::connected(Limits::default());
    let receipt = harness.subscribe_with(A, 1, "Consumer.a.VirtualTopic.t", |_| {});
    assert!(!harness.has_receipt(receipt), "it is not safe yet");
    harness.run();
    assert!(harness.has_receipt(receipt));
    harness.fail_over(0);
    harness.connect_all();
    for _ in 0..200 {
        harness.tick(harness.now_ms + 20_000);
        harness.run();
    }
    harness.send(B, T, "1");
    harness.run();
    assert_eq!(harness.depth("Consumer.a.VirtualTopic.t"), 1);
}

#[test]
fn copies_are_there_or_not_as_one() {
    let queues = ["Consumer.a.VirtualTopic.t", "Consumer.b.VirtualTopic.t"];
    let keyed = |harness: &mut Harness| {
        harness.begin(A, 1);
        harness.send_with(A, message(T, "x"), |send| {
            send.transaction = Some(TransactionId(1));
            send.duplicate_key = Some("k".to_owned());
        });
        harness.commit_transaction(A, 1)
    };
    for survivors in [0, 1] {
        let mut harness = Harness::connected(Limits::default());
        for queue in queues {
            harness.subscribe_with(A, 1, queue, |_| {});
            harness.unsubscribe(A, 1);
        }
        harness.run();
        keyed(&mut harness);
        harness.fail_over(survivors);
        harness.connect_all();
        let before = survivors as u64;
        assert_eq!(depths(&harness, queues), [before; 2]);
        let receipt = keyed(&mut harness);
        harness.run();
        assert!(harness.has_receipt(receipt));
        assert_eq!(depths(&harness, queues), [1, 1]);
    }
}

#[test]
fn a_rule_makes_others_virtual_or_none() {
    for (is_virtual, topic) in [(true, "news.x"), (false, "VirtualTopic.x")] {
        let settings = Settings {
            virtual_topic: Some(is_virtual),
            ..Settings::default()
        };
        let limits = ruled(DestinationKind::Topic, topic, settings);
        let mut harness = Harness::connected(limits);
        let queue = format!("Consumer.a.{topic}");
        harness.subscribe(A, 1, &queue);
        harness.run();
        harness.send(B, &format!("/topic/{topic}"), "1");
        harness.run();
        assert_eq!(harness.depth(&queue), u64::from(is_virtual));
    }
}

#[test]
fn a_mirrored_queue_shows_what_is_sent_to_it() {
    let settings = Settings {
        mirrored: Some(true),
        ..Settings::default()
    };
    let mut harness = Harness::connected(ruled(DestinationKind::Queue, "q", settings));
    harness.subscribe(A, 1, "/topic/VirtualTopic.Mirror.q");
    harness.subscribe(B, 1, "Consumer.b.VirtualTopic.Mirror.q");
    harness.run();
    harness.send(C, "q", "1");
    harness.send(C, "other,q", "2");
    harness.run();
    assert_eq!(harness.bodies_of(A), ["1", "2"]);
    assert_eq!(harness.bodies_of(B), ["1", "2"]);
    assert_eq!(depths(&harness, ["q", "other"]), [2, 1]);
}

#[test]
fn where_names_are_not_made_by_use_only_known_ones_are_there() {
    let settings = Settings {
        create_destinations: Some(false),
        ..Settings::default()
    };
    let mut harness = Harness::connected(Limits::default());
    harness.send(A, "known.a", "1");
    harness.limits = ruled(DestinationKind::Queue, "known.>", settings);
    harness.fail_over(1);
    harness.connect_all();
    harness.send(A, "known.a", "2");
    harness.send(A, "/topic/known.b", "1");
    assert!(harness.refusals.is_empty());
    harness.send(A, "known.b", "1");
    harness.subscribe(A, 1, "known.b");
    let unknown = Refusal::DestinationUnknown {
        address: "/queue/known.b".to_owned(),
    };
    assert_eq!(harness.refusals, [unknown.clone(), unknown]);
    assert_eq!(harness.depth("known.a"), 2);
}
