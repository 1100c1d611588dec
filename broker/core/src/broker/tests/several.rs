//! Subscriptions to several destinations.

use super::harness::*;
use crate::{AcknowledgeMode, Delivery, DestinationKind, Disposition, Limits, Refusal};

/// Credit for `credit` messages, and one acknowledgement for all before it.
fn cumulatively(harness: &mut Harness, number: u64, to: &str, credit: u32) {
    harness.subscribe_with(B, number, to, |subscribe| {
        subscribe.credit = credit;
        subscribe.mode = AcknowledgeMode::Cumulative;
    });
}

fn send_all(harness: &mut Harness, to: &str, bodies: &[&str]) {
    for body in bodies {
        harness.send(A, to, body);
    }
    harness.run();
}

/// Accepts one after the other, until nothing more comes.
fn drain(harness: &mut Harness) -> Vec<String> {
    let mut bodies = Vec::new();
    harness.run();
    while let Some(delivery) = harness.deliveries.pop_front() {
        bodies.push(body(&delivery));
        harness.accept(&delivery);
        harness.run();
    }
    bodies
}

#[test]
fn a_wildcard_joins_what_is_there_and_what_comes() {
    let mut harness = Harness::connected(Limits::default());
    send_all(&mut harness, "a.x", &["1"]);
    send_all(&mut harness, "b.x", &["of another"]);
    harness.subscribe(B, 1, "/queue/a.*");
    harness.subscribe(B, 2, "/topic/a.>");
    harness.run();
    send_all(&mut harness, "a.y", &["2"]);
    send_all(&mut harness, "/topic/a", &["3"]);
    send_all(&mut harness, "/topic/a.b.c", &["4"]);
    send_all(&mut harness, "a.y.z", &["deeper"]);
    let seen = harness.delivered();
    let seen: Vec<_> = seen
        .iter()
        .map(|one| (one.subscription.0, body(one)))
        .collect();
    let expected = [(1, "1"), (1, "2"), (2, "3"), (2, "4")];
    assert_eq!(
        seen,
        expected.map(|(number, body)| (number, body.to_owned()))
    );
}

#[test]
fn one_credit_and_one_acknowledgement_are_for_all() {
    let mut harness = Harness::connected(Limits::default());
    send_all(&mut harness, "a", &["1", "2", "3"]);
    send_all(&mut harness, "b", &["4", "5", "6"]);
    cumulatively(&mut harness, 1, "a,b,topic://c", 4);
    harness.run();
    send_all(&mut harness, "/topic/c", &["7", "8"]);
    let first = harness.delivered();
    assert_eq!(first.len(), 4, "the credit is one");
    assert!(first.is_sorted_by_key(|one| one.delivery));
    harness.accept(&first[3]);
    harness.run();
    assert_eq!((harness.depth("a") + harness.depth("b")), 2);
    let mut bodies: Vec<String> = first.iter().map(body).collect();
    bodies.extend(drain(&mut harness));
    bodies.sort_unstable();
    assert_eq!(bodies, ["1", "2", "3", "4", "5", "6", "7", "8"]);
    assert_eq!((harness.depth("a") + harness.depth("b")), 0);
}

#[test]
fn a_deep_queue_keeps_nobody_from_the_others() {
    let mut harness = Harness::connected(Limits::default());
    let deep: Vec<String> = (0..50).map(|number| number.to_string()).collect();
    let deep: Vec<&str> = deep.iter().map(String::as_str).collect();
    send_all(&mut harness, "q.deep", &deep);
    for queue in ["q.a", "q.b"] {
        send_all(&mut harness, queue, &["x", "x", "x"]);
    }
    cumulatively(&mut harness, 1, "q.*,topic://t", 1);
    for _ in 0..3 {
        harness.send(A, "/topic/t", "x");
    }
    let order = drain(&mut harness);
    let last = order.iter().rposition(|body| body == "x").unwrap();
    assert_eq!(order.len(), 59);
    assert!(last < 14, "in turn: {order:?}");
}

#[test]
fn copies_of_several_topics_keep_their_order() {
    let mut harness = Harness::connected(Limits::default());
    cumulatively(&mut harness, 1, "/topic/>", 1);
    for number in 0..6 {
        harness.send(
            A,
            ["/topic/a", "/topic/b.c"][number % 2],
            &number.to_string(),
        );
    }
    let first = harness.delivered().remove(0);
    harness.reject(&first);
    assert!(harness.deliveries[0].redelivered);
    assert_eq!(drain(&mut harness), ["0", "1", "2", "3", "4", "5"]);
}

