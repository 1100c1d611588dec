//! The attributes of each class of bean, with ActiveMQ's names and Java types.

use std::time::Duration;

use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;
use serde_json::{Value, json};

use self::Getter::{Bridge as N, Broker as B, Connection as C, Destination as D, Subscriber as S};
use super::beans::{Bean, Class, Subject, Subscriber, reference, remote_address};
use super::bridges::Bridge;
use super::facts::Facts;
use super::facts::Need::{
    self, Connections, Destinations, Health, Jobs, NextJobs, Nothing, Status, Subscribers, Totals,
};
use super::messages::{iso_time, or_null};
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
}

impl Attribute {
    pub(super) fn value(&self, bean: &Bean, facts: &Facts) -> Value {
        match (&self.3, &bean.subject) {
            (B(get), _) => get(facts),
            (D(get), Subject::Destination(one)) => get(one, facts),
            (S(get), Subject::Subscriber(one)) => get(one, facts),
            (C(get), Subject::Connection(one)) => get(one, facts),
            (N(get), Subject::Bridge(one)) => get(one, facts),
            _ => unreachable!("{} is in the table of another class", self.0),
        }
    }
}

pub(super) fn of(class: Class) -> impl Iterator<Item = &'static Attribute> {
    let (common, own): (&[_], &[_]) = match class {
        Class::Broker => (BROKER, &[]),
        Class::Health => (HEALTH, &[]),
        Class::Scheduler => (SCHEDULER, &[]),
        Class::Connector => (CONNECTOR, &[]),
        Class::Connection => (CONNECTION, &[]),
        Class::Queue => (DESTINATION, QUEUE),
        Class::Topic => (DESTINATION, &[]),
        Class::Consumer | Class::Durable => (SUBSCRIBER, &[]),
        Class::NetworkBridge => (BRIDGE, &[]),
    };
    common.iter().chain(own)
}

pub(super) const STRING: &str = "java.lang.String";
pub(super) const NAME: &str = "javax.management.ObjectName";
pub(super) const TABLE: &str = "javax.management.openmbean.TabularData";
pub(super) const MAP: &str = "java.util.Map";
const NAMES: &str = "[Ljavax.management.ObjectName;";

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
    Attribute("TotalEnqueueCount", "long", Totals, B(|f| f.totals.enqueued.into())),
    Attribute("TotalDequeueCount", "long", Totals, B(|f| f.totals.dequeued.into())),
    Attribute("TotalMessageCount", "long", Totals, B(|f| f.totals.depth.into())),
    Attribute("MemoryLimit", "long", Totals, B(|f| long(f.totals.memory_bytes_max))),
    Attribute("MemoryPercentUsage", "int", Totals, B(|f| percent(f.totals.memory_bytes, f.totals.memory_bytes_max))),
    Attribute("StoreLimit", "long", Totals, B(|f| long(f.totals.store_bytes_max))),
    Attribute("StorePercentUsage", "int", Totals, B(|f| percent(f.totals.store_bytes, f.totals.store_bytes_max))),
    Attribute("TempLimit", "long", Totals, B(|f| long(f.totals.temp_bytes_max))),
    // Non-persistent messages are never written to temporary files.
    Attribute("TempPercentUsage", "int", Nothing, B(|_| 0.into())),
    Attribute("Queues", NAMES, Destinations, B(|f| f.destinations("queue"))),
    Attribute("Topics", NAMES, Destinations, B(|f| f.destinations("topic"))),
    Attribute("QueueSubscribers", NAMES, Subscribers, B(|f| f.subscribers(|s| s.consumer.kind == "queue"))),
    Attribute("TopicSubscribers", NAMES, Subscribers, B(|f| f.subscribers(|s| s.consumer.kind == "topic" && s.durable.is_none()))),
    Attribute("DurableTopicSubscribers", NAMES, Subscribers, B(|f| f.subscribers(|s| s.durable.is_some() && s.is_active()))),
    Attribute("InactiveDurableTopicSubscribers", NAMES, Subscribers, B(|f| f.subscribers(|s| !s.is_active()))),
];

/// Empty for a SQL store without a journal, which has no directory.
fn data_directory(facts: &Facts) -> Value {
    let config = facts.admin.config();
    match &config.sql {
        Some(sql) if sql.journal_interval.is_none() => "".into(),
        _ => config.directory.to_string_lossy().into(),
    }
}

const HEALTH: &[Attribute] = &[Attribute("CurrentStatus", STRING, Status, B(health))];

#[rustfmt::skip]
const SCHEDULER: &[Attribute] = &[
    Attribute("AllJobs", TABLE, Jobs, B(|f| job_table(f.jobs.iter()))),
    Attribute("NextScheduleJobs", TABLE, NextJobs, B(|f| job_table(f.jobs.iter().take_while(|job| job.due_ms == f.jobs[0].due_ms)))),
    Attribute("NextScheduleTime", STRING, NextJobs, B(|f| job_time(f.jobs.first().map_or(0, |job| job.due_ms)).into())),
    Attribute("ScheduledMessageCount", "int", Totals, B(|f| f.totals.scheduled.into())),
];

#[rustfmt::skip]
const CONNECTOR: &[Attribute] = &[
    Attribute("UpdateClusterClients", "boolean", Nothing, B(|f| f.admin.config().update_cluster_clients.into())),
];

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
];

