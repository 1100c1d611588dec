//! Destinations that clients make and delete in so many words.

use super::harness::*;
use crate::{Command, ConnectionId, DestinationKind, Limits, Policies, Receipt, Refusal, Settings};

const OWN: &str = "temp-queue://ID:a:1";

impl Harness {
    pub(super) fn create(&mut self, connection: ConnectionId, address: &str) -> Receipt {
        let receipt = self.receipt();
        let create = Command::Create {
            address: address.to_owned(),
            receipt: Some(receipt),
        };
        self.step(connection, create);
        receipt
    }

    pub(super) fn delete(&mut self, connection: ConnectionId, address: &str) -> Receipt {
        let receipt = self.receipt();
        let delete = Command::Delete {
            address: address.to_owned(),
            receipt: Some(receipt),
        };
        self.step(connection, delete);
        receipt
    }

    fn names(&self) -> Vec<String> {
        let all = self.broker.destinations().into_iter();
        all.map(|one| one.name).collect()
    }
}

#[test]
fn what_is_made_is_there_and_what_is_deleted_is_gone_with_all_that_is_in_it() {
    let mut harness = Harness::connected(Limits::default());
    for address in ["q", "/topic/t", "q"] {
        let receipt = harness.create(A, address);
        assert!(harness.has_receipt(receipt));
    }
    assert_eq!(harness.names(), ["q", "t"]);
    harness.send(A, "q", "x");
    harness.send_with(A, volatile("q", "y"), |_| {});
    harness.run();
    for address in ["queue://q", "topic://t", "never"] {
        let receipt = harness.delete(B, address);
        harness.run();
        assert!(harness.has_receipt(receipt), "{address}");
    }
    assert_eq!(harness.names(), [""; 0]);
    assert_eq!((harness.stored(b'm'), harness.stored(b'q')), (0, 0));
    assert_eq!(harness.broker.memory.volatile, 0);
    assert_eq!(harness.refusals, []);
}

#[test]
fn what_somebody_uses_is_not_deleted() {
    let mut harness = Harness::connected(Limits::default());
    harness.subscribe(B, 1, "q");
    harness.subscribe(B, 2, "/topic/t");
    harness.begin(B, 1);
    harness.send_with(B, message("/topic/sent", "x"), |send| {
        send.transaction = Some(crate::TransactionId(1));
    });
    harness.connect(D, Some("d"));
    harness.subscribe_with(D, 1, "/topic/kept", |subscribe| {
        subscribe.durable = Some("s".to_owned());
    });
    harness.run();
    harness.step(D, Command::Disconnect);
    for address in ["/queue/q", "/topic/t", "/topic/sent", "/topic/kept"] {
        harness.delete(A, address);
        let refusal = harness.refusals.pop();
        let address = address.to_owned();
        assert_eq!(refusal, Some(Refusal::DestinationInUse { address }));
    }
    // Who only overhears it does not use it.
    harness.subscribe(C, 1, "/topic/>");
    harness.create(A, "/topic/new");
    harness.delete(A, "/topic/new");
    harness.run();
    assert_eq!(harness.refusals, []);
    assert!(!harness.names().contains(&"new".to_owned()));
    harness.send(A, "/topic/t", "x");
    assert_eq!(harness.bodies(), ["x", "x"]);
}

#[test]
fn who_may_not_make_it_may_not_delete_it() {
    let mut harness = Harness::connected(Limits {
        policies: Policies::for_all(&Settings {
            create_destinations: Some(false),
            ..Settings::default()
        }),
        ..Limits::default()
    });
    harness.create(A, "q");
    harness.delete(A, "q");
    let refusals: Vec<String> = harness.refusals.iter().map(ToString::to_string).collect();
    assert!(
        refusals[0].contains("clients may not create it"),
        "{refusals:?}"
    );
    assert!(refusals[1].contains("create or delete it"), "{refusals:?}");
}

#[test]
fn a_temporary_one_has_the_name_that_its_client_gave_it() {
    let mut harness = Harness::connected(Limits::default());
    harness.create(A, OWN);
    // After a failover its client asks again.
    harness.create(A, OWN);
    harness.subscribe(A, 1, OWN);
    assert_eq!(harness.refusals, []);
    for address in [OWN, "/remote-temp-queue/ID:a:1"] {
        harness.send(B, address, "x");
        let answer = harness.delivered().remove(0);
        assert_eq!((answer.connection, &*answer.message.destination), (A, OWN));
        harness.accept(&answer);
    }
    harness.create(B, OWN);
    harness.delete(B, OWN);
    harness.subscribe(B, 1, OWN);
    let others = harness.refusals.drain(..);
    let others = others.filter(|refusal| matches!(refusal, Refusal::WrongKind { .. }));
    assert_eq!(others.count(), 3);
}

#[test]
fn its_owner_deletes_it_and_that_ends_its_consumers() {
    let mut harness = Harness::connected(Limits {
        connection_temporaries_max: 1,
        ..Limits::default()
    });
    harness.create(A, OWN);
    harness.subscribe(A, 1, OWN);
    harness.begin(A, 1);
    harness.send(B, OWN, "taken");
    harness.send(B, OWN, "left");
    let taken = harness.delivered().remove(0);
    harness.settle_delivery(&taken, crate::Disposition::Accepted, Some(1));
    let receipt = harness.delete(A, OWN);
    assert!(matches!(
        harness.refusals.pop(),
        Some(Refusal::DestinationDeleted { .. })
    ));
    assert_eq!(harness.broker.clients.subscriptions.len(), 0);
    assert!(harness.has_receipt(receipt));
    assert_eq!(harness.broker.memory.volatile, 0);
    harness.commit_transaction(A, 1);
    let late = harness.send(B, OWN, "late");
    assert!(harness.has_receipt(late), "who answers does no wrong");
    harness.create(A, "temp-topic://ID:a:2");
    harness.step(A, Command::Disconnect);
    assert_eq!(harness.refusals, []);
    let status = |kind| harness.broker.temporary_targets(kind).len();
    assert_eq!(
        [DestinationKind::Queue, DestinationKind::Topic].map(status),
        [0, 0]
    );
}
