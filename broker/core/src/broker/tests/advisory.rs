//! What those are told who listen to advisories.

use std::collections::BTreeSet;

use super::harness::*;
use crate::{
    Command, Delivery, DestinationKind, Limits, Policies, Refusal, Settings, TransactionId,
};

const TOPICS: &str = "/topic/ActiveMQ.Advisory.";

fn listening(topics: &[&str]) -> Harness {
    let mut harness = Harness::with(Limits::default());
    harness.connect(A, None);
    for (number, topic) in topics.iter().enumerate() {
        let topic = format!("{TOPICS}{topic}");
        let number = number as u64 + 1;
        harness.subscribe_with(A, number, &topic, |subscribe| subscribe.credit = 100);
    }
    // What is there already.
    harness.deliveries.clear();
    harness
}

/// What A was told: the headers of these names, where they are.
fn told(harness: &mut Harness, names: &[&str]) -> Vec<String> {
    let show = |delivery: &Delivery| {
        let header = |name: &&str| crate::message::header::header(&delivery.message, name);
        assert_eq!(header(&"type"), Some("Advisory"));
        names
            .iter()
            .filter_map(header)
            .collect::<Vec<_>>()
            .join(" ")
    };
    let own = |delivery: &Delivery| delivery.connection == A;
    harness
        .delivered()
        .iter()
        .filter(|one| own(one))
        .map(show)
        .collect()
}

#[test]
fn connections_come_and_go() {
    let mut harness = listening(&["Connection"]);
    harness.connect(B, Some("b"));
    harness.step(B, Command::Disconnect);
    assert_eq!(
        told(&mut harness, &["dataStructure", "connectionId", "clientId"]),
        [
            "ConnectionInfo ID:replicamq-1-2 b",
            "RemoveInfo ID:replicamq-1-2 b"
        ]
    );
}

#[test]
fn consumers_are_counted() {
    let mut harness = listening(&[
        "Consumer.Queue.q",
        "Consumer.Topic.t",
        "Consumer.Queue.other",
    ]);
    harness.connect(B, Some("b"));
    harness.subscribe_with(B, 1, "q", |subscribe| {
        subscribe.selector = Some("a = 1".to_owned());
    });
    harness.subscribe(B, 2, "q");
    harness.subscribe_with(B, 3, "/topic/t", |subscribe| {
        subscribe.durable = Some("s".to_owned());
    });
    harness.unsubscribe(B, 1);
    harness.step(B, Command::Disconnect);
    let names = [
        "dataStructure",
        "consumerId",
        "destinationUrl",
        "consumerCount",
        "selector",
        "subscriptionName",
    ];
    assert_eq!(
        told(&mut harness, &names),
        [
            "ConsumerInfo ID:replicamq-1-2:1:1 queue://q 1 a = 1",
            "ConsumerInfo ID:replicamq-1-2:1:2 queue://q 2",
            "ConsumerInfo ID:replicamq-1-2:1:3 topic://t 1 s",
            "RemoveInfo ID:replicamq-1-2:1:1 queue://q 1 a = 1",
            "RemoveInfo ID:replicamq-1-2:1:2 queue://q 0",
            "RemoveInfo ID:replicamq-1-2:1:3 topic://t 0 s",
        ]
    );
}

#[test]
fn destinations_come_and_go_and_those_of_advisories_are_not_told() {
    let mut harness = listening(&["Queue", "Topic", "TempQueue", "Connection"]);
    harness.connect(B, None);
    harness.send(B, "q", "1");
    harness.send(B, "/topic/t", "1");
    harness.subscribe(B, 1, "/temp-queue/x");
    harness.step(B, Command::Disconnect);
    for _ in 0..40 {
        harness.tick(harness.now_ms + 20_000);
        harness.run();
    }
    assert_eq!(
        told(&mut harness, &["operationType", "destinationUrl"]),
        [
            "",
            "0 queue://q",
            "0 topic://t",
            "0 temp-queue://ID:replicamq-1-2:x",
            "",
            "1 temp-queue://ID:replicamq-1-2:x",
            "1 topic://t",
        ]
    );
}

