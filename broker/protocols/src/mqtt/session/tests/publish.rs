//! Publications of a client.

use replicamq_core::{BodyStep, CHUNK_BYTES, Peer};

use super::*;

fn publish(level: u8, qos: u8, packet_id: u8) -> Vec<u8> {
    let id: &[u8] = if qos > 0 { &[0, packet_id] } else { &[] };
    let properties: &[u8] = if level == 5 { &[0] } else { &[] };
    packet(0x30 | qos << 1, &[&string("a/b"), id, properties, b"x"])
}

// MQTT-4.6.0-2, MQTT-4.6.0-3
#[test]
fn acknowledgements_follow_the_receipts_in_the_order_of_the_publications() {
    let mut wire = Wire::connected(4, &[]);
    for (qos, packet_id) in [(1, 7), (0, 0), (2, 8), (1, 9)] {
        wire.send(&publish(4, qos, packet_id));
    }
    let persistent: Vec<bool> = wire.messages().iter().map(|it| it.persistent).collect();
    assert_eq!(persistent, [true, false, true, true]);
    let [first, second, third] = wire.receipts_of();
    wire.confirm(third);
    wire.confirm(second);
    wire.expect(&[]);
    wire.confirm(first);
    wire.expect(&[b"\x40\x02\0\x07", b"\x50\x02\0\x08", b"\x40\x02\0\x09"]);
}

#[test]
fn the_pubcomp_of_a_repeated_pubrel_waits_for_the_commit_of_the_first() {
    for (level, unknown) in [(4, &b"\x70\x02\0\x08"[..]), (5, b"\x70\x04\0\x08\x92\0")] {
        let mut wire = Wire::connected(level, &[]);
        wire.send(b"\x62\x02\0\x08\x62\x02\0\x08");
        assert_eq!(wire.steps(), [Step::Release(8), Step::Release(8)]);
        let [first, second] = wire.receipts_of();
        wire.refuse(second, Refusal::DeliveryUnknown);
        wire.expect(&[]);
        wire.confirm(first);
        wire.expect(&[b"\x70\x02\0\x08", unknown]);
    }
}

#[test]
fn mqtt_3_is_disconnected_at_a_refused_publication() {
    let mut wire = Wire::connected(4, &[]);
    wire.send(&[1, 2, 3].map(|id| publish(4, 1, id)).concat());
    let [first, second, third] = wire.receipts_of();
    wire.refuse(second, denied());
    wire.confirm(third);
    wire.confirm(first);
    wire.expect(&[b"\x40\x02\0\x01"]);
    assert!(wire.session.fault().unwrap().contains("not authorized"));
}

// MQTT-3.1.2-29, MQTT-3.4.2-2
#[test]
fn mqtt_5_gets_a_reason_code_and_if_possible_a_reason_string() {
    let text = string(&denied().to_string());
    let explained = block(&[&[0x1f], &text[..]].concat());
    for (properties, expected) in [
        (&b""[..], &explained[..]),
        (b"\x17\0", b"\0"),
        (b"\x27\0\0\0\x20", b"\0"),
    ] {
        let mut wire = Wire::connected(5, properties);
        wire.send(&publish(5, 2, 1));
        let [receipt] = wire.receipts_of();
        wire.refuse(receipt, denied());
        wire.expect(&[&packet(0x50, &[b"\0\x01\x87", expected])]);
        assert!(!wire.session.is_closing());
    }
}

#[test]
fn a_refused_qos_0_publication_is_logged() {
    let mut wire = Wire::connected(4, &[]);
    let address = "/topic/a".to_owned();
    wire.refuse(None, Refusal::DestinationUnknown { address });
    assert_eq!(wire.session.take_refusals().texts.len(), 1);
    assert!(!wire.session.is_closing());
}

#[test]
fn topic_aliases_are_resolved_and_replaced() {
    let aliased = |topic, alias: &[u8]| packet(0x30, &[&string(topic), b"\x03\x23", alias]);
    let mut wire = Wire::connected(5, &[]);
    for topic in ["a", "", "b", ""] {
        wire.send(&aliased(topic, b"\x04\0"));
    }
    let destinations: Vec<&str> = wire.messages().iter().map(|it| &*it.destination).collect();
    assert_eq!(
        destinations,
        ["/topic/a", "/topic/a", "/topic/b", "/topic/b"]
    );
    for (topic, alias, code) in [
        ("a", b"\0\0", 0x94),
        ("a", b"\x04\x01", 0x94),
        ("", b"\0\x01", 0x82),
    ] {
        let mut wire = Wire::connected(5, &[]);
        wire.send(&aliased(topic, alias));
        assert_eq!(wire.closed_with(), Some(code));
    }
}

fn with_four_receipts() -> Wire {
    Wire::with(SessionConfig {
        receipts_max: 4,
        ..SessionConfig::default()
    })
}

