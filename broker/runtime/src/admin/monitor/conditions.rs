//! Faults that a node detects in itself. The status of every node lists them as problems.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use replicamq_cluster::Membership;
use replicamq_panics::inherit;
use replicamq_proto::admin::v1 as wire;
use replicamq_storage::milliseconds;
use replicamq_transport::clock;
use replicamq_transport::tls::FileCheck;

use super::problems::{CRITICAL, INFO, WARNING};
use super::repairs::Repairs;
use crate::admin::AdminHandle;
use crate::base::places::Places;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const DAY_MS: u64 = 86_400_000;
const CERTIFICATE_NOTICE_DAYS: u64 = 14;

/// About two seconds of hashing on one core.
const LOGINS_WAITING_MAX: u64 = 50;

/// With slower writes to ZooKeeper, an election takes seconds.
const ZOOKEEPER_WRITE_MS_MAX: u64 = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Condition {
    SlowDisk,
    SlowLink,
    ClockDifference,
    CertificateExpiring,
    CertificateExpired,
    ConnectionsNearLimit,
    LoginsWaiting,
    IssuerKeysMissing,
    PortTaken,
    PeerUnreachable,
    DuplicateNodeName,
    StoreDamaged,
    StoreRepaired,
    SlowZooKeeper,
    CollectorFailing,
    SnapshotOutrun,
    RestoreIncomplete,
    TlsFileUnusable,
}

impl Condition {
    pub(crate) const ALL: [Self; 18] = [
        Self::SlowDisk,
        Self::SlowLink,
        Self::ClockDifference,
        Self::CertificateExpiring,
        Self::CertificateExpired,
        Self::ConnectionsNearLimit,
        Self::LoginsWaiting,
        Self::IssuerKeysMissing,
        Self::PortTaken,
        Self::PeerUnreachable,
        Self::DuplicateNodeName,
        Self::StoreDamaged,
        Self::StoreRepaired,
        Self::SlowZooKeeper,
        Self::CollectorFailing,
        Self::SnapshotOutrun,
        Self::RestoreIncomplete,
        Self::TlsFileUnusable,
    ];