#[test]
fn what_becomes_of_messages_is_told_by_their_ids() {
    let mut harness = listening(&[
        "MessageDelivered.Queue.q",
        "MessageConsumed.Queue.q",
        "MessageDLQd.Queue.q",
        "Expired.Queue.q",
        "MessageDiscarded.Topic.t",
    ]);
    harness.connect(B, None);
    let named = |to: &str, id: &str, expires_ms: u64| {
        let mut message = message(to, "x");
        id.clone_into(&mut message.id);
        message.expires_ms = expires_ms;
        message
    };
    harness.send_with(B, named("q", "late", 1_500), |_| {});
    harness.run();
    harness.now_ms = 2_000;
    harness.subscribe(B, 1, "q");
    harness.run();
    harness.send_with(B, named("q", "good", 0), |_| {});
    harness.run();
    let good = harness
        .deliveries
        .iter()
        .position(|one| one.connection == B);
    let good = harness.deliveries.remove(good.unwrap()).unwrap();
    harness.accept(&good);
    harness.send_with(B, named("q", "bad", 0), |_| {});
    harness.run();
    while let Some(at) = harness
        .deliveries
        .iter()
        .position(|one| one.connection == B)
    {
        let bad = harness.deliveries.remove(at).unwrap();
        harness.reject(&bad);
        harness.run();
    }
    let deliveries = harness.deliveries.iter();
    let told: Vec<String> = deliveries
        .filter(|one| one.connection == A)
        .map(|one| {
            let topic = one.message.destination.strip_prefix(TOPICS).unwrap();
            let id = crate::message::header::header(&one.message, "orignalMessageId");
            format!("{topic} {}", id.unwrap())
        })
        .collect();
    assert_eq!(
        told,
        [
            "MessageDelivered.Queue.q late",
            "Expired.Queue.q late",
            "MessageDLQd.Queue.q late",
            "MessageDelivered.Queue.q good",
            "MessageConsumed.Queue.q good",
            "MessageDelivered.Queue.q bad",
            "MessageDLQd.Queue.q bad",
        ]
    );
}

#[test]
fn what_is_full_or_slow_is_told() {
    let mut harness = listening(&[
        "FULL.Queue.q",
        "FastProducer.Queue.q",
        "SlowConsumer.Topic.t",
        "MessageDiscarded.Topic.t",
    ]);
    harness.broker.limits.policies = Policies::for_all(&Settings {
        queue_messages_max: Some(1),
        pending_messages_max: Some(1),
        ..Settings::default()
    });
    harness.connect(B, None);
    harness.connect(C, None);
    harness.subscribe_with(B, 1, "/topic/t", |subscribe| subscribe.credit = 1);
    for _ in 0..4 {
        harness.send(C, "/topic/t", "x");
    }
    harness.send(C, "q", "1");
    harness.send(C, "q", "2");
    assert_eq!(
        told(
            &mut harness,
            &[
                "dataStructure",
                "destinationUrl",
                "discardedCount",
                "producerId",
                "usageName"
            ]
        ),
        [
            "ConsumerInfo topic://t",
            "topic://t 1",
            "topic://t 2",
            "ProducerInfo queue://q ID:replicamq-1-3:-1:1",
            "queue://q queue://q"
        ]
    );
}

