//! Networks of brokers: which messages cross a bridge.

mod bounds;
mod copies;
pub(super) mod net;
mod random;
mod transfer;
mod virtual_topics;

use super::access::{rules, user};
use super::harness::*;
use crate::admin::Response;
use crate::keyspace::network::DURABLE_KIND;
use crate::network::{BridgeNote, BridgeOptions};
use crate::{Command, ConnectionId, DestinationKind, Limits, Note, Settings};
use net::Net;

const NOTHING: [&str; 0] = [];

fn far(options: &mut BridgeOptions) {
    (options.message_ttl, options.consumer_ttl, options.duplex) = (None, None, true);
}

fn subscribe_durably(net: &mut Net, broker: usize, topic: &str) {
    net.brokers[broker].connect_durable(topic);
    net.run();
}

fn delete_durable(net: &mut Net, broker: usize) {
    net.brokers[broker].unsubscribe(D, 1);
    let (name, receipt) = ("d".to_owned(), None);
    net.brokers[broker].step(D, Command::DeleteDurable { name, receipt });
    net.run();
}

fn durables(net: &Net, broker: usize) -> usize {
    net.brokers[broker].broker.durables.by_name.len()
}

#[test]
fn a_queue_is_forwarded_only_while_it_has_a_remote_consumer() {
    let mut net = Net::new(2);
    net.join(0, 1);
    net.produce(0, "q", &["a"]);
    assert_eq!(net.brokers[0].depth("q"), 1);
    net.consume(1, "q");
    assert_eq!(net.brokers[1].bodies(), ["a"]);
    net.brokers[1].unsubscribe(B, 1);
    net.run();
    net.produce(0, "q", &["b"]);
    assert_eq!(
        net.brokers
            .iter()
            .map(|it| it.depth("q"))
            .collect::<Vec<_>>(),
        [1, 1]
    );
}

#[test]
fn each_ttl_limits_the_number_of_bridges() {
    for (message_ttl, consumer_ttl, depths) in
        [(2, 1, [1, 0, 0]), (1, 2, [0, 1, 0]), (2, 2, [0, 0, 1])]
    {
        let mut net = Net::new(3);
        for from in [0, 1] {
            net.join_with(from, from + 1, |options| {
                (options.message_ttl, options.consumer_ttl) =
                    (Some(message_ttl), Some(consumer_ttl));
            });
        }
        net.consume(2, "q");
        net.produce(0, "q", &["a"]);
        assert_eq!([0, 1, 2].map(|at| net.brokers[at].depth("q")), depths);
    }
}

#[test]
fn a_topic_message_reaches_each_subscriber_of_a_mesh_once() {
    let mut net = Net::new(4);
    for from in 0..4 {
        for to in 0..from {
            net.join_with(from, to, far);
        }
    }
    for broker in 1..4 {
        net.consume(broker, "/topic/t.>");
        net.brokers[broker].subscribe(C, 1, "/topic/t.a");
    }
    net.run();
    net.produce(0, "/topic/t.a", &["a"]);
    for broker in &net.brokers[1..] {
        assert_eq!(
            [B, C].map(|client| broker.bodies_of(client)),
            [["a"], ["a"]]
        );
    }
}

#[test]
fn demand_dies_out_in_a_ring() {
    let mut net = Net::new(3);
    for from in 0..3 {
        net.join_with(from, (from + 1) % 3, far);
        subscribe_durably(&mut net, from, "/topic/t");
        net.consume(from, "q");
    }
    for broker in 0..3 {
        delete_durable(&mut net, broker);
        net.brokers[broker].unsubscribe(B, 1);
    }
    net.run();
    for broker in &net.brokers {
        assert_eq!(broker.broker.network.demands.all.len(), 0);
        assert_eq!(broker.broker.network.streams.len(), 0);
        assert_eq!(broker.broker.durables.by_name.len(), 0);
        assert_eq!(broker.broker.clients.subscriptions.len(), 0);
    }
}

#[test]
fn only_selected_messages_cross() {
    for destination in ["/queue/x", "/topic/x"] {
        let mut net = Net::new(2);
        net.join(0, 1);
        net.brokers[1].subscribe_with(B, 1, destination, |it| it.selector = Some("n = '1'".into()));
        net.run();
        for n in ["0", "1"] {
            let message = with_header(message(destination, n), "n", n);
            net.brokers[0].send_with(A, message, |_| {});
        }
        net.run();
        assert_eq!(net.brokers[1].bodies(), ["1"]);
        assert_eq!(net.peer_of(1).received, 1);
    }
}

