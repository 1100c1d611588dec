//! The attributes of each class of bean, with ActiveMQ's names and Java types.

use std::time::Duration;

use replicamq_core::Difference;
use replicamq_core::admin::TRANSACTION_MESSAGES_LIMIT;
use replicamq_proto::admin::v1 as wire;
use replicamq_proto::management::v1::{BrokerStatistics, Cache, DestinationStatistics, Summary};
use replicamq_transport::clock;
use serde_json::{Value, json};

use self::Getter::{
    Bridge as N, Broker as B, BrokerUsage as BU, Connection as C, Connector, Cursor,
    Destination as D, DestinationUsage as DU, Producer as P, Subscriber as S,
};
use super::beans::{Bean, Class, Subject, activemq_url, reference, remote_address};
use super::bridges::Bridge;
use super::destinations::is_temporary;
use super::facts::Facts;
use super::facts::Need::{
    self, Connections, DelayedCount, Destinations, FirstJob, Groups, Health, Jobs, NextJobs,
    Nothing, Producers, Status, Subscribers, Totals,
};
use super::failure::Failure;
use super::messages::{iso_time, or_null};
use super::subscribers::Subscriber;
use crate::legacy::lists;

/// The name, the Java type, the facts that the getter reads, and the getter.
#[derive(Debug)]
pub(super) struct Attribute(
    pub(super) &'static str,
    pub(super) &'static str,
    pub(super) Need,
    Getter,
);

#[derive(Debug)]
enum Getter {
    Broker(fn(&Facts) -> Value),
    Destination(fn(&wire::DestinationStatus, &Facts) -> Value),
    Subscriber(fn(&Subscriber, &Facts) -> Value),
    Connection(fn(&wire::ConnectionStatus, &Facts) -> Value),
    Bridge(fn(&Bridge, &Facts) -> Value),
    Producer(fn(&wire::ProducerStatus, &Facts) -> Value),
    Connector(fn(&str, &Facts) -> Value),
    BrokerUsage(fn(&BrokerStatistics, &Facts) -> Value),
    DestinationUsage(fn(&DestinationStatistics) -> Value),
    Cursor(fn(Cache) -> Value),
}

impl Attribute {
    pub(super) fn value(&self, bean: &Bean, facts: &Facts) -> Value {
        match (&self.3, &bean.subject) {
            (B(get), _) => get(facts),
            (D(get), Subject::Destination(one)) => get(one, facts),
            (S(get), Subject::Subscriber(one)) => get(one, facts),
            (C(get), Subject::Connection(one)) => get(one, facts),
            (N(get), Subject::Bridge(one)) => get(one, facts),
            (P(get), Subject::Producer(one)) => get(one, facts),
            (Connector(get), Subject::Connector(name)) => get(name, facts),
            (BU(get), _) => facts
                .totals
                .statistics
                .as_ref()
                .map(|own| get(own, facts))
                .into(),
            (DU(get), Subject::Destination(one)) => one.statistics.as_deref().map(get).into(),
            (Cursor(get), _) => bean.cache().map(get).into(),
            _ => unreachable!("{} is in the table of another class", self.0),
        }
    }
}

pub(super) fn of(class: Class) -> impl Iterator<Item = &'static Attribute> {
    let tables: &[&[_]] = match class {
        Class::Broker => &[BROKER],
        Class::Health => &[HEALTH],
        Class::Scheduler => &[SCHEDULER],
        Class::Connector => &[CONNECTOR],
        Class::Connection => &[CONNECTION],
        Class::Queue => &[DESTINATION, QUEUE, CURSOR],
        Class::Topic => &[DESTINATION],
        Class::Consumer => &[SUBSCRIBER],
        Class::TopicConsumer => &[SUBSCRIBER, TOPIC_SUBSCRIBER],
        Class::Durable => &[SUBSCRIBER, CURSOR],
        Class::Producer => &[PRODUCER],
        Class::NetworkBridge => &[BRIDGE],
    };
    tables.iter().copied().flatten()
}

pub(super) const STRING: &str = "java.lang.String";
pub(super) const NAME: &str = "javax.management.ObjectName";
pub(super) const TABLE: &str = "javax.management.openmbean.TabularData";
pub(super) const MAP: &str = "java.util.Map";
const NAMES: &str = "[Ljavax.management.ObjectName;";

