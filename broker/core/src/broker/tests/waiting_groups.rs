//! Operators see why ordered groups wait, end a delay, and dead-letter a message.

use super::harness::*;
use super::inspect::ask;
use super::operate::operation;
use crate::admin::{Destination, Failure, GroupWaits, Request, Response, Stall, WaitReason};
use crate::message::header::header;
use crate::{
    Action, ConnectionId, Delivery, DestinationKind, Disposition, GroupDispatch, Limits, Operation,
    Settings, TransactionId, Unblocking, XaStep, Xid,
};

const DLQ: &str = "ActiveMQ.DLQ";
const DELAY_MS: u64 = 600_000;
const RETRY_NOW: Unblocking = Unblocking::RetryNow;
const DEAD_LETTER: Unblocking = Unblocking::DeadLetter { close: None };

fn settings(group_dispatch: GroupDispatch) -> Settings {
    Settings {
        group_dispatch: Some(group_dispatch),
        redelivery_delay_ms: Some(DELAY_MS),
        ..Settings::default()
    }
}

fn ordered() -> Limits {
    limited(&settings(GroupDispatch::Ordered))
}

/// The name is the id and the body, and its first letter is the group.
fn send(harness: &mut Harness, name: &str, persistent: bool) {
    let mut message = with_header(message("/queue/q", name), "JMSXGroupID", &name[..1]);
    (message.id, message.persistent) = (name.to_owned(), persistent);
    harness.send_with(A, message, |_| {});
}

/// B is the consumer.
fn serving(limits: Limits, names: &[&str], persistent: bool) -> Harness {
    let mut harness = Harness::connected(limits);
    harness.subscribe(B, 1, "q");
    for name in names {
        send(&mut harness, name, persistent);
    }
    harness.run();
    harness
}

fn only(harness: &mut Harness, name: &str) -> Delivery {
    harness.run();
    let mut delivered = harness.delivered();
    assert_eq!(delivered.iter().map(body).collect::<Vec<_>>(), [name]);
    delivered.remove(0)
}

fn queue() -> Destination {
    let (kind, name) = (DestinationKind::Queue, "q".to_owned());
    Destination { kind, name }
}

fn browse(harness: &mut Harness, queue: &str, from: u64) -> crate::admin::QueuedMessage {
    let request = Request::Browse {
        queue: queue.to_owned(),
        from,
        messages_max: 1,
    };
    let Ok(Response::Messages(mut page)) = ask(harness, request) else {
        panic!("the queue exists")
    };
    page.messages.remove(0)
}

/// Two seconds later: the id of each listed group's first message, the number behind it, and the reason.
fn waits(harness: &mut Harness) -> Vec<(String, u64, WaitReason)> {
    harness.run();
    harness.tick(harness.now_ms + 2_000);
    let positions = harness.broker.waiting_heads(&queue()).unwrap();
    let heads: Vec<_> = positions
        .iter()
        .map(|it| browse(harness, "q", *it))
        .collect();
    let (_, groups) = harness.broker.waiting_groups(&queue(), &heads).unwrap();
    let groups = groups.into_iter();
    groups
        .map(|it| (it.head.id.clone(), it.messages, it.reason))
        .collect()
}

fn reason(harness: &mut Harness) -> WaitReason {
    let [(.., reason)] = waits(harness).try_into().unwrap();
    reason
}

fn totals(harness: &Harness) -> Option<GroupWaits> {
    harness.broker.destination(&queue()).unwrap().group_waits
}

fn named(id: &str, by: Unblocking) -> Operation {
    let mut operation = operation(Action::Unblock {
        id: id.to_owned(),
        by,
    });
    "otto".clone_into(&mut operation.operator.user);
    operation
}

/// The number of affected messages, or the reason for a refusal.
fn run(harness: &mut Harness, mut operation: Operation) -> Result<u64, String> {
    loop {
        match ask(harness, Request::Operate(operation.clone().into())) {
            Ok(Response::Progress(step)) if step.is_done => return Ok(step.done),
            Ok(Response::Progress(step)) => (operation.from, operation.to) = (step.from, step.to),
            Err(Failure::Conflict(reason)) => return Err(reason),
            other => panic!("{other:?}"),
        }
    }
}

fn unblock(harness: &mut Harness, id: &str, by: Unblocking) -> Result<u64, String> {
    run(harness, named(id, by))
}

fn closing(connection: ConnectionId) -> Unblocking {
    let close = Some(connection);
    Unblocking::DeadLetter { close }
}

fn prepare(harness: &mut Harness, delivery: &Delivery) {
    let xid = Xid::new(1, b"x", b"1").unwrap();
    harness.xa_step(B, xid.clone(), XaStep::Start(TransactionId(7)));
    harness.settle_delivery(delivery, Disposition::Accepted, Some(7));
    harness.xa_step(B, xid.clone(), XaStep::End(TransactionId(7)));
    harness.xa_step(B, xid, XaStep::Prepare);
    harness.run();
}

