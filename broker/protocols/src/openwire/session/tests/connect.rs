//! How a conversation begins and ends.

use super::*;
use crate::openwire::{
    BrokerInfo, ConnectionControl, ConsumerInfo, ObjectId, ProducerAck, RemoveInfo, SessionInfo,
    ShutdownInfo,
};

#[test]
fn a_connection_is_accepted_by_the_core() {
    let mut talk = Talk::fresh().greeted(offer());
    let info = ConnectionInfo {
        manageable: true,
        ..introduction(Some("shop"))
    };
    assert_eq!(talk.says(info), Flow::Wait);
    assert_eq!(talk.hears(), ["connect name=ID:c client=shop owed=0"]);
    assert_eq!(talk.gets(), [""; 0]);
    talk.receipt(0);
    assert_eq!(
        talk.gets(),
        ["ConnectionControl", "Response { correlation_id: 1 }"]
    );
    assert_eq!(talk.receive(), Flow::Read);
}

#[test]
fn who_is_denied_hears_why_and_may_try_again() {
    let mut talk = Talk::fresh().greeted(offer());
    for receipt in 0..2 {
        let info = ConnectionInfo {
            user_name: Some("shop".to_owned()),
            password: Some("guess".to_owned()),
            ..introduction(None)
        };
        assert_eq!(talk.says(info), Flow::Wait);
        let login = talk.session.login().unwrap();
        assert_eq!(login, Login::new(Some("shop"), Some("guess")));
        assert!(!format!("{login:?}").contains("guess"));
        assert_eq!(talk.session.login(), None, "it was told");
        talk.session.deny(&login.into(), &mut talk.out);
        assert_eq!(talk.hears(), [""; 0]);
        let told = talk.gets().join("");
        assert!(told.contains("java.lang.SecurityException"), "{told}");
        assert!(told.contains(r#"the user \"shop\" or the"#), "{told}");
        assert_eq!(talk.receive(), Flow::Read);
        // Whatever came to answer it now would not let it in.
        talk.receipt(receipt);
        assert_eq!(talk.gets(), [""; 0]);
    }
}

#[test]
fn a_client_that_fails_over_hears_where_the_nodes_are_and_where_they_went() {
    for (manageable, fault_tolerant, told) in [(true, true, 2), (true, false, 1), (false, true, 0)]
    {
        let mut talk = Talk::fresh().greeted(offer());
        let hears = |talk: &mut Talk, addresses| {
            let write = &mut talk.out.write;
            talk.session.addresses(addresses, START_MS, write);
            talk.gets()
        };
        assert_eq!(
            hears(&mut talk, "tcp://a:1,tcp://b:1"),
            [""; 0],
            "too early"
        );
        talk.says(ConnectionInfo {
            manageable,
            fault_tolerant,
            ..introduction(None)
        });
        talk.receipt(0);
        let mut said = talk.gets();
        said.truncate(said.len() - 1);
        said.extend(hears(&mut talk, "tcp://b:1"));
        said.extend(hears(&mut talk, "tcp://b:1"));
        let all = [
            r#"ConnectionControl { connected_brokers: "tcp://a:1,tcp://b:1" }"#,
            r#"ConnectionControl { connected_brokers: "tcp://b:1" }"#,
        ];
        let due: Vec<&str> = all.into_iter().take(told).collect();
        assert_eq!(said, due);
    }
}

#[test]
fn every_version_and_encoding_is_spoken() {
    for version in 1..=VERSION {
        for (tight, cache) in [(false, None), (true, Some(200))] {
            let terms = Terms {
                version,
                tight,
                cache,
                ..offer()
            };
            let mut talk = Talk::fresh().greeted(terms);
            talk.says(introduction(None));
            assert_eq!(talk.hears(), ["connect name=ID:c owed=0"], "{terms:?}");
        }
    }
}

#[test]
fn who_is_refused_may_try_again() {
    let mut talk = Talk::fresh().greeted(offer());
    talk.says(introduction(Some("shop")));
    talk.hears();
    let client_id = "shop".to_owned();
    talk.refused(Some(0), Refusal::ClientIdInUse { client_id });
    let [answer] = &talk.gets()[..] else {
        panic!("one answer is owed");
    };
    assert!(
        answer.contains("correlation_id: 1, exception")
            && answer.contains("InvalidClientIDException"),
        "{answer}"
    );
    assert_eq!(talk.says(introduction(Some("shop-2"))), Flow::Wait);
    assert_eq!(talk.hears(), ["connect name=ID:c client=shop-2 owed=1"]);
}

/// The next connection may have the same client id at once.
#[test]
fn who_leaves_hears_of_it_when_the_core_has_forgotten_it() {
    let mut talk = Talk::connected();
    talk.says(ConsumerInfo {
        consumer_id: Some(consumer(1)),
        destination: Some(queue("a")),
        ..ConsumerInfo::default()
    });
    talk.hears();
    let all = ObjectId::Connection(ConnectionId { value: OWN.into() });
    let flow = talk.says(RemoveInfo {
        base: asks(9),
        object_id: Some(all),
        last_delivered_sequence_id: 3,
    });
    assert_eq!(flow, Flow::Wait);
    assert_eq!(
        talk.hears(),
        ["unsubscribe 1 seen=perhaps 3", "flush owed=2"]
    );
    talk.receipt(2);
    // It is written only after this is handed over.
    talk.receive();
    assert_eq!(talk.hears(), ["disconnect"]);
    assert_eq!(talk.gets(), ["Response { correlation_id: 9 }"]);
    assert_eq!(talk.says(ShutdownInfo::default()), Flow::Close);
    assert!(talk.session.fault().is_none());
}

/// It was promised nothing, but its client did not give it up either.
#[test]
fn who_leaves_waits_for_the_room_of_what_it_sent() {
    let mut talk = Talk::connected();
    let connection = Socket(1);
    talk.effect(&Effect::Waits {
        connection,
        peer: replicamq_core::Peer::default(),
        reason: Refusal::QueueInUse,
    });
    let all = ObjectId::Connection(ConnectionId { value: OWN.into() });
    talk.says(RemoveInfo {
        base: asks(9),
        object_id: Some(all),
        last_delivered_sequence_id: 0,
    });
    assert_eq!(talk.hears(), ["flush owed=1"]);
    talk.receipt(1);
    talk.receive();
    assert_eq!(talk.hears(), [""; 0]);
    talk.effect(&Effect::Resume { connection });
    talk.receive();
    assert_eq!(talk.hears(), ["flush owed=2"]);
    talk.receipt(2);
    talk.receive();
    assert_eq!(talk.hears(), ["disconnect"]);
    assert_eq!(talk.gets(), ["Response { correlation_id: 9 }"]);
}

#[test]
fn a_later_connection_takes_the_place_of_an_earlier_one() {
    let mut talk = Talk::connected();
    let connection = Socket(1);
    talk.effect(&Effect::Replaced { connection });
    assert!(talk.session.is_closing());
    assert!(talk.session.fault().is_none());
}

/// A client that lost its broker says that it can find another one.
#[test]
fn a_failover_client_says_so_first() {
    let mut talk = Talk::fresh().greeted(offer());
    let control = ConnectionControl {
        fault_tolerant: true,
        ..ConnectionControl::default()
    };
    assert_eq!(talk.says(control), Flow::Read);
    assert_eq!(talk.says(introduction(None)), Flow::Wait);
}

/// It repeats its requests, and with them what it keeps to know their answers by.
#[test]
fn a_failover_client_may_write_answers() {
    let mut talk = Talk::connected();
    assert_eq!(talk.says(Response::default()), Flow::Read);
    assert_eq!(talk.hears(), [""; 0]);
    assert_eq!(talk.gets(), [""; 0]);
}

#[test]
fn a_wrong_order_ends_the_connection() {
    let session = || Structure::from(SessionInfo::default());
    let greeted = || Talk::fresh().greeted(offer());
    let network = BrokerInfo {
        broker_name: Some("other".to_owned()),
        ..BrokerInfo::default()
    };
    for (mut talk, command, reason) in [
        (
            Talk::fresh(),
            session(),
            "SessionInfo before WireFormatInfo",
        ),
        (greeted(), session(), "SessionInfo before ConnectionInfo"),
        (greeted(), offer().info().into(), "duplicate WireFormatInfo"),
        (
            Talk::connected(),
            introduction(None).into(),
            "duplicate ConnectionInfo",
        ),
        (
            greeted(),
            network.into(),
            "broker \"other\" sent BrokerInfo outside the start of a network bridge",
        ),
        (
            Talk::connected(),
            ProducerAck::default().into(),
            "ProducerAck is not a client command",
        ),
    ] {
        let has_greeted = talk.session.phase != Phase::Greeting;
        assert_eq!(talk.says(command), Flow::Close, "{reason}");
        let fault = talk.fault();
        assert!(fault.contains(reason), "{fault}");
        assert_eq!(talk.hears(), [""; 0]);
        if has_greeted {
            let told = talk.gets().concat();
            assert!(told.starts_with("ConnectionError") && told.contains("JMSException"));
        }
        assert_eq!(talk.session.deadline(), None);
    }
}

#[test]
fn bytes_that_are_no_openwire_end_the_connection() {
    let mut talk = Talk::connected();
    talk.input.extend_from_slice(&[0, 0, 0, 2, 99, 0]);
    assert_eq!(talk.receive(), Flow::Close);
    assert!(
        talk.fault().starts_with("malformed OpenWire: "),
        "{}",
        talk.fault()
    );
    talk.input.extend_from_slice(b"more");
    assert_eq!(talk.receive(), Flow::Close);
    assert_eq!(talk.input.len(), 0, "nobody reads it");
}
