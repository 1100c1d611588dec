//! The names, labels and help texts of the metrics, in Prometheus's text format.
//!
//! A node reports only itself. The master adds the broker and the replication links, so sums over nodes are correct.

mod network;
mod process;
mod site;
#[cfg(test)]
mod tests;

use std::fmt;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet, prometheus_text};
use prometheus_client::metrics::MetricType::{self, Counter, Gauge};
use prometheus_client::registry::Registry;
use replicamq::host::{HistogramSnapshot, NodeMetrics};
use replicamq_config::{MemberRole, ReportedStore, ZooKeeperState};
use replicamq_core::DiscardReason;
use replicamq_panics::Scope;
use replicamq_proto::admin::v1::{
    BrokerTotals, DestinationStatus, DiscardCount, DurableStatus, GroupWaits, MemberStatus,
    NetworkStatus, StatusResponse,
};

use crate::store;

const ROLES: [MemberRole<'static>; 6] = [
    MemberRole::Master,
    MemberRole::Replica,
    MemberRole::Standby,
    MemberRole::Candidate,
    MemberRole::Electing,
    MemberRole::Resynchronizing,
];
const SEVERITIES: [&str; 3] = ["critical", "warning", "info"];

/// A metric without labels of its own: its name, type and help, and how to read it from a `T`.
type Column<T> = (&'static str, MetricType, &'static str, fn(&T) -> Value);

#[derive(Debug, Clone, Copy)]
enum Value {
    Count(u64),
    Milliseconds(u64),
}
use Value::{Count, Milliseconds};

fn flag(is_set: bool) -> Value {
    Count(is_set.into())
}

#[rustfmt::skip]
const PROCESS: &[Column<NodeMetrics>] = &[
    ("live", Gauge, "Whether the node's thread is running.", |node| flag(node.health.is_live)),
    ("ready", Gauge, "Whether the node is in sync, in a cluster that has a master.", |node| flag(node.health.is_ready)),
    ("master", Gauge, "Whether the node serves clients.", |node| flag(node.health.is_master)),
    ("last_backup_timestamp_seconds", Gauge, "When this process last served a complete backup, since the Unix epoch; 0 means never.", |node| Milliseconds(node.last_backup_ms)),
    ("node_thread_busy_seconds", Counter, "The time in which the node's thread had work. At a rate of 1, the node is at its limit.", |node| Milliseconds(node.thread_busy_ms)),
    ("elections", Counter, "Elections that the node has seen end.", |node| Count(node.elections)),
    ("quota_throttled_messages", Counter, "Sends that waited for the rate of a quota.", |node| Count(node.quotas.throttled_messages)),
    ("quota_cut_off_connections", Counter, "Throttled clients that left before all their input was read.", |node| Count(node.quotas.cut_off)),
    ("quota_throttled_seconds", Counter, "The time that connections waited for the rate of a quota.", |node| Milliseconds(node.quotas.throttled_ms)),
];

#[rustfmt::skip]
const NODE: &[Column<StatusResponse>] = &[
    ("start_time_seconds", Gauge, "When the process started, since the Unix epoch.", |node| Milliseconds(node.started_ms)),
    ("epoch", Gauge, "The highest epoch that the node knows.", |node| Count(node.epoch)),
    ("cluster_nodes", Gauge, "The number of nodes that the cluster consists of.", |node| Count(node.replicas.into())),
    ("volume_full", Gauge, "Whether the store is closed because its volume is full.", |node| flag(node.problems.iter().any(|one| one.code == "volume_full"))),
];

#[rustfmt::skip]
const LOG: &[Column<MemberStatus>] = &[
    ("log_appended_position", Gauge, "The last entry in the node's log.", |own| Count(own.appended)),
    ("log_committed_position", Gauge, "The last entry that the node knows to be committed.", |own| Count(own.committed)),
    ("log_applied_position", Gauge, "The last entry that is applied to the node's store.", |own| Count(own.applied)),
];

