//! Checks that core's `Broker` does not collect the state of individual features.

use std::collections::BTreeSet;
use std::fs;

use syn::Item;

/// The state that all features share. This list does not grow.
const SHARED: &[&str] = &[
    "limits",
    "epoch",
    "now_ms",
    "feeds",
    "topics",
    "queues_by_name",
    "topics_by_name",
    "numbers",
    "clients",
    "transactions",
    "outbox",
    "loads",
    "memory",
];

/// One field for each feature.
const FEATURES: &[&str] = &[
    "admin",
    "advisories",
    "agenda",
    "branches",
    "consumer_queues",
    "discards",
    "dispatcher",
    "duplicates",
    "durables",
    "eviction",
    "expiry",
    "flow",
    "formats",
    "history",
    "idle",
    "ids",
    "listeners",
    "mqtt",
    "network",
    "producers",
    "quotas",
    "reached",
    "redeliveries",
    "shared",
    "slow",
    "spans",
    "spills",
    "staging",
    "sweeps",
    "temporaries",
    "traffic",
    "transfers",
];

fn broker_fields() -> BTreeSet<String> {
    let path = crate::root().join("broker/core/src/broker.rs");
    let text = fs::read_to_string(path).expect("broker.rs is readable");
    let file = syn::parse_file(&text).expect("broker.rs is Rust");
    let fields = file.items.into_iter().find_map(|item| match item {
        Item::Struct(item) if item.ident == "Broker" => Some(item.fields),
        _ => None,
    });
    let fields = fields.expect("broker.rs defines Broker").into_iter();
    fields
        .filter_map(|field| Some(field.ident?.to_string()))
        .collect()
}

#[test]
fn broker_gains_no_fields() {
    let found = broker_fields();
    let listed = SHARED.iter().chain(FEATURES);
    let listed: BTreeSet<String> = listed.map(ToString::to_string).collect();
    let added = &found - &listed;
    assert!(
        added.is_empty(),
        "Broker has new fields: {added:?}. Put the state in the type of the feature that uses it, \
         such as `Sweeps` in broker/core/src/broker/outbound/sweep.rs. Only a new feature adds a field: \
         define one struct in its module, and add the field to FEATURES in {}",
        file!()
    );
    let removed = &listed - &found;
    assert!(removed.is_empty(), "remove {removed:?} from {}", file!());
}
