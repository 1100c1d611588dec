//! Durable subscriptions to several topics.

use super::harness::*;
use crate::{Command, ConnectionId, Limits, Note, Policies, Refusal, Settings};

fn wide(harness: &mut Harness, topics: &str) {
    harness.subscribe_with(A, 1, topics, |subscribe| {
        subscribe.durable = Some("s".to_owned());
    });
    harness.run();
}

fn harness() -> Harness {
    let mut harness = Harness::with(Limits::default());
    harness.connect(A, Some("a"));
    harness.connect(C, None);
    harness
}

fn accepted(harness: &mut Harness) -> Vec<String> {
    harness.run();
    let delivered = harness.delivered();
    for delivery in &delivered {
        harness.accept(delivery);
    }
    harness.run();
    let mut bodies: Vec<String> = delivered.iter().map(body).collect();
    bodies.sort_unstable();
    bodies
}

fn names(harness: &Harness) -> Vec<String> {
    let all = harness.broker.destinations().into_iter();
    all.map(|one| one.name).collect()
}

#[test]
fn it_gets_what_came_to_any_of_its_topics_while_it_was_away() {
    for failovers in 0..3 {
        let mut harness = harness();
        harness.send(C, "/topic/a.1", "before");
        wide(&mut harness, "/topic/b,/topic/a.*");
        harness.send(C, "/topic/a.1", "1");
        assert_eq!(accepted(&mut harness), ["1"]);
        harness.unsubscribe(A, 1);
        // One of these topics comes to be meanwhile, and one is for others.
        for (number, topic) in ["a.1", "a.2", "b", "c", "a.2"].iter().enumerate() {
            harness.send(C, &format!("/topic/{topic}"), &format!("{topic} {number}"));
        }
        harness.run();
        for _ in 0..failovers {
            harness.fail_over(0);
            harness.connect(A, Some("a"));
            harness.connect(C, None);
            harness.run();
        }
        wide(&mut harness, "/topic/a.*,/topic/b");
        let missed = ["a.1 0", "a.2 1", "a.2 4", "b 2"];
        assert_eq!(accepted(&mut harness), missed, "after {failovers}");
        harness.send(C, "/topic/a.3", "new");
        assert_eq!(accepted(&mut harness), ["new"]);
        assert_eq!(harness.stored(b'a'), 0);
        harness.unsubscribe(A, 1);
        harness.run();
        wide(&mut harness, "/topic/a.*,/topic/b");
        assert_eq!(accepted(&mut harness), [""; 0], "each comes once");
    }
}

#[test]
fn it_is_one_subscription_with_one_credit() {
    let mut harness = harness();
    harness.subscribe_with(A, 1, "/topic/>", |subscribe| {
        subscribe.durable = Some("s".to_owned());
        subscribe.credit = 2;
    });
    for number in 0..6 {
        harness.send(C, &format!("/topic/{}", number % 3), "x");
    }
    harness.run();
    let mut count = 0;
    while let Some(delivery) = harness.deliveries.pop_front() {
        assert!(harness.deliveries.len() < 2);
        harness.accept(&delivery);
        harness.run();
        count += 1;
    }
    assert_eq!(count, 6);
}

#[test]
fn other_topics_or_terms_make_another_one() {
    for (change, selector) in [("/topic/b.*", None), ("/topic/a.*", Some("x = 1"))] {
        let mut harness = harness();
        wide(&mut harness, "/topic/a.*");
        harness.unsubscribe(A, 1);
        harness.send(C, "/topic/a.1", "lost");
        harness.run();
        harness.subscribe_with(A, 1, change, |subscribe| {
            subscribe.durable = Some("s".to_owned());
            subscribe.selector = selector.map(str::to_owned);
        });
        assert_eq!(accepted(&mut harness), [""; 0]);
        assert_eq!(harness.stored(b'D'), 1);
    }
    // One to a single topic has its name among them.
    let mut harness = harness();
    for topics in ["/topic/a.*", "/topic/a.1", "/topic/>"] {
        wide(&mut harness, topics);
        harness.send(C, "/topic/a.1", topics);
        assert_eq!(accepted(&mut harness), [topics]);
        harness.unsubscribe(A, 1);
    }
}

#[test]
fn it_has_one_consumer_and_goes_with_its_name() {
    let mut harness = harness();
    wide(&mut harness, "/topic/a,/topic/b.*");
    harness.send(C, "/topic/b.1", "x");
    let again = |harness: &mut Harness, number| {
        harness.subscribe_with(A, number, "/topic/a,/topic/b.*", |subscribe| {
            subscribe.durable = Some("s".to_owned());
        });
        harness.refusals.pop()
    };
    let delete = |harness: &mut Harness| {
        let (name, receipt) = ("s".to_owned(), None);
        harness.step(A, Command::DeleteDurable { name, receipt });
        harness.run();
        harness.refusals.pop()
    };
    let in_use = Some(Refusal::DurableInUse {
        name: "s".to_owned(),
    });
    assert_eq!(again(&mut harness, 2), in_use);
    assert_eq!(delete(&mut harness), in_use);
    harness.unsubscribe(A, 1);
    assert_eq!(delete(&mut harness), None);
    assert_eq!([b'D', b'd', b't'].map(|kind| harness.stored(kind)), [0; 3]);
    assert!(matches!(
        delete(&mut harness),
        Some(Refusal::DurableUnknown { .. })
    ));
    assert_eq!(harness.broker.listeners.joined, 0);
    assert_eq!(again(&mut harness, 1), None);
}

