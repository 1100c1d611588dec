//! Queues and topics that deliver by priority.

use replicamq_proto::store::v1::Message;

use super::harness::*;
use crate::{
    AcknowledgeMode, Action, DestinationKind, Limits, Operation, Policies, Receipt, Settings,
    TransactionId,
};

const Q: &str = "/queue/q";

fn policies(is_prioritized: bool) -> Policies {
    Policies::for_all(&Settings {
        prioritized: Some(is_prioritized),
        redeliveries_max: Some(1),
        ..Settings::default()
    })
}

/// A window of a few messages: most lie in the store.
fn limits() -> Limits {
    Limits {
        window_messages_max: 4,
        browse_page_messages: 3,
        policies: policies(true),
        ..Limits::default()
    }
}

/// Its body begins with its priority.
fn ranked_to(to: &str, body: &str) -> Message {
    let priority = body[..1].parse().unwrap();
    Message {
        priority,
        ..message(to, body)
    }
}

fn ranked(body: &str) -> Message {
    ranked_to(Q, body)
}

fn send_all(harness: &mut Harness, bodies: &[&str]) {
    for body in bodies {
        harness.send_with(A, ranked(body), |_| {});
    }
    harness.run();
}

fn one_at_a_time(harness: &mut Harness) {
    harness.subscribe_with(B, 1, Q, |subscribe| subscribe.credit = 1);
    harness.run();
}

/// Acknowledges one after the other, so many at the most.
fn take(harness: &mut Harness, count: usize) -> Vec<String> {
    let mut bodies = Vec::new();
    while bodies.len() < count
        && let Some(delivery) = harness.deliveries.pop_front()
    {
        bodies.push(body(&delivery));
        harness.accept(&delivery);
        harness.run();
    }
    bodies
}

#[test]
fn the_highest_comes_first_however_much_lies_before_it() {
    let mut harness = Harness::connected(limits());
    let low: Vec<String> = (0..20).map(|number| format!("4.{number}")).collect();
    let low: Vec<&str> = low.iter().map(String::as_str).collect();
    send_all(&mut harness, &low);
    send_all(&mut harness, &["0a", "9a", "5a", "9b"]);
    harness.fail_over(0);
    harness.connect_all();
    one_at_a_time(&mut harness);
    let mut expected = vec!["9a", "9b", "5a"];
    expected.extend(low);
    expected.push("0a");
    assert_eq!(take(&mut harness, 10), expected[..10]);
    send_all(&mut harness, &["7a"]);
    // One is with the consumer already.
    expected.insert(11, "7a");
    assert_eq!(take(&mut harness, 99), expected[10..]);
    assert_eq!((harness.depth("q"), harness.stored(b'm')), (0, 0));
    assert_eq!(harness.broker.memory.windows, 0);
}

#[test]
fn a_transaction_is_there_as_a_whole_before_any_of_it_is_delivered() {
    let mut harness = Harness::connected(limits());
    harness.subscribe_with(B, 1, Q, |subscribe| subscribe.credit = 2);
    harness.begin(A, 1);
    for body in ["4a", "7a", "9a"] {
        let volatile = Message {
            persistent: false,
            ..ranked(body)
        };
        harness.send_with(A, volatile, |send| {
            send.transaction = Some(TransactionId(1));
        });
    }
    harness.commit_transaction(A, 1);
    assert_eq!(harness.bodies(), ["9a", "7a"]);
}

/// It would have to read a deep queue to its end before it delivers anything.
#[test]
fn nobody_looks_for_priorities_that_are_not_there() {
    let mut harness = Harness::connected(limits());
    send_all(&mut harness, &["9a", "9b"]);
    one_at_a_time(&mut harness);
    assert_eq!(take(&mut harness, 2), ["9a", "9b"]);
    harness.unsubscribe(B, 1);
    for number in 0..50 {
        send_all(&mut harness, &[&format!("4.{number}")]);
    }
    harness.fail_over(0);
    harness.connect_all();
    harness.subscribe_with(B, 1, Q, |subscribe| subscribe.credit = 1);
    assert!(harness.load_one());
    while harness.seal() || harness.commit_one() {}
    assert_eq!(harness.bodies(), ["4.0"], "one read is enough");
}

/// A new master, and whoever comes next, would read from the first message that ever was.
#[test]
fn the_head_moves_on_though_something_is_always_there() {
    let mut harness = Harness::connected(limits());
    one_at_a_time(&mut harness);
    send_all(&mut harness, &["4a", "4b", "4c"]);
    for _ in 0..50 {
        take(&mut harness, 1);
        send_all(&mut harness, &["4x"]);
    }
    let (_, feed) = harness.broker.feeds.iter().next().unwrap();
    assert_eq!(feed.backlog.lowest(feed.next), 50);
}

#[test]
fn selectors_see_priorities_and_only_what_is_theirs_holds_them_up() {
    let mut harness = Harness::connected(limits());
    send_all(&mut harness, &["0a", "9a", "4a", "9b", "4b"]);
    harness.subscribe_with(B, 1, Q, |subscribe| {
        subscribe.selector = Some("JMSPriority < 9".to_owned());
    });
    harness.run();
    assert_eq!(harness.bodies(), ["4a", "4b", "0a"]);
    harness.subscribe(C, 1, Q);
    harness.run();
    assert_eq!(harness.bodies(), ["9a", "9b"]);
}