#[test]
fn the_lists_apply_to_each_match_of_a_wildcard() {
    let mut net = Net::new(2);
    net.join_with(0, 1, |options| {
        options.included_destinations = vec!["queue://a.>".to_owned()];
        options.excluded_destinations = vec!["queue://a.private".to_owned()];
        options.static_destinations = vec!["queue://always".to_owned()];
    });
    net.consume(1, "/queue/*.*");
    for queue in ["a.public", "a.private", "b.other", "always"] {
        net.produce(0, queue, &[queue]);
    }
    assert_eq!(net.brokers[1].bodies(), ["a.public"]);
    assert_eq!(net.brokers[1].depth("always"), 1);
    assert_eq!(net.peer_of(0).forwarded, 2);
}

#[test]
fn a_wildcard_does_not_keep_unused_destinations() {
    let mut net = Net::new(2);
    net.join(0, 1);
    net.consume(1, "/queue/>");
    subscribe_durably(&mut net, 1, "/topic/>");
    net.produce(0, "/queue/a", &["a"]);
    net.produce(0, "/topic/b", &["b"]);
    net.tick(1_000);
    net.tick(1_000);
    net.tick(700_000);
    assert_eq!(net.brokers[0].broker.destinations(), []);
    net.produce(0, "/queue/a", &["c"]);
    net.produce(0, "/topic/b", &["d"]);
    assert_eq!(net.brokers[1].bodies(), ["a", "b", "c", "d"]);
}

#[test]
fn a_decreased_priority_prefers_the_local_consumer() {
    for (decreases, local) in [(true, 4), (false, 2)] {
        let mut net = Net::new(2);
        net.join_with(0, 1, |options| {
            options.decrease_consumer_priority = decreases;
        });
        net.consume(1, "q");
        net.consume(0, "q");
        for _ in 0..4 {
            net.produce(0, "q", &["a"]);
        }
        assert_eq!(net.brokers[0].bodies().len(), local);
    }
}

#[test]
fn without_conduits_each_remote_consumer_has_a_share() {
    for (conduit, local) in [(true, 6), (false, 4)] {
        let mut net = Net::new(2);
        net.join_with(0, 1, |options| options.conduit_subscriptions = conduit);
        net.brokers[1].subscribe(C, 1, "q");
        net.consume(1, "q");
        net.consume(0, "q");
        net.produce(0, "q", &["a"; 12]);
        assert_eq!(net.brokers[0].bodies().len(), local);
    }
}

#[test]
fn a_bridge_has_the_share_of_one_consumer_beside_local_ones() {
    let mut net = Net::new(2);
    net.join(0, 1);
    net.consume(1, "q");
    net.consume(0, "q");
    net.brokers[0].subscribe(C, 1, "q");
    for _ in 0..12 {
        net.produce(0, "q", &["a"]);
    }
    assert_eq!([B, C].map(|it| net.brokers[0].bodies_of(it).len()), [4, 4]);
}

#[test]
fn a_durable_subscription_collects_while_the_bridge_and_the_master_are_down() {
    let mut net = Net::new(2);
    net.join(0, 1);
    subscribe_durably(&mut net, 1, "/topic/t.>");
    net.fail_over(0);
    net.produce(0, "/topic/t.new", &["a", "b"]);
    net.fail_over(0);
    net.join(0, 1);
    assert_eq!(net.brokers[1].bodies(), ["a", "b"]);
}

#[test]
fn an_activemq_that_restarts_with_a_new_id_gets_what_was_collected() {
    for dials_first in [false, true] {
        let mut net = Net::new(2);
        net.is_numbered = false;
        net.join(0, 1);
        subscribe_durably(&mut net, 1, "/topic/t");
        for id in ["ID:second", "ID:third"] {
            net.fail_over(1);
            net.fail_over(0);
            net.brokers[1].broker.ids.broker = Some(id.to_owned());
            net.produce(0, "/topic/t", &[id]);
            if dials_first {
                net.join(1, 0);
            }
            net.join(0, 1);
        }
        subscribe_durably(&mut net, 1, "/topic/t");
        assert_eq!(net.brokers[1].bodies(), ["ID:second", "ID:third"]);
        assert_eq!(durables(&net, 0), 1);
    }
}

#[test]
fn a_release_counts_the_collected_messages() {
    let mut net = Net::new(2);
    let link = net.join(0, 1);
    subscribe_durably(&mut net, 1, "/topic/t");
    net.cut(link);
    net.produce(0, "/topic/t", &["a", "b"]);
    assert_eq!(net.peer_of(0).collected, 2);
    assert_eq!(net.release(0, "broker2"), Ok(Response::Count(2)));
    assert_eq!(durables(&net, 0), 0);
}

