//! Runs in which logs, votes and stores are damaged separately, and nodes die for good.
//!
//! While a quorum of intact logs reaches one intact store, the cluster must serve and repair every survivor without
//! help. Otherwise it may wait, but must stay safe.

use replicamq_quorum::{Copy, Sequence, SyncMode, majority};

use crate::disk::harm::Part;
use crate::node::Node;
use crate::plan::{Delay, Fault, Plan, forgets};
use crate::random::Random;
use crate::traps::Trap;
use crate::workload::{RECOVERY_US_MAX, SERVED_US_MAX};
use crate::world::{FAULTS_FROM_US, Happening, Phase, World};

/// A run ends once the condition for a repair has not held for this long.
const WAIT_US: u64 = 10_000_000;
/// A master with a corrupt store repeats a failed handover after this time.
const HANDOVER_PAUSE_US: u64 = 30_000_000;
/// Flushes whose compaction reads a bad block, in a million.
const COMPACTION_PPM: u32 = 30_000;
/// Rounds after which a node is short of disk space, in a million.
const SHORTAGE_PPM: u32 = 200_000;
/// Snapshots during which the master is killed, in a million.
const REFILL_TRAP_PPM: u32 = 250_000;

/// The faults of these runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Harm {
    /// A node never returns.
    Death,
    /// A bit flips in a table.
    Table,
    /// A node restarts, and its store does not open.
    Manifest,
    /// A bit flips in the log of a running node.
    LogEntry,
    /// A node restarts, and the end of its log or a small file is damaged.
    LogTail,
    /// A node restarts without its vote.
    Vote,
    /// A node restarts with an empty disk.
    Wipe,
}

impl Harm {
    fn costs_log(self) -> bool {
        !matches!(self, Self::Table | Self::Manifest)
    }
}

/// All of them, in the order of [`RepairFigures::harms`].
pub const HARMS: [Harm; 7] = [
    Harm::Death,
    Harm::Table,
    Harm::Manifest,
    Harm::LogEntry,
    Harm::LogTail,
    Harm::Vote,
    Harm::Wipe,
];

/// Counts of what a run has reached.
#[derive(Debug, Clone, Copy, Default)]
pub struct RepairFigures {
    /// Faults by kind.
    pub harms: [u64; HARMS.len()],
    /// Snapshots that failed their verification.
    pub rejected_snapshots: u64,
    /// Processes that started with only their log.
    pub starts_without_store: u64,
    /// Snapshots that replaced a store and left its log.
    pub stores_replaced: u64,
    /// Runs that ended without the condition for a repair.
    pub waited: u64,
}

impl std::ops::AddAssign for RepairFigures {
    fn add_assign(&mut self, other: Self) {
        for (sum, count) in self.harms.iter_mut().zip(other.harms) {
            *sum += count;
        }
        self.rejected_snapshots += other.rejected_snapshots;
        self.starts_without_store += other.starts_without_store;
        self.stores_replaced += other.stores_replaced;
        self.waited += other.waited;
    }
}

#[derive(Debug)]
pub(crate) struct Repair {
    harms: Vec<Harm>,
    /// Faults may leave too few intact logs or stores.
    is_unbounded: bool,
    /// Whether the condition for a repair holds, and since when.
    condition: (bool, u64),
}

pub(crate) fn world(seed: u64, text: bool) -> World {
    let mut random = Random::new(seed);
    let plan = plan(&mut random);
    let mut harms = vec![Harm::Table, Harm::Manifest];
    harms.extend(HARMS.into_iter().filter(|_| random.chance(400_000)));
    harms.extend(random.chance(500_000).then_some(Harm::Death));
    let repair = Repair {
        harms,
        is_unbounded: random.chance(100_000),
        condition: (true, 0),
    };
    let mut world = World::with_plan(plan, random, text);
    world.repair = Some(repair);
    world.silent = false;
    world.after(FAULTS_FROM_US, Happening::Harm);
    world
}

fn plan(random: &mut Random) -> Plan {
    let mut plan = Plan::draw(random);
    plan.replicas = random.pick(&[3, 3, 3, 5]);
    if plan.sync.remote == Copy::None {
        plan.sync = SyncMode::QUORUM_DISK;
    }
    let survives_power = plan.survives_power();
    let loses_memory = |fault| matches!(fault, Fault::PowerLoss | Fault::SyncError);
    plan.faults
        .retain(|fault| !forgets(*fault) && (survives_power || !loses_memory(*fault)));
    if random.chance(300_000) {
        // The log reaches every node, so no commit may wait for these snapshots.
        plan.retention_bytes = 64 << 20;
        plan.install = Delay {
            usual_us: (SERVED_US_MAX, 2 * SERVED_US_MAX),
            slow_ppm: 0,
            ..plan.install
        };
    }
    plan
}

impl World {
    pub(crate) fn harm_round(&mut self) {
        let Some(repair) = &self.repair else {
            return;
        };
        if self.phase != Phase::Faulty {
            for node in 0..self.nodes.len() {
                self.set_short_of_space(node, false);
                // The hourly scrub finds whatever is left.
                self.after(0, Happening::Scrub { node });
            }
            return;
        }
        let harm = self.random.pick(&repair.harms);
        let at = self.random.between((100_000, 2_000_000));
        self.after(at, Happening::Harm);
        let node = self.victim();
        let is_short = self.random.chance(SHORTAGE_PPM);
        self.set_short_of_space(node, is_short);
        if self.is_bearable(harm, node) && self.harm(harm, node) {
            let name = &self.nodes[node].name;
            self.trace
                .line(self.now_us, || format!("harm {harm:?} to {name}"));
            self.figures.repairs.harms[harm as usize] += 1;
        }
    }

