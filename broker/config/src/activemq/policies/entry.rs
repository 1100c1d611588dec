//! Translates the attributes and strategies of one `<policyEntry>`.

use super::slow_consumers;
use crate::StoreKind;
use crate::activemq::broker::{JVM_TUNING, flow_control};
use crate::activemq::document::Document;
use crate::activemq::networks::bridge_filter;
use crate::activemq::output::{Output, Table, duration};
use crate::activemq::routing::plugins::copy_timestamp_settings;
use crate::activemq::tree::{Attribute, Element, Node};

const TUNING: &str = "blockedProducerWarningInterval \
    cursorMemoryHighWaterMark doOptimzeMessageStorage lazyDispatch minimumMessageSize optimizedDispatch \
    optimizeMessageStoreInFlightLimit pendingDurableSubscriberPolicy pendingSubscriberPolicy reduceMemoryFootprint \
    useCache useTopicSubscriptionInflightStats";

const QUEUE_ONLY: &str = "allConsumersExclusiveByDefault consumersBeforeDispatchStarts maxBrowsePageSize \
    messageGroupMapFactory messageGroupMapFactoryType networkBridgeFilterFactory queueBrowserPrefetch queuePrefetch \
    strictOrderDispatch timeBeforeDispatchStarts useConsumerPriority";
const TOPIC_ONLY: &str = "alwaysRetroactive dispatchPolicy durableTopicPrefetch messageEvictionStrategy \
    pendingMessageLimitStrategy subscriptionRecoveryPolicy topicPrefetch";

/// ActiveMQ's defaults.
const INACTIVE_TIMEOUT_MS: i64 = 60_000;

/// An entry as it applies to one kind of destination.
#[derive(Clone, Copy)]
pub(super) struct Entry<'d> {
    pub(super) document: &'d Document,
    pub(super) element: &'d Element,
    /// `queue` or `topic`.
    pub(super) kind: &'static str,
    /// Whether the broker has `schedulePeriodForDestinationPurge`.
    pub(super) is_purging: bool,
}