#[test]
fn the_reason_follows_the_first_message() {
    let mut harness = serving(ordered(), &["a1", "a2", "a3"], true);
    let first = only(&mut harness, "a1");
    assert_eq!(
        harness.broker.waiting_heads(&queue()),
        Ok(vec![]),
        "it has only just begun to wait"
    );
    let [(id, 2, WaitReason::Unacknowledged(consumer))] = &waits(&mut harness)[..] else {
        panic!("B has the message")
    };
    assert_eq!((&**id, consumer.connection), ("a1", B));
    let (groups, messages, longest_ms) = (1, 2, 2_000);
    assert_eq!(
        totals(&harness),
        Some(GroupWaits {
            groups,
            messages,
            longest_ms
        })
    );

    harness.reject(&first);
    let (due_ms, failures) = (harness.now_ms + DELAY_MS, 1);
    assert_eq!(reason(&mut harness), WaitReason::Retry { due_ms, failures });
    harness.tick(due_ms);
    let again = only(&mut harness, "a1");
    harness.begin(B, 1);
    harness.settle_delivery(&again, Disposition::Accepted, Some(1));
    assert_eq!(reason(&mut harness), WaitReason::OpenTransaction(B));
    harness.commit_transaction(B, 1);
    let second = only(&mut harness, "a2");
    prepare(&mut harness, &second);
    assert_eq!(
        waits(&mut harness),
        [("a2".to_owned(), 1, WaitReason::Prepared)]
    );
    assert!(
        unblock(&mut harness, "a2", closing(B))
            .unwrap_err()
            .contains("prepared")
    );
}

#[test]
fn a_free_message_waits_for_a_consumer_that_can_take_it() {
    let mut harness = serving(ordered(), &["a1", "a2"], true);
    harness.unsubscribe(B, 1);
    assert_eq!(reason(&mut harness), WaitReason::NoConsumer);
    harness.subscribe_with(C, 1, "q", |it| {
        it.selector = Some("color = 'red'".to_owned());
    });
    assert_eq!(reason(&mut harness), WaitReason::NotSelected);
    harness.subscribe_with(A, 1, "q", |it| it.credit = 0);
    assert_eq!(reason(&mut harness), WaitReason::NoCredit);
    run(&mut harness, operation(Action::Pause)).unwrap();
    assert_eq!(reason(&mut harness), WaitReason::Paused);
}

#[test]
fn a_group_waits_for_its_last_consumer_without_a_warning() {
    let mut harness = Harness::connected(ordered());
    harness.subscribe_with(B, 1, "q", |it| it.credit = 2);
    for name in ["a1", "b1", "a2", "a3", "c1"] {
        send(&mut harness, name, true);
    }
    harness.run();
    let delivered = harness.delivered();
    harness.subscribe_with(C, 1, "q", |it| it.credit = 2);
    only(&mut harness, "c1");
    send(&mut harness, "d1", true);
    only(&mut harness, "d1");
    send(&mut harness, "e1", true);
    harness.accept(&delivered[0]);
    only(&mut harness, "e1");
    let [(id, 1, WaitReason::LastConsumer(consumer))] = &waits(&mut harness)[..] else {
        panic!("B may be processing a1")
    };
    assert_eq!((&**id, consumer.connection), ("a2", B));
    assert_eq!(harness.broker.stalls(&queue()), Ok(vec![]));
    assert_eq!(unblock(&mut harness, "a2", DEAD_LETTER), Ok(1));
    assert_eq!(harness.replaced, []);
}

#[test]
fn only_the_longest_waits_are_listed_and_only_for_ordered_queues() {
    let mut harness = serving(ordered(), &[], true);
    harness.unsubscribe(B, 1);
    harness.subscribe_with(B, 1, "q", |it| it.credit = 100);
    for group in ('a'..='z').rev() {
        harness.now_ms += 1;
        send(&mut harness, &format!("{group}1"), true);
        send(&mut harness, &format!("{group}2"), true);
        harness.run();
    }
    let listed: String = waits(&mut harness)
        .iter()
        .map(|(id, ..)| &id[..1])
        .collect();
    assert_eq!(listed, "zyxwvutsrqponmlkjihg");
    assert_eq!(
        totals(&harness).map(|it| (it.groups, it.messages)),
        Some((26, 26))
    );
    let mut sticky = serving(Limits::default(), &["a1", "a2"], true);
    assert_eq!((waits(&mut sticky), totals(&sticky)), (vec![], None));
}

#[test]
fn a_queue_at_its_limit_says_so() {
    let limits = Limits {
        ordered_messages_max: 3,
        ..ordered()
    };
    let harness = serving(limits, &["a1", "a2", "a3", "a4", "a5", "a6", "b1"], true);
    let stalls = harness.broker.stalls(&queue()).unwrap();
    assert_eq!(stalls, [Stall::OrderLimit { messages_max: 3 }]);
}

