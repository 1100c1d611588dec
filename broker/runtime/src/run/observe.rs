//! Reports the node loop's state and its commit times to the [`Monitor`].

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use replicamq_quorum::{Effect, Event, Message, NodeId, Role, Sequence};
use replicamq_transport::clock;

use super::engine::{Engine, now};
use super::network::Network;
use crate::admin::monitor::conditions::Condition;
use crate::admin::{Monitor, NodeLoop, Outlook, Readiness};

/// Uncommitted entries whose time is measured. Further ones are not counted.
const TIMED_MAX: usize = 4_096;

/// A replica is not ready if it lacks entries that were committed this long ago.
const BEHIND_MS_MAX: u64 = 5_000;

const CONDITIONS_INTERVAL_MS: u64 = 500;

#[derive(Debug)]
pub(super) struct Probe {
    pub(super) monitor: Arc<Monitor>,
    /// On the master: its uncommitted entries, and when they were proposed.
    proposed: VecDeque<(Sequence, u64)>,
    catch_up: CatchUp,
    conditions_due_ms: u64,
}

/// Follows whether a replica keeps up with the commits that its master announces.
#[derive(Debug, Default)]
struct CatchUp {
    announced: Option<Sequence>,
    /// The next position to reach.
    target: Option<Sequence>,
    reached_ms: Option<u64>,
}

impl CatchUp {
    fn keeps_up(&mut self, last: Sequence, now_ms: u64) -> bool {
        self.target = self.target.or(self.announced);
        if self.target.is_some_and(|target| last >= target) {
            self.target = self.announced;
            self.reached_ms = Some(now_ms);
        }
        self.reached_ms
            .is_some_and(|at_ms| now_ms - at_ms < BEHIND_MS_MAX)
    }
}

impl Probe {
    pub(super) fn new(monitor: Arc<Monitor>) -> Self {
        Self {
            monitor,
            proposed: VecDeque::new(),
            catch_up: CatchUp::default(),
            conditions_due_ms: 0,
        }
    }
}

impl Drop for Probe {
    fn drop(&mut self) {
        let now_ms = clock::monotonic_ms();
        self.monitor.vitals().report(Readiness::Starting, now_ms);
        self.monitor.elections().interrupt();
    }
}

impl Engine {
    /// Passes an event from the network to the quorum.
    pub(super) fn on_observed(&mut self, event: Event) {
        if let Event::Received {
            message: Message::Entries(entries),
            ..
        } = &event
            // The pieces of a large entry announce no commit.
            && entries.committed > Sequence(0)
        {
            self.probe.catch_up.announced = Some(entries.committed);
        }
        let is_from_zookeeper = matches!(event, Event::Keeper(_));
        self.on_quorum(event);
        // The first epoch that is read tells an election from joining a master.
        if is_from_zookeeper {
            self.observe_state();
        }
    }

    pub(super) fn observe_effect(&mut self, effect: &Effect) {
        let probe = &mut self.probe;
        match effect {
            Effect::Append(entries) if matches!(self.node.quorum().role(), Role::Master { .. }) => {
                if let Some(last) = entries.last()
                    && probe.proposed.len() < TIMED_MAX
                {
                    let timed = (last.position.sequence, clock::monotonic_ns());
                    probe.proposed.push_back(timed);
                }
            }
            Effect::Committed { sequence } => {
                while let Some((_, at_ns)) = probe.proposed.pop_front_if(|one| one.0 <= *sequence) {
                    let duration = Duration::from_nanos(clock::monotonic_ns() - at_ns);
                    probe.monitor.commits.observe(duration);
                }
            }

            Effect::Role(_) => {
                probe.proposed.clear();
                probe.catch_up = CatchUp::default();
                self.observe_state();
            }
            _ => {}
        }
    }

