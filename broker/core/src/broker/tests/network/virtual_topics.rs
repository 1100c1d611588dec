//! Virtual topics among a bridge's static destinations.

use super::*;

const TOPIC: &str = "/topic/VirtualTopic.orders";
const QUEUE: &str = "Consumer.billing.VirtualTopic.orders";

fn join(net: &mut Net, entry: &str) -> usize {
    net.join_with(0, 1, |options| {
        options.excluded_destinations = vec!["queue://Consumer.*.VirtualTopic.>".to_owned()];
        options.static_destinations = vec![entry.to_owned()];
    })
}

#[test]
fn only_virtual_topics_are_collected_while_either_broker_is_down() {
    for entry in [
        TOPIC,
        "/topic/VirtualTopic.>",
        "/topic/*.orders",
        "/topic/>",
    ] {
        let mut net = Net::new(2);
        net.consume(1, QUEUE);
        join(&mut net, entry);
        net.fail_over(1);
        net.produce(0, TOPIC, &["a"]);
        net.fail_over(0);
        net.produce(0, TOPIC, &["b"]);
        net.produce(0, "/topic/plain.orders", &["c"]);
        assert_eq!(net.peer_of(0).collected, 2, "{entry}");
        // Another connector is back first, and it has announced all durable subscriptions.
        net.join_with(0, 1, |options| {
            options.name = "queues".to_owned();
            options.included_destinations = vec!["queue://other".to_owned()];
        });
        join(&mut net, entry);
        net.consume(1, QUEUE);
        assert_eq!(net.brokers[1].bodies(), ["a", "b"], "{entry}");
    }
}

#[test]
fn an_upstream_broker_keeps_forwarding_during_the_outage() {
    let mut net = Net::new(3);
    net.consume(2, QUEUE);
    let options = |options: &mut BridgeOptions| {
        far(options);
        options.excluded_destinations = vec!["queue://Consumer.>".to_owned()];
    };
    let last = |it: &mut BridgeOptions| {
        options(it);
        it.static_destinations = vec![TOPIC.to_owned()];
    };
    net.join_with(0, 1, options);
    let link = net.join_with(1, 2, last);
    net.cut(link);
    net.run();
    net.produce(0, TOPIC, &["a"]);
    net.join_with(1, 2, last);
    assert_eq!(net.brokers[2].bodies(), ["a"]);
}

#[test]
fn collecting_ends_with_the_entry_or_with_a_release() {
    let mut net = Net::new(2);
    let link = join(&mut net, TOPIC);
    net.cut(link);
    let link = join(&mut net, "/topic/plain");
    assert_eq!(net.peer_of(0).durables, 0);
    net.cut(link);
    for has_other_bridge in [false, true] {
        let link = join(&mut net, TOPIC);
        net.cut(link);
        if has_other_bridge {
            net.join_with(0, 1, |options| {
                options.name = "queues".to_owned();
                options.excluded_destinations = vec!["/topic/>".to_owned()];
            });
        }
        net.produce(0, TOPIC, &["a", "b"]);
        assert_eq!(net.release(0, "broker2"), Ok(Response::Count(2)));
        assert_eq!(net.brokers[0].stored(DURABLE_KIND), 0);
    }
}