#[rustfmt::skip]
const FILES: &[Column<MemberStatus>] = &[
    ("disk_log_bytes", Gauge, "Space that the log takes.", |own| Count(own.log_bytes)),
    ("disk_store_bytes", Gauge, "Space that the store takes.", |own| Count(own.store_bytes)),
    ("disk_short", Gauge, "Whether free space is too low to store more messages.", |own| flag(own.is_short_of_space)),
];

#[rustfmt::skip]
const REPLICA: &[Column<MemberStatus>] = &[
    ("replica_connected", Gauge, "Whether the replica has a stream to the master.", |one| flag(one.connected)),
    ("replica_in_sync", Gauge, "Whether the replica answers the master and keeps up with its log.", |one| flag(one.is_in_sync)),
    ("replica_lag_entries", Gauge, "Log entries that a connected replica lacks.", |one| Count(one.lag_entries)),
    ("replica_lag_bytes", Gauge, "The size of the log entries that a connected replica lacks.", |one| Count(one.lag_bytes)),
    ("replica_lag_seconds", Gauge, "The age of the oldest log entry that a connected replica lacks.", |one| Milliseconds(one.lag_ms)),
];

#[rustfmt::skip]
const BROKER: &[Column<BrokerTotals>] = &[
    ("queues", Gauge, "Queues.", |all| Count(all.queues)),
    ("topics", Gauge, "Topics.", |all| Count(all.topics)),
    ("durable_subscriptions", Gauge, "Durable subscriptions.", |all| Count(all.durables)),
    ("mqtt_sessions", Gauge, "MQTT sessions, connected or not.", |all| Count(all.mqtt_sessions)),
    ("mqtt_subscriptions", Gauge, "Subscriptions of all MQTT sessions.", |all| Count(all.mqtt_subscriptions)),
    ("retained_messages", Gauge, "Retained MQTT messages.", |all| Count(all.retained_messages)),
    ("retained_bytes", Gauge, "The size of the retained MQTT messages.", |all| Count(all.retained_bytes)),
    ("connections", Gauge, "Open client connections.", |all| Count(all.connections)),
    ("connections_opened", Counter, "Client connections that were opened.", |all| Count(all.connections_opened)),
    ("consumers", Gauge, "Connected consumers.", |all| Count(all.consumers)),
    ("producers", Gauge, "Registered JMS producers.", |all| Count(all.producers)),
    ("blocked_producers", Gauge, "Connections that flow control keeps from sending.", |all| Count(all.blocked_producers)),
    ("messages", Gauge, "Stored messages, including those in flight.", |all| Count(all.depth)),
    ("in_flight_messages", Gauge, "Messages that are delivered and not acknowledged.", |all| Count(all.in_flight)),
    ("scheduled_messages", Gauge, "Messages that wait for their delivery time.", |all| Count(all.scheduled)),
    ("dead_letters", Gauge, "Messages in dead-letter queues.", |all| Count(all.dead_letters)),
    ("history_entries", Gauge, "Finished messages in history.", |all| Count(all.history_entries)),
    ("history_bytes", Gauge, "The size of history.", |all| Count(all.history_bytes)),
    ("enqueued", Counter, "Messages received.", |all| Count(all.enqueued)),
    ("dequeued", Counter, "Messages acknowledged.", |all| Count(all.dequeued)),
    ("memory_usage_bytes", Gauge, "The size of the messages in memory.", |all| Count(all.memory_bytes)),
    ("memory_limit_bytes", Gauge, "The limit for messages in memory.", |all| Count(all.memory_bytes_max)),
    ("store_usage_bytes", Gauge, "The size of the stored messages.", |all| Count(all.store_bytes)),
    ("store_limit_bytes", Gauge, "The limit for stored messages; 0 means none.", |all| Count(all.store_bytes_max)),
];