#[test]
fn retry_now_ends_one_delay_for_good_and_keeps_the_counts() {
    let modes = [GroupDispatch::Ordered, GroupDispatch::Sticky];
    for (mode, persistent) in modes.into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let mut harness = serving(limited(&settings(mode)), &["a1", "b1"], persistent);
        for delivery in harness.delivered() {
            harness.reject(&delivery);
        }
        let dry_run = Operation {
            dry_run: true,
            ..named("b1", RETRY_NOW)
        };
        assert_eq!(
            (run(&mut harness, dry_run), harness.bodies()),
            (Ok(1), vec![])
        );
        assert_eq!(unblock(&mut harness, "b1", RETRY_NOW), Ok(1));
        assert_eq!(only(&mut harness, "b1").redeliveries, 1);
        assert!(
            unblock(&mut harness, "b1", RETRY_NOW)
                .unwrap_err()
                .contains("not waiting")
        );
        if persistent {
            harness.fail_over(0);
            harness.connect_all();
            harness.subscribe(B, 1, "q");
            only(&mut harness, "b1");
            assert_eq!(harness.failures(), 2);
        }
        harness.tick(harness.now_ms + DELAY_MS);
        only(&mut harness, "a1");
    }
}

#[test]
fn a_parked_message_is_retried_with_its_counts_or_dead_lettered() {
    let limits = Limits {
        failed_max: 1,
        sweep_page_messages: 2,
        ..ordered()
    };
    let mut harness = serving(limits, &["a1", "b1", "c1", "d1", "e1", "e2"], true);
    for round in [0, 1] {
        harness.tick(harness.now_ms + round * DELAY_MS);
        for _ in 0..10 {
            harness.tick(harness.now_ms);
            harness.run();
            for delivery in harness.delivered() {
                harness.reject(&delivery);
            }
        }
    }
    assert_eq!(reason(&mut harness), WaitReason::ParkedRetry);
    assert_eq!((harness.stored(b'e'), harness.failures()), (4, 2));
    assert_eq!(unblock(&mut harness, "e1", RETRY_NOW), Ok(1));
    assert_eq!(only(&mut harness, "e1").redeliveries, 2);
    assert_eq!((harness.stored(b'e'), harness.failures()), (3, 4));
    assert_eq!(unblock(&mut harness, "c1", DEAD_LETTER), Ok(1));
    harness.fail_over(0);
    harness.connect_all();
    harness.subscribe(B, 1, "q");
    only(&mut harness, "e1");
    assert_eq!((harness.depth("q"), harness.depth(DLQ)), (5, 1));
}

#[test]
fn a_dead_letter_names_the_operator_and_returns_to_the_end_of_its_group() {
    for persistent in [true, false] {
        let settings = Settings {
            dead_letter_rejected: Some(false),
            ..settings(GroupDispatch::Ordered)
        };
        let mut harness = serving(limited(&settings), &["a1", "a2", "a3"], persistent);
        let first = only(&mut harness, "a1");
        harness.reject(&first);
        let by_position = Operation {
            to: 1,
            ..named("", DEAD_LETTER)
        };
        assert_eq!(run(&mut harness, by_position.clone()), Ok(1));
        assert_eq!(
            run(&mut harness, by_position),
            Ok(0),
            "it never affects the next one"
        );
        let letter = browse(&mut harness, DLQ, 0).message;
        let cause = header(&letter, "dlqDeliveryFailureCause");
        assert_eq!(cause, Some("dead-lettered by the operator otto"));
        let of_letters = |operation| Operation {
            queue: DLQ.to_owned(),
            ..operation
        };
        let refused = run(&mut harness, of_letters(named("a1", DEAD_LETTER)));
        assert!(refused.unwrap_err().contains("no dead-letter queue"));
        assert_eq!(
            run(&mut harness, of_letters(operation(Action::Retry))),
            Ok(1)
        );
        for name in ["a2", "a3", "a1"] {
            let delivery = only(&mut harness, name);
            harness.accept(&delivery);
        }
    }
}

#[test]
fn a_held_message_is_taken_only_with_the_named_connection() {
    for (in_transaction, persistent) in [(false, true), (true, true), (false, false)] {
        let mut harness = serving(ordered(), &["a1", "b1", "a2"], persistent);
        let delivered = harness.delivered();
        if in_transaction {
            harness.begin(B, 1);
            harness.settle_delivery(&delivered[0], Disposition::Accepted, Some(1));
        }
        harness.subscribe(C, 1, "q");
        for by in [DEAD_LETTER, closing(C)] {
            let reason = unblock(&mut harness, "a1", by).unwrap_err();
            assert!(reason.contains("--close-connection 2"), "{reason}");
        }
        assert_eq!((harness.bodies(), &*harness.replaced), (vec![], &[][..]));
        assert_eq!(unblock(&mut harness, "a1", closing(B)), Ok(1));
        assert_eq!(harness.replaced, [B]);
        assert_eq!(harness.bodies_of(C), ["b1", "a2"]);
        harness.accept(&delivered[0]);
        harness.run();
        let status = harness.status(DestinationKind::Queue, "q");
        assert_eq!(
            (status.depth, status.in_flight, harness.depth(DLQ)),
            (2, 2, 1)
        );
    }
}