#[test]
fn a_denied_consumer_is_served_once_the_bridge_may_read() {
    let limits = Limits {
        permissions: rules(&["queue:> readers * *"]),
        ..Limits::default()
    };
    let mut net = Net::of(vec![limits, Limits::default()]);
    net.join(0, 1);
    net.consume(1, "q");
    net.produce(0, "q", &["a"]);
    assert!(
        net.peer_of(0).blocked[0]
            .reason
            .contains("not authorized to read")
    );
    let granted = Command::SetPrincipal(Some(user("readers", &[])));
    net.brokers[0].step(ConnectionId(100), granted);
    net.run();
    assert_eq!(net.brokers[1].bodies(), ["a"]);
    assert_eq!(net.peer_of(0).blocked, []);
}

#[test]
fn a_durable_subscription_that_was_deleted_during_an_outage_stops_collecting() {
    let mut net = Net::new(2);
    let link = net.join(0, 1);
    subscribe_durably(&mut net, 1, "/topic/t");
    net.cut(link);
    delete_durable(&mut net, 1);
    assert_eq!(durables(&net, 0), 1);
    net.join(0, 1);
    assert_eq!(
        (durables(&net, 0), net.brokers[0].stored(DURABLE_KIND)),
        (0, 0)
    );
}

#[test]
fn the_deletion_of_a_durable_subscription_is_announced_after_its_commit() {
    let mut net = Net::new(2);
    net.join(0, 1);
    subscribe_durably(&mut net, 1, "/topic/t");
    net.brokers[1].unsubscribe(D, 1);
    let (name, receipt) = ("d".to_owned(), None);
    net.brokers[1].step(D, Command::DeleteDurable { name, receipt });
    net.carry();
    assert_eq!(durables(&net, 0), 1);
    net.run();
    assert_eq!(durables(&net, 0), 0);
}

#[test]
fn a_consumer_queue_gets_one_copy_beside_a_subscriber_of_its_virtual_topic() {
    for excluded in [vec![], vec!["queue://Consumer.>".to_owned()]] {
        let mut net = Net::new(2);
        net.join_with(0, 1, |options| options.excluded_destinations = excluded);
        net.brokers[1].subscribe(C, 1, "/topic/VirtualTopic.t");
        net.consume(1, "Consumer.a.VirtualTopic.t");
        net.produce(0, "/topic/VirtualTopic.t", &["a"]);
        assert_eq!(
            [B, C].map(|client| net.brokers[1].bodies_of(client)),
            [["a"], ["a"]]
        );
    }
}

#[test]
fn a_bridged_message_is_forwarded_by_the_rules_of_the_receiving_broker() {
    use super::forward::{forward, with_rules};

    let rules = [forward("in", &["out", "/topic/VirtualTopic.t"])];
    let mut net = Net::of(vec![Limits::default(), with_rules(rules)]);
    net.join_with(0, 1, |options| {
        options.static_destinations = vec!["queue://in".to_owned()];
    });
    net.brokers[1].subscribe(C, 1, "Consumer.a.VirtualTopic.t");
    net.consume(1, "out");
    net.produce(0, "in", &["a"]);
    let received = [B, C].map(|client| net.brokers[1].bodies_of(client));
    assert_eq!(received, [["a"], ["a"]]);
}

#[test]
fn a_reply_crosses_two_bridges_until_its_requester_leaves() {
    let mut net = Net::new(3);
    net.join_with(0, 1, far);
    net.join_with(1, 2, far);
    net.consume(2, "requests");
    net.brokers[0].subscribe(A, 1, "/temp-queue/r");
    let request = with_header(message("requests", "question"), "reply-to", "/temp-queue/r");
    net.brokers[0].send_with(A, request, |_| {});
    net.run();
    let request = net.brokers[2].delivered().remove(0);
    let reply_to = crate::header::header(&request.message, "reply-to").unwrap();
    net.produce(2, reply_to, &["answer"]);
    assert_eq!(net.brokers[0].bodies(), ["answer"]);
    net.brokers[0].step(A, Command::Disconnect);
    net.run();
    for broker in &net.brokers {
        assert_eq!(broker.broker.temporary_targets(DestinationKind::Queue), []);
    }
}

#[test]
fn a_reply_waits_for_a_bridge_that_returns_soon() {
    for (outage_ms, expected) in [(10_000, &["answer"][..]), (40_000, &[])] {
        let mut net = Net::new(2);
        net.tick(1_000);
        net.tick(60_000);
        let link = net.join(1, 0);
        let (address, receipt) = ("temp-queue://r".to_owned(), None);
        net.brokers[0].step(B, Command::Create { address, receipt });
        net.consume(0, "temp-queue://r");
        net.cut(link);
        net.produce(1, "temp-queue://r", &["answer"]);
        net.tick(outage_ms);
        net.join(1, 0);
        assert_eq!(net.brokers[0].bodies(), expected);
    }
}

