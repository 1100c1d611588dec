//! Network bridges: two sessions with each other, and one with the frames that ActiveMQ sends.
#![expect(
    clippy::indexing_slicing,
    reason = "the two ends are indexed by 0 and 1"
)]

use proptest::prelude::*;
use replicamq_core::network::{
    BridgeCommand, BridgeEvent, BridgeOptions, Demand, DemandId, TransferNumbers,
};

use super::*;
use crate::openwire::session::bridge::properties;
use crate::openwire::{BrokerId, BrokerInfo, ExceptionResponse, Throwable};
use crate::session::Denied;

fn dialer(broker_id: &str, options: BridgeOptions) -> Talk {
    let mut config = SessionConfig::default();
    "front".clone_into(&mut config.openwire.broker_name);
    broker_id.clone_into(&mut config.openwire.broker_id);
    let login = Login::new(Some("bridge"), Some("secret"));
    let dial = Dial {
        options,
        remote_login: login.clone(),
        local_login: login,
    };
    Talk {
        session: Session::dial(Arc::new(config), dial, START_MS),
        ..Talk::fresh()
    }
}

/// A dialing and an accepting session, with cores that accept every login.
struct Pair {
    ends: [Talk; 2],
    heard: [Vec<BridgeCommand>; 2],
}

impl Pair {
    fn new(dialer: Talk) -> Self {
        let mut pair = Self {
            ends: [dialer, Talk::fresh()],
            heard: Default::default(),
        };
        pair.run();
        pair
    }

    fn run(&mut self) {
        for side in [0, 1].repeat(10) {
            let bytes = self.ends[1 - side].out.write.split();
            let end = &mut self.ends[side];
            end.input.extend_from_slice(&bytes);
            end.receive();
            for command in std::mem::take(&mut end.out.commands) {
                match command {
                    Command::Connect { receipt, peer, .. } => {
                        assert_eq!(peer.kind, replicamq_core::ClientKind::Bridge);
                        end.receipt(receipt.0);
                    }
                    Command::Bridge(command) => {
                        if let BridgeCommand::Open { receipt, .. } = *command {
                            end.receipt(receipt.0);
                        }
                        self.heard[side].push(*command);
                    }
                    other => panic!("{other:?}"),
                }
            }
        }
    }

    /// The command that the other core receives for an event.
    fn pass(&mut self, from: usize, event: BridgeEvent) -> BridgeCommand {
        self.heard = Default::default();
        self.ends[from].effect(&Effect::Bridge {
            connection: Socket(1),
            event: Box::new(event),
        });
        self.run();
        self.heard[1 - from].pop().unwrap()
    }
}

fn duplex() -> BridgeOptions {
    BridgeOptions {
        duplex: true,
        message_ttl: None,
        excluded_destinations: vec!["queue://a.>".to_owned(), "topic://größe".to_owned()],
        ..BridgeOptions::default()
    }
}

#[test]
fn both_ends_open_the_bridge_with_the_options_of_the_dialer() {
    for (options, watches) in [(BridgeOptions::default(), [0, 1]), (duplex(), [1, 1])] {
        let pair = Pair::new(dialer("ID:front", options.clone()));
        for (side, name) in [(0, "shop"), (1, "front")] {
            let [BridgeCommand::Open { bridge, .. }, rest @ ..] = &pair.heard[side][..] else {
                panic!("{:?}", pair.heard);
            };
            assert_eq!(
                (&*bridge.remote.name, bridge.remote.is_replicamq),
                (name, true)
            );
            assert_eq!((&bridge.options, bridge.is_dialer), (&options, side == 0));
            assert_eq!(rest, vec![BridgeCommand::Watch; watches[side]]);
        }
    }
}

#[test]
fn a_silent_replicamq_is_given_up_after_three_seconds() {
    for mut end in Pair::new(dialer("ID:front", duplex())).ends {
        while let Some(deadline_ms) = end.session.deadline() {
            end.tick(deadline_ms);
        }
        assert!(
            end.fault()
                .contains("no data or heartbeat received for 300")
        );
    }
}

