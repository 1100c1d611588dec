//! Destination names that release 0.1.0 cannot parse.

use super::harness::*;
use crate::Limits;
use crate::keyspace::format;

#[test]
fn a_new_name_waits_until_every_node_can_read_it() {
    let mut harness = Harness::connected(Limits::default());
    harness.broker.set_cluster_format(format::COLLECTIONS);
    harness.subscribe(A, 1, "/topic/a.*.>.>");
    assert_eq!(harness.refusals, []);
    harness.send(A, "/queue/a.#", "x");
    let refusal = harness.refusals.pop().unwrap().to_string();
    assert!(refusal.contains("upgrade"), "{refusal}");

    harness.broker.set_cluster_format(format::RELEASE_0_2);
    harness.send(A, "/queue/a.#", "x");
    harness.run();
    harness.fail_over(0);
    assert_eq!(harness.depth("a.#"), 1);
    assert_eq!(harness.broker.formats.stored, format::RELEASE_0_2);
}