/// For a setting of ActiveMQ whose behavior cannot be turned off here.
const ALWAYS: Getter = B(|_| true.into());
const NEVER: Getter = B(|_| false.into());

#[rustfmt::skip]
const BROKER: &[Attribute] = &[
    Attribute("BrokerName", STRING, Nothing, B(|f| f.admin.broker_name().into())),
    Attribute("BrokerId", STRING, Totals, B(|f| json!(f.totals.broker_id))),
    Attribute("BrokerVersion", STRING, Nothing, B(|_| env!("CARGO_PKG_VERSION").into())),
    Attribute("Slave", "boolean", Health, B(|f| (!f.health.is_master).into())),
    Attribute("Persistent", "boolean", Nothing, B(|f| (f.admin.config().store != replicamq_config::StoreKind::Memory).into())),
    Attribute("DataDirectory", STRING, Nothing, B(data_directory)),
    Attribute("UptimeMillis", "long", Status, B(|f| uptime_ms(f).into())),
    Attribute("Uptime", STRING, Status, B(|f| humantime::format_duration(Duration::from_secs(uptime_ms(f) / 1_000)).to_string().into())),
    Attribute("TransportConnectors", MAP, Nothing, B(|f| f.names.connectors.iter().rev().cloned().collect())),
    Attribute("JMSJobScheduler", NAME, Nothing, B(|f| reference(&f.names.scheduler()))),
    Attribute("CurrentConnectionsCount", "int", Totals, B(|f| f.totals.connections.into())),
    Attribute("TotalConnectionsCount", "long", Totals, B(|f| f.totals.connections_opened.into())),
    Attribute("TotalConsumerCount", "long", Totals, B(|f| f.totals.consumers.into())),
    Attribute("TotalProducerCount", "long", Totals, B(|f| f.totals.producers.into())),
    Attribute("TotalEnqueueCount", "long", Totals, B(|f| f.totals.statistics.as_ref().map_or(f.totals.enqueued, |own| own.enqueued).into())),
    Attribute("TotalDequeueCount", "long", Totals, B(|f| f.totals.statistics.as_ref().map_or(f.totals.dequeued, |own| own.dequeued).into())),
    Attribute("TotalMessageCount", "long", Totals, B(|f| f.totals.depth.into())),
    Attribute("MemoryLimit", "long", Totals, B(|f| long(f.totals.memory_bytes_max))),
    Attribute("MemoryPercentUsage", "int", Totals, B(|f| percent(f.totals.memory_bytes, f.totals.memory_bytes_max))),
    Attribute("StoreLimit", "long", Totals, B(|f| long(f.totals.store_bytes_max))),
    Attribute("StorePercentUsage", "int", Totals, B(|f| percent(f.totals.statistics.as_ref().map_or(f.totals.store_bytes, |own| own.store_bytes), f.totals.store_bytes_max))),
    Attribute("TempLimit", "long", Totals, B(|f| long(f.totals.temp_bytes_max))),
    Attribute("TempPercentUsage", "int", Totals, BU(|u, f| percent(u.temp_bytes, f.totals.temp_bytes_max))),
    Attribute("JobSchedulerStoreLimit", "long", Totals, BU(|u, _| long(u.scheduled_bytes_max))),
    Attribute("JobSchedulerStorePercentUsage", "int", Totals, BU(|u, _| percent(u.scheduled_bytes, u.scheduled_bytes_max))),
    Attribute("AverageMessageSize", "long", Totals, BU(|u, _| whole(mean(u.message_bytes)))),
    Attribute("MinMessageSize", "long", Totals, BU(|u, _| u.message_bytes.unwrap_or_default().min.into())),
    Attribute("MaxMessageSize", "long", Totals, BU(|u, _| u.message_bytes.unwrap_or_default().max.into())),
    Attribute("StatisticsEnabled", "boolean", Nothing, ALWAYS),
    Attribute("Queues", NAMES, Destinations("queue"), B(|f| f.destinations("queue"))),
    Attribute("Topics", NAMES, Destinations("topic"), B(|f| f.destinations("topic"))),
    Attribute("TemporaryQueues", NAMES, Destinations("temp-queue"), B(|f| f.destinations("temp-queue"))),
    Attribute("TemporaryTopics", NAMES, Destinations("temp-topic"), B(|f| f.destinations("temp-topic"))),
    Attribute("QueueProducers", NAMES, Producers, B(|f| f.producers("queue"))),
    Attribute("TopicProducers", NAMES, Producers, B(|f| f.producers("topic"))),
    Attribute("TemporaryQueueProducers", NAMES, Producers, B(|f| f.producers("temp-queue"))),
    Attribute("TemporaryTopicProducers", NAMES, Producers, B(|f| f.producers("temp-topic"))),
    Attribute("DynamicDestinationProducers", NAMES, Producers, B(|f| f.producers(""))),
    Attribute("TemporaryQueueSubscribers", NAMES, Subscribers, B(|f| f.subscribers(|s| s.consumer.kind == "temp-queue"))),
    Attribute("TemporaryTopicSubscribers", NAMES, Subscribers, B(|f| f.subscribers(|s| s.consumer.kind == "temp-topic"))),
    Attribute("QueueSubscribers", NAMES, Subscribers, B(|f| f.subscribers(|s| s.consumer.kind == "queue"))),
    Attribute("TopicSubscribers", NAMES, Subscribers, B(|f| f.subscribers(|s| s.consumer.kind == "topic" && s.durable.is_none()))),
    Attribute("DurableTopicSubscribers", NAMES, Subscribers, B(|f| f.subscribers(|s| s.durable.is_some() && s.is_active()))),
    Attribute("InactiveDurableTopicSubscribers", NAMES, Subscribers, B(|f| f.subscribers(|s| !s.is_active()))),
    Attribute("TotalQueuesCount", "int", Destinations("queue"), B(|f| f.count("queue"))),
    Attribute("TotalManagedQueuesCount", "int", Destinations("queue"), B(|f| f.count("queue"))),
    Attribute("TotalTemporaryQueuesCount", "int", Destinations("temp-queue"), B(|f| f.count("temp-queue"))),
    Attribute("TotalTopicsCount", "int", Destinations("topic"), B(|f| f.count("topic"))),
    Attribute("TotalManagedTopicsCount", "int", Destinations("topic"), B(|f| f.count("topic"))),
    Attribute("TotalTemporaryTopicsCount", "int", Destinations("temp-topic"), B(|f| f.count("temp-topic"))),
    Attribute("MaxUncommittedCount", "int", Totals, BU(|u, _| int(u.transaction_messages_max))),
    Attribute("TotalMaxUncommittedExceededCount", "long", Totals, B(oversized_transactions)),
    Attribute("DedicatedTaskRunner", "boolean", Nothing, NEVER),
    Attribute("VirtualThreadTaskRunner", "boolean", Nothing, NEVER),
];

