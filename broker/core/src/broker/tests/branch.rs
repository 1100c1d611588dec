//! Two-phase transactions: prepared is prepared, whatever happens to connections and masters.

use super::harness::*;
use crate::{
    Action, BranchFault, Command, ConnectionId, Decision, Delivery, Disposition, Limits, Operation,
    Policies, Receipt, Refusal, Schedule, Settings, TransactionId, XaStep, Xid,
};

mod joined;
mod random;

fn xid(number: u8) -> Xid {
    Xid::new(7, b"global", &[number]).unwrap()
}

impl Harness {
    fn xa(&mut self, connection: ConnectionId, number: u8, step: XaStep) -> Receipt {
        self.xa_step(connection, xid(number), step)
    }

    /// Branch and transaction have the same number.
    fn start(&mut self, connection: ConnectionId, number: u8) {
        self.xa(
            connection,
            number,
            XaStep::Start(TransactionId(number.into())),
        );
    }

    fn send_in(&mut self, connection: ConnectionId, number: u8, to: &str, body: &str) {
        self.send_with(connection, message(to, body), |send| {
            send.transaction = Some(TransactionId(number.into()));
        });
    }

    fn accept_in(&mut self, number: u8, delivery: &Delivery) {
        self.settle_delivery(delivery, Disposition::Accepted, Some(number.into()));
    }

    fn fault(&mut self) -> Option<BranchFault> {
        match self.refusals.pop() {
            Some(Refusal::Branch { fault, .. }) => Some(fault),
            other => {
                assert_eq!(other, None);
                None
            }
        }
    }

    fn decide(&mut self, number: u8, decision: Decision) -> u64 {
        self.decide_about(&xid(number), decision)
    }
}

const COMMIT: XaStep = XaStep::Commit { one_phase: false };

/// A branch of B that took a message of a queue and one of a topic, and sent three.
fn prepared() -> Harness {
    let mut harness = Harness::with(Limits::default());
    harness.connect(A, None);
    harness.connect(B, Some("b"));
    harness.subscribe(B, 1, "q");
    harness.subscribe_with(B, 2, "/topic/t", |subscribe| {
        subscribe.durable = Some("s".to_owned());
    });
    harness.run();
    harness.send(A, "q", "taken");
    harness.send(A, "q", "left");
    harness.send(A, "/topic/t", "taken");
    harness.run();
    harness.start(B, 1);
    for delivery in harness.delivered() {
        if body(&delivery) == "taken" {
            harness.accept_in(1, &delivery);
        }
    }
    harness.send_in(B, 1, "out", "sent");
    harness.send_with(B, volatile("out", "volatile"), |send| {
        send.transaction = Some(TransactionId(1));
    });
    harness.send_with(B, message("out", "late"), |send| {
        send.transaction = Some(TransactionId(1));
        send.schedule = Some(Schedule {
            delay_ms: 5_000,
            ..Schedule::default()
        });
    });
    harness.xa(B, 1, XaStep::End(TransactionId(1)));
    let receipt = harness.xa(B, 1, XaStep::Prepare);
    assert!(!harness.has_receipt(receipt) && harness.recover(A).is_empty());
    harness.run();
    assert!(harness.has_receipt(receipt));
    assert_eq!(harness.refusals, []);
    harness
}

#[test]
fn copies_for_several_destinations_stay_with_it_and_temporary_ones_do_not() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(A, 1, "/temp-queue/x");
    harness.start(A, 1);
    for to in ["a,b", "/temp-queue/x"] {
        harness.send_in(A, 1, to, "x");
    }
    harness.xa(A, 1, XaStep::End(TransactionId(1)));
    harness.xa(A, 1, XaStep::Prepare);
    harness.run();
    harness.fail_over(0);
    harness.connect_all();
    harness.xa(A, 1, COMMIT);
    harness.run();
    assert_eq!(harness.refusals, []);
    assert_eq!((harness.depth("a"), harness.depth("b")), (1, 1));
}

