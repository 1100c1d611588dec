//! Translates the attributes of `<broker>`, `<systemUsage>`, and the plugins and beans that belong to no other subject.

use super::document::Document;
use super::output::{Output, Table, duration};
use super::tree::Element;
use crate::StoreKind;
use crate::broker_name::BrokerName;
use crate::value::Bytes;

pub(super) const JVM_TUNING: &str = "it tunes the JVM or ActiveMQ's internals";

const BROKER_TUNING: &str = "adjustUsageLimits cacheTempDestinations consumerSystemUsagePortion dedicatedTaskRunner \
    destroyApplicationContextOnShutdown destroyApplicationContextOnStop diskUsageCheckRegrowThreshold \
    enableMessageExpirationOnActiveDurableSubs ioExceptionHandler maxPurgedDestinationsPerSweep monitorConnectionSplits \
    networkConnectorStartAsync persistenceThreadPriority producerSystemUsagePortion restartAllowed \
    schedulePeriodForDiskUsageCheck shutdownHooks splitSystemUsageForProducersConsumers start startAsync \
    storeOpenWireVersion systemExitOnShutdown systemExitOnShutdownExitCode taskRunnerFactory taskRunnerPriority \
    tempDataStore timeBeforePurgeTempDestinations tmpDataDirectory useLocalHostBrokerName useLoggingForShutdownErrors \
    useShutdownHook virtualThreadTaskRunner vmConnectorURI";

const JMX: &str =
    "brokerObjectName managementContext mbeanInvocationTimeout populateUserNameInMBeans useJmx";

const FIXED: [(&str, bool, &str); 6] = [
    (
        "allowTempAutoCreationOnSend",
        false,
        "a send never creates a temporary destination",
    ),
    (
        "anonymousProducerAdvisorySupport",
        false,
        "producers without a destination cause no advisory",
    ),
    (
        "deleteAllMessagesOnStartup",
        false,
        "messages are never deleted at startup; use `replicamq queue purge` or the memory store",
    ),
    ("enableStatistics", true, "statistics are always collected"),
    (
        "keepDurableSubsActive",
        true,
        "offline durable subscriptions always collect messages, also non-persistent ones",
    ),
    (
        "rollbackOnlyOnAsyncException",
        true,
        "a transaction with a failed send is always rolled back",
    ),
];

const DIAGNOSTIC_PLUGINS: [&str; 7] = [
    "connectionDotFilePlugin",
    "destinationDotFilePlugin",
    "loggingBrokerPlugin",
    "multicastTraceBrokerPlugin",
    "traceBrokerPathPlugin",
    "udpTraceBrokerPlugin",
    "destinationsPlugin",
];

/// The heap that ActiveMQ's start script gives the JVM.
const HEAP_BYTES: u64 = 1 << 30;
const MEMORY_BYTES_MIN: Bytes = Bytes(16 << 20);

pub(super) fn attributes(broker: &Element, out: &mut Output) {
    out.set("compatibility", "activemq", broker);
    out.set("broker_name", "localhost", broker);
    out.text::<BrokerName>("broker_name", broker, "brokerName");
    if let Some((is_on, attribute)) = out.flag(broker, "populateJMSXUserID") {
        out.set("populate_jmsx_user_id", is_on, attribute);
    }
    if let Some((count @ 1.., attribute)) = out.number(broker, "maxUncommittedCount") {
        out.set("transaction_messages_max", count, attribute);
    }
    if let Some((bytes, attribute)) = out.number(broker, "maxInflatedDataSize") {
        let allowed = bytes.clamp(1 << 10, 512 << 20);
        if bytes > 0 {
            out.set("inflated_bytes_max", allowed, attribute);
        }
        if bytes != allowed {
            out.warning(attribute, "inflated_bytes_max is between 1KiB and 512MiB");
        }
    }
    fixed_flags(broker, &FIXED, out);
    if let Some(id) = broker.peek("brokerId") {
        out.unsupported(id, "the broker's id is generated and kept in its store");
    }
    out.must_be_off(
        broker,
        "useVirtualDestSubs",
        "virtual destinations create no demand across a bridge",
    );
    for name in [
        "transportConnectorURIs",
        "networkConnectorURIs",
        "masterConnectorURI",
    ] {
        if let Some(attribute) = broker.peek(name) {
            out.blocking(
                attribute,
                "use <transportConnectors>, <networkConnectors> or a shared store",
            );
        }
    }
    out.skip(broker, BROKER_TUNING, JVM_TUNING);
    out.skip(
        broker,
        JMX,
        "there is no JMX; the admin port serves Jolokia and /metrics",
    );
    let scheduler = "jobSchedulerStore schedulerDirectory schedulerDirectoryFile";
    out.skip(
        broker,
        scheduler,
        "scheduled messages are kept in the message store",
    );
}

