//! Transactions whose sends are staged in the store: all or nothing, in order, through any failover.

use super::body::content;
use super::harness::*;
use crate::keyspace::staged::{KIND, SEND_KIND};
use crate::{Command, Limits, Refusal, TransactionId, XaStep, Xid};

/// Three pages.
const SENDS: usize = 4_500;

fn staging() -> Harness {
    Harness::connected(Limits {
        staging_bytes: 10_000,
        ..Limits::default()
    })
}

impl Harness {
    fn send_many(&mut self) {
        for number in 0..SENDS {
            self.send_with(A, message("q", &number.to_string()), |send| {
                send.transaction = Some(TransactionId(1));
            });
        }
    }

    /// Receives everything in the queue.
    fn drain_queue(&mut self) -> Vec<String> {
        self.tick(self.now_ms + 1);
        self.subscribe_with(B, 1, "q", |subscribe| subscribe.credit = 10_000);
        self.run();
        assert_eq!((self.stored(KIND), self.stored(SEND_KIND)), (0, 0));
        assert_eq!(self.broker.staging.bytes, 0);
        self.bodies()
    }
}

fn numbers() -> Vec<String> {
    (0..SENDS).map(|number| number.to_string()).collect()
}

#[test]
fn sends_leave_memory_and_are_all_in_the_queue_at_the_receipt() {
    let mut harness = staging();
    harness.begin(A, 1);
    harness.send_many();
    harness.run();
    assert_eq!(harness.stored(SEND_KIND), SENDS);
    assert!(harness.broker.memory.transactions < 1_000);
    assert_eq!(harness.depth("q"), 0);
    let receipt = harness.commit_transaction(A, 1);
    while !harness.has_receipt(receipt) {
        assert!(harness.seal() || harness.commit_one() || harness.load_one());
    }
    assert_eq!(harness.stored(b'm'), SENDS);
    assert_eq!(harness.drain_queue(), numbers());
}

#[test]
fn a_failover_at_any_step_leaves_all_or_nothing_and_later_sends_follow() {
    let mut outcomes = Vec::new();
    for steps in 0..12 {
        let mut harness = staging();
        harness.send(C, "input", "request");
        harness.subscribe(A, 1, "input");
        harness.run();
        harness.begin(A, 1);
        let request = harness.delivered().remove(0);
        harness.settle_delivery(&request, crate::Disposition::Accepted, Some(1));
        harness.send_many();
        harness.run();
        let receipt = harness.commit_transaction(A, 1);
        for _ in 0..steps {
            let _ = harness.seal() || harness.commit_one() || harness.load_one();
        }
        let is_confirmed = harness.has_receipt(receipt);
        harness.fail_over(0);
        harness.connect_all();
        harness.send(A, "q", "later");
        let mut bodies = harness.drain_queue();
        assert_eq!(bodies.pop().unwrap(), "later");
        let is_committed = harness.depth("input") == 0;
        assert_eq!(bodies, if is_committed { numbers() } else { vec![] });
        outcomes.push((is_committed, is_confirmed));
    }
    outcomes.dedup();
    assert_eq!(outcomes, [(false, false), (true, false), (true, true)]);
}

#[test]
fn only_sends_to_the_same_destination_wait_for_the_commit() {
    let mut harness = staging();
    harness.begin(A, 1);
    harness.send_many();
    harness.commit_transaction(A, 1);
    harness.send(A, "q", "later");
    harness.send(C, "other", "unrelated");
    assert_eq!(harness.waiting.keys().collect::<Vec<_>>(), [&A]);
    assert_eq!(harness.drain_queue()[SENDS..], ["later"]);
}

#[test]
fn a_rollback_or_a_disconnect_deletes_the_staged_sends() {
    let abort = Command::Abort {
        transaction: TransactionId(1),
        receipt: None,
    };
    for end in [abort, Command::Disconnect] {
        let mut harness = staging();
        harness.begin(A, 1);
        harness.send_many();
        harness.send_large("q", |send| send.transaction = Some(TransactionId(1)));
        assert_eq!(harness.chunks_left(), 3);
        harness.step(A, end);
        assert_eq!(harness.chunks_left(), 0);
        assert!(harness.drain_queue().is_empty());
    }
}

#[test]
fn a_prepared_branch_keeps_its_staged_sends_through_a_failover() {
    let mut harness = staging();
    let xid = Xid::new(1, b"large", b"").unwrap();
    harness.xa_step(A, xid.clone(), XaStep::Start(TransactionId(1)));
    harness.send_many();
    harness.send_large("large", |send| send.transaction = Some(TransactionId(1)));
    harness.xa_step(A, xid.clone(), XaStep::Prepare);
    harness.restart();
    assert_eq!(harness.chunks_left(), 3);
    assert_eq!(harness.broker.branches()[0].sends, SENDS + 1);
    let receipt = harness.xa_step(C, xid, XaStep::Commit { one_phase: false });
    assert_eq!(harness.drain_queue(), numbers());
    assert!(harness.has_receipt(receipt));
    harness.subscribe(C, 1, "large");
    harness.run();
    let delivery = harness.delivered().remove(0);
    assert!(harness.download(&delivery) == content());
}

#[test]
fn a_transaction_beyond_a_limit_is_refused_with_the_key_and_commits_nothing() {
    let by_count = Limits {
        transaction_sends_max: 100,
        ..staging().limits
    };
    let by_size = Limits {
        transaction_sent_bytes_max: 10_000,
        ..staging().limits
    };
    for (limits, key) in [
        (by_count, "transaction_messages_max"),
        (by_size, "transaction_bytes_max"),
    ] {
        let mut harness = Harness::connected(limits);
        harness.begin(A, 1);
        harness.send_many();
        let receipt = harness.commit_transaction(A, 1);
        harness.abort(A, 1);
        assert!(harness.drain_queue().is_empty() && !harness.has_receipt(receipt));
        let refusal = harness.refusals.last().unwrap();
        assert!(matches!(refusal, Refusal::LimitReached { cure, .. } if cure.ends_with(key)));
    }
}
