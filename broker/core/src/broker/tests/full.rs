//! What must not happen where the store is full, and where much room is made at once.

use super::harness::*;
use crate::{Limits, Settings};

#[test]
fn those_who_go_on_at_once_make_no_batch_too_large_for_the_log() {
    let mut harness = Harness::connected(limited(&Settings {
        queue_bytes_max: Some(20 << 20),
        ..Settings::default()
    }));
    harness.connect(D, None);
    harness.send(A, "q", &"x".repeat(20 << 20));
    harness.run();
    let receipts = [B, C, D].map(|one| harness.send(one, "q", &"x".repeat(5 << 20)));
    assert_eq!(harness.waiting.len(), 3);
    harness.operate(&crate::Operation {
        operator: crate::history::Operator::default(),
        queue: "q".to_owned(),
        action: crate::Action::Delete,
        selector: String::new(),
        from: 0,
        to: 0,
        queue_id: 0,
        messages_max: u64::MAX,
        dry_run: false,
    });
    assert!(harness.broker.batch_bytes() < 11 << 20);
    harness.run();
    assert!(receipts.iter().all(|one| harness.has_receipt(*one)));
    assert_eq!(harness.depth("q"), 3);
}

/// All that waited in one line made one batch, which ended the master: with each purge, another one.
#[test]
fn what_waits_in_one_line_makes_no_batch_too_large_for_the_log() {
    let mut harness = Harness::connected(limited(&Settings {
        queue_bytes_max: Some(20 << 20),
        ..Settings::default()
    }));
    harness.send(A, "q", &"x".repeat(20 << 20));
    harness.run();
    let sent = (0..10).map(|_| harness.send(B, "q", &"x".repeat(4 << 20)));
    let receipts: Vec<_> = sent.collect();
    let last = harness.send(B, "other", "x");
    harness.subscribe(A, 1, "q");
    harness.run();
    let first = harness.delivered().remove(0);
    harness.accept(&first);
    for _ in 0..3 {
        assert!(harness.broker.batch_bytes() < 16 << 20);
        harness.run();
    }
    while !receipts.iter().all(|one| harness.has_receipt(*one)) {
        let delivered = harness.delivered();
        assert!(!delivered.is_empty());
        for delivery in delivered {
            harness.accept(&delivery);
            assert!(harness.broker.batch_bytes() < 16 << 20);
        }
        harness.run();
    }
    assert!(harness.has_receipt(last));
    assert!(!harness.waiting.contains_key(&B));
}

/// It wrote a record that no later master could read.
#[test]
fn a_full_store_keeps_nothing_of_temporary_topics() {
    let mut harness = Harness::connected(Limits {
        store_bytes_max: 500,
        ..Limits::default()
    });
    harness.subscribe(A, 1, "/temp-topic/t");
    harness.send(A, "/temp-topic/t", "x");
    harness.send(A, "q", &"x".repeat(1_000));
    harness.run();
    for second in 2..10 {
        harness.tick(second * 1_000);
        harness.run();
    }
    harness.fail_over(0);
    assert_eq!(harness.depth("q"), 1);
}

/// Nothing of it would be stored.
#[test]
fn a_full_store_stops_no_topic_that_nobody_keeps() {
    let mut harness = Harness::connected(Limits {
        store_bytes_max: 500,
        ..Limits::default()
    });
    harness.send(A, "q", &"x".repeat(1_000));
    harness.subscribe(B, 1, "/topic/prices");
    harness.run();
    let receipt = harness.send(A, "/topic/prices", "7");
    harness.run();
    assert!(harness.has_receipt(receipt));
    assert_eq!(harness.bodies(), ["7"]);
}

/// It was taken, and came due again and again without end.
#[test]
fn a_scheduled_message_that_is_too_large_for_all_its_destinations_is_refused() {
    let mut harness = Harness::connected(Limits {
        transaction_bytes_max: 10_000,
        ..Limits::default()
    });
    let soon = crate::Schedule {
        delay_ms: 1_000,
        ..crate::Schedule::default()
    };
    let receipt = harness.send_with(A, message("a,b,c", &"x".repeat(4_000)), |send| {
        send.schedule = Some(soon);
    });
    harness.run();
    assert!(!harness.has_receipt(receipt));
    assert_eq!(harness.refusals.len(), 1);
}

/// Nothing held their producers back, and when the subscriber left they were one batch.
#[test]
fn what_waits_in_memory_behind_a_slow_commit_is_bounded() {
    let mut harness = Harness::connected(Limits {
        volatile_queue_bytes_max: 10_000,
        ..Limits::default()
    });
    harness.connect_durable("/topic/t");
    harness.run();
    harness.send(A, "/topic/t", "first");
    assert!(harness.seal());
    for _ in 0..100 {
        harness.send_with(A, volatile("/topic/t", &"x".repeat(1_000)), |_| {});
    }
    let before = harness.broker.batch_bytes();
    assert!(before > 80_000, "the rest is for the store: {before}");
    harness.unsubscribe(D, 1);
    let left = harness.broker.batch_bytes() - before;
    assert!(left < 20_000, "{left}");
}
