//! The value of each policy setting for one destination, and the table that it comes from.

use replicamq_core::{Address, Pattern, Policy, SlowSubscriber};
use serde_json::{Value, json};

use super::{DOCUMENTED, OF_ONE_KIND, Overflow, POLICY, Table};
use crate::Config;
use crate::show::inline;
use crate::value::{Bytes, Interval};

const ADVISORY: &str = "built in for advisory topics";

#[derive(Debug, Clone)]
pub struct Setting {
    pub key: &'static str,
    /// A TOML value.
    pub value: String,
    pub source: Source,
}

#[derive(Debug, Clone)]
pub enum Source {
    Default,
    /// The last matching `[[policy]]` that sets it. Tables are counted from 1.
    Policy {
        number: usize,
        pattern: String,
    },
    /// The broker derives the value, for this reason.
    BuiltIn(&'static str),
}

/// The sentence about a setting in the configuration reference.
pub fn description(key: &str) -> &'static str {
    let setting = DOCUMENTED.iter().find(|setting| setting.name == key);
    setting.map_or("", |setting| setting.description.trim())
}

/// The settings that apply to the kind of the destination. `enforced` is the policy that the core holds for it.
pub fn settings(config: &Config, address: Address<'_>, enforced: &Policy) -> Vec<Setting> {
    let tables: Vec<Value> = serde_json::from_str(config.settings.get(POLICY)).unwrap_or_default();
    let matching = tables.iter().zip(1..).filter_map(|(table, number)| {
        let pattern = table[address.kind.as_str()].as_str()?;
        let applies =
            table["temporary"] != true && Pattern::parse(pattern).ok()?.matches(address.name);
        applies.then_some((table, number, pattern))
    });
    let matching: Vec<_> = matching.collect();
    let (defaults, derived) = (defaults(), derived(config, enforced));
    let setting = |key: &'static str| {
        let (mut value, mut source) = (&defaults[key], Source::Default);
        if let Some(&(table, number, pattern)) =
            matching.iter().rfind(|(table, ..)| !table[key].is_null())
        {
            let pattern = pattern.to_owned();
            (value, source) = (&table[key], Source::Policy { number, pattern });
        }
        if let Some((_, actual, reason)) = derived.iter().find(|(name, ..)| *name == key)
            && actual != value
        {
            (value, source) = (actual, Source::BuiltIn(reason));
        }
        Setting {
            key,
            value: inline(value),
            source,
        }
    };
    let is_of_other_kind = |key: &str| {
        OF_ONE_KIND
            .iter()
            .any(|(name, kind)| *name == key && *kind != address.kind)
    };
    let keys = DOCUMENTED.iter().map(|setting| setting.name);
    keys.filter(|key| *key != "temporary" && !is_of_other_kind(key))
        .map(setting)
        .collect()
}

/// In the same spelling as the values of tables.
fn defaults() -> Value {
    let lines = DOCUMENTED
        .iter()
        .map(|setting| format!("{} = {}", setting.name, setting.default));
    let table = toml::from_str::<Table>(&lines.collect::<Vec<_>>().join("\n"));
    json!(table.expect("the defaults are valid"))
}

/// The settings that the core may derive from a destination's name, the permission rules or `compatibility`.
fn derived(config: &Config, policy: &Policy) -> [(&'static str, Value, &'static str); 8] {
    let overflow = if policy.slow_subscriber == SlowSubscriber::Block {
        Overflow::Block
    } else {
        Overflow::Drop
    };
    [
        (
            "forget_after",
            json!(Interval::from_ms(policy.forget_after_ms)),
            "built in: a virtual topic feeds it, or some of its users may not create it again",
        ),
        (
            "virtual_topic",
            json!(policy.virtual_topic),
            "built in for topics under VirtualTopic",
        ),
        (
            "pending_messages_max",
            json!(policy.pending_messages_max()),
            ADVISORY,
        ),
        (
            "pending_prefetch_percent",
            json!(policy.pending_prefetch_percent),
            ADVISORY,
        ),
        ("slow_subscriber", json!(overflow), ADVISORY),
        (
            "slow_subscriber_timeout",
            json!(Interval::from_ms(policy.slow_subscriber_timeout_ms())),
            ADVISORY,
        ),
        (
            "consumer_crashes_max",
            json!(policy.crash_limit(config.compatibility)),
            "built in for compatibility with ActiveMQ",
        ),
        (
            "spill_bytes_max",
            json!(Bytes(policy.spill_bytes_max)),
            ADVISORY,
        ),
    ]
}
