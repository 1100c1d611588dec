//! The broker id is stored once, and advisories name the broker.

use super::harness::*;
use crate::message::header::header;
use crate::{Identity, Limits, Receipt};

pub(super) fn identified(seed: u128) -> Limits {
    Limits {
        identity: Some(Identity {
            name: "orders".to_owned(),
            seed,
            connectors: vec![("openwire", "tcp://a:61616".to_owned())],
        }),
        ..Limits::default()
    }
}

#[test]
fn the_id_is_stored_once() {
    let mut harness = Harness::with(identified(u128::MAX));
    // The largest numbers that the .NET client parses.
    let id = format!(
        "ID:replicamq-{}-{}-{}:{}",
        i32::MAX,
        i64::MAX,
        i16::MAX,
        i16::MAX
    );
    assert_eq!(harness.broker.broker_id(), Some(&*id));
    harness.run();
    harness.limits = identified(7);
    harness.fail_over(0);
    assert_eq!(harness.broker.broker_id(), Some(&*id));
    assert!(!harness.broker.has_batch());
    assert_ne!(Harness::with(identified(7)).broker.broker_id(), Some(&*id));
}

#[test]
fn a_connection_is_answered_when_the_id_is_committed() {
    let mut harness = Harness::with(identified(1));
    let receipt = Receipt(harness.receipt().0 + 1);
    harness.connect(A, None);
    assert!(!harness.has_receipt(receipt));
    harness.run();
    assert!(harness.has_receipt(receipt));
}

#[test]
fn each_master_announces_itself_once() {
    let mut harness = Harness::with(identified(1));
    for _ in 0..2 {
        harness.connect_all();
        harness.subscribe(A, 1, "/topic/ActiveMQ.Advisory.MasterBroker");
        harness.run();
        let [announced] = &harness.delivered()[..] else {
            panic!("expected one advisory");
        };
        let origin = ["originBrokerId", "originBrokerName", "originBrokerURL"];
        let expected = [
            harness.broker.broker_id(),
            Some("orders"),
            Some("tcp://a:61616"),
        ];
        assert_eq!(
            origin.map(|name| header(&announced.message, name)),
            expected
        );
        harness.fail_over(0);
    }
}
