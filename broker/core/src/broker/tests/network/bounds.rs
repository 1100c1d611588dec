//! Announcements and refusals beyond the bounds of a bridge.

use super::*;
use crate::network::{BridgeCommand, BridgeEvent, Demand, DemandId};

fn receive(net: &mut Net, command: BridgeCommand) {
    net.brokers[0].step(ConnectionId(100), Command::Bridge(Box::new(command)));
}

#[test]
fn an_oversized_announcement_is_logged_and_its_messages_stay() {
    for (id_bytes, refused) in [(16_384, 0), (16_385, 1)] {
        let mut net = Net::new(2);
        net.join(0, 1);
        let demand = Demand {
            id: DemandId::Consumer("c".repeat(id_bytes)),
            origin: None,
            destination: "queue://q".to_owned(),
            selector: None,
            priority: 0,
            is_retroactive: false,
            path: Vec::new(),
        };
        receive(&mut net, BridgeCommand::Added(demand));
        net.produce(0, "q", &["a"]);
        let notes = format!("{:?}", net.brokers[0].notes);
        assert_eq!(notes.matches("announcement is malformed").count(), refused);
        assert_eq!(
            [0, 1].map(|it| net.brokers[it].stored(b'm')),
            [refused, 1 - refused]
        );
    }
}

#[test]
fn more_blocked_destinations_than_are_shown_all_continue() {
    let mut net = Net::new(2);
    net.join(0, 1);
    net.consume(1, "q.*");
    for number in 0..21 {
        net.brokers[0].send(A, &format!("q.{number}"), "x");
    }
    // Enough refusals for the pause between attempts to reach its maximum.
    for _ in 0..40 {
        net.brokers[0].idle(2);
        let events = std::mem::take(&mut net.brokers[0].bridged);
        assert_eq!(events.len(), 21);
        for (_, event) in events {
            let BridgeEvent::Forward { numbers, .. } = event else {
                panic!("{event:?}")
            };
            receive(
                &mut net,
                BridgeCommand::Refused {
                    number: numbers.number,
                    reason: "€".repeat(342),
                },
            );
        }
    }
    let blocked = net.peer_of(0).blocked;
    assert_eq!((blocked.len(), &blocked[0].reason), (20, &"€".repeat(341)));
    net.tick(2_000);
    assert_eq!(net.brokers[1].bodies().len(), 21);
}

#[test]
fn a_remote_consumer_beyond_the_limit_is_reported_and_its_messages_stay() {
    let limits = Limits {
        subscriptions_max: 2,
        ..Limits::default()
    };
    let mut net = Net::of(vec![limits, Limits::default()]);
    net.join(0, 1);
    for (number, queue) in (1..).zip(["a", "b", "c"]) {
        net.brokers[1].subscribe(B, number, queue);
        net.run();
        net.produce(0, queue, &[queue]);
    }
    assert_eq!(net.brokers[1].bodies(), ["a", "b"]);
    assert_eq!(net.brokers[0].depth("c"), 1);
    assert!(
        net.brokers[0].broker.reached.list()[0]
            .limit
            .contains("remote consumers")
    );
}
