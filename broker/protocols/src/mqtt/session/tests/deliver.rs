//! Deliveries to a client.

use replicamq_core::SubscriptionId;
use replicamq_proto::store::v1::ExternalBody;

use super::*;

/// The MQTT 3 packet of a [`delivery`].
fn publish(first: u8, packet_id: u16) -> Vec<u8> {
    packet(first, &[&string("a/b"), &packet_id.to_be_bytes(), b"x"])
}

fn changed(mut delivery: Delivery, change: impl FnOnce(&mut Message)) -> Delivery {
    change(Arc::make_mut(&mut delivery.message));
    delivery
}

fn redelivery(id: u64, qos: u32, packet_id: u32) -> Delivery {
    Delivery {
        redelivered: true,
        ..delivery(id, qos, packet_id)
    }
}

#[test]
fn qos_0_is_acknowledged_once_written_in_ranges_around_qos_1() {
    let mut wire = Wire::connected(4, &[]);
    for (id, qos) in [(1, 0), (3, 0), (4, 1), (5, 0), (6, 0)] {
        wire.deliver(delivery(id, qos, qos));
    }
    assert_eq!(wire.acknowledged(), []);
    assert_eq!(wire.packets().len(), 5);
    assert_eq!(wire.acknowledged(), [(1, 3), (5, 6)]);
}

#[test]
fn only_adjacent_pubacks_are_merged() {
    let mut wire = Wire::connected(4, &[]);
    for id in 1..=5 {
        wire.deliver(delivery(id.into(), 1, id));
    }
    wire.send(&[1, 2, 4, 5, 5, 99].map(|id| [0x40, 2, 0, id]).concat());
    assert_eq!(wire.acknowledged(), [(1, 2), (4, 5)]);
}

#[test]
fn pubrel_and_the_reuse_of_a_packet_id_wait_for_the_commits() {
    let mut wire = Wire::connected(4, &[]);
    wire.deliver(delivery(1, 2, 7));
    wire.deliver(delivery(2, 1, 7));
    wire.deliver(delivery(3, 1, 8));
    wire.expect(&[&publish(0x34, 7)]);
    wire.send(b"\x50\x02\0\x07\x50\x02\0\x07");
    let received = Step::Received {
        delivery: DeliveryId(1),
        packet_id: 7,
    };
    assert_eq!(wire.steps(), [received]);
    wire.expect(&[]);
    wire.confirm_all();
    wire.expect(&[b"\x62\x02\0\x07"]);
    wire.send(b"\x70\x02\0\x07");
    assert_eq!(wire.steps(), [Step::Complete(7)]);
    wire.expect(&[]);
    wire.confirm_all();
    wire.expect(&[&publish(0x32, 7), &publish(0x32, 8)]);
}

// MQTT-4.4.0-1, MQTT-3.3.1-1
#[test]
fn a_resumed_session_gets_pubrel_and_duplicates_again() {
    let mut wire = Wire::new();
    wire.send(&connect(4, 0, &[], &string("c")));
    wire.accept(true, &[5, 6]);
    // An early PUBREC must not release a message that is about to be redelivered.
    wire.send(b"\x50\x02\0\x07");
    wire.deliver(redelivery(1, 2, 7));
    wire.deliver(redelivery(2, 0, 0));
    wire.deliver(delivery(3, 2, 5));
    let pubrels = [b"\x62\x02\0\x05", b"\x62\x02\0\x06"];
    let [five, six] = pubrels;
    let qos_0 = b"\x30\x06\0\x03a/bx";
    wire.expect(&[b"\x20\x02\x01\0", five, six, &publish(0x3c, 7), qos_0]);
}

// MQTT-4.4.0-2
#[test]
fn a_failed_pubrec_ends_the_delivery() {
    let mut wire = Wire::connected(5, &[]);
    wire.deliver(delivery(1, 2, 7));
    wire.packets();
    wire.send(b"\x50\x03\0\x07\x80");
    wire.expect(&[]);
    assert_eq!(wire.acknowledged(), [(1, 1)]);
}

#[test]
fn the_wrong_kind_of_acknowledgement_is_a_protocol_error() {
    for (qos, first) in [(1, 0x50), (2, 0x40), (2, 0x70)] {
        let mut wire = Wire::connected(5, &[]);
        wire.deliver(delivery(1, qos, 7));
        wire.packets();
        wire.send(&[first, 2, 0, 7]);
        assert_eq!(wire.closed_with(), Some(0x82));
        assert_eq!(wire.commands, []);
    }
}

// MQTT-3.3.4-9
#[test]
fn the_receive_maximum_limits_only_qos_1_and_2() {
    let mut wire = Wire::connected(5, b"\x21\0\x01");
    for (id, qos, packet_id) in [(1, 2, 1), (2, 0, 0), (3, 0, 0), (4, 1, 2), (5, 1, 3)] {
        wire.deliver(delivery(id, qos, packet_id));
    }
    assert_eq!(wire.steps(), [Step::Start { credit: 1_024 }]);
    assert_eq!(wire.packets().len(), 3);
    wire.send(b"\x50\x02\0\x01");
    wire.confirm_all();
    wire.expect(&[b"\x62\x02\0\x01"]);
    wire.send(b"\x70\x02\0\x01");
    wire.expect(&[b"\x32\x09\0\x03a/b\0\x02\0x"]);
    wire.send(b"\x40\x02\0\x02");
    wire.expect(&[b"\x32\x09\0\x03a/b\0\x03\0x"]);
}

