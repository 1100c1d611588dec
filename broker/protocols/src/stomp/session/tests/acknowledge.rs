//! ACK and NACK in every version and mode.

use super::*;

/// A session with three deliveries on a subscription `s` of this mode.
fn with_deliveries(version: Version, mode: &str) -> Talk {
    let mut talk = Talk::connected(version);
    talk.says(&format!(
        "SUBSCRIBE\nid:s\ndestination:/queue/a\nack:{mode}\n\n\0"
    ));
    for (delivery, id) in [(11, "m:1"), (12, "m:2"), (13, "m:1")] {
        talk.deliver(1, delivery, id);
    }
    talk.hears();
    talk.gets();
    talk
}

#[test]
fn in_1_2_the_ack_header_names_the_delivery() {
    for mode in ["client", "client-individual"] {
        let mut talk = with_deliveries(Version::V1_2, mode);
        talk.says("ACK\nid:1-13\nreceipt:r\n\n\0NACK\nid:1-11\n\n\0");
        talk.says("BEGIN\ntransaction:t\n\n\0ACK\nid:1-12\ntransaction:t\n\n\0");
        assert_eq!(
            talk.hears(),
            [
                "accept 1-13 owed=1",
                "reject 1-11",
                "begin 1",
                "accept 1-12 transaction=1",
            ]
        );
        talk.receipt(1);
        assert_eq!(talk.gets(), "RECEIPT\nreceipt-id:r\n\n^@");
        assert_eq!(talk.flushed(), [""; 0], "only the client acknowledges");
    }
}

/// Ruby's client gives its application again what an aborted transaction had acknowledged. So does the broker.
#[test]
fn after_an_abort_a_delivery_may_be_acknowledged_again() {
    for (version, ack) in [
        (Version::V1_2, "id:1-12"),
        (Version::V1_1, "subscription:s\nmessage-id:m\\c2"),
    ] {
        let mut talk = with_deliveries(version, "client-individual");
        talk.says(&format!(
            "BEGIN\ntransaction:t\n\n\0ACK\n{ack}\ntransaction:t\n\n\0"
        ));
        talk.says(&format!(
            "ABORT\ntransaction:t\n\n\0ACK\n{ack}\nreceipt:r\n\n\0"
        ));
        let mut heard = talk.hears();
        let again = heard.pop().unwrap();
        assert!(again.ends_with("owed=1"), "{again}");
        assert_eq!(heard, ["begin 1", "accept 1-12 transaction=1", "abort 1"]);
        talk.receipt(1);
        assert_eq!(talk.gets(), "RECEIPT\nreceipt-id:r\n\n^@");
    }
}

#[test]
fn a_nack_may_say_that_the_message_shall_not_come_again() {
    let mut talk = with_deliveries(Version::V1_2, "client-individual");
    for (delivery, requeue) in [(11, "false"), (12, "true")] {
        talk.says(&format!("NACK\nid:1-{delivery}\nrequeue:{requeue}\n\n\0"));
    }
    assert_eq!(talk.hears(), ["poison 1-11", "reject 1-12"]);
    talk.says("NACK\nid:1-13\nrequeue:perhaps\n\n\0");
    assert_eq!(talk.hears(), ["reject 1-13"]);
}

#[test]
fn a_nack_may_choose_the_delay_of_the_retry() {
    for (headers, expected) in [
        ("500", "reject 1-12 retry=500"),
        ("-5", "reject 1-12 retry=0"),
        ("500\nrequeue:false", "poison 1-12"),
        ("500\ntransaction:t", "reject 1-12 retry=500 transaction=1"),
    ] {
        for (version, id) in [
            (Version::V1_2, "id:1-12"),
            (Version::V1_1, "subscription:s\nmessage-id:m\\c2"),
        ] {
            let mut talk = with_deliveries(version, "client");
            talk.says("BEGIN\ntransaction:t\n\n\0");
            talk.says(&format!("NACK\n{id}\nAMQ_SCHEDULED_DELAY:{headers}\n\n\0"));
            assert_eq!(talk.hears(), ["begin 1", expected]);
        }
    }
}

#[test]
fn in_1_1_subscription_and_message_id_do() {
    let mut talk = with_deliveries(Version::V1_1, "client-individual");
    for text in [
        "NACK\nsubscription:s\nmessage-id:m\\c2\nreceipt:r\n\n\0",
        "ACK\nsubscription:s\nmessage-id:m\\c1\n\n\0",
        "ACK\nsubscription:s\nmessage-id:m:1#13\n\n\0",
    ] {
        talk.says(text);
    }
    assert_eq!(
        talk.hears(),
        ["reject 1-12 owed=1", "accept 1-11", "accept 1-13"],
        "the second of equal message ids has a suffix"
    );
    talk.says("ACK\nsubscription:s\nmessage-id:m\\c1\n\n\0");
    assert_eq!(talk.hears(), [""; 0]);
    assert_eq!(talk.gets(), "");
}

#[test]
fn in_1_1_client_mode_covers_all_before() {
    let mut talk = with_deliveries(Version::V1_1, "client");
    talk.says("ACK\nsubscription:s\nmessage-id:m\\c2\n\n\0");
    assert_eq!(talk.hears(), ["accept 1-12"]);
    talk.says("ACK\nsubscription:s\nmessage-id:m\\c1\n\n\0");
    assert_eq!(talk.hears(), ["accept 1-13"]);
}