#[rustfmt::skip]
const DESTINATION: &[Column<DestinationStatus>] = &[
    ("destination_messages", Gauge, "Stored messages, including those in flight.", |one| Count(one.depth)),
    ("destination_bytes", Gauge, "The size of the stored messages.", |one| Count(one.bytes)),
    ("destination_in_flight_messages", Gauge, "Messages that are delivered and not acknowledged.", |one| Count(one.in_flight)),
    ("destination_oldest_message_age_seconds", Gauge, "How long the oldest message has been waiting.", |one| Milliseconds(one.oldest_age_ms)),
    ("destination_consumers", Gauge, "Connected consumers.", |one| Count(one.consumers.into())),
    ("destination_producers", Gauge, "Registered JMS producers.", |one| Count(one.producers.into())),
    ("destination_blocked_producers", Gauge, "Connections that flow control keeps from sending here.", |one| Count(one.waiting.into())),
    ("destination_paused", Gauge, "Whether delivery is paused.", |one| flag(one.is_paused)),
    ("destination_dead_letter_queue", Gauge, "Whether a policy sends dead letters here.", |one| flag(one.is_dead_letter_queue)),
    ("destination_enqueued", Counter, "Messages received.", |one| Count(one.enqueued)),
    ("destination_dequeued", Counter, "Messages acknowledged.", |one| Count(one.dequeued)),
    ("destination_expired", Counter, "Messages that expired.", |one| Count(one.expired)),
    ("destination_dropped", Counter, "Messages that slow subscribers lost.", |one| Count(one.dropped)),
];

#[rustfmt::skip]
const GROUP_WAITS: &[Column<GroupWaits>] = &[
    ("destination_waiting_groups", Gauge, "Ordered groups with messages behind an unfinished one.", |one| Count(one.groups)),
    ("destination_group_waiting_messages", Gauge, "Messages behind an unfinished one of their ordered group.", |one| Count(one.messages)),
    ("destination_longest_group_wait_seconds", Gauge, "The longest time that an ordered group has been waiting for one message.", |one| Milliseconds(one.longest_ms)),
];

#[rustfmt::skip]
const DURABLE: &[Column<DurableStatus>] = &[
    ("durable_subscription_messages", Gauge, "Pending messages, including those in flight.", |one| Count(one.depth)),
    ("durable_subscription_consumers", Gauge, "Connected consumers.", |one| Count(one.consumers.into())),
];

#[rustfmt::skip]
const CERTIFICATE: &[Column<u64>] = &[
    ("certificate_expiry_timestamp_seconds", Gauge, "When the certificate expires, since the Unix epoch.", |ms| Milliseconds(*ms)),
];

pub(super) fn render(node: NodeMetrics, destinations: Vec<DestinationStatus>) -> String {
    text_of(Box::new(Scrape { node, destinations }))
}

/// A team gets no metrics of the node or the whole broker.
pub(super) fn render_team(
    durables: Vec<DurableStatus>,
    destinations: Vec<DestinationStatus>,
) -> String {
    text_of(Box::new(TeamScrape {
        durables,
        destinations,
    }))
}

fn text_of(scrape: Box<dyn Collector>) -> String {
    let mut registry = Registry::with_prefix("replicamq");
    registry.register_collector(scrape);
    let mut text = String::new();
    prometheus_text::encode(&mut text, &registry).expect("writing to a string cannot fail");
    text
}

#[derive(Debug)]
struct Scrape {
    node: NodeMetrics,
    destinations: Vec<DestinationStatus>,
}

