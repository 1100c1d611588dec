//! What operators do with queues and their messages.

use super::harness::*;
use crate::{Action, Command, Limits, Operation, Policies, Progress, Refusal, Settings};

const PAGE: usize = 3;

fn harness() -> Harness {
    Harness::connected(Limits {
        sweep_page_messages: PAGE,
        window_messages_max: 4,
        ..Limits::default()
    })
}

fn filled(count: u64) -> Harness {
    let mut harness = harness();
    for number in 0..count {
        let text = number.to_string();
        let odd = if number % 2 == 1 { "yes" } else { "no" };
        harness.send_with(A, with_header(message("q", &text), "odd", odd), |_| {});
    }
    harness.run();
    harness
}

pub(super) fn operation(action: Action) -> Operation {
    Operation {
        operator: crate::history::Operator::default(),
        queue: "q".to_owned(),
        action,
        selector: String::new(),
        from: 0,
        to: 0,
        queue_id: 0,
        messages_max: u64::MAX,
        dry_run: false,
    }
}

fn moved() -> Action {
    Action::Move { to: "r".to_owned() }
}

/// Step by step to its end: how many messages it was done to, and how many consumers have.
pub(super) fn whole(harness: &mut Harness, mut operation: Operation) -> (u64, u64) {
    let (mut done, mut in_flight) = (0, 0);
    loop {
        let progress = step(harness, &operation).unwrap();
        done += progress.done;
        in_flight += progress.in_flight;
        if progress.is_done {
            return (done, in_flight);
        }
        operation.messages_max -= progress.done;
        (operation.from, operation.to) = (progress.from, progress.to);
    }
}

pub(super) fn step(harness: &mut Harness, operation: &Operation) -> Result<Progress, Refusal> {
    let token = harness.operate(operation);
    harness.run();
    harness.operated.remove(&token).expect("it is answered")
}

fn all_of(harness: &mut Harness, queue: &str) -> Vec<String> {
    harness.subscribe_with(C, 9, queue, |subscribe| subscribe.credit = 100);
    harness.run();
    let delivered = harness.delivered();
    for delivery in &delivered {
        harness.accept(delivery);
    }
    harness.run();
    harness.unsubscribe(C, 9);
    delivered.iter().map(body).collect()
}

#[test]
fn messages_move_page_by_page_in_order() {
    let mut harness = filled(10);
    harness.send_with(A, volatile("q", "light"), |_| {});
    assert_eq!(whole(&mut harness, operation(moved())), (11, 0));
    harness.fail_over(0);
    harness.connect_all();
    assert_eq!((harness.depth("q"), harness.depth("r")), (0, 10));
    let moved: Vec<String> = (0..10).map(|number| number.to_string()).collect();
    assert_eq!(all_of(&mut harness, "r"), moved);
    assert_eq!(harness.stored(b'm'), 0);
}

#[test]
fn a_selector_and_a_number_choose() {
    let mut harness = filled(10);
    let some = Operation {
        selector: "odd = 'yes'".to_owned(),
        messages_max: 4,
        ..operation(moved())
    };
    let dry = Operation {
        dry_run: true,
        ..some.clone()
    };
    assert_eq!(whole(&mut harness, dry), (4, 0));
    assert_eq!(harness.depth("q"), 10);
    assert_eq!(whole(&mut harness, some), (4, 0));
    assert_eq!(all_of(&mut harness, "r"), ["1", "3", "5", "7"]);
    assert_eq!(all_of(&mut harness, "q"), ["0", "2", "4", "6", "8", "9"]);
}

#[test]
fn a_copy_leaves_everything_in_its_place() {
    let mut harness = filled(4);
    let copy = Action::Copy {
        to: "/queue/r".to_owned(),
    };
    assert_eq!(whole(&mut harness, operation(copy)), (4, 0));
    assert_eq!((harness.depth("q"), harness.depth("r")), (4, 4));
}

#[test]
fn what_consumers_have_stays_with_them() {
    for action in [moved(), Action::Delete] {
        let mut harness = filled(10);
        harness.subscribe_with(B, 1, "q", |subscribe| subscribe.credit = 2);
        harness.run();
        let delivered = harness.delivered();
        assert_eq!(whole(&mut harness, operation(action)), (8, 2));
        assert_eq!((harness.depth("q"), harness.stored(b'm') % 8), (2, 2));
        harness.unsubscribe(B, 1);
        harness.send(A, "q", "new");
        assert_eq!(all_of(&mut harness, "q"), ["0", "1", "new"]);
        assert_eq!(delivered.len(), 2);
        assert_eq!(harness.depth("q"), 0);
    }
}

#[test]
fn a_purge_reads_nothing_and_leaves_nothing() {
    let mut harness = filled(10);
    harness.send_with(A, volatile("q", "light"), |_| {});
    harness.send(A, "q", "not committed");
    let token = harness.operate(&operation(Action::Delete));
    assert!(harness.loads.is_empty());
    assert!(harness.operated.is_empty(), "answered when it is committed");
    harness.run();
    assert_eq!(harness.operated[&token].clone().unwrap().done, 12);
    assert_eq!((harness.depth("q"), harness.stored(b'm')), (0, 0));
    assert_eq!(harness.broker.flow.stored_bytes, 0);
    harness.send(A, "q", "new");
    harness.fail_over(9);
    harness.connect_all();
    assert_eq!(all_of(&mut harness, "q"), ["new"]);
}

