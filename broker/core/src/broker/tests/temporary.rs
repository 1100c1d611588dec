//! Temporary queues and topics, by which one connection answers another.

use replicamq_proto::store::v1::Format;

use super::harness::*;
use crate::api::address::DestinationKind;
use crate::state::queue::feed::Owner;
use crate::{
    Acknowledge, Command, Compatibility, Delivery, Disposition, Limits, Policies, Refusal,
    Settings, TransactionId,
};

const OWN: &str = "/temp-queue/answers";

fn reply_to(delivery: &Delivery) -> String {
    let header = crate::message::header::header(&delivery.message, "reply-to");
    header.unwrap().to_owned()
}

/// A asks B, who has the question and has not answered.
fn asked(limits: Limits) -> (Harness, Delivery) {
    let mut harness = Harness::connected(limits);
    harness.subscribe(A, 1, OWN);
    harness.subscribe(B, 1, "questions");
    let question = with_header(message("questions", "?"), "reply-to", OWN);
    harness.send_with(A, question, |_| {});
    harness.run();
    let question = harness.delivered().remove(0);
    (harness, question)
}

#[test]
fn an_answer_finds_who_asked_and_nothing_of_it_is_stored() {
    let (mut harness, question) = asked(Limits::default());
    let to = reply_to(&question);
    // Another one has the same name for its own.
    harness.subscribe(C, 1, OWN);
    let receipt = harness.send(B, &to, "!");
    assert!(harness.has_receipt(receipt));
    assert!(!harness.seal());
    assert_eq!(harness.bodies_of(C), [""; 0]);
    let answer = harness.delivered().remove(0);
    assert_eq!((answer.connection, body(&answer).as_str()), (A, "!"));
    assert_eq!(answer.message.destination, OWN);
    harness.accept(&answer);
    assert_eq!(harness.broker.memory.volatile, 0);
    assert_eq!(harness.broker.destinations().len(), 1);
}

#[test]
fn only_its_owner_receives_from_it() {
    let (mut harness, question) = asked(Limits::default());
    let to = reply_to(&question);
    harness.subscribe(C, 1, &to);
    let refusal = harness.refusals.remove(0).to_string();
    assert!(
        refusal.contains("only the connection that created"),
        "{refusal}"
    );
    harness.subscribe(A, 2, &to);
    harness.subscribe_with(A, 3, "/temp-topic/t", |subscribe| {
        subscribe.durable = Some("s".to_owned());
    });
    assert!(matches!(harness.refusals[..], [Refusal::WrongKind { .. }]));
}

#[test]
fn it_goes_with_its_connection_and_who_answers_then_does_no_wrong() {
    let (mut harness, question) = asked(Limits::default());
    let to = reply_to(&question);
    harness.send(B, &to, "delivered");
    harness.unsubscribe(A, 1);
    harness.send(B, &to, "waiting");
    harness.begin(B, 1);
    let send_in = |harness: &mut Harness, to: &str| {
        harness.send_with(B, volatile(to, "x"), |send| {
            send.transaction = Some(TransactionId(1));
        });
    };
    send_in(&mut harness, &to);
    harness.step(A, Command::Disconnect);
    assert_eq!(harness.broker.memory.volatile, 0);
    let late = harness.send(B, &to, "late");
    assert!(harness.has_receipt(late));
    send_in(&mut harness, &to);
    send_in(&mut harness, "q");
    let receipt = harness.commit_transaction(B, 1);
    assert!(harness.has_receipt(receipt));
    assert_eq!(harness.depth("q"), 1);
    // The next one of the name is another.
    harness.connect(D, None);
    harness.subscribe(D, 1, OWN);
    harness.deliveries.clear();
    harness.send(B, &to, "for the one before");
    assert!(harness.deliveries.is_empty() && harness.refusals.is_empty());
}