    pub(crate) fn code(self) -> &'static str {
        match self {
            Self::SlowDisk => "slow_disk",
            Self::SlowLink => "slow_link",
            Self::ClockDifference => "clock_difference",
            Self::CertificateExpiring => "certificate_expiring",
            Self::CertificateExpired => "certificate_expired",
            Self::ConnectionsNearLimit => "connections_near_limit",
            Self::LoginsWaiting => "logins_waiting",
            Self::IssuerKeysMissing => "issuer_keys_missing",
            Self::PortTaken => "port_taken",
            Self::PeerUnreachable => "peer_unreachable",
            Self::DuplicateNodeName => "duplicate_node_name",
            Self::StoreDamaged => "store_damaged",
            Self::StoreRepaired => "store_repaired",
            Self::SlowZooKeeper => "slow_zookeeper",
            Self::CollectorFailing => "collector_failing",
            Self::SnapshotOutrun => "snapshot_outrun",
            Self::RestoreIncomplete => "restore_incomplete",
            Self::TlsFileUnusable => "tls_file_unusable",
        }
    }

    pub(crate) fn parse(code: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.code() == code)
    }

    fn remedy(self) -> &'static str {
        match self {
            Self::SlowDisk => "Check the disk's health, its quota and its other users.",
            Self::SlowLink => "Check the node's network.",
            Self::ClockDifference => {
                "Synchronize the clocks. Expiry and schedules follow the master's clock."
            }
            Self::CertificateExpiring | Self::CertificateExpired => {
                "Replace the files. The node loads them without a restart."
            }
            Self::ConnectionsNearLimit => {
                "Find leaks with `replicamq connection list`, close them with `replicamq connection close`, or raise the limit."
            }
            Self::LoginsWaiting => {
                "Set replication_tls = \"required\", so that nodes share verified logins, or use `replicamq user rotate --generate`."
            }
            Self::IssuerKeysMissing => {
                "Restore the connection to the identity provider. The node's log has the error."
            }
            Self::PortTaken => {
                "Stop the other process, or change the port. The node exits if it becomes master."
            }
            Self::PeerUnreachable => {
                "An election needs connections between all nodes. Check the firewalls, and the other node's hostname, bind address and replication certificate."
            }
            Self::DuplicateNodeName => {
                "If that process belongs to another cluster, stop it and give its cluster another zk_path. If it is the member, give it the same security_token and replication_tls as the other nodes."
            }
            Self::StoreDamaged => {
                "Check the node's disk. In a cluster, keep or start the other nodes: one with an intact store repairs this one. On a standalone broker, make a backup and restore it on a healthy disk."
            }
            Self::StoreRepaired => {
                "Check the node's disk, and replace it if this happens again. The node's log names the damaged file."
            }
            Self::CollectorFailing => {
                "Check the collector, and that otlp_endpoint names its HTTP port, usually 4318 and not 4317. For a private CA, set OTEL_EXPORTER_OTLP_CERTIFICATE."
            }
            Self::SnapshotOutrun => {
                "The master keeps more log for this attempt. If the problem persists, check the replica's disk and network link, and free disk space on the master, raise log_retention_bytes or slow the producers."
            }
            Self::RestoreIncomplete => {
                "Run `replicamq cluster add NODE` for each other node, and start it with an empty directory. To accept messages with only one copy, restore again with --serve-alone."
            }
            Self::TlsFileUnusable => {
                "Correct the file or its permissions. The node tries again every five seconds, and could not start with it. A key in /run/credentials is a copy that only a restart of the unit renews."
            }
            Self::SlowZooKeeper => {
                "Elections wait for several such writes. Check ZooKeeper's disk and load, and the network to it."
            }
        }
    }

    /// Whether clients would be refused, or messages mistimed, if the node became master.
    pub(crate) fn prevents_service(self) -> bool {
        matches!(
            self,
            Self::ClockDifference
                | Self::CertificateExpired
                | Self::IssuerKeysMissing
                | Self::PortTaken
        )
    }

    pub(crate) fn problem(self, node: &str, detail: &str) -> wire::Problem {
        let severity = match self {
            Self::CertificateExpired | Self::RestoreIncomplete => CRITICAL,
            Self::StoreRepaired => INFO,
            _ => WARNING,
        };
        wire::Problem {
            code: self.code().to_owned(),
            severity: severity.to_owned(),
            summary: format!("On {node}, {detail}."),
            remedy: self.remedy().to_owned(),
        }
    }
}

/// Each present condition, with a phrase that describes it.
pub(crate) type Findings = BTreeMap<Condition, String>;

#[derive(Debug, Default)]
pub(crate) struct Conditions {
    pub(crate) own: Findings,
    pub(crate) repairs: Repairs,
    /// Why this node's last attempt to use ZooKeeper failed.
    pub(super) zookeeper_failure: Option<String>,
    /// The connection limits, by the connector's address. The broker's has an empty name.
    pub(crate) slots: BTreeMap<String, Places>,
}

impl Conditions {
    pub(crate) fn observe_zookeeper(&mut self, membership: &Membership, is_connected: bool) {
        self.zookeeper_failure = membership.connect_failure();
        // A write that a lost connection has cut off says nothing about ZooKeeper's speed.
        let write_ms = membership.write_ms().filter(|_| is_connected);
        let slow = write_ms.filter(|ms| *ms >= ZOOKEEPER_WRITE_MS_MAX);
        self.set(
            Condition::SlowZooKeeper,
            slow.map(|ms| format!("a write to ZooKeeper takes {ms} ms")),
        );
    }

    /// Logs a condition when it begins and when it ends.
    pub(crate) fn set(&mut self, condition: Condition, detail: Option<String>) {
        let problem = condition.code();
        match (self.own.remove(&condition), &detail) {
            (None, Some(detail)) => tracing::warn!(problem, "{detail}"),
            (Some(_), None) => tracing::info!(problem, "the problem has ended"),
            _ => {}
        }
        self.own.extend(detail.map(|detail| (condition, detail)));
    }
}

