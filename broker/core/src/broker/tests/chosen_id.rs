//! Message ids that applications choose and reuse.

use std::collections::BTreeSet;

use replicamq_proto::store::v1::Message;

use super::harness::*;
use crate::state::duplicate::{content_hash, digest_with_content};
use crate::{IdKind, Limits, TransactionId};

fn send_message(harness: &mut Harness, message: Message, transaction: Option<u64>) {
    harness.send_with(A, message, |send| {
        send.message.id = "1".to_owned();
        send.duplicate_key = Some("1".to_owned());
        send.id_kind = IdKind::Key;
        send.transaction = transaction.map(TransactionId);
    });
    harness.run();
}

fn send(harness: &mut Harness, body: &str) {
    send_message(harness, message("q", body), None);
}

fn fail_over(harness: &mut Harness) {
    harness.fail_over(0);
    harness.connect_all();
}

/// Stores a message whose duplicate key is its id alone, as stores of format 5 hold it.
fn send_without_content(harness: &mut Harness, body: &str) {
    harness.send_with(A, message("q", body), |send| {
        send.message.id = "1".to_owned();
        send.duplicate_key = Some("1".to_owned());
    });
    harness.run();
    let plain = harness.broker.digest("q", "1");
    assert!(harness.broker.duplicates.contains(plain));
}

/// The ids in the queue, which must all differ.
fn ids(harness: &mut Harness) -> Vec<String> {
    harness.subscribe(B, 1, "q");
    harness.run();
    let deliveries = harness.deliveries.iter();
    let ids: Vec<String> = deliveries.map(|one| one.message.id.clone()).collect();
    assert_eq!(ids.iter().collect::<BTreeSet<_>>().len(), ids.len());
    ids
}

#[test]
fn only_the_same_content_is_a_duplicate() {
    let mut harness = Harness::connected(Limits::default());
    for body in ["a", "b", "a", "b"] {
        send(&mut harness, body);
    }
    fail_over(&mut harness);
    for body in ["a", "b", "c", "c"] {
        send(&mut harness, body);
    }
    let ids = ids(&mut harness);
    assert_eq!((ids.len(), &*ids[0]), (3, "1"));
}

#[test]
fn a_key_in_the_old_format_still_matches_a_resend() {
    let mut harness = Harness::connected(Limits::default());
    send_without_content(&mut harness, "a");
    fail_over(&mut harness);
    send(&mut harness, "a");
    assert_eq!(ids(&mut harness), ["1"]);
}

#[test]
fn headers_count_but_not_their_order_the_expiry_or_the_connection() {
    let mut harness = Harness::connected(Limits::default());
    let reply = ("reply-to", "/temp-queue/r");
    for (headers, expires_ms, depth) in [
        ([("k", "1"), reply], 1_000_000, 1),
        ([reply, ("k", "1")], 2_000_000, 1),
        ([reply, ("k", "2")], 2_000_000, 2),
    ] {
        let mut sent = message("q", "a");
        sent.expires_ms = expires_ms;
        for (name, value) in headers {
            sent = with_header(sent, name, value);
        }
        send_message(&mut harness, sent, None);
        assert_eq!(harness.depth("q"), depth);
        fail_over(&mut harness);
    }
}

#[test]
fn ids_in_one_transaction_are_resolved_at_its_commit() {
    for staging_bytes in [Limits::default().staging_bytes, 1] {
        let mut harness = Harness::connected(Limits {
            staging_bytes,
            ..Limits::default()
        });
        harness.begin(A, 1);
        for body in ["a", "b", "a"] {
            send_message(&mut harness, message("q,r", body), Some(1));
        }
        harness.commit_transaction(A, 1);
        assert_eq!(ids(&mut harness).len(), 2);
    }
}

#[test]
fn an_id_stays_taken_while_it_is_reused() {
    let mut harness = Harness::connected(Limits {
        duplicate_window: 2,
        ..Limits::default()
    });
    for number in 0..8 {
        send(&mut harness, &number.to_string());
    }
    assert_eq!(ids(&mut harness).len(), 8);
}

#[test]
fn a_label_is_replaced_but_never_discarded() {
    let mut harness = Harness::connected(Limits::default());
    for _ in 0..3 {
        harness.send_with(A, message("q", "a"), |send| {
            send.message.id = "1".to_owned();
            send.id_kind = IdKind::Label;
        });
    }
    assert_eq!(ids(&mut harness).len(), 3);
}

#[test]
fn an_id_from_before_an_upgrade_matches_any_content_only_once() {
    let mut harness = Harness::connected(Limits::default());
    send_without_content(&mut harness, "first");
    fail_over(&mut harness);
    send(&mut harness, "first");
    fail_over(&mut harness);
    for body in ["first", "second", "second", "third"] {
        send(&mut harness, body);
    }
    assert_eq!(ids(&mut harness).len(), 3);
    assert_eq!(harness.bodies(), ["first", "second", "third"]);
}

#[test]
fn an_id_that_is_stored_in_both_forms_matches_only_its_content() {
    let mut harness = Harness::connected(Limits::default());
    send_without_content(&mut harness, "a");
    let broker = &mut harness.broker;
    let both = digest_with_content(broker.digest("q", "1"), content_hash(&message("q", "a")));
    broker
        .duplicates
        .remember_stored(both, &mut broker.outbox.encoder);
    harness.run();
    for bodies in [["b", "a"], ["b", "c"]] {
        fail_over(&mut harness);
        for body in bodies {
            send(&mut harness, body);
        }
    }
    assert_eq!(ids(&mut harness).len(), 3);
    assert_eq!(harness.bodies(), ["a", "b", "c"]);
}
