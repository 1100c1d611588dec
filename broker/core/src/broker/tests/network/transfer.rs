//! A forwarded message is neither lost nor duplicated, whenever a master or a link fails.

use proptest::prelude::*;

use super::NOTHING;
use super::net::Net;
use crate::admin::{Destination, Failure, Response, Stall};
use crate::broker::tests::harness::*;
use crate::keyspace::network::{ACCEPTED_KIND, TRANSFER_KIND};
use crate::{DestinationKind, Limits, Pattern, Policies, Rule, Settings};

fn forward_always(net: &mut Net) -> usize {
    net.join_with(0, 1, |options| {
        options.static_destinations = vec!["queue://>".to_owned()];
        options.prefetch = 3;
    })
}

/// The queue `full` holds two messages.
fn small_queue() -> Limits {
    let rule = Rule {
        kind: DestinationKind::Queue,
        pattern: Pattern::parse("full").unwrap(),
        settings: Settings {
            queue_messages_max: Some(2),
            ..Settings::default()
        },
    };
    Limits {
        policies: Policies::new(vec![rule]),
        ..Limits::default()
    }
}

/// The receiver has committed "a", and the sender has not heard of it.
fn unconfirmed() -> Net {
    let mut net = Net::new(3);
    let link = forward_always(&mut net);
    net.links[link].holds_answers = true;
    net.produce(0, "q", &["a"]);
    net
}

#[test]
fn a_message_is_not_sent_before_its_assignment_is_committed() {
    let mut net = Net::new(2);
    forward_always(&mut net);
    net.produce(0, "q", &["first"]);
    net.brokers[0].send(A, "q", "a");
    while net.brokers[0].bridged.is_empty() {
        assert_eq!(net.brokers[0].stored(TRANSFER_KIND), 0);
        let source = &mut net.brokers[0];
        assert!(source.seal() || source.commit_one() || source.load_one());
    }
    assert_eq!(net.brokers[0].stored(TRANSFER_KIND), 1);
}

#[test]
fn an_assigned_message_goes_to_nobody_else_after_a_failover() {
    let mut net = unconfirmed();
    net.fail_over(0);
    net.join(0, 2);
    net.consume(2, "q");
    net.consume(0, "q");
    assert_eq!([0, 2].map(|at| net.brokers[at].bodies()), [NOTHING; 2]);
    net.fail_over(1);
    net.join(0, 1);
    assert_eq!(net.brokers[1].depth("q"), 1);
    assert_eq!(net.peer_of(1).duplicates, 1);
    assert_eq!(net.brokers[0].stored(TRANSFER_KIND), 0);
}

#[test]
fn a_released_message_returns_to_its_queue() {
    let mut net = unconfirmed();
    assert!(matches!(
        net.release(0, "broker2"),
        Err(Failure::Conflict(_))
    ));
    assert!(matches!(
        net.release(0, "nobody"),
        Err(Failure::NotFound(_))
    ));
    net.fail_over(0);
    assert_eq!(net.release(0, "broker2"), Ok(Response::Count(1)));
    net.fail_over(0);
    net.consume(0, "q");
    assert_eq!(net.brokers[0].bodies(), ["a"]);
    assert_eq!(net.brokers[0].broker.network_status().peers, []);
}

#[test]
fn without_numbers_an_unconfirmed_message_returns_and_its_resend_is_dropped() {
    let mut net = Net::new(2);
    net.is_numbered = false;
    let link = forward_always(&mut net);
    net.links[link].holds_answers = true;
    net.produce(0, "q", &["a"]);
    net.cut(link);
    net.run();
    assert_eq!(
        net.brokers[0].status(DestinationKind::Queue, "q").in_flight,
        0
    );
    assert_eq!(net.brokers[0].depth("q"), 1);
    forward_always(&mut net);
    assert_eq!([0, 1].map(|at| net.brokers[at].depth("q")), [0, 1]);
}

#[test]
fn a_full_queue_holds_back_only_itself_and_keeps_its_order() {
    let mut net = Net::of(vec![Limits::default(), small_queue()]);
    forward_always(&mut net);
    let sent = ["1", "2", "3", "4", "5", "6", "7", "8", "9"];
    net.produce(0, "full", &sent);
    net.produce(0, "other", &sent);
    assert_eq!(["full", "other"].map(|it| net.brokers[1].depth(it)), [2, 9]);
    assert!(
        net.peer_of(0).blocked[0]
            .reason
            .contains("queue_messages_max")
    );
    assert!(
        net.brokers[0].depth("full") >= 4,
        "only one window is assigned"
    );
    let (kind, name) = (DestinationKind::Queue, "full".to_owned());
    let stalls = net.brokers[0].broker.stalls(&Destination { kind, name });
    assert!(matches!(
        stalls.unwrap()[..],
        [Stall::Bridge {
            refusal: Some(_),
            ..
        }]
    ));
    net.consume(1, "full");
    let mut received = Vec::new();
    for _ in 0..20 {
        for delivery in net.brokers[1].delivered() {
            received.push(body(&delivery));
            net.brokers[1].accept(&delivery);
        }
        net.tick(500);
    }
    assert_eq!(received, sent);
    assert_eq!(net.brokers[0].notes.len(), 1);
}