#[test]
fn each_topic_counts_its_own_copies() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "/topic/*");
    for to in ["/topic/a", "/topic/b", "/topic/b"] {
        harness.send(A, to, "x");
    }
    let in_flight = |harness: &Harness, name| {
        let status = harness.status(DestinationKind::Topic, name);
        (status.consumers, status.in_flight, status.dequeued)
    };
    assert_eq!(in_flight(&harness, "a"), (1, 1, 0));
    assert_eq!(in_flight(&harness, "b"), (1, 2, 0));
    let first = harness.delivered().remove(0);
    harness.accept(&first);
    assert_eq!(in_flight(&harness, "a"), (1, 0, 1));
    assert_eq!(in_flight(&harness, "b"), (1, 2, 0));
}

#[test]
fn what_is_not_acknowledged_goes_back_to_its_queue() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "a,b");
    send_all(&mut harness, "a", &["1"]);
    send_all(&mut harness, "b", &["2"]);
    harness.subscribe(C, 1, "b");
    let delivered = harness.delivered();
    harness.reject(&delivered[1]);
    let again = harness.delivered();
    assert_eq!((again.len(), again[0].redelivered), (1, true));
    harness.unsubscribe(B, 1);
    harness.subscribe(C, 2, "a");
    harness.run();
    assert_eq!(harness.bodies_of(C), ["2", "1"]);
    let clients = &harness.broker.clients;
    assert_eq!(clients.subscriptions.len(), 2, "no member is left behind");
}

#[test]
fn a_transaction_takes_from_several_and_gives_back() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "q.*");
    send_all(&mut harness, "q.a", &["1"]);
    send_all(&mut harness, "q.b", &["2"]);
    let settle = |harness: &mut Harness, all: &[Delivery]| {
        harness.begin(B, 1);
        for delivery in all {
            harness.settle_delivery(delivery, Disposition::Accepted, Some(1));
        }
    };
    let first = harness.delivered();
    settle(&mut harness, &first);
    harness.abort(B, 1);
    let second = harness.delivered();
    assert!(second.iter().all(|one| one.redelivered));
    settle(&mut harness, &second);
    harness.commit_transaction(B, 1);
    harness.run();
    assert_eq!(
        (second.len(), harness.depth("q.a") + harness.depth("q.b")),
        (2, 0)
    );
}

#[test]
fn selector_priority_and_exclusive_are_as_of_one() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe_with(B, 1, "q.*", |subscribe| {
        subscribe.selector = Some("for = 'b'".to_owned());
    });
    harness.subscribe_with(C, 1, "q.*", |subscribe| subscribe.priority = -1);
    for queue in ["q.a", "q.b"] {
        harness.send_with(A, with_header(message(queue, "b"), "for", "b"), |_| {});
        harness.send(A, queue, "c");
    }
    harness.run();
    assert_eq!(harness.bodies_of(B), ["b", "b"]);
    assert_eq!(harness.bodies_of(C), ["c", "c"]);
    harness.delivered();
    harness.subscribe_with(B, 2, "q.>", |subscribe| subscribe.exclusive = true);
    send_all(&mut harness, "q.a", &["1", "2"]);
    send_all(&mut harness, "q.new", &["3"]);
    assert_eq!(harness.bodies_of(B), ["1", "2", "3"]);
    assert_eq!(harness.bodies_of(C), [""; 0]);
}

#[test]
fn who_waits_for_bytes_goes_on_everywhere() {
    let limits = Limits {
        connection_outstanding_bytes_max: 1_000,
        outstanding_bytes_max: 2_000,
        ..Limits::default()
    };
    let mut harness = Harness::connected(limits);
    harness.subscribe(B, 1, "q.*,topic://t");
    for number in 0..4 {
        for to in ["q.a", "q.b", "/topic/t"] {
            harness.send(A, to, &format!("{number}{}", "x".repeat(500)));
        }
    }
    harness.run();
    assert_eq!(harness.deliveries.len(), 2);
    assert_eq!(drain(&mut harness).len(), 12);
}

