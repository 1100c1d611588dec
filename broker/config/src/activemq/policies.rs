//! Translates `<destinationPolicy>` to `[[policy]]` tables.
//!
//! ActiveMQ applies one entry to a destination, whereas matching tables merge. Each table therefore resets the settings
//! that an earlier table could leave behind.

mod consumers;
mod entry;
mod slow_consumers;
mod temporary;
mod topic;

use std::collections::BTreeMap;

use replicamq_core::Pattern;
use toml::Value;

use self::entry::Entry;
use super::broker::{default_policies, system_usage};
use super::document::Document;
use super::output::{Output, Setting, Table};
use super::precedence::{PATTERNS_MAX, is_pattern, weakest_first};
use super::tree::{Element, Node};
use crate::policy::{POLICY, default_of};

const ADVISORIES: &str = "ActiveMQ.Advisory.>";

pub(super) fn translate(document: &Document, broker: &Element, out: &mut Output) {
    let mut queues = Table::new(POLICY, broker);
    queues.set("queue", ">", broker);
    queues.set("advisories", "", broker);
    queues.set("forget_after", "0ms", broker);
    system_usage(document, broker, &mut queues, out);
    let mut topics = queues.clone();
    topics.settings[0].key = "topic";
    topics.set("pending_messages_max", u32::MAX, broker);
    // ActiveMQ discards nothing for a slow subscriber unless an entry sets a pending limit.
    topics.set("slow_subscriber", "block", broker);
    topics.set("dead_letter_dropped", true, broker);
    default_policies(broker, &mut queues, &mut topics, out);
    let purge = out.number(broker, "schedulePeriodForDestinationPurge");
    if let Some((1.., attribute)) = purge {
        out.applied(attribute, "it enables gcInactiveDestinations");
    }
    let is_purging = purge.is_some_and(|(ms, _)| ms > 0);
    temporary::push_defaults(broker, out);
    let entries = Entries::of(document, broker, out);
    for (kind, defaults, named, temporary) in [
        ("queue", queues, entries.queues, entries.temporary_queues),
        ("topic", topics, entries.topics, entries.temporary_topics),
    ] {
        let fallback = entries.default.map(|element| (">".to_owned(), element));
        let ordered = fallback.into_iter().chain(weakest_first(named));
        let mut table_of = |(name, element): (String, &Element)| {
            let mut table = Table::new(POLICY, element);
            table.set(kind, name, element);
            let entry = Entry {
                document,
                element,
                kind,
                is_purging,
            };
            entry.translate(&mut table, out);
            table
        };
        let tables: Vec<Table> = ordered.map(&mut table_of).collect();
        if let Some(element) = temporary {
            let table = table_of((">".to_owned(), element));
            temporary::push_entry(table, out);
        } else if entries.default.is_some() {
            temporary::push_supported(tables[0].clone(), out);
        }
        push_exclusive(defaults, tables, out);
    }
    discarding_plugin(document, broker, out);
}

#[derive(Default)]
struct Entries<'d> {
    default: Option<&'d Element>,
    queues: BTreeMap<String, &'d Element>,
    topics: BTreeMap<String, &'d Element>,
    temporary_queues: Option<&'d Element>,
    temporary_topics: Option<&'d Element>,
    patterns: usize,
}

impl<'d> Entries<'d> {
    fn of(document: &'d Document, broker: &'d Element, out: &mut Output) -> Self {
        let mut entries = Self::default();
        if let Some(map) = document.first(broker, "destinationPolicy", "policyMap") {
            entries.default = document.first(map, "defaultEntry", "policyEntry");
            if let Some(default) = entries.default {
                out.skip(
                    default,
                    "queue topic",
                    "the default entry applies to all destinations",
                );
            }
            let listed = document.named(map, "policyEntries", "policyEntry");
            for element in listed.into_iter().chain(map.all("policyEntry")) {
                entries.add(element, out);
            }
        }
        entries
    }

    /// ActiveMQ ignores the values of `tempQueue` and `tempTopic`.
    fn add_temporary(&mut self, element: &'d Element, out: &mut Output) {
        let (attribute, entry) = if let Some(attribute) = element.attribute("tempQueue") {
            (attribute, &mut self.temporary_queues)
        } else if let Some(attribute) = element.attribute("tempTopic") {
            (attribute, &mut self.temporary_topics)
        } else {
            return out.blocking(element, "it has neither a queue nor a topic attribute");
        };
        out.applied(attribute, "[[policy]] temporary");
        if let Some(earlier) = entry.replace(element) {
            out.no_effect(earlier, "a later entry replaces this one");
        }
    }

