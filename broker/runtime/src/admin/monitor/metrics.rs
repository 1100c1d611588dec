//! Gathers the numbers that a node reports about itself to a metrics system.

use std::sync::atomic::Ordering;
use std::time::Duration;

use replicamq_panics::inherit;
use replicamq_proto::admin::v1 as wire;
use replicamq_transport::tls::Expiries;
use tokio::time::timeout;

use super::HistogramSnapshot;
use super::quotas::QuotaMetrics;
use crate::admin::{AdminError, AdminHandle};
use crate::auth::LoginFailures;
use crate::base::places::Places;

/// A node loop that takes longer is left out, so that the scrape can still report its health.
const NODE_TIMEOUT: Duration = Duration::from_secs(4);

/// The same for the disk that holds the certificates.
const CERTIFICATES_TIMEOUT: Duration = Duration::from_secs(2);

/// One scrape of a node. No other node is queried for it.
#[derive(Debug)]
pub struct NodeMetrics {
    /// Without the fields about stopping.
    pub health: wire::HealthResponse,
    /// The node's own view, with destinations and durable subscriptions on the master. `None` if the node loop does not answer.
    pub status: Option<wire::StatusResponse>,
    /// The problems that concern one node, each as its code and that node's name.
    pub node_problems: Vec<(&'static str, String)>,
    /// Only on the master.
    pub totals: Option<wire::BrokerTotals>,
    /// `None` for the memory store, or if the disk does not answer.
    pub disk: Option<DiskSpace>,
    /// The purpose of each certificate, and when it expires.
    pub certificates: Vec<(&'static str, u64)>,
    /// When the last complete backup of this process was taken, or 0.
    pub last_backup_ms: u64,
    /// The time in which the node's thread had work, including its waits for a CPU core.
    pub thread_busy_ms: u64,
    /// The elections that ended since the process started.
    pub elections: u64,
    /// On the client ports and the admin port.
    pub login_failures: LoginFailures,
    /// Logins that wait for their password check.
    pub logins_waiting: u64,
    /// Passwords that this node can verify without a slow hash.
    pub logins_remembered: u64,
    /// The difference between this node's clock and those of most other nodes.
    pub clock_difference_ms: u64,
    /// The value of `connections_max`.
    pub connections_max: u64,
    /// Connections that were refused at the limit of the broker or a connector.
    pub connections_refused: u64,
    /// Requests that permission rules refused.
    pub client_denials: u64,
    /// Requests on the admin port that the caller had no right to make.
    pub admin_denials: u64,
    /// Requests that quotas refused or delayed.
    pub quotas: QuotaMetrics,
    /// The times from proposing a log entry to its commit.
    pub commits: HistogramSnapshot,
    /// The durations of syncs of the log.
    pub syncs: HistogramSnapshot,
}

/// The file system that holds the data directory.
#[derive(Debug, Clone, Copy)]
pub struct DiskSpace {
    /// Its size.
    pub size_bytes: u64,
    /// The space that the broker may still use.
    pub free_bytes: u64,
}

impl AdminHandle {
    pub(super) async fn certificate_expiries(&self) -> Option<Vec<(&'static str, u64)>> {
        let admin = self.clone();
        let read = move || Expiries::new(admin.config());
        let load = || async { anyhow::Ok(tokio::task::spawn_blocking(inherit(read)).await??) };
        let expiries = self
            .monitor()
            .certificates
            .get_or_try_init(load)
            .await
            .ok()?;
        Some(expiries.current().await)
    }

    /// This node's metrics.
    pub async fn metrics(&self) -> Result<NodeMetrics, AdminError> {
        self.require_role()?;
        self.require_whole_broker("view", "the node's metrics")?;
        let request = wire::StatusRequest {
            local: true,
            with_durables: true,
            ..Default::default()
        };
        let answer = timeout(NODE_TIMEOUT, self.status_with_totals(request)).await;
        let (status, totals) = answer.ok().and_then(Result::ok).unzip();
        #[cfg(feature = "rocksdb")]
        let disk = match &self.shared.directory {
            Some(directory) => directory.space().await,
            None => None,
        };
        #[cfg(not(feature = "rocksdb"))]
        let disk = None;
        let certificates = timeout(CERTIFICATES_TIMEOUT, self.certificate_expiries()).await;
        let monitor = self.monitor();
        let elections = monitor.elections().completed();
        let clock_difference_ms = monitor.peers().clock_difference_ms();
        let health = self.local_health();
        let findings = monitor.findings(&health.node).into_iter();
        let node_problems = findings
            .flat_map(|(node, found)| found.into_keys().map(move |it| (it.code(), node.clone())))
            .collect();
        Ok(NodeMetrics {
            node_problems,
            clock_difference_ms,
            health,
            status,
            totals: totals.flatten(),
            disk,
            elections,
            certificates: certificates.ok().flatten().unwrap_or_default(),
            last_backup_ms: monitor.last_backup_ms.load(Ordering::Relaxed),
            thread_busy_ms: monitor.thread_busy_ms.load(Ordering::Relaxed),
            login_failures: self.login_failures(),
            logins_waiting: self.authenticator().waiting_logins(),
            logins_remembered: self.authenticator().remembered_logins(),
            connections_max: self.config().limits.connections_max as u64,
            connections_refused: monitor
                .conditions()
                .slots
                .values()
                .map(Places::refusals)
                .sum(),
            client_denials: monitor.client_denials.load(Ordering::Relaxed),
            admin_denials: monitor.admin_denials.load(Ordering::Relaxed),
            quotas: monitor.quotas.snapshot(),
            commits: monitor.commits.snapshot(),
            syncs: monitor.syncs.snapshot(),
        })
    }
}
