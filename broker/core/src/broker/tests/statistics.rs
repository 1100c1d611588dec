//! Statistics queries are answered with maps and never stored.

use replicamq_proto::store::v1::Message;

use super::harness::*;
use super::identity::identified;
use crate::message::header::header;
use crate::{Primitive, PrimitiveMap, Settings, Text};

fn query(subject: &str) -> Message {
    let query = message(&format!("/queue/ActiveMQ.Statistics.{subject}"), "");
    with_header(
        with_header(query, "reply-to", "/queue/replies"),
        "correlation-id",
        "7",
    )
}

fn listening() -> Harness {
    let mut harness = Harness::connected(identified(1));
    harness.subscribe(C, 1, "/queue/replies");
    harness
}

fn ask(harness: &mut Harness, subject: &str) -> Vec<Message> {
    let receipt = harness.send_with(C, query(subject), |_| {});
    harness.run();
    assert!(harness.has_receipt(receipt), "{:?}", harness.refusals);
    let replies = harness.delivered();
    replies
        .iter()
        .map(|reply| (*reply.message).clone())
        .collect()
}

fn field<'a>(reply: &'a Message, name: &str) -> Option<Primitive<'a>> {
    PrimitiveMap::new(&reply.body).get(name)
}

#[test]
fn a_queue_reports_what_became_of_its_messages() {
    let mut harness = listening();
    for body in ["consumed", "in flight", "waiting"] {
        harness.send(A, "/queue/q", body);
    }
    let expiring = Message {
        expires_ms: 1_100,
        ..volatile("/queue/q", "expires")
    };
    harness.send_with(A, expiring, |_| {});
    harness.subscribe_with(B, 1, "/queue/q", |subscribe| subscribe.credit = 1);
    harness.run();
    harness.tick(3_000);
    let first = harness.delivered().remove(0);
    harness.accept(&first);
    harness.run();
    assert_eq!(harness.bodies(), ["in flight"]);
    let reply = ask(&mut harness, "Destination.q").remove(0);
    for (name, expected) in [
        ("size", 2),
        ("enqueueCount", 4),
        ("dequeueCount", 1),
        ("inflightCount", 1),
        ("expiredCount", 1),
        ("consumerCount", 1),
        ("producerCount", 0),
    ] {
        assert_eq!(
            field(&reply, name),
            Some(Primitive::Long(expected)),
            "{name}"
        );
    }
    assert_eq!(
        field(&reply, "averageEnqueueTime"),
        Some(Primitive::Double(2_000.0))
    );
    assert_eq!(header(&reply, "correlation-id"), Some("7"));
    let all = harness.broker.destinations();
    assert!(all.iter().all(|one| !one.name.contains("Statistics")));
}

#[test]
fn a_pattern_gets_one_reply_for_each_match() {
    let mut harness = listening();
    for address in ["/queue/a.1", "/queue/a.2", "/queue/b", "/topic/a.3"] {
        harness.send(A, address, "x");
    }
    let end = "ActiveMQ.Statistics.Destination.List.End.With.Null";
    let replies = ask(&mut harness, &format!("Destination.a.>{end}"));
    let names: Vec<_> = replies
        .iter()
        .map(|one| field(one, "destinationName"))
        .collect();
    let text = |name: &'static [u8]| Some(Primitive::Text(Text(name)));
    assert_eq!(names, [text(b"queue://a.1"), text(b"queue://a.2"), None]);
    assert!(ask(&mut harness, "Destination.missing").is_empty());
    let broker = ask(&mut harness, "Broker").remove(0);
    assert_eq!(field(&broker, "brokerName"), text(b"orders"));
    // Four sends and three replies.
    assert_eq!(field(&broker, "enqueueCount"), Some(Primitive::Long(7)));
    assert_eq!(field(&broker, "openwire"), text(b"tcp://a:61616"));
    assert_eq!(
        field(&broker, "tempUsage"),
        Some(Primitive::Long(harness.broker.temp_usage().cast_signed()))
    );
    let subscription = ask(&mut harness, "Subscription").remove(0);
    assert_eq!(field(&subscription, "destinationName"), text(b"replies"));
}

#[test]
fn replies_do_not_overfill_their_queue() {
    let mut harness = Harness::connected(limited(&Settings {
        queue_bytes_max: Some(4_000),
        ..Settings::default()
    }));
    for _ in 0..20 {
        harness.send_with(A, query("Broker"), |_| {});
    }
    assert!(harness.refusals[0].to_string().contains("is full"));
    assert!((1..20).contains(&harness.depth("replies")));
}
