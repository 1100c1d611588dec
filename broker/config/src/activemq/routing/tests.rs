//! The tables and the report for virtual destinations, plugins and startup destinations.

use std::path::Path;

use crate::Embedded;
use crate::activemq::convert_broker;

/// The `[[policy]]` tables without comments, one per line. Fails if the broker would not load them.
fn tables(xml: &str) -> Vec<String> {
    let toml = convert_broker(xml, Path::new("/nonexistent")).toml();
    let tables = toml.split("\n[[").filter(|it| it.starts_with("policy]]"));
    let tables: Vec<Vec<&str>> = tables
        .map(|table| {
            table
                .lines()
                .skip(1)
                .filter_map(|it| it.split("  # ").next())
                .collect()
        })
        .collect();
    let text: Vec<String> = tables
        .iter()
        .map(|it| format!("[[policy]]\n{}\n", it.join("\n")))
        .collect();
    let embedded = Embedded {
        texts: vec![format!(
            "store = 'memory'\ncompatibility = 'activemq'\n{}",
            text.concat()
        )],
        ..Embedded::default()
    };
    embedded.load().unwrap();
    let own = tables.iter().map(|it| it.join("; ").replace('"', ""));
    own.skip(defaults(xml)).collect()
}

/// The number of tables that a broker without content has.
fn defaults(xml: &str) -> usize {
    if xml.is_empty() { 0 } else { tables("").len() }
}

fn stoppers(xml: &str) -> Vec<String> {
    let report = convert_broker(xml, Path::new("/nonexistent")).report();
    let lines = report.lines().filter(|line| line.contains("(stops serve"));
    lines.map(str::to_owned).collect()
}

fn virtuals(content: &str) -> String {
    format!(
        "<destinationInterceptors><virtualDestinationInterceptor><virtualDestinations>{content}\
         </virtualDestinations></virtualDestinationInterceptor></destinationInterceptors>"
    )
}

#[track_caller]
fn assert_tables(xml: &str, expected: &[&str]) {
    assert_eq!(tables(xml), expected);
    assert_eq!(stoppers(xml), [""; 0]);
}

const NO_DEFAULT: &str = "topic = VirtualTopic.>; virtual_topic = false";

#[test]
fn a_composite_inherits_the_targets_of_the_wildcards_that_match_it() {
    let xml = virtuals(
        r#"<compositeQueue name="in.eu" forwardOnly="false" sendWhenNotMatched="true"><forwardTo>
             <filteredDestination selector="n &gt; 1" topic="big"/><queue physicalName="a, topic://b"/>
           </forwardTo></compositeQueue>
           <compositeQueue name="in.>"><forwardTo><queue physicalName="audit"/></forwardTo></compositeQueue>
           <compositeTopic name="in.eu" forwardOnly="false"><forwardTo><queue physicalName="c"/></forwardTo></compositeTopic>"#,
    );
    assert_tables(
        &xml,
        &[
            NO_DEFAULT,
            "queue = in.>; forward_to = [queue://audit]",
            "topic = in.eu; forward_to = [queue://c]; forward_only = false",
            "queue = in.eu; forward_to = [queue://audit, { selector = n > 1, to = topic://big }, queue://a, topic://b]; keep_unmatched = true",
        ],
    );
}