impl Entry<'_> {
    pub(super) fn translate(self, table: &mut Table, out: &mut Output) {
        let element = self.element;
        flow_control(element, table, out);
        self.memory_limit(table, out);
        self.inactivity(table, out);
        self.advisories(table, out);
        self.dead_letters(table, out);
        if let Some(strategy) = self.strategy("messageInterceptorStrategy") {
            force_headers(strategy, table, out);
        }
        if let Some(strategy) = self.strategy("slowConsumerStrategy") {
            slow_consumers::translate(strategy, table, out);
        }
        if let Some((is_on, attribute)) = out.flag(element, "prioritizedMessages") {
            table.set("prioritized", is_on, attribute);
            if is_on && self.kind == "topic" && self.strategy("pendingSubscriberPolicy").is_none() {
                out.warning(
                    attribute,
                    "it also reorders messages for non-durable topic subscribers, which ActiveMQ does only with a pendingSubscriberPolicy",
                );
            }
        }
        if let Some((count, attribute)) = out.number(element, "maxDestinations") {
            table.set("matching_destinations_max", count, attribute);
        }
        self.consumers(table, out);
        let (other_kind, for_other_kind) = if self.kind == "queue" {
            self.queue(table, out);
            ("topic", TOPIC_ONLY)
        } else {
            self.topic(table, out);
            ("queue", QUEUE_ONLY)
        };
        if !is_for_both_kinds(element) {
            out.skip(
                element,
                for_other_kind,
                &format!("it applies to {other_kind}s only"),
            );
        }
        self.without_settings(out);
    }

    /// In ActiveMQ the limit bounds a queue only if its messages cannot leave memory. Otherwise it sizes a cache.
    /// For a topic it bounds the messages that wait for non-durable subscribers.
    fn memory_limit(self, table: &mut Table, out: &mut Output) {
        let control = out.flag(self.element, "producerFlowControl");
        match control {
            Some((true, attribute)) => out.applied(attribute, "producers block at a limit"),
            Some((false, attribute)) => {
                out.applied(attribute, "producers block only at the store's limits");
            }
            None => {}
        }
        let cursors = self.document.objects(self.element, "pendingQueuePolicy");
        let vm_cursor = cursors.into_iter().find(|it| it.name == "vmQueueCursor");
        let is_in_memory = out.has_store(StoreKind::Memory) || vm_cursor.is_some();
        let has_control = control.is_none_or(|(is_on, _)| is_on);
        if let Some(cursor) = vm_cursor.filter(|_| has_control && self.kind == "queue") {
            out.applied(cursor, "memoryLimit or memoryUsage limits the queue");
            if let Some(memory) = out.get("memory_bytes_max") {
                table.set("queue_bytes_max", memory.clone(), cursor);
            }
        } else {
            let reason =
                "a queue keeps one order, whether its messages are in memory or in the store";
            out.skip(self.element, "pendingQueuePolicy", reason);
        }
        for policy in self.element.all("pendingQueuePolicy") {
            policy.dismiss();
        }
        match out.size(self.element, "memoryLimit") {
            Some((limit, attribute)) if has_control && self.kind == "topic" => {
                table.set("spill_bytes_max", limit.to_string(), attribute);
            }
            Some((limit, attribute)) if has_control && is_in_memory => {
                table.set("queue_bytes_max", limit.to_string(), attribute);
            }
            Some((_, attribute)) if has_control && is_for_both_kinds(self.element) => {
                attribute.dismiss();
            }
            Some((_, attribute)) => {
                out.no_effect(
                    attribute,
                    "it sizes a cache here, and the caches share memory_bytes_max",
                );
            }
            None => {}
        }
    }

    fn inactivity(self, table: &mut Table, out: &mut Output) {
        // ActiveMQ accepts the misspelt name of its older releases too.
        let names = ["inactiveTimeoutBeforeGC", "inactiveTimoutBeforeGC"];
        match out.flag(self.element, "gcInactiveDestinations") {
            Some((true, attribute)) if self.is_purging => {
                let timeout = names.map(|name| out.number(self.element, name));
                let timeout = timeout.into_iter().flatten().next();
                let (ms, source) = timeout.unwrap_or((INACTIVE_TIMEOUT_MS, attribute));
                table.set("forget_after", duration(ms.max(1)), source);
                return out.applied(attribute, "[[policy]] forget_after");
            }
            Some((true, attribute)) => {
                out.no_effect(
                    attribute,
                    "the broker has no schedulePeriodForDestinationPurge",
                );
            }
            Some((false, attribute)) => out.applied(attribute, "unused destinations are kept"),
            None => {}
        }
        out.skip(
            self.element,
            &names.join(" "),
            "unused destinations are kept",
        );
    }

    fn dead_letters(self, table: &mut Table, out: &mut Output) {
        let Some(strategy) = self.strategy("deadLetterStrategy") else {
            return;
        };
        let queue = match strategy.name.as_str() {
            "individualDeadLetterStrategy" => self.individual_queue(strategy, out),
            "sharedDeadLetterStrategy" => self.shared_queue(strategy, out),
            "discarding" | "discardingDeadLetterStrategy" => "none".to_owned(),
            _ => return,
        };
        table.set("dead_letter_queue", queue, strategy.accept());
        for (name, key) in [
            ("processExpired", "dead_letter_expired"),
            ("processNonPersistent", "dead_letter_non_persistent"),
        ] {
            table.copy_flag(key, strategy, name, out);
        }
        if let Some((time, attribute)) = out.duration(strategy, "expiration") {
            table.set("dead_letter_time_to_live", time, attribute);
        }
        let reason = "each rejected copy of a message becomes a dead letter";
        match out.flag(strategy, "enableAudit") {
            Some((true, attribute)) => out.warning(attribute, reason),
            Some((false, attribute)) => out.no_effect(attribute, reason),
            None => {}
        }
        out.skip(strategy, "maxAuditDepth maxProducersToAudit", reason);
    }

    fn individual_queue(self, strategy: &Element, out: &mut Output) -> String {
        let (own, other) = if self.kind == "queue" {
            ("Queue", "Topic")
        } else {
            ("Topic", "Queue")
        };
        let text = |part| {
            strategy
                .attribute(&format!("{own}{part}"))
                .map(Attribute::text)
        };
        let prefix = text("Prefix").map_or_else(|| format!("ActiveMQ.DLQ.{own}."), str::to_owned);
        let name = format!("{prefix}*{}", text("Suffix").unwrap_or_default());
        if let Some((false, attribute)) = out.flag(strategy, &format!("useQueueFor{own}Messages")) {
            out.blocking(attribute, "dead letters go to a queue, never to a topic");
        }
        let reason = "the durable subscriptions of a topic share its dead-letter queue";
        out.must_be_off(strategy, "destinationPerDurableSubscriber", reason);
        if !is_for_both_kinds(self.element) {
            let names = format!("{other}Prefix {other}Suffix useQueueFor{other}Messages");
            out.skip(
                strategy,
                &names,
                &format!("this entry is for {}s", self.kind),
            );
        }
        name
    }

    fn shared_queue(self, strategy: &Element, out: &mut Output) -> String {
        let queue = self.document.first(strategy, "deadLetterQueue", "queue");
        let name = queue.and_then(|it| it.non_empty("physicalName").or(it.non_empty("name")));
        let name = name.or_else(|| {
            strategy
                .non_empty("deadLetterQueue")
                .filter(|it| !it.text().starts_with('#'))
        });
        let Some(name) = name else {
            return "ActiveMQ.DLQ".to_owned();
        };
        let queue = name.text().trim_start_matches("queue://");
        if queue.contains(['*', ',']) || queue.starts_with("topic://") || queue == "none" {
            out.blocking(
                name,
                "dead letters go to one queue, which cannot be named none",
            );
            return "ActiveMQ.DLQ".to_owned();
        }
        queue.to_owned()
    }

    fn queue(self, table: &mut Table, out: &mut Output) {
        if let Some((count, attribute)) = out.number(self.element, "consumersBeforeDispatchStarts")
        {
            table.set("consumers_before_dispatch", count.max(0), attribute);
        }
        if let Some((time, attribute)) = out.duration(self.element, "timeBeforeDispatchStarts") {
            table.set("time_before_dispatch", time, attribute);
        }
        let property = "networkBridgeFilterFactory";
        if let Some(factory) = self.document.first(
            self.element,
            property,
            "conditionalNetworkBridgeFilterFactory",
        ) {
            bridge_filter(factory, table, out);
        }
    }

    fn without_settings(self, out: &mut Output) {
        let element = self.element;
        out.skip(element, TUNING, JVM_TUNING);
        out.skip(
            element,
            "advancedNetworkStatisticsEnabled",
            "these statistics are always on",
        );
        for (name, reason) in [
            (
                "advancedMessageStatisticsEnabled",
                "Jolokia's attributes about the last message stay empty",
            ),
            (
                "allowTempDestinationStealing",
                "only its own connection can consume from a temporary destination",
            ),
        ] {
            out.only_default(element, name, false, reason);
        }
        match out.number(element, "storeUsageHighWaterMark") {
            Some((100, attribute)) => out.no_effect(attribute, "it is the default"),
            Some((_, attribute)) => out.warning(
                attribute,
                "producers block at store_bytes_max and queue_bytes_max",
            ),
            None => {}
        }
        out.only_default(
            element,
            "gcWithNetworkConsumers",
            false,
            "there is no equivalent",
        );
    }

    /// The object of a property. It stays unread, and is thus reported, unless the caller knows it.
    pub(super) fn strategy(&self, property: &str) -> Option<&Element> {
        self.document
            .objects(self.element, property)
            .first()
            .copied()
    }
}