#[test]
fn qos_2_counts_towards_the_receive_maximum_until_its_release() {
    let mut wire = with_four_receipts().open(5, &[]);
    for bytes in [
        publish(5, 2, 1),
        publish(5, 2, 2),
        publish(5, 2, 2),
        b"\x62\x02\0\x01".to_vec(),
        publish(5, 1, 3),
        publish(5, 2, 4),
    ] {
        wire.send(&bytes);
        wire.confirm_all();
        assert_eq!(wire.packets().len(), 1);
        assert!(!wire.session.is_closing());
    }
    wire.send(&publish(5, 1, 5));
    assert_eq!(wire.closed_with(), Some(0x93));
}

#[test]
fn mqtt_3_is_not_read_while_too_many_receipts_are_owed() {
    let mut wire = with_four_receipts().open(4, &[]);
    wire.send(&[1, 2, 3, 4, 5].map(|id| publish(4, 1, id)).concat());
    assert_eq!((wire.flow, wire.messages().len()), (Flow::Wait, 4));
    wire.confirm_all();
    assert_eq!((wire.flow, wire.messages().len()), (Flow::Read, 1));
}

#[test]
fn a_blocked_publisher_gets_pingresp_and_does_not_time_out() {
    let mut wire = Wire::connected(4, &[]);
    wire.effect(&Effect::Hold {
        connection: CONNECTION,
    });
    wire.send(&publish(4, 0, 0));
    assert_eq!((wire.flow, wire.messages().len()), (Flow::Wait, 0));
    for now_ms in [5_000, 10_000, 15_000, 20_000] {
        assert_eq!(wire.session.deadline(), Some(now_ms));
        wire.tick(now_ms);
        wire.expect(&[b"\xd0\0"]);
    }
    wire.effect(&Effect::Resume {
        connection: CONNECTION,
    });
    assert_eq!((wire.flow, wire.messages().len()), (Flow::Read, 1));
}

#[test]
fn little_is_read_behind_a_blocked_publication() {
    let large = packet(0x32, &[&string("a"), b"\0\x01", &vec![0; 400 << 10]]);
    let mut wire = Wire::connected(4, &[]);
    wire.send(&large.repeat(5));
    assert_eq!((wire.flow, wire.receipts().len()), (Flow::Read, 5));
    wire.effect(&Effect::Waits {
        connection: CONNECTION,
        peer: Peer::default(),
        reason: Refusal::QueueInUse,
    });
    wire.send(&large.repeat(5));
    assert_eq!((wire.flow, wire.receipts().len()), (Flow::Wait, 3));
    wire.effect(&Effect::Resume {
        connection: CONNECTION,
    });
    assert_eq!((wire.flow, wire.receipts().len()), (Flow::Read, 2));
}

#[test]
fn a_large_payload_passes_in_chunks() {
    for bytes in [CHUNK_BYTES, CHUNK_BYTES + 1, 3 * CHUNK_BYTES] {
        let payload: Vec<u8> = (0..=250).cycle().take(bytes).collect();
        let large = packet(0x32, &[&string("a"), b"\0\x01", &payload]);
        let mut wire = Wire::connected(4, &[]);
        for piece in [large, b"\xc0\0".to_vec()].concat().chunks(50_000) {
            wire.send(piece);
            assert!(wire.input.len().max(wire.session.room()) <= CHUNK_BYTES + 5);
        }
        let pieces = wire.commands.iter().filter_map(|command| match command {
            Command::Body(BodyStep::Append(chunk)) => Some(&chunk[..]),
            Command::Send(send) => Some(&send.message.body[..]),
            _ => None,
        });
        assert!(pieces.collect::<Vec<_>>().concat() == payload);
        let is_external = wire.messages().first().unwrap().external_body.is_some();
        assert_eq!(is_external, bytes > CHUNK_BYTES);
        wire.confirm_all();
        wire.expect(&[b"\xd0\0", b"\x40\x02\0\x01"]);
    }
}

#[test]
fn a_large_packet_must_arrive_in_time() {
    let mut wire = Wire::with(SessionConfig {
        large_frame_ms_max: 1_000,
        ..SessionConfig::default()
    })
    .open(5, &[]);
    wire.send(&[&b"\x30\x80\x80\x10"[..], &vec![1; 100_000]].concat());
    assert_eq!(wire.session.room(), 4 + (256 << 10));
    wire.tick(1_000);
    assert_eq!(wire.closed_with(), Some(0x80));
}

#[test]
fn properties_beyond_a_chunk_are_refused_by_their_limit() {
    let mut wire = Wire::connected(5, &[]);
    let properties = block(&b"\x26\0\x01k\0\x01v".repeat(100_000));
    wire.send(&packet(0x30, &[&string("a"), &properties, b"payload"]));
    let (first, contents) = wire.reply();
    assert_eq!((first, contents.first()), (0xe0, Some(&0x97)));
    let reason = String::from_utf8_lossy(&contents);
    assert!(reason.contains("998 user properties"), "{reason}");
}
