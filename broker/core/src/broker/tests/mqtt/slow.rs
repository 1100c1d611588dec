//! The slow-consumer policies of topics, applied to MQTT subscribers.

use super::*;
use crate::policy::slow_consumer::SlowConsumer;
use crate::{Pattern, Policies, Rule};

fn aborting(when: SlowConsumer) -> Harness {
    let rule = Rule {
        kind: DestinationKind::Topic,
        pattern: Pattern::parse("t.>").unwrap(),
        settings: Settings {
            abort_slow_after_ms: Some(2_000),
            abort_slow_when: Some(when),
            pending_messages_max: Some(20),
            ..Settings::default()
        },
    };
    started(Limits {
        policies: Policies::new(vec![rule]),
        ..Limits::default()
    })
}

fn flood(harness: &mut Harness, topic: &str, count: usize) {
    for _ in 0..count {
        harness.publish(A, publication(topic, "x", 1));
    }
}

#[test]
fn a_stalled_subscriber_is_disconnected_by_the_policy_of_its_topic() {
    use SlowConsumer::{Backlogged, Holding, Idle, Stalled};
    for when in [Holding, Backlogged, Stalled, Idle] {
        for (open, filter, kept) in [
            (CLEAN, "t.*", 0),
            (persistent(), ">", 15),
            (CLEAN, "g/t.a", 0),
        ] {
            let mut harness = aborting(when);
            harness.open(B, "b", open);
            harness.listen(B, filter, at(1));
            harness.open(C, "c", CLEAN);
            harness.listen(C, "other", at(1));
            flood(&mut harness, "t.a", 15);
            harness.idle(2);
            assert_eq!(harness.replaced, []);
            harness.idle(1);
            assert_eq!(harness.replaced, [B], "{when:?} {filter}");
            assert!(matches!(&harness.refusals[..],
                [Refusal::KeptTooLong { destination, .. }] if destination == "/topic/t.a"));
            assert_eq!(harness.broker.totals().depth, kept);
        }
    }
}

#[test]
fn a_subscriber_that_stays_far_behind_is_disconnected_only_if_that_frees_its_backlog() {
    for (open, replaced) in [(CLEAN, &[B][..]), (persistent(), &[])] {
        let mut harness = aborting(SlowConsumer::Holding);
        harness.open(B, "b", open);
        harness.listen(B, "t.a", at(1));
        flood(&mut harness, "t.a", 50);
        for _ in 0..5 {
            let oldest = harness.deliveries.pop_front().unwrap();
            harness.accept(&oldest);
            harness.elapse(500);
        }
        assert_eq!(harness.replaced, replaced);
    }
}

#[test]
fn other_topics_and_a_window_that_is_not_full_disconnect_nobody() {
    for (topic, count) in [("other", 50), ("t.a", 5)] {
        let mut harness = aborting(SlowConsumer::Holding);
        harness.open(B, "b", CLEAN);
        harness.listen(B, topic, at(1));
        flood(&mut harness, topic, count);
        harness.idle(5);
        assert_eq!(harness.replaced, []);
    }
}