#[test]
fn a_transaction_commits_without_its_reply_to_a_requester_that_has_left() {
    for format in [Format::Amqp, Format::Openwire, Format::Stomp] {
        for gone in ["temp-queue://ID:gone:1", "temp-topic://ID:gone:1"] {
            let mut harness = Harness::connected(Limits {
                compatibility: Compatibility::ActiveMq,
                ..Limits::default()
            });
            harness.create(A, gone);
            harness.delete(A, gone);
            harness.begin(B, 1);
            let send_in = |harness: &mut Harness, to: &str, transaction: u64| {
                harness.send_with(B, message(to, "x"), |send| {
                    send.message.format = format.into();
                    send.transaction = Some(TransactionId(transaction));
                })
            };
            send_in(&mut harness, "booked", 1);
            let reply = send_in(&mut harness, gone, 1);
            let commit = harness.commit_transaction(B, 1);
            harness.run();
            assert_eq!(harness.refusals, [], "{format:?} to {gone}");
            assert!(harness.has_receipt(reply) && harness.has_receipt(commit));
            assert_eq!(harness.depth("booked"), 1);
            send_in(&mut harness, gone, 2);
            assert_eq!(harness.refusals, [Refusal::TransactionUnknown]);
        }
    }
}

#[test]
fn its_owner_may_select_and_browse() {
    let (mut harness, question) = asked(Limits::default());
    harness.unsubscribe(A, 1);
    let to = reply_to(&question);
    for (body, colour) in [("1", "red"), ("2", "blue"), ("3", "red")] {
        let answer = with_header(message(&to, body), "colour", colour);
        harness.send_with(B, answer, |_| {});
    }
    harness.subscribe_with(A, 2, OWN, |subscribe| subscribe.browse = true);
    harness.run();
    assert_eq!(
        (harness.bodies(), harness.browse_ends),
        (strings(&["1", "2", "3"]), 1)
    );
    harness.subscribe_with(A, 3, OWN, |subscribe| {
        subscribe.selector = Some("colour = 'red'".to_owned());
    });
    harness.run();
    let red = harness.delivered();
    assert_eq!(red.iter().map(body).collect::<Vec<_>>(), ["1", "3"]);
    harness.accept(&red[0]);
    harness.send(B, &to, "4");
    harness.subscribe(A, 4, OWN);
    harness.run();
    assert_eq!(harness.bodies(), ["2", "4"]);
    // A read may be under way.
    harness.step(A, Command::Disconnect);
    harness.run();
    assert_eq!(harness.broker.memory.volatile, 0);
    assert!(!harness.seal(), "nothing is stored");
}

fn strings(all: &[&str]) -> Vec<String> {
    all.iter().map(|one| (*one).to_owned()).collect()
}

#[test]
fn what_waits_for_its_redelivery_goes_with_it() {
    let (mut harness, question) = asked(Limits {
        policies: Policies::for_all(&Settings {
            redelivery_delay_ms: Some(5_000),
            ..Settings::default()
        }),
        ..Limits::default()
    });
    harness.send(B, &reply_to(&question), "!");
    let answer = harness.delivered().remove(0);
    harness.reject(&answer);
    assert!(harness.deliveries.is_empty());
    harness.step(A, Command::Disconnect);
    assert_eq!(harness.broker.memory.volatile, 0);
    harness.tick(harness.now_ms + 10_000);
    harness.run();
}

#[test]
fn after_a_failover_old_answers_go_nowhere() {
    let (mut harness, question) = asked(Limits::default());
    let to = reply_to(&question);
    harness.fail_over(10);
    harness.connect_all();
    harness.subscribe(A, 1, OWN);
    let receipt = harness.send(B, &to, "!");
    assert!(harness.has_receipt(receipt));
    assert!(harness.deliveries.is_empty());
}

const ASKED_BY_JMS: &str = "temp-queue://ID:a:1";