    pub(super) fn observe_state(&mut self) {
        if let Some(cause) = self.node.take_election_cause() {
            self.probe
                .monitor
                .elections()
                .note(&cause.master, cause.kind);
        }
        let (now, quorum) = (now(), self.node.quorum());
        let master = self.board.serving_master(quorum);
        let is_standby = self.board.group().is_some_and(|group| !group.has_lock);
        let readiness = match quorum.role() {
            _ if is_standby && master.is_some() => Readiness::Replica,
            _ if !quorum.is_filled() => Readiness::Resynchronizing,
            Role::Rising { .. } => Readiness::Recovering,
            _ if master.is_none() => Readiness::NoMaster,
            Role::Master { .. } if !quorum.lease_held(now.monotonic_ms) => Readiness::NoMaster,
            Role::Master { .. } if self.node.is_held_by_site(now) => Readiness::StandbyMaster,
            Role::Master { .. } if self.missing_copies().is_some() => Readiness::StandbyMaster,
            Role::Master { .. } if self.require_master().is_ok() => Readiness::Master,
            Role::Master { .. } => Readiness::Recovering,
            _ => {
                let last = quorum.positions().0.sequence;
                if self.probe.catch_up.keeps_up(last, now.monotonic_ms) {
                    Readiness::Replica
                } else {
                    Readiness::CatchingUp
                }
            }
        };
        let monitor = &self.probe.monitor;
        monitor.vitals().report(readiness, now.monotonic_ms);
        monitor.vitals().set_site_role(self.node.site_role());
        let denials = std::mem::take(&mut self.client_audit.denials);
        monitor.client_denials.fetch_add(denials, Ordering::Relaxed);
        monitor.quotas.take_from(self.clients.rates());
        if let Some(group) = self.board.group() {
            let outlook = Outlook {
                own: self.board.node(),
                master: master.as_ref(),
                epoch: group.master.as_ref().map(|(_, epoch)| *epoch),
                is_leading: group.has_lock,
            };
            monitor.elections().observe_lock(outlook, now.unix_ms);
        }
        if self.is_standalone() {
            return;
        }
        let epoch = match quorum.role() {
            Role::Master { epoch } | Role::Replica { epoch, .. } if master.is_some() => {
                Some(*epoch)
            }
            _ => quorum.voters().next().map(|_| quorum.known_epoch().0),
        };
        let outlook = Outlook {
            own: self.board.node(),
            master: master.as_ref(),
            epoch: epoch.map(|epoch| epoch.0),
            is_leading: matches!(quorum.role(), Role::Master { .. }),
        };
        monitor.elections().observe(outlook, now.unix_ms);
    }

    pub(super) fn observe_conditions(&mut self) {
        let now_ms = clock::monotonic_ms();
        if now_ms < self.probe.conditions_due_ms {
            return;
        }
        self.probe.conditions_due_ms = now_ms + CONDITIONS_INTERVAL_MS;
        let monitor = &self.probe.monitor;
        let slow = self.node.quorum().slow_sync_ms();
        monitor.conditions().set(
            Condition::SlowDisk,
            slow.map(|ms| format!("a write to the store takes {ms} ms")),
        );
        monitor
            .conditions()
            .set(Condition::CollectorFailing, self.spans.failure(now_ms));
        monitor
            .conditions()
            .set(Condition::RestoreIncomplete, self.missing_copies());
        // Brokers that share a store may also share a host and its ports.
        if self.seat.is_none() {
            monitor
                .conditions()
                .set(Condition::PortTaken, self.clients.taken_port());
        }
        if let Network::Cluster(cluster) = &self.network {
            monitor
                .conditions()
                .observe_zookeeper(&cluster.membership, cluster.connected);
        }
        self.observe_damage(now_ms);
        self.observe_snapshots();
        monitor.peers().registered = self.board.registered();
        let mut health = monitor.peers().assess(
            self.board.node(),
            self.board.replicas(),
            &mut monitor.conditions(),
        );
        for (node, health) in &mut health {
            health.is_impaired |= self.board.missing_protection(node).is_some();
        }
        self.node.set_health(health);
        self.update_site_profile();
    }

    fn observe_snapshots(&self) {
        let (Network::Cluster(cluster), Some(store)) = (&self.network, self.storage.replica())
        else {
            return;
        };
        cluster.links.set_log_usage(store.hold_usage());
        let replicas = store.outrun_replicas();
        let outrun = (!replicas.is_empty()).then(|| {
            let names: Vec<_> = replicas.iter().map(NodeId::as_str).collect();
            format!(
                "the clients' writes have outrun a snapshot for {}, so it had to be repeated",
                names.join(" and ")
            )
        });
        let mut conditions = self.probe.monitor.conditions();
        conditions.set(Condition::SnapshotOutrun, outrun);
    }

    fn observe_damage(&self, now_ms: u64) {
        let quorum = self.node.quorum();
        let damage = if quorum.lacks_store() {
            Some("the store is damaged: the node votes and stores log entries, but cannot serve clients".to_owned())
        } else {
            let found = self.rotten.as_ref();
            found.map(|error| format!("a scrub found corruption: {error}"))
        };
        let mut conditions = self.probe.monitor.conditions();
        if damage.is_some() {
            conditions.repairs.begin();
        } else if quorum.is_filled() {
            conditions.repairs.complete(now_ms);
        }
        conditions.set(Condition::StoreDamaged, damage);
        let repaired = conditions.repairs.recent(now_ms);
        conditions.set(Condition::StoreRepaired, repaired);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_keeps_up_while_it_reaches_each_announced_commit_in_time() {
        let mut catch_up = CatchUp::default();
        let mut step = |announced, last, now_ms| {
            catch_up.announced = Some(Sequence(announced));
            catch_up.keeps_up(Sequence(last), now_ms)
        };
        assert!(!step(100, 10, 0), "it has just joined");
        assert!(
            step(150, 100, 1_000),
            "it is behind, but has reached the first target"
        );
        assert!(step(200, 149, 999 + BEHIND_MS_MAX));
        assert!(!step(200, 149, 1_000 + BEHIND_MS_MAX));
        assert!(step(200, 200, 20_000));
    }
}
