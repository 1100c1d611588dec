//! Translates `<redeliveryPlugin>`.

use std::collections::BTreeMap;

use super::{BOTH_KINDS, Destination, destinations_of, policy_for_all};
use crate::activemq::document::Document;
use crate::activemq::output::{Output, Table, duration};
use crate::activemq::precedence::{PATTERNS_MAX, is_pattern, weakest_first};
use crate::activemq::tree::Element;
use crate::value::{Factor, Percent};

/// Stands for ActiveMQ's unlimited `maximumRedeliveryDelay`.
const YEAR_MS: i64 = 365 * 86_400_000;

/// One `<redeliveryPolicy>`, in the terms of the policy settings.
#[derive(Clone, Copy)]
struct Redelivery {
    count: i64,
    first_ms: i64,
    /// 0 if it follows from the first delay and the backoff.
    second_ms: i64,
    longest_ms: i64,
    backoff: f64,
    spread_percent: u32,
}

pub(super) fn translate(document: &Document, broker: &Element, out: &mut Output) {
    let Some(plugin) = document.first(broker, "plugins", "redeliveryPlugin") else {
        return;
    };
    let mut is_on = |name| !matches!(out.flag(plugin, name), Some((false, _)));
    let (falls_back, dead_letters) = (
        is_on("fallbackToDeadLetter"),
        is_on("sendToDlqIfMaxRetriesExceeded"),
    );
    let map = document.first(plugin, "redeliveryPolicyMap", "redeliveryPolicyMap");
    if let Some(default) =
        map.and_then(|map| document.first(map, "defaultEntry", "redeliveryPolicy"))
    {
        out.skip(
            default,
            "queue topic",
            "the default entry applies to all destinations",
        );
        let table = policy_for_all(&BOTH_KINDS, default);
        read(default, out).write(table, default, dead_letters, out);
    } else {
        let mut table = policy_for_all(&BOTH_KINDS, plugin);
        table.set("dead_letter_rejected", falls_back, plugin);
        out.push(table);
    }
    let named = |map| document.named(map, "redeliveryPolicyEntries", "redeliveryPolicy");
    let mut entries = BTreeMap::new();
    for element in map.into_iter().flat_map(named) {
        let mut destinations = Destination::in_attributes(element, out);
        for nested in document.objects(element, "destination") {
            destinations.extend(destinations_of(nested, out));
        }
        if element
            .peek("tempQueue")
            .or(element.peek("tempTopic"))
            .is_some()
        {
            out.unsupported(element, "policies do not apply to temporary destinations");
        } else if destinations.is_empty() {
            out.warning(element, "it applies to no destination");
        }
        let value = read(element, out);
        for Destination { kind, name } in destinations {
            let of_kind: &mut BTreeMap<_, _> = entries.entry(kind).or_default();
            of_kind.insert(name, (element, value));
        }
    }
    for (kind, named) in entries {
        if named.keys().filter(|name| is_pattern(name)).count() > PATTERNS_MAX {
            let problem = format!("more than {PATTERNS_MAX} entries have wildcards");
            return out.invalid(plugin, &problem);
        }
        for (name, (element, value)) in weakest_first(named) {
            let table = Destination { kind, name }.policy(element);
            value.write(table, element, dead_letters, out);
        }
    }
}

/// Applies ActiveMQ's defaults, because its entries inherit nothing from each other.
fn read(policy: &Element, out: &mut Output) -> Redelivery {
    out.skip(policy, "preDispatchCheck", "only clients use it");
    let mut number = |name, default| out.number(policy, name).map_or(default, |(value, _)| value);
    let count = number("maximumRedeliveries", 6);
    let first_ms = number("initialRedeliveryDelay", 1_000);
    let later_ms = number("redeliveryDelay", 1_000).max(1);
    let longest_ms = match number("maximumRedeliveryDelay", -1) {
        -1 => YEAR_MS,
        limit_ms => limit_ms.max(later_ms),
    };
    let mut is_set = |name| matches!(out.flag(policy, name), Some((true, _)));
    let (grows, spreads) = (
        is_set("useExponentialBackOff"),
        is_set("useCollisionAvoidance"),
    );
    let backoff = out.parsed(policy, "backOffMultiplier", |text| {
        let factor: f64 = text
            .parse()
            .map_err(|_| format!("`{text}` is not a number"))?;
        Factor::try_from(factor.max(1.0)).map(f64::from)
    });
    let backoff = backoff.map_or(5.0, |(factor, _)| factor);
    let spread = out.parsed(policy, "collisionAvoidancePercent", |text| {
        format!("{text}%").parse::<Percent>().map(u32::from)
    });
    let grows = grows && backoff > 1.0;
    let second_ms = if !grows || first_ms <= 0 {
        later_ms
    } else if first_ms > longest_ms {
        longest_ms
    } else {
        0
    };
    Redelivery {
        count: if count == -1 {
            -1
        } else {
            count.clamp(0, i32::MAX.into())
        },
        first_ms,
        second_ms,
        longest_ms,
        backoff: if grows { backoff } else { 1.0 },
        spread_percent: if spreads {
            spread.map_or(15, |(percent, _)| percent)
        } else {
            0
        },
    }
}

impl Redelivery {
    fn write(self, mut table: Table, element: &Element, dead_letters: bool, out: &mut Output) {
        table.set("redeliver_rejected", true, element);
        table.set("redeliveries_max", self.count, element);
        table.set("redelivery_delay", duration(self.first_ms), element);
        table.set("redelivery_delay_second", duration(self.second_ms), element);
        table.set("redelivery_backoff", self.backoff, element);
        table.set("redelivery_delay_max", duration(self.longest_ms), element);
        table.set(
            "redelivery_spread",
            format!("{}%", self.spread_percent),
            element,
        );
        table.set("dead_letter_rejected", dead_letters, element);
        out.push(table);
    }
}
