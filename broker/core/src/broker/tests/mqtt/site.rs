//! MQTT sessions at a promoted site, and their unreplicated messages at the former primary.

use super::*;

#[test]
fn each_forced_promotion_leaves_a_gap_in_packet_ids_that_later_masters_keep() {
    let mut harness = started(Limits::default());
    harness.open(B, "b", persistent());
    harness.listen(B, "t", at(2));
    let mut ids: Vec<u32> = Vec::new();
    for _ in 0..4 {
        harness.publish(A, publication("t", "1", 2));
        let id = fields(&harness.take_all()[0]).packet_id;
        assert!(
            ids.iter().all(|old| old.abs_diff(id) > 5_000),
            "{id} after {ids:?}"
        );
        ids.push(id);
        harness.promote_by_force();
        harness.fail_over(1);
        harness.connect(A, None);
        harness.open(B, "b", persistent());
    }
}

#[test]
fn a_packet_id_that_was_released_at_the_former_primary_does_not_suppress_a_message() {
    for survivors in [None, Some(0), Some(1)] {
        let mut harness = started(Limits::default());
        harness.open(B, "b", persistent());
        harness.listen(B, "t", at(1));
        harness.open(C, "c", persistent());
        harness.publish(C, publication("t", "1", 2));
        harness.promote_by_force();
        if let Some(survivors) = survivors {
            harness.fail_over(survivors);
        }
        harness.open(C, "c", persistent());
        harness.publish(C, publication("t", "2", 2));
        harness.open(B, "b", persistent());
        assert_eq!(harness.texts(), ["1", "2"]);
    }
}

#[test]
fn a_staged_fan_out_is_found_at_every_step() {
    let mut harness = started(Limits {
        fan_out_bytes: 1,
        ..Limits::default()
    });
    for client_id in ["a", "b", "c", "d"] {
        harness.open(B, client_id, persistent());
        harness.listen(B, "t", at(1));
        harness.leave(B);
    }
    let fork_point = harness.pair();
    harness.begin(A, 1);
    harness.send_with(A, publication("t", "1", 1), |send| {
        send.transaction = Some(TransactionId(1));
    });
    harness.commit_transaction(A, 1);
    let mut steps = 0;
    while harness.seal() && harness.commit_one() {
        assert_eq!(
            harness.unreplicated(&fork_point),
            ["a:1", "b:1", "c:1", "d:1"]
        );
        harness.load_one();
        steps += 1;
    }
    assert!(
        steps >= 3,
        "the commit, the list of recipients and the copies"
    );
}