#[test]
fn non_persistent_messages_have_priorities_too() {
    let mut harness = Harness::connected(limits());
    for body in ["4a", "9a", "4b", "9b"] {
        let persistent = body.ends_with('a');
        let message = Message {
            persistent,
            ..ranked(body)
        };
        harness.send_with(A, message, |_| {});
    }
    harness.run();
    browse(&mut harness);
    assert_eq!(harness.bodies(), ["9a", "9b", "4a", "4b"]);
    one_at_a_time(&mut harness);
    assert_eq!(take(&mut harness, 9), ["9a", "9b", "4a", "4b"]);
}

fn browse(harness: &mut Harness) -> Receipt {
    let receipt = harness.subscribe_with(C, 7, Q, |subscribe| {
        subscribe.browse = true;
        subscribe.credit = 100;
        subscribe.mode = AcknowledgeMode::Auto;
    });
    harness.run();
    harness.unsubscribe(C, 7);
    receipt
}

#[test]
fn a_browser_sees_them_in_the_order_of_their_delivery() {
    let mut harness = Harness::connected(limits());
    send_all(&mut harness, &["4a", "9a", "0a", "4b", "4c", "4d", "9b"]);
    browse(&mut harness);
    assert_eq!(harness.bodies(), ["9a", "9b", "4a", "4b", "4c", "4d", "0a"]);
    assert_eq!(harness.browse_ends, 1);
}

/// What waits for the owner of a group is in line by priority, too.
#[test]
fn a_group_stays_with_its_consumer_whatever_its_priorities() {
    let mut harness = Harness::connected(limits());
    one_at_a_time(&mut harness);
    harness.subscribe(C, 1, Q);
    for body in ["4a", "0b", "4c", "9d"] {
        let message = with_header(ranked(body), "JMSXGroupID", "g");
        harness.send_with(A, message, |_| {});
        harness.run();
    }
    assert_eq!(harness.bodies_of(C), [""; 0]);
    assert_eq!(take(&mut harness, 9), ["4a", "9d", "4c", "0b"]);
}

#[test]
fn an_exclusive_consumer_gets_all_of_them() {
    let mut harness = Harness::connected(limits());
    harness.subscribe(C, 1, Q);
    harness.subscribe_with(B, 1, Q, |subscribe| {
        subscribe.exclusive = true;
        subscribe.credit = 1;
    });
    send_all(&mut harness, &["3a", "1a", "8a", "1b"]);
    assert_eq!(harness.bodies_of(C), [""; 0]);
    assert_eq!(take(&mut harness, 9), ["8a", "3a", "1a", "1b"]);
}

#[test]
fn what_fails_comes_back_to_its_place() {
    let mut harness = Harness::connected(limits());
    one_at_a_time(&mut harness);
    send_all(&mut harness, &["4a"]);
    send_all(&mut harness, &["4b", "9a"]);
    let first = harness.deliveries.pop_front().unwrap();
    harness.reject(&first);
    harness.run();
    assert_eq!(take(&mut harness, 1), ["9a"]);
    let again = harness.deliveries.pop_front().unwrap();
    assert_eq!((body(&again).as_str(), again.redelivered), ("4a", true));
    harness.reject(&again);
    harness.run();
    assert_eq!(take(&mut harness, 9), ["4b"]);
    assert_eq!(harness.depth("ActiveMQ.DLQ"), 1);
}

#[test]
fn switching_it_on_and_off_loses_and_reorders_nothing() {
    let mut harness = Harness::with(limits());
    for (is_prioritized, bodies) in [
        (false, ["4a", "9a", "4b"]),
        (true, ["4c", "9b", "9c"]),
        (false, ["9d", "4d", "0a"]),
        (true, ["4e", "9e", "0b"]),
    ] {
        harness.limits.policies = policies(is_prioritized);
        harness.fail_over(0);
        harness.connect_all();
        send_all(&mut harness, &bodies);
    }
    one_at_a_time(&mut harness);
    assert_eq!(take(&mut harness, 5), ["9a", "9b", "9c", "9d", "9e"]);
    harness.limits.policies = policies(false);
    harness.fail_over(0);
    harness.connect_all();
    one_at_a_time(&mut harness);
    let rest = ["4a", "4b", "4c", "4d", "0a", "4e", "0b"];
    assert_eq!(take(&mut harness, 9), rest, "in the order of the sends");
}

