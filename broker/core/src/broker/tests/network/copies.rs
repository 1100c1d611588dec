//! Messages that the sending and the receiving broker both copy.

use super::*;
use crate::broker::tests::forward::{forward, rule, with_rules};

const TOPIC: &str = "/topic/VirtualTopic.t";
const QUEUE: &str = "Consumer.a.VirtualTopic.t";

fn excluding(pattern: &str) -> impl FnOnce(&mut BridgeOptions) {
    move |options| {
        options.name = format!("without {pattern}");
        options.excluded_destinations = vec![pattern.to_owned()];
    }
}

fn copying_to_a_queue() -> Limits {
    with_rules([
        forward("/topic/t", &["q"]),
        rule("/topic/t", |it| it.forward_only = Some(false)),
    ])
}

#[test]
fn a_consumer_queue_gets_one_copy_whether_its_own_connector_is_up_or_down() {
    let mut net = Net::new(2);
    net.join_with(0, 1, excluding("queue://>"));
    let queues = net.join_with(0, 1, excluding("topic://>"));
    net.brokers[1].subscribe(C, 1, TOPIC);
    net.consume(1, QUEUE);
    net.produce(0, TOPIC, &["up"]);
    net.cut(queues);
    net.produce(0, TOPIC, &["down"]);
    net.join_with(0, 1, excluding("topic://>"));
    net.run();
    assert_eq!(net.brokers[0].depth(QUEUE), 0);
    assert_eq!(
        [B, C].map(|it| net.brokers[1].bodies_of(it)),
        [["up", "down"]; 2]
    );
}

#[test]
fn a_connector_in_the_other_direction_does_not_suppress_the_copy() {
    let mut net = Net::new(2);
    net.join_with(0, 1, excluding("queue://>"));
    net.join(1, 0);
    net.brokers[1].subscribe(C, 1, TOPIC);
    net.consume(1, QUEUE);
    net.produce(0, TOPIC, &["a"]);
    assert_eq!(net.brokers[1].bodies_of(B), ["a"]);
}

#[test]
fn each_broker_of_a_chain_may_have_the_forwarding_rule() {
    for having in 1..8 {
        let limits = |broker: u32| match having >> broker & 1 {
            0 => Limits::default(),
            _ => copying_to_a_queue(),
        };
        let mut net = Net::of((0..3).map(limits).collect());
        net.join_with(0, 1, far);
        net.join_with(1, 2, far);
        net.brokers[2].subscribe(C, 1, "/topic/t");
        net.consume(2, "q");
        net.produce(0, "topic://t", &["a", "a", "b"]);
        let received = [B, C].map(|it| net.brokers[2].bodies_of(it));
        assert_eq!(received, [["a", "a", "b"]; 2], "{having:03b}");
    }
}

#[test]
fn the_second_copy_is_recognized_after_a_failover() {
    let mut net = Net::of(vec![copying_to_a_queue(); 2]);
    net.join(0, 1);
    net.consume(1, "/topic/t");
    net.produce(0, "/topic/t", &["a"]);
    assert_eq!([0, 1].map(|it| net.brokers[it].depth("q")), [1, 1]);
    net.fail_over(1);
    net.join(0, 1);
    net.consume(1, "q");
    assert_eq!([0, 1].map(|it| net.brokers[it].depth("q")), [0, 1]);
}

#[test]
fn a_copy_that_is_sent_again_arrives_again() {
    let mut net = Net::of(vec![copying_to_a_queue(); 2]);
    net.join(0, 1);
    net.consume(1, "/topic/t");
    net.produce(0, "/topic/t", &["a"]);
    net.brokers[1].subscribe(C, 1, "q");
    net.run();
    let mut again = (*net.brokers[1].deliveries.back().unwrap().message).clone();
    again.broker_path.clear();
    net.brokers[0].send_with(A, again, |_| {});
    net.run();
    assert_eq!(net.brokers[1].bodies_of(C), ["a", "a"]);
}

#[test]
fn copies_beyond_the_duplicate_check_arrive_and_are_reported() {
    let mut net = Net::new(2);
    net.join(0, 1);
    let queues = || (0..1_001).map(|it| format!("Consumer.{it}.VirtualTopic.t"));
    for queue in queues() {
        net.brokers[1].send(A, &queue, "first");
    }
    net.consume(1, TOPIC);
    net.produce(0, TOPIC, &["second"]);
    let receiver = &net.brokers[1].broker;
    assert_eq!(
        receiver
            .destinations()
            .iter()
            .filter(|it| it.depth == 2)
            .count(),
        queues().count()
    );
    assert!(receiver.reached.list()[0].limit.contains("copies"));
}
