//! Wildcard consumer queues of virtual topics collect while their consumers are away.

use super::harness::*;
use crate::{Command, Limits, Refusal};

const WILDCARD: &str = "Consumer.a.VirtualTopic.shop.>";

fn delete(harness: &mut Harness) {
    let command = Command::Delete {
        address: WILDCARD.to_owned(),
        receipt: None,
    };
    harness.step(A, command);
    harness.run();
}

#[test]
fn it_collects_from_new_topics_after_a_failover_and_a_long_absence() {
    let mut harness = Harness::connected(Limits::default());
    let receipt = harness.subscribe_with(A, 1, WILDCARD, |_| {});
    assert!(
        !harness.has_receipt(receipt),
        "the pattern is not stored yet"
    );
    harness.run();
    assert!(harness.has_receipt(receipt));
    harness.unsubscribe(A, 1);
    harness.send(B, "/topic/VirtualTopic.shop.orders", "order");
    harness.run();
    harness.fail_over(0);
    harness.connect_all();
    for _ in 0..3 {
        harness.tick(harness.now_ms + 3_600_000);
        harness.run();
    }
    harness.send(B, "/topic/VirtualTopic.shop.refunds", "refund");
    harness.send(B, "/topic/VirtualTopic.other", "other");
    harness.subscribe(A, 1, WILDCARD);
    harness.run();
    let mut bodies = harness.bodies();
    bodies.sort();
    assert_eq!(bodies, ["order", "refund"]);
}

#[test]
fn it_stops_collecting_once_it_is_deleted() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(A, 1, WILDCARD);
    delete(&mut harness);
    assert!(matches!(
        harness.refusals[..],
        [Refusal::DestinationInUse { .. }]
    ));
    harness.unsubscribe(A, 1);
    delete(&mut harness);
    harness.subscribe_with(A, 1, WILDCARD, |subscribe| subscribe.browse = true);
    harness.send(B, "/topic/VirtualTopic.shop.orders", "order");
    harness.run();
    assert_eq!((harness.stored(b'q'), harness.stored(b'm')), (0, 0));
}

#[test]
fn a_send_is_refused_if_its_queue_cannot_be_created() {
    let mut harness = Harness::connected(Limits {
        destinations_max: 2,
        ..Limits::default()
    });
    harness.subscribe(A, 1, WILDCARD);
    let receipt = harness.send(B, "/topic/VirtualTopic.shop.orders", "order");
    harness.run();
    assert!(!harness.has_receipt(receipt));
    assert!(matches!(
        harness.refusals[..],
        [Refusal::LimitReached { .. }]
    ));
}
