//! Messages that expire, wherever they are at that time.

use super::harness::*;
use crate::{Delivery, Limits, Policies, Settings};

fn mortal(to: &str, body: &str, expires_ms: u64) -> replicamq_proto::store::v1::Message {
    let mut message = message(to, body);
    message.expires_ms = expires_ms;
    message
}

fn next(harness: &mut Harness) -> Delivery {
    harness.deliveries.pop_front().expect("a delivery is due")
}

/// 3 is with its consumer, 4 to 6 are in memory, 7 is in the store alone and
/// being read, and 8, which is to expire at 2 seconds, is behind it in memory.
fn with_one_behind() -> Harness {
    let mut harness = Harness::connected(Limits {
        window_messages_max: 6,
        ..dropping_expired()
    });
    harness.subscribe_with(B, 1, "q", |subscribe| subscribe.credit = 1);
    harness.send(A, "q", "0");
    harness.run();
    for number in 1..8 {
        harness.send(A, "q", &number.to_string());
    }
    harness.run();
    for _ in 0..3 {
        let delivery = next(&mut harness);
        harness.accept(&delivery);
        while harness.seal() || harness.commit_one() {}
    }
    assert_eq!(harness.loads.len(), 1);
    harness.send_with(A, mortal("q", "8", 2_000), |_| {});
    while harness.seal() || harness.commit_one() {}
    harness
}

#[test]
fn what_expires_behind_a_gap_that_grows_over_it_is_consumed_once() {
    let mut harness = with_one_behind();
    harness.tick(2_000);
    // The fourth finds no room: the gap grows over all that is behind it.
    for number in 9..13 {
        harness.send(A, "q", &number.to_string());
    }
    harness.load_one();
    let delivery = next(&mut harness);
    harness.accept(&delivery);
    // Nothing since the tick is committed, when the page from 8 is read.
    harness.load_one();
    let mut seen = Vec::new();
    loop {
        harness.run();
        let Some(delivery) = harness.deliveries.pop_front() else {
            break;
        };
        seen.push(body(&delivery));
        harness.accept(&delivery);
    }
    assert_eq!(seen, ["4", "5", "6", "7", "9", "10", "11", "12"]);
    assert_eq!((harness.depth("q"), harness.stored(b'm')), (0, 0));
}

#[test]
fn what_expires_behind_a_gap_goes_when_the_gap_has_closed() {
    let mut harness = with_one_behind();
    harness.tick(2_000);
    harness.run();
    assert_eq!(harness.depth("q"), 6);
    let delivery = next(&mut harness);
    harness.accept(&delivery);
    harness.run();
    // The consumer is busy: only a tick can find it.
    harness.tick(3_000);
    harness.run();
    assert_eq!((harness.depth("q"), harness.stored(b'm')), (4, 4));
}

/// It looked again only when the calendar came to where it had been before.
#[test]
fn a_calendar_that_was_put_back_puts_off_nothing() {
    const HOUR_MS: u64 = 3_600_000;
    let mut harness = Harness::connected(dropping_expired());
    harness.send(A, "unused", "1");
    harness.subscribe_with(B, 1, "unused", |_| {});
    harness.run();
    let delivery = next(&mut harness);
    harness.accept(&delivery);
    harness.unsubscribe(B, 1);
    harness.run();
    harness.tick(5 * HOUR_MS);
    harness.run();
    harness.tick(HOUR_MS);
    harness.send_with(A, mortal("q", "2", HOUR_MS + 1_000), |_| {});
    harness.run();
    assert_eq!(harness.depth("q"), 1);
    for passed_ms in (1_000..2 * 600_000).step_by(1_000) {
        harness.tick(HOUR_MS + passed_ms);
        harness.run();
    }
    assert_eq!(harness.stored(b'm'), 0);
    assert_eq!(harness.broker.destinations(), []);
}

#[test]
fn a_policy_says_how_long_messages_live_that_do_not_and_at_most() {
    let expiry = |time_to_live_ms, time_to_live_max_ms, said_ms| {
        let mut harness = Harness::connected(Limits {
            policies: Policies::for_all(&Settings {
                time_to_live_ms: Some(time_to_live_ms),
                time_to_live_max_ms: Some(time_to_live_max_ms),
                ..Settings::default()
            }),
            ..Limits::default()
        });
        let expiries = ["q", "/topic/t"].map(|place| {
            harness.subscribe(B, place.len() as u64, place);
            harness.send_with(A, mortal(place, "x", said_ms), |_| {});
            harness.run();
            harness.delivered()[0].message.expires_ms
        });
        assert_eq!(expiries[0], expiries[1]);
        expiries[0]
    };
    // It is 1,000 when they are sent.
    assert_eq!(expiry(0, 0, 0), 0);
    assert_eq!(expiry(0, 0, 7_000), 7_000);
    assert_eq!(expiry(500, 0, 0), 1_500);
    assert_eq!(expiry(500, 0, 7_000), 7_000);
    assert_eq!(expiry(0, 200, 0), 0, "it never does");
    assert_eq!(expiry(0, 200, 7_000), 1_200);
    assert_eq!(expiry(0, 200, 1_100), 1_100);
    assert_eq!(expiry(500, 200, 0), 1_200);
}

