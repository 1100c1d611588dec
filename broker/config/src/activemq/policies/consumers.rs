//! Translates the attributes of a `<policyEntry>` that decide which consumer gets a message, and how many it gets.

use super::entry::Entry;
use crate::activemq::output::{Output, Table};

/// The kind of destination, the attribute and its setting.
const PREFETCHES: [(&str, &str, &str); 4] = [
    ("queue", "queuePrefetch", "prefetch"),
    ("queue", "queueBrowserPrefetch", "browser_prefetch"),
    ("topic", "topicPrefetch", "prefetch"),
    ("topic", "durableTopicPrefetch", "durable_prefetch"),
];

const QUEUE_FLAGS: [(&str, &str); 3] = [
    ("allConsumersExclusiveByDefault", "exclusive_consumers"),
    ("strictOrderDispatch", "strict_order_dispatch"),
    ("useConsumerPriority", "consumer_priority"),
];

/// Attributes and elements without an effect, and the reason.
const UNNEEDED: [(&str, &str); 4] = [
    (
        "maxAuditDepth maxProducersToAudit maxQueueAuditDepth",
        "all destinations share one duplicate detection",
    ),
    (
        "maxExpirePageSize maxPageSize",
        "expiry and selectors cover the whole queue",
    ),
    (
        "persistJMSRedelivered",
        "a message that may have been delivered before a restart is always marked as redelivered",
    ),
    (
        "sendDuplicateFromStoreToDLQ",
        "the store returns each message once",
    ),
];

impl Entry<'_> {
    pub(super) fn consumers(self, table: &mut Table, out: &mut Output) {
        self.prefetch(table, out);
        if self.kind == "queue" {
            for (name, key) in QUEUE_FLAGS {
                table.copy_flag(key, self.element, name, out);
            }
            if let Some((count, attribute)) = out.number(self.element, "maxBrowsePageSize") {
                table.set("browser_messages_max", count.max(0), attribute);
            }
            self.message_groups(out);
        }
        self.always_on(out);
    }

    fn prefetch(self, table: &mut Table, out: &mut Output) {
        for (kind, name, key) in PREFETCHES {
            if kind == self.kind
                && let Some((count, attribute)) = out.number(self.element, name)
            {
                table.set(key, count.max(1), attribute);
                if count < 1 {
                    out.warning(
                        attribute,
                        "the prefetch is 1; for 0, set jms.prefetchPolicy in the client's URL",
                    );
                }
            }
        }
        if let Some((is_on, attribute)) = out.flag(self.element, "usePrefetchExtension") {
            table.set("prefetch_extension", is_on, attribute);
            if !is_on {
                out.warning(attribute, "it applies to JMS consumers; a STOMP ACK frees prefetch before its transaction commits");
            }
        }
    }

    fn message_groups(self, out: &mut Output) {
        const TRACKED: &str = "a queue tracks the owners of its 65,536 most recent groups";
        const HASHED: &str = "groups are assigned one by one, not by hash bucket";
        match self.element.peek("messageGroupMapFactoryType") {
            Some(kind) if kind.text().starts_with("bucket") => out.unsupported(kind, HASHED),
            Some(kind) => out.no_effect(kind, TRACKED),
            None => {}
        }
        for factory in self
            .document
            .objects(self.element, "messageGroupMapFactory")
        {
            match factory.name.as_str() {
                "cachedMessageGroupMapFactory" | "simpleMessageGroupMapFactory" => {
                    out.no_effect(factory, TRACKED);
                }
                "messageGroupHashBucketFactory" => out.unsupported(factory, HASHED),
                _ => out.unsupported(factory, TRACKED),
            }
        }
    }

    /// Reports the settings of features that cannot be tuned or turned off.
    fn always_on(self, out: &mut Output) {
        const EXPIRY: &str = "messages expire continuously, even without a consumer";
        const AUDIT: &str =
            "a message that a producer sends again is always dropped as a duplicate";
        for (names, reason) in UNNEEDED {
            out.skip(self.element, names, reason);
        }
        match out.number(self.element, "expireMessagesPeriod") {
            Some((..=0, attribute)) => out.warning(attribute, EXPIRY),
            Some((_, attribute)) => out.no_effect(attribute, EXPIRY),
            None => {}
        }
        match out.flag(self.element, "enableAudit") {
            Some((false, attribute)) => out.warning(attribute, AUDIT),
            Some((true, attribute)) => out.no_effect(attribute, AUDIT),
            None => {}
        }
    }
}