/// What fails comes again after five seconds.
fn failing_slowly() -> Limits {
    Limits {
        policies: Policies::for_all(&Settings {
            redelivery_delay_ms: Some(5_000),
            ..Settings::default()
        }),
        ..Limits::default()
    }
}

#[test]
fn what_waits_for_its_redelivery_is_with_nobody() {
    for action in [Action::Delete, moved(), Action::Copy { to: "r".to_owned() }] {
        let is_copy = matches!(action, Action::Copy { .. });
        let mut harness = Harness::connected(failing_slowly());
        harness.send(A, "q", "failed");
        harness.send_with(A, volatile("q", "failed, too"), |_| {});
        harness.send(A, "q", "kept");
        harness.subscribe(B, 1, "q");
        harness.run();
        for failed in &harness.delivered()[..2] {
            harness.reject(failed);
        }
        harness.run();
        let left = if is_copy { 3 } else { 1 };
        let done = if is_copy { (3, 0) } else { (2, 1) };
        assert_eq!(whole(&mut harness, operation(action)), done);
        assert_eq!(harness.depth("q"), left);
        harness.tick(harness.now_ms + 6_000);
        harness.run();
        let again = harness.bodies();
        assert_eq!(again.len(), if is_copy { 2 } else { 0 }, "{again:?}");
        assert_eq!(harness.failures(), u32::from(is_copy));
    }
}

#[test]
fn a_purge_while_consumers_read_shows_them_nothing_that_is_gone() {
    for selector in [None, Some("odd = 'yes'".to_owned())] {
        let mut harness = filled(20);
        harness.fail_over(0);
        harness.connect_all();
        harness.subscribe_with(B, 1, "q", |subscribe| subscribe.selector = selector);
        assert_eq!(harness.loads.len(), 1, "its page is on its way");
        harness.operate(&operation(Action::Delete));
        while harness.load_one() {}
        harness.run();
        assert_eq!(harness.bodies(), [""; 0]);
        harness.send_with(A, with_header(message("q", "new"), "odd", "yes"), |_| {});
        harness.run();
        assert_eq!(harness.bodies(), ["new"]);
    }
}

#[test]
fn a_message_that_is_consumed_while_it_is_read_does_not_move() {
    let mut harness = filled(3);
    harness.subscribe(B, 1, "q");
    harness.run();
    let token = harness.operate(&operation(moved()));
    assert_eq!(harness.loads.len(), 1);
    for delivery in harness.delivered() {
        harness.accept(&delivery);
    }
    harness.load_one();
    harness.run();
    assert_eq!(harness.operated[&token].clone().unwrap().done, 0);
    assert_eq!(harness.stored(b'm'), 0);
}

#[test]
fn consumers_go_on_behind_what_was_moved_away() {
    let mut harness = filled(12);
    harness.subscribe_with(B, 1, "q", |subscribe| subscribe.credit = 1);
    harness.run();
    let first = Operation {
        messages_max: 6,
        ..operation(moved())
    };
    whole(&mut harness, first);
    let mut seen = Vec::new();
    while let Some(delivery) = harness.deliveries.pop_front() {
        seen.push(body(&delivery));
        harness.accept(&delivery);
        harness.run();
    }
    assert_eq!(seen, ["0", "7", "8", "9", "10", "11"]);
}

#[test]
fn dead_letters_go_back_to_where_they_were_sent() {
    let mut harness = Harness::connected(Limits {
        policies: failing_twice(),
        ..Limits::default()
    });
    harness.send(A, "/queue/q", "x");
    harness.send(A, "ActiveMQ.DLQ", "not one");
    harness.subscribe(B, 1, "q");
    for _ in 0..3 {
        harness.run();
        let delivery = harness.deliveries.pop_front().unwrap();
        harness.reject(&delivery);
    }
    harness.run();
    assert_eq!((harness.depth("q"), harness.depth("ActiveMQ.DLQ")), (0, 2));
    let retry = Operation {
        queue: "ActiveMQ.DLQ".to_owned(),
        ..operation(Action::Retry)
    };
    let mut by_another_team = retry.clone();
    by_another_team.operator.team = Some(crate::Team::default());
    let progress = step(&mut harness, &by_another_team).unwrap();
    assert_eq!((progress.done, progress.homeless), (0, 2));
    let progress = step(&mut harness, &retry).unwrap();
    assert_eq!((progress.done, progress.homeless), (1, 1));
    let again = harness.deliveries.pop_front().unwrap();
    assert_eq!((body(&again), again.redelivered), ("x".to_owned(), false));
    assert_eq!(again.message.headers, []);
}

