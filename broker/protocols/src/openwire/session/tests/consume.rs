//! Consumers, and what they get.

use super::*;
use crate::openwire::{
    ConsumerControl, ConsumerInfo, MessagePull, ObjectId, RemoveInfo, SessionId,
};

fn info(prefetch_size: i32) -> ConsumerInfo {
    ConsumerInfo {
        base: asks(2),
        consumer_id: Some(consumer(1)),
        destination: Some(queue("a")),
        prefetch_size,
        ..ConsumerInfo::default()
    }
}

/// One that takes so many ahead.
fn consuming(prefetch_size: i32) -> Talk {
    let mut talk = Talk::connected();
    talk.says(info(prefetch_size));
    talk.hears();
    talk.receipt(1);
    talk.gets();
    talk
}

#[test]
fn a_consumer_gets_messages() {
    let mut talk = Talk::connected();
    talk.says(ConsumerInfo {
        selector: Some("a = 1".to_owned()),
        exclusive: true,
        priority: 3,
        ..info(10)
    });
    assert_eq!(
        talk.hears(),
        [
            "subscribe 1 /queue/a Individual credit=10 name=ID:c:1:1 exclusive priority=3 selector=a = 1 keeps-aborted owed=1"
        ]
    );
    talk.receipt(1);
    assert_eq!(talk.gets(), ["Response { correlation_id: 2 }"]);
    talk.deliver(1, 55, 2);
    let [dispatch] = &talk.gets()[..] else {
        panic!("one message came");
    };
    for part in [
        "MessageDispatch { consumer_id: ConsumerId",
        "broker_sequence_id: 55",
        r#"content: b"hi""#,
        "redelivery_counter: 2 }",
    ] {
        assert!(dispatch.contains(part), "{part}: {dispatch}");
    }
}

#[test]
fn wishes_that_mean_nothing_to_a_queue_are_no_mistakes() {
    let mut talk = Talk::connected();
    talk.says(ConsumerInfo {
        no_local: true,
        subscription_name: Some("x".to_owned()),
        ..info(1)
    });
    assert_eq!(
        talk.hears(),
        ["subscribe 1 /queue/a Individual credit=1 name=ID:c:1:1 keeps-aborted owed=1"]
    );
}

/// A client that finds another broker begins so, and says how much it wants once it is ready.
#[test]
fn a_consumer_that_is_repeated_changes_nothing_before_its_window_comes() {
    let mut talk = consuming(0);
    talk.says(info(100));
    assert_eq!(talk.hears(), [""; 0]);
    assert_eq!(talk.gets(), ["Response { correlation_id: 2 }"]);
    talk.says(ConsumerControl {
        consumer_id: Some(consumer(1)),
        destination: Some(queue("a")),
        prefetch: 100,
        ..ConsumerControl::default()
    });
    assert_eq!(talk.hears(), ["credit 1 100"]);
}

#[test]
fn a_browser_and_a_consumer_that_is_refused_end() {
    let mut talk = consuming(10);
    talk.effect(&Effect::BrowseEnd {
        connection: Socket(1),
        subscription: SubscriptionId(1),
    });
    assert_eq!(
        talk.gets(),
        [
            r#"MessageDispatch { consumer_id: ConsumerId { connection_id: "ID:c", session_id: 1, value: 1 } }"#
        ]
    );
    talk.says(ConsumerInfo {
        consumer_id: Some(consumer(2)),
        ..info(1)
    });
    talk.hears();
    let refusal = Refusal::WrongKind {
        address: "a".to_owned(),
        reason: "no",
    };
    talk.refused(Some(2), refusal);
    assert!(talk.gets().concat().contains("InvalidDestinationException"));
    talk.deliver(2, 1, 0);
    assert_eq!(talk.gets(), [""; 0], "there is no such consumer");
}

#[test]
fn what_goes_with_a_session() {
    let mut talk = consuming(10);
    for (session_id, value) in [(1, 2), (2, 1)] {
        talk.says(ConsumerInfo {
            consumer_id: Some(ConsumerId {
                connection_id: OWN.into(),
                session_id,
                value,
            }),
            ..info(10)
        });
    }
    talk.hears();
    let remove = |object_id: ObjectId, last_delivered_sequence_id| RemoveInfo {
        object_id: Some(object_id),
        last_delivered_sequence_id,
        ..RemoveInfo::default()
    };
    talk.says(remove(consumer(2).into(), -1));
    assert_eq!(talk.hears(), ["unsubscribe 2 seen=nothing"]);
    let session = SessionId {
        connection_id: OWN.into(),
        value: 1,
    };
    talk.says(remove(session.into(), 8));
    assert_eq!(talk.hears(), ["unsubscribe 1 seen=perhaps 8"]);
    talk.deliver(1, 9, 0);
    assert_eq!(talk.gets(), [""; 0]);
    talk.deliver(3, 10, 0);
    assert_eq!(talk.gets().len(), 1);
}

fn pull(timeout: i64) -> MessagePull {
    MessagePull {
        consumer_id: Some(consumer(1)),
        destination: Some(queue("a")),
        timeout,
        ..MessagePull::default()
    }
}

/// What says that there is no message.
fn is_nothing(commands: &[String]) -> bool {
    matches!(commands, [one] if one.starts_with("MessageDispatch") && !one.contains("message: "))
}

