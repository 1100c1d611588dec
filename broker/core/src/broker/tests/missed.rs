//! Topic messages beyond a subscriber's pending limit, with the policy of ActiveMQ's stock configuration.

use super::harness::*;
use crate::{Limits, Settings, SlowSubscriber, TransactionId};

fn subscribed(memory_bytes: usize) -> Harness {
    let mut harness = Harness::connected(Limits {
        volatile_queue_bytes_max: memory_bytes,
        staging_bytes: memory_bytes,
        ..limited(&Settings {
            pending_messages_max: Some(5),
            slow_subscriber: Some(SlowSubscriber::Block),
            dead_letter_dropped: Some(true),
            ..Settings::default()
        })
    });
    for connection in [B, C] {
        harness.subscribe(connection, 1, "/topic/t");
    }
    harness
}

fn publish(harness: &mut Harness, expires_ms: u64, transaction: Option<u64>) {
    harness.begin(A, 1);
    for number in 0..100 {
        let mut sent = message("/topic/t", &number.to_string());
        sent.expires_ms = expires_ms;
        harness.send_with(A, sent, |send| {
            send.transaction = transaction.map(TransactionId);
        });
        harness.run();
    }
    harness.commit_transaction(A, 1);
    harness.run();
}

fn pass(harness: &mut Harness, checks: usize) {
    for _ in 0..checks {
        harness.tick(harness.now_ms + 500);
        harness.run();
    }
}

/// Reads slowly. Returns the number of dead letters, which must be the messages that B has missed.
fn dead_letters(harness: &mut Harness) -> usize {
    harness.subscribe(A, 1, "ActiveMQ.DLQ");
    harness.run();
    let (mut numbers, mut letters) = (Vec::new(), 0);
    while let Some(delivery) = harness.deliveries.pop_front() {
        numbers.extend(
            body(&delivery)
                .parse::<u32>()
                .ok()
                .filter(|_| delivery.connection != C),
        );
        letters += usize::from(delivery.connection == A);
        harness.accept(&delivery);
        pass(harness, 1);
    }
    numbers.sort_unstable();
    assert_eq!(numbers, (0..100).collect::<Vec<_>>());
    letters
}

#[test]
fn every_message_is_delivered_or_dead_lettered_once() {
    for memory_bytes in [1_000, 1 << 20] {
        for (expires_ms, transaction, idle_checks, expected) in [
            (0, None, 0, 85),
            (0, Some(1), 0, 0),
            (0, Some(1), 20, 85),
            (1_500, Some(1), 2, 90),
        ] {
            let mut harness = subscribed(memory_bytes);
            publish(&mut harness, expires_ms, transaction);
            pass(&mut harness, idle_checks);
            assert_eq!(
                dead_letters(&mut harness),
                expected,
                "{memory_bytes} {expires_ms} {transaction:?} {idle_checks}"
            );
        }
    }
}
