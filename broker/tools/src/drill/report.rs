//! The report of `drill kill-master`: what was tested, with which settings, and the verdict.

use std::fs::File;
use std::io::Write;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Context;
use clap::ValueEnum;
use replicamq_transport::clock;
use serde::Serialize;

use super::KillMasterArgs;
use super::backlog::BacklogFacts;
use super::cluster::Cluster;
use super::load::LoadPlan;
use super::summary::{Row, Summary};
use crate::terminal;

/// The field names are part of the interface of `--json` and `--report`.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    #[serde(flatten)]
    pub(super) summary: Summary,
    pub(super) backlog: BacklogFacts,
    pub(super) cluster: ClusterFacts,
    pub(super) drill: DrillFacts,
    /// `passed` or `failed`.
    pub(super) verdict: &'static str,
    pub(super) failure: Option<String>,
    /// A node that the drill has stopped and could not restart.
    pub(super) left_down: Option<String>,
    /// The drill's queues that it could not delete, or whose history it could not erase.
    pub(super) left_queues: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct ClusterFacts {
    id: String,
    broker_name: String,
    store: String,
    sync: String,
    zk_session_timeout_ms: u64,
    nodes: Vec<NodeFacts>,
}

#[derive(Debug, Serialize)]
struct NodeFacts {
    node: String,
    /// Empty for a node behind a load balancer that never was master.
    version: String,
    admin_address: String,
    replication_tls: String,
}

#[derive(Debug, Serialize)]
pub(super) struct DrillFacts {
    version: &'static str,
    started: String,
    ended: String,
    /// The account and the machine, as USER@HOST.
    run_by: String,
    /// `None` with a token, or without a login.
    admin_user: Option<String>,
    rate: u32,
    target: String,
    signal: String,
    pairs: usize,
    in_flight: usize,
    size: usize,
    heart_beat_ms: u64,
    client_tls: bool,
    login: Option<String>,
}

impl ClusterFacts {
    pub(super) fn of(cluster: &Cluster) -> Self {
        let status = &cluster.status;
        let nodes = cluster.nodes().iter().map(|node| {
            let member = status.members.iter().find(|it| it.node == node.name);
            NodeFacts {
                node: node.name.clone(),
                version: cluster.version(&node.name),
                admin_address: node.admin.address.authority(),
                replication_tls: member
                    .map(|it| it.replication_tls.clone())
                    .unwrap_or_default(),
            }
        });
        Self {
            id: status.cluster.clone(),
            broker_name: status.broker_name.clone(),
            store: status.store.clone(),
            sync: status.sync.clone(),
            zk_session_timeout_ms: status.zk_session_timeout_ms,
            nodes: nodes.collect(),
        }
    }

    fn lines(&self) -> Vec<String> {
        let timeout = self.zk_session_timeout_ms;
        let facts = [
            ("id", self.id.clone()),
            ("name", self.broker_name.clone()),
            ("store", self.store.clone()),
            ("sync", self.sync.clone()),
            (
                "ZooKeeper session",
                if timeout == 0 {
                    String::new()
                } else {
                    format!("{timeout} ms")
                },
            ),
        ];
        let mut lines = vec![labelled("cluster", &facts)];
        lines.extend(self.nodes.iter().map(|node| {
            let facts = [
                ("version", node.version.clone()),
                ("admin", node.admin_address.clone()),
                ("replication TLS", node.replication_tls.clone()),
            ];
            labelled(&format!("node {}", node.node), &facts)
        }));
        lines
    }
}

impl DrillFacts {
    pub(super) fn of(args: &KillMasterArgs, plan: &LoadPlan) -> Self {
        fn name(value: &impl ValueEnum) -> String {
            let value = value.to_possible_value();
            value.map(|it| it.get_name().to_owned()).unwrap_or_default()
        }
        Self {
            version: env!("CARGO_PKG_VERSION"),
            started: timestamp(),
            ended: String::new(),
            run_by: account(),
            admin_user: args.admin.user().map(str::to_owned),
            rate: plan.rate,
            target: name(&args.target),
            signal: name(&args.signal),
            pairs: plan.pairs,
            in_flight: plan.in_flight,
            size: plan.size,
            heart_beat_ms: args.heart_beat.as_ms(),
            client_tls: plan.opening.tls.is_some(),
            login: plan.opening.login.clone(),
        }
    }

    pub(super) fn ending_now(self) -> Self {
        Self {
            ended: timestamp(),
            ..self
        }
    }

    fn lines(&self) -> [String; 2] {
        let drill = [
            ("version", self.version.to_owned()),
            ("started", self.started.clone()),
            ("ended", self.ended.clone()),
            ("run by", self.run_by.clone()),
            ("admin user", self.admin_user.clone().unwrap_or_default()),
            ("target", self.target.clone()),
            ("signal", self.signal.clone()),
        ];
        let load = [
            ("queues", self.pairs.to_string()),
            (
                "rate",
                match self.rate {
                    0 => "unlimited".to_owned(),
                    rate => format!("{rate}/s"),
                },
            ),
            ("in flight", self.in_flight.to_string()),
            ("size", format!("{} bytes", self.size)),
            ("heartbeat", format!("{} ms", self.heart_beat_ms)),
            ("TLS", if self.client_tls { "on" } else { "off" }.to_owned()),
            ("login", self.login.clone().unwrap_or_default()),
        ];
        [labelled("drill", &drill), labelled("load", &load)]
    }
}

/// The current time in UTC.
pub(super) fn timestamp() -> String {
    let now = UNIX_EPOCH + Duration::from_millis(clock::unix_ms());
    humantime::format_rfc3339_seconds(now).to_string()
}

fn account() -> String {
    let named = |variable| std::env::var(variable).ok().filter(|it| !it.is_empty());
    let user = ["SUDO_USER", "USER", "LOGNAME"].into_iter().find_map(named);
    let user = user.unwrap_or_else(|| rustix::process::getuid().as_raw().to_string());
    match std::fs::read_to_string("/proc/sys/kernel/hostname") {
        Ok(host) => format!("{user}@{}", host.trim()),
        Err(_) => user,
    }
}

/// Leaves out empty values.
fn labelled(label: &str, facts: &[(&str, String)]) -> String {
    let known = facts.iter().filter(|(_, value)| !value.is_empty());
    let known: Vec<_> = known
        .map(|(name, value)| format!("{name} {value}"))
        .collect();
    terminal::escape(&format!("{label}: {}", known.join(", "))).into_owned()
}

impl Report {
    pub(super) fn print(&self, cluster: &Cluster, as_json: bool) -> anyhow::Result<()> {
        if as_json {
            return terminal::print(&[serde_json::to_string(self)?]);
        }
        let mut lines = vec![String::new()];
        lines.extend(self.cluster.lines());
        lines.extend(self.drill.lines());
        lines.push(String::new());
        lines.extend(self.summary.lines(cluster.mode));
        lines.push(self.backlog.line());
        let failure = self.failure.as_deref().and_then(|it| it.lines().next());
        let failure = failure.map(|it| format!(": {}", terminal::escape(it)));
        lines.push(format!(
            "verdict: {}{}",
            self.verdict,
            failure.unwrap_or_default()
        ));
        terminal::print(&lines)
    }

    pub(super) fn save(&self, mut file: File, rows: &[Row]) -> anyhow::Result<()> {
        let mut all = serde_json::to_value(self)?;
        all["round_results"] = serde_json::to_value(rows)?;
        writeln!(file, "{all:#}").context("write --report")
    }
}
