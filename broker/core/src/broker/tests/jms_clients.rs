//! Rules for the command sequences that ActiveMQ's client libraries produce.

use std::collections::BTreeSet;

use super::harness::*;
use crate::{
    Absent, Acknowledge, Command, Delivery, Disposition, Limits, Peer, Refusal, Settings,
    TransactionId,
};

/// A broker where D is a JMS connection.
fn harness(limits: Limits) -> Harness {
    let mut harness = Harness::connected(limits);
    let connect = Command::Connect {
        client_id: Some("d".to_owned()),
        name: Some("ID:d".to_owned()),
        peer: Peer::default().with_kind(crate::ClientKind::InProcess),
        receipt: harness.receipt(),
    };
    harness.step(D, connect);
    harness
}

fn acknowledge(harness: &mut Harness, delivery: &Delivery, transaction: u64, absent: Absent) {
    let plain = Acknowledge::plain(
        delivery.subscription,
        delivery.delivery,
        Disposition::Accepted,
    );
    let acknowledge = Acknowledge {
        transaction: Some(TransactionId(transaction)),
        absent,
        ..plain
    };
    harness.step(D, Command::Acknowledge(acknowledge));
}

#[test]
fn only_one_transaction_that_acknowledges_a_message_commits() {
    for (source, durable) in [
        ("q", None),
        ("/topic/t", Some("s")),
        ("/topic/>", Some("s")),
    ] {
        for commits_early in [false, true] {
            let mut harness = harness(Limits::default());
            harness.subscribe_with(D, 1, source, |subscribe| {
                subscribe.durable = durable.map(str::to_owned);
                subscribe.keeps_aborted = true;
            });
            harness.send(A, &source.replace('>', "t"), "input");
            harness.run();
            let delivery = harness.deliveries.pop_front().unwrap();
            for transaction in [1, 2] {
                harness.begin(D, transaction);
                harness.send_with(D, message("out", "output"), |send| {
                    send.transaction = Some(TransactionId(transaction));
                });
            }
            let recovered = Absent::Recovered(None, delivery.message.id.as_str().into());
            acknowledge(&mut harness, &delivery, 1, recovered);
            // A repetition within one transaction is harmless.
            acknowledge(&mut harness, &delivery, 1, Absent::Settled);
            let early = commits_early.then(|| harness.commit_transaction(D, 1));
            acknowledge(&mut harness, &delivery, 2, Absent::Settled);
            let second = harness.commit_transaction(D, 2);
            let first = early.unwrap_or_else(|| harness.commit_transaction(D, 1));
            harness.run();
            assert!(harness.has_receipt(first) && !harness.has_receipt(second));
            assert_eq!(harness.depth("out"), 1);
        }
    }
}

#[test]
fn withdrawn_sends_are_refused_and_others_keep_waiting() {
    let mut harness = harness(limited(&Settings {
        queue_messages_max: Some(1),
        ..Settings::default()
    }));
    let [_, timed_out, asynchronous] = ["1", "2", "3"].map(|body| harness.send(D, "q", body));
    for (receipt, still_waits) in [(timed_out, true), (asynchronous, false)] {
        let receipts = BTreeSet::from([receipt]);
        harness.step(D, Command::Withdraw { receipts });
        assert!(matches!(harness.refusals.pop(), Some(Refusal::Full { .. })));
        assert_eq!(harness.refusals, []);
        assert_eq!(harness.waiting.contains_key(&D), still_waits);
    }
    assert!(harness.broker.flow.is_idle());
    assert_eq!(
        (harness.broker.flow.waiting_bytes, harness.depth("q")),
        (0, 1)
    );
}

#[test]
fn a_browser_sees_taken_non_persistent_and_uncommitted_messages() {
    let mut harness = harness(Limits::default());
    harness.subscribe(A, 1, "q");
    for body in ["acknowledged", "taken"] {
        harness.send_with(D, volatile("q", body), |_| {});
    }
    let first = harness.deliveries.pop_front().unwrap();
    harness.accept(&first);
    harness.send(D, "q", "uncommitted");
    harness.subscribe_with(D, 1, "q", |subscribe| subscribe.browse = true);
    while harness.load_one() {}
    assert_eq!(harness.browse_ends, 0);
    harness.run();
    assert_eq!(harness.bodies_of(D), ["taken", "uncommitted"]);
    assert_eq!(harness.browse_ends, 1);
}

#[test]
fn a_new_group_goes_to_the_consumer_with_the_fewest() {
    let mut harness = harness(Limits::default());
    for (consumer, groups) in [(A, 0..20), (B, 20..44)] {
        harness.subscribe_with(consumer, 1, "q", |subscribe| subscribe.credit = 100);
        for group in groups {
            let grouped = with_header(message("q", "x"), "JMSXGroupID", &group.to_string());
            harness.send_with(C, grouped, |_| {});
        }
        harness.run();
    }
    assert_eq!([A, B].map(|one| harness.bodies_of(one).len()), [22, 22]);
}
