//! Translates `<networkConnectors>` to `[[network]]` tables.

use super::broker::{JVM_TUNING, fixed_flags};
use super::document::Document;
use super::output::{Output, Table};
use super::tree::{Attribute, Element};
use crate::network::NetworkUri;
use crate::network::table::NETWORK;

/// Each option costs one more parse of the URI.
const URI_OPTIONS_MAX: usize = 1_024;

const TEXTS: [(&str, &str); 3] = [
    ("name", "name"),
    ("userName", "user"),
    ("password", "password"),
];

const FLAGS: [(&str, &str); 9] = [
    ("bridgeTempDestinations", "bridge_temp_destinations"),
    (
        "conduitNetworkQueueSubscriptions",
        "conduit_network_queue_subscriptions",
    ),
    ("conduitSubscriptions", "conduit_subscriptions"),
    (
        "decreaseNetworkConsumerPriority",
        "decrease_network_consumer_priority",
    ),
    ("duplex", "duplex"),
    ("dynamicOnly", "dynamic_only"),
    ("staticBridge", "static_bridge"),
    ("syncDurableSubs", "sync_durable_subs"),
    (
        "suppressDuplicateQueueSubscriptions",
        "suppress_duplicate_queue_subscriptions",
    ),
];

const NUMBERS: [(&str, &str); 4] = [
    ("networkTTL", "network_ttl"),
    ("messageTTL", "message_ttl"),
    ("consumerTTL", "consumer_ttl"),
    ("prefetchSize", "prefetch"),
];

const LISTS: [(&str, &str); 3] = [
    (
        "dynamicallyIncludedDestinations",
        "dynamically_included_destinations",
    ),
    (
        "staticallyIncludedDestinations",
        "statically_included_destinations",
    ),
    ("excludedDestinations", "excluded_destinations"),
];

const TUNING: &str = "advisoryAckPercentage advisoryPrefetchSize alwaysSyncSend checkDuplicateMessagesOnDuplex \
    dispatchAsync gcDestinationViews gcSweepTime objectName useBrokerNameAsIdSees useBrokerNamesAsIdSeed";

const FIXED: [(&str, bool, &str); 3] = [
    (
        "advisoryForFailedForward",
        false,
        "a refused message is logged and sent again, without an advisory",
    ),
    (
        "suppressDuplicateTopicSubscriptions",
        true,
        "a topic subscriber is always served over its shortest route only",
    ),
    (
        "useCompression",
        false,
        "a bridge does not compress messages",
    ),
];

pub(super) fn translate(document: &Document, broker: &Element, out: &mut Output) {
    for element in document.named(broker, "networkConnectors", "networkConnector") {
        if let Some((false, _)) = out.flag(element, "autoStart") {
            out.no_effect(element, "autoStart is off");
            continue;
        }
        let Some(attribute) = element.non_empty("uri") else {
            out.blocking(
                element,
                "only connectors with a uri attribute are supported",
            );
            continue;
        };
        match uri(attribute, out) {
            Ok(uri) => {
                let mut table = Table::new(NETWORK, element);
                table.set("uri", uri, attribute);
                settings(document, element, &mut table, out);
                if element.peek("decreaseNetworkConsumerPriority").is_none() {
                    let text = "[[network]], with decreaseNetworkConsumerPriority=\"false\"; its default is true since ActiveMQ 5.18";
                    out.applied(element, text);
                }
                out.push(table);
            }
            Err(problem) => out.blocking(element, &problem),
        }
    }
}

fn settings(document: &Document, element: &Element, table: &mut Table, out: &mut Output) {
    for (name, key) in TEXTS {
        if let Some(attribute) = element.non_empty(name) {
            table.set(key, attribute.value.as_str(), attribute);
        }
    }
    for (name, key) in FLAGS {
        table.copy_flag(key, element, name, out);
    }
    for (name, key) in NUMBERS {
        if let Some((value, attribute)) = out.number(element, name) {
            table.set(key, value, attribute);
        }
    }
    if let Some((base, attribute)) = out.number(element, "consumerPriorityBase") {
        table.set(
            "consumer_priority_base",
            base.clamp(i8::MIN.into(), i8::MAX.into()),
            attribute,
        );
    }
    for (name, key) in LISTS {
        let destinations = document.objects(element, name).into_iter();
        let destinations: Vec<String> = destinations
            .flat_map(|it| qualified_names(it, out))
            .collect();
        if !destinations.is_empty() {
            table.set(key, destinations, element.child(name).unwrap_or(element));
        }
    }
    out.skip(element, TUNING, JVM_TUNING);
    fixed_flags(element, &FIXED, out);
    if let Some(token) = element.peek("clientIdToken") {
        out.unsupported(token, "the parts of a bridge's client id are joined by `_`");
    }
    out.must_be_off(
        element,
        "useVirtualDestSubs",
        "virtual destinations create no demand across a bridge",
    );
}

