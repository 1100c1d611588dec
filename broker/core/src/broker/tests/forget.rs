//! Destinations that nobody uses any more.

use std::collections::BTreeMap;

use super::harness::*;
use crate::broker::outbound::expiry::LOOKS_MAX;
use crate::state::queue::feed::Owner;
use crate::state::transaction::{Prepared, Target};
use crate::{Broker, ConnectionId, Disposition, Limits, TransactionId};

/// As configured by default.
const AFTER_MS: u64 = 600_000;
const T: &str = "/topic/t";

fn names(harness: &Harness) -> Vec<String> {
    let all = harness.broker.destinations().into_iter();
    all.map(|one| one.name).collect()
}

/// Ticks as they come, for so long.
fn rest(harness: &mut Harness, ms: u64) {
    let until_ms = harness.now_ms + ms;
    while harness.now_ms < until_ms {
        harness.tick((harness.now_ms + 10_000).min(until_ms));
        harness.run();
    }
}

/// A queue and a topic that were used once and are empty.
fn used() -> Harness {
    let mut harness = Harness::connected(Limits {
        destinations_max: 2,
        ..Limits::default()
    });
    harness.send(A, "q", "1");
    harness.send(A, T, "1");
    harness.subscribe(B, 1, "q");
    harness.run();
    let delivery = harness.deliveries.pop_front().unwrap();
    harness.accept(&delivery);
    harness.unsubscribe(B, 1);
    harness.run();
    assert_eq!(names(&harness), ["q", "t"]);
    harness
}

#[test]
fn what_nobody_used_for_long_is_forgotten() {
    let mut harness = used();
    rest(&mut harness, AFTER_MS / 2);
    assert_eq!(names(&harness), ["q", "t"]);
    rest(&mut harness, AFTER_MS);
    assert_eq!(names(&harness), [""; 0]);
    assert!(harness.store.keys().all(|key| b"VWw".contains(&key[0])));
    // The same connection, which knew where its last send went.
    let receipt = harness.send(A, T, "2");
    harness.send(A, "q", "2");
    harness.run();
    assert!(harness.has_receipt(receipt));
    assert_eq!((names(&harness).len(), harness.depth("q")), (2, 1));
    harness.fail_over(10);
    assert_eq!(harness.depth("q"), 1);
}

#[test]
fn each_use_begins_the_time_anew() {
    let mut harness = used();
    rest(&mut harness, AFTER_MS / 2);
    harness.subscribe(C, 1, "q");
    harness.unsubscribe(C, 1);
    harness.send(A, T, "2");
    harness.run();
    rest(&mut harness, AFTER_MS / 2 + AFTER_MS / 4);
    assert_eq!(names(&harness), ["q", "t"]);
    rest(&mut harness, AFTER_MS / 2);
    assert_eq!(names(&harness), [""; 0]);
}

#[test]
fn what_anything_holds_on_to_stays() {
    let consumer = |harness: &mut Harness| {
        harness.subscribe(C, 1, "q");
        harness.subscribe(C, 2, T);
    };
    let browser = |harness: &mut Harness| {
        harness.subscribe_with(C, 1, "q", |subscribe| subscribe.browse = true);
        harness.subscribe(C, 2, T);
    };
    let sends = |harness: &mut Harness| {
        harness.begin(C, 1);
        for to in ["q", T] {
            harness.send_with(C, message(to, "x"), |send| {
                send.transaction = Some(TransactionId(1));
            });
        }
    };
    let messages = |harness: &mut Harness| {
        harness.send(C, "q", "x");
        reconnect(harness, C, "c");
        harness.subscribe_with(C, 1, T, |subscribe| {
            subscribe.durable = Some("s".to_owned());
        });
        harness.run();
        harness.unsubscribe(C, 1);
    };
    let holds: [&dyn Fn(&mut Harness); 4] = [&consumer, &browser, &sends, &messages];
    for (number, hold) in holds.into_iter().enumerate() {
        let mut harness = used();
        hold(&mut harness);
        harness.run();
        rest(&mut harness, 3 * AFTER_MS);
        assert_eq!(names(&harness), ["q", "t"], "{number}");
        if number == 2 {
            harness.commit_transaction(C, 1);
            harness.run();
            assert_eq!(harness.depth("q"), 1);
        }
    }
}

fn reconnect(harness: &mut Harness, connection: ConnectionId, client_id: &str) {
    harness.step(connection, crate::Command::Disconnect);
    harness.connect(connection, Some(client_id));
}