/// Reads flags that cannot be changed here, each given with its value and the behavior. Warns about the other value.
pub(super) fn fixed_flags(element: &Element, flags: &[(&str, bool, &str)], out: &mut Output) {
    for &(name, fixed, behavior) in flags {
        match out.flag(element, name) {
            Some((value, attribute)) if value == fixed => {
                out.no_effect(attribute, "it is the default");
            }
            Some((_, attribute)) => out.warning(attribute, behavior),
            None => {}
        }
    }
}

/// Adds the broker's attributes that are policy settings here to the defaults of queues and topics.
pub(super) fn default_policies(
    broker: &Element,
    queues: &mut Table,
    topics: &mut Table,
    out: &mut Output,
) {
    durable_cleanup(broker, topics, out);
    for (name, key) in [
        ("advisorySupport", "publish_advisories"),
        ("rejectDurableConsumers", "reject_durable_consumers"),
    ] {
        topics.copy_flag(key, broker, name, out);
    }
    let scheduler = out.flag(broker, "schedulerSupport");
    let repeats = out.number(broker, "maxSchedulerRepeatAllowed");
    if let (Some((true, attribute)), None) = (scheduler, repeats) {
        let text = "any number of repeats is accepted; maxSchedulerRepeatAllowed is 1000 by default in ActiveMQ 6";
        out.applied(attribute, text);
    }
    for table in [queues, topics] {
        if let Some((is_on, attribute)) = scheduler {
            table.set("scheduled_delivery", is_on, attribute);
        }
        if let Some((count, attribute)) = repeats {
            table.set("scheduled_repeats_max", count.max(0), attribute);
        }
    }
}

/// Adds the removal of offline durable subscriptions to `topics`. ActiveMQ turns it off if either attribute is -1.
fn durable_cleanup(broker: &Element, topics: &mut Table, out: &mut Output) {
    let schedule = out.number(broker, "offlineDurableSubscriberTaskSchedule");
    let is_off = matches!(schedule, Some((..=0, _)));
    match schedule {
        Some((_, attribute)) if is_off => {
            out.applied(attribute, "offline durable subscriptions are kept");
        }
        Some((_, attribute)) => out.no_effect(
            attribute,
            "a subscription is removed as soon as its timeout passes",
        ),
        None => {}
    }
    match out.number(broker, "offlineDurableSubscriberTimeout") {
        Some((0.., attribute)) if is_off => out.no_effect(
            attribute,
            "offlineDurableSubscriberTaskSchedule turns the cleanup off",
        ),
        Some((ms @ 0.., attribute)) => {
            topics.set("forget_durable_after", duration(ms.max(1)), attribute);
        }
        Some(_) | None => {}
    }
}

/// Must run after the store is chosen. Adds the flow control settings to `defaults`.
pub(super) fn system_usage(
    document: &Document,
    broker: &Element,
    defaults: &mut Table,
    out: &mut Output,
) {
    let Some(usage) = document.first(broker, "systemUsage", "systemUsage") else {
        return;
    };
    flow_control(usage, defaults, out);
    out.skip(
        usage,
        "name checkLimitsLogLevel sendFailIfNoSpaceExplicitySet",
        JVM_TUNING,
    );
    for limit in usage.all("jobSchedulerUsage") {
        out.unsupported(
            limit,
            "scheduled messages have no configurable limit of their own",
        );
    }
    if let Some(memory) = document.first(usage, "memoryUsage", "memoryUsage") {
        memory_usage(document, memory, out);
    }
    if out.has_store(StoreKind::Memory) {
        return out.skip(
            usage,
            "storeUsage tempUsage",
            "memoryUsage limits the memory store",
        );
    }
    for (name, key) in [
        ("storeUsage", "store_bytes_max"),
        ("tempUsage", "temp_bytes_max"),
    ] {
        if let Some(disk) = document.first(usage, name, name) {
            disk_usage(disk, key, out);
        }
    }
}