#[test]
fn who_finds_no_room_is_told_by_its_name() {
    let mut harness = listening(&["FastProducer.Queue.q"]);
    harness.broker.limits.policies = Policies::for_all(&Settings {
        queue_messages_max: Some(1),
        ..Settings::default()
    });
    harness.connect(B, None);
    produce(&mut harness, "ID:b:1:1", Some("q"));
    harness.begin(B, 1);
    for (number, transaction) in [(1, None), (2, Some(1))] {
        let mut message = message("q", "x");
        message.id = format!("ID:b:1:1:{number}");
        harness.send_with(B, message, |send| {
            send.transaction = transaction.map(TransactionId);
        });
    }
    assert_eq!(told(&mut harness, &["producerId"]), [""; 0]);
    harness.commit_transaction(B, 1);
    assert_eq!(told(&mut harness, &["producerId"]), ["ID:b:1:1"]);
}

#[test]
fn a_wildcard_hears_all_but_what_happens_to_each_message() {
    let mut harness = listening(&[">"]);
    harness.connect(C, None);
    harness.deliveries.clear();
    harness.connect(B, None);
    harness.subscribe(B, 1, "q");
    harness.send(B, "q", "x");
    harness.run();
    let delivery = harness.deliveries.iter().find(|one| one.connection == B);
    let delivery = delivery.cloned().unwrap();
    harness.accept(&delivery);
    harness.step(B, Command::Disconnect);
    assert_eq!(
        told(&mut harness, &["dataStructure", "destinationUrl"]),
        [
            "ConnectionInfo",
            "DestinationInfo queue://q",
            "ConsumerInfo queue://q",
            "RemoveInfo queue://q",
            "RemoveInfo",
        ]
    );
    // Who listens to all topics means those of clients.
    harness.subscribe(C, 1, "/topic/>");
    harness.connect(B, None);
    assert!(harness.bodies_of(C).is_empty());
    harness.deliveries.clear();
    harness.unsubscribe(A, 1);
    harness.step(B, Command::Disconnect);
    assert!(harness.deliveries.is_empty());
}

#[test]
fn who_begins_to_listen_is_told_what_is_there() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "q");
    harness.subscribe(B, 2, "/topic/t");
    harness.subscribe(B, 3, "/temp-queue/x");
    let subjects = [
        "Connection",
        "Queue",
        "Topic",
        "TempQueue",
        "Consumer.Queue.q",
    ];
    for (number, subject) in (1..).zip(subjects) {
        let topic = format!("/topic/ActiveMQ.Advisory.{subject}");
        harness.subscribe(A, number, &topic);
    }
    let names = ["dataStructure", "destinationUrl", "consumerId"];
    assert_eq!(
        told(&mut harness, &names),
        [
            "ConnectionInfo",
            "ConnectionInfo",
            "ConnectionInfo",
            "DestinationInfo queue://q",
            "DestinationInfo topic://t",
            "DestinationInfo temp-queue://ID:replicamq-1-2:x",
            "ConsumerInfo queue://q ID:replicamq-1-2:1:1",
        ]
    );
}

#[test]
fn a_wildcard_is_told_of_what_is_there_too() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "q");
    harness.subscribe(B, 2, "/topic/t");
    produce(&mut harness, "p", Some("/queue/q"));
    harness.run();
    for (number, pattern) in (1..).zip(["Consumer.Queue.>", "*.Topic.t", "Producer.>"]) {
        let topic = format!("/topic/ActiveMQ.Advisory.{pattern}");
        harness.subscribe(A, number, &topic);
    }
    let names = ["dataStructure", "destinationUrl"];
    let expected = [
        "ConsumerInfo queue://q",
        "ConsumerInfo topic://t",
        "ProducerInfo queue://q",
    ];
    assert_eq!(told(&mut harness, &names), expected);
}

#[test]
fn where_nobody_listens_nothing_is_made() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(A, 1, "q");
    harness.send(B, "q", "1");
    harness.run();
    let kinds: Vec<DestinationKind> = harness
        .broker
        .destinations()
        .into_iter()
        .map(|one| one.kind)
        .collect();
    assert_eq!(kinds, [DestinationKind::Queue]);
}