#[test]
fn messages_return_only_with_replay_and_are_no_duplicates() {
    for (replays, is_numbered) in [(false, true), (true, true), (true, false)] {
        let settings = Settings {
            replay_when_no_consumers: Some(replays),
            ..Settings::default()
        };
        let mut net = Net::of(vec![limited(&settings); 2]);
        net.is_numbered = is_numbered;
        net.join_with(0, 1, |options| options.duplex = true);
        net.produce(0, "q", &["a"]);
        for round in 0..200 {
            let broker = (round + 1) % 2;
            net.consume(broker, "q");
            let expected = usize::from(replays || broker == 1);
            assert_eq!(
                net.brokers[broker].bodies().len(),
                expected,
                "round {round}"
            );
            net.brokers[broker].unsubscribe(B, 1);
            net.run();
        }
    }
}

#[test]
fn a_bridge_needs_the_rights_of_a_consumer_and_of_a_producer() {
    let limits = |lines: &[&str]| Limits {
        permissions: rules(lines),
        ..Limits::default()
    };
    let advisories = "topic:ActiveMQ.Advisory.> bridge - -";
    let mut net = Net::of(vec![
        limits(&["queue:> - app app,bridge", "queue:out.> bridge - -"]),
        limits(&[
            "queue:> app - app,bridge",
            "queue:*.in - bridge -",
            advisories,
        ]),
    ]);
    for (broker, client) in [(0, A), (1, B)] {
        let principal = Some(user("app", &[]));
        net.brokers[broker].step(client, Command::SetPrincipal(principal));
    }
    net.peer.principal = Some(user("bridge", &[]));
    net.join(0, 1);
    net.consume(1, "/queue/>");
    for queue in ["out.in", "out.other", "secret.in"] {
        net.produce(0, queue, &[queue]);
    }
    assert_eq!(net.brokers[1].bodies(), ["out.in"]);
    assert_eq!(net.brokers[0].depth("secret.in"), 1);
    assert_eq!(net.peer_of(0).blocked[0].destination, "queue://out.other");

    let revoked = Command::SetPrincipal(Some(user("nobody", &[])));
    net.brokers[0].step(ConnectionId(100), revoked);
    net.produce(0, "out.in", &["late"]);
    assert_eq!(net.brokers[1].bodies(), NOTHING);
}

#[test]
fn another_user_cannot_speak_for_a_broker_that_has_subscriptions_here() {
    let limits = Limits {
        permissions: rules(&["topic:> * * *"]),
        ..Limits::default()
    };
    let mut net = Net::of(vec![limits, Limits::default()]);
    net.peer.principal = Some(user("bridge", &[]));
    let link = net.join_with(1, 0, far);
    subscribe_durably(&mut net, 1, "/topic/t");
    net.cut(link);
    delete_durable(&mut net, 1);
    for (name, left) in [("intruder", 1), ("bridge", 0)] {
        net.peer.principal = Some(user(name, &[]));
        let link = net.join_with(1, 0, far);
        assert_eq!(durables(&net, 0), left);
        net.cut(link);
    }
}

#[test]
fn a_duplicate_name_is_reported_and_does_not_stop_forwarding() {
    let mut net = Net::new(2);
    net.brokers[1].broker.limits.identity.as_mut().unwrap().name = "broker1".to_owned();
    net.join(0, 1);
    let name = "broker1".to_owned();
    assert_eq!(
        net.brokers[0].notes,
        [Note::Bridge(BridgeNote::DuplicateName { name })]
    );
    assert!(net.peer_of(0).has_duplicate_name);
    net.consume(1, "q");
    net.produce(0, "q", &["a"]);
    net.produce(1, "q", &["b"]);
    let [a, b] = &net.brokers[1].delivered()[..] else {
        panic!("two messages are delivered");
    };
    assert_ne!(a.message.id, b.message.id);
}

#[test]
fn the_selector_of_a_durable_subscription_applies_once_the_list_is_complete() {
    let mut net = Net::new(2);
    net.brokers[1].connect_durable("/topic/t");
    net.brokers[1].unsubscribe(D, 1);
    net.brokers[1].subscribe_with(D, 1, "/topic/t", |it| {
        it.durable = Some("d".to_owned());
        it.selector = Some("color = 'red'".to_owned());
    });
    net.join(0, 1);
    for color in ["blue", "red"] {
        let sent = with_header(message("/topic/t", color), "color", color);
        net.brokers[0].send_with(A, sent, |_| {});
    }
    net.run();
    assert_eq!(net.brokers[1].bodies(), ["red"]);
    assert_eq!(net.peer_of(0).forwarded, 1);
}