/// Empty for a SQL store without a journal, which has no directory.
fn data_directory(facts: &Facts) -> Value {
    let config = facts.admin.config();
    match &config.sql {
        Some(sql) if sql.journal_interval.is_none() => "".into(),
        _ => config.directory.to_string_lossy().into(),
    }
}

fn oversized_transactions(facts: &Facts) -> Value {
    let mut all = facts.totals.reached_limits.iter();
    all.find(|it| it.limit == TRANSACTION_MESSAGES_LIMIT)
        .map_or(0, |it| it.count)
        .into()
}

const HEALTH: &[Attribute] = &[Attribute("CurrentStatus", STRING, Status, B(health))];

#[rustfmt::skip]
const SCHEDULER: &[Attribute] = &[
    Attribute("AllJobs", TABLE, Jobs, B(|f| jobs_or_error(f.jobs.all()))),
    Attribute("NextScheduleJobs", TABLE, NextJobs, B(|f| jobs_or_error(f.jobs.earliest()))),
    Attribute("NextScheduleTime", STRING, FirstJob, B(|f| job_time(f.jobs.listed.first().map_or(0, |job| job.due_ms)).into())),
    Attribute("ScheduledMessageCount", "int", Totals, B(|f| f.totals.scheduled.into())),
    Attribute("DelayedMessageCount", "int", DelayedCount, B(|f| f.delayed_count.into())),
];

