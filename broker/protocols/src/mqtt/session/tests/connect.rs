//! CONNECT, DISCONNECT, keep-alive and invalid packets.

use replicamq_core::mqtt::NEVER_EXPIRES;

use super::*;
use crate::session::{Denied, Login};

fn client_id(wire: &Wire) -> String {
    let Some(Command::Connect { client_id, .. }) = wire.commands.first() else {
        panic!("{:?}", wire.commands);
    };
    client_id.clone().unwrap()
}

#[test]
fn connack_follows_both_receipts_and_reports_a_present_session() {
    for (level, connack) in [
        (3, &b"\x20\x02\x00\x00"[..]),
        (4, b"\x20\x02\x01\x00"),
        (
            5,
            b"\x20\x0e\x01\x00\x0b\x21\x20\x00\x22\x04\x00\x27\x01\x00\x00\x00",
        ),
    ] {
        let mut wire = Wire::new();
        for byte in connect(level, 0, &[], &string("c")) {
            wire.send(&[byte]);
        }
        assert_eq!(wire.session.protocol(), "mqtt");
        let first = wire.commands.remove(0);
        wire.accept(true, &[]);
        wire.expect(&[]);
        wire.commands.push(first);
        wire.confirm_all();
        wire.expect(&[connack]);
        assert_eq!(wire.steps(), [Step::Start { credit: 256 }]);
    }
}

#[test]
fn the_flags_and_properties_of_connect_reach_the_core() {
    let will = [
        string("c"),
        block(b"\x18\0\0\0\x05"),
        string("a/b"),
        string("gone"),
    ];
    let login = [string("shop"), string("secret")];
    let mut wire = Wire::new();
    let payload = [will.concat(), login.concat()].concat();
    wire.send(&connect(5, 0xee, b"\x11\0\0\0\x3c", &payload));
    assert_eq!(
        wire.session.login(),
        Some(Login::new(Some("shop"), Some("secret")))
    );
    let [Step::Open(open)] = &wire.steps()[..] else {
        panic!("{:?}", wire.commands);
    };
    assert_eq!((open.clean_start, open.expiry_s), (true, 60));
    let will = open.will.as_ref().unwrap();
    let fields = will.message.mqtt.as_ref().unwrap();
    assert_eq!((fields.qos, fields.retain, will.delay_s), (1, true, 5));
    assert_eq!(will.message.body, "gone");
    for (flags, expiry_s) in [(2, 0), (0, NEVER_EXPIRES)] {
        let mut wire = Wire::new();
        wire.send(&connect(4, flags, &[], &string("c")));
        assert_eq!(wire.session.login(), Some(Login::new(None, None)));
        assert!(matches!(&wire.steps()[..], [Step::Open(open)] if open.expiry_s == expiry_s));
    }
}

#[test]
fn an_empty_client_id_gets_a_unique_one() {
    let ids = [(); 2].map(|()| {
        let mut wire = Wire::new();
        wire.send(&connect(5, 0, &[], &string("")));
        let id = client_id(&wire);
        wire.accept(false, &[]);
        assert!(
            wire.reply()
                .1
                .ends_with(&[&[0x12], &string(&id)[..]].concat())
        );
        id
    });
    let [one, other] = ids;
    assert_ne!(one, other);
}

#[test]
fn an_invalid_connect_reaches_no_core() {
    let c = string("c");
    let will = |topic| [string("c"), block(&[]), string(topic), string("")].concat();
    for (bytes, code) in [
        (connect(6, 2, &[], &c), Some(1)),
        (connect(3, 2, &[], &string("")), Some(2)),
        (connect(4, 0, &[], &string("")), Some(2)),
        (connect(4, 3, &[], &c), None),
        (connect(4, 0x42, &[], &[&c[..], &c].concat()), None),
        (connect(4, 0x82, &[], &c), None),
        (connect(4, 2, &[], b"\0\x01c\0"), None),
        (connect(5, 3, &[], &c), Some(0x81)),
        (connect(5, 0x0a, &[], &c), Some(0x81)),
        (connect(5, 0x22, &[], &c), Some(0x81)),
        (connect(5, 0x1e, &[], &will("a")), Some(0x81)),
        (connect(5, 0x06, &[], &will("a/#")), Some(0x90)),
        (connect(5, 2, &[], b"\0\x01\0"), Some(0x81)),
        (connect(5, 2, &[], b"\0\x03\xed\xa0\x80"), Some(0x81)),
        (connect(5, 2, b"\x23\0\x01", &c), Some(0x81)),
        (connect(5, 2, b"\x21\0\0", &c), Some(0x82)),
        (connect(5, 2, b"\x27\0\0\0\0", &c), Some(0x82)),
        (connect(5, 2, b"\x17\x02", &c), Some(0x82)),
        (connect(5, 2, b"\x17\x01\x17\x01", &c), Some(0x82)),
        (connect(5, 2, b"\x16\0\0", &c), Some(0x82)),
        (connect(5, 2, b"\x15\0\x01x", &c), Some(0x8c)),
        (b"\x10\xff\xff\x7f\0\x04MQTT".to_vec(), None),
    ] {
        let mut wire = Wire::new();
        wire.send(&bytes);
        assert_eq!(wire.closed_with(), code, "{bytes:x?}");
        assert_eq!(wire.commands, []);
        assert!(wire.session.fault().is_some());
    }
}

