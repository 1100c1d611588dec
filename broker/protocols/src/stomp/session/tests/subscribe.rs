//! SUBSCRIBE, UNSUBSCRIBE, and the MESSAGE frames between.

use replicamq_proto::store::v1::{BodyType, Format};

use super::*;

#[test]
fn every_mode_and_every_spelling_is_understood() {
    for (headers, expected) in [
        ("", "Auto credit=1000"),
        ("ack:auto\n", "Auto credit=1000"),
        ("ack:client\n", "Cumulative credit=1000"),
        ("ack:client-individual\n", "Individual credit=1000"),
        ("activemq.prefetchSize:1\n", "Auto credit=1"),
        ("prefetch-count:20\n", "Auto credit=20"),
        ("prefetch-count:4000000000\n", "Auto credit=65535"),
        ("browser:true\nack:client\n", "Auto credit=1000 browse"),
        ("browser:false\n", "Auto credit=1000"),
        (
            "activemq.subscriptionName:d\n",
            "Auto credit=1000 durable=d",
        ),
        ("activemq.subcriptionName:d\n", "Auto credit=1000 durable=d"),
        ("durable-subscriber-name:d\n", "Auto credit=1000 durable=d"),
        (
            "durable-subscription-name:d\n",
            "Auto credit=1000 durable=d",
        ),
        // A queue is durable anyway.
        ("durable:true\n", "Auto credit=1000"),
        ("persistent:true\n", "Auto credit=1000"),
        ("durable:false\nselector: \n", "Auto credit=1000"),
        (
            "activemq.exclusive:true\nactivemq.priority:-3\n",
            "Auto credit=1000 exclusive priority=-3",
        ),
        ("shared-subscription-name:d\n", "Auto credit=1000 shared=d"),
        (
            "shared-subscription-name:d\ndurable:true\n",
            "Auto credit=1000 durable=d shared=d",
        ),
        (
            "shared-subscription-name:e\nactivemq.subscriptionName:d\n",
            "Auto credit=1000 durable=d shared=d",
        ),
        ("activemq.noLocal:true\n", "Auto credit=1000 no-local"),
        ("no-local:true\n", "Auto credit=1000 no-local"),
        ("activemq.noLocal:false\n", "Auto credit=1000"),
        (
            "activemq.retroactive:true\nactivemq.maximumPendingMessageLimit:7\n",
            "Auto credit=1000 retroactive pending=7",
        ),
        (
            "activemq.maximumPendingMessageLimit:0\n",
            "Auto credit=1000",
        ),
        (
            "activemq.maximumPendingMessageLimit:-1\n",
            "Auto credit=1000",
        ),
        (
            "selector:price > 5\n",
            "Auto credit=1000 selector=convert_string_expressions:price > 5",
        ),
        ("activemq.prefetchSize:0\n", "Auto credit=1"),
        ("prefetch-count:0\nack:\n", "Auto credit=1000"),
        ("prefetch-count:-1\npersistent:yes\n", "Auto credit=1000"),
        ("activemq.priority:128\n", "Auto credit=1000"),
        ("receipt:r\n", "Auto credit=1000 owed=1"),
    ] {
        for version in VERSIONS {
            let mut talk = Talk::connected(version);
            talk.says(&format!(
                "SUBSCRIBE\nid:s\ndestination:/queue/a\n{headers}\n\0"
            ));
            assert_eq!(talk.hears(), [format!("subscribe 1 /queue/a {expected}")]);
        }
    }
}

#[test]
fn who_loses_what_is_too_much_may_have_more_at_a_time() {
    for (destination, expected) in [
        ("/topic/a", "32767"),
        ("/topic/a.>,/topic/b", "32767"),
        ("/topic/a,/queue/b", "1000"),
    ] {
        let mut talk = Talk::connected(Version::V1_2);
        talk.says(&format!("SUBSCRIBE\nid:s\ndestination:{destination}\n\n\0"));
        let subscribe = format!("subscribe 1 {destination} Auto credit={expected}");
        assert_eq!(talk.hears(), [subscribe]);
    }
}