#[rustfmt::skip]
const CONNECTOR: &[Attribute] = &[
    Attribute("UpdateClusterClients", "boolean", Nothing, Connector(updates_clients)),
    Attribute("UpdateClusterClientsOnRemove", "boolean", Nothing, Connector(updates_clients)),
    // Only the master accepts clients, and they are told of every node.
    Attribute("RebalanceClusterClients", "boolean", Nothing, B(|_| false.into())),
    Attribute("UpdateClusterFilter", STRING, Nothing, B(|_| Value::Null)),
    Attribute("AllowLinkStealingEnabled", "boolean", Nothing, Connector(|name, f| overrides(name, f).link_stealing.unwrap_or(name.starts_with("mqtt")).into())),
    Attribute("Name", STRING, Nothing, Connector(|name, _| name.into())),
    Attribute("BrokerName", STRING, Nothing, B(|f| f.admin.broker_name().into())),
    Attribute("URI", STRING, Nothing, Connector(uri)),
    Attribute("ConnectURI", STRING, Nothing, Connector(uri)),
    Attribute("PublishableConnectURI", STRING, Nothing, Connector(uri)),
    Attribute("AutoStart", "boolean", Nothing, ALWAYS),
    Attribute("Started", "boolean", Health, B(|f| f.health.is_master.into())),
    Attribute("ConnectionCount", "int", Connections, Connector(|name, f| f.connections.values().filter(|c| f.names.connector_of(c) == name).count().into())),
    Attribute("MaxConnectionExceededCount", "long", Need::Refusals, B(|f| f.connections_refused.into())),
    Attribute("MaximumProducersAllowedPerConnection", "int", Nothing, Connector(|name, f| int(overrides(name, f).producers_max.unwrap_or(u64::MAX)))),
    Attribute("MaximumConsumersAllowedPerConnection", "int", Nothing, Connector(|name, f| int(overrides(name, f).consumers_max.unwrap_or(u64::MAX)))),
    Attribute("AuditNetworkProducers", "boolean", Nothing, ALWAYS),
    Attribute("EnableStatusMonitor", "boolean", Nothing, NEVER),
    Attribute("StatisticsEnabled", "boolean", Nothing, ALWAYS),
];

fn overrides(connector: &str, facts: &Facts) -> replicamq_config::Overrides {
    let mut ports = facts.admin.config().clients.iter();
    let port = ports.find(|port| port.name() == connector);
    port.map(|port| port.protocols.overrides)
        .unwrap_or_default()
}

fn updates_clients(connector: &str, facts: &Facts) -> Value {
    let own = overrides(connector, facts).cluster_updates;
    own.unwrap_or(facts.admin.config().update_cluster_clients)
        .into()
}

fn uri(connector: &str, facts: &Facts) -> Value {
    let mut all = facts.names.connectors.iter();
    all.find(|(name, _)| *name == connector)
        .map(|(name, url)| activemq_url(name, url))
        .into()
}

#[rustfmt::skip]
const BRIDGE: &[Attribute] = &[
    Attribute("LocalBrokerName", STRING, Nothing, B(|f| f.admin.broker_name().into())),
    Attribute("RemoteBrokerName", STRING, Nothing, N(|n, _| json!(n.peer.name))),
    Attribute("RemoteBrokerId", STRING, Nothing, N(|n, _| json!(n.peer.id))),
    Attribute("RemoteAddress", STRING, Nothing, N(|n, _| n.remote_address().into())),
    Attribute("CreatedByDuplex", "boolean", Nothing, N(|n, _| (!n.connection.is_dialer).into())),
    Attribute("EnqueueCounter", "long", Nothing, N(|n, _| (n.peer.forwarded + n.peer.unconfirmed).into())),
    Attribute("DequeueCounter", "long", Nothing, N(|n, _| n.peer.forwarded.into())),
    Attribute("ReceivedCounter", "long", Nothing, N(|n, _| n.peer.received.into())),
    Attribute("StartedTimestamp", "long", Nothing, N(|n, _| n.connection.connected_ms.into())),
];

