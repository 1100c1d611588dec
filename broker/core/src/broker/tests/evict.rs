//! Empty, unused destinations make room for new ones.

use super::harness::*;
use crate::{Limits, Refusal};

fn harness(destinations_max: usize) -> Harness {
    Harness::connected(Limits {
        destinations_max,
        ..Limits::default()
    })
}

fn names(harness: &Harness) -> Vec<String> {
    let all = harness.broker.destinations().into_iter();
    all.map(|one| one.name).collect()
}

#[test]
fn single_use_names_never_lock_out_new_ones() {
    let mut harness = harness(10);
    for number in 0..200 {
        let kind = ["topic", "queue"][number % 2];
        harness.subscribe(A, 1, &format!("/{kind}/reply/{number}"));
        harness.unsubscribe(A, 1);
        assert!(names(&harness).len() <= 10);
    }
    harness.send(B, "new", "1");
    harness.run();
    assert_eq!(harness.refusals, []);
    assert_eq!(harness.depth("new"), 1);
}

#[test]
fn destinations_with_messages_users_or_a_lasting_policy_stay() {
    let mut harness = harness(5);
    harness.send(A, "full", "1");
    harness.subscribe(A, 1, "/topic/read");
    harness.subscribe(A, 2, "Consumer.a.VirtualTopic.t");
    harness.unsubscribe(A, 2);
    harness.connect_durable("/topic/durable");
    harness.unsubscribe(D, 1);
    harness.send(A, "/topic/idle", "1");
    harness.run();
    harness.send(B, "second", "1");
    assert_eq!(harness.refusals, []);
    harness.send(B, "third", "1");
    assert!(matches!(
        harness.refusals[..],
        [Refusal::LimitReached { limit: 5, .. }]
    ));
    let kept = [
        "Consumer.a.VirtualTopic.t",
        "full",
        "second",
        "durable",
        "read",
    ];
    assert_eq!(names(&harness), kept);
}

#[test]
fn a_command_does_not_evict_what_it_names() {
    for list in ["a,new", "new,a", "b,new", "new,b"] {
        let mut harness = harness(2);
        for idle in ["a", "b"] {
            harness.subscribe(A, 1, idle);
            harness.unsubscribe(A, 1);
        }
        harness.send(B, "a,b,other", "1");
        assert_eq!(harness.refusals.len(), 1, "three never fit");
        harness.send(B, list, "1");
        harness.run();
        assert_eq!((harness.refusals.len(), names(&harness).len()), (1, 2));
        assert!(list.split(',').all(|queue| harness.depth(queue) == 1));
    }
}
