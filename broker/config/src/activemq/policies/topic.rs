//! Translates the settings of a `<policyEntry>` for topic subscribers and for advisories.

use super::entry::Entry;
use crate::activemq::output::{Output, Table, duration};
use crate::activemq::tree::Element;

/// Each attribute with the advisory that it turns on. Old releases of ActiveMQ have the misspelt one.
const ADVISORIES: [(&str, &str); 9] = [
    ("advisoryForDelivery", "MessageDelivered"),
    ("advisoryForDispatched", "MessageDispatched"),
    ("advisoryForConsumed", "MessageConsumed"),
    ("advisoryForDiscardingMessages", "MessageDiscarded"),
    ("sendAdvisoryIfNoConsumers", "NoConsumer"),
    ("advisoryForSlowConsumers", "SlowConsumer"),
    ("advisoryForFastProducers", "FastProducer"),
    ("advisdoryForFastProducers", "FastProducer"),
    ("advisoryWhenFull", "FULL"),
];

/// ActiveMQ's defaults.
const TOPIC_PREFETCH: f64 = 32_767.0;
const RECOVERY_MESSAGES: i64 = 100;
const RECOVERY_MS: i64 = 60_000;
const RECOVERY_BYTES: i64 = 64 << 10;

impl Entry<'_> {
    pub(super) fn advisories(self, table: &mut Table, out: &mut Output) {
        let mut enabled = Vec::new();
        for (name, advisory) in ADVISORIES {
            match out.flag(self.element, name) {
                Some((true, attribute)) => {
                    enabled.push(advisory);
                    table.set("advisories", enabled.join(","), attribute);
                    out.applied(attribute, "[[policy]] advisories");
                }
                Some((false, attribute)) => out.no_effect(attribute, "it is the default"),
                None => {}
            }
        }
        table.copy_flag("advisory_body", self.element, "includeBodyForAdvisory", out);
    }

    pub(super) fn topic(self, table: &mut Table, out: &mut Output) {
        self.pending_limit(table, out);
        if let Some(strategy) = self.strategy("messageEvictionStrategy") {
            eviction(strategy, table, out);
        }
        if let Some(policy) = self.strategy("dispatchPolicy") {
            dispatch(policy, table, out);
        }
        self.recovery(table, out);
        table.copy_flag("always_retroactive", self.element, "alwaysRetroactive", out);
    }

    fn pending_limit(self, table: &mut Table, out: &mut Output) {
        let Some(strategy) = self.strategy("pendingMessageLimitStrategy") else {
            return;
        };
        let limit = match strategy.name.as_str() {
            "constantPendingMessageLimitStrategy" => {
                let limit = out.number(strategy, "limit").map(|(limit, _)| limit);
                limit
                    .and_then(|limit| u32::try_from(limit).ok())
                    .unwrap_or(u32::MAX)
            }
            "prefetchRatePendingMessageLimitStrategy" => {
                let parse = |text: &str| {
                    text.parse::<f64>()
                        .map_err(|_| format!("`{text}` is not a number"))
                };
                let multiplier = out
                    .parsed(strategy, "multiplier", parse)
                    .map_or(0.5, |(it, _)| it);
                if multiplier > 0.0 {
                    table.set(
                        "pending_prefetch_percent",
                        rounded(multiplier * 100.0),
                        strategy,
                    );
                }
                // For subscribers without a prefetch, such as those over AMQP.
                rounded(multiplier * TOPIC_PREFETCH)
            }
            _ => return,
        };
        table.set("pending_messages_max", limit, strategy);
    }

    fn recovery(self, table: &mut Table, out: &mut Output) {
        let Some(policy) = self.strategy("subscriptionRecoveryPolicy") else {
            return;
        };
        let wrapped = (policy.name == "retainedMessageSubscriptionRecoveryPolicy").then(|| {
            self.document
                .objects(policy.accept(), "wrapped")
                .first()
                .copied()
        });
        let policy = wrapped.flatten().unwrap_or(policy);
        match policy.name.trim_end_matches("SubscriptionRecoveryPolicy") {
            "lastImage" => table.set("recovery_messages", 1, policy.accept()),
            "fixedCount" => {
                let count = out
                    .number(policy, "maximumSize")
                    .map_or(RECOVERY_MESSAGES, |it| it.0);
                table.set("recovery_messages", count, policy);
            }
            "timed" => {
                let ms = out
                    .number(policy, "recoverDuration")
                    .map_or(RECOVERY_MS, |it| it.0);
                table.set("recovery_time", duration(ms), policy);
            }
            "no" | "retainedMessage" => out.applied(
                policy.accept(),
                "only MQTT's retained messages are recovered",
            ),
            "fixedSized" => {
                let bytes = out
                    .number(policy, "maximumSize")
                    .map_or(RECOVERY_BYTES, |it| it.0);
                table.set("recovery_bytes", bytes.max(0), policy);
                out.skip(
                    policy,
                    "useSharedBuffer",
                    "each topic has its own buffer either way",
                );
            }
            _ => {}
        }
    }
}

/// Rounds a limit. A negative one means no limit.
fn rounded(limit: f64) -> u32 {
    format!("{limit:.0}").parse().unwrap_or(u32::MAX)
}

fn eviction(strategy: &Element, table: &mut Table, out: &mut Output) {
    let value = match strategy.name.as_str() {
        "oldestMessageEvictionStrategy" => "oldest".to_owned(),
        "oldestMessageWithLowestPriorityEvictionStrategy" => "lowest_priority".to_owned(),
        "uniquePropertyMessageEvictionStrategy" => match strategy.non_empty("propertyName") {
            Some(property) => format!("unique:{}", property.text()),
            None => "oldest".to_owned(),
        },
        _ => return,
    };
    table.set("pending_eviction", value, strategy.accept());
    out.skip(
        strategy,
        "expiryCheckEnabled",
        "it only tunes a scan for expired messages",
    );
    if let Some(attribute) = strategy.peek("evictExpiredMessagesHighWatermark") {
        out.unsupported(attribute, "expired messages are not evicted before others");
    }
}

fn dispatch(policy: &Element, table: &mut Table, out: &mut Output) {
    match policy.name.strip_suffix("DispatchPolicy") {
        Some("simple" | "roundRobin" | "strictOrder" | "priority") => {
            out.no_effect(policy, "every subscriber gets every message, in one order");
        }
        Some("priorityNetwork") => {
            out.unsupported(
                policy,
                "the priorities of bridges do not choose the path of a topic message",
            );
        }
        Some("clientIdFilter") => {
            for (name, key, default) in [
                ("ptpClientId", "recipient_property", "PTP_CLIENTID"),
                ("ptpSuffix", "recipient_topic_suffix", ".PTP"),
            ] {
                match policy.attribute(name) {
                    Some(attribute) => table.set(key, attribute.text(), attribute),
                    None => table.set(key, default, policy),
                }
            }
        }
        _ => {}
    }
}