#[rustfmt::skip]
const DESTINATION: &[Attribute] = &[
    Attribute("Name", STRING, Nothing, D(|d, _| json!(d.name))),
    Attribute("QueueSize", "long", Nothing, D(|d, _| lists::queue_size(d).into())),
    Attribute("ConsumerCount", "long", Nothing, D(|d, _| d.consumers.into())),
    Attribute("ProducerCount", "long", Nothing, D(|d, _| d.producers.into())),
    Attribute("EnqueueCount", "long", Nothing, D(|d, _| d.enqueued.into())),
    Attribute("DequeueCount", "long", Nothing, D(|d, _| d.dequeued.into())),
    Attribute("DispatchCount", "long", Nothing, D(|d, f| as_activemq(d, f).map_or(d.dequeued + d.in_flight - d.statistics.as_ref().map_or(0, |u| u.purged), |u| u.dispatched).into())),
    Attribute("InFlightCount", "long", Nothing, D(|d, _| d.in_flight.into())),
    Attribute("ExpiredCount", "long", Nothing, D(|d, _| d.expired.into())),
    Attribute("AverageEnqueueTime", "double", Nothing, D(|d, _| d.enqueue_time_average_ms.into())),
    Attribute("MinEnqueueTime", "long", Nothing, D(|d, _| whole(d.enqueue_time_min_ms))),
    Attribute("MaxEnqueueTime", "long", Nothing, D(|d, _| whole(d.enqueue_time_max_ms))),
    Attribute("AverageMessageSize", "long", Nothing, D(average_size)),
    Attribute("StoreMessageSize", "long", Nothing, D(|d, _| d.bytes.into())),
    Attribute("MemoryUsageByteCount", "long", Nothing, D(|d, _| d.bytes.into())),
    Attribute("MemoryLimit", "long", Nothing, D(|d, _| long(d.bytes_max))),
    Attribute("MemoryPercentUsage", "int", Nothing, D(|d, _| percent(d.bytes, d.bytes_max))),
    Attribute("MinMessageSize", "long", Nothing, DU(|u| u.message_bytes.unwrap_or_default().min.into())),
    Attribute("MaxMessageSize", "long", Nothing, DU(|u| u.message_bytes.unwrap_or_default().max.into())),
    Attribute("ForwardCount", "long", Nothing, DU(|u| u.forwarded.into())),
    Attribute("BlockedSends", "long", Nothing, DU(|u| u.blocked_sends.into())),
    Attribute("TotalBlockedTime", "long", Nothing, DU(|u| u.blocked_ms.unwrap_or_default().total.into())),
    Attribute("AverageBlockedTime", "double", Nothing, DU(|u| mean(u.blocked_ms).into())),
    Attribute("TempUsageLimit", "long", Nothing, DU(|u| long(u.temp_bytes_max))),
    Attribute("TempUsagePercentUsage", "int", Nothing, DU(|u| percent(u.temp_bytes, u.temp_bytes_max))),
    Attribute("MaxPageSize", "int", Nothing, DU(|u| u.cached_messages_max.into())),
    Attribute("MaxAuditDepth", "int", Nothing, DU(|u| u.duplicate_window.into())),
    Attribute("PrioritizedMessages", "boolean", Nothing, DU(|u| u.is_prioritized.into())),
    Attribute("AlwaysRetroactive", "boolean", Nothing, DU(|u| u.is_always_retroactive.into())),
    Attribute("ProducerFlowControl", "boolean", Nothing, ALWAYS),
    Attribute("UseCache", "boolean", Nothing, ALWAYS),
    Attribute("DLQ", "boolean", Nothing, D(|d, _| d.is_dead_letter_queue.into())),
    Attribute("Subscriptions", NAMES, Subscribers, D(|d, f| f.subscribers_of(d))),
    Attribute("NetworkEnqueues", "long", Nothing, DU(|u| u.received.into())),
    Attribute("NetworkDequeues", "long", Nothing, DU(|u| u.forwarded.into())),
    Attribute("MaxBrowsePageSize", "int", Nothing, DU(|u| int(if u.browse_max == 0 { u64::MAX } else { u.browse_max }))),
    Attribute("EnableAudit", "boolean", Nothing, DU(|u| (u.duplicate_window > 0).into())),
    Attribute("AdvancedNetworkStatisticsEnabled", "boolean", Nothing, ALWAYS),
    Attribute("AdvancedMessageStatisticsEnabled", "boolean", Nothing, NEVER),
    // These have the values that ActiveMQ reports while that setting is off.
    Attribute("EnqueuedMessageId", STRING, Nothing, B(|_| Value::Null)),
    Attribute("EnqueuedMessageClientId", STRING, Nothing, B(|_| Value::Null)),
    Attribute("EnqueuedMessageTimestamp", "long", Nothing, B(|_| 0.into())),
    Attribute("EnqueuedMessageBrokerInTime", "long", Nothing, B(|_| 0.into())),
    Attribute("DequeuedMessageId", STRING, Nothing, B(|_| Value::Null)),
    Attribute("DequeuedMessageClientId", STRING, Nothing, B(|_| Value::Null)),
    Attribute("DequeuedMessageTimestamp", "long", Nothing, B(|_| 0.into())),
    Attribute("DequeuedMessageBrokerInTime", "long", Nothing, B(|_| 0.into())),
    Attribute("DequeuedMessageBrokerOutTime", "long", Nothing, B(|_| 0.into())),
];