    fn set_short_of_space(&mut self, node: usize, is_short: bool) {
        if let Some(process) = &mut self.nodes[node].process {
            process.node.set_short_of_space(is_short);
        }
    }

    fn is_bearable(&self, harm: Harm, node: usize) -> bool {
        let victim = &self.nodes[node];
        let others = || self.survivors().filter(|one| one.name != victim.name);
        let keeps_log = victim.disk.has_intact_log() && !harm.costs_log();
        let logs = others().filter(|one| one.disk.has_intact_log()).count();
        let is_within = logs + usize::from(keeps_log) >= majority(self.plan.replicas)
            && others().any(|one| one.disk.has_intact_store());
        let is_unbounded = self.repair.as_ref().is_some_and(|it| it.is_unbounded);
        !victim.is_gone && (is_within || is_unbounded)
    }

    /// Returns false if there was nothing to damage.
    fn harm(&mut self, harm: Harm, node: usize) -> bool {
        self.nodes[node].disk.expect_harm(harm.costs_log());
        match harm {
            Harm::Table => return self.corrupt(node, Part::Table),
            Harm::LogEntry => return self.corrupt(node, Part::LogEntry),
            Harm::Death => self.nodes[node].is_gone = true,
            Harm::Manifest => drop(self.corrupt(node, Part::Manifest)),
            Harm::LogTail | Harm::Vote | Harm::Wipe => {}
        }
        self.orphan(node);
        self.end_process(node, false);
        // Damage to the store must not hide damage beside it.
        if matches!(harm, Harm::LogTail | Harm::Vote) && self.random.chance(500_000) {
            self.corrupt(node, Part::Manifest);
        }
        match harm {
            Harm::LogTail => self.rot_dead(node),
            Harm::Vote => {
                self.checkers.wiped(node);
                let noticed = self.nodes[node].disk.lose_vote(&mut self.random);
                self.done(node, noticed);
            }
            Harm::Wipe => {
                let (store_id, seed) = (self.name(), self.random.number());
                self.nodes[node].disk.wipe(store_id, seed);
                self.checkers.wiped(node);
            }
            Harm::Death | Harm::Table | Harm::Manifest | Harm::LogEntry => {}
        }
        let at = self.random.between((1_000, 2_000_000));
        self.after(at, Happening::Start { node });
        true
    }

    fn corrupt(&mut self, node: usize, part: Part) -> bool {
        let machine = &mut self.nodes[node];
        let Some(what) = machine.disk.corrupt(part, &mut self.random) else {
            return false;
        };
        self.trace
            .line(self.now_us, || format!("{}: {what}", machine.name));
        if self.random.chance(400_000) {
            let at = self.random.between((0, 3_000_000));
            self.after(at, Happening::Scrub { node });
        }
        true
    }

    /// A flush of new data may start a compaction, unless the node knows that its store is corrupt.
    pub(crate) fn compact(&mut self, node: usize) {
        let machine = &self.nodes[node];
        let process = machine.process.as_ref();
        let compacts = process.is_some_and(|process| !process.quorum().is_rotten());
        if compacts
            && machine.disk.store.applied() > machine.disk.store.flushed()
            && self.repair.is_some()
            && let Err(what) = machine.disk.store.scrub()
            && self.random.chance(COMPACTION_PPM)
        {
            self.meets_store_damage(node, &what);
        }
    }

    /// May kill the master while it sends a snapshot.
    pub(crate) fn set_refill_trap(&mut self, (node, life): (usize, u64), lasts_us: u64) {
        if self.repair.is_some() && self.random.chance(REFILL_TRAP_PPM) {
            let at = self.random.between((0, lasts_us.min(2_000_000)));
            self.after(at, Happening::Trap(Trap::Kill { node, life }));
        }
    }

    fn survivors(&self) -> impl Iterator<Item = &Node> + Clone {
        self.nodes.iter().filter(|node| node.is_survivor())
    }

    /// Whether a quorum of logs is intact, and each of them reaches an intact store.
    fn can_repair(&self) -> bool {
        let logs = self.survivors().filter(|node| node.disk.has_intact_log());
        let stores = self.survivors().filter(|node| node.disk.has_intact_store());
        let reaches_a_store = |node: &Node| {
            let log = &node.disk.durable.log;
            let before = log.position(Sequence(log.first().0 - 1));
            let before = before.unwrap_or_default();
            stores.clone().any(|one| one.disk.durable.log.holds(before))
        };
        logs.clone().count() >= majority(self.plan.replicas) && logs.clone().all(reaches_a_store)
    }

    /// Whether the cluster has had its time since the faults stopped. Ends a run that cannot be repaired.
    pub(crate) fn is_repair_late(&mut self, healed_us: u64) -> bool {
        let (holds, now_us) = (self.can_repair(), self.now_us);
        let Some(repair) = &mut self.repair else {
            return false;
        };
        if repair.condition.0 != holds {
            repair.condition = (holds, now_us);
        }
        let since_us = repair.condition.1.max(healed_us);
        if !holds {
            if now_us - since_us > WAIT_US {
                self.figures.repairs.waited += 1;
                self.phase = Phase::Done;
            }
            return false;
        }
        let install = self.plan.install;
        let snapshot_us = install.usual_us.1.max(install.slow_us.1);
        if matches!(self.phase, Phase::Healing { .. }) {
            // A replica that the log does not reach counts only after its snapshot.
            let is_trimmed = |node: &Node| node.disk.durable.log.first() > Sequence(1);
            let waits = u64::from(self.survivors().any(is_trimmed));
            return now_us - since_us > SERVED_US_MAX + waits * 2 * snapshot_us;
        }
        let idle_us = now_us - self.consumed_us.max(since_us);
        idle_us > RECOVERY_US_MAX + HANDOVER_PAUSE_US + 4 * snapshot_us
    }
}