#[test]
fn options_are_no_part_of_a_name() {
    for version in VERSIONS {
        let mut talk = Talk::connected(version);
        talk.says("SUBSCRIBE\nid:s\ndestination:/queue/a?consumer.prefetchSize=1,/queue/b\n\n\0");
        assert_eq!(
            talk.hears(),
            ["subscribe 1 /queue/a,/queue/b Auto credit=1000"]
        );
    }
}

#[test]
fn a_durable_subscription_may_have_its_id_for_a_name() {
    for header in ["durable:true", "persistent:true"] {
        let subscribe = format!("SUBSCRIBE\nid:s\ndestination:/topic/a\n{header}\n\n\0");
        let mut talk = Talk::connected(Version::V1_2);
        talk.says(&subscribe);
        assert_eq!(talk.hears(), ["subscribe 1 /topic/a Auto credit=32767"]);

        let mut talk = Talk::fresh();
        talk.says("CONNECT\nclient-id:c\n\n\0");
        talk.hears();
        talk.receipt(0);
        talk.says(&subscribe);
        assert_eq!(
            talk.hears(),
            ["subscribe 1 /topic/a Auto credit=1000 durable=s"]
        );
    }
}

#[test]
fn compatibility_ignores_the_headers_of_rabbitmq() {
    for (headers, expected) in [
        ("durable:true\nauto-delete:false", "credit=32767"),
        (
            "persistent:true\nprefetch-count:1\nno-local:true",
            "credit=32767",
        ),
        (
            "durable:true\nactivemq.subscriptionName:d",
            "credit=1000 durable=d",
        ),
        ("durable-subscription-name:d", "credit=1000 durable=d"),
    ] {
        let mut talk = Talk::configured(SessionConfig {
            compatibility: replicamq_core::Compatibility::ActiveMq,
            ..SessionConfig::default()
        });
        talk.says("CONNECT\nclient-id:c\n\n\0");
        talk.hears();
        talk.receipt(0);
        talk.says(&format!(
            "SUBSCRIBE\nid:s\ndestination:/topic/a\n{headers}\n\n\0"
        ));
        assert_eq!(
            talk.hears(),
            [format!(
                "subscribe 1 /topic/a Auto {expected} keeps-aborted owed=1"
            )]
        );
    }
}

#[test]
fn names_that_are_kept_have_a_limit() {
    let long = "x".repeat(1_025);
    for frame in [
        format!("SUBSCRIBE\nid:{long}\ndestination:/queue/a\n\n\0"),
        format!("BEGIN\ntransaction:{long}\n\n\0"),
    ] {
        let mut talk = Talk::connected(Version::V1_2);
        talk.says(&frame);
        assert!(talk.error().contains("at most 1,024 bytes"));
    }
}

#[test]
fn wrong_subscriptions_are_named() {
    for (headers, words) in [
        ("id:s\n", "SUBSCRIBE is missing the header destination"),
        (
            "destination:/queue/a\n",
            "SUBSCRIBE is missing the header id",
        ),
        (
            "ack:always\n",
            "header ack:always of SUBSCRIBE is not auto, client or client-individual",
        ),
        (
            "browser:maybe\n",
            "header browser:maybe of SUBSCRIBE is not true or false",
        ),
    ] {
        let mut talk = Talk::connected(Version::V1_2);
        let complete = headers.starts_with("id:") || headers.starts_with("destination:");
        let rest = if complete {
            ""
        } else {
            "id:s\ndestination:/queue/a\n"
        };
        talk.says(&format!("SUBSCRIBE\n{rest}{headers}receipt:r\n\n\0"));
        assert_eq!(talk.hears(), [""; 0]);
        let error = talk.error();
        assert!(error.contains(words), "{error}");
        assert!(error.contains("receipt-id:r\n"), "{error}");
    }
}