#[test]
fn overlapping_virtual_topics_combine_their_prefixes() {
    let xml = virtuals(r#"<virtualTopic name="VirtualTopic.>"/><virtualTopic prefix="All.*."/>"#);
    assert_tables(
        &xml,
        &[
            "topic = >; virtual_topic = true; virtual_topic_prefix = All.*.",
            "topic = VirtualTopic.>; virtual_topic = true; virtual_topic_prefix = [All.*., Consumer.*.]",
        ],
    );
    let xml = virtuals(r#"<virtualTopic name="t" prefix="" postfix=".*" selectorAware="true"/>"#);
    assert_tables(
        &xml,
        &[
            NO_DEFAULT,
            "topic = t; virtual_topic = true; virtual_topic_prefix = ; virtual_topic_postfix = .*; \
         virtual_topic_selector_aware = true; virtual_topic_local = false",
        ],
    );
}

#[test]
fn a_mirror_alone_turns_the_default_virtual_topics_off() {
    let xml = r#"<destinationInterceptors><mirroredQueue prefix="" postfix=".tap"/></destinationInterceptors>"#;
    let mirror = "queue = >; mirrored = true; mirror_prefix = ; mirror_postfix = .tap";
    assert_tables(xml, &[NO_DEFAULT, mirror]);
    assert_tables("<useVirtualTopics>false</useVirtualTopics>", &[NO_DEFAULT]);
    assert_tables(
        "<useMirroredQueues>true</useMirroredQueues>",
        &["queue = >; mirrored = true"],
    );
}

#[test]
fn each_redelivery_policy_is_complete_and_the_most_specific_comes_last() {
    let xml = r#"<plugins><redeliveryPlugin fallbackToDeadLetter="false"><redeliveryPolicyMap><redeliveryPolicyMap>
        <redeliveryPolicyEntries>
          <redeliveryPolicy queue="a.b" maximumRedeliveries="-1" initialRedeliveryDelay="5000" redeliveryDelay="10000"/>
          <redeliveryPolicy queue="a.>" useExponentialBackOff="true" backOffMultiplier="1.5" maximumRedeliveryDelay="60000"
            useCollisionAvoidance="true"/>
        </redeliveryPolicyEntries></redeliveryPolicyMap></redeliveryPolicyMap></redeliveryPlugin></plugins>"#;
    assert_tables(
        xml,
        &[
            "queue = >; topic = >; dead_letter_rejected = false",
            "queue = a.>; redeliver_rejected = true; redeliveries_max = 6; redelivery_delay = 1s; redelivery_delay_second = 0ms; \
         redelivery_backoff = 1.5; redelivery_delay_max = 1m; redelivery_spread = 15%; dead_letter_rejected = true",
            "queue = a.b; redeliver_rejected = true; redeliveries_max = -1; redelivery_delay = 5s; redelivery_delay_second = 10s; \
         redelivery_backoff = 1.0; redelivery_delay_max = 365d; redelivery_spread = 0%; dead_letter_rejected = true",
        ],
    );
}

#[test]
fn header_plugins_and_startup_destinations_become_policies() {
    let xml = r#"<destinations><queue name="bean" physicalName="a,b"/><topic physicalName="t?consumer.retroactive=true"/></destinations>
        <plugins><timeStampingBrokerPlugin ttlCeiling="60000" futureOnly="true"/><forcePersistencyModeBrokerPlugin/></plugins>"#;
    assert_tables(
        xml,
        &[
            "queue = >; topic = >; broker_timestamp = true; broker_timestamp_future_only = true; time_to_live_max = 1m",
            "queue = >; topic = >; delivery_mode = non_persistent",
            "queue = a; create_at_startup = true",
            "queue = b; create_at_startup = true",
            "topic = t; create_at_startup = true",
        ],
    );
}

#[test]
fn routing_that_cannot_be_reproduced_stops_the_broker() {
    let composite = |target| {
        virtuals(&format!(
            "<compositeQueue name='q'><forwardTo>{target}</forwardTo></compositeQueue>"
        ))
    };
    for (xml, words) in [
        (
            composite("<filteredDestination selector=\"XPATH '/a'\" queue='a'/>"),
            "--waive filteredDestination",
        ),
        (
            composite("<filteredDestination selector='a = 1'/>"),
            "names no queue",
        ),
        (composite("<queue physicalName='a.*'/>"), "to a wildcard"),
        (composite("<queue/>"), "physicalName is missing"),
        (
            composite("<tempQueue physicalName='a'/>"),
            "--waive tempQueue",
        ),
        (
            virtuals("<virtualTopic name='a.*'/><virtualTopic name='*.b' prefix='B.'/>"),
            "both match",
        ),
        (
            virtuals("<virtualTopic/><virtualTopic name='a' selectorAware='true'/>"),
            "different postfix",
        ),
        (virtuals("<virtualTopic prefix='Consumer.*'/>"), "put a dot"),
        (virtuals("<virtualTopic name='a.>.b'/>"), "last segment"),
        (
            "<destinations><queue physicalName='a.>'/></destinations>".to_owned(),
            "cannot have wildcards",
        ),
        (
            "<plugins><virtualSelectorCacheBrokerPlugin/></plugins>".to_owned(),
            "not remembered",
        ),
    ] {
        let stoppers = stoppers(&xml);
        assert!(
            matches!(&stoppers[..], [only] if only.contains(words)),
            "{xml}: {stoppers:?}"
        );
        tables(&xml);
    }
}
