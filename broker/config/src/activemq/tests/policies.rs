//! Policy entries, checked on the settings that a destination ends up with.

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use replicamq_core::Pattern;

use super::convert;
use crate::activemq::Conversion;

fn with_entries(attributes: &str, default: &str, entries: &str) -> Conversion {
    convert(&format!(
        "<broker {attributes}><destinationPolicy><policyMap><defaultEntry>{default}</defaultEntry>
           <policyEntries>{entries}</policyEntries></policyMap></destinationPolicy></broker>"
    ))
}

/// The last value of `key` in the tables that match `queue://NAME` or `topic://NAME`. Empty if there is none.
fn setting(file: &toml::Table, destination: &str, key: &str) -> String {
    let (kind, name) = destination.split_once("://").unwrap();
    let tables = file["policy"].as_array().unwrap().iter();
    let tables = tables.filter(|table| table.get("temporary").is_none());
    let matches = |pattern: &toml::Value| {
        Pattern::parse(pattern.as_str().unwrap())
            .unwrap()
            .matches(name)
    };
    let matching = tables.filter(|table| table.get(kind).is_some_and(matches));
    let value = matching.filter_map(|table| table.get(key)).next_back();
    value
        .map(|it| it.to_string().replace('"', ""))
        .unwrap_or_default()
}

#[track_caller]
fn assert_settings(conversion: &Conversion, expected: &[(&str, &str, &str)]) {
    conversion.config();
    let file = conversion.table();
    for (destination, key, value) in expected {
        assert_eq!(
            setting(&file, destination, key),
            *value,
            "{key} of {destination}"
        );
    }
}

#[test]
fn priorities_for_the_default_cursor_of_a_topic_get_a_warning() {
    let cursor = "<pendingSubscriberPolicy><vmCursor/></pendingSubscriberPolicy>";
    for (kind, is_on, content, warns) in [
        ("topic", true, "", true),
        ("topic", true, cursor, false),
        ("topic", false, "", false),
        ("queue", true, "", false),
    ] {
        let entry = format!(
            "<policyEntry {kind}='a' prioritizedMessages='{is_on}'>{content}</policyEntry>"
        );
        let report = with_entries("", "<policyEntry/>", &entry).report();
        assert_eq!(report.contains("also reorders"), warns, "{report}");
    }
}

#[test]
fn one_entry_applies_and_inherits_nothing() {
    let conversion = with_entries(
        "schedulePeriodForDestinationPurge='1'",
        "<policyEntry prioritizedMessages='true'><pendingMessageLimitStrategy><constantPendingMessageLimitStrategy limit='5'/></pendingMessageLimitStrategy></policyEntry>",
        "<policyEntry queue='a.b, c'/>
         <policyEntry queue='a.>' gcInactiveDestinations='true'><deadLetterStrategy><discarding/></deadLetterStrategy></policyEntry>
         <policyEntry topic='a.>'/>",
    );
    assert_settings(
        &conversion,
        &[
            ("queue://x", "prioritized", "true"),
            ("queue://x", "forget_after", "0ms"),
            ("queue://c", "prioritized", "false"),
            ("queue://a.c", "prioritized", "false"),
            ("queue://a.c", "forget_after", "1m"),
            ("queue://a.c", "dead_letter_queue", "none"),
            ("queue://a.b", "forget_after", "0ms"),
            ("queue://a.b", "dead_letter_queue", "ActiveMQ.DLQ"),
            ("topic://x", "pending_messages_max", "5"),
            ("topic://a.b", "pending_messages_max", "4294967295"),
            (
                "topic://ActiveMQ.Advisory.TempQueue",
                "pending_messages_max",
                "4294967295",
            ),
        ],
    );
}