impl Collector for Scrape {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (out, node) = (&mut Writer(encoder), &self.node);
        out.table(PROCESS, &[([], node)])?;
        out.process()?;
        let help = "The time from proposing a log entry to its commit.";
        out.histogram("commit_duration_seconds", help, &node.commits)?;
        out.histogram(
            "fsync_duration_seconds",
            "The time to sync the log.",
            &node.syncs,
        )?;
        out.refusals(node)?;
        out.problems_by_node(node)?;
        let certificates = node
            .certificates
            .iter()
            .map(|(purpose, ms)| ([("certificate", *purpose)], ms));
        out.table(CERTIFICATE, &certificates.collect::<Vec<_>>())?;
        let panics = Scope::ALL
            .iter()
            .map(|scope| ([("scope", scope.name())], Count(scope.count())));
        let help = "Panics that ended only one connection or request.";
        out.family(("panics", Counter, help), panics)?;
        if let Some(disk) = node.disk {
            let help = "The size of the data directory's file system.";
            out.gauge("disk_size_bytes", help, Count(disk.size_bytes))?;
            let help = "Free space on the data directory's file system.";
            out.gauge("disk_free_bytes", help, Count(disk.free_bytes))?;
        }
        let Some(status) = &node.status else {
            return Ok(());
        };
        out.node(status)?;
        out.discarded(node.totals.as_ref().map_or(&[], |_| &status.discarded))?;
        if let Some(totals) = &node.totals {
            out.master(status, totals)?;
        } else if node.health.is_leader {
            out.members(status)?;
        }
        if let Some(site) = &status.site {
            out.site(site, node.health.is_leader)?;
        }
        out.destinations(&self.destinations)
    }
}

#[derive(Debug)]
struct TeamScrape {
    durables: Vec<DurableStatus>,
    destinations: Vec<DestinationStatus>,
}

impl Collector for TeamScrape {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let out = &mut Writer(encoder);
        out.durables(&self.durables)?;
        out.destinations(&self.destinations)
    }
}

type Labels<'a, const N: usize> = [(&'static str, &'a str); N];

struct Writer<'a>(DescriptorEncoder<'a>);