#[test]
fn mqtt_3_1_may_omit_the_user_name_and_repeat_packets_with_dup() {
    let mut wire = Wire::new();
    wire.send(&connect(3, 0xc2, &[], &string("c")));
    wire.accept(false, &[]);
    wire.send(b"\x6a\x02\0\x07");
    assert_eq!(wire.steps().last(), Some(&Step::Release(7)));
}

#[test]
fn a_refused_login_has_the_code_of_its_version() {
    let user = "shop".to_owned();
    for (denied, codes) in [
        (Denied::Anonymous, [5, 0x87]),
        (Denied::Unknown { user }, [4, 0x86]),
        (Denied::Throttled(3), [3, 0x9f]),
        (Denied::Unavailable("no LDAP".to_owned()), [3, 0x88]),
    ] {
        for (level, code) in [4, 5].into_iter().zip(codes) {
            let mut wire = Wire::new();
            wire.send(&connect(level, 2, &[], &string("c")));
            wire.session.deny(denied.clone(), &mut wire.out);
            assert_eq!(wire.closed_with(), Some(code));
        }
    }
}

// MQTT-3.1.4-6
#[test]
fn pipelined_packets_wait_for_connack_and_are_dropped_after_a_refusal() {
    let publish = packet(0x30, &[&string("a"), b"x"]);
    let bytes = [connect(4, 2, &[], &string("c")), publish].concat();
    let mut wire = Wire::new();
    wire.send(&bytes);
    assert_eq!((wire.flow, wire.messages().len()), (Flow::Wait, 0));
    wire.accept(false, &[]);
    assert_eq!(wire.messages().len(), 1);

    let mut wire = Wire::new();
    wire.send(&bytes);
    let [connect, open] = wire.receipts_of();
    wire.confirm(connect);
    wire.refuse(open, denied());
    assert_eq!(wire.closed_with(), Some(5));
    assert_eq!(wire.commands, []);
}

#[test]
fn an_invalid_packet_ends_the_connection_and_keeps_the_will() {
    for (bytes, code) in [
        (&b"\x10\x00"[..], 0x82),
        (b"\x00\x00", 0x81),
        (b"\x20\x02\0\0", 0x82),
        (b"\xd0\x00", 0x82),
        (b"\xf0\x00", 0x82),
        (b"\xc1\x00", 0x81),
        (b"\xc0\x01\0", 0x81),
        (b"\xe2\x00", 0x81),
        (b"\x60\x02\0\x01", 0x81),
        (b"\x80\x07\0\x01\0\0\x01a\0", 0x81),
        (b"\x40\x02\0\0", 0x82),
        (b"\x36\x06\0\x01a\0\x01\0", 0x81),
        (b"\x38\x04\0\x01a\0", 0x81),
        (b"\x32\x06\0\x01a\0\0\0", 0x82),
        (b"\x30\x04\0\x05a\0", 0x81),
        (b"\x30\x04\0\x01#\0", 0x90),
        (b"\x30\x06\0\x01a\x02\x0b\x01", 0x82),
        (b"\x30\xff\xff\xff\xff\x01", 0x81),
        (b"\x30\xff\xff\xff\x7f", 0x95),
        (b"\x82\xff\xff\x7f", 0x95),
        (b"\x82\x03\0\x01\0", 0x82),
        (b"\xa2\x03\0\x01\0", 0x82),
        (b"\x82\x07\0\x01\0\0\x01a\x03", 0x82),
        (b"\x82\x07\0\x01\0\0\x01a\x30", 0x82),
        (b"\x82\x07\0\x01\0\0\x01a\x40", 0x81),
        (b"\x82\x09\0\x01\x02\x0b\0\0\x01a\0", 0x82),
        (b"\x82\x10\0\x01\0\0\x0a$share/g/a\x04", 0x82),
        (b"\xe0\x07\0\x05\x11\0\0\0\x01", 0x82),
    ] {
        let mut wire = Wire::connected(5, &[]);
        wire.send(bytes);
        assert_eq!(wire.closed_with(), Some(code), "{bytes:x?}");
        assert_eq!(wire.commands, []);
    }
    let mut wire = Wire::connected(4, &[]);
    wire.send(b"\x40\x03\0\x01\0");
    assert_eq!(wire.closed_with(), None);
}

