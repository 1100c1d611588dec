//! Bursts for auto-acknowledging topic subscribers that have a pending limit.

use super::harness::*;
use crate::{AcknowledgeMode, Limits};

fn subscribed(destination: &str, limits: Limits) -> Harness {
    let mut harness = Harness::connected(limits);
    harness.subscribe_with(A, 1, destination, |subscribe| {
        subscribe.mode = AcknowledgeMode::Auto;
        subscribe.credit = 1;
        subscribe.pending_max = Some(2);
    });
    harness
}

fn publish(harness: &mut Harness, numbers: std::ops::Range<u32>) {
    for number in numbers {
        harness.send_with(B, volatile("/topic/t", &number.to_string()), |_| {});
    }
}

/// Reports each delivery as written, until no more come.
fn read(harness: &mut Harness) -> Vec<u32> {
    let mut numbers = Vec::new();
    while let Some(delivery) = harness.deliveries.pop_front() {
        let body = str::from_utf8(&delivery.message.body).unwrap();
        numbers.push(body.parse().unwrap());
        harness.written(&delivery);
    }
    numbers
}

#[test]
fn a_subscriber_that_reads_loses_nothing() {
    for destination in ["/topic/t", "/topic/>"] {
        let mut harness = subscribed(destination, Limits::default());
        for _ in 0..2 {
            publish(&mut harness, 0..100);
            assert!(read(&mut harness).into_iter().eq(0..100), "{destination}");
            harness.now_ms += 5_000;
        }
    }
}

#[test]
fn a_subscriber_that_stops_reading_loses_the_oldest() {
    let mut harness = subscribed("/topic/t", Limits::default());
    publish(&mut harness, 0..4);
    harness.idle(2);
    publish(&mut harness, 4..100);
    assert_eq!(read(&mut harness), [0, 98, 99]);
}

#[test]
fn the_allowance_for_a_burst_is_bounded() {
    let mut harness = subscribed("/topic/t", Limits::default());
    publish(&mut harness, 0..60_010);
    assert_eq!(
        harness.status(crate::DestinationKind::Topic, "t").dropped,
        7
    );
}
