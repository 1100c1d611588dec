//! Messages that crash their consumers.

use super::harness::*;
use crate::{
    Acknowledge, Command, Compatibility, DeadLetterQueue, Disposition, Limits, Settings,
    TransactionId,
};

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

const LETTERS: &str = "ActiveMQ.DLQ";

fn with_jobs(limits: Limits, jobs: &[&str]) -> Harness {
    let mut harness = Harness::connected(limits);
    for job in jobs {
        harness.send(A, "q", job);
    }
    restart(&mut harness, Command::Disconnect);
    harness
}

/// The worker crashes this often on the first job that it gets.
fn crash(harness: &mut Harness, times: usize) {
    for _ in 0..times {
        harness.delivered();
        restart(harness, Command::Lost);
    }
}

#[test]
fn by_default_a_second_dead_letter_needs_an_acknowledgement() {
    let mut harness = with_jobs(Limits::default(), &["a", "b", "c", "d"]);
    crash(&mut harness, 19);
    assert_eq!(harness.depth("q"), 4);
    crash(&mut harness, 1);
    assert_eq!(harness.depth(LETTERS), 1);
    crash(&mut harness, 100);
    assert_eq!(harness.depth(LETTERS), 1);
    let next = harness.delivered().remove(0);
    harness.accept(&next);
    harness.tick(harness.now_ms + 1);
    crash(&mut harness, 20);
    assert_eq!(
        (harness.bodies(), harness.depth(LETTERS)),
        (vec!["d".to_owned()], 2)
    );
}

#[test]
fn by_default_a_crashing_message_is_never_discarded() {
    let without_letters = limited(&Settings {
        dead_letter_queue: Some(DeadLetterQueue::NONE),
        ..Settings::default()
    });
    let compatible = Limits {
        compatibility: Compatibility::ActiveMq,
        ..Limits::default()
    };
    for limits in [without_letters, compatible] {
        let mut harness = with_jobs(limits, &["a"]);
        crash(&mut harness, 30);
        assert_eq!(harness.bodies(), ["a"]);
    }
    let mut harness = with_jobs(Limits::default(), &[]);
    harness.send_with(A, volatile("q", "a"), |_| {});
    crash(&mut harness, 20);
    assert_eq!(harness.depth(LETTERS), 1);
}

#[test]
fn a_message_that_is_acknowledged_in_an_open_transaction_is_the_suspect() {
    let mut harness = with_jobs(Limits::default(), &["fatal", "good"]);
    for _ in 0..20 {
        let first = harness.delivered().remove(0);
        assert_eq!(body(&first), "fatal");
        harness.begin(B, 1);
        let acknowledge = Acknowledge {
            transaction: Some(TransactionId(1)),
            ..Acknowledge::plain(first.subscription, first.delivery, Disposition::Accepted)
        };
        harness.step(B, Command::Acknowledge(acknowledge));
        harness.tick(harness.now_ms + 1);
        crash(&mut harness, 1);
    }
    assert_eq!(harness.bodies(), ["good"]);
    assert_eq!(harness.depth(LETTERS), 1);
}

#[test]
fn a_sole_message_is_blamed_however_long_its_work_takes() {
    let mut harness = with_jobs(Limits::default(), &["slow"]);
    for _ in 0..20 {
        harness.tick(harness.now_ms + 550_000);
        crash(&mut harness, 1);
    }
    assert_eq!(harness.depth(LETTERS), 1);
}