/// Who counts on each destination, as a look at everybody tells it.
pub(super) fn assert_holders(broker: &Broker) {
    let mut holders: BTreeMap<(bool, String), usize> = BTreeMap::new();
    let mut count = |target: Target| {
        let name = broker.address(target).name.to_owned();
        let is_queue = matches!(target, Target::Queue(_));
        *holders.entry((is_queue, name)).or_default() += 1;
    };
    for (key, subscription) in broker.clients.subscriptions.iter() {
        if broker.clients.head(key).is_none() {
            broker
                .named_by(subscription)
                .into_iter()
                .for_each(&mut count);
        }
    }
    for (_, transaction) in broker.transactions.iter() {
        let targets = transaction.sends.iter().flat_map(Prepared::targets);
        targets.for_each(|(target, _)| count(target));
    }
    for (_, feed) in broker.feeds.iter() {
        if let Owner::Durable(durable) = &feed.owner
            && broker.names_topic(durable)
        {
            count(Target::Topic(durable.topic));
        }
    }
    let leaving = broker.agenda.leaving.iter();
    leaving.for_each(|(_, one)| count(one.copy.target));
    let queues = broker.queues_by_name.after(None);
    let queues = queues.map(|(name, key)| ((true, name), broker.feeds[*key].holders));
    let topics = broker.topics_by_name.after(None);
    let topics = topics.map(|(name, key)| ((false, name), broker.topics[*key].holders));
    for ((is_queue, name), counted) in queues.chain(topics) {
        let known = holders.get(&(is_queue, name.to_string()));
        assert_eq!(counted, known.copied().unwrap_or_default(), "{name}");
    }
}

#[test]
fn a_tick_looks_at_some_of_them_and_each_has_its_turn() {
    let mut harness = Harness::connected(Limits::default());
    let count = 2 * LOOKS_MAX + 10;
    for number in 0..count {
        harness.send_with(A, volatile(&format!("/topic/{number}"), "x"), |_| {});
    }
    for _ in 0..3 {
        harness.tick(harness.now_ms + 500);
    }
    harness.now_ms += AFTER_MS;
    let mut left = vec![count];
    for _ in 0..3 {
        harness.tick(harness.now_ms + 500);
        left.push(names(&harness).len());
    }
    assert_eq!(left, [count, LOOKS_MAX + 10, 10, 0]);
}

#[test]
fn copies_may_outlive_their_topic() {
    for disposition in [
        Disposition::Accepted,
        Disposition::Rejected,
        Disposition::Poisoned,
        Disposition::Expired,
    ] {
        let mut harness = used();
        harness.subscribe(C, 1, T);
        harness.subscribe(B, 1, "/topic/>");
        harness.send(A, T, "2");
        harness.run();
        harness.begin(C, 1);
        let [of_wildcard, in_transaction] = [B, C].map(|connection| {
            let mut delivered = harness.deliveries.iter();
            delivered.find(|one| one.connection == connection).cloned()
        });
        harness.settle_delivery(&in_transaction.unwrap(), disposition, Some(1));
        harness.unsubscribe(C, 1);
        harness.deliveries.clear();
        rest(&mut harness, 3 * AFTER_MS);
        assert_eq!(names(&harness), [""; 0]);
        harness.settle_delivery(&of_wildcard.unwrap(), disposition, None);
        harness.commit_transaction(C, 1);
        harness.run();
        let again = harness.bodies();
        match disposition {
            Disposition::Accepted | Disposition::Expired => {
                assert_eq!((again.len(), names(&harness).len()), (0, 0));
            }
            Disposition::Poisoned => assert_eq!(harness.depth("ActiveMQ.DLQ"), 2),
            Disposition::Rejected
            | Disposition::Released
            | Disposition::RejectedUntil(_)
            | Disposition::ReleasedUntil(_) => assert_eq!(again, ["2"], "for who is still there"),
        }
    }
}

#[test]
fn after_a_failover_it_is_there_and_empty_or_not_there() {
    for survivors in [0, 1] {
        let mut harness = used();
        while !names(&harness).is_empty() {
            harness.tick(harness.now_ms + 10_000);
        }
        harness.fail_over(survivors);
        harness.connect_all();
        let left = if survivors == 0 { &["q"][..] } else { &[] };
        assert_eq!(
            names(&harness),
            left,
            "a topic without durables has no record"
        );
        // Its number may be given again: nothing of the old one is found under it.
        harness.send(A, "new", "n");
        harness.subscribe(B, 1, "new");
        harness.run();
        assert_eq!(harness.bodies(), ["n"]);
        rest(&mut harness, 2 * AFTER_MS);
        assert_eq!(names(&harness), ["new"]);
    }
}

#[test]
fn what_an_operator_has_created_stays_unless_a_policy_says_otherwise() {
    use crate::DestinationKind::{Queue, Topic};
    use crate::admin::{Destination, Request};

    for (forget_after_ms, left) in [(None, 2), (Some(AFTER_MS), 0)] {
        let rule = |kind| crate::Rule {
            kind,
            pattern: crate::Pattern::parse(">").unwrap(),
            settings: crate::Settings {
                forget_after_ms,
                ..crate::Settings::default()
            },
        };
        let mut harness = Harness::connected(Limits {
            policies: crate::Policies::new([Queue, Topic].map(rule).into()),
            ..Limits::default()
        });
        for kind in [Queue, Topic] {
            let name = "made".to_owned();
            super::inspect::ask(&mut harness, Request::Create(Destination { kind, name })).unwrap();
        }
        harness.fail_over(100);
        rest(&mut harness, 2 * AFTER_MS);
        assert_eq!(names(&harness).len(), left);
    }
}