#[test]
fn queues_are_not_among_its_topics() {
    let mut harness = harness();
    wide(&mut harness, "/topic/a.*,/queue/q");
    let refusal = harness.refusals.pop().unwrap().to_string();
    assert!(
        refusal.contains("only topic subscriptions can be durable"),
        "{refusal}"
    );
}

#[test]
fn topics_that_it_did_not_name_are_forgotten_when_it_has_what_they_had() {
    let mut harness = harness();
    let rest = |harness: &mut Harness| {
        for _ in 0..3 {
            harness.tick(harness.now_ms + 600_000);
            harness.run();
        }
    };
    wide(&mut harness, "/topic/named,/topic/a.*");
    harness.send(C, "/topic/a.1", "1");
    harness.send(C, "/topic/a.2", "2");
    assert_eq!(accepted(&mut harness), ["1", "2"]);
    harness.unsubscribe(A, 1);
    harness.send(C, "/topic/a.2", "waits");
    harness.run();
    rest(&mut harness);
    assert_eq!(names(&harness), ["a.2", "named"]);
    assert_eq!(harness.stored(b'd'), 2);
    wide(&mut harness, "/topic/named,/topic/a.*");
    assert_eq!(accepted(&mut harness), ["waits"]);
    rest(&mut harness);
    assert_eq!(names(&harness), ["named"]);
    // They come back with their next message.
    harness.send(C, "/topic/a.1", "3");
    assert_eq!(accepted(&mut harness), ["3"]);
    harness.fail_over(0);
    harness.connect(A, Some("a"));
    wide(&mut harness, "/topic/named,/topic/a.*");
    assert_eq!(accepted(&mut harness), [""; 0]);
}

#[test]
fn several_connections_may_share_it() {
    let mut harness = Harness::connected(Limits::default());
    let share = |harness: &mut Harness, connection: ConnectionId| {
        harness.subscribe_with(connection, 1, "/topic/*", |subscribe| {
            subscribe.durable = Some("s".to_owned());
            subscribe.shared = Some("s".to_owned());
        });
        harness.run();
    };
    share(&mut harness, A);
    share(&mut harness, B);
    for number in 0..8 {
        harness.send(C, &format!("/topic/{}", number % 2), &number.to_string());
        harness.run();
    }
    let (one, other) = (harness.bodies_of(A), harness.bodies_of(B));
    assert_eq!((one.len(), other.len()), (4, 4), "{one:?} {other:?}");
    harness.step(A, Command::Disconnect);
    harness.run();
    assert_eq!(harness.bodies_of(B).len(), 8);
}

#[test]
fn one_that_nobody_uses_is_deleted_if_its_topics_say_so() {
    let mut harness = Harness::with(Limits {
        policies: Policies::for_all(&Settings {
            forget_durable_after_ms: Some(10_000),
            ..Settings::default()
        }),
        ..Limits::default()
    });
    harness.connect(A, Some("a"));
    harness.connect(C, None);
    wide(&mut harness, "/topic/*");
    harness.send(C, "/topic/1", "x");
    harness.run();
    harness.tick(50_000);
    harness.unsubscribe(A, 1);
    harness.run();
    harness.fail_over(0);
    harness.tick(59_000);
    assert_eq!(harness.notes, []);
    harness.tick(60_000);
    harness.run();
    let forgotten = Note::DurableForgotten {
        client_id: "a".to_owned(),
        name: "s".to_owned(),
    };
    assert_eq!(harness.notes, [forgotten]);
    assert_eq!([b'D', b'd'].map(|kind| harness.stored(kind)), [0; 2]);
}

#[test]
fn selectors_and_own_messages_are_left_out_of_each_topic() {
    let mut harness = harness();
    let subscribe = |harness: &mut Harness| {
        harness.subscribe_with(A, 1, "/topic/*", |subscribe| {
            subscribe.durable = Some("s".to_owned());
            subscribe.selector = Some("colour = 'red'".to_owned());
            subscribe.no_local = true;
        });
    };
    let send = |harness: &mut Harness| {
        for (from, colour, body) in [(A, "red", "own"), (C, "blue", "blue"), (C, "red", "red")] {
            let message = with_header(message("/topic/1", body), "colour", colour);
            harness.send_with(from, message, |_| {});
        }
    };
    subscribe(&mut harness);
    send(&mut harness);
    assert_eq!(accepted(&mut harness), ["red"]);
    harness.unsubscribe(A, 1);
    send(&mut harness);
    harness.run();
    harness.fail_over(0);
    harness.connect(A, Some("a"));
    subscribe(&mut harness);
    assert_eq!(accepted(&mut harness), ["red"]);
}

#[test]
fn its_topics_are_bounded() {
    let mut harness = Harness::with(Limits {
        joins_max: 4,
        ..Limits::default()
    });
    harness.connect(A, Some("a"));
    harness.connect(C, None);
    wide(&mut harness, "/topic/*");
    harness.send(C, "/topic/1", "x");
    harness.send(C, "/topic/2", "x");
    assert_eq!(harness.refusals, []);
    harness.send(C, "/topic/3", "x");
    assert!(matches!(
        harness.refusals.pop(),
        Some(Refusal::LimitReached { limit: 4, .. })
    ));
}