/// The statistics, for the two attributes that have ActiveMQ's meaning only in its compatibility mode.
fn as_activemq<'a>(
    one: &'a wire::DestinationStatus,
    facts: &Facts,
) -> Option<&'a DestinationStatistics> {
    let is_compatible = facts
        .admin
        .config()
        .compatibility
        .selects(Difference::JolokiaStatistics);
    one.statistics.as_deref().filter(|_| is_compatible)
}

fn average_size(one: &wire::DestinationStatus, facts: &Facts) -> Value {
    match as_activemq(one, facts) {
        Some(statistics) => whole(mean(statistics.message_bytes)),
        None => one.bytes.checked_div(one.depth).unwrap_or(0).into(),
    }
}

#[rustfmt::skip]
const QUEUE: &[Attribute] = &[
    Attribute("Paused", "boolean", Nothing, D(|d, _| d.is_paused.into())),
    Attribute("CacheEnabled", "boolean", Nothing, Cursor(|c| (!c.is_paging).into())),
    Attribute("MessageGroups", MAP, Groups, D(|d, f| f.groups_of(d))),
    // ActiveMQ's name for a bounded table that evicts the least recently used group.
    Attribute("MessageGroupType", STRING, Nothing, B(|_| "cached".into())),
];

#[rustfmt::skip]
const CURSOR: &[Attribute] = &[
    Attribute("CursorFull", "boolean", Nothing, Cursor(|c| c.is_full.into())),
    Attribute("CursorMemoryUsage", "long", Nothing, Cursor(|c| c.bytes.into())),
    Attribute("CursorPercentUsage", "int", Nothing, Cursor(|c| percent(c.bytes, c.bytes_max))),
];

