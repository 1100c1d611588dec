//! Message ids that applications choose and reuse.

use std::collections::BTreeSet;

use replicamq_proto::store::v1::Message;

use super::harness::*;
use crate::keyspace::format;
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

fn fail_over(harness: &mut Harness, cluster_format: u32) {
    harness.fail_over(0);
    harness.broker.set_cluster_format(cluster_format);
    harness.connect_all();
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
    assert!(harness.broker.formats.stored < format::RELEASE_0_2);
    // The old master is absent, so the new one may not write the new format.
    fail_over(&mut harness, format::COLLECTIONS);
    for body in ["a", "b", "c", "c"] {
        send(&mut harness, body);
    }
    let ids = ids(&mut harness);
    assert_eq!((ids.len(), &*ids[0]), (3, "1"));
}

#[test]
fn a_key_in_the_old_format_still_matches_a_resend() {
    let mut harness = Harness::connected(Limits::default());
    harness.broker.set_cluster_format(format::COLLECTIONS);
    send(&mut harness, "a");
    let plain = harness.broker.digest("q", "1");
    assert!(harness.broker.duplicates.contains(plain));
    fail_over(&mut harness, format::RELEASE_0_2);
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
        fail_over(&mut harness, format::RELEASE_0_2);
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
    harness.broker.set_cluster_format(5);
    // Release 0.1.0 stores the id alone, like any other key.
    harness.send_with(A, message("q", "first"), |send| {
        send.duplicate_key = Some("1".to_owned());
    });
    harness.run();
    fail_over(&mut harness, 6);
    send(&mut harness, "first");
    fail_over(&mut harness, 6);
    for body in ["first", "second", "second", "third"] {
        send(&mut harness, body);
    }
    assert_eq!(ids(&mut harness).len(), 3);
    assert_eq!(harness.bodies(), ["first", "second", "third"]);
}

#[test]
fn an_id_may_be_reused_while_a_node_is_absent() {
    let mut harness = Harness::connected(Limits::default());
    for bodies in [["a", "a"], ["b", "a"], ["b", "c"]] {
        fail_over(&mut harness, format::COLLECTIONS);
        for body in bodies {
            send(&mut harness, body);
        }
    }
    assert_eq!(ids(&mut harness).len(), 3);
    assert_eq!(harness.bodies(), ["a", "b", "c"]);
}