/// Wherever ActiveMQ's comparison of the matching entries has a single winner, that entry applies.
#[test]
fn random_entries_have_activemqs_precedence() {
    let segments = ["a", "b", "c"];
    let mut names: Vec<String> = segments.map(str::to_owned).into();
    for from in 0..39 {
        names.extend(segments.map(|last| format!("{}.{last}", names[from])));
    }
    let matched = |pattern: &str| {
        let pattern = Pattern::parse(pattern).unwrap();
        names
            .iter()
            .map(|name| pattern.matches(name))
            .collect::<Vec<bool>>()
    };
    let mut decided = 0;
    for seed in 0..100 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut patterns = vec![">".to_owned()];
        for _ in 0..5 {
            let length = random.random_range(1..=3);
            let parts: Vec<&str> = (0..length)
                .map(|_| *["a", "b", "*"].choose(&mut random).unwrap())
                .collect();
            patterns.push(parts.join(".") + ["", ".>"].choose(&mut random).unwrap());
        }
        patterns.retain(|it| it != "*.>");
        patterns.sort();
        patterns.dedup();
        patterns.shuffle(&mut random);
        let entries = patterns.iter().enumerate();
        let entries = entries.map(|(index, name)| {
            format!("<policyEntry queue='{name}' consumersBeforeDispatchStarts='{index}'/>")
        });
        let file = with_entries("", "", &entries.collect::<Vec<_>>().concat()).table();
        let sets: Vec<Vec<bool>> = patterns.iter().map(|it| matched(it)).collect();
        let is_within = |a: usize, b: usize| sets[a].iter().zip(&sets[b]).all(|(a, b)| !a || *b);
        let beats = |a, b| is_within(a, b) || !is_within(b, a) && patterns[a] < patterns[b];
        for (at, name) in names.iter().enumerate().take(39) {
            let matching: Vec<usize> = (0..patterns.len()).filter(|it| sets[*it][at]).collect();
            let Some(winner) = matching
                .iter()
                .find(|a| matching.iter().all(|b| beats(**a, *b)))
            else {
                continue;
            };
            decided += usize::from(matching.len() > 2);
            let chosen = setting(
                &file,
                &format!("queue://{name}"),
                "consumers_before_dispatch",
            );
            assert_eq!(
                chosen,
                winner.to_string(),
                "seed {seed}: {name} among {patterns:?}"
            );
        }
    }
    assert!(decided > 200, "{decided}");
}

#[test]
fn dead_letter_strategies_name_their_queues() {
    let entry = |name: &str, strategy: &str| {
        format!(
            "<policyEntry {name}><deadLetterStrategy>{strategy}</deadLetterStrategy></policyEntry>"
        )
    };
    let entries = [
        entry(
            "queue='a'",
            "<individualDeadLetterStrategy queuePrefix='' queueSuffix='.dead' processNonPersistent='true' expiration='60000'/>",
        ),
        entry(
            "queue='b'",
            "<sharedDeadLetterStrategy processExpired='false'><deadLetterQueue><queue physicalName='lost'/></deadLetterQueue></sharedDeadLetterStrategy>",
        ),
        entry(
            "topic='a'",
            "<individualDeadLetterStrategy queuePrefix='DLQ.'/>",
        ),
    ];
    let conversion = with_entries(
        "",
        &entry("", "<individualDeadLetterStrategy topicPrefix='T.'/>"),
        &entries.concat(),
    );
    assert_settings(
        &conversion,
        &[
            ("queue://a", "dead_letter_queue", "*.dead"),
            ("queue://a", "dead_letter_non_persistent", "true"),
            ("queue://a", "dead_letter_time_to_live", "1m"),
            ("queue://b", "dead_letter_queue", "lost"),
            ("queue://b", "dead_letter_expired", "false"),
            ("queue://c", "dead_letter_queue", "ActiveMQ.DLQ.Queue.*"),
            ("topic://a", "dead_letter_queue", "ActiveMQ.DLQ.Topic.*"),
            ("topic://c", "dead_letter_queue", "T.*"),
        ],
    );
    for strategy in [
        "<individualDeadLetterStrategy useQueueForQueueMessages='false'/>",
        "<bean class='com.example.Strategy'/>",
    ] {
        assert_eq!(
            with_entries("", "", &entry("queue='a'", strategy)).obstacles(),
            1,
            "{strategy}"
        );
    }
    let plugin = convert(
        "<broker><plugins><discardingDLQBrokerPlugin dropAll='false' dropOnly='a b'/></plugins></broker>",
    );
    assert_settings(
        &plugin,
        &[
            ("queue://b", "dead_letter_queue", "none"),
            ("queue://c", "dead_letter_queue", ""),
        ],
    );
}

