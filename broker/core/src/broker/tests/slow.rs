//! Subscribers of a topic who take less than comes, and consumers who keep what others could have.

use super::harness::*;
use crate::{Command, ConnectionId, DestinationKind, Limits, Note, Policies, Refusal, Settings};

const T: &str = "/topic/t";
const Q: &str = "/queue/q";
/// From one look at who is slow to the next.
const LOOK_MS: u64 = 500;

fn harness(settings: &Settings) -> Harness {
    Harness::connected(Limits {
        policies: Policies::for_all(settings),
        ..Limits::default()
    })
}

fn subscribe(harness: &mut Harness, connection: ConnectionId, pending_max: Option<u32>) {
    harness.subscribe_with(connection, 1, T, |subscribe| {
        subscribe.credit = 1;
        subscribe.pending_max = pending_max;
    });
}

fn send_numbers(harness: &mut Harness, numbers: std::ops::Range<u64>) {
    for number in numbers {
        harness.send(C, T, &number.to_string());
    }
}

/// Whoever is slow for five seconds is cut off.
fn impatient() -> Harness {
    harness(&Settings {
        abort_slow_after_ms: Some(5_000),
        ..Settings::default()
    })
}

/// The broker looks at who is slow as often as it should.
fn pass(harness: &mut Harness, until_ms: u64) {
    while harness.now_ms < until_ms {
        harness.tick(harness.now_ms + LOOK_MS);
        harness.run();
    }
}

fn kept_too_long(destination: &str) -> Refusal {
    Refusal::KeptTooLong {
        subscription: crate::SubscriptionId(1),
        destination: destination.to_owned(),
        after_ms: 5_000,
    }
}

/// Takes everything that comes.
fn drain(harness: &mut Harness) -> Vec<String> {
    let mut seen = Vec::new();
    while let Some(delivery) = harness.deliveries.pop_front() {
        seen.push(body(&delivery));
        harness.accept(&delivery);
    }
    seen
}

#[test]
fn the_lower_limit_counts_of_consumer_and_topic() {
    for (own, expected) in [
        (None, vec!["0", "6", "7", "8", "9"]),
        (Some(2), vec!["0", "8", "9"]),
        (Some(100), vec!["0", "6", "7", "8", "9"]),
        (Some(0), vec!["0"]),
    ] {
        let mut harness = harness(&Settings {
            pending_messages_max: Some(4),
            ..Settings::default()
        });
        subscribe(&mut harness, A, own);
        send_numbers(&mut harness, 0..10);
        assert_eq!(drain(&mut harness), expected, "{own:?}");
        let status = harness.status(DestinationKind::Topic, "t");
        assert_eq!(status.dropped, 10 - expected.len() as u64);
    }
}

#[test]
fn the_log_hears_once_each_time_it_begins() {
    let mut harness = harness(&Settings::default());
    subscribe(&mut harness, A, Some(1));
    let slow = Note::Slow {
        connection: A,
        destination: T.to_owned(),
    };
    for times in 1..3 {
        send_numbers(&mut harness, 0..10);
        assert_eq!(harness.notes, vec![slow.clone(); times]);
        drain(&mut harness);
    }
    assert!(harness.broker.slow.subscribers.is_empty());
}

#[test]
fn who_stays_slow_is_cut_off_if_the_topic_says_so() {
    let mut harness = impatient();
    for connection in [A, B] {
        subscribe(&mut harness, connection, Some(1));
    }
    pass(&mut harness, 2_000);
    send_numbers(&mut harness, 0..10);
    pass(&mut harness, 6_500);
    assert_eq!(harness.refusals, []);
    let of_b = harness.deliveries.iter().find(|one| one.connection == B);
    let of_b = of_b.unwrap().clone();
    harness.accept(&of_b);
    pass(&mut harness, 7_000);
    let refusal = Refusal::TooSlow {
        subscription: crate::SubscriptionId(1),
        destination: T.to_owned(),
        after_ms: 5_000,
        dropped: 8,
    };
    assert_eq!(harness.refusals, [refusal]);
    assert_eq!(harness.status(DestinationKind::Topic, "t").consumers, 1);
    pass(&mut harness, 60_000);
    assert_eq!(harness.refusals.len(), 1, "the other one caught up");
    subscribe(&mut harness, A, None);
    harness.deliveries.clear();
    send_numbers(&mut harness, 10..11);
    assert_eq!(harness.bodies_of(A), ["10"]);
}

/// It hangs, and what it has is kept from everybody else.
#[test]
fn who_keeps_a_message_of_a_queue_for_too_long_loses_it_to_others() {
    let mut harness = impatient();
    harness.subscribe(A, 1, Q);
    harness.send(C, Q, "first");
    harness.send(C, Q, "second");
    harness.run();
    let [first, second] = &harness.delivered()[..] else {
        panic!("both are A's");
    };
    pass(&mut harness, 4_000);
    harness.accept(first);
    pass(&mut harness, 9_000);
    assert_eq!(harness.refusals, [], "it works");
    harness.subscribe(B, 1, Q);
    pass(&mut harness, 9_500);
    assert_eq!(harness.refusals, [kept_too_long(Q)]);
    let again = harness.delivered();
    assert_eq!(again.len(), 1);
    assert_eq!((again[0].connection, body(&again[0])), (B, body(second)));
    assert!(again[0].redelivered);
    harness.accept(&again[0]);
    pass(&mut harness, 60_000);
    assert_eq!(harness.refusals.len(), 1, "who has nothing is not slow");
}