/// What comes of a queue, of its browser, and of the topic's subscription.
fn seen(harness: &mut Harness, selector: Option<&str>) -> Vec<String> {
    harness.deliveries.clear();
    harness.subscribe_with(B, 11, "q", |subscribe| {
        subscribe.selector = selector.map(str::to_owned);
    });
    harness.subscribe_with(B, 12, "/topic/t", |subscribe| {
        subscribe.durable = Some("s".to_owned());
    });
    harness.subscribe_with(B, 13, "q", |subscribe| subscribe.browse = true);
    harness.subscribe(B, 14, "out");
    harness.run();
    let mut seen: Vec<String> = harness
        .delivered()
        .iter()
        .map(|delivery| format!("{} {}", delivery.subscription.0 - 10, body(delivery)))
        .collect();
    seen.sort_unstable();
    seen
}

#[test]
fn a_prepared_branch_outlives_connections_and_masters() {
    for failovers in 0..3 {
        for selector in [None, Some("JMSPriority < 10")] {
            for step in [COMMIT, XaStep::Rollback] {
                let mut harness = prepared();
                harness.step(B, Command::Disconnect);
                for _ in 0..failovers {
                    harness.fail_over(0);
                    harness.connect(A, None);
                }
                harness.connect(B, Some("b"));
                assert_eq!(seen(&mut harness, selector), ["1 left", "3 left"]);
                assert_eq!(harness.recover(A), [xid(1)]);
                harness.tick(700_000);
                harness.run();
                let receipt = harness.xa(A, 1, step);
                harness.run();
                assert!(harness.has_receipt(receipt));
                harness.tick(harness.now_ms + 1);
                harness.run();
                let mut came = harness.bodies();
                came.sort_unstable();
                if step == COMMIT {
                    assert_eq!(came, ["late", "sent", "volatile"]);
                    assert_eq!(harness.depth("q"), 1);
                } else {
                    assert_eq!(came, ["taken", "taken"]);
                    assert_eq!((harness.depth("q"), harness.depth("out")), (2, 0));
                }
                assert_eq!((harness.stored(b'x'), harness.stored(b'X')), (0, 0));
                assert_eq!(harness.recover(A), []);
                assert_eq!(harness.broker.memory.transactions, 0);
            }
        }
    }
}

/// A copy used to show what nobody else sees.
#[test]
fn operators_do_not_see_what_it_has_either() {
    for failovers in 0..2 {
        let mut harness = prepared();
        for _ in 0..failovers {
            harness.fail_over(0);
        }
        let copy = Operation {
            operator: crate::history::Operator::default(),
            queue: "q".to_owned(),
            action: Action::Copy { to: "r".to_owned() },
            selector: String::new(),
            from: 0,
            to: 0,
            queue_id: 0,
            messages_max: u64::MAX,
            dry_run: false,
        };
        harness.operate(&copy);
        harness.run();
        assert_eq!((harness.depth("q"), harness.depth("r")), (2, 1));
    }
}

/// An operator allowed fewer destinations meanwhile.
#[test]
fn what_is_prepared_can_be_committed_whatever_is_configured() {
    let mut harness = prepared();
    harness.limits.destinations_max = 1;
    harness.fail_over(0);
    harness.connect_all();
    harness.xa(A, 1, COMMIT);
    harness.run();
    assert_eq!((harness.depth("out"), harness.refusals.len()), (2, 0));
}

#[test]
fn what_is_not_prepared_goes_with_who_began_it() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(A, 1, "q");
    harness.start(A, 1);
    harness.start(B, 1);
    harness.send_in(A, 1, "q", "x");
    harness.send_in(B, 1, "q", "y");
    harness.step(B, Command::Disconnect);
    harness.xa(C, 1, XaStep::Commit { one_phase: true });
    harness.run();
    assert_eq!(harness.bodies(), ["x", "y"], "who joined it may go");
    harness.start(A, 2);
    harness.send_in(A, 2, "q", "never");
    harness.step(A, Command::Disconnect);
    harness.xa(C, 2, XaStep::Prepare);
    assert_eq!(harness.fault(), Some(BranchFault::Unknown));
    assert_eq!(harness.broker.memory.transactions, 0);
}

