//! Expired messages that are only in the store, without anybody to consume them.

use replicamq_proto::archive::v1::{Cursor, ExportRequest, Target, TargetKind};

use super::harness::*;
use super::inspect::ask;
use super::operate::operation;
use crate::admin::{Request, Response};
use crate::{Action, Limits};

const PAGE: usize = 3;

/// Ten messages that expire at 2 seconds, and behind the one of this number one that does not.
fn send_ten(harness: &mut Harness, to: &str, before: usize) {
    for number in 0..10 {
        let mut mortal = message(to, &number.to_string());
        mortal.expires_ms = 2_000;
        harness.send_with(A, mortal, |_| {});
        if number == before {
            harness.send(A, to, "immortal");
        }
    }
    harness.run();
}

fn harness() -> Harness {
    let mut harness = Harness::connected(Limits {
        sweep_page_messages: PAGE,
        ..dropping_expired()
    });
    send_ten(&mut harness, "q", 4);
    assert_eq!((harness.depth("q"), harness.stored(b'm')), (11, 11));
    harness
}

/// So many reads that so many ticks made; everything else happens.
fn ticks(harness: &mut Harness, count: u64) -> usize {
    let mut reads = 0;
    for _ in 0..count {
        harness.tick(harness.now_ms + 1_000);
        while harness.seal() || harness.commit_one() {}
        reads += harness.loads.len();
        harness.run();
    }
    reads
}

fn all_that_comes(harness: &mut Harness) -> Vec<String> {
    harness.subscribe(B, 1, "q");
    harness.run();
    harness.bodies()
}

#[test]
fn they_go_page_by_page_and_what_lives_stays() {
    let mut harness = harness();
    harness.now_ms = 0;
    assert_eq!(ticks(&mut harness, 1), 0, "nothing has expired");
    assert_eq!(
        ticks(&mut harness, 1),
        1,
        "one page in a tick, and at once those behind it"
    );
    assert_eq!((harness.depth("q"), harness.stored(b'm')), (1, 1));
    assert_eq!(ticks(&mut harness, 20), 0);
    assert_eq!(all_that_comes(&mut harness), ["immortal"]);
}

#[test]
fn a_new_master_looks_at_what_it_finds() {
    let mut harness = harness();
    harness.fail_over(0);
    harness.connect_all();
    assert_eq!(ticks(&mut harness, 20), 1);
    assert_eq!((harness.depth("q"), harness.stored(b'm')), (1, 1));
    // Nothing is left to expire, and nothing more is read.
    assert_eq!(ticks(&mut harness, 20), 0);
    assert_eq!(all_that_comes(&mut harness), ["immortal"]);
}

#[test]
fn a_consumer_that_comes_before_the_deletion_is_committed_finds_each_message_once() {
    for reads in 0..2 {
        let mut harness = Harness::connected(Limits {
            sweep_page_messages: PAGE,
            ..dropping_expired()
        });
        // What lives keeps the swept ones behind it within what is to be read.
        harness.send(A, "q", "alive");
        for _ in 0..4 {
            let mut mortal = message("q", "mortal");
            mortal.expires_ms = 2_000;
            harness.send_with(A, mortal, |_| {});
        }
        harness.run();
        harness.tick(5_000);
        assert_eq!(harness.loads.len(), 1);
        if reads == 1 {
            harness.load_one();
            assert_eq!(harness.depth("q"), 3);
        }
        // Its page is read from a store that still has everything.
        harness.subscribe(B, 1, "q");
        while harness.load_one() {}
        harness.run();
        assert_eq!(harness.bodies(), ["alive"], "{reads}");
        assert_eq!((harness.depth("q"), harness.stored(b'm')), (1, 1));
        assert_eq!(ticks(&mut harness, 5), 0);
        harness.fail_over(0);
        assert_eq!(harness.depth("q"), 1);
    }
}

#[test]
fn queues_take_turns() {
    let mut harness = harness();
    for queue in ["r", "s"] {
        let mut mortal = message(queue, "x");
        mortal.expires_ms = 2_000;
        harness.send_with(A, mortal, |_| {});
    }
    harness.run();
    ticks(&mut harness, 30);
    let depths = ["q", "r", "s"].map(|queue| harness.depth(queue));
    assert_eq!(depths, [1, 0, 0]);
}

/// What nobody reads takes no room for ever.
#[test]
fn a_durable_subscription_that_is_away_is_done_with_what_expires() {
    for fails_over in [false, true] {
        let mut harness = Harness::with(Limits {
            sweep_page_messages: PAGE,
            topic_trim_messages: 1,
            ..dropping_expired()
        });
        let connect = |harness: &mut Harness| {
            harness.connect(A, None);
            harness.connect(B, Some("b"));
        };
        connect(&mut harness);
        let listen = |harness: &mut Harness| {
            harness.subscribe_with(B, 1, "/topic/t", |subscribe| {
                subscribe.durable = Some("s".to_owned());
            });
            harness.run();
        };
        listen(&mut harness);
        harness.unsubscribe(B, 1);
        send_ten(&mut harness, "/topic/t", 7);
        assert_eq!(harness.stored(b't'), 11);
        if fails_over {
            harness.fail_over(0);
            connect(&mut harness);
        }
        assert!(ticks(&mut harness, 20) <= 5);
        assert_eq!(harness.stored(b't'), 1, "the one that lives");
        assert_eq!(ticks(&mut harness, 20), 0, "it waits");
        listen(&mut harness);
        let found: Vec<_> = harness.deliveries.drain(..).collect();
        assert_eq!(found.iter().map(body).collect::<Vec<_>>(), ["immortal"]);
        harness.accept(&found[0]);
        harness.run();
        assert_eq!(harness.stored(b't'), 0);
    }
}