#[test]
fn a_browser_sees_one_queue_after_the_other_and_one_end() {
    let mut harness = Harness::connected(Limits::default());
    for (queue, bodies) in [("q.a", ["1", "2"]), ("q.b", ["3", "4"])] {
        send_all(&mut harness, queue, &bodies);
    }
    let browse = |harness: &mut Harness, number, to| {
        harness.subscribe_with(B, number, to, |subscribe| {
            subscribe.browse = true;
            subscribe.credit = 1;
        });
    };
    browse(&mut harness, 1, "q.none,q.*");
    assert_eq!(drain(&mut harness), ["1", "2", "3", "4"]);
    assert_eq!(harness.browse_ends, 1);
    browse(&mut harness, 2, "nothing.like.*");
    assert_eq!(harness.browse_ends, 2);
    browse(&mut harness, 3, "q.*,/topic/t");
    assert!(harness.refusals[0].to_string().contains("only queues"));
}

/// A queue and a topic that only a wildcard subscription reads.
#[test]
fn who_overhears_keeps_nothing_from_being_forgotten() {
    let mut harness = Harness::connected(Limits::default());
    cumulatively(&mut harness, 1, "q.*,/topic/t.*,q.named", 1);
    harness.send(A, "q.a", "1");
    harness.run();
    harness.send(A, "/topic/t.a", "2");
    let names = |harness: &Harness| {
        let all = harness.broker.destinations().into_iter();
        all.map(|one| one.name).collect::<Vec<_>>()
    };
    let rest = |harness: &mut Harness| {
        for _ in 0..200 {
            harness.tick(harness.now_ms + 10_000);
            harness.run();
        }
    };
    rest(&mut harness);
    assert_eq!(
        names(&harness),
        ["q.a", "q.named"],
        "a copy outlives its topic"
    );
    assert_eq!(drain(&mut harness), ["1", "2"]);
    rest(&mut harness);
    assert_eq!(names(&harness), ["q.named"]);
    assert_eq!(harness.broker.clients.subscriptions.len(), 2);
    send_all(&mut harness, "q.a", &["3"]);
    send_all(&mut harness, "/topic/t.a", &["4"]);
    assert_eq!(drain(&mut harness), ["3", "4"], "it joins again");
}

#[test]
fn after_a_failover_all_is_there_to_be_read_again() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "q.*");
    send_all(&mut harness, "q.a", &["1"]);
    send_all(&mut harness, "q.b", &["2"]);
    harness.fail_over(0);
    harness.connect_all();
    harness.subscribe(B, 1, "q.*");
    harness.run();
    assert!(harness.deliveries.iter().all(|one| one.redelivered));
    assert_eq!(drain(&mut harness), ["1", "2"]);
}

#[test]
fn joins_are_bounded_and_shared_ones_refused() {
    let limits = Limits {
        joins_max: 3,
        ..Limits::default()
    };
    let mut harness = Harness::connected(limits);
    harness.subscribe(B, 1, "q.a,q.b,/topic/q.*");
    harness.subscribe(C, 1, "q.*");
    assert!(matches!(
        harness.refusals.pop(),
        Some(Refusal::LimitReached { limit: 3, .. })
    ));
    harness.send(A, "/topic/q.a", "fits");
    harness.send(A, "/topic/q.b", "does not");
    assert_eq!((harness.refusals.len(), harness.deliveries.len()), (1, 1));
    harness.unsubscribe(B, 1);
    harness.subscribe(C, 1, "q.*");
    harness.subscribe_with(C, 2, "/topic/q.*", |subscribe| {
        subscribe.shared = Some("s".to_owned());
    });
    let refusal = harness.refusals.pop().unwrap().to_string();
    assert!(refusal.contains("create one for each"), "{refusal}");
    assert_eq!(harness.refusals.len(), 1);
}

#[test]
fn a_browser_takes_nothing_of_what_a_consumer_of_several_gave_back() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(A, 1, "a,b");
    harness.send_with(C, volatile("a", "x"), |_| {});
    assert_eq!(harness.bodies(), ["x"]);
    harness.unsubscribe(A, 1);
    harness.subscribe_with(B, 1, "a", |subscribe| {
        subscribe.browse = true;
        subscribe.mode = AcknowledgeMode::Auto;
    });
    harness.run();
    let seen = harness.delivered().remove(0);
    harness.written(&seen);
    assert_eq!(harness.depth("a"), 1);
}
