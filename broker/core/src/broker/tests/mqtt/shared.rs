//! Shared subscriptions.

use super::*;

#[test]
fn members_share_messages_with_their_own_options_and_take_over_unacknowledged_ones() {
    let mut harness = started(Limits::default());
    for (connection, name, qos, identifier) in [(B, "b", 1, 5), (C, "c", 0, 6)] {
        harness.open(connection, name, CLEAN);
        harness.listen(
            connection,
            "g/t.*",
            Options {
                identifier,
                ..at(qos)
            },
        );
    }
    for text in ["1", "2", "3", "4"] {
        harness.publish(A, publication("t.x", text, 1));
    }
    assert_eq!([B, C].map(|one| harness.bodies_of(one).len()), [2, 2]);
    let of_b = harness.bodies_of(B);
    for delivery in harness.delivered() {
        let expected = if delivery.connection == B {
            (1, 5)
        } else {
            (0, 6)
        };
        assert_eq!(
            (fields(&delivery).qos, fields(&delivery).subscription_ids[0]),
            expected
        );
    }
    harness.mqtt(B, Step::Unsubscribe(filter("g/t.*")));
    assert_eq!(harness.bodies_of(C), of_b);
    harness.leave(B);
    harness.leave(C);
    harness.assert_no_session();
}

#[test]
fn a_group_with_a_persistent_member_keeps_its_messages_across_a_failover() {
    let mut harness = started(Limits::default());
    harness.open(B, "b", persistent());
    harness.listen(B, "g/t", at(1));
    harness.leave(B);
    harness.publish(A, publication("t", "kept", 1));
    harness.fail_over(0);
    harness.elapse(1_000);
    harness.open(C, "c", CLEAN);
    harness.listen(C, "g/t", at(1));
    assert_eq!(harness.texts(), ["kept"]);
}

#[test]
fn a_qos_2_message_stays_with_one_member() {
    let mut harness = started(Limits::default());
    for (connection, name) in [(B, "b"), (C, "c")] {
        harness.open(connection, name, persistent());
        harness.listen(connection, "g/t", at(2));
    }
    for text in ["1", "2"] {
        harness.publish(A, publication("t", text, 2));
    }
    assert_eq!([B, C].map(|one| harness.bodies_of(one)), [["1"], ["2"]]);
    harness.delivered();
    harness.leave(B);
    harness.publish(A, publication("t", "3", 2));
    assert_eq!(harness.texts(), ["3"]);
    harness.open(B, "b", persistent());
    let again = harness.delivered().remove(0);
    assert_eq!((body(&again), fields(&again).qos), ("1".to_owned(), 2));
}