/// A consumer read it when it was purged, and went: what is behind its page is swept from a store that still
/// has everything.
#[test]
fn what_is_purged_does_not_expire_as_well() {
    let mut harness = Harness::connected(Limits {
        window_messages_max: PAGE,
        ..Limits::default()
    });
    send_ten(&mut harness, "q", 4);
    harness.fail_over(0);
    harness.connect_all();
    harness.subscribe(B, 1, "q");
    harness.operate(&operation(Action::Delete));
    harness.unsubscribe(B, 1);
    harness.load_one();
    harness.tick(5_000);
    assert_eq!(harness.loads.len(), 1, "it is swept");
    harness.send(A, "q", "new");
    harness.run();
    assert_eq!((harness.depth("q"), harness.stored(b'm')), (1, 1));
}

/// Its page of what lives stays full, and nobody comes to what lies behind it.
#[test]
fn they_go_where_consumers_take_nothing() {
    for is_paused in [false, true] {
        let mut harness = Harness::connected(Limits {
            window_messages_max: PAGE,
            ..dropping_expired()
        });
        if is_paused {
            harness.send(A, "q", "alive");
            harness.operate(&operation(Action::Pause));
        }
        harness.subscribe_with(B, 1, "q", |subscribe| subscribe.credit = 1);
        for _ in 0..=PAGE {
            harness.send(A, "q", "alive");
        }
        send_ten(&mut harness, "q", 4);
        let living = PAGE as u64 + 2 + u64::from(is_paused);
        ticks(&mut harness, 10);
        assert_eq!(harness.depth("q"), living, "{is_paused}");
        assert_eq!(ticks(&mut harness, 10), 0, "{is_paused}");
        harness.operate(&operation(Action::Resume));
        for _ in 0..living {
            harness.run();
            let delivery = harness.deliveries.pop_front().expect("it goes on");
            harness.accept(&delivery);
        }
        harness.run();
        assert_eq!((harness.depth("q"), harness.stored(b'm')), (0, 0));
    }
}

fn send_expiring(harness: &mut Harness, to: &str, expires_ms: u64) {
    let mut expiring = message(to, "expiring");
    expiring.expires_ms = expires_ms;
    harness.send_with(A, expiring, |_| {});
}

#[test]
fn messages_expire_while_a_producer_keeps_sending() {
    const LIFETIME_TICKS: usize = 5;
    for per_tick in [1, PAGE, 4 * PAGE] {
        let mut harness = harness();
        for tick in 0..20 * LIFETIME_TICKS {
            let expires_ms = harness.now_ms + 1_000 * LIFETIME_TICKS as u64;
            for _ in 0..per_tick {
                send_expiring(&mut harness, "q", expires_ms);
            }
            harness.run();
            ticks(&mut harness, 1);
            let stored = harness.stored(b'm');
            assert!(
                stored <= 3 * LIFETIME_TICKS * per_tick,
                "{stored} messages at tick {tick}, with {per_tick} sends per tick"
            );
        }
        ticks(&mut harness, 20);
        assert_eq!(all_that_comes(&mut harness), ["immortal"]);
    }
}

#[test]
fn a_message_that_is_uncommitted_throughout_a_sweep_still_expires() {
    let mut harness = Harness::connected(dropping_expired());
    harness.send(A, "q", "immortal");
    harness.run();
    // A new master sweeps every queue once.
    harness.fail_over(0);
    harness.connect_all();
    let expires_ms = harness.now_ms + 10_000;
    send_expiring(&mut harness, "q", expires_ms);
    for _ in 0..4 {
        harness.tick(harness.now_ms + 1_000);
        while harness.load_one() {}
    }
    harness.run();
    assert_eq!(harness.depth("q"), 2);
    ticks(&mut harness, 20);
    assert_eq!((harness.depth("q"), harness.stored(b'm')), (1, 1));
}

fn with_offline_subscription() -> Harness {
    let mut harness = Harness::with(Limits {
        topic_trim_messages: 1,
        ..dropping_expired()
    });
    harness.connect(A, None);
    harness.connect(B, Some("b"));
    harness.subscribe_with(B, 1, "/topic/t", |subscribe| {
        subscribe.durable = Some("s".to_owned());
    });
    harness.run();
    harness.unsubscribe(B, 1);
    harness.run();
    harness
}

