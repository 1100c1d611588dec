//! The format of the keyspace, and messages in the AMQP format.

use replicamq_proto::store::v1::{BodyType, Format, Message};

use super::harness::*;
use super::inspect::ask;
use crate::Limits;
use crate::api::admin::{NewDefinitions, Request};
use crate::keyspace::format::{self, MINIMUM};

fn stored_format(harness: &Harness) -> u32 {
    let key = [format::KIND];
    format::parse(&key, &harness.store[&key[..]]).unwrap()
}

#[test]
fn the_first_batch_raises_any_store_to_the_minimum_format() {
    for earlier in [None, Some(5_u32), Some(7)] {
        let mut harness = Harness::with(Limits::default());
        let record =
            earlier.map(|it| (vec![format::KIND].into(), it.to_be_bytes().to_vec().into()));
        harness.store = record.into_iter().collect();
        harness.fail_over(0);
        harness.fail_over(1);
        assert_eq!(stored_format(&harness), MINIMUM);
        assert!(!harness.broker.has_batch(), "it is recorded once");
    }
}

#[test]
fn a_newer_format_waits_until_every_node_can_read_it_and_then_stays_writable() {
    let mut harness = Harness::with(Limits::default());
    let require = |harness: &mut Harness, cluster| {
        let broker = &mut harness.broker;
        broker.set_cluster_format(cluster);
        let batch = &mut broker.outbox.encoder;
        let outcome = broker
            .formats
            .require_format(MINIMUM + 1, "a feature", batch);
        harness.run();
        (outcome, stored_format(harness))
    };
    let (outcome, stored) = require(&mut harness, MINIMUM);
    let refusal = outcome.unwrap_err().to_string();
    assert!(
        refusal.contains("a feature needs keyspace format 9"),
        "{refusal}"
    );
    assert_eq!(stored, MINIMUM);
    assert_eq!(require(&mut harness, MINIMUM + 1), (Ok(()), MINIMUM + 1));
    assert_eq!(require(&mut harness, MINIMUM), (Ok(()), MINIMUM + 1));
}

#[test]
fn definitions_with_newer_keys_need_a_cluster_that_reads_them() {
    let mut harness = Harness::with(Limits::default());
    let mut put = |replaces, is_newer: bool, cluster| {
        harness.broker.set_cluster_format(cluster);
        let new = NewDefinitions {
            replaces,
            document: "document".into(),
            newer_key: is_newer.then_some("group_dispatch"),
            user: String::new(),
            summary: String::new(),
        };
        let outcome = ask(&mut harness, Request::PutDefinitions(new.into()));
        (outcome.is_ok(), stored_format(&harness))
    };
    assert_eq!(put(0, false, format::NEWER_KEYS), (true, MINIMUM));
    assert_eq!(put(1, true, MINIMUM), (false, MINIMUM));
    assert_eq!(put(1, true, format::NEWER_KEYS), (true, format::NEWER_KEYS));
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
