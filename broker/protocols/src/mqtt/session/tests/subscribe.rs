//! SUBSCRIBE and UNSUBSCRIBE.

use replicamq_core::mqtt::{Filter, Options, RetainHandling};

use super::*;

#[test]
fn options_and_the_identifier_reach_the_core() {
    let mut wire = Wire::connected(5, &[]);
    wire.send(&packet(
        0x82,
        &[b"\0\x01\x03\x0b\x80\x01", &string("a/+"), b"\x1e"],
    ));
    let filter = Filter {
        pattern: "a.*".to_owned(),
        share: None,
    };
    let options = Options {
        qos: 2,
        no_local: true,
        retain_as_published: true,
        retain_handling: RetainHandling::IfNew,
        identifier: 128,
    };
    assert_eq!(wire.steps(), [Step::Subscribe(filter, options)]);
}

// MQTT-3.8.4-6, MQTT-3.9.3-1
#[test]
fn suback_has_a_code_for_each_filter_in_order() {
    let filters = ["a", "b/#/c", "c", "$share/g/d"].map(|it| [string(it), vec![2]].concat());
    for (level, head, codes) in [
        (4, &b"\0\x09"[..], b"\x02\x80\x80\x02"),
        (5, b"\0\x09\0", b"\x02\x8f\x87\x02"),
    ] {
        let mut wire = Wire::connected(level, b"\x17\0");
        wire.send(&packet(0x82, &[head, &filters.concat()]));
        let [a, c, d] = wire.receipts_of();
        wire.confirm(d);
        wire.refuse(c, denied());
        wire.expect(&[]);
        wire.confirm(a);
        wire.expect(&[&packet(0x90, &[head, codes])]);
    }
}

// MQTT-3.10.4-5
#[test]
fn unsubscribe_is_answered_without_a_subscription() {
    for (level, head, unsuback) in [
        (4, &b"\0\x09"[..], &b"\xb0\x02\0\x09"[..]),
        (5, b"\0\x09\0", b"\xb0\x05\0\x09\0\0\x11"),
    ] {
        let mut wire = Wire::connected(level, &[]);
        wire.send(&packet(0xa2, &[head, &string("a"), &string("b")]));
        let [a, b] = wire.receipts_of();
        wire.confirm(a);
        wire.refuse(b, Refusal::SubscriptionUnknown);
        wire.expect(&[unsuback]);
    }
}

#[test]
fn mqtt_3_gets_no_unsuback_for_a_subscription_that_remains() {
    let mut wire = Wire::connected(4, &[]);
    wire.send(&packet(0xa2, &[b"\0\x09", &string("a")]));
    let [receipt] = wire.receipts_of();
    wire.refuse(receipt, denied());
    assert_eq!(wire.closed_with(), None);
}

#[test]
fn a_delivery_follows_the_suback_but_does_not_wait_for_a_later_one() {
    let subscribe = |id| packet(0x82, &[&[0, id], &string("a/b"), b"\0"]);
    let mut wire = Wire::connected(4, &[]);
    wire.send(&subscribe(1));
    let [first] = wire.receipts_of();
    wire.deliver(delivery(1, 0, 0));
    wire.send(&subscribe(2));
    wire.expect(&[]);
    wire.confirm(first);
    wire.expect(&[b"\x90\x03\0\x01\0", b"\x30\x06\0\x03a/bx"]);
}

#[test]
fn many_filters_go_to_the_core_in_batches_up_to_a_limit() {
    let subscribe = |count| packet(0x82, &[b"\0\x01\0", &b"\0\x01a\x01".repeat(count)]);
    let mut wire = Wire::connected(5, &[]);
    let mut input = BytesMut::from(&subscribe(10_000)[..]);
    let flow = wire.session.receive(&mut input, 0, &mut wire.out);
    assert_eq!((flow, wire.out.commands.len()), (Flow::Full, 64));
    wire.send(&[]);
    wire.confirm_all();
    wire.expect(&[&packet(0x90, &[b"\0\x01\0", &[1; 10_000]])]);
    wire.send(&subscribe(10_001));
    assert_eq!(wire.closed_with(), Some(0x97));
}

#[test]
fn a_bridge_gets_retain_flags_and_not_its_own_messages() {
    let mut wire = Wire::connected(0x84, &[]);
    wire.send(&packet(0x82, &[b"\0\x01", &string("a"), b"\0"]));
    let steps = wire.steps();
    assert!(
        matches!(&steps[..], [Step::Subscribe(_, it)] if it.no_local && it.retain_as_published)
    );
}

#[test]
fn deliveries_of_ended_shared_subscriptions_do_not_pile_up() {
    // A receive maximum of 1.
    let mut wire = Wire::connected(5, b"\x21\0\x01");
    let body = bytes::Bytes::from(vec![0; 1 << 20]);
    wire.deliver(delivery(1, 1, 1));
    for id in 2..200 {
        let mut held = delivery(id, 1, 0);
        Arc::make_mut(&mut held.message).body = body.clone();
        wire.deliver(held);
    }
    assert_eq!(wire.flow, Flow::Read);
    wire.send(&packet(
        0x82,
        &[b"\0\x01\0", &string("$share/g/a"), b"\x01"],
    ));
    assert_eq!(wire.flow, Flow::Close);
}