#[test]
fn a_topic_message_that_is_uncommitted_throughout_a_sweep_still_expires() {
    for (name, lifetime_ms) in [("before", 1_000), ("after", 10_000)] {
        let mut harness = with_offline_subscription();
        harness.send(A, "/topic/t", "immortal");
        let start_ms = harness.now_ms;
        // Its expiry starts the sweep.
        send_expiring(&mut harness, "/topic/t", start_ms + 1_000);
        harness.run();
        send_expiring(&mut harness, "/topic/t", start_ms + lifetime_ms);
        for _ in 0..6 {
            harness.tick(harness.now_ms + 1_000);
            while harness.load_one() {}
        }
        harness.run();
        ticks(&mut harness, 20);
        assert_eq!(harness.stored(b't'), 1, "expiry {name} its commit");
    }
}

/// The removal makes the subscription catch up with messages whose expiry times it has not read.
#[test]
fn an_offline_subscription_expires_messages_after_an_operator_removes_one() {
    let mut harness = with_offline_subscription();
    let expires_ms = harness.now_ms + 1_000;
    for _ in 0..3 {
        send_expiring(&mut harness, "/topic/t", expires_ms);
    }
    for _ in 0..4 {
        harness.tick(harness.now_ms + 1_000);
    }
    harness.run();
    assert_eq!(harness.stored(b't'), 3);
    let target = Target {
        kind: TargetKind::Durable.into(),
        client_id: "b".to_owned(),
        name: "s".to_owned(),
        ..Target::default()
    };
    let mut page = Box::new(ExportRequest {
        target: Some(target),
        from: None,
    });
    let Ok(Response::Exported(listed)) = ask(&mut harness, Request::Export(page.clone())) else {
        panic!("no page")
    };
    let position = listed.entries[1].number;
    let durable = harness.broker.durables.by_name[&("b".to_owned(), "s".to_owned())];
    let feed = harness.broker.durable_feeds(durable)[0];
    page.from = Some(Cursor {
        part: harness.broker.feeds[feed].number.into(),
        position,
        end: u64::MAX,
    });
    let numbers = vec![position];
    let removed = ask(
        &mut harness,
        Request::RemoveDurableMessages { page, numbers },
    );
    assert!(matches!(removed, Ok(Response::Count(1))), "{removed:?}");
    ticks(&mut harness, 20);
    assert_eq!(harness.stored(b't'), 0);
}

#[test]
fn a_message_that_expires_behind_a_transaction_and_at_the_limit_of_marks_is_deleted() {
    let mut harness = Harness::connected(Limits {
        durable_marks_max: 2,
        ..dropping_expired()
    });
    let client = crate::ConnectionId(9);
    harness.connect(client, Some("c"));
    for (id, name) in [(1, "away"), (2, "present")] {
        harness.subscribe_with(client, id, "/topic/t", |it| {
            it.durable = Some(name.to_owned());
        });
    }
    harness.send(A, "/topic/t", "held");
    harness.send(A, "/topic/t", "marked");
    harness.run();
    harness.begin(client, 1);
    for delivery in harness.delivered() {
        let is_held = delivery.subscription.0 == 1 && delivery.message.body == "held";
        harness.settle_delivery(
            &delivery,
            crate::Disposition::Accepted,
            is_held.then_some(1),
        );
    }
    harness.unsubscribe(client, 1);
    let mut expiring = message("/topic/t", "expiring");
    expiring.expires_ms = 2_000;
    harness.send_with(A, expiring, |_| {});
    harness.run();
    ticks(&mut harness, 5);
    for delivery in harness.delivered() {
        harness.accept(&delivery);
    }
    harness.commit_transaction(client, 1);
    ticks(&mut harness, 5);
    assert_eq!(harness.status(crate::DestinationKind::Topic, "t").depth, 0);
}

#[test]
fn one_check_expires_the_messages_of_hundreds_of_queues() {
    let mut harness = Harness::connected(dropping_expired());
    for number in 0..300 {
        send_ten(&mut harness, &number.to_string(), 4);
    }
    harness.fail_over(0);
    ticks(&mut harness, 1);
    assert_eq!(harness.stored(b'm'), 300);
}

#[test]
fn a_long_backlog_takes_several_checks_and_holds_up_no_other_queue() {
    let mut harness = Harness::connected(Limits {
        sweep_page_messages: 1,
        ..dropping_expired()
    });
    for _ in 0..1_500 {
        harness.send(A, "long", "immortal");
    }
    for queue in ["long", "short"] {
        send_ten(&mut harness, queue, usize::MAX);
    }
    harness.fail_over(0);
    for depths in [[1_510, 0], [1_500, 0]] {
        ticks(&mut harness, 1);
        assert_eq!(["long", "short"].map(|it| harness.depth(it)), depths);
    }
}

#[test]
fn sweeps_slow_down_while_clients_return() {
    let mut harness = Harness::connected(dropping_expired());
    for number in 0..300 {
        send_ten(&mut harness, &number.to_string(), usize::MAX);
    }
    harness.fail_over(0);
    for number in 1..20 {
        harness.connect(crate::ConnectionId(number), None);
    }
    ticks(&mut harness, 1);
    assert!((2_000..3_000).contains(&harness.stored(b'm')));
    ticks(&mut harness, 1);
    assert_eq!(harness.stored(b'm'), 0);
}
