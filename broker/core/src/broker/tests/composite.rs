//! Sends that name several destinations.

use super::harness::*;
use crate::{Delivery, DestinationKind, Limits, Receipt, Refusal, Schedule, TransactionId};

const ALL: &str = "/queue/a,b, topic://t";

fn header<'a>(delivery: &'a Delivery, name: &str) -> Option<&'a str> {
    crate::message::header::header(&delivery.message, name)
}

#[test]
fn each_gets_it_in_one_batch_and_one_receipt_follows() {
    let mut harness = Harness::connected(Limits::default());
    harness.connect(D, Some("d"));
    harness.subscribe_with(D, 1, "/topic/t", |subscribe| {
        subscribe.durable = Some("s".to_owned());
    });
    harness.run();
    let before = harness.batches;
    let receipt = harness.send(C, ALL, "x");
    harness.seal();
    assert!(!harness.has_receipt(receipt));
    harness.run();
    assert!(harness.has_receipt(receipt));
    assert_eq!(harness.batches, before + 1);
    harness.subscribe(A, 1, "a");
    harness.subscribe(B, 1, "b");
    harness.run();
    let mut seen = Vec::new();
    for delivery in harness.delivered() {
        assert_eq!(header(&delivery, "original-destination"), Some(ALL));
        seen.push(delivery.message.destination.clone());
    }
    seen.sort();
    assert_eq!(seen, ["/queue/a", "/queue/b", "/topic/t"]);
    harness.fail_over(0);
    assert_eq!((harness.depth("a"), harness.depth("b")), (1, 1));
    assert_eq!(harness.status(DestinationKind::Topic, "t").depth, 1);
}

#[test]
fn a_failover_keeps_all_or_nothing_and_a_repetition_is_stored_once() {
    let keyed = |harness: &mut Harness| -> Receipt {
        harness.send_with(A, message("a,b", "x"), |send| {
            send.duplicate_key = Some("k".to_owned());
        })
    };
    for survivors in [0, 1] {
        let mut harness = Harness::connected(Limits::default());
        keyed(&mut harness);
        harness.fail_over(survivors);
        harness.connect_all();
        let receipt = keyed(&mut harness);
        harness.run();
        assert!(harness.has_receipt(receipt));
        assert_eq!((harness.depth("a"), harness.depth("b")), (1, 1));
        // A destination of the list alone is another one.
        harness.send_with(A, message("a", "x"), |send| {
            send.duplicate_key = Some("k".to_owned());
        });
        assert_eq!(harness.depth("a"), 2);
    }
}

#[test]
fn in_a_transaction_it_waits_for_the_commit() {
    let mut harness = Harness::connected(Limits {
        transaction_bytes_max: 2_000,
        ..Limits::default()
    });
    harness.run();
    let send = |harness: &mut Harness, body: &str| {
        harness.begin(A, 1);
        harness.send_with(A, message("a,b", body), |send| {
            send.transaction = Some(TransactionId(1));
        });
    };
    send(&mut harness, "x");
    assert!(!harness.seal());
    harness.commit_transaction(A, 1);
    harness.run();
    assert_eq!((harness.depth("a"), harness.depth("b")), (1, 1));
    // Each copy takes its room.
    send(&mut harness, &"x".repeat(800));
    assert!(matches!(
        harness.refusals.pop(),
        Some(Refusal::LimitReached { limit: 2_000, .. })
    ));
    harness.abort(A, 1);
    assert_eq!(harness.broker.memory.transactions, 0);
}

#[test]
fn what_not_all_can_take_nobody_gets() {
    let mut harness = Harness::connected(Limits {
        transaction_bytes_max: 3_000,
        destinations_max: 4,
        ..Limits::default()
    });
    harness.send(A, "a", "x");
    harness.send_with(A, volatile("b", &"x".repeat(700)), |_| {});
    harness.run();
    harness.send(A, "a,b", &"x".repeat(1_500));
    harness.send(A, "a,b,c,d,e", "x");
    let reached: Vec<u64> = harness
        .refusals
        .drain(..)
        .map(|refusal| {
            let Refusal::LimitReached { limit, .. } = refusal else {
                panic!("{refusal}");
            };
            limit
        })
        .collect();
    assert_eq!(reached, [3_000, 4]);
    harness.send(A, "a,/topic/b.>", "x");
    let refusal = harness.refusals.remove(0).to_string();
    assert!(
        refusal.contains("wildcards are allowed only in subscriptions"),
        "{refusal}"
    );
    harness.run();
    assert_eq!((harness.depth("a"), harness.depth("b")), (1, 1));
}

#[test]
fn what_waits_for_its_time_goes_to_all_when_it_is_due() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "Consumer.b.VirtualTopic.t");
    for to in ["a,b", "/topic/VirtualTopic.t"] {
        harness.send_with(A, message(to, "x"), |send| {
            send.schedule = Some(Schedule {
                delay_ms: 5_000,
                ..Schedule::default()
            });
        });
    }
    harness.run();
    harness.fail_over(0);
    harness.connect_all();
    while harness.now_ms < 7_000 {
        harness.tick(harness.now_ms + 500);
        harness.run();
    }
    let queues = ["a", "b", "Consumer.b.VirtualTopic.t"];
    assert_eq!(queues.map(|queue| harness.depth(queue)), [1, 1, 1]);
    assert_eq!(harness.refusals, []);
}
