//! Translates `<virtualTopic>`.

use std::collections::BTreeSet;

use replicamq_core::DestinationKind;
use toml::Value;

use super::patterns::{self, Entry, Group};
use super::{Destination, affix};
use crate::activemq::output::Output;
use crate::activemq::tree::{Attribute, Element, Node};
use crate::policy::routing::{Postfix, Prefix};

const DEFAULT_TOPICS: &str = "VirtualTopic.>";
const DEFAULT_PREFIX: &str = "Consumer.*.";

/// Prefixes of one topic.
const PREFIXES_MAX: usize = 100;

#[derive(Clone, Copy)]
struct VirtualTopic<'e> {
    prefix: &'e str,
    options: Options<'e>,
}

/// The settings that the prefixes of one topic share.
#[derive(Clone, Copy, Default, PartialEq)]
struct Options<'e> {
    postfix: &'e str,
    is_selector_aware: bool,
    is_local: bool,
}

fn topics(name: &str) -> Destination {
    Destination {
        kind: DestinationKind::Topic,
        name: name.to_owned(),
    }
}

/// Makes the topics under `VirtualTopic.` ordinary.
pub(super) fn disable_default(node: &impl Node, out: &mut Output) {
    let mut table = topics(DEFAULT_TOPICS).policy(node);
    table.set("virtual_topic", false, node);
    out.push(table);
}

/// `interceptor` is the element that replaces ActiveMQ's default virtual topics.
pub(super) fn translate(virtuals: &[&Element], interceptor: &Element, out: &mut Output) {
    let mut entries = Vec::new();
    for &element in virtuals.iter().filter(|it| it.name == "virtualTopic") {
        let value = read(element, out);
        let destinations = match element.attribute("name") {
            Some(name) => Destination::parse(DestinationKind::Topic, name, out),
            None => vec![topics(">")],
        };
        let named = destinations.into_iter();
        let named = named.filter(|it| it.kind == DestinationKind::Topic);
        entries.extend(named.map(|destination| Entry {
            destination,
            element,
            value,
        }));
    }
    let has_default = |name| entries.iter().any(|it| it.destination.name == name);
    if !has_default(DEFAULT_TOPICS) && !has_default(">") {
        disable_default(interceptor, out);
    }
    let groups = patterns::group(&entries, out);
    patterns::report_partial_overlaps(&groups, out);
    for group in groups {
        write(&group, out);
    }
}

fn read<'e>(element: &'e Element, out: &mut Output) -> VirtualTopic<'e> {
    let reason = "all copies are stored atomically, in one write";
    out.skip(element, "concurrentSend transactedSend", reason);
    if let Some((true, attribute)) = out.flag(element, "dropOnResourceLimit") {
        let reason = "a full consumer queue blocks or refuses the send for all queues";
        out.unsupported(attribute, reason);
    }
    if let Some((false, attribute)) = out.flag(element, "setOriginalDestination") {
        let reason =
            "a copy always has its queue as destination, and the topic as original destination";
        out.unsupported(attribute, reason);
    }
    let mut is_set = |name| matches!(out.flag(element, name), Some((true, _)));
    let (is_selector_aware, is_local) = (is_set("selectorAware"), is_set("local"));
    VirtualTopic {
        prefix: affix::<Prefix>(element, "prefix", out).map_or(DEFAULT_PREFIX, Attribute::text),
        options: Options {
            postfix: affix::<Postfix>(element, "postfix", out).map_or("", Attribute::text),
            is_selector_aware,
            is_local,
        },
    }
}

fn write(group: &Group<'_, '_, VirtualTopic<'_>>, out: &mut Output) {
    let (element, options) = (group.own.element, group.own.value.options);
    let all = group.matching.iter().map(|entry| entry.value);
    if all.clone().any(|it| it.options != options) {
        let reason = "another <virtualTopic> matches the same topics with a different postfix, selectorAware or local";
        out.blocking(element, reason);
    }
    let alike = all.clone().filter(|it| it.options == options);
    let prefixes: BTreeSet<&str> = alike.map(|it| it.prefix).collect();
    if prefixes.len() > PREFIXES_MAX {
        let problem = format!("its topics have more than {PREFIXES_MAX} prefixes");
        return out.invalid(element, &problem);
    }
    let prefixes = match Vec::from_iter(prefixes).as_slice() {
        [only] => Value::from(*only),
        several => Value::from(several.to_vec()),
    };
    let mut table = group.own.destination.policy(element);
    table.set("virtual_topic", true, element);
    table.set("virtual_topic_prefix", prefixes, element);
    if all.clone().any(|it| it.options != Options::default()) {
        table.set("virtual_topic_postfix", options.postfix, element);
        table.set(
            "virtual_topic_selector_aware",
            options.is_selector_aware,
            element,
        );
        table.set("virtual_topic_local", options.is_local, element);
    }
    out.push(table);
}