fn disk_usage(disk: &Element, key: &'static str, out: &mut Output) {
    out.skip(disk, "name percentUsageMinDelta pollingTime", JVM_TUNING);
    let total = out.size(disk, "total").filter(|(total, _)| total.0 > 0);
    if let Some((_, attribute)) = total {
        out.applied(attribute, "taken as the size of the disk");
    }
    if let Some((limit, attribute)) = out.size(disk, "limit") {
        let limit = total.map_or(limit, |(total, _)| limit.min(total));
        out.set(key, limit.to_string(), attribute);
    } else if let Some((total, attribute)) = total {
        out.set(key, total.to_string(), attribute);
    }
    let Some((percent @ 1.., attribute)) = out.number(disk, "percentLimit") else {
        return;
    };
    if let Some((total, _)) = total {
        let limit = Bytes(
            total
                .0
                .saturating_mul(percent.unsigned_abs().min(100))
                .div_ceil(100),
        );
        out.set(key, limit.to_string(), attribute);
    } else if out.has_store(StoreKind::Sql) {
        out.no_effect(attribute, "a database has no known size");
    } else {
        out.set(key, format!("{percent}%"), attribute);
    }
}

/// Reads the attributes that `<systemUsage>` and `<policyEntry>` share.
pub(super) fn flow_control(element: &Element, table: &mut Table, out: &mut Output) {
    table.copy_flag("send_fail_if_no_space", element, "sendFailIfNoSpace", out);
    if let Some((timeout, attribute)) = out.duration(element, "sendFailIfNoSpaceAfterTimeout") {
        table.set("send_fail_if_no_space_after", timeout, attribute);
    }
}

fn memory_usage(document: &Document, memory: &Element, out: &mut Output) {
    out.skip(
        memory,
        "name percentUsageMinDelta pollingTime usagePortion",
        JVM_TUNING,
    );
    let share = out.number(memory, "percentOfJvmHeap");
    let share = share
        .filter(|(percent, _)| *percent > 0)
        .map(|(percent, attribute)| {
            let heap = heap_bytes(document);
            out.applied(
                attribute,
                &format!("taken as a share of a heap of {}", Bytes(heap)),
            );
            let mebibytes = (heap >> 20) * percent.unsigned_abs().min(100) / 100;
            (Bytes(mebibytes << 20), attribute)
        });
    let limit = out.size(memory, "limit").filter(|(limit, _)| limit.0 > 0);
    let Some((limit, attribute)) = share.or(limit) else {
        return;
    };
    if limit < MEMORY_BYTES_MIN {
        out.warning(
            attribute,
            &format!("raised to the minimum, {MEMORY_BYTES_MIN}"),
        );
    }
    let key = if out.has_store(StoreKind::Memory) {
        "store_bytes_max"
    } else {
        "memory_bytes_max"
    };
    out.set(key, limit.max(MEMORY_BYTES_MIN).to_string(), attribute);
}

/// The last `-Xmx` in the variables of ActiveMQ's start script.
fn heap_bytes(document: &Document) -> u64 {
    let options = ["ACTIVEMQ_OPTS_MEMORY", "ACTIVEMQ_OPTS"].map(document.context.variables);
    let words = options
        .iter()
        .flatten()
        .flat_map(|it| it.split_whitespace());
    let mut sizes = words.filter_map(|word| word.strip_prefix("-Xmx")?.parse::<Bytes>().ok());
    sizes.next_back().map_or(HEAP_BYTES, |size| size.0)
}

pub(super) fn plugins(document: &Document, broker: &Element, out: &mut Output) {
    for plugin in document.objects(broker, "plugins") {
        match plugin.name.as_str() {
            "statisticsBrokerPlugin" => {
                out.no_effect(plugin, "statistics queries are always answered");
            }
            "runtimeConfigurationPlugin" => {
                out.unsupported(
                    plugin,
                    "the file is not watched; `replicamq reload` applies changes",
                );
            }
            name if DIAGNOSTIC_PLUGINS.contains(&name) => {
                out.unsupported(
                    plugin,
                    "use the log, the advisory topics or the console instead",
                );
            }
            _ => {}
        }
    }
}

/// Dismisses the remaining top-level beans that are known to be harmless.
pub(super) fn unused_beans(document: &Document, out: &mut Output) {
    for bean in document.beans.iter().filter(|bean| bean.is_unread()) {
        match bean.name.as_str() {
            "Log4jLogQuery" | "springContextHook" | "mbean-export" | "annotation-config" => {
                out.no_effect(bean, JVM_TUNING);
            }
            name if name.contains("DataSource") || name == "HikariConfig" => {
                out.no_effect(bean, "the store does not use this data source");
            }
            _ => {}
        }
    }
}

/// No key carries the zone, so a broker that starts from the converted file would lose it.
pub(super) fn time_zone(document: &Document, broker: &Element, out: &mut Output) {
    if let Some(name) = document.system_property(crate::time_zone::PROPERTY) {
        let text = format!(
            "cron schedules follow user.timezone only while it is in ACTIVEMQ_OPTS; start the broker with TZ={name} otherwise"
        );
        out.warning(broker, &text);
    }
}
