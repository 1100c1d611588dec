//! A background broker's reports to the `start` command that waits for it: one line each on standard output.

use std::sync::atomic::{AtomicBool, Ordering};

use replicamq::Broker;
use replicamq::host::Observer;
use replicamq_config::Config;
use replicamq_tools::terminal;

/// The last line. Those before it describe the broker's state.
pub(super) const READY: &str = "ready";

#[derive(Debug)]
pub(crate) struct Readiness {
    is_clustered: bool,
    is_reported: AtomicBool,
}

impl Readiness {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            is_clustered: config.cluster.is_some(),
            is_reported: AtomicBool::new(false),
        }
    }

    /// Reports readiness once the client ports are open.
    pub(crate) async fn watch(&self, broker: &Broker) {
        if broker.wait_until_master().await.is_ok() {
            self.report(READY);
        }
    }

    fn report(&self, line: &str) {
        if self.is_reported.fetch_or(line == READY, Ordering::Relaxed) {
            return;
        }
        if terminal::line(line).is_err() {
            // `start` has timed out or was interrupted.
            self.is_reported.store(true, Ordering::Relaxed);
        }
    }
}

impl Observer for Readiness {
    /// A cluster node cannot wait for a master, because the other nodes may be started after it.
    fn ready(&self) {
        if self.is_clustered {
            self.report(READY);
        }
    }

    fn status(&self, text: &str) {
        let is_standby = text.starts_with("standby:");
        self.report(if is_standby { READY } else { text });
    }
}