#[test]
fn ids_may_repeat_and_their_number_is_bounded() {
    let mut talk = Talk::connected(Version::V1_2);
    for _ in 0..2 {
        talk.says("SUBSCRIBE\nid:s\ndestination:/queue/a\n\n\0");
    }
    assert_eq!(talk.hears().len(), 2);
    talk.says(&"UNSUBSCRIBE\nid:s\n\n\0".repeat(3));
    assert_eq!(talk.hears(), ["unsubscribe 2", "unsubscribe 1"]);

    let config = SessionConfig {
        subscriptions_max: 2,
        ..SessionConfig::default()
    };
    let mut talk = Talk::connect(Talk::configured(config), Version::V1_2);
    for id in 0..3 {
        talk.says(&format!("SUBSCRIBE\nid:{id}\ndestination:/queue/a\n\n\0"));
    }
    assert!(talk.error().contains("already has 2 subscriptions"));
}

#[test]
fn a_message_is_written_as_its_version_reads_it() {
    let message = Message {
        id: "m:1".to_owned(),
        destination: "/queue/a".to_owned(),
        timestamp_ms: 1_700_000_000_000,
        expires_ms: 1_800_000_000_000,
        priority: 7,
        persistent: true,
        format: 1,
        headers: vec![
            Header {
                name: "k".to_owned(),
                value: "a\\b\r\nc".to_owned(),
            },
            Header {
                name: "empty".to_owned(),
                value: String::new(),
            },
        ],
        body: "x\0y".into(),
        ..Message::default()
    };
    for (version, ack, id, value) in [
        (Version::V1_0, "", "m:1", "a\\b\r\\nc"),
        (Version::V1_1, "", "m\\c1", "a\\\\b\r\\nc"),
        (Version::V1_2, "ack:1-42\n", "m\\c1", "a\\\\b\\r\\nc"),
    ] {
        let mut talk = Talk::connected(version);
        talk.says("SUBSCRIBE\nid:s\ndestination:/queue/a\nack:client\n\n\0");
        talk.deliver_message(1, 42, message.clone(), true);
        assert_eq!(
            talk.gets(),
            format!(
                "MESSAGE\nsubscription:s\n{ack}message-id:{id}\ndestination:/queue/a\n\
                 timestamp:1700000000000\npriority:7\nexpires:1800000000000\npersistent:true\n\
                 redelivered:true\nJMSXDeliveryCount:2\nk:{value}\nempty:\ncontent-length:3\n\nx^@y^@"
            )
        );
    }
}

#[test]
fn auto_needs_no_ack_header_and_tells_the_core_once_per_flush() {
    for version in VERSIONS {
        let mut talk = Talk::connected(version);
        talk.says("SUBSCRIBE\nid:s\ndestination:/queue/a\n\n\0");
        talk.says("SUBSCRIBE\nid:t\ndestination:/queue/b\n\n\0");
        talk.says("SUBSCRIBE\nid:u\ndestination:/queue/b\nack:client\n\n\0");
        talk.hears();
        for (subscription, delivery) in [(1, 1), (2, 1), (3, 1), (1, 2), (1, 3)] {
            talk.deliver(subscription, delivery, "m");
        }
        assert_eq!(talk.hears(), [""; 0]);
        let text = talk.gets();
        assert!(text.starts_with(
            "MESSAGE\nsubscription:s\nmessage-id:m\ndestination:/queue/a\ntimestamp:5\npriority:4\nexpires:0\ncontent-length:2\n\nhi^@MESSAGE\n"
        ), "{text}");
        assert_eq!(talk.flushed(), ["written 1-3", "written 2-1"]);
        assert_eq!(talk.flushed(), [""; 0]);
        talk.deliver(1, 4, "m");
        assert_eq!(talk.flushed(), ["written 1-4"]);
    }
}