#[rustfmt::skip]
const SUBSCRIBER: &[Attribute] = &[
    Attribute("ClientId", STRING, Nothing, S(|s, _| json!(s.consumer.client_id))),
    Attribute("UserName", STRING, Nothing, S(|s, _| or_null(&s.consumer.user))),
    Attribute("ConnectionId", STRING, Connections, S(|s, f| lists::connection_id(f.connections.get(&s.consumer.connection)).into())),
    Attribute("Connection", NAME, Connections, S(connection_of)),
    Attribute("SubscriptionName", STRING, Nothing, S(|s, _| or_null(&s.consumer.durable))),
    Attribute("DestinationName", STRING, Nothing, S(|s, _| json!(s.consumer.name))),
    Attribute("DestinationQueue", "boolean", Nothing, S(|s, _| s.consumer.kind.ends_with("queue").into())),
    Attribute("DestinationTopic", "boolean", Nothing, S(|s, _| s.consumer.kind.ends_with("topic").into())),
    Attribute("Selector", STRING, Nothing, S(|s, _| or_null(&s.consumer.selector))),
    Attribute("Active", "boolean", Nothing, S(|s, _| s.is_active().into())),
    Attribute("Durable", "boolean", Nothing, S(|s, _| s.durable.is_some().into())),
    Attribute("Exclusive", "boolean", Nothing, S(|s, _| s.consumer.is_exclusive.into())),
    Attribute("PrefetchSize", "int", Nothing, S(|s, _| s.consumer.prefetch.into())),
    Attribute("PendingQueueSize", "int", Nothing, S(|s, _| s.consumer.pending.into())),
    Attribute("DispatchedQueueSize", "int", Nothing, S(|s, _| s.consumer.in_flight.into())),
    Attribute("MessageCountAwaitingAcknowledge", "int", Nothing, S(|s, _| s.consumer.in_flight.into())),
    Attribute("DispatchedCounter", "long", Nothing, S(|s, _| s.counts().dispatched.into())),
    Attribute("EnqueueCounter", "long", Nothing, S(|s, _| s.counts().enqueued.into())),
    Attribute("DequeueCounter", "long", Nothing, S(|s, _| s.counts().dequeued.into())),
    Attribute("ConsumedCount", "long", Nothing, S(|s, _| s.counts().dequeued.into())),
    Attribute("SessionId", "long", Nothing, S(|s, _| id_part(&s.consumer.id, 1))),
    Attribute("SubscriptionId", "long", Nothing, S(|s, _| id_part(&s.consumer.id, 0))),
    Attribute("DestinationTemporary", "boolean", Nothing, S(|s, _| s.statistics.is_temporary.into())),
    Attribute("Network", "boolean", Nothing, S(|s, _| s.statistics.is_network.into())),
    Attribute("Retroactive", "boolean", Nothing, S(|s, _| s.statistics.is_retroactive.into())),
    Attribute("NoLocal", "boolean", Nothing, S(|s, _| s.statistics.is_no_local.into())),
    Attribute("SlowConsumer", "boolean", Nothing, S(|s, _| s.statistics.is_slow.into())),
    Attribute("Priority", "byte", Nothing, S(|s, _| s.statistics.priority.into())),
    Attribute("MaximumPendingMessageLimit", "int", Nothing, S(|s, _| s.statistics.requested_pending_max.into())),
    Attribute("DispatchAsync", "boolean", Nothing, S(|s, _| s.is_active().into())),
];

#[rustfmt::skip]
const TOPIC_SUBSCRIBER: &[Attribute] = &[
    Attribute("DiscardedCount", "int", Nothing, S(|s, _| s.statistics.dropped.into())),
    Attribute("MaximumPendingQueueSize", "int", Nothing, S(|s, _| s.statistics.pending_max.map_or(-1, i64::from).into())),
];

#[rustfmt::skip]
const PRODUCER: &[Attribute] = &[
    Attribute("ProducerId", STRING, Nothing, P(|p, _| json!(p.id))),
    Attribute("SessionId", "long", Nothing, P(|p, _| id_part(&p.id, 1))),
    Attribute("ClientId", STRING, Nothing, P(|p, _| json!(p.client_id))),
    Attribute("ConnectionId", STRING, Connections, P(|p, f| lists::connection_id(f.connections.get(&p.connection)).into())),
    Attribute("UserName", STRING, Connections, P(|p, f| f.connections.get(&p.connection).map(|c| or_null(&c.user)).into())),
    Attribute("DestinationName", STRING, Nothing, P(|p, _| or_null(&p.name))),
    Attribute("DestinationQueue", "boolean", Nothing, P(|p, _| p.kind.ends_with("queue").into())),
    Attribute("DestinationTopic", "boolean", Nothing, P(|p, _| p.kind.ends_with("topic").into())),
    Attribute("DestinationTemporary", "boolean", Nothing, P(|p, _| is_temporary(&p.kind).into())),
    Attribute("ProducerBlocked", "boolean", Nothing, P(|p, _| p.is_blocked.into())),
];