/// Whether the entry is translated for queues and for topics, as the default entry is.
fn is_for_both_kinds(entry: &Element) -> bool {
    let has = |names: [&str; 2]| names.iter().any(|it| entry.peek(it).is_some());
    has(["queue", "tempQueue"]) == has(["topic", "tempTopic"])
}

fn force_headers(strategy: &Element, table: &mut Table, out: &mut Output) {
    if strategy.name != "headerMessageInterceptorStrategy" {
        return;
    }
    if let Some((true, attribute)) = out.flag(strategy.accept(), "forceDeliveryMode") {
        let is_persistent = out.flag(strategy, "persistent").is_none_or(|(it, _)| it);
        table.set(
            "delivery_mode",
            if is_persistent {
                "persistent"
            } else {
                "non_persistent"
            },
            attribute,
        );
    } else {
        out.skip(strategy, "persistent", "forceDeliveryMode is off");
    }
    let Some((true, attribute)) = out.flag(strategy, "forceExpiration") else {
        let names = "futureOnly processNetworkMessages zeroExpirationOverride expirationCeiling";
        return out.skip(strategy, names, "forceExpiration is off");
    };
    table.set("broker_timestamp", true, attribute);
    copy_timestamp_settings(strategy, "expirationCeiling", table, out);
}
