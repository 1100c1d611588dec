//! Measures disks and links, so that elections wait for slow disks and a slow master yields to a faster node.
//!
//! Only progress depends on these measurements. Leases and commits never do.

use std::collections::BTreeMap;

use crate::cause::CauseKind;
use crate::master::Master;
use crate::quorum::State;
use crate::{Effect, Epoch, NodeId, Quorum, Role, Sequence, majority};

/// A shorter sync or round trip is never slow.
const SLOW_MS: u64 = 100;

/// A master yields only to nodes that are this many times faster.
const SLOW_FACTOR: u64 = 5;

/// Syncs are averaged over windows of at least this duration and number.
const WINDOW_MS: u64 = 3_000;
const WINDOW_SYNCS: u64 = 3;

/// A disk is reported after this many slow windows in a row.
const WINDOWS_TO_REPORT: u32 = 2;

/// A master yields after this many windows in a row in which it was slower than a quorum of replicas.
const WINDOWS_TO_YIELD: u32 = 3;

/// Slow windows are disregarded after this time without another sync.
const WINDOWS_KEPT_MS: u64 = 300_000;

/// The pause between two handovers for slowness. It doubles with each, up to 64 times this.
const BACKOFF_MS: u64 = 30_000;
const BACKOFF_DOUBLINGS_MAX: u32 = 6;

/// A slow master that steps down leaves the election to the others for this long.
const ABSTENTION_MS: u64 = 5_000;

/// A sync may take 5 s, and a vote takes up to three. A disk that needs longer than this is hung.
pub(crate) const HUNG_MS: u64 = 20_000;

/// A node's own report, which reaches the others outside the replication protocol.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NodeHealth {
    /// Its shortest round trip to a quorum during the last seconds.
    pub round_trip_ms: Option<u64>,
    /// It has a problem that makes it a poor master.
    pub is_impaired: bool,
}

#[derive(Debug, Clone, Copy, Default)]
struct Mean {
    total_ms: u64,
    count: u64,
}

impl Mean {
    fn add(&mut self, ms: u64) {
        self.total_ms += ms;
        self.count += 1;
    }

    fn ms(self) -> Option<u64> {
        self.total_ms.checked_div(self.count)
    }
}

/// This node's syncs, in consecutive windows.
#[derive(Debug, Clone, Copy, Default)]
struct Windows {
    open: Mean,
    opened_ms: u64,
    last_sync_ms: u64,
    /// The mean of the last closed window.
    mean_ms: u64,
    /// The windows in a row that were slow.
    slow: u32,
    /// The windows in a row that were also slower than a quorum of replicas.
    slowest: u32,
}

impl Windows {
    /// Returns whether this sync closes a window.
    fn add(&mut self, sync_ms: u64, now_ms: u64) -> bool {
        if self.open.count == 0 {
            self.opened_ms = now_ms.saturating_sub(sync_ms);
        }
        self.open.add(sync_ms);
        self.last_sync_ms = now_ms;
        if now_ms - self.opened_ms < WINDOW_MS || self.open.count < WINDOW_SYNCS {
            return false;
        }
        self.mean_ms = std::mem::take(&mut self.open).ms().unwrap_or_default();
        self.slow = extend_run(self.slow, self.mean_ms >= SLOW_MS);
        true
    }

    fn is_current(self, now_ms: u64) -> bool {
        now_ms - self.last_sync_ms < WINDOWS_KEPT_MS
    }
}

fn extend_run(length: u32, continues: bool) -> u32 {
    if continues {
        length.saturating_add(1)
    } else {
        0
    }
}

/// Times one entry after another, from its shipping until the replica has stored it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ReplicaTimer {
    sequence: Sequence,
    started_ms: Option<u64>,
    last_ms: Option<u64>,
    open: Mean,
    /// The mean during the master's last closed window.
    mean_ms: Option<u64>,
}

impl ReplicaTimer {
    pub(crate) fn shipped(&mut self, sequence: Sequence, now_ms: u64) {
        if self.started_ms.is_none() && sequence > self.sequence {
            (self.sequence, self.started_ms) = (sequence, Some(now_ms));
        }
    }

    pub(crate) fn stored(&mut self, sequence: Sequence, now_ms: u64) {
        if sequence >= self.sequence {
            self.sequence = sequence;
            if let Some(started_ms) = self.started_ms.take() {
                self.last_ms = Some(now_ms - started_ms);
                self.open.add(now_ms - started_ms);
            }
        }
    }