#[test]
fn a_large_message_is_retried_less_often() {
    for (bytes, attempts) in [(10, 10), (5_000_000, 2)] {
        let mut net = Net::of(vec![Limits::default(), small_queue()]);
        forward_always(&mut net);
        net.produce(0, "full", &["a", "b", &"c".repeat(bytes)]);
        let before = net.brokers[1].refusals.len();
        for _ in 0..10 {
            net.tick(1_000);
        }
        assert_eq!(net.brokers[1].refusals.len() - before, attempts);
    }
}

#[test]
fn the_receiver_keeps_no_record_for_destinations_below_the_floor() {
    let mut net = Net::new(2);
    forward_always(&mut net);
    for queue in 0..50 {
        net.produce(0, &format!("q{queue}"), &["a"]);
    }
    net.tick(1_000);
    // The floor, and the last destination.
    assert_eq!(net.brokers[1].stored(ACCEPTED_KIND), 2);
}

#[test]
fn a_sender_that_is_set_back_to_a_backup_does_not_reuse_numbers() {
    let mut net = Net::new(2);
    forward_always(&mut net);
    let backup = net.brokers[0].store.clone();
    net.produce(0, "q", &["a", "b"]);
    net.brokers[0].store = backup;
    net.brokers[0].now_ms += 1_000;
    net.fail_over(0);
    forward_always(&mut net);
    net.produce(0, "q", &["c"]);
    assert_eq!(net.brokers[1].depth("q"), 3);
}

proptest! {
    #[test]
    fn every_confirmed_message_arrives_once_and_in_order(steps in prop::collection::vec(0..24_u8, 0..150)) {
        let mut net = Net::of(vec![Limits::default(), small_queue()]);
        let mut link = forward_always(&mut net);
        let mut sent = Vec::new();
        for (number, step) in steps.into_iter().enumerate() {
            let broker = usize::from(step % 2);
            match step / 2 {
                0..=2 => {
                    let (queue, body) = (["q", "full"][broker], number.to_string());
                    sent.push((queue, net.brokers[0].send(A, queue, &body), body));
                }
                3 | 4 => _ = net.brokers[broker].seal(),
                5 | 6 => _ = net.brokers[broker].commit_one() || net.brokers[broker].load_one(),
                7..=9 => _ = net.carry(),
                10 => {
                    let now_ms = net.brokers[broker].now_ms + 500;
                    net.brokers[broker].tick(now_ms);
                }
                _ => {
                    net.fail_over(broker);
                    net.cut(link);
                    link = forward_always(&mut net);
                }
            }
        }
        net.consume(1, "q,full");
        let mut received = Vec::new();
        for _ in 0..=sent.len() {
            net.tick(500);
            for delivery in net.brokers[1].delivered() {
                received.push((delivery.message.destination.clone(), body(&delivery)));
                net.brokers[1].accept(&delivery);
            }
        }
        for queue in ["q", "full"] {
            let confirmed = sent.iter().filter(|it| it.0 == queue && net.brokers[0].has_receipt(it.1));
            let arrived = received.iter().filter(|it| it.0 == format!("/queue/{queue}"));
            prop_assert_eq!(
                confirmed.map(|it| &it.2).collect::<Vec<_>>(),
                arrived.map(|it| &it.1).collect::<Vec<_>>()
            );
        }
    }
}

#[test]
fn a_broker_beyond_the_limit_replaces_only_an_idle_one() {
    let mut net = Net::new(23);
    for other in 1..=20 {
        net.join(0, other);
    }
    net.cut(0);
    net.join(0, 21);
    net.consume(21, "q");
    net.join(0, 22);
    net.produce(0, "q", &["a"]);
    assert_eq!(net.brokers[21].bodies(), ["a"]);
    let own = &net.brokers[0].broker;
    assert_eq!(own.network_status().peers.len(), 20);
    assert_eq!(own.reached.list()[0].limit, "the number of remote brokers");
}
