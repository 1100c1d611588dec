//! Drills in which disks, links or ZooKeeper stay slow. They measure progress while the fault lasts.

use std::collections::BTreeMap;

use replicamq_quorum::{NodeHealth, Quorum, Role};

use crate::plan::Plan;
use crate::random::Random;
use crate::world::World;

const SECOND_US: u64 = 1_000_000;
const FAULT_SECONDS: u64 = 120;

/// Real nodes report a slow link after this time.
const DETECTION_SECONDS: u64 = 6;

/// Each variant holds the added milliseconds of a sync or a round trip.
#[derive(Debug, Clone, Copy)]
pub enum Slowness {
    /// The first master's disk.
    MasterDisk(u64),
    /// The same, for seven seconds: one or two whole windows of measurement.
    BriefMasterDisk(u64),
    /// The first master's link.
    MasterLink(u64),
    /// The first master's disk. One replica reports a wrong clock.
    MasterDiskBesideWrongClock(u64),
    /// The disk of whichever node is master.
    EveryMaster(u64),
    /// All disks, which differ by up to a quarter.
    AllDisks(u64),
    /// The same, and the master's process restarts.
    AllDisksAndElection(u64),
    /// Two in three syncs of the first master.
    MostlyMasterDisk(u64),
    /// Half of the syncs of each disk.
    NoisyDisks(u64),
    /// One in three syncs of each disk, so that a replica's last sync is usually far below its mean.
    SpikyDisks(u64),
    /// One replica's disk.
    ReplicaDisk(u64),
    /// One replica's link, under traffic that never lets it draw level.
    ReplicaLink(u64),
    /// ZooKeeper's disk, and the master dies.
    KeeperAndElection(u64),
    /// The same, and the others see a claim 600 ms before its claimant gets the answer.
    KeeperAndLateAnswer(u64),
    /// The same without that delay, but the first claimant loses ZooKeeper, and never gets an answer.
    KeeperAndLostClaim(u64),
}

impl Slowness {
    /// How long the fault lasts. Only handovers need the time for their back-off.
    fn seconds(self) -> u64 {
        match self {
            Self::ReplicaLink(_) => 3,
            Self::BriefMasterDisk(_) => 7,
            Self::ReplicaDisk(_)
            | Self::KeeperAndElection(_)
            | Self::KeeperAndLateAnswer(_)
            | Self::KeeperAndLostClaim(_) => 12,
            Self::MostlyMasterDisk(_) => 40,
            _ => FAULT_SECONDS,
        }
    }
}

/// The cluster's behavior during the fault.
#[derive(Debug, Default)]
pub struct Progress {
    /// The seconds at which a new master had been elected.
    pub elections: Vec<u64>,
    /// Sends that were confirmed in the second half.
    pub sends: u64,
    /// Claims that were sent to ZooKeeper.
    pub claims: u64,
    /// The longest lag that a master reported for a replica.
    pub lag_ms: u64,
    /// The seconds of the second half in which the first master reported its disk as slow.
    pub slow_disk_seconds: u64,
}

/// Panics if the cluster breaks a guarantee, or makes the node with the wrong clock master.
#[must_use]
pub fn drill(seed: u64, slowness: Slowness) -> Progress {
    let mut random = Random::new(seed);
    let mut plan = Plan::drill(None, &mut random);
    let seconds = slowness.seconds();
    plan.faults_us = (seconds + 10) * SECOND_US;
    plan.clients.pause_us = match slowness {
        Slowness::ReplicaLink(_) => (20_000, 40_000),
        _ => (100_000, 300_000),
    };
    plan.clients.patience_us = (25 * SECOND_US, 30 * SECOND_US);
    let mut world = World::with_plan(plan, random, false);
    run_for(&mut world, 5);
    let first = world.master().expect("a healthy cluster has a master");
    let claims = world.keeper.claims;
    begin(&mut world, slowness, first);
    let mut progress = Progress::default();
    for second in 1..=seconds {
        inject(&mut world, slowness, first);
        if second >= DETECTION_SECONDS || !matches!(slowness, Slowness::MasterLink(_)) {
            report_health(&mut world);
        }
        let (masters, sends) = (world.figures.masters, world.figures.sends);
        run_for(&mut world, 1);
        progress
            .elections
            .extend((masters..world.figures.masters).map(|_| second));
        if second > seconds / 2 {
            progress.sends += world.figures.sends - sends;
            let slow_sync_ms = quorum(&world, first).and_then(Quorum::slow_sync_ms);
            progress.slow_disk_seconds += u64::from(slow_sync_ms.is_some());
        }
        let replicas = quorums(&world).flat_map(Quorum::replicas);
        progress.lag_ms = replicas.fold(progress.lag_ms, |max, it| max.max(it.lag_ms));
        assert!(
            world
                .master()
                .is_none_or(|node| world.nodes[node].calendar_off_ms == 0)
        );
    }
    progress.claims = world.keeper.claims - claims;
    for node in &mut world.nodes {
        (node.extra_sync_us, node.extra_link_us) = (0, 0);
    }
    report_health(&mut world);
    world.run();
    assert_eq!(
        world.checkers.violation(),
        None,
        "seed {seed} of {slowness:?}"
    );
    progress
}