#[test]
fn after_a_failover_an_answer_waits_until_who_asked_is_back() {
    let mut harness = Harness::connected(Limits::default());
    harness.create(A, ASKED_BY_JMS);
    harness.fail_over(10);
    harness.connect(B, None);
    let receipt = harness.send(B, ASKED_BY_JMS, "!");
    assert!(harness.has_receipt(receipt));
    harness.connect(A, None);
    harness.create(A, ASKED_BY_JMS);
    harness.subscribe(A, 1, ASKED_BY_JMS);
    harness.send(B, ASKED_BY_JMS, "!!");
    let answers = harness.delivered();
    assert_eq!(answers.iter().map(body).collect::<Vec<_>>(), ["!", "!!"]);
    assert_eq!(answers[0].message.destination, ASKED_BY_JMS);
    assert_eq!(harness.refusals, []);
    // It goes with its connection, as ever.
    harness.step(A, Command::Disconnect);
    assert_eq!(harness.broker.memory.volatile, 0);
    harness.send(B, ASKED_BY_JMS, "late");
    assert_eq!(harness.broker.memory.volatile, 0);
}

#[test]
fn who_does_not_come_back_is_not_waited_for_for_ever() {
    let mut harness = Harness::connected(Limits {
        destinations_max: 2,
        ..Limits::default()
    });
    harness.tick(1_000);
    for number in 1..=3 {
        harness.send(B, &format!("temp-queue://ID:a:{number}"), "!");
    }
    let kept = |harness: &Harness| {
        harness
            .broker
            .temporary_targets(DestinationKind::Queue)
            .len()
    };
    assert_eq!(kept(&harness), 2);
    harness.tick(30_000);
    assert_eq!(kept(&harness), 2);
    harness.tick(31_000);
    harness.send(B, ASKED_BY_JMS, "late");
    assert_eq!((kept(&harness), harness.broker.memory.volatile), (0, 0));
}

#[test]
fn nobody_is_waited_for_once_many_have_come_and_gone() {
    let mut harness = Harness::connected(Limits {
        destinations_max: 2,
        ..Limits::default()
    });
    harness.send(B, ASKED_BY_JMS, "!");
    for number in 2..=4 {
        let address = format!("temp-queue://ID:a:{number}");
        harness.create(A, &address);
        harness.delete(A, &address);
    }
    harness.tick(1_000);
    assert_eq!(harness.broker.memory.volatile, 0);
}

#[test]
fn a_transaction_outlives_the_queue_that_it_took_from_also_when_the_store_is_full() {
    let mut harness = Harness::connected(Limits {
        store_bytes_max: 1_000,
        ..Limits::default()
    });
    harness.create(A, ASKED_BY_JMS);
    harness.subscribe(A, 1, ASKED_BY_JMS);
    harness.send(B, ASKED_BY_JMS, "!");
    let answer = harness.delivered().remove(0);
    harness.begin(A, 1);
    harness.settle_delivery(&answer, Disposition::Accepted, Some(1));
    harness.send_with(A, message("r", "x"), |send| {
        send.transaction = Some(TransactionId(1));
    });
    harness.unsubscribe(A, 1);
    harness.delete(A, ASKED_BY_JMS);
    harness.send(C, "full", &"x".repeat(1_000));
    harness.run();
    let receipt = harness.commit_transaction(A, 1);
    harness.run();
    assert!(!harness.has_receipt(receipt), "it waits for room");
}

#[test]
fn a_temporary_topic_is_heard_by_all_consumers_of_its_owner() {
    let mut harness = Harness::connected(Limits::default());
    let question = with_header(message("questions", "?"), "reply-to", "/temp-topic/t");
    harness.send_with(A, question, |_| {});
    harness.subscribe(A, 1, "/temp-topic/t");
    harness.subscribe(A, 2, "/temp-topic/t");
    harness.subscribe(B, 1, "questions");
    harness.run();
    let to = reply_to(&harness.delivered()[0]);
    harness.send(B, &to.replace("/remote-temp-topic/", "temp-topic://"), "!");
    assert_eq!(harness.bodies(), ["!", "!"]);
    harness.step(A, Command::Disconnect);
    assert_eq!(harness.broker.topics.len(), 0);
}