#[test]
fn a_memory_limit_bounds_only_a_queue_that_is_kept_in_memory() {
    let cursor = "<pendingQueuePolicy><vmQueueCursor/></pendingQueuePolicy>";
    let entries = format!(
        "<policyEntry queue='stored' memoryLimit='1mb'/><policyEntry queue='cursor' memoryLimit='1mb'>{cursor}</policyEntry>
         <policyEntry queue='free' memoryLimit='1mb' producerFlowControl='false'>{cursor}</policyEntry>"
    );
    let key = "queue_bytes_max";
    assert_settings(
        &with_entries("", "", &entries),
        &[
            ("queue://stored", key, ""),
            ("queue://cursor", key, "1MiB"),
            ("queue://free", key, ""),
        ],
    );
    assert_settings(
        &with_entries("persistent='false'", "", &entries),
        &[("queue://stored", key, "1MiB")],
    );
}

#[test]
fn topics_are_lossless_and_block_at_their_memory_limit() {
    let entries = "<policyEntry topic='a.>' memoryLimit='1mb'/><policyEntry topic='a.plain'/>
         <policyEntry topic='a.free' memoryLimit='1mb' producerFlowControl='false'/>";
    let key = "spill_bytes_max";
    assert_settings(
        &with_entries("", "<policyEntry memoryLimit='2mb'/>", entries),
        &[
            ("topic://a.b", key, "1MiB"),
            ("topic://a.plain", key, "0"),
            ("topic://a.free", key, "0"),
            ("topic://b", key, "2MiB"),
            ("topic://a.free", "slow_subscriber", "block"),
            ("topic://b", "pending_bytes_max", ""),
        ],
    );
}

#[test]
fn the_other_settings_of_an_entry_are_translated() {
    let conversion = with_entries(
        "offlineDurableSubscriberTimeout='86400000'",
        "",
        "<policyEntry queue='a' gcInactiveDestinations='true' sendFailIfNoSpaceAfterTimeout='3000' timeBeforeDispatchStarts='200' topicPrefetch='1'>
           <networkBridgeFilterFactory><conditionalNetworkBridgeFilterFactory replayWhenNoConsumers='true'/></networkBridgeFilterFactory>
           <slowConsumerStrategy><abortSlowAckConsumerStrategy maxTimeSinceLastAck='5000'/></slowConsumerStrategy></policyEntry>
         <policyEntry topic='a'><subscriptionRecoveryPolicy><timedSubscriptionRecoveryPolicy/></subscriptionRecoveryPolicy>
           <pendingMessageLimitStrategy><prefetchRatePendingMessageLimitStrategy multiplier='2'/></pendingMessageLimitStrategy></policyEntry>",
    );
    assert_settings(
        &conversion,
        &[
            ("queue://a", "forget_after", "0ms"),
            ("queue://a", "send_fail_if_no_space_after", "3s"),
            ("queue://a", "time_before_dispatch", "200ms"),
            ("queue://a", "replay_when_no_consumers", "true"),
            ("queue://a", "abort_slow_consumer_after", "35s"),
            ("topic://a", "recovery_time", "1m"),
            ("topic://a", "pending_messages_max", "65534"),
            ("topic://a", "forget_durable_after", "1d"),
        ],
    );
    conversion.assert_reports("the broker has no schedulePeriodForDestinationPurge");
    conversion.assert_reports("<policyEntry topicPrefetch>: it applies to topics only");
}