fn quorum(world: &World, node: usize) -> Option<&Quorum> {
    Some(world.nodes[node].process.as_ref()?.quorum())
}

fn quorums(world: &World) -> impl Iterator<Item = &Quorum> {
    (0..world.nodes.len()).filter_map(|node| quorum(world, node))
}

/// Provokes the election of the drills that have one.
fn begin(world: &mut World, slowness: Slowness, first: usize) {
    let sync_ms = match slowness {
        Slowness::AllDisksAndElection(_) => {
            world.crash_for(first, false, (100_000, 200_000));
            return;
        }
        Slowness::KeeperAndLateAnswer(ms) => {
            world.keeper.slow.answer_us = 600_000;
            ms
        }
        Slowness::KeeperAndElection(ms) | Slowness::KeeperAndLostClaim(ms) => ms,
        _ => return,
    };
    (world.keeper.slow.sync_us, world.keeper.slow.until_us) = (sync_ms * 1_000, u64::MAX);
    // With equal logs, either survivor can be elected.
    let differ = |world: &World| {
        let last = quorums(world).map(|it| it.positions().0).max();
        quorums(world).any(|it| Some(it.positions().1) != last)
    };
    while differ(world) {
        world.advance();
    }
    let down_us = slowness.seconds() * SECOND_US;
    world.crash_for(first, false, (down_us, down_us));
    if let Slowness::KeeperAndLostClaim(_) = slowness {
        let claimant = loop {
            world.advance();
            let claims = |node: &usize| {
                quorum(world, *node).is_some_and(|it| matches!(it.role(), Role::Candidate { .. }))
            };
            if let Some(node) = (0..world.nodes.len()).find(claims) {
                break node;
            }
        };
        world.set_keeper_cut(claimant, true);
    }
}

fn run_for(world: &mut World, seconds: u64) {
    let end_us = world.now_us + seconds * SECOND_US;
    while world.now_us < end_us {
        world.advance();
    }
}

fn inject(world: &mut World, slowness: Slowness, first: usize) {
    let (master, size) = (world.master(), world.nodes.len());
    for (index, node) in world.nodes.iter_mut().enumerate() {
        match slowness {
            Slowness::MasterDisk(ms)
            | Slowness::BriefMasterDisk(ms)
            | Slowness::MasterDiskBesideWrongClock(ms)
                if index == first =>
            {
                node.extra_sync_us = ms * 1_000;
            }
            Slowness::MasterDiskBesideWrongClock(_) if index == (first + 1) % size => {
                node.calendar_off_ms = 3_600_000;
            }
            Slowness::MasterLink(ms) if index == first => node.extra_link_us = ms * 500,
            Slowness::EveryMaster(ms) => {
                node.extra_sync_us = u64::from(master == Some(index)) * ms * 1_000;
            }
            Slowness::AllDisks(ms) | Slowness::AllDisksAndElection(ms) => {
                node.extra_sync_us = world.random.between((ms * 750, ms * 1_000));
            }
            Slowness::MostlyMasterDisk(ms) if index == first => {
                (node.extra_sync_us, node.fast_sync_ppm) = (ms * 1_000, 333_333);
            }
            Slowness::NoisyDisks(ms) => {
                (node.extra_sync_us, node.fast_sync_ppm) = (ms * 1_000, 500_000);
            }
            Slowness::SpikyDisks(ms) => {
                (node.extra_sync_us, node.fast_sync_ppm) = (ms * 1_000, 670_000);
            }
            Slowness::ReplicaDisk(ms) if index == (first + 1) % size => {
                node.extra_sync_us = ms * 1_000;
            }
            Slowness::ReplicaLink(ms) if index == (first + 1) % size => {
                node.extra_link_us = ms * 500;
            }
            _ => {}
        }
    }
}

/// Stands in for the polls by which real nodes compare their links and clocks.
fn report_health(world: &mut World) {
    let health: BTreeMap<_, _> = world
        .nodes
        .iter()
        .map(|node| {
            (
                node.name.clone(),
                NodeHealth {
                    round_trip_ms: Some(node.extra_link_us / 500),
                    is_impaired: node.calendar_off_ms != 0,
                },
            )
        })
        .collect();
    for process in world
        .nodes
        .iter_mut()
        .filter_map(|node| node.process.as_mut())
    {
        process.node.set_health(health.clone());
    }
}