#[test]
fn in_1_0_the_message_id_is_enough() {
    for mode in ["client", "client-individual"] {
        let mut talk = with_deliveries(Version::V1_0, mode);
        talk.says("SUBSCRIBE\ndestination:/queue/b\nack:client\n\n\0");
        talk.deliver(2, 1, "other");
        talk.hears();
        talk.says("ACK\nmessage-id:other\n\n\0ACK\nmessage-id:m:1\nreceipt:r\n\n\0");
        talk.says("ACK\nmessage-id:m:2\nsubscription:s\n\n\0");
        assert_eq!(
            talk.hears(),
            ["accept 2-1", "accept 1-11 owed=1", "accept 1-12"]
        );
    }
}

/// What is said, and what the answer must name.
const IN_VAIN: [(Version, &str, &str, &str); 9] = [
    (
        Version::V1_2,
        "client",
        "NACK\nid:1-11\nAMQ_SCHEDULED_DELAY:5s\n\n\0",
        "AMQ_SCHEDULED_DELAY:5s of NACK is not a number of milliseconds",
    ),
    (
        Version::V1_0,
        "client",
        "NACK\nmessage-id:m\\c1\n\n\0",
        "STOMP 1.0 has no NACK",
    ),
    (
        Version::V1_0,
        "client",
        "ACK\n\n\0",
        "ACK is missing the header message-id",
    ),
    (
        Version::V1_1,
        "client",
        "ACK\nmessage-id:x\n\n\0",
        "ACK is missing the header subscription",
    ),
    (
        Version::V1_1,
        "client",
        "NACK\nsubscription:s\n\n\0",
        "NACK is missing the header message-id",
    ),
    (
        Version::V1_2,
        "client",
        "ACK\nmessage-id:m\n\n\0",
        "ACK is missing the header id: copy the ack header",
    ),
    (
        Version::V1_2,
        "client",
        "ACK\nid:m\n\n\0",
        r#"ACK for "m", which is not"#,
    ),
    (
        Version::V1_2,
        "client",
        "ACK\nid:1-99999999999999999999\n\n\0",
        r#"ACK for "1-99999999999999999999""#,
    ),
    (
        Version::V1_2,
        "client",
        "ACK\nid:1-11\ntransaction:t\n\n\0",
        r#"transaction "t" is not open"#,
    ),
];

#[test]
fn what_cannot_be_acknowledged_is_named() {
    for (version, mode, text, words) in IN_VAIN {
        let mut talk = with_deliveries(version, mode);
        talk.says(text);
        assert_eq!(talk.hears(), [""; 0], "{text:?}");
        let error = talk.error();
        assert!(error.contains(words), "{text:?}: {error}");
    }
}

#[test]
fn a_needless_acknowledgement_only_gets_its_receipt() {
    for (version, mode, headers) in [
        (Version::V1_0, "client", "message-id:x"),
        (Version::V1_0, "auto", "message-id:m:1"),
        (Version::V1_1, "client", "subscription:t\nmessage-id:x"),
        (Version::V1_1, "auto", "subscription:s\nmessage-id:m:1"),
        (Version::V1_2, "client", "id:2-11"),
        (Version::V1_2, "client", "id:1-14"),
        (Version::V1_2, "auto", "id:1-11"),
        (Version::V1_2, "auto", "id:m"),
    ] {
        let mut talk = with_deliveries(version, mode);
        talk.says(&format!("ACK\n{headers}\nreceipt:r\n\n\0"));
        assert_eq!(talk.hears(), ["flush owed=1"], "{headers}");
        talk.receipt(1);
        assert_eq!(talk.gets(), "RECEIPT\nreceipt-id:r\n\n^@");
    }
}

#[test]
fn an_acknowledgement_after_unsubscribe_is_ignored() {
    for (version, text) in [
        (Version::V1_1, "ACK\nsubscription:s\nmessage-id:m\\c1\n\n\0"),
        (Version::V1_2, "ACK\nid:1-11\n\n\0"),
    ] {
        let mut talk = with_deliveries(version, "client");
        talk.says("UNSUBSCRIBE\nid:s\n\n\0");
        assert_eq!(talk.hears(), ["unsubscribe 1"]);
        assert_eq!(talk.says(text), Flow::Read);
        assert_eq!((talk.hears(), talk.gets()), (Vec::new(), String::new()));
    }
}

#[test]
fn a_transaction_that_aborts_leaves_nothing_to_look_up() {
    let mut talk = with_deliveries(Version::V1_1, "client-individual");
    talk.says("BEGIN\ntransaction:t\n\n\0");
    talk.says("ACK\nsubscription:s\nmessage-id:m\\c2\ntransaction:t\n\n\0");
    talk.says("ABORT\ntransaction:t\n\n\0");
    talk.hears();
    // The core gives it back, and delivers it under a new number.
    talk.deliver(1, 14, "m:2");
    talk.says("ACK\nsubscription:s\nmessage-id:m\\c2\n\n\0");
    assert_eq!(talk.hears(), ["accept 1-14"]);
}