#[test]
fn operators_empty_it_and_it_goes_on() {
    let mut harness = Harness::connected(limits());
    one_at_a_time(&mut harness);
    send_all(&mut harness, &["4a", "4b", "9a", "0a", "4c", "4d", "4e"]);
    let purge = Operation {
        operator: crate::history::Operator::default(),
        queue: "q".to_owned(),
        action: Action::Delete,
        selector: String::new(),
        from: 0,
        to: 0,
        queue_id: 0,
        messages_max: u64::MAX,
        dry_run: false,
    };
    let token = harness.operate(&purge);
    harness.run();
    let progress = harness.operated.remove(&token).unwrap().unwrap();
    assert_eq!((progress.done, progress.in_flight), (6, 1));
    harness.fail_over(0);
    harness.connect_all();
    send_all(&mut harness, &["0x", "9x"]);
    one_at_a_time(&mut harness);
    assert_eq!(take(&mut harness, 9), ["9a", "9x", "0x"]);
    assert_eq!(harness.status(DestinationKind::Queue, "q").depth, 0);
}

#[test]
fn a_wildcard_gives_each_queue_its_turn_and_each_its_highest() {
    let mut harness = Harness::connected(limits());
    send_all(&mut harness, &["4a", "9a"]);
    harness.send(A, "other", "x");
    harness.run();
    harness.subscribe_with(B, 1, "/queue/*", |subscribe| subscribe.credit = 1);
    harness.run();
    let mut all = take(&mut harness, 9);
    all.retain(|body| body != "x");
    assert_eq!(all, ["9a", "4a"]);
}

const TOPIC: &str = "/topic/t";

/// Somebody who takes one at a time; with a name, a durable subscription.
fn listen(harness: &mut Harness, durable: Option<&str>, shared: Option<&str>) {
    harness.subscribe_with(B, 1, TOPIC, |subscribe| {
        subscribe.credit = 1;
        subscribe.durable = durable.map(str::to_owned);
        subscribe.shared = shared.map(str::to_owned);
    });
    harness.run();
}

fn publish(harness: &mut Harness, bodies: &[&str]) {
    for body in bodies {
        harness.send_with(A, ranked_to(TOPIC, body), |_| {});
    }
    harness.run();
}

fn listening(limits: Limits) -> Harness {
    let mut harness = Harness::with(limits);
    harness.connect(A, None);
    harness.connect(B, Some("b"));
    harness
}

/// Topics used to deliver in the order of the sends, whatever their policy said.
#[test]
fn every_subscriber_of_a_topic_gets_the_highest_first() {
    for (durable, shared) in [
        (None, None),
        (Some("s"), None),
        (None, Some("s")),
        (Some("s"), Some("s")),
    ] {
        let mut harness = listening(limits());
        listen(&mut harness, durable, shared);
        publish(&mut harness, &["4a", "4b", "9a"]);
        assert_eq!(take(&mut harness, 1), ["4a"]);
        publish(&mut harness, &["0a", "9b"]);
        let left = take(&mut harness, 99);
        assert_eq!(left, ["9a", "9b", "4b", "0a"], "{durable:?} {shared:?}");
    }
}

#[test]
fn a_durable_subscription_finds_urgent_messages_behind_many_others() {
    for failovers in 0..2 {
        let mut harness = listening(limits());
        listen(&mut harness, Some("s"), None);
        harness.unsubscribe(B, 1);
        let low: Vec<String> = (0..20).map(|number| format!("4.{number}")).collect();
        let low: Vec<&str> = low.iter().map(String::as_str).collect();
        publish(&mut harness, &low);
        publish(&mut harness, &["0a", "9a", "5a", "9b"]);
        for _ in 0..failovers {
            harness.fail_over(0);
            harness.connect(A, None);
            harness.connect(B, Some("b"));
        }
        listen(&mut harness, Some("s"), None);
        let mut expected = vec!["9a", "9b", "5a"];
        expected.extend(low);
        expected.push("0a");
        assert_eq!(take(&mut harness, 10), expected[..10]);
        // Who comes back gets what it had not, and nothing twice.
        harness.unsubscribe(B, 1);
        harness.delivered();
        listen(&mut harness, Some("s"), None);
        assert_eq!(take(&mut harness, 99), expected[10..]);
        assert_eq!(
            (harness.stored(b'a'), harness.broker.memory.windows),
            (0, 0)
        );
    }
}

#[test]
fn too_much_ahead_of_what_waits_lets_the_oldest_come_first() {
    let mut harness = listening(Limits {
        durable_marks_max: 2,
        ..limits()
    });
    listen(&mut harness, Some("s"), None);
    harness.unsubscribe(B, 1);
    publish(&mut harness, &["4", "9"].repeat(201));
    listen(&mut harness, Some("s"), None);
    let all = take(&mut harness, usize::MAX);
    assert_eq!(
        (all.len(), all.iter().position(|it| it == "4")),
        (402, Some(200))
    );
    assert!(
        harness
            .broker
            .reached
            .list()
            .iter()
            .any(|it| it.limit.contains("overtaken"))
    );
}

#[test]
fn a_deep_durable_backlog_keeps_its_priorities() {
    let mut harness = listening(Limits {
        policies: policies(true),
        ..Limits::default()
    });
    let count = harness.limits.durable_marks_max + 2;
    listen(&mut harness, Some("s"), None);
    harness.unsubscribe(B, 1);
    publish(&mut harness, &["4", "9"].repeat(count));
    listen(&mut harness, Some("s"), None);
    assert!(take(&mut harness, usize::MAX).concat() == "9".repeat(count) + &"4".repeat(count));
}