/// It used to wait for the next message to its subscriber.
#[test]
fn a_copy_comes_back_at_once_when_who_began_the_branch_is_gone() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "/topic/t");
    harness.send(C, "/topic/t", "x");
    let delivery = harness.delivered().remove(0);
    harness.start(A, 1);
    harness.start(B, 1);
    harness.accept_in(1, &delivery);
    harness.step(A, Command::Disconnect);
    assert_eq!(harness.bodies(), ["x"]);
}

#[test]
fn steps_come_in_their_order() {
    let mut harness = Harness::connected(Limits::default());
    for step in [XaStep::Prepare, COMMIT, XaStep::Rollback, XaStep::Forget] {
        harness.xa(A, 1, step);
        assert_eq!(harness.fault(), Some(BranchFault::Unknown));
    }
    harness.start(A, 1);
    let receipt = harness.xa(A, 1, XaStep::Prepare);
    assert_eq!(harness.read_only, [receipt], "it did nothing");
    harness.xa(A, 1, COMMIT);
    assert_eq!(harness.fault(), Some(BranchFault::Unknown));
    harness.start(A, 2);
    harness.send_in(A, 2, "q", "x");
    harness.xa(A, 2, COMMIT);
    assert_eq!(harness.fault(), Some(BranchFault::NotPrepared));
    harness.commit_transaction(A, 2);
    assert_eq!(harness.refusals.pop(), Some(Refusal::TransactionUnknown));
    harness.xa(A, 2, XaStep::Prepare);
    harness.run();
    harness.start(B, 2);
    assert_eq!(harness.fault(), Some(BranchFault::Exists));
    harness.xa(A, 2, XaStep::Forget);
    assert_eq!(harness.fault(), Some(BranchFault::Prepared));
    harness.xa(B, 2, COMMIT);
    harness.run();
    assert_eq!((harness.depth("q"), harness.refusals.len()), (1, 0));
}

/// The client did not hear of it, and its next master may be another.
#[test]
fn who_repeats_a_step_is_answered_when_the_first_one_is_safe() {
    let restart = XaStep::Restart(TransactionId(1));
    for step in [XaStep::Prepare, COMMIT] {
        let mut harness = Harness::connected(Limits::default());
        harness.start(A, 1);
        harness.send_in(A, 1, "q", "x");
        if step == COMMIT {
            harness.xa(A, 1, XaStep::Prepare);
            harness.run();
        }
        harness.xa(A, 1, step);
        harness.xa(B, 1, restart);
        assert_eq!(harness.fault(), Some(BranchFault::Exists));
        let receipt = harness.xa(B, 1, step);
        assert!(!harness.has_receipt(receipt));
        harness.run();
        assert!(harness.has_receipt(receipt));
        harness.fail_over(0);
        harness.connect_all();
        harness.xa(A, 1, restart);
        assert_eq!(harness.fault(), Some(BranchFault::Exists));
        for step in [XaStep::Prepare, COMMIT, COMMIT] {
            let receipt = harness.xa(A, 1, step);
            harness.run();
            assert!(harness.has_receipt(receipt));
        }
        assert_eq!((harness.depth("q"), harness.refusals.len()), (1, 0));
        harness.start(A, 1);
        assert_eq!(harness.fault(), None, "another one may have the same name");
    }
}

#[test]
fn an_operator_decides_and_the_manager_hears_of_it() {
    for (decision, fault, depth) in [
        (Decision::Commit, BranchFault::Committed, 1),
        (Decision::Rollback, BranchFault::RolledBack, 0),
    ] {
        let mut harness = prepared();
        let [status] = &harness.broker.branches()[..] else {
            panic!("one branch is prepared");
        };
        assert_eq!((status.sends, status.acknowledgements), (3, 2));
        let token = harness.decide(1, decision);
        assert!(harness.answered.is_empty(), "answered when it is committed");
        harness.run();
        assert!(harness.answered[&token].is_ok());
        harness.fail_over(0);
        harness.connect_all();
        assert_eq!(harness.recover(A), [xid(1)]);
        assert_eq!(
            harness.broker.branches()[0].decided,
            Some(decision == Decision::Commit)
        );
        for step in [COMMIT, XaStep::Rollback, XaStep::Prepare] {
            harness.xa(A, 1, step);
            assert_eq!(harness.fault(), Some(fault));
        }
        harness.xa(A, 1, XaStep::Forget);
        harness.run();
        assert_eq!((harness.stored(b'x'), harness.stored(b'X')), (0, 0));
        harness.subscribe(A, 1, "out");
        harness.run();
        assert_eq!(harness.bodies().len(), depth);
        harness.decide(1, decision);
        assert_eq!(harness.fault(), Some(BranchFault::Unknown));
    }
}