/// Adds a `<conditionalNetworkBridgeFilterFactory>` to the policy of a queue.
pub(super) fn bridge_filter(factory: &Element, table: &mut Table, out: &mut Output) {
    for (name, key) in [
        ("replayWhenNoConsumers", "replay_when_no_consumers"),
        ("selectorAware", "replay_selector_aware"),
    ] {
        table.copy_flag(key, factory, name, out);
    }
    for (name, key) in [
        ("replayDelay", "replay_delay"),
        ("rateDuration", "bridge_rate_period"),
    ] {
        if let Some((time, attribute)) = out.duration(factory, name) {
            table.set(key, time, attribute);
        }
    }
    if let Some((count, attribute)) = out.number(factory, "rateLimit") {
        table.set("bridge_rate_messages", count.max(0), attribute);
    }
}

/// `queue://NAME` or `topic://NAME` for each name of a destination element. Any other element stays unread.
fn qualified_names(destination: &Element, out: &mut Output) -> Vec<String> {
    let kind = destination.name.as_str();
    if !matches!(kind, "queue" | "topic") {
        return Vec::new();
    }
    let name = destination
        .peek("physicalName")
        .or(destination.peek("name"));
    let Some(name) = name.and_then(|it| destination.non_empty(&it.name)) else {
        return Vec::new();
    };
    // A second `name` is a JNDI name.
    destination.attribute("name");
    let (names, options) = name.text().split_once('?').unwrap_or((name.text(), ""));
    for (option, value) in options.split('&').filter_map(|it| it.split_once('=')) {
        if option.trim() == "forceDurable" && value.trim().eq_ignore_ascii_case("true") {
            let reason = "a bridge keeps a topic's messages only for durable subscriptions";
            out.blocking(&name.option(option), reason);
        } else {
            out.no_effect(&name.option(option), "it is not part of the name");
        }
    }
    let qualified = |name: &str| match name.split_once("://") {
        Some(("queue" | "topic", _)) => name.to_owned(),
        _ => format!("{kind}://{name}"),
    };
    names.split(',').map(str::trim).map(qualified).collect()
}

/// The URI without the options that a connector refuses. Each of those is reported.
fn uri(attribute: &Attribute, out: &mut Output) -> Result<String, String> {
    let text = attribute.text();
    if !attribute.is_resolved() {
        return Ok(text.to_owned());
    }
    if let Ok(uri) = text.parse::<NetworkUri>() {
        return Ok(uri.to_string());
    }
    let parts = Parts::of(text);
    if parts.options.len() > URI_OPTIONS_MAX {
        return Err(format!("the uri has more than {URI_OPTIONS_MAX} options"));
    }
    let mut is_kept = vec![false; parts.options.len()];
    let mut uri: NetworkUri = parts.join(&is_kept).parse()?;
    for (index, (_, option)) in parts.options.iter().enumerate() {
        is_kept[index] = true;
        match parts.join(&is_kept).parse() {
            Ok(longer) => uri = longer,
            Err(problem) => {
                is_kept[index] = false;
                let source = attribute.option(option.split('=').next().unwrap_or_default());
                // Without one of its options, a discovery URI could find other brokers.
                if text.starts_with("multicast") {
                    out.blocking(&source, &problem);
                } else {
                    out.warning(&source, &format!("ignored, because {problem}"));
                }
            }
        }
    }
    Ok(uri.to_string())
}

/// A composite URI, split into its options and the text between them.
struct Parts<'t> {
    between: Vec<&'t str>,
    /// Each with the index of the text that it follows.
    options: Vec<(usize, &'t str)>,
}

impl<'t> Parts<'t> {
    fn of(mut rest: &'t str) -> Self {
        let (mut between, mut options) = (Vec::new(), Vec::new());
        while let Some((before, after)) = rest.split_once('?') {
            let (query, after) = after.split_at(after.find([',', ')']).unwrap_or(after.len()));
            let given = query.split('&').filter(|it| !it.trim().is_empty());
            options.extend(given.map(|option| (between.len(), option)));
            between.push(before);
            rest = after;
        }
        between.push(rest);
        Self { between, options }
    }

    fn join(&self, is_kept: &[bool]) -> String {
        let kept = self.options.iter().zip(is_kept).filter(|(_, kept)| **kept);
        let mut kept = kept.map(|(option, _)| option).peekable();
        let mut joined = String::new();
        for (index, text) in self.between.iter().enumerate() {
            joined.push_str(text);
            let mut separator = '?';
            while let Some((_, option)) = kept.next_if(|(after, _)| *after == index) {
                joined.push(std::mem::replace(&mut separator, '&'));
                joined.push_str(option);
            }
        }
        joined
    }
}