impl AdminHandle {
    /// Checks the conditions that the node loop does not see, and samples the load of the node's thread, on which it
    /// must run. Never returns.
    pub(crate) async fn watch_conditions(self) {
        let thread = tokio::runtime::Handle::current().metrics();
        let mut config = self.own_config();
        let mut files = FileCheck::new(&config);
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let before = std::mem::replace(&mut config, self.own_config());
            if !Arc::ptr_eq(&before, &config) {
                files = FileCheck::new(&config);
            }
            let busy_ms = milliseconds(thread.worker_total_busy_duration(0));
            let published = &self.monitor().thread_busy_ms;
            published.store(busy_ms, Ordering::Relaxed);
            self.check_capacity();
            self.check_certificates(&self.certificate_expiries().await.unwrap_or_default());
            if files.is_due(clock::monotonic_ms()) {
                files = self.check_tls_files(files).await;
            }
        }
    }

    async fn check_tls_files(&self, mut files: FileCheck) -> FileCheck {
        let check = move || {
            files.run(clock::monotonic_ms());
            files
        };
        let Ok(files) = tokio::task::spawn_blocking(inherit(check)).await else {
            return FileCheck::new(&self.own_config());
        };
        let failures: Vec<_> = files.failures().collect();
        let detail = (!failures.is_empty())
            .then(|| format!("a TLS file cannot be loaded: {}", failures.join("; ")));
        let mut conditions = self.monitor().conditions();
        conditions.set(Condition::TlsFileUnusable, detail);
        drop(conditions);
        files
    }

    fn check_capacity(&self) {
        let (waiting, issuers) = (
            self.authenticator().waiting_logins(),
            self.authenticator().issuers_without_keys(),
        );
        let mut conditions = self.monitor().conditions();
        let full = conditions.slots.values().find_map(Places::near_limit);
        conditions.set(Condition::ConnectionsNearLimit, full);
        let logins = (waiting > LOGINS_WAITING_MAX)
            .then(|| format!("{waiting} logins wait for their password check"));
        conditions.set(Condition::LoginsWaiting, logins);
        let keys = (!issuers.is_empty()).then(|| {
            format!(
                "tokens of {} are refused, because the keys could not be loaded",
                issuers.join(" and ")
            )
        });
        conditions.set(Condition::IssuerKeysMissing, keys);
    }

    fn check_certificates(&self, expiries: &[(&str, u64)]) {
        let now_ms = clock::unix_ms();
        let ending = |range: std::ops::Range<u64>| {
            let names: Vec<_> = expiries
                .iter()
                .filter(|it| range.contains(&it.1))
                .map(|it| it.0)
                .collect();
            (!names.is_empty()).then(|| names.join(" and "))
        };
        let mut conditions = self.monitor().conditions();
        conditions.set(
            Condition::CertificateExpired,
            ending(0..now_ms).map(|it| format!("the {it} certificate has expired")),
        );
        let soon = ending(now_ms..now_ms + CERTIFICATE_NOTICE_DAYS * DAY_MS);
        conditions.set(
            Condition::CertificateExpiring,
            soon.map(|it| {
                format!("the {it} certificate expires within {CERTIFICATE_NOTICE_DAYS} days")
            }),
        );
    }

    pub(super) fn add_conditions(&self, status: &mut wire::StatusResponse) {
        for (node, findings) in self.monitor().findings(&status.node) {
            for (condition, detail) in findings {
                let problem = condition.problem(&node, &detail);
                if !status.no_master.is_empty()
                    && matches!(
                        condition,
                        Condition::SlowDisk
                            | Condition::CertificateExpired
                            | Condition::SlowZooKeeper
                    )
                {
                    status.no_master = format!("on {node}, {detail}; {}", status.no_master);
                }
                status.problems.push(problem);
            }
        }
    }
}