/// Or messages that nobody tried would be dead letters to the clients who count.
#[test]
fn only_the_message_with_which_it_hangs_is_counted() {
    let mut harness = impatient();
    send_all(&mut harness, Q);
    for hung in 1..4 {
        harness.subscribe(A, 1, Q);
        harness.run();
        let counts = harness.delivered();
        let counts = counts.iter().map(|one| one.redeliveries);
        let others = u32::from(hung > 1);
        assert_eq!(counts.collect::<Vec<_>>(), [hung - 1, others, others]);
        pass(&mut harness, u64::from(hung) * 10_000);
        assert_eq!(harness.refusals.len(), hung as usize);
    }
}

fn send_all(harness: &mut Harness, to: &str) {
    for body in ["1", "2", "3"] {
        harness.send(C, to, body);
    }
    harness.run();
}

#[test]
fn who_is_cut_off_gets_nothing_of_others_before() {
    let mut harness = impatient();
    for connection in [A, B] {
        harness.subscribe(connection, 1, Q);
    }
    send_all(&mut harness, Q);
    harness.deliveries.clear();
    pass(&mut harness, 10_000);
    assert_eq!(harness.refusals, [kept_too_long(Q), kept_too_long(Q)]);
    assert_eq!(harness.bodies(), [""; 0]);
    harness.subscribe(B, 1, Q);
    harness.run();
    assert_eq!(harness.bodies(), ["1", "2", "3"]);
}

/// Its oldest one is of a topic, and may stay.
#[test]
fn of_several_destinations_each_queue_counts_for_itself() {
    let mut harness = impatient();
    harness.subscribe(A, 1, "/topic/t,/queue/q");
    send_all(&mut harness, T);
    pass(&mut harness, 10_000);
    assert_eq!(harness.refusals, []);
    send_all(&mut harness, Q);
    pass(&mut harness, 20_000);
    assert_eq!(harness.refusals, [kept_too_long(Q)]);
    assert_eq!(harness.status(DestinationKind::Queue, "q").in_flight, 0);
}

#[test]
fn nobody_is_slow_while_the_broker_hears_nobody() {
    for stands_still in [true, false] {
        let mut harness = impatient();
        harness.subscribe(A, 1, Q);
        subscribe(&mut harness, B, Some(1));
        send_all(&mut harness, Q);
        send_numbers(&mut harness, 0..10);
        pass(&mut harness, 3_000);
        if stands_still {
            harness.tick(60_000);
        } else {
            // Its log takes nothing, so that no commands may come.
            harness.send(C, "/queue/other", "x");
            harness.seal();
            for now_ms in (3_500..=60_000).step_by(500) {
                harness.tick(now_ms);
            }
        }
        pass(&mut harness, 64_500);
        assert_eq!(harness.refusals, [], "{stands_still}");
        pass(&mut harness, 65_500);
        assert_eq!(harness.refusals.len(), 2, "{stands_still}");
    }
}

#[test]
fn who_shares_a_subscription_keeps_nothing_from_the_others() {
    for durable in [None, Some("s".to_owned())] {
        let mut harness = impatient();
        for connection in [A, B] {
            harness.subscribe_with(connection, 1, T, |subscribe| {
                subscribe.shared = Some("s".to_owned());
                subscribe.durable.clone_from(&durable);
                subscribe.credit = 1;
            });
        }
        harness.run();
        harness.send(C, T, "x");
        pass(&mut harness, 10_000);
        assert_eq!(harness.refusals, [kept_too_long(T)], "{durable:?}");
        assert_eq!(harness.bodies_of(B), ["x"], "{durable:?}");
    }
}

#[test]
fn the_log_hears_once_of_a_shared_subscription_that_loses_messages() {
    let mut harness = harness(&Settings {
        pending_messages_max: Some(1),
        ..Settings::default()
    });
    harness.subscribe_with(A, 1, T, |subscribe| {
        subscribe.shared = Some("s".to_owned());
        subscribe.credit = 1;
    });
    for times in 1..3 {
        send_numbers(&mut harness, 0..10);
        assert_eq!(harness.notes.len(), times);
        drain(&mut harness);
    }
    let slow = Note::Slow {
        connection: A,
        destination: T.to_owned(),
    };
    assert_eq!(harness.notes, [slow.clone(), slow]);
}

/// Its connection goes on, and nothing else tells operators.
#[test]
fn the_log_hears_of_a_jms_consumer_that_is_cut_off() {
    let mut harness = impatient();
    let connect = Command::Connect {
        client_id: None,
        name: Some("ID:d".to_owned()),
        peer: crate::Peer::default().with_kind(crate::ClientKind::InProcess),
        receipt: harness.receipt(),
    };
    harness.step(D, connect);
    for connection in [A, D] {
        harness.subscribe(connection, 1, Q);
    }
    send_all(&mut harness, Q);
    pass(&mut harness, 10_000);
    assert_eq!(harness.refusals.len(), 2);
    let refusal = kept_too_long(Q);
    let connection = D;
    assert_eq!(
        harness.notes,
        [Note::CutOff {
            connection,
            refusal
        }]
    );
}