fn produce(harness: &mut Harness, producer: &str, destination: Option<&str>) {
    let produce = Command::Produce {
        producer: producer.to_owned(),
        destination: destination.map(str::to_owned),
        receipt: None,
    };
    harness.step(B, produce);
}

#[test]
fn producers_are_told_of_who_say_where_they_send_to() {
    let mut harness = listening(&["Producer.Queue.q", "Producer.>"]);
    harness.connect(B, None);
    produce(&mut harness, "p1", Some("q"));
    produce(&mut harness, "p2", Some("/queue/q"));
    produce(&mut harness, "p3", None);
    produce(&mut harness, "p4", Some("a,b"));
    produce(&mut harness, "p1", None);
    assert_eq!(harness.refusals, [Refusal::ProducerExists]);
    let names = [
        "dataStructure",
        "producerId",
        "destinationUrl",
        "producerCount",
    ];
    let mut first = told(&mut harness, &names);
    first.sort_unstable();
    first.dedup();
    assert_eq!(
        first,
        ["ProducerInfo p1 queue://q 1", "ProducerInfo p2 queue://q 2"]
    );
    // Who comes later hears of those who are there.
    harness.subscribe_with(A, 9, "/topic/ActiveMQ.Advisory.Producer.Queue.q", |_| {});
    assert_eq!(told(&mut harness, &["producerId"]), ["p1", "p2"]);
    harness.unsubscribe(A, 9);
    harness.unsubscribe(A, 2);
    let finish = Command::Finish {
        producer: "p1".to_owned(),
        receipt: None,
    };
    harness.step(B, finish);
    harness.step(B, Command::Disconnect);
    assert_eq!(
        told(&mut harness, &names),
        ["RemoveInfo p1 queue://q 1", "RemoveInfo p2 queue://q 0"]
    );
}

#[test]
fn who_has_a_name_of_its_own_is_told_of_by_it() {
    let mut harness = listening(&["Connection", "Consumer.Queue.q"]);
    let connect = Command::Connect {
        client_id: None,
        name: Some("ID:b".to_owned()),
        peer: crate::Peer {
            user: Some("shop".to_owned()),
            address: Some(([10, 0, 0, 7], 5_000).into()),
            ..crate::Peer::default().with_kind(crate::ClientKind::InProcess)
        },
        receipt: harness.receipt(),
    };
    harness.step(B, connect);
    harness.subscribe_with(B, 1, "q", |subscribe| {
        subscribe.name = Some("ID:b:1:7".to_owned());
    });
    assert_eq!(
        told(
            &mut harness,
            &["connectionId", "consumerId", "userName", "clientIp"]
        ),
        ["ID:b shop tcp://10.0.0.7:5000", "ID:b ID:b:1:7"]
    );
}

/// A client of JMS sends nothing to a temporary queue of which it has not heard.
#[test]
fn nobody_misses_a_temporary_destination_in_a_rush() {
    let mut harness = Harness::connected(Limits::default());
    let listen = |harness: &mut Harness, connection| {
        let both = "/topic/ActiveMQ.Advisory.TempQueue,/topic/ActiveMQ.Advisory.TempTopic";
        harness.subscribe_with(connection, 1, both, |subscribe| subscribe.credit = 1);
    };
    listen(&mut harness, A);
    for number in 0..1_500 {
        let connection = [B, C][number % 2];
        let address = format!("temp-queue://ID:{number}");
        let receipt = None;
        harness.step(connection, Command::Create { address, receipt });
    }
    listen(&mut harness, B);
    for listener in [A, B] {
        let mut heard = BTreeSet::new();
        while let Some(index) = harness
            .deliveries
            .iter()
            .position(|one| one.connection == listener)
        {
            let delivery = harness.deliveries.remove(index).unwrap();
            let url = crate::message::header::header(&delivery.message, "destinationUrl");
            heard.insert(url.unwrap().to_owned());
            harness.accept(&delivery);
        }
        assert_eq!(heard.len(), 1_500);
    }
}