#[rustfmt::skip]
const DESTINATION: &[Attribute] = &[
    Attribute("Name", STRING, Nothing, D(|d, _| json!(d.name))),
    Attribute("QueueSize", "long", Nothing, D(|d, _| lists::queue_size(d).into())),
    Attribute("ConsumerCount", "long", Nothing, D(|d, _| d.consumers.into())),
    Attribute("ProducerCount", "long", Nothing, D(|d, _| d.producers.into())),
    Attribute("EnqueueCount", "long", Nothing, D(|d, _| d.enqueued.into())),
    Attribute("DequeueCount", "long", Nothing, D(|d, _| d.dequeued.into())),
    Attribute("DispatchCount", "long", Nothing, D(|d, _| (d.dequeued + d.in_flight).into())),
    Attribute("InFlightCount", "long", Nothing, D(|d, _| d.in_flight.into())),
    Attribute("ExpiredCount", "long", Nothing, D(|d, _| d.expired.into())),
    Attribute("AverageEnqueueTime", "double", Nothing, D(|d, _| d.enqueue_time_average_ms.into())),
    Attribute("MinEnqueueTime", "long", Nothing, D(|d, _| whole(d.enqueue_time_min_ms))),
    Attribute("MaxEnqueueTime", "long", Nothing, D(|d, _| whole(d.enqueue_time_max_ms))),
    Attribute("AverageMessageSize", "long", Nothing, D(|d, _| d.bytes.checked_div(d.depth).unwrap_or(0).into())),
    Attribute("StoreMessageSize", "long", Nothing, D(|d, _| d.bytes.into())),
    Attribute("MemoryUsageByteCount", "long", Nothing, D(|d, _| d.bytes.into())),
    Attribute("MemoryLimit", "long", Nothing, D(|d, _| long(d.bytes_max))),
    Attribute("MemoryPercentUsage", "int", Nothing, D(|d, _| percent(d.bytes, d.bytes_max))),
    Attribute("DLQ", "boolean", Nothing, D(|d, _| d.is_dead_letter_queue.into())),
    Attribute("Subscriptions", NAMES, Subscribers, D(|d, f| f.subscribers_of(d))),
];

const QUEUE: &[Attribute] = &[Attribute(
    "Paused",
    "boolean",
    Nothing,
    D(|d, _| d.is_paused.into()),
)];

#[rustfmt::skip]
const SUBSCRIBER: &[Attribute] = &[
    Attribute("ClientId", STRING, Nothing, S(|s, _| json!(s.consumer.client_id))),
    Attribute("UserName", STRING, Nothing, S(|s, _| or_null(&s.consumer.user))),
    Attribute("ConnectionId", STRING, Connections, S(|s, f| lists::connection_id(f.connections.get(&s.consumer.connection)).into())),
    Attribute("Connection", NAME, Connections, S(connection_of)),
    Attribute("SubscriptionName", STRING, Nothing, S(|s, _| or_null(&s.consumer.durable))),
    Attribute("DestinationName", STRING, Nothing, S(|s, _| json!(s.consumer.name))),
    Attribute("DestinationQueue", "boolean", Nothing, S(|s, _| (s.consumer.kind == "queue").into())),
    Attribute("DestinationTopic", "boolean", Nothing, S(|s, _| (s.consumer.kind == "topic").into())),
    Attribute("Selector", STRING, Nothing, S(|s, _| or_null(&s.consumer.selector))),
    Attribute("Active", "boolean", Nothing, S(|s, _| s.is_active().into())),
    Attribute("Durable", "boolean", Nothing, S(|s, _| s.durable.is_some().into())),
    Attribute("Exclusive", "boolean", Nothing, S(|s, _| s.consumer.is_exclusive.into())),
    Attribute("PrefetchSize", "int", Nothing, S(|s, _| s.consumer.prefetch.into())),
    Attribute("PendingQueueSize", "int", Nothing, S(|s, _| s.consumer.pending.into())),
    Attribute("DispatchedQueueSize", "int", Nothing, S(|s, _| s.consumer.in_flight.into())),
    Attribute("MessageCountAwaitingAcknowledge", "int", Nothing, S(|s, _| s.consumer.in_flight.into())),
    Attribute("DispatchedCounter", "long", Nothing, S(|s, _| s.consumer.dispatched.into())),
    Attribute("EnqueueCounter", "long", Nothing, S(|s, _| (s.consumer.dispatched + s.consumer.pending).into())),
    Attribute("DequeueCounter", "long", Nothing, S(|s, _| s.consumer.dispatched.saturating_sub(s.consumer.in_flight).into())),
];

#[rustfmt::skip]
const CONNECTION: &[Attribute] = &[
    Attribute("ClientId", STRING, Nothing, C(|c, _| or_null(&c.client_id))),
    Attribute("UserName", STRING, Nothing, C(|c, _| or_null(&c.user))),
    Attribute("RemoteAddress", STRING, Nothing, C(|c, _| remote_address(c).into())),
    Attribute("Blocked", "boolean", Nothing, C(|c, _| c.is_blocked.into())),
    Attribute("Consumers", NAMES, Subscribers, C(|c, f| f.consumers_of(c.id))),
    // Only open connections are listed.
    Attribute("Active", "boolean", Nothing, C(|_, _| true.into())),
    Attribute("Connected", "boolean", Nothing, C(|_, _| true.into())),
    // The broker does not measure these, and py-activemq-manager fails without them.
    Attribute("Slow", "boolean", Nothing, B(|_| Value::Null)),
    Attribute("DispatchQueueSize", "int", Nothing, B(|_| Value::Null)),
    Attribute("ActiveTransactionCount", "int", Nothing, B(|_| Value::Null)),
    Attribute("OldestActiveTransactionDuration", "java.lang.Long", Nothing, B(|_| Value::Null)),
];

/// A limit within the range of a Java `long`.
fn long(limit: u64) -> Value {
    i64::try_from(limit).unwrap_or(i64::MAX).into()
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "ActiveMQ gives whole milliseconds"
)]
fn whole(ms: f64) -> Value {
    (ms as i64).into()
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