#[test]
fn prepared_branches_have_limits() {
    let mut harness = Harness::connected(Limits {
        branches_max: 2,
        branches_bytes_max: 3_000,
        ..Limits::default()
    });
    for (number, bytes, limit) in [
        (1, 1_000, None),
        (2, 3_000, Some(3_000)),
        (3, 1, None),
        (4, 1, Some(2)),
    ] {
        harness.start(A, number);
        harness.send_in(A, number, "q", &"x".repeat(bytes));
        harness.xa(A, number, XaStep::Prepare);
        harness.run();
        let refused = harness.refusals.pop().map(|refusal| refusal.to_string());
        let words = limit.map(|limit| format!("the limit of {limit}:"));
        assert_eq!(refused.is_some(), words.is_some());
        assert!(refused.is_none_or(|refused| refused.contains(&words.unwrap())));
        if limit.is_some() {
            harness.xa(A, number, XaStep::Rollback);
        }
    }
    for number in [1, 3] {
        harness.xa(A, number, COMMIT);
    }
    harness.run();
    assert_eq!((harness.depth("q"), harness.refusals.len()), (2, 0));
    let branches = &harness.broker.branches;
    assert_eq!((branches.stored, branches.stored_bytes), (0, 0));
}

#[test]
fn what_a_durable_subscription_gave_to_it_is_consumed_before_a_new_master_reads_it() {
    let mut harness = prepared();
    harness.fail_over(0);
    harness.connect(A, None);
    harness.xa(A, 1, COMMIT);
    harness.run();
    harness.connect(B, Some("b"));
    let seen = seen(&mut harness, None);
    assert_eq!(seen, ["1 left", "3 left", "4 sent", "4 volatile"]);
}

#[test]
fn what_failed_and_waited_before_stays_with_it() {
    let mut harness = Harness::connected(Limits {
        policies: Policies::for_all(&Settings {
            redelivery_delay_ms: Some(100),
            ..Settings::default()
        }),
        ..Limits::default()
    });
    harness.subscribe(A, 1, "q");
    harness.send(B, "q", "x");
    harness.run();
    let first = harness.delivered().remove(0);
    harness.reject(&first);
    harness.run();
    harness.tick(harness.now_ms + 100);
    harness.run();
    let again = harness.delivered().remove(0);
    harness.start(A, 1);
    harness.accept_in(1, &again);
    harness.xa(A, 1, XaStep::Prepare);
    harness.run();
    harness.fail_over(0);
    harness.connect_all();
    harness.subscribe(A, 1, "q");
    harness.tick(harness.now_ms + 1_000);
    harness.run();
    assert_eq!(harness.bodies(), [""; 0]);
    harness.xa(A, 1, COMMIT);
    harness.run();
    assert_eq!((harness.depth("q"), harness.stored(b'f')), (0, 0));
}

#[test]
fn what_was_temporary_may_go_before_it_ends() {
    for step in [COMMIT, XaStep::Rollback] {
        let mut harness = Harness::connected(Limits::default());
        for (number, place) in [(1, "/temp-queue/x"), (2, "/temp-topic/x")] {
            harness.subscribe(A, number, place);
            harness.send(A, place, "x");
        }
        harness.start(A, 1);
        for delivery in harness.delivered() {
            harness.accept_in(1, &delivery);
        }
        harness.xa(A, 1, XaStep::Prepare);
        harness.run();
        harness.step(A, Command::Disconnect);
        let receipt = harness.xa(B, 1, step);
        harness.run();
        assert!(harness.has_receipt(receipt));
        assert_eq!(harness.broker.memory.volatile, 0);
    }
}