#[test]
fn unsubscribing_reports_what_is_already_on_its_way() {
    let mut talk = Talk::connected(Version::V1_2);
    talk.says("SUBSCRIBE\nid:s\ndestination:/queue/a\n\n\0");
    talk.hears();
    talk.deliver(1, 1, "m");
    talk.says("UNSUBSCRIBE\nid:s\nreceipt:r\n\n\0");
    assert_eq!(talk.hears(), ["written 1-1", "unsubscribe 1 owed=1"]);
    assert_eq!(talk.flushed(), [""; 0]);
    talk.gets();
    talk.deliver(1, 2, "late");
    assert_eq!(talk.gets(), "", "a late delivery goes to somebody else");
    talk.receipt(1);
    assert_eq!(talk.gets(), "RECEIPT\nreceipt-id:r\n\n^@");
    talk.says("SUBSCRIBE\nid:s\ndestination:/queue/a\n\n\0");
    assert_eq!(talk.hears(), ["subscribe 2 /queue/a Auto credit=1000"]);
}

#[test]
fn disconnecting_reports_what_is_already_on_its_way() {
    let mut talk = Talk::connected(Version::V1_2);
    talk.says("SUBSCRIBE\nid:s\ndestination:/queue/a\n\n\0");
    talk.hears();
    talk.deliver(1, 1, "m");
    talk.says("DISCONNECT\nreceipt:r\n\n\0");
    assert_eq!(talk.hears(), ["written 1-1", "flush owed=1"]);
    talk.gets();
    talk.deliver(1, 2, "late");
    assert_eq!(talk.gets(), "");
    assert_eq!(
        talk.flushed(),
        [""; 0],
        "what was not written is not done with"
    );
}

#[test]
fn in_1_0_a_subscription_may_go_by_its_destination() {
    let mut talk = Talk::connected(Version::V1_0);
    talk.says("SUBSCRIBE\ndestination:/queue/a\n\n\0");
    talk.hears();
    talk.deliver(1, 1, "m");
    let text = talk.gets();
    assert!(text.starts_with("MESSAGE\nmessage-id:m\n"), "{text}");
    talk.flushed();
    talk.says("UNSUBSCRIBE\ndestination:/queue/a\n\n\0");
    assert_eq!(talk.hears(), ["unsubscribe 1"]);
    talk.says("UNSUBSCRIBE\ndestination:/queue/a\n\n\0");
    assert_eq!((talk.hears(), talk.gets()), (Vec::new(), String::new()));
}

#[test]
fn a_durable_subscription_is_deleted_by_name() {
    let open = "SUBSCRIBE\nid:s\ndestination:/topic/a\nactivemq.subscriptionName:d\n\n\0";
    for (text, expected) in [
        (
            "UNSUBSCRIBE\nid:s\nactivemq.subscriptionName:d\nreceipt:r\n\n\0",
            vec!["unsubscribe 1", "delete-durable d owed=1"],
        ),
        (
            "UNSUBSCRIBE\nid:s\ndurable-subscriber-name:other\n\n\0",
            vec!["delete-durable other"],
        ),
        (
            "UNSUBSCRIBE\ndurable-subscriber-name:other\n\n\0",
            vec!["delete-durable other"],
        ),
        (
            "UNSUBSCRIBE\nid:x\ndurable:true\n\n\0",
            vec!["delete-durable x"],
        ),
        ("UNSUBSCRIBE\nid:s\n\n\0", vec!["unsubscribe 1"]),
    ] {
        let mut talk = Talk::connected(Version::V1_2);
        talk.says(open);
        talk.hears();
        talk.says(text);
        assert_eq!(talk.hears(), expected, "{text:?}");
    }
}

#[test]
fn a_browser_is_told_the_end() {
    let mut talk = Talk::connected(Version::V1_2);
    talk.says("SUBSCRIBE\nid:s\ndestination:/queue/a\nbrowser:true\n\n\0");
    talk.hears();
    talk.deliver(1, 1, "m");
    talk.effect(&Effect::BrowseEnd {
        connection: ConnectionId(1),
        subscription: SubscriptionId(1),
    });
    assert_eq!(
        talk.gets(),
        "MESSAGE\nsubscription:s\nmessage-id:m\ndestination:/queue/a\ntimestamp:5\npriority:4\nexpires:0\ncontent-length:2\n\nhi^@\
         MESSAGE\nsubscription:s\ndestination:/queue/a\nmessage-id:0\nbrowser:end\ncontent-length:0\n\n^@"
    );
    assert_eq!(talk.flushed(), ["written 1-1"]);
}

