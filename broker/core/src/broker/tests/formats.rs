//! Messages in the AMQP and MQTT formats.

use replicamq_proto::store::v1::{BodyType, Format, Message};

use super::harness::*;
use crate::Limits;
use crate::keyspace::format;

#[test]
fn a_new_format_waits_until_every_node_can_read_it() {
    for stored in [Format::Amqp, Format::Mqtt] {
        let mut harness = Harness::connected(Limits::default());
        let sent = Message {
            format: stored.into(),
            ..message("q", "x")
        };
        harness.broker.set_cluster_format(format::COLLECTIONS);
        harness.send_with(A, sent.clone(), |_| {});
        let refusal = harness.refusals.pop().unwrap().to_string();
        assert!(refusal.contains("upgrade"), "{refusal}");

        harness.broker.set_cluster_format(format::RELEASE_0_2);
        harness.send_with(A, sent, |_| {});
        harness.run();
        harness.fail_over(0);
        assert_eq!(harness.depth("q"), 1);
        assert_eq!(harness.broker.formats.stored, format::RELEASE_0_2);
    }
}

#[test]
fn encoded_amqp_sections_stay_inside_their_message() {
    let mut harness = Harness::connected(Limits::default());
    for encoded_body in [true, false] {
        let mut large = Message {
            format: Format::Amqp.into(),
            body_type: BodyType::Bytes.into(),
            encoded_body,
            ..message("q", &"x".repeat(1 << 20))
        };
        harness.broker.share_body(&mut large, 10);
        assert_eq!(large.external_body.is_none(), encoded_body);
    }
}
