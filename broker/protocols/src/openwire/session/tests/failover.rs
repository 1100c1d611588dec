//! The commands that a `failover:` client receives before and after it loses its master.

use bytes::BufMut;

use super::*;
use crate::openwire::{ProducerId, ProducerInfo, WireFormatInfo};

fn replicated() -> Talk {
    let mut config = SessionConfig::default();
    config.openwire.failover_inactivity_ms = Some(1_500);
    Talk::configured(config)
}

/// The inactivity duration and the initial delay that a client with this duration ends up with.
fn negotiated(mut talk: Talk, silence_ms: u64) -> (u64, u64) {
    let offer = Terms {
        silence_ms,
        ..offer()
    };
    talk.says(offer.info());
    let Ok(Some(Structure::WireFormatInfo(info))) = talk.decoder.decode(&mut talk.out.write) else {
        panic!("the broker answers with its own terms");
    };
    let agreed = offer.agree(Terms::of(&info).unwrap());
    (agreed.silence_ms, agreed.silence_after_ms)
}

#[test]
fn only_a_replicated_broker_shortens_the_default_inactivity_duration() {
    assert_eq!(negotiated(replicated(), 30_000), (1_500, 1_500));
    assert_eq!(negotiated(Talk::fresh(), 30_000), (30_000, 10_000));
    for chosen_ms in [0, 500, 20_000] {
        assert_eq!(negotiated(replicated(), chosen_ms), (chosen_ms, 10_000));
    }
}

#[test]
fn a_short_announced_duration_does_not_shorten_the_tolerated_silence() {
    let mut talk = replicated().connect();
    while talk.now_ms < START_MS + 60_000 {
        let due_ms = talk.session.deadline().unwrap();
        assert!(due_ms - talk.now_ms <= 750);
        talk.tick(due_ms);
        assert_eq!(talk.gets(), ["KeepAliveInfo"]);
    }
    while !talk.session.is_closing() {
        talk.tick(talk.session.deadline().unwrap());
    }
    assert_eq!(talk.now_ms, START_MS + 70_000);
}

/// The greeting of a client library with this name and version.
pub(super) fn greeting(name: &str, version: &str) -> WireFormatInfo {
    let mut properties = BytesMut::new();
    properties.put_u32(2);
    for (key, value) in [("ProviderName", name), ("ProviderVersion", version)] {
        properties.put_u16(key.len().try_into().unwrap());
        properties.put_slice(key.as_bytes());
        properties.put_u8(9);
        properties.put_u16(value.len().try_into().unwrap());
        properties.put_slice(value.as_bytes());
    }
    WireFormatInfo {
        marshalled_properties: Some(properties.freeze()),
        ..offer().info()
    }
}

#[test]
fn the_server_list_does_not_lead_back_to_this_node_first() {
    let (others, own) = ("tcp://a:1,tcp://z:1", "tcp://broker-1:61616");
    for (name, version, failover_reconnect, lists_own) in [
        ("ActiveMQ", "5.17.2", false, false),
        ("ActiveMQ", "6.1.0", false, false),
        ("ActiveMQ", "5.17.2", true, true),
        ("ActiveMQ", "5.15.3", false, true),
        ("ActiveMQ", "unknown", false, true),
        ("Other", "7.0.0", false, true),
    ] {
        let mut talk = Talk::fresh();
        talk.says(greeting(name, version));
        talk.gets();
        let all = format!("tcp://a:1,{own},tcp://z:1");
        talk.session.addresses(&all, START_MS, &mut talk.out.write);
        talk.says(ConnectionInfo {
            manageable: true,
            failover_reconnect,
            ..introduction(None)
        });
        talk.receipt(0);
        let list = if lists_own {
            format!("{others},{own}")
        } else {
            others.to_owned()
        };
        let expected = format!(r#"ConnectionControl {{ connected_brokers: "{list}" }}"#);
        assert_eq!(talk.gets().first(), Some(&expected), "{name} {version}");
    }
}

#[test]
fn a_restored_producer_gets_its_window_back() {
    for (failover_reconnect, window_size, credits) in
        [(true, 65_536, 1), (true, 0, 0), (false, 65_536, 0)]
    {
        let mut talk = Talk::fresh().greeted(offer());
        talk.says(ConnectionInfo {
            failover_reconnect,
            ..introduction(None)
        });
        talk.receipt(0);
        talk.gets();
        talk.says(ProducerInfo {
            producer_id: Some(ProducerId {
                connection_id: OWN.into(),
                session_id: 1,
                value: 2,
            }),
            window_size,
            ..ProducerInfo::default()
        });
        let frames = talk.gets();
        assert_eq!(frames.len(), credits, "{frames:?}");
        for frame in frames {
            assert!(frame.starts_with("ProducerAck") && frame.ends_with("size: 65536 }"));
        }
    }
}