#[test]
fn a_message_of_a_jms_client_is_headers_and_a_body() {
    let mut talk = Talk::connected(Version::V1_2);
    talk.says("SUBSCRIBE\nid:s\nbrowser:true\ndestination:/queue/a\n\n\0");
    let head =
        "MESSAGE\nsubscription:s\nmessage-id:m\ndestination:/queue/a\ntimestamp:5\npriority:4\n";
    for (kind, body, expected) in [
        (BodyType::Text, &b"\0\0\0\x02hi"[..], "\nhi^@"),
        (
            BodyType::Text,
            b"\0\0\0\x03a\xc0\x80",
            "content-length:2\n\na^@^@",
        ),
        (BodyType::Bytes, b"hi", "content-length:2\n\nhi^@"),
        (BodyType::Map, b"\0\0\0\0", "content-length:2\n\n{}^@"),
        (
            BodyType::Text,
            b"\0\0",
            "transformation-error:the body does not match its declared message type\n\n^@",
        ),
    ] {
        let message = Message {
            id: "m".to_owned(),
            destination: "/queue/a".to_owned(),
            timestamp_ms: 5,
            priority: 4,
            format: Format::Openwire.into(),
            // The second one would be another header of the frame.
            properties: b"\0\0\0\x02\0\x01n\x05\0\0\0\x07\0\x03ack\x09\0\x01x"[..].into(),
            body_type: kind.into(),
            body: body.into(),
            ..Message::default()
        };
        talk.deliver_message(1, 1, message, false);
        assert_eq!(talk.gets(), format!("{head}expires:0\nn:7\n{expected}"));
    }
}

#[test]
fn a_body_that_takes_long_to_inflate_may_be_made_before() {
    let mut talk = Talk::connected(Version::V1_2);
    talk.says("SUBSCRIBE\nid:s\ndestination:/queue/a\n\n\0");
    let deliver = |subscription, bytes| {
        let message = Message {
            format: Format::Openwire.into(),
            body_type: BodyType::Text.into(),
            compressed: true,
            body: vec![0; bytes].into(),
            ..Message::default()
        };
        Effect::Deliver(Delivery {
            connection: ConnectionId(1),
            subscription: SubscriptionId(subscription),
            delivery: DeliveryId(1),
            message: Arc::new(message),
            redelivered: false,
            redeliveries: 0,
            begins_group: false,
            is_doubtful: false,
        })
    };
    let (small, large, stray) = (deliver(1, 1_024), deliver(1, 1_025), deliver(2, 1_025));
    let is_laborious = [&small, &large, &stray].map(|it| talk.session.laborious(it).is_some());
    assert_eq!(is_laborious, [false, true, false]);
    let inflated = Message {
        body: "inflated".into(),
        ..Message::default()
    };
    talk.session.prepare(Body::of(&inflated));
    talk.effect(&large);
    let text = talk.gets();
    assert!(text.ends_with("\n\ninflated^@"), "{text}");
    talk.effect(&large);
    assert_eq!(talk.gets(), "");
    let mut commands = Vec::new();
    talk.session.written(&mut commands);
    let [Command::Acknowledge(rejection), Command::Written { .. }] = &commands[..] else {
        panic!("{commands:?}");
    };
    assert_eq!(rejection.disposition, replicamq_core::Disposition::Poisoned);
}

#[test]
fn an_invalid_selector_is_named_in_the_message_header() {
    use replicamq_core::{Selector, StringNumbers};

    let mut talk = Talk::connected(Version::V1_2);
    talk.says("SUBSCRIBE\nid:s\ndestination:/queue/a\nselector:price >\nreceipt:r\n\n\0");
    let invalid = Selector::parse("price >", StringNumbers::Keep).expect_err("a value is missing");
    talk.refused(Some(1), Refusal::InvalidSelector(invalid));
    let error = talk.error();
    assert!(
        error.starts_with("ERROR\nmessage:invalid selector\n"),
        "{error}"
    );
}
