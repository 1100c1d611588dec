//! Branches that several OpenWire connections share, under different logins.

use super::*;
use crate::broker::tests::access::{rules, user};
use crate::{ClientKind, Peer};

const END: XaStep = XaStep::End(TransactionId(1));
const REPLAY: XaStep = XaStep::Restart(TransactionId(0));
const ONE_PHASE: XaStep = XaStep::Commit { one_phase: true };

/// A may write only to the queue `a`, and B only to `b`. C has A's login.
fn two_users() -> Harness {
    let mut harness = Harness::with(Limits {
        permissions: rules(&["queue:a alice alice alice", "queue:b bob bob bob"]),
        connection_transactions_max: 1,
        ..Limits::default()
    });
    for (connection, name) in [(A, "alice"), (B, "bob"), (C, "alice")] {
        let connect = Command::Connect {
            client_id: None,
            name: None,
            peer: Peer {
                principal: Some(user(name, &[])),
                kind: ClientKind::OpenWire,
                ..Peer::default()
            },
            receipt: harness.receipt(),
        };
        harness.step(connection, connect);
    }
    harness
}

impl Harness {
    fn confirms(&mut self, connection: ConnectionId, step: XaStep) -> bool {
        let receipt = self.xa(connection, 1, step);
        self.run();
        self.has_receipt(receipt)
    }

    /// Returns whether `end` was confirmed.
    fn contributes(&mut self, connection: ConnectionId, queue: &str) -> bool {
        self.start(connection, 1);
        self.send_in(connection, 1, queue, "x");
        self.confirms(connection, END)
    }

    #[track_caller]
    fn assert_only_rolls_back(&mut self) {
        assert!(!self.confirms(C, XaStep::Prepare) && !self.confirms(C, ONE_PHASE));
        assert!(self.confirms(C, XaStep::Rollback));
        assert!(self.broker.branches.by_xid.is_empty());
    }
}

#[test]
fn a_second_user_adds_work_but_cannot_complete_the_branch() {
    let mut harness = two_users();
    assert!(harness.contributes(A, "a"));
    harness.tick(harness.now_ms + 1_000);
    assert!(harness.contributes(B, "b"));
    for next in [XaStep::Prepare, COMMIT] {
        for step in [
            XaStep::Prepare,
            ONE_PHASE,
            COMMIT,
            XaStep::Rollback,
            XaStep::Forget,
        ] {
            assert!(!harness.confirms(B, step));
            assert!(matches!(harness.refusals.pop(), Some(Refusal::Denied(_))));
        }
        assert_eq!(harness.recover(B), []);
        assert!(harness.confirms(A, next));
        assert!(harness.confirms(B, REPLAY) && !harness.contributes(B, "b"));
    }
    assert_eq!((harness.depth("a"), harness.depth("b")), (1, 1));
}

#[test]
fn a_second_user_gains_no_rights() {
    let mut harness = two_users();
    assert!(harness.contributes(A, "a") && !harness.contributes(B, "a"));
    harness.assert_only_rolls_back();
}

#[test]
fn a_start_that_was_overtaken_still_owns_the_branch() {
    for (delay_ms, is_owner) in [(999, true), (1_000, false)] {
        let mut harness = two_users();
        harness.start(B, 1);
        harness.tick(harness.now_ms + delay_ms);
        assert!(harness.contributes(A, "a") && harness.confirms(B, END));
        assert_eq!(harness.confirms(A, XaStep::Prepare), is_owner);
        assert_eq!(harness.confirms(B, XaStep::Rollback), !is_owner);
        assert_eq!(harness.confirms(C, COMMIT), is_owner);
    }
}

#[test]
fn a_start_that_an_end_overtook_can_only_roll_back() {
    let mut harness = two_users();
    assert!(harness.contributes(B, "b") && harness.contributes(A, "a"));
    for step in [XaStep::Prepare, ONE_PHASE] {
        assert!(!harness.confirms(A, step));
        assert!(matches!(
            harness.refusals.pop(),
            Some(Refusal::Unfit { .. })
        ));
    }
    assert!(harness.confirms(A, XaStep::Rollback));
    assert!(!harness.confirms(B, ONE_PHASE));
}

#[test]
fn a_late_join_does_not_revive_a_branch_that_lost_work() {
    let faults: [fn(&mut Harness); 4] = [
        |harness| harness.step(A, Command::Disconnect),
        |harness| assert!(harness.confirms(B, REPLAY)),
        |harness| {
            harness.start(B, 1);
            harness.step(B, Command::Disconnect);
        },
        |harness| {
            harness.begin(B, 2);
            assert!(!harness.contributes(B, "b"), "it is over its limit");
        },
    ];
    for fault in faults {
        let mut harness = two_users();
        assert!(harness.contributes(A, "a"));
        fault(&mut harness);
        assert!(!harness.contributes(C, "a"));
        harness.assert_only_rolls_back();
        assert!(harness.contributes(C, "a") && harness.confirms(C, ONE_PHASE));
        assert_eq!(harness.depth("a"), 1);
    }
}

#[test]
fn a_new_master_bars_a_replayed_branch_without_holding_it() {
    let mut harness = two_users();
    assert!(harness.confirms(A, REPLAY) && !harness.contributes(B, "b"));
    assert_eq!(harness.broker.memory.transactions, 0);
    harness.assert_only_rolls_back();
}

#[test]
fn every_connection_must_end_its_work_but_may_then_close() {
    let mut harness = two_users();
    assert!(harness.contributes(A, "a"));
    harness.start(B, 1);
    harness.assert_only_rolls_back();
    assert!(!harness.confirms(B, END));

    assert!(harness.contributes(A, "a") && harness.contributes(B, "b"));
    harness.step(B, Command::Disconnect);
    assert!(harness.confirms(A, ONE_PHASE));
    assert_eq!((harness.depth("a"), harness.depth("b")), (1, 1));
}

#[test]
fn an_earlier_commit_does_not_vouch_for_a_reused_xid() {
    let mut harness = two_users();
    assert!(harness.contributes(A, "a") && harness.confirms(A, XaStep::Prepare));
    assert!(harness.confirms(A, COMMIT) && harness.confirms(A, REPLAY));
    assert!(!harness.confirms(A, XaStep::Prepare) && !harness.confirms(A, ONE_PHASE));
    assert!(
        harness.confirms(A, COMMIT),
        "its response may have been lost"
    );
    assert!(!harness.confirms(A, XaStep::Rollback));
}