#[test]
fn a_topic_that_was_forgotten_has_dead_letters_of_its_own() {
    let mut harness = Harness::with(Limits::default());
    harness.connect(A, Some("a"));
    for letters in 1..3 {
        harness.subscribe_with(A, 1, "/topic/t", |subscribe| {
            subscribe.durable = Some("s".to_owned());
            subscribe.selector = Some("JMSPriority < 10".to_owned());
        });
        harness.unsubscribe(A, 1);
        let expires_ms = harness.now_ms + 100;
        harness.send_with(A, mortal("/topic/t", "x", expires_ms), |_| {});
        harness.run();
        harness.tick(harness.now_ms + 1_000);
        harness.subscribe_with(A, 1, "/topic/t", |subscribe| {
            subscribe.durable = Some("s".to_owned());
            subscribe.selector = Some("JMSPriority < 10".to_owned());
        });
        harness.run();
        harness.unsubscribe(A, 1);
        assert_eq!(harness.depth("ActiveMQ.DLQ"), letters);
        let command = crate::Command::DeleteDurable {
            name: "s".to_owned(),
            receipt: None,
        };
        harness.step(A, command);
        for _ in 0..100 {
            harness.tick(harness.now_ms + 20_000);
            harness.run();
        }
        let topics = harness.broker.destinations();
        assert!(topics.iter().all(|one| one.name != "t"));
    }
}

/// Bytes of the largest batch until nothing happens any more.
fn largest_batch(harness: &mut Harness) -> usize {
    let mut largest = 0;
    for _ in 0..20 {
        harness.tick(harness.now_ms + 1_000);
        while harness.seal() {
            let (_, batch) = harness.log.back().unwrap();
            largest = largest.max(batch.len());
            while harness.commit_one() {}
        }
        while harness.load_one() {}
    }
    largest
}

#[test]
fn much_that_expires_at_once_is_no_batch_too_large_for_the_log() {
    for comes_back in [false, true] {
        let mut harness = Harness::connected(Limits::default());
        harness.subscribe(B, 1, "q");
        for _ in 0..4 {
            harness.send_with(A, mortal("q", &"x".repeat(4 << 20), 5_000), |_| {});
        }
        harness.run();
        assert_eq!(harness.delivered().len(), 4);
        harness.step(B, crate::Command::Disconnect);
        if comes_back {
            harness.now_ms = 6_000;
            harness.connect(B, None);
            harness.subscribe(B, 1, "q");
        }
        assert!(largest_batch(&mut harness) < 13 << 20);
        assert_eq!((harness.depth("q"), harness.depth("ActiveMQ.DLQ")), (0, 4));
    }
}

/// Those with a selector see the same messages.
#[test]
fn nor_is_it_where_consumers_select() {
    let mut harness = Harness::connected(Limits::default());
    for (who, credit) in [(B, 10), (C, 0)] {
        harness.subscribe_with(who, 1, "q", |one| {
            one.selector = Some("JMSPriority < 10".to_owned());
            one.credit = credit;
        });
    }
    for _ in 0..4 {
        harness.send_with(A, mortal("q", &"x".repeat(4 << 20), 5_000), |_| {});
    }
    harness.run();
    assert_eq!(harness.delivered().len(), 4);
    harness.step(B, crate::Command::Disconnect);
    assert!(largest_batch(&mut harness) < 13 << 20);
    assert_eq!((harness.depth("q"), harness.depth("ActiveMQ.DLQ")), (0, 4));
}

/// Every queue is looked through once by a new master, and one may be deep.
#[test]
fn what_expires_fast_goes_fast_whatever_lies_in_other_queues() {
    let mut harness = Harness::connected(Limits {
        window_messages_max: 2,
        sweep_page_messages: 10,
        ..dropping_expired()
    });
    let soon_ms = harness.now_ms + 1_000;
    for number in 0..500 {
        harness.send(A, "deep", &number.to_string());
        harness.send_with(A, mortal("short", &number.to_string(), soon_ms), |_| {});
    }
    harness.run();
    harness.fail_over(0);
    harness.connect_all();
    for _ in 0..10 {
        harness.tick(harness.now_ms + 1_000);
        harness.run();
    }
    assert_eq!((harness.depth("deep"), harness.depth("short")), (500, 0));
}