#[test]
fn a_connection_has_so_many_and_no_more() {
    let (mut harness, _) = asked(Limits {
        connection_temporaries_max: 2,
        ..Limits::default()
    });
    harness.subscribe(A, 2, "/temp-topic/answers");
    assert!(harness.refusals.is_empty());
    let question = with_header(message("questions", "?"), "reply-to", "/temp-queue/b");
    harness.send_with(A, question, |_| {});
    harness.subscribe(A, 3, "/temp-queue/");
    assert!(matches!(
        harness.refusals[..],
        [
            Refusal::LimitReached { limit: 2, .. },
            Refusal::InvalidDestination { .. }
        ]
    ));
}

#[test]
fn temporaries_and_producers_of_all_connections_are_limited_until_one_closes() {
    let mut harness = Harness::connected(Limits {
        connection_temporaries_max: 2,
        temporaries_max: 3,
        producers_max: 3,
        ..Limits::default()
    });
    let open = |harness: &mut Harness, connection, number: u64| {
        harness.create(connection, &format!("temp-queue://ID:own:{number}"));
        let produce = Command::Produce {
            producer: number.to_string(),
            destination: None,
            receipt: None,
        };
        harness.step(connection, produce);
    };
    for (connection, number) in [(A, 1), (A, 2), (B, 3), (B, 4)] {
        open(&mut harness, connection, number);
    }
    let is_at_limit = |one: &Refusal| matches!(one, Refusal::LimitReached { limit: 3, .. });
    assert!(harness.refusals.len() == 2 && harness.refusals.iter().all(is_at_limit));
    harness.step(A, Command::Disconnect);
    open(&mut harness, B, 4);
    assert_eq!(harness.refusals.len(), 2);
}

#[test]
fn consumers_share_a_subscription_to_a_temporary_topic_until_it_ends() {
    let topic = "temp-topic://ID:own:1";
    for is_deleted in [false, true] {
        let mut harness = Harness::connected(Limits::default());
        let feeds = harness.broker.feeds.len();
        harness.create(A, topic);
        for number in [1, 2] {
            harness.subscribe_with(A, number, topic, |it| it.shared = Some("s".to_owned()));
        }
        for body in ["1", "2", "3", "4"] {
            harness.send(B, topic, body);
        }
        let delivered = harness.delivered();
        let consumers: Vec<_> = delivered.iter().map(|it| it.subscription.0).collect();
        assert_eq!(consumers, [1, 2, 1, 2]);
        if is_deleted {
            harness.delete(A, topic);
            assert!(matches!(
                harness.refusals[..],
                [
                    Refusal::DestinationDeleted { .. },
                    Refusal::DestinationDeleted { .. }
                ]
            ));
        } else {
            harness.step(A, Command::Disconnect);
        }
        harness.run();
        assert_eq!(harness.broker.feeds.len(), feeds);
        assert!(harness.broker.shared.by_name.is_empty());
    }
}

#[test]
fn a_transaction_can_settle_a_copy_of_a_temporary_topic_that_was_deleted() {
    let topic = "temp-topic://ID:own:1";
    for shared in [None, Some("s")] {
        for disposition in [
            Disposition::Accepted,
            Disposition::Rejected,
            Disposition::Poisoned,
        ] {
            for commits in [false, true] {
                let mut harness = Harness::connected(Limits::default());
                harness.create(A, topic);
                harness.subscribe_with(A, 1, topic, |it| it.shared = shared.map(str::to_owned));
                harness.send(B, topic, "x");
                let copy = harness.delivered().remove(0);
                harness.begin(A, 1);
                let acknowledge = Acknowledge {
                    transaction: Some(TransactionId(1)),
                    ..Acknowledge::plain(copy.subscription, copy.delivery, disposition)
                };
                harness.step(A, Command::Acknowledge(acknowledge));
                harness.delete(A, topic);
                harness.tick(harness.now_ms + 1_000);
                if commits {
                    harness.commit_transaction(A, 1);
                } else {
                    harness.abort(A, 1);
                }
                harness.run();
                assert!(matches!(
                    harness.refusals[..],
                    [Refusal::DestinationDeleted { .. }]
                ));
                let mut feeds = harness.broker.feeds.iter();
                assert!(feeds.all(|(_, feed)| !matches!(feed.owner, Owner::Shared(_))));
            }
        }
    }
}
