//! Which messages are dead letters, and where they go, by policy.

use super::harness::*;
use crate::message::header::header;
use crate::{DeadLetterQueue, DestinationKind, Limits, Policies, Settings};

fn limits(settings: &Settings) -> Limits {
    Limits {
        policies: Policies::for_all(settings),
        ..Limits::default()
    }
}

/// Expires at 2 seconds.
fn mortal(to: &str, persistent: bool) -> replicamq_proto::store::v1::Message {
    let mut message = message(to, "mortal");
    message.expires_ms = 2_000;
    message.persistent = persistent;
    message
}

fn expire(harness: &mut Harness) {
    for _ in 0..3 {
        harness.tick(harness.now_ms.max(2_000) + 1_000);
        harness.run();
    }
}

fn depths(harness: &Harness) -> Vec<(String, u64)> {
    let all = harness.broker.destinations().into_iter();
    let queues = all.filter(|one| one.kind == DestinationKind::Queue && one.depth > 0);
    queues.map(|one| (one.name.clone(), one.depth)).collect()
}

#[test]
fn what_expires_is_a_dead_letter_wherever_it_was() {
    // In the store alone, and in the memory of a queue whose consumer is busy.
    for consumers in 0..2 {
        let mut harness = Harness::connected(limits(&Settings::default()));
        if consumers > 0 {
            harness.subscribe_with(B, 1, "q", |subscribe| subscribe.credit = 1);
            harness.send(A, "q", "busy");
        }
        harness.send_with(A, mortal("q", true), |_| {});
        harness.send_with(A, mortal("q", false), |_| {});
        harness.run();
        harness.delivered();
        expire(&mut harness);
        assert_eq!(harness.depth("ActiveMQ.DLQ"), 1, "{consumers}");
        harness.subscribe(C, 1, "ActiveMQ.DLQ");
        harness.run();
        let letter = harness.delivered().remove(0);
        let header = |name| header(&letter.message, name);
        assert_eq!(header("original-destination"), Some("q"));
        assert_eq!(header("dlqDeliveryFailureCause"), Some("expired"));
        assert_eq!(header("originalExpiration"), Some("2000"));
        assert_eq!(letter.message.expires_ms, 0);
        // Read again after a failover, it is one letter still.
        harness.fail_over(0);
        harness.connect_all();
        expire(&mut harness);
        assert_eq!(harness.depth("ActiveMQ.DLQ"), 1);
    }
}

#[test]
fn each_destination_may_have_a_queue_of_its_own() {
    let mut harness = Harness::connected(limits(&Settings {
        redeliveries_max: Some(0),
        dead_letter_queue: Some(DeadLetterQueue::named("DLQ.*")),
        dead_letter_non_persistent: Some(true),
        ..Settings::default()
    }));
    for (number, queue) in [(1, "a"), (2, "b")] {
        harness.subscribe(B, number, queue);
        harness.send_with(A, volatile(queue, "x"), |_| {});
        let delivery = harness.delivered().remove(0);
        harness.reject(&delivery);
        harness.run();
    }
    let expected = ["DLQ.a", "DLQ.b"].map(|name| (name.to_owned(), 1));
    assert_eq!(depths(&harness), expected);
    // It stays there, though that queue, too, has one for its dead letters.
    harness.subscribe(C, 1, "DLQ.a");
    harness.run();
    let letter = harness.delivered().remove(0);
    let mode = header(&letter.message, "originalDeliveryMode");
    assert_eq!(
        (letter.message.persistent, mode),
        (true, Some("NON_PERSISTENT"))
    );
    harness.reject(&letter);
    harness.run();
    assert_eq!(depths(&harness), expected);
}

#[test]
fn a_policy_may_want_none() {
    for settings in [
        Settings {
            dead_letter_queue: Some(DeadLetterQueue::NONE),
            ..Settings::default()
        },
        Settings {
            dead_letter_expired: Some(false),
            ..Settings::default()
        },
    ] {
        let mut harness = Harness::connected(limits(&settings));
        harness.send_with(A, mortal("q", true), |_| {});
        harness.run();
        expire(&mut harness);
        assert_eq!(depths(&harness), []);
        assert_eq!(harness.stored(b'm'), 0);
    }
}

#[test]
fn a_dead_letter_may_expire_and_leaves_nothing() {
    let mut harness = Harness::connected(limits(&Settings {
        dead_letter_time_to_live_ms: Some(10_000),
        ..Settings::default()
    }));
    harness.send_with(A, mortal("q", true), |_| {});
    harness.run();
    expire(&mut harness);
    assert_eq!(harness.depth("ActiveMQ.DLQ"), 1);
    harness.now_ms += 10_000;
    expire(&mut harness);
    assert_eq!(depths(&harness), []);
}

#[test]
fn a_message_that_expires_for_several_durable_subscriptions_is_one_dead_letter() {
    let mut harness = Harness::with(limits(&Settings::default()));
    for (connection, name) in [(A, "a"), (B, "b")] {
        harness.connect(connection, Some(name));
        harness.subscribe_with(connection, 1, "/topic/t", |subscribe| {
            subscribe.durable = Some("s".to_owned());
            subscribe.credit = 1;
        });
    }
    harness.run();
    harness.send(A, "/topic/t", "busy");
    harness.send_with(A, mortal("/topic/t", true), |_| {});
    harness.run();
    assert_eq!(harness.delivered().len(), 2);
    expire(&mut harness);
    assert_eq!(harness.depth("ActiveMQ.DLQ"), 1);
}