#[rustfmt::skip]
const CONNECTION: &[Attribute] = &[
    Attribute("ClientId", STRING, Nothing, C(|c, _| or_null(&c.client_id))),
    Attribute("UserName", STRING, Nothing, C(|c, _| or_null(&c.user))),
    Attribute("RemoteAddress", STRING, Nothing, C(|c, _| remote_address(c).into())),
    Attribute("Blocked", "boolean", Nothing, C(|c, _| c.is_blocked.into())),
    Attribute("Consumers", NAMES, Subscribers, C(|c, f| f.consumers_of(c.id))),
    Attribute("Slow", "boolean", Subscribers, C(|c, f| f.on_connection(c.id).any(|s| s.statistics.is_slow).into())),
    Attribute("Producers", NAMES, Producers, C(|c, f| f.producers_where(|p| p.connection == c.id))),
    Attribute("ConnectionId", STRING, Nothing, C(|c, _| lists::connection_id(Some(c)).into())),
    Attribute("ConnectedTimestamp", "long", Nothing, C(|c, _| c.connected_ms.into())),
    Attribute("NetworkConnection", "boolean", Nothing, C(|c, _| c.is_bridge.into())),
    Attribute("DispatchQueueSize", "int", Nothing, C(|c, _| c.unwritten.into())),
    Attribute("ActiveTransactionCount", "int", Nothing, C(|c, _| c.transactions.into())),
    // Only open connections are listed.
    Attribute("Active", "boolean", Nothing, C(|_, _| true.into())),
    Attribute("Connected", "boolean", Nothing, C(|_, _| true.into())),
    // The broker does not measure this, and py-activemq-manager fails without it.
    Attribute("OldestActiveTransactionDuration", "java.lang.Long", Nothing, B(|_| Value::Null)),
];

/// A limit within the range of a Java `long`.
fn long(limit: u64) -> Value {
    i64::try_from(limit).unwrap_or(i64::MAX).into()
}

fn int(limit: impl TryInto<i32>) -> Value {
    limit.try_into().unwrap_or(i32::MAX).into()
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "ActiveMQ gives whole numbers"
)]
fn whole(number: f64) -> Value {
    (number as i64).into()
}

#[expect(
    clippy::cast_precision_loss,
    reason = "statistics need not be exact beyond 2^53"
)]
fn mean(summary: Option<Summary>) -> f64 {
    summary.map_or(0.0, |all| all.total as f64 / all.count.max(1) as f64)
}

/// A number of a JMS consumer or producer id, counted from its end; 0 if there is none.
fn id_part(id: &str, index: usize) -> Value {
    let part = id.rsplit(':').nth(index);
    part.and_then(|part| part.parse::<i64>().ok())
        .unwrap_or(0)
        .into()
}

fn percent(used: u64, limit: u64) -> Value {
    used.saturating_mul(100)
        .checked_div(limit)
        .unwrap_or(0)
        .into()
}

fn uptime_ms(facts: &Facts) -> u64 {
    clock::unix_ms().saturating_sub(facts.status.started_ms)
}

fn connection_of(subscriber: &Subscriber, facts: &Facts) -> Value {
    let connection = facts.connections.get(&subscriber.consumer.connection);
    let name = connection.and_then(|one| facts.names.connection(one).next());
    name.as_ref().map(reference).unwrap_or_default()
}

pub(super) fn health(facts: &Facts) -> Value {
    let worries: Vec<&str> = facts.worries().map(|one| one.summary.as_str()).collect();
    match &*worries {
        [] => "Good".into(),
        _ => format!("Getting Worried {{{}}}", worries.join(" , ")).into(),
    }
}

/// In the form `2026-01-31 23:59:59`, in UTC.
pub(super) fn job_time(ms: u64) -> String {
    iso_time(ms).replace('T', " ").replace('Z', "")
}

/// A failure becomes the attribute's value, so that a monitor which reads all attributes still gets the others.
fn jobs_or_error(jobs: Result<&[wire::ScheduledJob], Failure>) -> Value {
    jobs.map_or_else(|failure| failure.as_value(), |jobs| job_table(jobs.iter()))
}

/// The time at which a job was created is not recorded, so its `start` is the time at which it is due.
pub(super) fn job_table<'a>(jobs: impl Iterator<Item = &'a wire::ScheduledJob>) -> Value {
    let row = |job: &'a wire::ScheduledJob| {
        let due = job_time(job.due_ms);
        let row = json!({
            "jobId": job.id, "cronEntry": job.cron, "start": due, "delay": 0, "next": due,
            "period": job.period_ms, "repeat": job.repeat,
        });
        (&job.id, row)
    };
    jobs.map(row).collect()
}