#[test]
fn who_does_no_more_in_it_takes_it_along_until_it_is_prepared() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(A, 1, "q");
    harness.send(B, "q", "x");
    harness.run();
    harness.start(A, 1);
    let delivery = harness.delivered().remove(0);
    harness.accept_in(1, &delivery);
    harness.xa(A, 1, XaStep::End(TransactionId(1)));
    harness.step(A, Command::Disconnect);
    harness.subscribe(B, 1, "q");
    assert_eq!(harness.bodies(), ["x"]);
    harness.xa(C, 1, XaStep::Prepare);
    assert_eq!(harness.fault(), Some(BranchFault::Unknown));
    harness.begin(C, 2);
    harness.xa(C, 3, XaStep::End(TransactionId(2)));
    assert_eq!(harness.refusals.pop(), Some(Refusal::TransactionUnknown));
}

#[test]
fn nothing_is_added_to_what_is_prepared() {
    let mut harness = Harness::connected(Limits::default());
    harness.start(A, 1);
    harness.send_in(A, 1, "q", "x");
    harness.xa(A, 1, XaStep::Prepare);
    harness.send_in(A, 1, "q", "late");
    assert_eq!(harness.refusals.pop(), Some(Refusal::TransactionUnknown));
    harness.xa(A, 1, COMMIT);
    harness.run();
    assert_eq!((harness.depth("q"), harness.refusals.len()), (1, 0));
    assert_eq!(harness.broker.branches.stored_bytes, 0);
}

#[test]
fn what_was_refused_for_good_in_it_is_a_dead_letter_after_a_failover() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(A, 1, "q");
    harness.send(B, "q", "x");
    harness.run();
    harness.start(A, 1);
    let delivery = harness.delivered().remove(0);
    harness.settle_delivery(&delivery, Disposition::Poisoned, Some(1));
    harness.xa(A, 1, XaStep::Prepare);
    harness.run();
    harness.fail_over(0);
    harness.connect_all();
    harness.xa(A, 1, COMMIT);
    harness.run();
    assert_eq!((harness.depth("q"), harness.depth("ActiveMQ.DLQ")), (0, 1));
}

/// A JMS client that lost its connection is read no further before it knows whether a branch is stored: what
/// its consumers acknowledge, and so the room for its sends, would never come.
#[test]
fn a_jms_client_begins_a_branch_while_its_sends_wait() {
    let mut harness = Harness::with(Limits {
        policies: Policies::for_all(&Settings {
            queue_messages_max: Some(1),
            ..Settings::default()
        }),
        ..Limits::default()
    });
    let connect = Command::Connect {
        client_id: None,
        name: Some("ID:a".to_owned()),
        peer: crate::Peer::default().with_kind(crate::ClientKind::InProcess),
        receipt: harness.receipt(),
    };
    harness.step(A, connect);
    harness.send(A, "q", "first");
    harness.send(A, "q", "second");
    assert!(harness.waiting.contains_key(&A));
    let begun = harness.xa(A, 1, XaStep::Restart(TransactionId(1)));
    assert!(harness.has_receipt(begun));
}

#[test]
fn branches_that_are_done_with_leave_room_for_others() {
    let mut harness = Harness::connected(Limits {
        connection_transactions_max: 1,
        ..Limits::default()
    });
    for number in 1..4 {
        harness.start(A, number);
        harness.send_in(A, number, "q", "x");
        harness.xa(A, number, XaStep::End(TransactionId(number.into())));
        harness.xa(A, number, XaStep::Commit { one_phase: true });
    }
    harness.run();
    assert_eq!((harness.refusals.len(), harness.depth("q")), (0, 3));
}

#[test]
fn a_branch_that_can_only_be_rolled_back_waits_for_no_room() {
    let mut harness = Harness::connected(Limits {
        policies: Policies::for_all(&Settings {
            queue_messages_max: Some(1),
            ..Settings::default()
        }),
        ..Limits::default()
    });
    harness.send(B, "q", "fills it");
    harness.start(A, 1);
    harness.send_in(A, 1, "q", "x");
    harness.step(
        A,
        Command::Spoil {
            transaction: TransactionId(1),
            reason: "unfit".to_owned(),
            receipt: None,
        },
    );
    harness.refusals.clear();
    harness.xa(A, 1, XaStep::Prepare);
    assert_eq!(harness.refusals.len(), 1);
}