// MQTT-3.3.2-5
#[test]
fn a_message_that_expires_while_it_is_held_is_dropped() {
    let mut wire = Wire::connected(5, b"\x21\0\x01");
    wire.deliver(delivery(1, 1, 1));
    let expiring = |delivery| changed(delivery, |it| it.expires_ms = UNIX_MS + 1_000);
    wire.deliver(expiring(delivery(2, 1, 2)));
    wire.deliver(expiring(redelivery(3, 2, 3)));
    wire.packets();
    wire.tick(1_000);
    wire.send(b"\x40\x02\0\x01");
    assert_eq!(wire.reply().0, 0x3c);
    assert_eq!(wire.acknowledged(), [(1, 1), (2, 2)]);
}

#[test]
fn shared_deliveries_get_free_packet_ids_above_those_of_the_core() {
    let shared = |id| Delivery {
        subscription: SubscriptionId(1),
        ..redelivery(id, 1, 0)
    };
    let mut wire = Wire::connected(4, &[]);
    wire.deliver(shared(0));
    wire.expect(&[&publish(0x32, 0xc001)]);
    for (id, packet_id) in (1..).zip((0xc002..=0xffff).chain([0xc002_u16])) {
        wire.deliver(shared(id));
        wire.expect(&[&publish(0x32, packet_id)]);
        wire.send(&packet(0x40, &[&packet_id.to_be_bytes()]));
        assert_eq!(wire.acknowledged(), [(id, id)]);
    }
}

#[test]
fn mqtt_5_gets_aliases_subscription_identifiers_and_the_retain_flag() {
    let mut wire = Wire::connected(5, b"\x22\0\x01");
    wire.deliver(delivery(1, 0, 0));
    wire.deliver(changed(delivery(2, 0, 0), |message| {
        let fields = message.mqtt.as_mut().unwrap();
        fields.retain = true;
        fields.subscription_ids = vec![1, 128];
    }));
    wire.deliver(changed(delivery(3, 0, 0), |it| it.destination.push('c')));
    wire.expect(&[
        b"\x30\x0a\0\x03a/b\x03\x23\0\x01x",
        b"\x31\x0c\0\0\x08\x23\0\x01\x0b\x01\x0b\x80\x01x",
        b"\x30\x08\0\x04a/bc\0x",
    ]);
}

// MQTT-3.1.2-25
#[test]
fn a_packet_above_the_maximum_is_discarded_and_defines_no_alias() {
    let mut wire = Wire::connected(5, b"\x27\0\0\0\x20\x22\0\x01");
    let sized = |id, bytes| changed(delivery(id, 1, 1), |it| it.body = vec![0; bytes].into());
    wire.deliver(sized(1, 20));
    wire.expect(&[]);
    assert!(matches!(wire.steps()[..], [Step::TooLarge(_, id)] if id.0 == 1));
    assert_eq!(wire.session.take_refusals().texts.len(), 1);
    wire.deliver(sized(2, 19));
    wire.expect(&[&[&b"\x32\x1e\0\x03a/b\0\x01\x03\x23\0\x01"[..], &[0; 19]].concat()]);
}

#[test]
fn the_gap_of_a_held_delivery_ends_the_output() {
    let mut wire = Wire::connected(4, &[]);
    wire.deliver(delivery(1, 1, 1));
    wire.deliver(changed(delivery(2, 1, 1), |message| {
        message.body.clear();
        message.external_body = Some(Box::new(ExternalBody {
            length: 1 << 20,
            ..ExternalBody::default()
        }));
    }));
    wire.deliver(delivery(3, 1, 2));
    wire.packets();
    let mut puback = BytesMut::from(&b"\x40\x02\0\x01"[..]);
    wire.session.receive(&mut puback, 0, &mut wire.out);
    let effect = wire.session.take_deferred().unwrap();
    wire.session.effect(&effect, 0, &mut wire.out.write);
    assert_eq!(
        wire.out.write.split(),
        b"\x32\x87\x80\x40\0\x03a/b\0\x01"[..]
    );
    let gap = wire.session.take_gap().unwrap();
    assert_eq!((gap.bytes, gap.tail_bytes), (1 << 20, 0));
    wire.send(&[]);
    wire.expect(&[&publish(0x32, 2)]);
}

#[test]
fn the_end_of_a_consumer_ends_the_connection() {
    let mut wire = Wire::connected(5, &[]);
    let refusal = Refusal::DestinationDeleted {
        subscription: SESSION_QUEUE,
        address: "/queue/\0".to_owned(),
    };
    wire.refuse(None, refusal);
    let (first, contents) = wire.reply();
    assert_eq!((first, contents.first()), (0xe0, Some(&0x98)));
    assert!(contents.ends_with(b"/queue/ was closed because the destination was deleted"));
}