impl Writer<'_> {
    fn refusals(&mut self, node: &NodeMetrics) -> fmt::Result {
        let logins = [
            ("denied", node.login_failures.denied),
            ("throttled", node.login_failures.throttled),
            ("unavailable", node.login_failures.unavailable),
        ];
        let logins = logins.map(|(reason, count)| ([("reason", reason)], Count(count)));
        self.family(("login_failures", Counter, "Failed logins."), logins)?;
        let help = "Passwords that this node can verify without a slow hash.";
        self.family(
            ("logins_remembered", Gauge, help),
            [([], Count(node.logins_remembered))],
        )?;
        let help = "The difference between this node's clock and those of most other nodes.";
        self.family(
            ("clock_difference_seconds", Gauge, help),
            [([], Milliseconds(node.clock_difference_ms))],
        )?;
        let help = "Logins that wait for their password check.";
        self.family(
            ("logins_waiting", Gauge, help),
            [([], Count(node.logins_waiting))],
        )?;
        let help = "The broker's limit on client connections.";
        self.family(
            ("connections_limit", Gauge, help),
            [([], Count(node.connections_max))],
        )?;
        let help = "Connections that were refused at a limit.";
        self.family(
            ("connections_refused", Counter, help),
            [([], Count(node.connections_refused))],
        )?;
        let quotas = node
            .quotas
            .refusals
            .map(|(resource, count)| ([("resource", resource)], Count(count)));
        let help = "Requests that were refused because of a quota.";
        self.family(("quota_refusals", Counter, help), quotas)?;
        let denials = [
            ("client", node.client_denials),
            ("admin", node.admin_denials),
        ];
        let denials = denials.map(|(source, count)| ([("source", source)], Count(count)));
        let help = "Requests that were refused for lack of a right.";
        self.family(("denials", Counter, help), denials)
    }

    fn problems_by_node(&mut self, node: &NodeMetrics) -> fmt::Result {
        // One series always exists, as for `problem`.
        let mut all = std::collections::BTreeMap::from([(("store_damaged", &node.health.node), 0)]);
        all.extend(
            node.node_problems
                .iter()
                .map(|(code, node)| ((*code, node), 1)),
        );
        let all = all
            .into_iter()
            .map(|((code, node), count)| ([("code", code), ("node", node.as_str())], Count(count)));
        let help = "Problems of single nodes that this node knows of.";
        self.family(("node_problem", Gauge, help), all)
    }

    fn problems_by_code(&mut self, status: &StatusResponse) -> fmt::Result {
        // One series always exists, so that a missing metric can be told from a healthy node.
        let mut codes = std::collections::BTreeMap::from([("no_master", 0)]);
        for problem in &status.problems {
            *codes.entry(&problem.code).or_default() += 1;
        }
        let codes = codes
            .into_iter()
            .map(|(code, count)| ([("code", code)], Count(count)));
        self.family(
            (
                "problem",
                Gauge,
                "Problems in the node's own status, by code.",
            ),
            codes,
        )
    }

    fn node(&mut self, status: &StatusResponse) -> fmt::Result {
        let identity = [
            ("broker", &*status.broker_name),
            ("node", &*status.node),
            ("version", &*status.version),
        ];
        let help = "The node's name and release.";
        self.family(("node_info", Gauge, help), [(identity, Count(1))])?;
        self.table(NODE, &[([], status)])?;
        self.problems_by_code(status)?;
        let failing = status.problems.iter();
        let failing = failing.filter(|it| it.code == "collector_failing");
        let help = "Present while spans cannot be exported. The label has the collector's address and the cause.";
        self.family(
            ("collector_failure_info", Gauge, help),
            failing.map(|it| ([("summary", &*it.summary)], Count(1))),
        )?;
        let labels = [
            ("store", &*status.store),
            ("location", &*status.store_location),
        ];
        let help = "The kind of store, and the shared directory or database.";
        self.family(("store_info", Gauge, help), [(labels, Count(1))])?;
        if ReportedStore::parse(&status.store).is_sql() {
            let help = "Whether the broker has seen its database lose committed transactions.";
            let is_reported = status
                .problems
                .iter()
                .any(|one| one.code == "store_rolled_back");
            self.gauge("store_rolled_back", help, flag(is_reported))?;
        }
        let zookeeper = ZooKeeperState::parse(&status.zookeeper);
        if zookeeper != ZooKeeperState::Standalone && !store::is_locked(status) {
            let help = "Whether the node has a session with ZooKeeper.";
            self.gauge(
                "zookeeper_connected",
                help,
                flag(zookeeper == ZooKeeperState::Connected),
            )?;
        }
        let problems = SEVERITIES.map(|level| {
            let count = status
                .problems
                .iter()
                .filter(|one| one.severity == level)
                .count();
            ([("level", level)], Count(count as u64))
        });
        self.family(
            ("problems", Gauge, "Problems in the node's own status."),
            problems,
        )?;
        let Some(own) = status.members.iter().find(|one| one.node == status.node) else {
            return Ok(());
        };
        let role = MemberRole::parse(&own.role);
        let roles = ROLES.map(|one| ([("role", one.label())], flag(one == role)));
        self.family(("role", Gauge, "Whether the node has this role."), roles)?;
        if !store::is_locked(status) {
            self.table(LOG, &[([], own)])?;
        }
        if store::has_files(status) || own.is_short_of_space {
            self.table(FILES, &[([], own)])?;
        }
        Ok(())
    }

    fn members(&mut self, status: &StatusResponse) -> fmt::Result {
        let in_sync = status.members.iter().filter(|one| one.is_in_sync).count();
        let help = "Nodes that are in sync, including the master.";
        self.gauge("nodes_in_sync", help, Count(in_sync as u64))?;
        if store::has_standbys(status) {
            let help = "Brokers that wait for the store's lock.";
            self.gauge("standbys", help, Count(store::standbys(status)))?;
        } else {
            let replicas = status.members.iter().filter(|one| one.node != status.node);
            let replicas = replicas.map(|one| ([("replica", &*one.node)], one));
            self.table(REPLICA, &replicas.collect::<Vec<_>>())?;
        }
        Ok(())
    }

    /// Every node has these series, so that a new master's first discards are an increase from 0.
    fn discarded(&mut self, counts: &[DiscardCount]) -> fmt::Result {
        let reasons = DiscardReason::ALL.iter().filter(|it| it.is_discard());
        let series = reasons.map(|reason| {
            let found = counts.iter().find(|it| it.reason == reason.name());
            (
                [("reason", reason.name())],
                Count(found.map_or(0, |it| it.count)),
            )
        });
        let help = "Messages that were neither acknowledged nor moved to a dead-letter queue.";
        self.family(("discarded", Counter, help), series)
    }

    fn master(&mut self, status: &StatusResponse, totals: &BrokerTotals) -> fmt::Result {
        self.members(status)?;
        self.durables(&status.durables)?;
        self.table(BROKER, &[([], totals)])?;
        let reached = totals
            .reached_limits
            .iter()
            .map(|it| ([("limit", it.limit.as_str())], Count(it.count)));
        let help = "Times that a limit refused or slowed something.";
        self.family(("limits_reached", Counter, help), reached)?;
        self.network(status.network.as_ref().unwrap_or(&NetworkStatus::default()))?;
        let removed = status.removed.iter();
        let removed = removed.map(|one| ([("reason", &*one.reason)], Count(one.count)));
        let help = "Messages that left a queue or subscription, or were not stored.";
        self.family(("removed", Counter, help), removed)
    }

    fn destinations(&mut self, all: &[DestinationStatus]) -> fmt::Result {
        let rows = all
            .iter()
            .map(|one| ([("kind", &*one.kind), ("destination", &*one.name)], one));
        let rows: Vec<_> = rows.collect();
        self.table(DESTINATION, &rows)?;
        let ordered = rows
            .iter()
            .filter_map(|(labels, one)| Some((*labels, one.group_waits.as_ref()?)));
        self.table(GROUP_WAITS, &ordered.collect::<Vec<_>>())
    }

    fn durables(&mut self, all: &[DurableStatus]) -> fmt::Result {
        let durables = all.iter().map(|one| {
            (
                [("client_id", &*one.client_id), ("subscription", &*one.name)],
                one,
            )
        });
        self.table(DURABLE, &durables.collect::<Vec<_>>())
    }

    fn table<T, const N: usize>(
        &mut self,
        columns: &[Column<T>],
        rows: &[(Labels<'_, N>, &T)],
    ) -> fmt::Result {
        for (name, kind, help, read) in columns.iter().filter(|_| !rows.is_empty()) {
            let series = rows.iter().map(|(labels, row)| (*labels, read(row)));
            self.family((name, *kind, help), series)?;
        }
        Ok(())
    }

    fn gauge(&mut self, name: &str, help: &str, value: Value) -> fmt::Result {
        self.family((name, Gauge, help), [([], value)])
    }

    fn family<'a, const N: usize>(
        &mut self,
        (name, kind, help): (&str, MetricType, &str),
        series: impl IntoIterator<Item = (Labels<'a, N>, Value)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, kind)?;
        for (labels, value) in series {
            let mut metric = family.encode_family(&labels)?;
            match (value, kind) {
                (Count(count), Counter) => {
                    metric.encode_counter::<NoLabelSet, _, u64>(&count, None)
                }
                (Count(count), _) => metric.encode_gauge(&i64::try_from(count).unwrap_or(i64::MAX)),
                (Milliseconds(ms), _) => {
                    metric.encode_gauge(&Duration::from_millis(ms).as_secs_f64())
                }
            }?;
        }
        Ok(())
    }

    fn histogram(&mut self, name: &str, help: &str, histogram: &HistogramSnapshot) -> fmt::Result {
        let count = histogram.buckets.iter().map(|(_, count)| count).sum();
        let mut metric = self
            .0
            .encode_descriptor(name, help, None, MetricType::Histogram)?;
        let sum = histogram.sum.as_secs_f64();
        metric.encode_histogram::<NoLabelSet>(sum, count, &histogram.buckets, None)
    }
}
