//! The measurements of a process, which outlive the reopening of its store.
//!
//! The node loop and the log thread write them, and the admin port reads them without waiting for either.

mod charts;
pub(crate) mod conditions;
mod elections;
mod histogram;
mod history;
mod metrics;
mod network_problems;
mod peer_rates;
pub(crate) mod peers;
mod problems;
mod quotas;
mod repairs;
mod site_problems;
mod vitals;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard};

use replicamq_proto::admin::v1 as wire;
use replicamq_transport::clock;
use replicamq_transport::tls::Expiries;
use tokio::sync::{OnceCell, watch};

use self::charts::Charts;
pub use self::charts::increase;
use self::conditions::{Condition, Conditions, Findings};
pub(crate) use self::elections::{Elections, Outlook};
use self::histogram::Histogram;
pub use self::histogram::HistogramSnapshot;
#[cfg(feature = "rocksdb")]
pub(crate) use self::metrics::DiskSpace;
pub use self::metrics::NodeMetrics;
pub(super) use self::network_problems::network_problems;
use self::peer_rates::PeerRates;
pub(super) use self::problems::LAG_MS_MAX;
use self::quotas::QuotaCounters;
pub(crate) use self::vitals::{Readiness, Vitals};
use crate::base::mutex::lock;

#[derive(Debug)]
pub(crate) struct Monitor {
    started_ms: u64,
    /// From proposing a log entry to its commit.
    pub(crate) commits: Histogram,
    /// Syncs of the log.
    pub(crate) syncs: Arc<Histogram>,
    /// Describes the last time that the SQL database went back in time.
    pub(crate) store_rollback: watch::Sender<Option<String>>,
    /// Set while several servers of the SQL database accept writes.
    pub(crate) store_primaries: watch::Sender<Option<String>>,
    /// Refusals by permission rules.
    pub(crate) client_denials: AtomicU64,
    /// Refusals on the admin port.
    pub(super) admin_denials: AtomicU64,
    pub(crate) quotas: QuotaCounters,
    /// When the last backup that this process sent completely was taken; 0 if there was none.
    pub(super) last_backup_ms: AtomicU64,
    /// The time in which the node's thread had work.
    pub(super) thread_busy_ms: AtomicU64,
    /// Read at the first scrape.
    certificates: OnceCell<Expiries>,
    vitals: Mutex<Vitals>,
    conditions: Mutex<Conditions>,
    peers: Mutex<peers::Peers>,
    elections: Mutex<Elections>,
    charts: Mutex<Charts>,
    peer_rates: Mutex<PeerRates>,
}

impl Monitor {
    pub(super) fn new() -> Self {
        Self {
            started_ms: clock::unix_ms(),
            commits: Histogram::default(),
            syncs: Arc::default(),
            store_rollback: watch::Sender::default(),
            store_primaries: watch::Sender::default(),
            client_denials: AtomicU64::new(0),
            admin_denials: AtomicU64::new(0),
            quotas: QuotaCounters::default(),
            last_backup_ms: AtomicU64::new(0),
            thread_busy_ms: AtomicU64::new(0),
            certificates: OnceCell::new(),
            vitals: Mutex::new(Vitals::new(clock::monotonic_ms())),
            elections: Mutex::default(),
            conditions: Mutex::default(),
            peers: Mutex::default(),
            charts: Mutex::default(),
            peer_rates: Mutex::default(),
        }
    }

    pub(crate) fn vitals(&self) -> MutexGuard<'_, Vitals> {
        lock(&self.vitals)
    }

    pub(crate) fn conditions(&self) -> MutexGuard<'_, Conditions> {
        lock(&self.conditions)
    }

    /// A caller that needs both locks takes this one first.
    pub(crate) fn peers(&self) -> MutexGuard<'_, peers::Peers> {
        lock(&self.peers)
    }

    /// The conditions of all nodes that report them.
    pub(crate) fn findings(&self, own: &str) -> BTreeMap<String, Findings> {
        let mut all: BTreeMap<_, _> = self
            .peers()
            .nodes
            .iter()
            .map(|(node, it)| (node.to_string(), it.findings.clone()))
            .collect();
        all.insert(own.to_owned(), self.conditions().own.clone());
        all
    }

    /// The nodes that have reported a damaged store.
    pub(super) fn damaged(&self, own: &str) -> Vec<String> {
        let all = self.findings(own).into_iter();
        let damaged = all.filter(|(_, it)| it.contains_key(&Condition::StoreDamaged));
        damaged.map(|(node, _)| node).collect()
    }

    pub(crate) fn elections(&self) -> MutexGuard<'_, Elections> {
        lock(&self.elections)
    }

    fn charts(&self) -> MutexGuard<'_, Charts> {
        lock(&self.charts)
    }

    pub(super) fn add_rates<'a>(
        &self,
        destinations: impl IntoIterator<Item = &'a mut wire::DestinationStatus>,
    ) {
        let charts = self.charts();
        for one in destinations {
            if let Some(sample) = charts.latest.get(&(one.kind.clone(), one.name.clone())) {
                (one.enqueue_rate, one.dequeue_rate) = (sample.enqueue_rate, sample.dequeue_rate);
            }
        }
    }

    pub(super) fn peer_rates(&self) -> MutexGuard<'_, PeerRates> {
        lock(&self.peer_rates)
    }

    /// Shows that the node's thread runs while there is no node loop. Never returns.
    pub(crate) async fn pulse(self: Arc<Self>) {
        loop {
            self.vitals().pulse(clock::monotonic_ms());
            tokio::time::sleep(vitals::PULSE_INTERVAL).await;
        }
    }
}
