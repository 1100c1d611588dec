//! Messages that crash their consumers.

use super::harness::*;
use crate::{Command, Settings};

/// B consumes from two queues, and has ended three times in this way.
fn after_three(ending: &Command) -> Harness {
    let mut harness = Harness::connected(limited(&Settings {
        consumer_crashes_max: Some(4),
        ..Settings::default()
    }));
    for (queue, text) in [("q", "q1"), ("q", "q2"), ("r", "r1"), ("r", "r2")] {
        harness.send(A, queue, text);
    }
    restart(&mut harness, Command::Disconnect);
    for _ in 0..3 {
        assert_eq!(harness.bodies().len(), 4);
        restart(&mut harness, ending.clone());
    }
    harness
}

fn restart(harness: &mut Harness, ending: Command) {
    harness.step(B, ending);
    harness.connect(B, None);
    for (number, queue) in [(1, "q"), (2, "r")] {
        harness.subscribe(B, number, queue);
        harness.run();
    }
}

#[test]
fn an_orderly_close_is_no_crash() {
    assert_eq!(after_three(&Command::Disconnect).bodies().len(), 4);
}

#[test]
fn suspects_take_turns_and_only_the_culprit_is_dead_lettered() {
    let mut harness = after_three(&Command::Lost);
    let [sound] = &harness.delivered()[..] else {
        panic!("it was not alone")
    };
    harness.accept(sound);
    harness.tick(harness.now_ms + 1);
    assert_eq!(harness.bodies(), ["q2", "r1"]);
    restart(&mut harness, Command::Lost);
    assert_eq!(harness.bodies(), ["q2", "r2"]);
    assert_eq!(harness.depth("ActiveMQ.DLQ"), 1);
}

#[test]
fn a_consumer_that_waits_for_a_batch_gets_it_and_no_message_is_blamed() {
    let mut harness = after_three(&Command::Lost);
    for (elapsed_ms, bodies) in [(1_999, &["q1"][..]), (1, &["q2", "r1"]), (2_000, &["r2"])] {
        harness.tick(harness.now_ms + elapsed_ms);
        assert_eq!(harness.bodies(), bodies);
    }
    restart(&mut harness, Command::Lost);
    assert_eq!((harness.depth("q"), harness.depth("r")), (2, 2));
}
