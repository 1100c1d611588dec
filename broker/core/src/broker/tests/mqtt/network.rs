//! MQTT subscriptions in a network of brokers.

use super::super::network::net::Net;
use super::*;

const CLIENT: ConnectionId = ConnectionId(10);

#[test]
fn a_subscription_draws_messages_over_a_bridge_until_it_ends() {
    for is_bridge_first in [true, false] {
        let mut net = Net::new(2);
        if is_bridge_first {
            net.join(0, 1);
        }
        net.brokers[1].open(CLIENT, "c", CLEAN);
        net.brokers[1].listen(CLIENT, "d.*", at(1));
        if !is_bridge_first {
            net.join(0, 1);
        }
        net.run();
        net.produce(0, "/topic/d.1", &["a"]);
        assert_eq!(net.brokers[1].texts(), ["a"]);
        net.brokers[1].leave(CLIENT);
        net.run();
        assert_eq!(
            net.brokers[0]
                .status(DestinationKind::Topic, "d.1")
                .consumers,
            0
        );
    }
}

#[test]
fn the_remote_broker_collects_for_a_persistent_session_while_the_bridge_is_down() {
    let mut net = Net::new(2);
    let link = net.join(0, 1);
    net.brokers[1].open(CLIENT, "c", persistent());
    net.brokers[1].listen(CLIENT, "d.*", at(2));
    net.run();
    net.cut(link);
    net.fail_over(1);
    net.produce(0, "/topic/d.1", &["a"]);
    net.join(0, 1);
    net.brokers[1].open(CLIENT, "c", persistent());
    assert_eq!(net.brokers[1].texts(), ["a"]);
}

#[test]
fn a_remote_wildcard_consumer_gets_nothing_from_a_session_queue() {
    let mut net = Net::new(2);
    net.brokers[0].open(CLIENT, "c", persistent());
    net.brokers[0].listen(CLIENT, "t", at(1));
    net.brokers[0].leave(CLIENT);
    net.produce(0, "/topic/t", &["private"]);
    net.join(0, 1);
    net.consume(1, "/queue/>");
    assert!(net.brokers[1].deliveries.is_empty());
    net.brokers[0].open(CLIENT, "c", persistent());
    assert_eq!(net.brokers[0].texts(), ["private"]);
}