    fn add(&mut self, element: &'d Element, out: &mut Output) {
        let named = [
            (element.non_empty("queue"), &mut self.queues),
            (element.non_empty("topic"), &mut self.topics),
        ];
        if named.iter().all(|(names, _)| names.is_none()) {
            return self.add_temporary(element, out);
        }
        for (names, entries) in named {
            let Some(names) = names else { continue };
            for name in names
                .text()
                .split(',')
                .map(str::trim)
                .filter(|it| !it.is_empty())
            {
                self.patterns += usize::from(is_pattern(name));
                if self.patterns > PATTERNS_MAX {
                    return out.invalid(
                        element,
                        &format!("more than {PATTERNS_MAX} entries have wildcards"),
                    );
                }
                if let Err(problem) = Pattern::parse(name) {
                    return out.invalid(element, &problem.to_string());
                }
                if let Some(earlier) = entries.insert(name.to_owned(), element) {
                    let text = format!(
                        "line {} also has an entry for {name}, which replaces this one",
                        element.place.line
                    );
                    out.warning(earlier, &text);
                    // An entry with several names may still apply to the others.
                    let names = ["queue", "topic"]
                        .into_iter()
                        .filter_map(|it| earlier.peek(it));
                    if names.flat_map(|it| it.text().split(',')).count() == 1 {
                        earlier.dismiss();
                    }
                }
            }
        }
    }
}

/// The first setting of every table here is its queue or topic.
fn name_of(table: &Table) -> &str {
    table.settings[0].value.as_str().unwrap_or_default()
}

/// Adds the tables so that a destination gets `defaults` and the last matching table only.
fn push_exclusive(defaults: Table, tables: Vec<Table>, out: &mut Output) {
    let mut resets: BTreeMap<&'static str, Value> = BTreeMap::new();
    let mut exclusive = Vec::new();
    for mut table in tables {
        let own: Vec<&'static str> = table.settings[1..].iter().map(|it| it.key).collect();
        for (&key, value) in resets.iter().filter(|(key, _)| !own.contains(key)) {
            let (value, source) = (value.clone(), table.source.clone());
            table.settings.push(Setting { key, value, source });
        }
        if is_pattern(name_of(&table)) {
            let default = |key| defaults.get(key).cloned().or_else(|| default_of(key));
            resets.extend(own.into_iter().filter_map(|key| Some((key, default(key)?))));
        }
        let limits_advisories =
            table.get("pending_messages_max").is_some() && name_of(&table) == ">";
        let source = table.source.clone();
        if table.settings.len() > 1 {
            exclusive.push(table);
        }
        // A JMS client refuses to send to a temporary queue whose advisory it has missed.
        if limits_advisories {
            let mut advisories = Table::new(POLICY, &source);
            advisories.set("topic", ADVISORIES, &source);
            advisories.set("pending_messages_max", u32::MAX, &source);
            exclusive.push(advisories);
        }
    }
    out.push(defaults);
    out.tables.append(&mut exclusive);
}

fn discarding_plugin(document: &Document, broker: &Element, out: &mut Output) {
    for plugin in document.named(broker, "plugins", "discardingDLQBrokerPlugin") {
        let drops_all = out.flag(plugin, "dropAll").is_none_or(|(is_on, _)| is_on);
        let only = plugin.non_empty("dropOnly").map_or("", |it| it.text());
        let names: Vec<&str> = if drops_all {
            vec![">"]
        } else {
            only.split_whitespace().collect()
        };
        let is_literal = |name: &&str| {
            name.chars()
                .all(|c| c.is_alphanumeric() || "._-".contains(c))
        };
        if !drops_all && !names.iter().all(is_literal) {
            out.blocking(
                plugin,
                "dropOnly can list names, but no regular expressions",
            );
            continue;
        }
        out.skip(
            plugin,
            "reportInterval",
            "discarded messages are counted in the metrics",
        );
        for (kind, name) in [
            ("queue", "dropTemporaryQueues"),
            ("topic", "dropTemporaryTopics"),
        ] {
            if out.flag(plugin, name).is_none_or(|(is_on, _)| is_on) || drops_all {
                let mut table = Table::new(POLICY, plugin);
                table.set(kind, ">", plugin);
                table.set("dead_letter_queue", "none", plugin);
                temporary::push_supported(table, out);
            }
        }
        for name in names {
            let mut table = Table::new(POLICY, plugin);
            table.set("queue", name, plugin);
            table.set("topic", name, plugin);
            table.set("dead_letter_queue", "none", plugin);
            out.push(table);
        }
    }
}