#[test]
fn an_explicit_inactivity_duration_applies_to_both_ends() {
    let mut talk = dialer("ID:front", duplex());
    Arc::make_mut(&mut talk.session.config)
        .openwire
        .bridge_inactivity_ms = Some(0);
    assert_eq!(
        Pair::new(talk).ends.map(|end| end.session.deadline()),
        [None, None]
    );
}

#[test]
fn only_the_expected_broker_gets_a_login() {
    for (expected, is_closing) in [("ID:broker-1-7", false), ("ID:other", true)] {
        let mut talk = dialer("ID:front", duplex());
        let config = Arc::make_mut(&mut talk.session.config);
        config.openwire.expected_broker_id = Some(expected.to_owned());
        let pair = Pair::new(talk);
        assert_eq!(pair.ends[0].session.is_closing(), is_closing);
        assert_eq!(pair.heard.map(|heard| heard.is_empty()), [is_closing; 2]);
    }
}

#[test]
fn a_bridge_to_the_own_broker_ends_before_any_login() {
    let mut pair = Pair::new(dialer("ID:broker-1-7", duplex()));
    assert_eq!(
        pair.ends[0].session.bridge_state(),
        Some(&BridgeState::OwnBroker)
    );
    assert!(pair.ends[0].session.is_closing());
    assert_eq!(
        pair.ends.each_mut().map(|end| end.session.login()),
        [None, None]
    );
}

#[test]
fn every_kind_of_demand_survives_the_wire() {
    let mut pair = Pair::new(dialer("ID:front", duplex()));
    let temporary = "/remote-temp-queue/ID:c:1";
    let durable = DemandId::Durable {
        client_id: "c".to_owned(),
        name: "d".to_owned(),
    };
    for (id, destination) in [
        (DemandId::Consumer("ID:c:1:2".to_owned()), "/queue/a?b"),
        (
            DemandId::Consumer("ID:c:1:3".to_owned()),
            "queue://a.>,topic://b",
        ),
        (durable, "/topic/t"),
        (DemandId::Temporary(temporary.to_owned()), temporary),
    ] {
        let is_consumer = !matches!(id, DemandId::Temporary(_));
        let demand = Demand {
            id: id.clone(),
            origin: is_consumer.then(|| "ID:o:1:1".to_owned()),
            destination: destination.to_owned(),
            selector: is_consumer.then(|| "a = 1".to_owned()),
            priority: if is_consumer { -5 } else { 0 },
            is_retroactive: is_consumer,
            path: vec!["x".to_owned(), "y".to_owned()],
        };
        for from in [0, 1] {
            let added = pair.pass(from, BridgeEvent::Added(demand.clone()));
            assert_eq!(added, BridgeCommand::Added(demand.clone()));
            let removed = pair.pass(from, BridgeEvent::Removed(demand.clone()));
            assert_eq!(removed, BridgeCommand::Removed(id.clone()));
        }
    }
    assert_eq!(
        pair.pass(1, BridgeEvent::Synchronized),
        BridgeCommand::Synchronized
    );
}

#[test]
fn a_forwarded_message_keeps_its_id_and_is_answered_by_number() {
    let mut pair = Pair::new(dialer("ID:front", duplex()));
    for (number, is_accepted) in [(7, true), (8, false)] {
        let message = Arc::new(store::Message {
            id: "chosen".to_owned(),
            destination: "/queue/q?x".to_owned(),
            format: Format::Stomp.into(),
            broker_path: vec!["ID:first".to_owned()],
            ..store::Message::default()
        });
        let (previous, floor) = (5, 3);
        let sent = TransferNumbers {
            number,
            previous,
            floor,
        };
        let command = pair.pass(
            0,
            BridgeEvent::Forward {
                message,
                numbers: sent,
            },
        );
        let BridgeCommand::Receive {
            message,
            numbers,
            receipt: Some(receipt),
        } = command
        else {
            panic!("{command:?}");
        };
        assert_eq!(
            (&*message.id, &*message.destination),
            ("chosen", "/queue/q?x")
        );
        assert_eq!(message.broker_path, ["ID:first", "ID:front"]);
        assert_eq!(numbers, Some(sent));
        let reason = "full".to_owned();
        let expected = if is_accepted {
            pair.ends[1].receipt(receipt.0);
            BridgeCommand::Confirmed(number)
        } else {
            pair.ends[1].refused(
                Some(receipt.0),
                Refusal::Unfit {
                    reason: reason.clone(),
                },
            );
            BridgeCommand::Refused { number, reason }
        };
        pair.run();
        assert_eq!(pair.heard[0], [expected]);
    }
}