#[test]
fn who_asks_for_one_message_gets_one() {
    let mut talk = consuming(0);
    for (timeout, delivery) in [(0, 5), (20, 6)] {
        talk.says(pull(timeout));
        assert_eq!(talk.hears(), ["credit 1 +1"]);
        talk.deliver(1, delivery, 0);
        assert_eq!(talk.gets().len(), 1);
        talk.now_ms += 100;
        talk.receive();
        assert_eq!(talk.hears(), [""; 0], "it has its answer");
    }
}

#[test]
fn who_asks_whether_there_is_one_hears_that_there_is_none() {
    let mut talk = consuming(0);
    for (owed, is_there) in [(2, false), (3, true), (4, false)] {
        talk.says(pull(-1));
        assert_eq!(talk.hears(), [format!("credit 1 +1 owed={owed}")]);
        if is_there {
            talk.deliver(1, 5, 0);
        }
        talk.receipt(owed);
        let got = talk.gets();
        assert_eq!((got.len(), is_nothing(&got)), (1, !is_there));
    }
}

#[test]
fn who_waits_for_a_while_hears_it_then() {
    let mut talk = consuming(0);
    for is_on_its_way in [false, true] {
        talk.says(pull(50));
        talk.hears();
        let due_ms = talk.now_ms + 50;
        assert_eq!(talk.session.deadline(), Some(due_ms));
        talk.now_ms = due_ms;
        talk.receive();
        let owed = if is_on_its_way { 3 } else { 2 };
        assert_eq!(talk.hears(), [format!("credit 1 +0 owed={owed}")]);
        assert_ne!(talk.session.deadline(), Some(due_ms));
        if is_on_its_way {
            talk.deliver(1, 5, 0);
        }
        talk.receipt(owed);
        let got = talk.gets();
        assert_eq!((got.len(), is_nothing(&got)), (1, !is_on_its_way));
    }
}

/// Others might take it; it finds them if it is a dead letter, and nowhere if it comes again and again.
#[test]
fn a_message_that_is_too_large_for_its_client_is_no_reason_to_part() {
    let offer = Terms {
        frame_bytes_max: 200,
        ..offer()
    };
    let mut talk = Talk::fresh().greeted(offer);
    talk.says(introduction(None));
    talk.receipt(0);
    talk.says(info(10));
    talk.receipt(1);
    talk.hears();
    talk.gets();
    talk.effect(&Effect::Deliver(Delivery {
        connection: Socket(1),
        subscription: SubscriptionId(1),
        delivery: DeliveryId(3),
        message: Arc::new(store::Message {
            body: vec![b'x'; 200].into(),
            ..store::Message::default()
        }),
        redelivered: false,
        redeliveries: 0,
        begins_group: false,
        is_doubtful: false,
    }));
    assert_eq!(talk.gets(), [""; 0]);
    talk.receive();
    let told = talk.hears().concat();
    assert!(
        told.starts_with("poison 1-3 cause=the message is too large for its consumer"),
        "{told}"
    );
    talk.deliver(1, 4, 0);
    assert_eq!(talk.gets().len(), 1);
}

/// Its application would wait for ever. Of an error it would hear, too, and some give up their connection then.
#[test]
fn a_consumer_that_the_broker_ends_is_closed_and_no_more() {
    let subscription = SubscriptionId(1);
    let destination = "/topic/t".to_owned();
    for refusal in [
        Refusal::TooSlow {
            subscription,
            destination: destination.clone(),
            after_ms: 5,
            dropped: 8,
        },
        Refusal::KeptTooLong {
            subscription,
            destination,
            after_ms: 5,
        },
    ] {
        let mut talk = consuming(10);
        talk.refused(None, refusal);
        let closes = r#"ConsumerControl { close: true, consumer_id: ConsumerId { connection_id: "ID:c", session_id: 1, value: 1 } }"#;
        assert_eq!(talk.gets(), [closes]);
        talk.deliver(1, 5, 0);
        assert_eq!(talk.gets(), [""; 0]);
    }
}

/// It keeps what the client has not got, and nothing else that nobody else can have.
#[test]
fn the_core_hears_how_far_copies_were_written_but_not_of_each() {
    let topic = Destination {
        kind: DestinationType::Topic,
        ..queue("t")
    };
    for (destination, subscription_name, has_copies) in [
        (topic.clone(), None, true),
        (topic, Some("durable".to_owned()), false),
        (queue("a"), None, false),
    ] {
        let mut talk = Talk::connected();
        for value in 1..=2 {
            talk.says(ConsumerInfo {
                consumer_id: Some(consumer(value)),
                destination: Some(destination.clone()),
                subscription_name: subscription_name.clone(),
                ..info(1_000)
            });
        }
        talk.hears();
        let (mut told, mut bytes) = (Vec::new(), 0);
        for delivery in 1..=1_000 {
            talk.deliver(1, delivery, 0);
            bytes += talk.out.write.len();
            talk.gets();
            talk.session.written(&mut talk.out.commands);
            for heard in talk.hears() {
                assert_eq!(heard, format!("written 1-{delivery}"));
                told.push(heard);
            }
        }
        let most = bytes / (16 * 1024);
        let is_right = told.len() <= most && told.len() + 1 >= most && most > 2;
        assert!(is_right == has_copies, "{told:?} of {bytes} bytes");
        talk.deliver(2, 1_001, 0);
        talk.session.written(&mut talk.out.commands);
        assert_eq!(talk.hears(), [""; 0], "that is too little");
    }
}