    /// An entry that is still on its way counts if it raises the mean, so a replica that hangs is not fast.
    fn close_window(&mut self, now_ms: u64) {
        let mut open = std::mem::take(&mut self.open);
        let finished_ms = open.ms();
        if let Some(started_ms) = self.started_ms {
            open.add(now_ms - started_ms);
        }
        self.mean_ms = finished_ms.max(open.ms());
    }

    fn latency_ms(self, now_ms: u64) -> Option<u64> {
        Some(
            self.last_ms?
                .max(now_ms - self.started_ms.unwrap_or(now_ms)),
        )
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Speed {
    sync_ms: u64,
    /// The duration of this node's last vote.
    pub(crate) vote_ms: u64,
    /// This node's last claim and its time, until a vote for it arrives.
    pub(crate) claim: Option<(Epoch, u64)>,
    /// The time that the first vote for that claim took.
    peer_vote_ms: u64,
    windows: Windows,
    health: BTreeMap<NodeId, NodeHealth>,
    handovers: u32,
    next_handover_ms: u64,
    pub(crate) abstains_until_ms: u64,
}

impl Speed {
    pub(crate) fn vote_arrived(&mut self, epoch: Epoch, now_ms: u64) {
        if let Some((_, claimed_ms)) = self.claim.take_if(|claim| claim.0 == epoch) {
            self.peer_vote_ms = now_ms - claimed_ms;
        }
    }

    /// The time that a candidate adds to its election timeout.
    pub(crate) fn election_allowance_ms(&self) -> u64 {
        (2 * self.vote_ms.max(self.peer_vote_ms)).min(HUNG_MS)
    }

    /// A node that was handed the role keeps it for a while, in case the role itself makes a node slow.
    pub(crate) fn take_over(&mut self, now_ms: u64) {
        self.next_handover_ms = self.next_handover_ms.max(now_ms + BACKOFF_MS);
    }
}

impl Quorum {
    /// Replaces the reports of all nodes, including this one.
    pub fn set_health(&mut self, health: BTreeMap<NodeId, NodeHealth>) {
        self.speed.health = health;
    }

    /// The mean duration of a sync, if this node's disk has been slow for several seconds.
    #[must_use]
    pub fn slow_sync_ms(&self) -> Option<u64> {
        let pending_ms = self.stall.ms(self.now_ms);
        let windows = self.speed.windows;
        let is_slow = windows.slow >= WINDOWS_TO_REPORT && windows.is_current(self.now_ms);
        (is_slow || pending_ms > self.config.limits.disk_stall_ms)
            .then(|| pending_ms.max(windows.mean_ms))
    }

    /// Returns the node to which a slow master must now transfer. If its link is too slow for that, it steps down.
    pub fn yield_if_slow(&mut self, effects: &mut Vec<Effect>) -> Option<NodeId> {
        let (Role::Master { .. }, State::Master(master), Some(keeper)) =
            (self.role(), &self.state, &self.keeper)
        else {
            return None;
        };
        if master.leaving.is_some() || self.now_ms < self.speed.next_handover_ms {
            return None;
        }
        let link_ms = self.health_of(&self.config.node).round_trip_ms.unwrap_or(0);
        let windows = self.speed.windows;
        let has_slow_disk = windows.slowest >= WINDOWS_TO_YIELD && windows.is_current(self.now_ms);
        let is_faster = |node: &NodeId| {
            if has_slow_disk {
                self.is_faster_on_average(master, node)
            } else {
                self.health_of(node)
                    .round_trip_ms
                    .is_some_and(|ms| is_slower(link_ms, ms))
            }
        };
        let candidates = keeper
            .members
            .iter()
            .filter(|it| is_faster(&it.node) && !self.health_of(&it.node).is_impaired);
        let candidates = candidates.filter(|it| {
            master
                .replicas
                .get(&it.node)
                .is_some_and(|progress| progress.filled)
        });
        let to = candidates.max_by_key(|it| it.weight)?.node.clone();
        let is_ready = self.is_ready(master, &to);
        if !is_ready && self.lease_held(self.now_ms) {
            return None;
        }
        let reason = if has_slow_disk {
            format!(
                "a sync takes {} ms on this node, and {to} is much faster",
                windows.mean_ms
            )
        } else {
            format!(
                "a round trip to a quorum takes {link_ms} ms from this node, and {to} is much faster"
            )
        };
        self.back_off();
        self.speed.windows.slowest = 0;
        if is_ready {
            effects.push(Effect::Note(reason));
            return Some(to);
        }
        self.set_own_cause(CauseKind::NoQuorum);
        self.abstain();
        self.give_up(format!("{reason}: stepping down"), effects);
        self.report(effects);
        None
    }

    fn back_off(&mut self) {
        self.speed.next_handover_ms =
            self.now_ms + (BACKOFF_MS << self.speed.handovers.min(BACKOFF_DOUBLINGS_MAX));
        self.speed.handovers += 1;
    }

    /// Lets another node try to lead. The back-off limits the elections if none can do better.
    pub(crate) fn yield_to_longer_log(&mut self, effects: &mut Vec<Effect>) -> bool {
        let is_stuck =
            matches!(&self.state, State::Master(master) if self.has_too_short_log(master));
        if !is_stuck || self.now_ms < self.speed.next_handover_ms {
            return false;
        }
        self.back_off();
        self.set_own_cause(CauseKind::Stalled);
        self.abstain();
        let reason = "this node's store is damaged, and its log begins too late for the intact stores: stepping down";
        self.give_up(reason.to_owned(), effects);
        true
    }

    fn abstain(&mut self) {
        self.speed.abstains_until_ms = self.now_ms + ABSTENTION_MS;
    }

    /// A disk that has stalled only once may win the next election. A corrupt copy must not.
    pub(crate) fn abstain_if_slow(&mut self) {
        if self.speed.sync_ms >= SLOW_MS || self.speed.windows.slow > 0 || self.rotten {
            self.abstain();
        }
    }

    pub(crate) fn health_of(&self, node: &NodeId) -> NodeHealth {
        self.speed.health.get(node).copied().unwrap_or_default()
    }

    pub(crate) fn note_sync(&mut self, sync_ms: u64) {
        self.speed.sync_ms = sync_ms;
        if !self.speed.windows.add(sync_ms, self.now_ms) {
            return;
        }
        if let State::Master(master) = &mut self.state {
            for progress in master.replicas.values_mut() {
                progress.timer.close_window(self.now_ms);
            }
        }
        // Unless the faster nodes form a quorum by themselves, commits would still wait for this disk.
        let is_slowest = self.faster_replicas() >= majority(self.config.replicas);
        self.speed.windows.slowest = extend_run(self.speed.windows.slowest, is_slowest);
    }

    fn faster_replicas(&self) -> usize {
        let State::Master(master) = &self.state else {
            return 0;
        };
        let nodes = master.replicas.keys();
        nodes
            .filter(|node| self.is_faster_on_average(master, node))
            .count()
    }

    /// Whether a replica was much faster than this master during the last closed window.
    fn is_faster_on_average(&self, master: &Master, node: &NodeId) -> bool {
        let mean_ms = master.replicas.get(node).and_then(|it| it.timer.mean_ms);
        self.is_ready(master, node)
            && mean_ms.is_some_and(|ms| is_slower(self.speed.windows.mean_ms, ms))
    }

    /// Why a master must step down for its disk. It stays while the replicas' disks are as slow.
    pub(crate) fn disk_hung(&self, master: &Master) -> Option<String> {
        self.disk_stalled().filter(|_| {
            let stalled_ms = self.stall.ms(self.now_ms);
            stalled_ms > HUNG_MS || self.latencies(master).any(|ms| is_slower(stalled_ms, ms))
        })
    }

    /// The time that a slow master adds to the deadline of a transfer.
    pub(crate) fn transfer_allowance_ms(&self) -> u64 {
        let link_ms = self.health_of(&self.config.node).round_trip_ms.unwrap_or(0);
        (3 * self.speed.sync_ms.max(self.stall.ms(self.now_ms)) + 4 * link_ms).min(HUNG_MS)
    }

    fn latency_of(&self, master: &Master, node: &NodeId) -> Option<u64> {
        let progress = master
            .replicas
            .get(node)
            .filter(|_| self.is_ready(master, node))?;
        progress.timer.latency_ms(self.now_ms)
    }

    fn latencies<'a>(&'a self, master: &'a Master) -> impl Iterator<Item = u64> {
        master
            .replicas
            .keys()
            .filter_map(|node| self.latency_of(master, node))
    }
}

/// Whether a sync or round trip is slow, both absolutely and compared with another.
#[must_use]
pub fn is_slower(own_ms: u64, other_ms: u64) -> bool {
    own_ms >= SLOW_MS && own_ms / SLOW_FACTOR >= other_ms
}
