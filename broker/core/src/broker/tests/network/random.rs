//! Random clients, operators and failures in a network of three. Whatever happens, no state is left
//! once the clients have gone.

use proptest::prelude::*;

use super::net::Net;
use crate::broker::tests::harness::*;
use crate::{Command, Settings};

const ADDRESSES: [&str; 10] = [
    "/queue/a.x",
    "/queue/b",
    "/topic/a.x",
    "/topic/VirtualTopic.v",
    "/queue/Consumer.c.VirtualTopic.v",
    "temp-queue://t",
    "temp-topic://t",
    "/queue/a.>",
    "/topic/>",
    "queue://b,topic://a.*",
];

fn act(net: &mut Net, (action, broker, address, bits): (u8, usize, usize, u8)) {
    let (own, address) = (&mut net.brokers[broker], ADDRESSES[address]);
    let bit = |index: u8| bits >> index & 1 == 1;
    let (name, receipt) = ("d".to_owned(), None);
    match action {
        0..=2 => {
            let make = if bit(0) { message } else { volatile };
            let sent = with_header(make(address, "x"), "reply-to", "temp-queue://t");
            own.send_with(A, sent, |send| {
                send.message.expires_ms = u64::from(bit(1)) * 5_000;
            });
        }
        3 | 4 => {
            own.subscribe_with(B, (bits % 3).into(), address, |it| {
                it.selector = bit(2).then(|| "n = 1".to_owned());
                it.exclusive = bit(3);
            });
        }
        5 => own.unsubscribe(B, (bits % 3).into()),
        6 => own.connect_durable(address),
        7 if bit(0) => own.step(D, Command::Disconnect),
        7 => {
            own.unsubscribe(D, 1);
            own.step(D, Command::DeleteDurable { name, receipt });
        }
        8 => {
            let address = address.to_owned();
            let create = Command::Create {
                address: address.clone(),
                receipt,
            };
            own.step(
                B,
                if bit(0) {
                    create
                } else {
                    Command::Delete { address, receipt }
                },
            );
        }
        9 => {
            for delivery in own.delivered() {
                own.accept(&delivery);
            }
        }
        10 | 11 => own.run(),
        12 | 13 => _ = net.carry(),
        14 => net.tick([500, 40_000, 700_000][usize::from(bits % 3)]),
        15 | 16 => {
            net.join_with(broker, (broker + 1 + usize::from(bit(0))) % 3, |options| {
                (options.duplex, options.conduit_subscriptions) = (bit(1), bit(2));
                options.suppress_duplicate_queue_subscriptions = bit(3);
                (options.message_ttl, options.consumer_ttl) = (Some(3), Some(3));
                options
                    .static_destinations
                    .extend(bit(4).then(|| "topic://a.>".to_owned()));
                options.prefetch = 2;
            });
        }
        17 if !net.links.is_empty() => net.cut(usize::from(bits) % net.links.len()),
        18 => _ = net.release(broker, &format!("broker{}", bits % 3 + 1)),
        _ => net.fail_over(broker),
    }
}

proptest! {
    #[test]
    fn nothing_is_left_when_the_clients_and_bridges_have_gone(
        is_numbered: bool,
        steps in prop::collection::vec((0..20_u8, 0..3_usize, 0..ADDRESSES.len(), any::<u8>()), 0..120),
    ) {
        let settings = Settings {
            replay_when_no_consumers: Some(true),
            queue_messages_max: Some(3),
            send_fail_if_no_space: Some(true),
            ..Settings::default()
        };
        let mut net = Net::of(vec![limited(&settings); 3]);
        net.is_numbered = is_numbered;
        for step in steps {
            act(&mut net, step);
        }
        for link in 0..net.links.len() {
            net.cut(link);
        }
        for broker in 0..3 {
            for client in [A, B, D] {
                net.brokers[broker].step(client, Command::Disconnect);
            }
            for peer in 1..=3 {
                drop(net.release(broker, &format!("broker{peer}")));
            }
        }
        net.tick(40_000);
        for harness in &net.brokers {
            let (broker, network) = (&harness.broker, &harness.broker.network);
            prop_assert_eq!((network.streams.len(), network.demands.all.len(), network.bytes), (0, 0, 0));
            prop_assert!(network.held.is_empty() && network.lingering.is_empty());
            prop_assert_eq!((broker.clients.subscriptions.len(), broker.memory.outstanding), (0, 0));
            prop_assert!(broker.durables.by_name.keys().all(|(client, _)| client == "d"));
            prop_assert!(broker.feeds.iter().all(|(_, feed)| feed.in_flight == 0));
        }
    }
}