// MQTT-3.14.4-3
#[test]
fn only_a_normal_disconnect_deletes_the_will() {
    for (bytes, keeps_will, expiry_s) in [
        (&b"\xe0\x00"[..], false, None),
        (b"\xe0\x01\x04", true, None),
        (b"\xe0\x01\x80", true, None),
        (b"\xe0\x07\0\x05\x11\0\0\0\x09", false, Some(9)),
    ] {
        let mut wire = Wire::connected(5, b"\x11\0\0\0\x01");
        wire.send(&[bytes, b"\xc0\0"].concat());
        let close = Step::Close {
            keeps_will,
            expiry_s,
        };
        assert_eq!((wire.steps(), wire.flow), (vec![close], Flow::Wait));
        wire.confirm_all();
        assert_eq!((wire.closed_with(), wire.session.fault()), (None, None));
    }
}

// MQTT-3.1.4-3
#[test]
fn a_takeover_is_reported_to_mqtt_5() {
    for (level, code) in [(4, None), (5, Some(0x8e))] {
        let mut wire = Wire::connected(level, &[]);
        wire.effect(&Effect::Replaced {
            connection: CONNECTION,
        });
        assert_eq!(wire.closed_with(), code);
    }
}

// MQTT-3.1.2-22
#[test]
fn a_client_is_gone_after_one_and_a_half_keep_alive_periods() {
    let mut wire = Wire::connected(5, &[]);
    wire.tick(14_999);
    wire.send(b"\xc0\0");
    wire.expect(&[b"\xd0\0"]);
    assert_eq!(wire.session.deadline(), Some(29_999));
    wire.tick(29_999);
    assert_eq!(wire.closed_with(), Some(0x8d));
}

#[test]
fn the_default_keep_alive_applies_to_a_client_without_one() {
    let bytes = packet(0x10, &[&string("MQTT"), b"\x05\x02\0\0\0", &string("c")]);
    for (default_ms, deadline) in [(0, None), (2_000, Some(3_000))] {
        let mut config = SessionConfig::default();
        config.mqtt.default_keep_alive_ms = default_ms;
        let mut wire = Wire::with(config);
        wire.send(&bytes);
        wire.accept(false, &[]);
        assert_eq!(wire.reply().1.ends_with(b"\x13\0\x02"), default_ms > 0);
        assert_eq!(wire.session.deadline(), deadline);
    }
}

#[test]
fn an_incomplete_connect_times_out() {
    let mut wire = Wire::new();
    wire.send(b"\x10\x20\0\x04MQTT");
    wire.tick(30_000);
    assert_eq!(wire.closed_with(), None);
}

#[test]
fn an_idle_session_is_small() {
    assert!(size_of::<crate::mqtt::Session>() < 1_024);
}

#[test]
fn the_connector_sets_the_window_of_a_client_without_a_receive_maximum() {
    for (window, level, properties, credit) in [
        (2_000, 4, &b""[..], 2_000),
        (2_000, 5, b"", 2_000),
        (2_000, 5, b"\x21\0\x0a", 10),
        (2_000, 5, b"\x21\xff\xff", 4_096),
        (32_766, 5, b"\x21\xff\xff", 16_000),
    ] {
        let mut config = SessionConfig::default();
        config.mqtt.window = window;
        let mut wire = Wire::with(config);
        wire.send(&connect(level, 2, properties, &string("c")));
        wire.accept(false, &[]);
        assert_eq!(wire.steps().last(), Some(&Step::Start { credit }));
    }
}