fn activemq(is_dialer: bool) -> BrokerInfo {
    BrokerInfo {
        broker_id: Some(BrokerId {
            // The id of an ActiveMQ broker begins with the name of its host.
            value: "ID:replicamq-40123-1700000000000-0:1".into(),
        }),
        network_connection: is_dialer,
        ..BrokerInfo::default()
    }
}

#[test]
fn a_denied_bridge_is_told_why_and_closed() {
    let mut talk = Talk::fresh().greeted(offer());
    talk.says(activemq(true));
    talk.says(introduction(None));
    talk.session.deny(&Denied::Anonymous, &mut talk.out);
    assert!(talk.gets()[0].contains("requires a user name"));
    assert!(talk.fault().contains("this broker refused the bridge"));
}

#[test]
fn the_refusal_of_a_remote_broker_is_one_line() {
    let mut talk = dialer("ID:front", BridgeOptions::default());
    talk.says(offer().info());
    talk.encoder.agree(&offer().agree(talk.session.terms()));
    talk.says(activemq(false));
    talk.receipt(0);
    talk.says(ExceptionResponse {
        exception: Some(Box::new(Throwable::new(
            "SecurityException",
            "wrong\npassword",
        ))),
        ..ExceptionResponse::default()
    });
    assert_eq!(
        talk.fault(),
        "the remote broker refused the bridge: wrong password"
    );
}

#[test]
fn a_silent_port_is_given_up() {
    let mut talk = dialer("ID:front", BridgeOptions::default());
    talk.receive();
    talk.tick(talk.session.deadline().unwrap());
    assert!(talk.fault().contains("handshake within 5000 ms"));
}

#[test]
fn the_properties_of_an_activemq_connector_are_read() {
    let text = "#\n#Sat Dec 26 07:00:00 UTC 2026\nname=to\\=b\nmessageTTL=-1\nconsumerTTL=3\nprefetchSize=0\n\
        conduitSubscriptions=false\ndynamicOnly=perhaps\nexcludedDestinations=[queue\\://a.>, topic\\://gr\\u00F6\\u00DFe]\n";
    let expected = BridgeOptions {
        name: "to=b".to_owned(),
        consumer_ttl: Some(3),
        prefetch: 1,
        conduit_subscriptions: false,
        ..duplex()
    };
    assert_eq!(properties::options(text, true), expected);
}

proptest! {
    #[test]
    fn options_survive_as_properties(
        name in "\\PC{1,12}",
        ttl: Option<u32>,
        prefetch in 1..32_768_u32,
        flags: [bool; 3],
        list in prop::collection::vec("(queue|topic)://[a-zß=:#\\[\\]\\\\*>]{1,6}", 0..3),
    ) {
        let [duplex, static_bridge, temporary_destinations] = flags;
        let options = BridgeOptions {
            name, duplex, static_bridge, temporary_destinations, prefetch,
            consumer_ttl: ttl,
            static_destinations: list,
            ..BridgeOptions::default()
        };
        let text = properties::text(&options, "b", &Login::new(Some("u"), Some("secret")));
        prop_assert_eq!(text.contains("secret"), duplex);
        prop_assert_eq!(properties::options(&text, duplex), options);
    }

    #[test]
    fn any_properties_give_a_usable_prefetch(text in "(prefetchSize|[=:\\\\\n u#0-9-]|\\PC){0,30}") {
        prop_assert!(properties::options(&text, false).prefetch > 0);
    }
}
