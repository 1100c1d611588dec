//! The node loop's latest report of its state, from which health checks are answered.

use std::time::Duration;

use replicamq_proto::admin::v1 as wire;

use crate::admin::Closure;
use crate::admin::site::role_name;

pub(super) const PULSE_INTERVAL: Duration = Duration::from_secs(1);

/// An older report says nothing about the node's role, because other nodes have elected a master by then.
const FRESH_MS: u64 = 3_000;

/// The node's thread counts as stuck after this time without a report.
const STUCK_MS: u64 = 10_000;

/// How long missing definitions delay a replica's readiness. Replication works without them, so an unreachable admin
/// port on the master must not block a rolling restart.
const DEFINITIONS_WAIT_MS: u64 = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Readiness {
    /// There is no node loop.
    Starting,
    /// There is no node loop, because the store is closed.
    Closed(Closure),
    Resynchronizing,
    NoMaster,
    /// Elected, and not yet accepting clients.
    Recovering,
    CatchingUp,
    Replica,
    Master,
    /// The master of a site that keeps its client ports closed.
    StandbyMaster,
}

#[derive(Debug)]
pub(crate) struct Vitals {
    readiness: Readiness,
    /// On the monotonic clock.
    reported_ms: u64,
    /// When the node was first an in-sync replica.
    replica_since_ms: Option<u64>,
    site_role: Option<replicamq_site::Role>,
}

impl Vitals {
    pub(super) fn new(now_ms: u64) -> Self {
        Self {
            readiness: Readiness::Starting,
            reported_ms: now_ms,
            replica_since_ms: None,
            site_role: None,
        }
    }

    pub(crate) fn report(&mut self, readiness: Readiness, now_ms: u64) {
        self.readiness = readiness;
        self.reported_ms = now_ms;
        if readiness == Readiness::Replica {
            self.replica_since_ms.get_or_insert(now_ms);
        }
    }

    pub(crate) fn set_site_role(&mut self, role: Option<replicamq_site::Role>) {
        self.site_role = role;
    }

    /// Has no effect while a node loop runs, so that it cannot hide a loop that waits forever.
    pub(super) fn pulse(&mut self, now_ms: u64) {
        if matches!(self.readiness, Readiness::Starting | Readiness::Closed(_)) {
            self.reported_ms = now_ms;
        }
    }

    /// The reason is a constant, because callers without a login see it.
    pub(crate) fn health(&self, now_ms: u64, lacks_definitions: bool) -> wire::HealthResponse {
        let age_ms = now_ms.saturating_sub(self.reported_ms);
        let is_new_replica = self
            .replica_since_ms
            .is_some_and(|since_ms| now_ms < since_ms + DEFINITIONS_WAIT_MS);
        let reason = match self.readiness {
            _ if age_ms >= FRESH_MS => "the node's thread is not responding",
            Readiness::Starting => {
                "the node is opening its store or waiting for ZooKeeper or other members"
            }
            Readiness::Closed(Closure::VolumeFull) => "the volume is full, so the store is closed",
            Readiness::Closed(Closure::StorageMissing) => {
                "the storage is missing, so the store is closed"
            }
            Readiness::Resynchronizing => "the node is resynchronizing",
            Readiness::NoMaster => "there is no master",
            Readiness::Recovering => "the node is loading the broker's state",
            Readiness::CatchingUp => "the node is catching up with the master",
            Readiness::Replica if lacks_definitions && is_new_replica => {
                "the node is fetching the definitions from the master"
            }
            Readiness::Replica | Readiness::Master | Readiness::StandbyMaster => "",
        };
        wire::HealthResponse {
            is_live: age_ms < STUCK_MS,
            is_ready: reason.is_empty(),
            is_master: reason.is_empty() && self.readiness == Readiness::Master,
            is_leader: reason.is_empty() && self.readiness != Readiness::Replica,
            site_role: self.site_role.map(role_name).unwrap_or_default(),
            not_ready_reason: reason.to_owned(),
            ..Default::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checks(vitals: &Vitals, now_ms: u64) -> [bool; 3] {
        let health = vitals.health(now_ms, false);
        [health.is_live, health.is_ready, health.is_master]
    }

    #[test]
    fn a_silent_loop_is_first_not_ready_and_then_not_live() {
        let mut vitals = Vitals::new(0);
        vitals.report(Readiness::Master, 1_000);
        assert_eq!(checks(&vitals, 1_000), [true, true, true]);
        assert_eq!(checks(&vitals, 1_000 + FRESH_MS), [true, false, false]);
        vitals.pulse(1_000 + STUCK_MS);
        assert_eq!(checks(&vitals, 1_000 + STUCK_MS), [false, false, false]);
    }

    #[test]
    fn a_long_start_is_live_while_the_thread_runs() {
        let mut vitals = Vitals::new(0);
        vitals.pulse(60_000);
        assert_eq!(checks(&vitals, 60_500), [true, false, false]);
        assert!(!vitals.health(60_000 + STUCK_MS, false).is_live);
    }

    #[test]
    fn missing_definitions_delay_a_replica_for_a_limited_time() {
        let mut vitals = Vitals::new(0);
        let mut is_ready = |now_ms, lacks_definitions| {
            vitals.report(Readiness::Replica, now_ms);
            vitals.health(now_ms, lacks_definitions).is_ready
        };
        assert!(!is_ready(60_000, true));
        assert!(is_ready(60_000, false));
        assert!(!is_ready(60_000 + DEFINITIONS_WAIT_MS - 1, true));
        assert!(is_ready(60_000 + DEFINITIONS_WAIT_MS, true));
    }
}