#[test]
fn a_paused_queue_gives_nothing_until_it_is_resumed() {
    let mut harness = filled(2);
    step(&mut harness, &operation(Action::Pause)).unwrap();
    harness.subscribe(B, 1, "q");
    harness.subscribe_with(C, 1, "q", |one| {
        one.selector = Some("odd = 'yes'".to_owned());
    });
    harness.send_with(A, volatile("q", "2"), |_| {});
    harness.run();
    assert_eq!(harness.bodies(), [""; 0]);
    harness.fail_over(0);
    harness.connect_all();
    harness.subscribe(B, 1, "q");
    harness.run();
    assert_eq!(harness.bodies(), [""; 0], "a new master keeps to it");
    step(&mut harness, &operation(Action::Resume)).unwrap();
    assert_eq!(harness.bodies(), ["0", "1"]);
}

#[test]
fn a_queue_that_nobody_uses_can_be_deleted() {
    let mut harness = filled(5);
    harness.subscribe(B, 1, "q");
    harness.run();
    let refused = step(&mut harness, &operation(Action::Forget));
    assert_eq!(refused, Err(Refusal::QueueInUse));
    harness.unsubscribe(B, 1);
    assert_eq!(
        step(&mut harness, &operation(Action::Forget)).unwrap().done,
        5
    );
    assert_eq!((harness.stored(b'm'), harness.stored(b'q')), (0, 0));
    let refused = step(&mut harness, &operation(Action::Delete));
    assert!(matches!(refused, Err(Refusal::QueueUnknown { .. })));
    assert_eq!(harness.broker.memory.windows, 0);
}

#[test]
fn a_purge_makes_room_for_those_who_wait() {
    let mut harness = Harness::connected(Limits {
        policies: Policies::for_all(&Settings {
            queue_messages_max: Some(2),
            ..Settings::default()
        }),
        ..Limits::default()
    });
    let sent = ["1", "2", "3"].map(|body| harness.send(A, "q", body));
    harness.run();
    assert!(!harness.has_receipt(sent[2]));
    step(&mut harness, &operation(Action::Delete)).unwrap();
    assert!(harness.has_receipt(sent[2]));
    assert_eq!(all_of(&mut harness, "q"), ["3"]);
}

#[test]
fn what_waits_to_be_delivered_again_is_deleted_with_its_queue() {
    let mut harness = Harness::connected(failing_slowly());
    harness.send(A, "q", "fails");
    harness.subscribe(B, 1, "q");
    harness.run();
    let delivery = harness.delivered().remove(0);
    harness.reject(&delivery);
    harness.unsubscribe(B, 1);
    harness.run();
    assert_eq!(whole(&mut harness, operation(Action::Forget)), (1, 0));
    let kinds = [b'm', b'f', b'q'].map(|kind| harness.stored(kind));
    assert_eq!(kinds, [0; 3]);
    harness.tick(harness.now_ms + 10_000);
    harness.run();
}

#[test]
fn what_waited_for_the_owner_of_a_group_is_deleted_with_its_queue() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe_with(A, 1, "x.*", |subscribe| subscribe.credit = 1);
    let of_group = |body| with_header(message("x.a", body), "JMSXGroupID", "g");
    harness.send_with(C, of_group("1"), |_| {});
    harness.run();
    let delivery = harness.delivered().remove(0);
    harness.accept(&delivery);
    harness.send(C, "x.b", "busy");
    harness.subscribe(B, 1, "x.*");
    harness.run();
    harness.send_with(C, of_group("2"), |_| {});
    harness.run();
    assert_eq!(
        (harness.bodies(), harness.depth("x.a")),
        (vec!["busy".to_owned()], 1)
    );
    let forget = Operation {
        queue: "x.a".to_owned(),
        ..operation(Action::Forget)
    };
    assert_eq!(
        step(&mut harness, &forget).map(|progress| progress.done),
        Ok(1)
    );
    assert_eq!(harness.broker.memory.windows, 0);
}

/// Its topic keeps everything for it.
#[test]
fn a_durable_subscription_that_nobody_reads_is_found_and_ended() {
    let mut harness = Harness::connected(Limits::default());
    harness.connect_durable("/topic/t");
    harness.run();
    let end = Operation {
        queue: "d".to_owned(),
        ..operation(Action::EndDurable {
            client_id: "d".to_owned(),
        })
    };
    let name = || "d".to_owned();
    let in_use = Refusal::DurableInUse { name: name() };
    assert_eq!(step(&mut harness, &end).unwrap_err(), in_use);
    harness.step(D, Command::Disconnect);
    harness.send(A, "/topic/t", "1");
    harness.send(A, "/topic/t", "2");
    harness.run();
    let known = harness.broker.durables_after(None, 10);
    assert_eq!((known[0].topics.as_str(), known[0].depth), ("/topic/t", 2));
    assert_eq!(harness.broker.durables_after(known.last(), 10), []);
    for dry_run in [true, false] {
        let operation = Operation {
            dry_run,
            ..end.clone()
        };
        let progress = step(&mut harness, &operation).unwrap();
        assert_eq!((progress.done, progress.is_done), (2, true));
    }
    let unknown = Refusal::DurableUnknown { name: name() };
    assert_eq!(step(&mut harness, &end).unwrap_err(), unknown);
}
